import ArgumentParser
import KafkaClient
import KafkaProtocol
import Model
public import ToolSupport

/// `martlet topic`, as an executable runs it.
public let topicVerb = Verb("topic") { await Topic.start() }

struct Topic: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet topic",
        abstract: "Creates, shows, changes, trims, deletes and recovers topics.",
        subcommands: [
            Create.self, List.self, Describe.self, Alter.self, Trim.self, Delete.self, Recover.self,
        ]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

/// A topic's name as the cluster would take it.
func checked(_ names: [String]) throws {
    for name in names where TopicName(name) == nil {
        throw ValidationError(
            "'\(name)' is no topic name: 1 to 249 letters, digits, '.', '_' and '-'"
        )
    }
}

/// Ends with the first failure, which is explained; the others get a line each.
func end(_ failures: [(name: String, error: KafkaClientError)], _ verb: String) throws {
    for (name, error) in failures.dropFirst() {
        Terminal.say("martlet topic: cannot \(verb) '\(name)': \(error)")
    }
    guard let (name, error) = failures.first else { return }
    Terminal.say("martlet topic: cannot \(verb) '\(name)'")
    throw error
}

struct Create: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "create",
        abstract: "Creates topics, and waits until their partitions have leaders.",
        usage: "martlet topic create <name> ... [<option> ...]",
        discussion: """
            A leader needs only most of the copies. Until the others have answered it, which \
            takes a moment, a new partition is shown as under-replicated. If --timeout is given, \
            it waits so long for the controllers, and again for each topic's leaders.

            \(NamedValue.units)
            """
    )

    @Argument(help: "The new topics' names.")
    var names: [String]

    @Option(help: "How many partitions; the cluster's default if not given.")
    var partitions: Int32?

    @Option(help: "How many copies of each; the cluster's default if not given.")
    var replicationFactor: Int16?

    @Option(help: ArgumentHelp("A setting; may be repeated.", valueName: "name=value"))
    var config: [NamedValue] = []

    @Flag(help: "A topic that exists already is not an error.")
    var ifNotExists = false

    @Flag(help: "Only ask whether it could be done.")
    var dryRun = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try checked(names)
        try NamedValue.check(config)
        guard partitions ?? 1 > 0 else {
            throw ValidationError("--partitions must be at least 1")
        }
        guard replicationFactor ?? 1 > 0 else {
            throw ValidationError("--replication-factor must be at least 1")
        }
    }

    func perform() async throws {
        let topics = names.map {
            NewTopic(
                name: $0,
                partitions: partitions ?? -1,
                replicationFactor: replicationFactor ?? -1,
                configs: config.map { ($0.name, $0.value) }
            )
        }
        try await cluster.withLedClient("martlet-topic") { client in
            var wait = QuotaWait(of: client, tool: "martlet topic")
            var failures: [(name: String, error: KafkaClientError)] = []
            var left = topics
            while !left.isEmpty {
                let present = try await client.describe(topics: nil).topics.map(\.name)
                let all = try await client.create(
                    topics: left,
                    validateOnly: dryRun,
                    missing: Set(left.map(\.name)).subtracting(present)
                )
                let waiting = all.filter { QuotaWait.isNeeded(after: $0.error) }
                let settled = all.filter { !QuotaWait.isNeeded(after: $0.error) }
                failures += try await tell(settled, client)
                if !settled.isEmpty { wait.restart() }
                guard await wait.pause(after: waiting.first?.error) else {
                    failures += try await tell(waiting, client)
                    break
                }
                left.removeAll { topic in !waiting.contains { $0.name == topic.name } }
            }
            if failures.count < topics.count { await warnOfDeadLetterTopic(config, client) }
            try end(failures, "create")
        }
    }

    /// Prints what has gone well, and returns the rest.
    private func tell(
        _ outcomes: [TopicOutcome],
        _ client: ClusterClient
    ) async throws -> [(name: String, error: KafkaClientError)] {
        var failures: [(name: String, error: KafkaClientError)] = []
        for outcome in outcomes {
            if case .refused(.topicAlreadyExists, _) = outcome.error, ifNotExists {
                print("topic '\(outcome.name)' exists already")
            } else if let error = outcome.error {
                failures.append((outcome.name, error))
            } else if dryRun {
                print("topic '\(outcome.name)' could be created")
            } else if let topic = try await whenLed(outcome.name, client) {
                let copies = topic.partitions.first?.replicas.count ?? 0
                print(
                    "created topic '\(topic.name)': "
                        + Words.count(topic.partitions.count, "partition") + ", "
                        + Words.count(copies, "replica") + " each"
                )
                warnOfAcksAll(topic, config)
            } else {
                print("created topic '\(outcome.name)', which this user may not describe")
            }
        }
        return failures
    }

    /// The topic once every partition has a leader, or as it is when that takes too long.
    ///
    /// Nil if the user may not describe it: the right to create does not include that.
    private func whenLed(
        _ name: String,
        _ client: ClusterClient
    ) async throws -> TopicDescription? {
        let limit = ContinuousClock.now + Duration.seconds(self.cluster.givenTimeout ?? 0)
        var looks = 0
        while looks < 100 || ContinuousClock.now < limit {
            looks += 1
            let cluster = try await client.describe(topics: [name])
            if cluster.topics.first?.error == .topicAuthorizationFailed { return nil }
            if let topic = cluster.topics.first, topic.error == nil, !topic.partitions.isEmpty,
                topic.partitions.allSatisfy({ $0.leader >= 0 })
            {
                return topic
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        let topic = try await client.describe(topic: name)
        let missing = topic.partitions.count { $0.leader < 0 }
        Terminal.say("martlet topic: \(Words.count(missing, "partition")) without a leader so far")
        return topic
    }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Prints the topics' names, one a line.",
        usage: "martlet topic list [<option> ...]"
    )

    @Flag(help: "Also the cluster's own topics.")
    var all = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        try await cluster.withLedClient("martlet-topic") { client in
            let known = try await client.describe(topics: nil).topics
            let topics = known.filter { all || !$0.isInternal }
            if output.isJSON(cluster) {
                let copies = await client.replicationFactors(of: topics)
                let listed = topics.map { ListedTopic($0, copies: copies[$0.name] ?? 0) }
                return try Terminal.put(json: listed)
            }
            for topic in topics { print(topic.name) }
        }
    }
}

struct Describe: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe",
        abstract: "Shows topics' partitions, leaders, copies and settings.",
        usage: "martlet topic describe [<name> ...] [<option> ...]",
        discussion: """
            A setting that is called inherited is not the topic's own: it changes with the \
            brokers' settings. See martlet cluster config.
            """
    )

    @Argument(help: "The topics' names; all topics if none is given.")
    var names: [String] = []

    @Flag(help: "Also the settings that have their defaults.")
    var defaults = false

    @Flag(help: "Also in which data directory of its broker each copy lies.")
    var disks = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws { try checked(names) }

    func perform() async throws {
        try await cluster.withLedClient(
            "martlet-topic",
            leadersOf: names.isEmpty ? nil : names
        ) { client in
            let topics = try await client.describeByLeaders(topics: names.isEmpty ? nil : names)
            let directories = await client.directories(
                of: topics.flatMap { topic in
                    topic.partitions.map { PartitionName(topic.name, $0.id) }
                }
            )
            let sizes = directories.reduce(into: [PartitionName: Int64]()) {
                $0.merge($1.copies, uniquingKeysWith: max)
            }
            if output.isJSON(cluster) {
                var described: [DescribedTopic] = []
                for topic in topics {
                    let settings = try await settings(of: topic, client)
                    let shown = disks ? directories : nil
                    described.append(DescribedTopic(topic, settings, sizes, shown))
                }
                return try Terminal.put(json: described)
            }
            let copies = await client.replicationFactors(of: topics)
            for (place, topic) in topics.enumerated() {
                if place > 0 { print() }
                try await show(topic, copies: copies[topic.name] ?? 0, sizes, client)
                if disks { Self.show(topic, directories) }
            }
        }
    }

    private func show(
        _ topic: TopicDescription,
        copies: Int16,
        _ sizes: [PartitionName: Int64],
        _ client: ClusterClient
    ) async throws {
        print("topic        \(topic.name)\(topic.isInternal ? " (internal)" : "")")
        if topic.id != .zero { print("id           \(topic.id)") }
        print("partitions   \(topic.partitions.count)")
        print("replicas     \(copies)")
        let known = topic.partitions.compactMap { sizes[PartitionName(topic.name, $0.id)] }
        if !known.isEmpty {
            print("size         \(Words.bytes(Int(known.reduce(0, +)))) (one copy)")
        }
        do {
            for config in try await settings(of: topic, client) {
                let label = config.isFromBrokers ? "inherited" : "setting  "
                print(printable("\(label)    \(config.name)=\(config.value ?? "(hidden)")"))
            }
        } catch KafkaClientError.refused(.topicAuthorizationFailed, _) {
            print("settings     (hidden: they need the right describe-configs)")
        }
        var table = TextTable(
            ["partition", "leader", "epoch", "replicas", "in sync", "offline", "size", ""],
            rightAligned: [0, 1, 2, 6]
        )
        // Moves are needed only to tell a copy that is coming from one that is behind.
        let mayMove = topic.partitions.contains { $0.inSync.count < $0.replicas.count }
        let moves = mayMove ? (try? await client.knownReassignments(patiently: false)) ?? [] : []
        let moving = Dictionary(moves.map { ($0.partition, $0) }) { $1 }
        for partition in topic.partitions {
            var remark = partition.error.map { "\($0)" } ?? ""
            if remark.isEmpty, partition.inSync.isEmpty, partition.leader >= 0 {
                remark = "the leader does not answer here: who is in sync is not known"
            } else if remark.isEmpty, partition.inSync.count < partition.replicas.count {
                let move = moving[PartitionName(topic.name, partition.id)]
                let spare = move?.spareCopies(of: partition) ?? []
                let isWhole = partition.replicas.allSatisfy((partition.inSync + spare).contains)
                remark = isWhole ? "reassigning" : "under-replicated"
            }
            table.add([
                String(partition.id),
                partition.leader < 0 ? "none" : String(partition.leader),
                partition.leaderEpoch < 0 ? "-" : String(partition.leaderEpoch),
                Words.list(partition.replicas), Words.list(partition.inSync),
                Words.list(partition.offline),
                sizes[PartitionName(topic.name, partition.id)].map { Words.bytes(Int($0)) } ?? "-",
                remark,
            ])
        }
        print(table.text, terminator: "")
    }

    /// Shows where each copy lies.
    private static func show(_ topic: TopicDescription, _ directories: [DirectoryDescription]) {
        var table = TextTable(
            ["partition", "broker", "directory", "size"],
            rightAligned: [0, 1, 3]
        )
        for partition in topic.partitions {
            for directory in directories {
                let size = directory.copies[PartitionName(topic.name, partition.id)]
                guard let size else { continue }
                table.add([
                    "\(partition.id)", "\(directory.broker)", directory.path,
                    Words.bytes(Int(size)),
                ])
            }
        }
        print(table.text, terminator: "")
    }

    /// The settings; none from a broker that does not tell them.
    private func settings(
        of topic: TopicDescription,
        _ client: ClusterClient
    ) async throws -> [ConfigDescription] {
        do throws(KafkaClientError) {
            return try await client.configs(ofTopic: topic.name).filter {
                defaults || !$0.isDefault
            }
        } catch {
            if case .unsupported = error { return [] }
            throw error
        }
    }
}
