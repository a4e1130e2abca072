public import ArgumentParser
public import Model
import Settings

/// The clients of Kafka for which settings can be written.
public enum KafkaClientKind: String, ExpressibleByArgument, CaseIterable, Sendable {
    /// kcat, confluent-kafka and all others that are made of it.
    case librdkafka
    /// Kafka's own.
    case java
    /// kafka-python.
    case python
}

/// Where a cluster is, and by what its certificates are known: what each client has to be told.
public struct SecurePlace: Equatable, Sendable {
    /// The brokers to ask first, separated by commas.
    public var bootstrap: String
    /// Whether connections are encrypted.
    public var isEncrypted: Bool
    /// The file with the authorities of the brokers' certificates; nil for those of the system.
    public var authorities: String?
    /// What a person has to check or to fill in; nil if the addresses are known to be right.
    public var note: String?

    /// Joins the three.
    public init(bootstrap: String, isEncrypted: Bool, authorities: String? = nil) {
        self.bootstrap = bootstrap
        self.isEncrypted = isEncrypted
        self.authorities = authorities
    }

    /// Takes the listeners for passwords that belong to listeners for certificates.
    ///
    /// A broker tells a client only of the listener that it came in by. So only the ports that
    /// `martlet cert install` chooses are known: 9093 beside 9094, and 10 more for each further
    /// broker on a machine.
    mutating func usePasswordPorts(beside addresses: [Address]) {
        let isKnown = addresses.allSatisfy { (9094..<9194).contains($0.port) && $0.port % 10 == 4 }
        bootstrap = addresses.map { address in
            let host = address.description.dropLast(String(address.port).count)
            return "\(host)\(isKnown ? String(address.port - 1) : "PORT")"
        }.joined(separator: ",")
        note =
            isKnown
            ? "these are the ports for passwords that `martlet cert install` chooses; "
                + "if you have changed client_listeners, change them here too"
            : "fill in PORT: that of a listener with `sasl` in the brokers' client_listeners"
    }

    /// What stands where the password belongs.
    static let password = "PASSWORD"

    /// The settings of a client that logs in as a user; the password is left out.
    public func settings(
        of user: String,
        mechanism: SaslMechanism,
        for client: KafkaClientKind
    ) -> String {
        let shared = [
            ("bootstrap.servers", bootstrap),
            ("security.protocol", isEncrypted ? "SASL_SSL" : "SASL_PLAINTEXT"),
            ("sasl.mechanism", mechanism.rawValue),
        ]
        let path = isEncrypted ? authorities : nil
        switch client {
        case .librdkafka:
            let own = [("sasl.username", user), ("sasl.password", Self.password)]
            return Self.lines(shared + own + (path.map { [("ssl.ca.location", $0)] } ?? []))
        case .java:
            let module = "org.apache.kafka.common.security.scram.ScramLoginModule"
            let login =
                "\(module) required username=\(Self.quoted(user)) password=\"\(Self.password)\";"
            let trust = path.map {
                [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", $0)]
            }
            // A backslash in such a file needs one before it.
            let all = shared + [("sasl.jaas.config", login)] + (trust ?? [])
            return Self.lines(all.map { ($0.0, $0.1.replacing("\\", with: "\\\\")) })
        case .python:
            let own = [
                ("sasl.plain.username", user), ("sasl.plain.password", Self.password),
            ]
            let all = shared + own + (path.map { [("ssl.cafile", $0)] } ?? [])
            let lines = all.map {
                "    \"\($0.0.replacing(".", with: "_"))\": \(Self.quoted($0.1)),\n"
            }
            return "settings = {\n\(lines.joined())}"
        }
    }

    private static func lines(_ settings: [(String, String)]) -> String {
        settings.map { "\($0.0)=\($0.1)" }.joined(separator: "\n")
    }

    private static func quoted(_ text: String) -> String {
        "\"\(text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\""))\""
    }
}

extension ClusterOptions {
    /// Where the cluster is that these options choose, as other clients have to be told.
    public func securePlace() throws -> SecurePlace {
        let addresses = try addresses()
        let bootstrap = addresses.map(\.description).joined(separator: ",")
        guard let context = try usedContext(), let encryption = context.encryption else {
            var place = SecurePlace(bootstrap: bootstrap, isEncrypted: false)
            if try usedContext()?.login == nil {
                place.note =
                    "check the ports: they must be those of a listener with `sasl` in the "
                    + "brokers' client_listeners"
            }
            return place
        }
        let security = ContextSecurity(context: context, file: Self.clientFile)
        var place = SecurePlace(
            bootstrap: bootstrap,
            isEncrypted: true,
            authorities: encryption.authorities.map(security.path)
        )
        if context.login == nil { place.usePasswordPorts(beside: addresses) }
        return place
    }
}
