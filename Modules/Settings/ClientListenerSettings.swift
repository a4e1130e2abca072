public import Model

/// A listener for Kafka clients.
public struct ClientListenerSettings: Equatable, Sendable {
    /// Its name: 1 to 32 letters, digits, `-` and `_`; the same on all brokers.
    public var name: String
    /// `address`: where it listens; required.
    public var address: Address
    /// `advertised`: what its clients are told to connect to; default the address.
    public var advertised: Address
    /// `tls`: off, on or mutual; default off.
    public var tls: ListenerTLS
    /// `sasl`: how clients log in; default not at all.
    public var sasl: [SaslMechanism]
    /// `insecure`: other machines may reach it without TLS or users; default false.
    public var isInsecure: Bool

    /// The key of the settings that describes it.
    public var key: String {
        name == ListenerAddress.usualName ? "listeners.client" : "client_listeners.\(name)"
    }

    /// Whether its clients say who they are.
    public var knowsUsers: Bool { tls == .mutual || !sasl.isEmpty }

    /// What is dangerous about it; nil if nothing is.
    fileprivate var risk: NetworkRisk? {
        guard !address.isLoopback, tls == .off || !knowsUsers else { return nil }
        let text =
            tls == .off
            ? """
            \(key) is \(address) without TLS: others on the network can read and change what \
            clients send; see client_listeners
            """
            : "\(key) asks nobody who they are: set tls: mutual, or sasl"
        let accepting = name == ListenerAddress.usualName ? "insecure_clients" : "\(key).insecure"
        return NetworkRisk(text: text, key: accepting, isAccepted: isInsecure)
    }

    /// `0.0.0.0:9093 (secure, TLS)`, and the address alone for the usual listener.
    var text: String {
        guard name != ListenerAddress.usualName else { return "\(address)" }
        return "\(address) (\(name)\(tls == .off ? "" : ", TLS"))"
    }
}

extension BrokerSettings {
    /// All listeners for Kafka clients: the one of `listeners.client` first, if it is open.
    public var allClientListeners: [ClientListenerSettings] {
        let usual = listeners.client.map {
            ClientListenerSettings(
                name: ListenerAddress.usualName,
                address: $0,
                advertised: advertised.client,
                tls: .off,
                sasl: [],
                isInsecure: insecureClients
            )
        }
        return (usual.map { [$0] } ?? []) + clientListeners
    }

    /// Whether any listener needs the certificate of `tls`.
    public var speaksTLS: Bool { http.tls != .off || clientListeners.contains { $0.tls != .off } }
    /// Whether any listener asks clients for certificates.
    public var asksForCertificates: Bool {
        http.tls == .mutual || clientListeners.contains { $0.tls == .mutual }
    }

    /// The ports that are open to the network without TLS or users.
    public var risks: [NetworkRisk] {
        allClientListeners.compactMap(\.risk) + http.risks(at: listeners.http)
    }
}

extension SettingsReader {
    /// The most listeners besides the usual one.
    private static let listenersMax = 8

    /// What clients of the usual listener are told, and all clients by releases that know no other.
    func advertisedClient(
        _ usual: Address?,
        _ advertised: Address?,
        _ others: [ClientListenerSettings]
    ) -> Address {
        if let usual { return advertised ?? usual }
        if let first = others.first { return first.advertised }
        problems.add(
            line("listeners"),
            "listeners.client is off, and client_listeners holds none: clients could not connect"
        )
        return Address(host: "127.0.0.1", port: 0)
    }

    /// Reads `client_listeners`, in the order of the file.
    func clientListeners() -> [ClientListenerSettings] {
        let groups = namedGroups("client_listeners")
        if groups.count > Self.listenersMax {
            problems.add(line("client_listeners"), "client_listeners holds more than 8 listeners")
        }
        var found: [ClientListenerSettings] = []
        for (name, group) in groups {
            guard let one = group.clientListener(name) else { continue }
            group.check(one)
            // `listenerConflict` finds more, but only for --check-config, and names no line.
            if found.contains(where: { $0.address == one.address && one.address.port != 0 }) {
                problems.add(group.line("address"), "two client_listeners are on \(one.address)")
            }
            found.append(one)
        }
        return found
    }

    private func clientListener(_ name: String) -> ClientListenerSettings? {
        let isNamed =
            (1...32).contains(name.utf8.count)
            && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
        if !isNamed || name == ListenerAddress.usualName {
            problems.add(
                firstLine,
                "client_listeners.\(name): a name has 1 to 32 letters, digits, - and _, and is not "
                    + ListenerAddress.usualName
            )
        }
        refuseWithoutValue("tls", "sasl")
        let address = optionalAddress("address")
        let advertised = optionalAddress("advertised")
        let tls = choice("tls", default: ListenerTLS.off)
        let sasl = mechanisms()
        let isInsecure = flag("insecure", default: false)
        guard let address else {
            if !hasValue("address") { missing("address", "host:port, such as 0.0.0.0:9093") }
            return nil
        }
        if tls == .off, !address.isLoopback, !isInsecure {
            problems.add(
                line("address"),
                "client_listeners.\(name) is \(address) without TLS: set tls: on, or write "
                    + "insecure: true to accept that anybody on the way can read and change all"
            )
        }
        return ClientListenerSettings(
            name: name,
            address: address,
            advertised: advertised ?? address,
            tls: tls,
            sasl: sasl,
            isInsecure: isInsecure
        )
    }

    private func mechanisms() -> [SaslMechanism] {
        var found: [SaslMechanism] = []
        for item in list("sasl", countMax: SaslMechanism.allCases.count) {
            guard let mechanism = SaslMechanism(rawValue: item.text) else {
                let known = SaslMechanism.allCases.map(\.rawValue).joined(separator: ", ")
                problems.add(item.line, "sasl holds \"\(item.text)\"; known are \(known)")
                continue
            }
            if !found.contains(mechanism) { found.append(mechanism) }
        }
        return found
    }

    /// Adds what does not fit together.
    private func check(_ listener: ClientListenerSettings) {
        let key = listener.key
        if listener.advertised.isWildcard || listener.advertised.port == 0 {
            problems.add(
                line("advertised") ?? line("address"),
                "\(key) tells clients to connect to \(listener.advertised), which nobody can: set "
                    + "\(key).advertised"
            )
        }
        // A token ends by itself, and may go over the loopback. A password never goes without TLS.
        let open = listener.sasl.first {
            $0 == .plain || $0 == .oauthBearer && !listener.address.isLoopback
        }
        if let open, listener.tls == .off {
            problems.add(
                line("sasl"),
                "\(key).sasl holds \(open.rawValue), which sends the secret itself: set tls: on"
            )
        }
    }
}
