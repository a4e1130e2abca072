import ArgumentParser
import KafkaClient
import Model
import Security
public import ToolSupport

/// `martlet acl`, as an executable runs it.
public let aclVerb = Verb("acl") { await Acl.start() }

struct Acl: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet acl",
        abstract: "Shows and changes who may do what.",
        subcommands: [Allow.self, Deny.self, Remove.self, List.self, Explain.self]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

/// What the help of the commands that change rules has in common.
private let notation = """
    A user is one name, or '*' for everybody. The name of a topic, group or transactional id that \
    ends with '*' stands for all that begin so, and '*' for all. --operation and --on say \
    everything else: --operation alter-configs --on orders cluster group:billing.
    """

struct Allow: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "allow",
        abstract: "Gives a user rights.",
        usage: "martlet acl allow <user> [--read <topic> ...] [--group <group> ...] ...",
        discussion: """
            A producer needs --write, and a consumer --read and the --group that it belongs to. \
            Who may read or write a topic may also see it. A producer with transactions also needs \
            its --transactional-id, and the --group whose offsets it commits.

            """ + notation
    )

    @Argument(help: "The user.")
    var user: PrincipalArgument

    @OptionGroup var rights: RightsOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try user.checkIsOneName()
        try rights.checkGiven()
        try rights.checkTopics()
    }

    func perform() async throws { try await rights.add(.allow, user, cluster) }
}

struct Deny: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "deny",
        abstract: "Forbids a user something, whatever else allows it.",
        usage: "martlet acl deny <user> [--read <topic> ...] [--group <group> ...] ...",
        discussion: """
            What no rule allows is forbidden anyway: this is for exceptions, such as one topic of \
            many. It holds only at brokers with authorization: on, and not for their super_users. \
            A rule on the cluster forbids nothing with topics or groups: name them, too, as in \
            --operation all --on cluster '*' 'group:*' 'transactional-id:*'.

            """ + notation
    )

    @Argument(help: "The user.")
    var user: PrincipalArgument

    @OptionGroup var rights: RightsOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try user.checkIsOneName()
        try rights.checkGiven()
        try rights.checkTopics()
    }

    func perform() async throws { try await rights.add(.deny, user, cluster) }
}

struct Remove: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Takes rules back, those that allow and those that forbid.",
        usage: "martlet acl remove <user> [--read <topic> ...] [--all] ...",
        discussion: notation
    )

    @Argument(help: "The user.")
    var user: PrincipalArgument

    @Flag(help: "All rules that name the user.")
    var all = false

    @OptionGroup var rights: RightsOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        if all {
            guard rights.isEmpty else {
                throw ValidationError("--all leaves nothing to be named beside it")
            }
        } else {
            try rights.checkGiven()
        }
    }

    /// The ways in which rules write the address of --host; only nil, for any, without that.
    ///
    /// Brokers compare the host of a filter as a text, as Kafka does. But `::1` and
    /// `0:0:0:0:0:0:0:1` are one address, and so are `10.0.0.1` and `::ffff:10.0.0.1`.
    private func hostSpellings(_ client: ClusterClient) async throws -> [String?] {
        guard let typed = rights.host?.text else { return [nil] }
        var known: [AccessRule] = []
        do {
            known = try await client.accessRules(AccessRuleFilter(principal: user.text))
        } catch {
            // A user may be allowed to change rules, and forbidden to see them.
            guard case .refused(.clusterAuthorizationFailed, _) = error else { throw error }
        }
        let address = IPAddressBits(typed)
        let same: [String] = known.filter { $0.hostAddress == address }.map(\.host)
        return Set(same + [typed]).sorted().map { Optional($0) }
    }

    /// The filters that mean a rule at any of these hosts, whether it allows or forbids.
    private static func filters(for rule: AccessRule, at hosts: [String?]) -> [AccessRuleFilter] {
        hosts.map { host in
            AccessRuleFilter(
                kind: rule.resource.kind,
                name: rule.resource.name,
                pattern: rule.pattern == .literal ? .literal : .prefixed,
                principal: rule.principal,
                host: host,
                operation: rule.operation
            )
        }
    }

    func perform() async throws {
        let rules = rights.rules(.allow, user.text)
        try await cluster.withLedClient("martlet-acl") { client in
            let hosts = try await hostSpellings(client)
            let filters: [AccessRuleFilter] =
                all
                ? [AccessRuleFilter(principal: user.text)]
                : rules.flatMap { Self.filters(for: $0, at: hosts) }
            let removed = try await client.removeRules(filters)
            for rule in removed { print("removed: \(printable(rule.sentence))") }
            var missing: [String] = []
            for rule in rules {
                let own = Self.filters(for: rule, at: hosts)
                if own.contains(where: { removed.contains(where: $0.matches) }) { continue }
                // --transactional-id also stands for this rule, which other tools need not make.
                if rule.operation == .describe, rights.operation.isEmpty { continue }
                missing.append("\(rule.operation.word) \(ResourceArgument(rule).text)")
            }
            guard !removed.isEmpty, missing.isEmpty else {
                let names = missing.isEmpty ? "" : ": " + missing.joined(separator: ", ")
                throw ToolFailure(
                    .refused,
                    "there is no such rule\(names)",
                    advice: "`martlet acl list \(ShellWord.last(user.name))` shows which "
                        + "there are."
                )
            }
        }
    }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Shows the rules.",
        usage: "martlet acl list [<user>] [--on <resource>] [<option> ...]"
    )

    @Argument(help: "Only rules that name this user.")
    var user: PrincipalArgument?

    @Option(
        help: ArgumentHelp(
            "Only rules that count for this: a topic, group:NAME, transactional-id:NAME or "
                + "cluster.",
            valueName: "resource"
        )
    )
    var on: ResourceArgument?

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        // Kafka's filters cannot ask for all that counts for a prefix.
        let prefix = on?.prefix
        let filter = AccessRuleFilter(
            kind: on?.resource.kind,
            name: prefix == nil ? on?.resource.name : nil,
            pattern: on == nil || prefix != nil ? .any : .match,
            principal: user?.text
        )
        let rules = try await cluster.withLedClient("martlet-acl") { client in
            try await client.accessRules(filter).filter { prefix.map($0.countsForSome) ?? true }
        }.sorted { ($0.principal, $0) < ($1.principal, $1) }
        if output.isJSON(cluster) { return try Terminal.put(json: rules.map(RuleJSON.init)) }
        guard !rules.isEmpty else { return Terminal.say("martlet acl: no rules") }
        var table = TextTable(["user", "rule", "operation", "resource", "from"])
        for rule in rules {
            table.add([
                PrincipalArgument(text: rule.principal).name,
                "\(rule.permission)", rule.operation.word, ResourceArgument(rule).text,
                rule.host == AccessRule.wildcard ? "-" : rule.host,
            ])
        }
        print(table.text, terminator: "")
    }
}

extension AccessRule {
    /// Whether it counts for any name that begins with a prefix.
    fileprivate func countsForSome(withPrefix prefix: String) -> Bool {
        let name = resource.name
        if name.hasPrefix(prefix) { return true }
        return pattern == .prefixed ? prefix.hasPrefix(name) : name == Self.wildcard
    }
}

struct Explain: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain",
        abstract: "Says whether a user may do something, and which rule decides.",
        usage: "martlet acl explain <user> <operation> <resource> [<option> ...]",
        discussion: """
            For example: martlet acl explain app read orders. Other resources are group:NAME, \
            transactional-id:NAME and cluster. Ends with 0 if the user may, and with 1 if not. \
            Only rules are looked at: brokers whose settings say authorization: false ask for \
            none, and super_users there may do everything. Who has the right create on the \
            cluster may create every topic, even one for which a rule forbids it.
            """
    )

    @Argument(help: "The user.")
    var user: PrincipalArgument

    @Argument(help: "What the user wants to do, such as read, write or describe.")
    var operation: OperationArgument

    @Argument(help: "A topic, group:NAME, transactional-id:NAME or cluster.")
    var resource: ResourceArgument

    @Option(help: ArgumentHelp("The address from which the user calls.", valueName: "ip"))
    var host: HostArgument?

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try user.checkSpelling()
        guard resource.pattern == .literal, resource.resource.name != AccessRule.wildcard else {
            throw ValidationError("name one resource, not many")
        }
        guard operation.value != .all else { throw ValidationError("name one operation, not all") }
    }

    func perform() async throws {
        let rules = try await cluster.withLedClient("martlet-acl") { client in
            var rules = try await client.accessRules(AccessRuleFilter(kind: resource.resource.kind))
            if createsTopic {
                rules += try await client.accessRules(AccessRuleFilter(kind: .cluster))
            }
            return rules
        }
        let asked = "\(operation.value.word) \(resource.text)"
        switch decision(by: AccessRights(rules)) {
        case .rule(let rule) where rule.permission == .allow:
            return print("yes: \(printable(rule.sentence))")
        case .rule(let rule): print("no: \(printable(rule.sentence))")
        case .noRule, .superUser: print("no: no rule lets \(user.name) \(asked)")
        }
        throw ExitCode(ToolStatus.refused.rawValue)
    }

    private var createsTopic: Bool {
        operation.value == .create && resource.resource.kind == .topic
    }

    private func decision(by rights: AccessRights) -> AccessDecision {
        let address = host.flatMap { IPAddressBits($0.text) }
        let client = AccessClient(Principal(user.name), host: address)
        // As in Kafka, brokers look at the cluster first, and then at no rule about the topic.
        if createsTopic, case .rule(let rule) = rights.decision(on: .create, .cluster, by: client),
            rule.permission == .allow
        {
            return .rule(rule)
        }
        return rights.decision(on: operation.value, resource.resource, by: client)
    }
}

/// What `--json` prints of a rule; the names of the fields are an interface.
private struct RuleJSON: Encodable {
    /// `*` for everybody.
    var user: String
    /// `allow` or `deny`.
    var permission: String
    var operation: String
    var resourceType: String
    var resource: String
    /// Whether the resource's name is only how names begin.
    var isPrefix: Bool
    /// `*` for any.
    var host: String

    init(_ rule: AccessRule) {
        user = PrincipalArgument(text: rule.principal).name
        permission = "\(rule.permission)"
        operation = rule.operation.word
        resourceType = rule.resource.kind.word
        resource = rule.resource.name
        isPrefix = rule.pattern == .prefixed
        host = rule.host
    }
}
