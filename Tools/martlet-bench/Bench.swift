import ArgumentParser
import KafkaClient
import KafkaProtocol
import Model
import NIOCore
public import ToolSupport

/// `martlet bench`, as an executable runs it.
public let benchVerb = Verb("bench") { await Bench.start() }

struct Bench: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet bench",
        abstract: "Measures throughput and latency of a cluster.",
        discussion: """
            Sends records for --duration seconds, keeping --in-flight batches unanswered, and then \
            reads them back. A batch size of 1 sends every record alone. --suite runs three \
            loads, which can be compared between releases: single records, full batches, and one \
            record at a time. If records fail, it prints what it has measured and ends with 1. \
            While the quota controller_mutation_rate is used up, it waits as long as --timeout \
            says to create or delete its topic.

            With --acks none or leader, reading begins when all records can be read. If some are \
            still missing after --timeout, it warns. If all are, it ends with 1, also with --mode \
            produce. --mode consume reads all that the topic has, for --duration seconds at most. \
            The other options of the load are about writing, and it refuses --records, --rate and \
            --suite.
            """
    )

    @OptionGroup(title: "Load") var load: LoadOptions

    @Option(help: "What to measure: produce, consume or both.")
    var mode: BenchMode = .both

    @Flag(help: "Run three fixed loads; --record-size, --batch-size and --in-flight do not count.")
    var suite = false

    @Option(help: "The topic; created if absent.")
    var topic = "martlet-bench"

    @Option(help: "Partitions of a topic that is created.")
    var partitions: Int32 = 3

    @Option(help: "Copies of a topic that is created; the cluster's default if not given.")
    var replicationFactor: Int16?

    @Flag(help: "Delete the topic at the end if this run created it.")
    var clean = false

    @Option(
        help: ArgumentHelp(
            "First measure the disk below this folder by itself.",
            valueName: "folder"
        )
    )
    var disk: String?

    @Option(
        help: ArgumentHelp(
            "Also report the processor time of this process; once for each daemon.",
            valueName: "pid"
        )
    )
    var pid: [Int32] = []

    @Flag(help: "Print one JSON object instead of a table.")
    var json = false

    @OptionGroup(title: "Cluster") var cluster: ClusterOptions

    func validate() throws {
        guard TopicName(topic) != nil else {
            throw ValidationError("'\(topic)' is no topic name")
        }
        guard partitions >= 1 else { throw ValidationError("--partitions must be at least 1") }
        let ofWriting = [
            ("--records", load.records != nil), ("--rate", load.rate != nil), ("--suite", suite),
        ]
        for (name, isGiven) in ofWriting where isGiven && mode == .consume {
            throw ValidationError("\(name) is about writing: leave it out with --mode consume")
        }
        for pid in pid where ProcessorTime.of(pid) == nil {
            throw ValidationError("there is no process \(pid)")
        }
    }

    func perform() async throws {
        var results: [BenchResult] = []
        if let disk { results.append(.disk(try DiskFloor.measure(folder: disk))) }
        // What was measured is printed also if a later load fails.
        defer {
            if !results.isEmpty {
                print(json ? Report.json(results) : Report.text(results), terminator: "")
            }
        }
        try await cluster.withClient("martlet-bench") { client in
            for (title, options) in suite ? load.suite : [("load", load)] {
                results += try await measure(title, options, client)
            }
        }
        for case .produce(_, _, let figures) in results {
            guard let error = figures.firstError else { continue }
            throw ToolFailure(.refused, "not all records were written: \(error)")
        }
    }

    /// One load, in both directions if both are wanted.
    ///
    /// With `--clean` its topic is deleted at once: the next load may need the room.
    private func measure(
        _ title: String,
        _ options: LoadOptions,
        _ client: ClusterClient
    ) async throws -> [BenchResult] {
        let (names, isNew) = try await findTopic(client)
        var results: [BenchResult] = []
        var lastWords = "martlet bench: interrupted"
        if clean, isNew {
            // The next run finds the topic, and so does not delete it either.
            lastWords += ", so its topic stays: martlet topic delete \(ShellWord.topic(topic))"
        }
        do {
            try await saying(whenInterrupted: AdvisedCommands.naming(in: lastWords)) {
                results = try await measure(title, options, in: names, client)
            }
        } catch {
            if clean, isNew { _ = try? await deleteTopic(client) }
            throw error
        }
        if clean, isNew, let error = try await deleteTopic(client) {
            Terminal.say("martlet bench: cannot delete '\(topic)': \(error)")
        }
        return results
    }

    private func measure(
        _ title: String,
        _ options: LoadOptions,
        in names: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [BenchResult] {
        var results: [BenchResult] = []
        let starts = mode == .consume ? nil : try await ends(names, client)
        if mode != .consume {
            let run = ProduceLoad(title: title, options: options, partitions: names)
            let before = ProcessorTime.of(pid)
            var figures = try await run.run(client)
            figures.daemonCPUSeconds = ProcessorTime.of(pid) - before
            results.append(.produce(title, options, figures))
            if options.acks.value != .all, let starts {
                try await waitForRecords(figures.records, behind: starts, client)
            }
        }
        if mode != .produce {
            let run = ConsumeLoad(title: title, seconds: options.duration)
            results.append(.consume(title, try await run.run(client, names, from: starts)))
        }
        return results
    }

    /// Waits until readers can see what was written: only with acks=all is that so at once.
    ///
    /// If nothing is to be read, one record is enough: it shows that the topic takes the load.
    private func waitForRecords(
        _ count: Int,
        behind starts: [PartitionName: Int64],
        _ client: ClusterClient
    ) async throws {
        let deadline = ContinuousClock.now + .seconds(cluster.timeout)
        while true {
            var arrived = 0
            for (name, start) in starts {
                arrived += Int(try await client.offset(of: name, at: .latest) - start)
            }
            guard arrived < count, mode == .both || arrived == 0 else { return }
            guard ContinuousClock.now < deadline else {
                guard arrived > 0 else {
                    throw ToolFailure(
                        .refused,
                        "no record has arrived after \(Words.seconds(cluster.timeout))",
                        advice: "With --acks all, the cluster tells why."
                    )
                }
                return Terminal.say(
                    "martlet bench: warning: \(Words.count(count - arrived, "record")) cannot be "
                        + "read after \(Words.seconds(cluster.timeout)); --acks all tells why"
                )
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Repeats a change of the topic while a quota refuses it; gives the last refusal, if any.
    private func withinQuota(
        _ client: ClusterClient,
        _ change: () async throws -> [TopicOutcome]
    ) async throws -> KafkaClientError? {
        var wait = QuotaWait(of: client, tool: "martlet bench")
        while true {
            let refusal = try await change().first?.error
            guard await wait.pause(after: refusal) else { return refusal }
        }
    }

    private func deleteTopic(_ client: ClusterClient) async throws -> KafkaClientError? {
        try await withinQuota(client) { try await client.delete(topics: [topic]) }
    }

    /// The topic's partitions, and whether it was made just now.
    private func findTopic(_ client: ClusterClient) async throws -> ([PartitionName], Bool) {
        var isNew = false
        if mode != .consume {
            let new = NewTopic(
                name: topic,
                partitions: partitions,
                replicationFactor: replicationFactor ?? -1
            )
            let refusal = try await withinQuota(client) { try await client.create(topics: [new]) }
            switch refusal {
            case nil: isNew = true
            case .refused(.topicAlreadyExists, _)?: break
            case let error?: throw error
            }
        }
        let deadline = ContinuousClock.now + .seconds(cluster.timeout)
        while ContinuousClock.now < deadline {
            let topic = try await client.describe(topics: [topic]).topics.first
            if let topic, topic.error == nil, !topic.partitions.isEmpty,
                topic.partitions.allSatisfy({ $0.leader >= 0 })
            {
                return (topic.partitions.map { PartitionName(topic.name, $0.id) }, isNew)
            }
            if topic?.error == .unknownTopicOrPartition, !isNew {
                throw KafkaClientError.unknownTopic(self.topic)
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw ToolFailure(
            .refused,
            "topic '\(topic)' has partitions without a leader "
                + "after \(Words.seconds(cluster.timeout))",
            advice: "`martlet cluster status` shows which."
        )
    }

    /// Where reading begins: behind what is there already.
    private func ends(
        _ names: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [PartitionName: Int64] {
        var ends: [PartitionName: Int64] = [:]
        for name in names { ends[name] = try await client.offset(of: name, at: .latest) }
        return ends
    }
}

/// `--mode`.
enum BenchMode: String, ExpressibleByArgument, CaseIterable {
    case produce
    case consume
    case both
}

/// What is sent, and how.
struct LoadOptions: ParsableArguments {
    @Option(name: .shortAndLong, help: "How long each measurement takes, in seconds.")
    var duration: Double = 10

    @Option(help: "Write at most so many records, even if time is left.")
    var records: Int?

    @Option(help: ArgumentHelp("The size of a record's value.", valueName: "bytes"))
    var recordSize = 1024

    @Option(help: ArgumentHelp("The size of a batch; 1: records alone.", valueName: "bytes"))
    var batchSize = 64 << 10

    @Option(help: "Batches that are sent and not yet answered, in all.")
    var inFlight = 16

    @Option(help: "Records written per second at most; no limit if not given.")
    var rate: Int?

    @Option(help: "When a record counts as written: all, leader or none.")
    var acks: AcksArgument = .all

    @Option(help: "none, gzip, snappy, lz4 or zstd.")
    var compression: CodecArgument = .none

    @Flag(
        inversion: .prefixedNo,
        help: "Idempotence: at most 5 batches in flight for each partition."
    )
    var idempotence = false

    func validate() throws {
        guard duration > 0, duration <= 86_400 else {
            throw ValidationError("--duration must be more than 0 and at most 86400 seconds")
        }
        guard (1...1_000_000).contains(recordSize) else {
            throw ValidationError("--record-size must be 1 to 1000000")
        }
        guard (1...16 << 20).contains(batchSize) else {
            throw ValidationError("--batch-size must be 1 to 16777216")
        }
        guard (1...100_000).contains(inFlight) else {
            throw ValidationError("--in-flight must be 1 to 100000")
        }
        guard !idempotence || acks.value == .all else {
            throw ValidationError("--idempotence works only with --acks all")
        }
        guard records ?? 1 > 0, rate ?? 1 > 0 else {
            throw ValidationError("--records and --rate must be at least 1")
        }
    }

    /// Three loads that are the same in every release; duration and acks as given.
    var suite: [(String, LoadOptions)] {
        var single = self
        single.recordSize = 1024
        single.batchSize = 1
        single.inFlight = 512
        var batches = self
        batches.recordSize = 1024
        batches.batchSize = 64 << 10
        batches.inFlight = 32
        var alone = single
        alone.inFlight = 1
        return [
            ("(a) 1 KiB, one per request, 512 in flight", single),
            ("(b) 1 KiB in 64 KiB batches, 32 in flight", batches),
            ("(c) 1 KiB, one in flight", alone),
        ]
    }
}
