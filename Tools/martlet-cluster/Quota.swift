import ArgumentParser
import KafkaClient
import Metadata
import NIOCore
import ToolSupport

struct Quota: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "quota",
        abstract: "Shows and changes how much clients may ask of each broker.",
        usage: "martlet cluster quota [--client-id <name>] [<option> ...]",
        discussion: """
            The limits are producer_byte_rate and consumer_byte_rate in bytes a second, which may \
            have a unit, request_percentage, where 100 is all the time of one processor core, and \
            controller_mutation_rate: partitions created and deleted in a second, including \
            topics that are created at their first use. A client that is \
            over one is answered, told how long to wait, and not read meanwhile. Over \
            consumer_byte_rate, its first fetch on a new connection waits, or gets no records. \
            An address has connection_creation_rate: how often it may connect in a second. \
            Without --limit and --reset all quotas are shown.
            """
    )

    @Option(
        help: ArgumentHelp(
            "The clients with this id; '*' for each id that no quota names.",
            valueName: "name"
        )
    )
    var clientID: String?

    @Option(
        help: ArgumentHelp(
            "The clients of this user; '*' for each user that no quota names.",
            valueName: "name"
        )
    )
    var user: String?

    @Option(
        help: ArgumentHelp(
            "The clients at this address; '*' for each address that no quota names.",
            valueName: "address"
        )
    )
    var ip: String?

    @Option(help: ArgumentHelp("A limit; may be repeated.", valueName: "name=value"))
    var limit: [NamedValue] = []

    @Option(help: ArgumentHelp("A limit that is taken away; may be repeated.", valueName: "name"))
    var reset: [String] = []

    @Flag(help: "Only ask whether it could be done.")
    var dryRun = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        let changes = !limit.isEmpty || !reset.isEmpty
        guard changes == (clientID != nil || user != nil || ip != nil) else {
            throw ValidationError(
                changes
                    ? "--client-id, --user or --ip says for whom"
                    : "nothing to change: --limit or --reset says what"
            )
        }
        try NamedValue.check(limit, reset: reset)
        // Such a quota would be stored and limit nobody. One that is there can still be reset.
        if !limit.isEmpty {
            if let user, user.lowercased().hasPrefix("user:") {
                let type = user.prefix(5)
                throw ValidationError("'\(user)': leave out '\(type)', it is part of no name")
            }
            for case let name? in [user, clientID] where name != "*" && name.hasSuffix("*") {
                throw ValidationError("'\(name)': a quota is for one name, or for each with '*'")
            }
        }
        for entry in limit where Double(entry.value) == nil {
            guard QuotaKind(rawValue: entry.name) != nil else {
                let names = QuotaKind.allCases.map(\.rawValue).joined(separator: ", ")
                throw ValidationError("there is no limit '\(entry.name)'; there are \(names)")
            }
            throw ValidationError("\(entry.name) must be a number, not '\(entry.value)'")
        }
    }

    func perform() async throws {
        try await cluster.withLedClient("martlet-cluster") { client in
            guard limit.isEmpty, reset.isEmpty else {
                if limit.isEmpty { await warnIfNoneIsSet(client) } else { warnOfOuterBlanks() }
                try await client.alterQuota(
                    user: Self.subject(user),
                    clientID: Self.subject(clientID),
                    address: Self.subject(ip),
                    set: limit.compactMap { entry in
                        Double(entry.value).map { (entry.name, $0) }
                    },
                    reset: reset,
                    validateOnly: dryRun
                )
                return output.confirm("the quota \(dryRun ? "could be" : "is") changed")
            }
            let quotas = try await client.quotas()
            if output.isJSON(cluster) {
                let listed = quotas.map {
                    QuotaJSON(
                        user: $0.user.map { Self.text($0) },
                        clientID: $0.clientID.map { Self.text($0) },
                        ip: $0.address.map { Self.text($0) },
                        limits: $0.limits
                    )
                }
                return try Terminal.put(json: listed)
            }
            guard !quotas.isEmpty else { return Terminal.say("martlet cluster: no quotas") }
            var table = TextTable(["user", "client id", "address", "limits"], rightAligned: [])
            for quota in quotas {
                let limits = quota.limits.sorted { $0.key < $1.key }.map {
                    "\($0.key)=\(Self.text($0.value))"
                }
                table.add([
                    Self.text(quota.user), Self.text(quota.clientID), Self.text(quota.address),
                    limits.joined(separator: ", "),
                ])
            }
            print(table.text, terminator: "")
        }
    }

    /// Only warns, since a name may have blanks: a quota for `app ` does not limit `app`.
    private func warnOfOuterBlanks() {
        for case let name? in [user, clientID] where name.first == " " || name.last == " " {
            Terminal.say(
                "martlet cluster: warning: '\(name)' begins or ends with a blank, which counts as "
                    + "a part of the name"
            )
        }
    }

    /// A reset for a mistyped name succeeds, and the quota that was meant goes on limiting.
    private func warnIfNoneIsSet(_ client: ClusterClient) async {
        guard let quotas = try? await client.quotas() else { return }
        // Brokers list an address in its usual form: ::1 for 0:0::1.
        let address = ip.map { (try? SocketAddress(ipAddress: $0, port: 0))?.ipAddress ?? $0 }
        let quota = quotas.first {
            $0.user == Self.subject(user) && $0.clientID == Self.subject(clientID)
                && $0.address == Self.subject(address)
        }
        guard let missing = reset.first(where: { quota?.limits[$0] == nil }) else { return }
        Terminal.say(
            "martlet cluster: warning: no \(quota == nil ? "quota" : missing) is listed for "
                + "exactly this name. Without options, this command lists the quotas"
        )
    }

    private static func subject(_ name: String?) -> QuotaDescription.Subject? {
        name.map { $0 == "*" ? .others : .name($0) }
    }

    private static func text(_ subject: QuotaDescription.Subject?) -> String {
        switch subject {
        case nil: "-"
        case .others: "*"
        case .name(let name): name
        }
    }

    private static func text(_ value: Double) -> String {
        Int64(exactly: value).map { "\($0)" } ?? "\(value)"
    }
}

/// What `--json` prints of a quota; the names of the fields are an interface.
private struct QuotaJSON: Encodable {
    /// `*` for those that no quota names; left out where it does not matter who it is.
    var user: String?
    var clientID: String?
    var ip: String?
    var limits: [String: Double]
}
