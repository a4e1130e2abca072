import ArgumentParser
import KafkaClient
import KafkaProtocol
import Model
import ToolSupport

/// Says what goes at once when logs begin to be compacted.
func warnOfCompaction(_ topic: String, _ config: [NamedValue]) {
    let policy = config.last { $0.name == "cleanup.policy" }?.value ?? ""
    guard policy.contains("compact") else { return }
    Terminal.say(
        """
        martlet topic: warning: cleanup.policy=compact keeps only the latest record of each key in \
        '\(topic)', and no record without a key
        """
    )
}

/// Says so if no write with `acks=all` can succeed: the cluster, as Kafka's, takes such settings.
func warnOfAcksAll(_ topic: TopicDescription, _ config: [NamedValue]) {
    let least = config.last { $0.name == minInsyncReplicas }.flatMap { Int($0.value) }
    guard let remark = topic.refusalOfAcksAll(copiesMin: least) else { return }
    Terminal.say("martlet topic: warning: '\(topic.name)' is not writable \(remark)")
}

/// Says so if the dead letter topic that is named does not exist: the cluster takes that.
func warnOfDeadLetterTopic(_ config: [NamedValue], _ client: ClusterClient) async {
    guard let target = config.last(where: { $0.name == "martlet.dead.letter.topic" })?.value,
        !target.isEmpty, let cluster = try? await client.describe(topics: [target]),
        cluster.topics.contains(where: \.isUnknown)
    else { return }
    Terminal.say(
        """
        martlet topic: warning: the dead letter topic '\(target)' does not exist, and messages \
        that are given up will wait for it: martlet topic create \(ShellWord.topic(target))
        """
    )
}

struct Alter: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "alter",
        abstract: "Changes settings of topics and adds partitions, while they are used.",
        usage: "martlet topic alter <name> ... --config <name=value> [<option> ...]",
        discussion: """
            Settings that are not named stay as they are. `describe` shows them. \
            \(NamedValue.units)

            The number of partitions can only grow. Records stay where they are; new ones with the \
            same key may go to another partition than before. New partitions get as many copies \
            as partition 0 has.
            """
    )

    @Argument(help: "The topics' names.")
    var names: [String]

    @Option(help: ArgumentHelp("A setting; may be repeated.", valueName: "name=value"))
    var config: [NamedValue] = []

    @Option(
        help: ArgumentHelp(
            "A setting that returns to its default; may be repeated.",
            valueName: "name"
        )
    )
    var reset: [String] = []

    @Option(help: "How many partitions each topic is to have: more than now.")
    var partitions: Int32?

    @Flag(help: "Only ask whether it could be done.")
    var dryRun = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try checked(names)
        try NamedValue.check(config, reset: reset)
        guard partitions ?? 1 > 0 else {
            throw ValidationError("--partitions must be at least 1")
        }
        guard partitions != nil || !config.isEmpty || !reset.isEmpty else {
            throw ValidationError(
                "nothing to change: --config, --reset or --partitions says what"
            )
        }
    }

    func perform() async throws {
        try await cluster.withLedClient("martlet-topic") { client in
            try await refuseUnknownResets(client)
            if let partitions { try await grow(to: partitions, client) }
            guard !config.isEmpty || !reset.isEmpty else { return }
            let outcomes = try await client.alter(
                topics: names,
                set: config.map { ($0.name, $0.value) },
                reset: reset,
                validateOnly: dryRun
            )
            var failures: [(name: String, error: KafkaClientError)] = []
            for outcome in outcomes {
                if let error = outcome.error {
                    failures.append((outcome.name, error))
                } else {
                    print(
                        "topic '\(printable(outcome.name))' \(dryRun ? "could be" : "is") changed"
                    )
                    warnOfCompaction(outcome.name, config)
                    // The right to change settings does not include that to describe.
                    if !dryRun, config.contains(where: { $0.name == minInsyncReplicas }),
                        let topic = try? await client.describe(topic: outcome.name)
                    {
                        warnOfAcksAll(topic, config)
                    }
                }
            }
            if failures.count < outcomes.count { await warnOfDeadLetterTopic(config, client) }
            try end(failures, "change")
        }
    }

    /// Adds partitions, before anything else is changed.
    private func grow(to count: Int32, _ client: ClusterClient) async throws {
        // This cannot be undone, so whatever is refused has to end the command before.
        var tried = try await client.createPartitions(of: names, count: count, validateOnly: true)
        if !config.isEmpty || !reset.isEmpty {
            tried += try await client.alter(
                topics: names,
                set: config.map { ($0.name, $0.value) },
                reset: reset,
                validateOnly: true
            )
        }
        for outcome in tried {
            if let error = outcome.error { try end([(outcome.name, error)], "change") }
        }
        var wait = QuotaWait(of: client, tool: "martlet topic")
        var failures: [(name: String, error: KafkaClientError)] = []
        var left = names
        while true {
            let all = try await client.createPartitions(
                of: left,
                count: count,
                validateOnly: dryRun
            )
            failures += tell(all.filter { !QuotaWait.isNeeded(after: $0.error) }, count: count)
            let waiting = all.filter { QuotaWait.isNeeded(after: $0.error) }
            if waiting.count < all.count { wait.restart() }
            guard await wait.pause(after: waiting.first?.error) else {
                failures += tell(waiting, count: count)
                break
            }
            left = waiting.map(\.name)
        }
        try end(failures, "change")
    }

    /// Prints which topics have grown, and returns the failures.
    private func tell(
        _ outcomes: [TopicOutcome],
        count: Int32
    ) -> [(name: String, error: KafkaClientError)] {
        var failures: [(name: String, error: KafkaClientError)] = []
        for outcome in outcomes {
            if let error = outcome.error {
                failures.append((outcome.name, error))
            } else {
                let partitions = Words.count(Int(count), "partition")
                let name = printable(outcome.name)
                print("topic '\(name)' \(dryRun ? "could have" : "has") \(partitions)")
            }
        }
        return failures
    }

    /// Refuses names that no setting has: the cluster, as Kafka does, takes them as reset already.
    private func refuseUnknownResets(_ client: ClusterClient) async throws {
        guard !reset.isEmpty, let topic = names.first else { return }
        let known: [ConfigDescription]
        do throws(KafkaClientError) {
            known = try await client.configs(ofTopic: topic)
        } catch {
            // If the topic does not exist, the change itself reports that.
            if error.isUnreachable { throw error }
            return
        }
        for name in reset where !known.contains(where: { $0.name == name }) {
            throw KafkaClientError.refused(
                .invalidConfig,
                message: "Unknown topic config name: \(name)"
            )
        }
    }
}
