import ArgumentParser
import KafkaClient
import KafkaProtocol
import Model
import ToolSupport

struct Trim: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "trim",
        abstract: "Deletes a topic's oldest records, on every replica.",
        usage: "martlet topic trim <name> --before <place> [<option> ...]",
        discussion: """
            They cannot be restored, so it shows what would go, and asks unless --yes is given; \
            a y that is piped in counts, too. Retention does the same by itself: \
            `martlet topic alter <name> --config retention.ms=7d` keeps a week.
            """
    )

    @Argument(help: "The topic's name.")
    var name: String

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "The first offset that stays, the time of the first record that stays "
                + "(@2026-12-17T10:00, -7d), or `end` for none of the present ones.",
            valueName: "place"
        )
    )
    var before: String

    @Option(name: .shortAndLong, help: "One partition only; all of them if not given.")
    var partition: Int32?

    @Flag(help: "Do not ask.")
    var yes = false

    @OptionGroup var cluster: ClusterOptions

    /// The offset that was given, -1 for the end; nil if it was none.
    private var offset: Int64? {
        if before == "end" { return -1 }
        return Int64(before).flatMap { $0 < 0 ? nil : $0 }
    }

    /// The time that was given.
    private var time: Int64? {
        TimeText.milliseconds(before, now: Terminal.wallClockMilliseconds)
    }

    func validate() throws {
        try checked([name])
        guard offset != nil || time != nil else {
            throw ValidationError(
                "--before takes an offset, 'end', or a time such as \(TimeText.examples)"
            )
        }
        // It may be meant as months, and all but the last minutes would be deleted.
        if before.hasSuffix("m") {
            throw ValidationError("'\(before)': write \(before)in for minutes, and months as days")
        }
        if TimeText.isFarAhead(before, now: Terminal.wallClockMilliseconds) {
            throw ValidationError("'\(before)' lies in the future; --before end deletes all")
        }
    }

    func perform() async throws {
        let time = time
        try await cluster.withLedClient("martlet-topic", leadersOf: [name]) { client in
            let topic = try await client.describe(topic: name)
            let partitions = topic.partitions.map(\.id).filter { $0 == partition ?? $0 }
            guard !partitions.isEmpty else {
                throw ToolFailure(.refused, "'\(name)' has no partition \(partition ?? 0)")
            }
            let places = partitions.map { PartitionName(name, $0) }
            try await refuseOffsetBehindEnd(of: places, client)
            // What is written while the question waits was not shown, and stays.
            let shown = yes ? [:] : try await ask(places, client)
            if !yes { try await client.refuseNewTopics(among: [name], shown: [topic]) }
            let failure = try await client.changeEach(of: places, tool: "martlet topic") { place in
                let id = place.partition
                do {
                    var first = shown[place] ?? offset ?? -1
                    if shown[place] == nil, offset == nil, let time {
                        first = try await client.offset(of: place, at: .timestamp(time))
                    }
                    let start = try await client.deleteRecords(of: place, before: first)
                    print("partition \(id) of topic '\(name)' begins at offset \(start)")
                } catch let error as KafkaClientError {
                    throw explained(error, partition: id)
                }
            }
            if let failure { throw failure }
        }
    }

    /// Refuses an offset that one partition lacks, before the others have lost their records.
    private func refuseOffsetBehindEnd(
        of partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws {
        guard let offset, offset > 0 else { return }
        let ends = try await client.everyOffset(of: partitions, at: .latest)
        guard let short = partitions.first(where: { ends[$0] ?? offset < offset }) else { return }
        throw explained(.refused(.offsetOutOfRange, message: nil), partition: short.partition)
    }

    /// Shows what would go, and asks; nothing is asked where there is nothing.
    ///
    /// - Returns: the first offset that stays in each partition.
    private func ask(
        _ partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [PartitionName: Int64] {
        let starts = try await client.offsets(of: partitions, at: .earliest)
        let ends = try await client.offsets(of: partitions, at: .latest)
        var targets = ends
        if let offset, offset >= 0 {
            targets = try await client.offsets(of: partitions, at: .offset(offset))
        } else if offset == nil, let time {
            targets = try await client.offsets(of: partitions, at: .timestamp(time))
        }
        var table = TextTable(
            ["partition", "begins at", "then at", "offsets deleted"],
            rightAligned: [0, 1, 2, 3]
        )
        var count = 0
        for partition in partitions {
            guard let start = starts[partition], let target = targets[partition] else {
                throw ToolFailure(
                    await client.status(ofSilent: [partition]),
                    "the leader of \(partition) does not say which offsets it has",
                    advice: "`martlet cluster status` shows which partitions have no leader."
                )
            }
            let deleted = Int(max(0, min(target, ends[partition] ?? target) - start))
            count += deleted
            table.add([
                "\(partition.partition)", "\(start)", "\(max(start, target))",
                Words.grouped(deleted),
            ])
        }
        guard count > 0 else { return targets }
        print(table.text, terminator: "")
        guard Terminal.confirm("Delete these records of topic '\(name)'?") else {
            throw ToolFailure(.refused, "nothing was deleted")
        }
        return targets
    }

    private func explained(_ error: KafkaClientError, partition: Int32) -> any Error {
        switch error {
        case .refused(.offsetOutOfRange, _):
            ToolFailure(
                .refused,
                "partition \(partition) has no offset \(before) yet",
                advice: "Each partition has offsets of its own: choose one with --partition."
            )
        case .refused(.invalidTopicException, _) where TopicName(name)?.isInternal == true:
            ToolFailure(
                .refused,
                "the leader of partition \(partition) of '\(name)' knows of no damage",
                advice: """
                    Only damaged partitions of an internal topic can be trimmed. \
                    `martlet log scrub \(name)` names them: choose one with --partition.
                    """
            )
        case .refused(.policyViolation, _):
            ToolFailure(
                .refused,
                "topic '\(name)' is compacted: it keeps the latest record of every key",
                advice: """
                    A record without a value deletes a key. To let old records go as well: \
                    martlet topic alter \
                    \(ShellWord.topic(name, with: "--config cleanup.policy=compact,delete"))
                    """
            )
        default: error
        }
    }
}
