import ArgumentParser
import KafkaClient
import Model
import ToolSupport

/// The rights that a command is about.
struct RightsOptions: ParsableArguments {
    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp("Topics to read.", valueName: "topic")
    )
    var read: [TopicArgument] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp("Topics to write.", valueName: "topic")
    )
    var write: [TopicArgument] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp("Topics to create.", valueName: "topic")
    )
    var create: [TopicArgument] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp("Consumer groups to belong to.", valueName: "group")
    )
    var group: [GroupArgument] = []

    @Option(
        name: .customLong("transactional-id"),
        parsing: .upToNextOption,
        help: ArgumentHelp("Transactional ids to use: write and describe.", valueName: "id")
    )
    var transactionalID: [TransactionalIDArgument] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp("Operations on what --on names.", valueName: "operation")
    )
    var operation: [OperationArgument] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "What --operation is about: topics, group:NAME, cluster, user:NAME or "
                + "transactional-id:NAME.",
            valueName: "resource"
        )
    )
    var on: [ResourceArgument] = []

    @Option(help: ArgumentHelp("Only for calls from this address.", valueName: "ip"))
    var host: HostArgument?

    /// Whether nothing is named.
    var isEmpty: Bool {
        read.isEmpty && write.isEmpty && create.isEmpty && group.isEmpty && operation.isEmpty
            && transactionalID.isEmpty && on.isEmpty && host == nil
    }

    /// Refuses a command line that names no right, or half of one.
    func checkGiven() throws {
        guard operation.isEmpty == on.isEmpty else {
            throw ValidationError("--operation says what, and --on with what: give both")
        }
        guard !rules(.allow, "").isEmpty else {
            throw ValidationError(
                "which rights? --read, --write, --create, --group, --transactional-id or "
                    + "--operation"
            )
        }
    }

    /// Refuses a name that no topic can have: a new rule for it would hold for none.
    func checkTopics() throws {
        let named: [ResourceArgument] = [read, write, create].joined().map { $0.value }
        for place in on + named where place.resource.kind == .topic {
            let name = place.resource.name
            // '**' would stand for names that begin with a star.
            let isAll = name == AccessRule.wildcard && place.pattern == .literal
            guard !isAll, TopicName(name) == nil else { continue }
            // No topic is called "." or "..", but some begin so.
            if place.pattern == .prefixed, TopicName(name + "a") != nil { continue }
            throw ValidationError(
                "'\(place.text)' is no topic: put blanks between names, and '*' only at the end"
            )
        }
    }

    /// A rule for each right.
    func rules(_ permission: AccessRule.Permission, _ principal: String) -> [AccessRule] {
        var wanted: [(AccessOperation, ResourceArgument)] = []
        wanted += read.map { (.read, $0.value) }
        wanted += group.map { (.read, $0.value) }
        wanted += write.map { (.write, $0.value) }
        wanted += create.map { (.create, $0.value) }
        wanted += transactionalID.map { (.write, $0.value) }
        wanted += transactionalID.map { (.describe, $0.value) }
        for operation in operation { wanted += on.map { (operation.value, $0) } }
        return wanted.map { operation, resource in
            AccessRule(
                permission,
                principal,
                operation,
                resource.resource,
                pattern: resource.pattern,
                host: host?.text ?? AccessRule.wildcard
            )
        }
    }

    /// Says so if a group or an id looks like a list or a pattern; they may have such names.
    private func warnOfOddNames() {
        var places: [ResourceArgument] = on
        places += group.map { $0.value }
        places += transactionalID.map { $0.value }
        for place in places {
            let (kind, name) = (place.resource.kind, place.resource.name)
            guard kind == .group || kind == .transactionalID, name != AccessRule.wildcard,
                name.contains(where: { $0 == "," || $0 == "*" }) || name.hasSuffix(" ")
            else { continue }
            Terminal.say(
                "martlet acl: warning: '\(name)' is taken letter by letter: put blanks between "
                    + "names, and '*' only at the end"
            )
        }
    }

    /// Adds the rules, and says what holds now.
    func add(
        _ permission: AccessRule.Permission,
        _ user: PrincipalArgument,
        _ cluster: ClusterOptions
    ) async throws {
        let rules = rules(permission, user.text)
        warnOfOddNames()
        try await cluster.withClient("martlet-acl") { options in
            options.waitsForControllers = cluster.givenTimeout != nil
        } _: { client in
            let errors = try await client.add(rules: rules)
            var failure: KafkaClientError?
            for (rule, error) in zip(rules, errors) {
                if let error {
                    Terminal.say("martlet acl: not done: \(rule.sentence)")
                    failure = failure ?? error
                } else {
                    print(printable(rule.sentence))
                }
            }
            if let failure { throw failure }
        }
    }
}

/// A topic's name, or how names begin: `orders`, `orders-*`.
struct TopicArgument: ExpressibleByArgument {
    let value: ResourceArgument

    init?(argument: String) {
        guard let value = ResourceArgument(.topic, argument),
            value.resource.name == AccessRule.wildcard || TopicName(value.resource.name) != nil
        else { return nil }
        self.value = value
    }
}

/// A producer's transactional id, or how ids begin.
struct TransactionalIDArgument: ExpressibleByArgument {
    let value: ResourceArgument

    init?(argument: String) {
        guard let value = ResourceArgument(.transactionalID, argument) else { return nil }
        self.value = value
    }
}

/// A group's name, or how names begin.
struct GroupArgument: ExpressibleByArgument {
    let value: ResourceArgument

    init?(argument: String) {
        guard let value = ResourceArgument(.group, argument) else { return nil }
        self.value = value
    }
}
