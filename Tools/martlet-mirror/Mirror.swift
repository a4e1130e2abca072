import ArgumentParser
import KafkaClient
public import ToolSupport

/// `martlet mirror`, as an executable runs it.
public let mirrorVerb = Verb("mirror") { await Mirror.start() }

struct Mirror: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet mirror",
        abstract: "Copies topics from another Kafka cluster, and follows it.",
        usage: "martlet mirror [<topic> ...] --from <host:port> [<option> ...]",
        discussion: """
            This is the way in from any Kafka cluster: start the mirror, wait until it has caught \
            up, move the consumers, then the producers, and stop the mirror. To run it as a \
            service:

              systemd-run --unit=mirror martlet mirror --from old-kafka:9092

            If the other cluster wants TLS or a user, a context of the client file names both: \
            --from CONTEXT. If a certificate or a login is refused after the start, a mirror \
            without --exit says so and tries again.

            Topics are created here as they are there: as many partitions, the same settings. \
            What is new there follows within half a minute: topics, partitions, settings. \
            Records keep their partition, key, value, headers and time. Topics whose names begin \
            with two underscores belong to their cluster and are never copied, and neither are \
            records of transactions that were aborted. A message that waits (a delayed one, a \
            retry, a half message) is copied only when it is due, and how far share groups are is \
            not copied: the mirror names the topics and groups that this concerns when it begins, \
            and with --exit when it ends.

            Records have the same offsets here if the topic is new here and there are no gaps \
            there: nothing was deleted, compacted or written by transactions. Otherwise the \
            mirror knows which offset became which. What consumer groups have committed there \
            is committed here, too, each time it grows, unless the group has members here. So \
            consumers go on here where they were; some records may come to them twice. Offsets \
            here never go back: if you reset or delete a group there, do that here, too.

            How far it is, a mirror notes in the topic martlet-mirror-positions here. It may be \
            stopped or killed at any time and goes on when it is started again: nothing is \
            lost. Nothing is copied twice either, unless this cluster fails at the same moment, \
            somebody deletes that topic, or one of the last records is gone here at the next \
            start without a newer copied one of its key. If the mirror then finds that records \
            come twice, it warns, and --exit ends with 1. Run one mirror for each topic: a second \
            one on the same machine is refused. Mirrors on two machines hold each other up, and \
            warn. They copy records twice if one of them or a broker here is Martlet 0.10.53 or \
            older, or if this cluster is Kafka. Let \
            nobody else write to the copies before it has ended: the mirror warns of records that \
            come between its own, and --exit then ends with 1. Records that a topic has here \
            when its copying begins stay, and the mirror warns of them. If a partition there \
            loses records and uses their offsets again, as after `martlet topic recover`, the \
            mirror says so: the copy keeps them, and gets the new ones, too. A group that had not \
            read the lost ones there goes on behind them here as well.

            A named topic that does not exist there is told of, and so are topics, settings and \
            offsets of groups that this cluster does not take. The rest is copied; with --exit \
            the status is then 1. A partition that gets no leader within --timeout is left out \
            until it has one; with --exit it ends the mirror. A topic that the user may not read \
            there or write here is left out until it may. With --exit, each topic waits as long as \
            --timeout says while the quota controller_mutation_rate is used up here.

            Compaction may remove a value whose key gets a new one during the run. So with --exit, \
            a mirror that finds gaps in a compacted topic also copies what has come meanwhile, up \
            to three times. If there are still gaps, it warns, with status 0.
            """
    )

    @Argument(help: "Topics, or patterns such as 'orders-*'; all topics if none is given.")
    var topics: [String] = []

    @Option(
        help: ArgumentHelp(
            "Brokers of the cluster that is copied, separated by commas, or a context.",
            valueName: "host:port"
        )
    )
    var from: String

    @Option(
        help: ArgumentHelp("A topic or pattern to leave out; may be repeated.", valueName: "topic")
    )
    var except: [String] = []

    @Option(help: "How many copies new topics have; as many as there if not given.")
    var replicationFactor: Int16?

    @Flag(inversion: .prefixedNo, help: "Copy what consumer groups have committed.")
    var groups = true

    @Flag(name: .shortAndLong, help: "Exit once everything is copied that is there now.")
    var exit = false

    @OptionGroup var cluster: ClusterOptions

    /// Only the advice itself knows which of the two clusters it means.
    var advisedCluster: [String] { [] }

    /// The options of a client of the other cluster.
    private var other: ClusterOptions {
        var other = cluster
        // A context of one cluster, with its password, is never used for the other.
        (other.bootstrap, other.context) = from.contains(":") ? (from, nil) : (nil, from)
        return other
    }

    func validate() throws {
        _ = try other.addresses()
        // The topics that are to stay there would be copied.
        for pattern in except where !TopicChoice.canFit(pattern) {
            throw ValidationError(
                "--except '\(printable(pattern))' can fit no topic: give the option once for "
                    + "each name, or for each pattern such as 'tmp-*'"
            )
        }
        guard replicationFactor ?? 1 > 0 else {
            throw ValidationError("--replication-factor must be at least 1")
        }
    }

    func perform() async throws {
        try await other.withClient("martlet-mirror") { source in
            // Else a refused login there would be hidden while the cluster here does not answer.
            _ = try await source.describe(topics: [])
            // A broker answers in order: on the same connection, each question about a group
            // would wait until a fetch has ended.
            let second = try await source.secondClient(bootstrap: other.addresses())
            do {
                try await copy(from: source, groupSource: groups ? second : nil)
            } catch {
                await second.close()
                throw error
            }
            await second.close()
        }
    }

    private func copy(from source: ClusterClient, groupSource: ClusterClient?) async throws {
        let choice = TopicChoice(topics, except: except + [PositionTopic.name])
        try await cluster.withClient("martlet-mirror") { target in
            var claims = try await TopicClaims(of: choice, from: source, to: target)
            defer { claims.release() }
            var mirrored = MirroredTopics(
                from: source,
                to: target,
                choice,
                replicationFactor: replicationFactor,
                targetWords: cluster.choice
            )
            if exit { mirrored.quotaWait = QuotaWait(of: target, tool: "martlet mirror") }
            var loop = try await MirrorLoop(
                from: source,
                to: target,
                topics: mirrored,
                groupSource: groupSource,
                endsWhenCopied: exit
            )
            loop.sourceWords = other.choice
            await warnOfUnusedPatterns(choice, source)
            // A mirror that goes on finds new topics at a later look.
            guard exit else { return try await loop.run() }
            let counts = try await source.partitionCountsOfAllBrokers()
            try await loop.run()
            try await loop.requireNoneMissed(
                of: counts.filter { choice.contains($0.key) },
                in: source
            )
        }
    }

    /// A mistyped pattern would leave its topics behind without a word; names are told of later.
    private func warnOfUnusedPatterns(_ choice: TopicChoice, _ source: ClusterClient) async {
        guard !topics.isEmpty || !except.isEmpty,
            let names = try? await source.describe(topics: nil).topics.map(\.name)
        else { return }
        let missing = choice.missing(among: names)
        for pattern in choice.unused(among: names) where !missing.contains(pattern) {
            Terminal.say("martlet mirror: warning: no topic there fits '\(pattern)' now")
        }
        for pattern in choice.exceptionsMeantAsExpressions(among: names) {
            Terminal.say(
                "martlet mirror: warning: --except '\(pattern)' leaves out no topic now: it is "
                    + "no regular expression, and * alone stands for any text"
            )
        }
    }
}
