import ArgumentParser
import KafkaClient
import Model
import NIOCore
public import ToolSupport

/// `martlet consume`, as an executable runs it.
public let consumeVerb = Verb("consume") { await Consume.start() }

struct Consume: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet consume",
        abstract: "Prints a topic's records, and waits for more.",
        usage: "martlet consume <topic> [<option> ...]",
        discussion: """
            Records of aborted transactions are left out, and those behind an open transaction are \
            printed when it has ended. --exit does not wait for that: it stops where the open \
            transaction begins, and says so. --uncommitted prints all records at once.

            Partitions that are added to the topic later are not read: start the command again. \
            That does not hold for --share.

            --from -N begins N offsets before the end of each partition. With transactions, \
            compaction or delays not every offset has a record, so fewer may be printed, or none.

            --format knows %t topic, %p partition, %o offset, %T time in ms, %k key, %v value, \
            %K and %S their lengths (-1 for null), %h headers, %% percent, and \\n, \\r, \\t, \\0 \
            and \\xHH. A null is printed as nothing.

            With --share the topic is a queue: each record goes to one member of the share group, \
            and is acknowledged after it is printed. %d says how often it has been delivered. \
            What a pipe has taken counts as printed, so `| head` loses records: use --count. \
            --exit ends when the group has no records left. A new group begins at the end, unless \
            `martlet group config GROUP share.auto.offset.reset=earliest` was run before. \
            Records of aborted transactions are printed, too, unless the group has \
            share.isolation.level=read_committed; then --exit waits for open transactions.
            """
    )

    @Argument(help: "The topic.")
    var topic: String

    @Option(name: .shortAndLong, help: "The partition; may be repeated; all if not given.")
    var partition: [Int32] = []

    @Option(
        name: .shortAndLong,
        parsing: .unconditional,
        help: ArgumentHelp(
            """
            earliest (if not given), latest, an offset, -N for the last N, or a time: \
            @2026-12-17T10:00, @1781000000000 (milliseconds), -5min.
            """,
            valueName: "place"
        )
    )
    var from: StartArgument?

    @Flag(name: .shortAndLong, help: "Exit at the end instead of waiting.")
    var exit = false

    @Flag(help: "Also print the records of open and aborted transactions.")
    var uncommitted = false

    @Option(name: .shortAndLong, help: "Exit after so many records.")
    var count: Int?

    @Option(parsing: .unconditional, help: "What to print for each record.")
    var format = #"%v\n"#

    @Option(help: ArgumentHelp("Read as a member of this share group.", valueName: "group"))
    var share: String?

    @Option(
        help: ArgumentHelp(
            "With --share: accept (if not given), release or reject each record.",
            valueName: "outcome"
        ),
        transform: Acknowledgement.parse
    )
    var ack: Acknowledgement?

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard TopicName(topic) != nil else {
            throw ValidationError("'\(topic)' is no topic name")
        }
        guard count ?? 1 > 0 else { throw ValidationError("--count must be at least 1") }
        _ = try RecordFormat(format)
        guard ack == nil || share != nil else { throw ValidationError("--ack needs --share") }
        guard share == nil || (partition.isEmpty && from == nil && !uncommitted) else {
            throw ValidationError(
                """
                --share takes no --partition, --from or --uncommitted: the group decides that \
                (martlet group config, martlet group reset)
                """
            )
        }
    }

    func perform() async throws {
        let format = try RecordFormat(format)
        try await cluster.withLedClient("martlet-consume", leadersOf: [topic]) { client in
            if let share {
                return try await SharedPrinting(
                    client: client,
                    group: share,
                    topic: topic,
                    format: format,
                    outcome: ack ?? .accept,
                    limit: count,
                    exits: exit
                ).run(patience: .seconds(cluster.timeout))
            }
            let described = try await client.describe(topic: topic)
            let known = described.partitions.map(\.id)
            for wanted in partition where !known.contains(wanted) {
                throw KafkaClientError.unknownPartition(topic: topic, partition: wanted)
            }
            let names = (partition.isEmpty ? known : partition).map { PartitionName(topic, $0) }
            if !exit, from?.isOffset == true {
                for one in described.partitions where one.leader < 0 {
                    let name = PartitionName(topic, one.id)
                    guard names.contains(name) else { continue }
                    Terminal.say("martlet consume: \(name) has no leader; waiting for one")
                }
            }
            let firsts = try await (from ?? .earliest).offsets(of: names, client)
            var starts = names.map { ($0, firsts[$0] ?? 0) }
            var ends: [PartitionName: Int64] = [:]
            if exit {
                let latest = try await client.everyOffset(of: names, at: .latest)
                try from?.refuseDateAsOffset(ends: latest)
                ends = latest.filter { $1 > firsts[$0] ?? 0 }
                starts.removeAll { ends[$0.0] == nil }
            }
            let printing = Printing(
                format: format,
                limit: count,
                ends: exit ? ends : nil,
                isCommittedOnly: !uncommitted
            )
            guard !printing.isDone else { return }
            var options = ConsumerOptions()
            options.isCommittedOnly = !uncommitted
            // With the offsets of a deleted topic, the first records of a new one would be skipped.
            options.topicIDs = [topic: described.id]
            let consumer = await Consumer(client, from: starts, options: options) {
                printing.take($0)
            }
            let patience = Duration.seconds(cluster.timeout)
            let watch = Task {
                try await printing.giveUpWhenNothingComes(for: patience) {
                    await client.waitForArrivingRecords()
                }
            }
            let reader = Task {
                try await waitUntilNobodyReads()
                printing.stop()
            }
            let failure = await printing.finished()
            watch.cancel()
            reader.cancel()
            await consumer.stop()
            if let failure { throw failure }
        }
    }
}

/// `--from`.
struct StartArgument: ExpressibleByArgument, CustomStringConvertible {
    private enum Place {
        case position(OffsetPosition)
        case last(Int64)
    }

    private let place: Place
    let description: String
    static let earliest = StartArgument(place: .position(.earliest), description: "earliest")

    private init(place: Place, description: String) {
        self.place = place
        self.description = description
    }

    init?(argument: String) {
        description = argument
        switch argument {
        case "earliest", "beginning": place = .position(.earliest)
        case "latest", "end": place = .position(.latest)
        default:
            let now = Terminal.wallClockMilliseconds
            if let time = TimeText.milliseconds(argument, now: now) {
                place = .position(.timestamp(time))
            } else if let number = Int64(argument) {
                place = argument.hasPrefix("-") ? .last(number) : .position(.offset(number))
            } else {
                return nil
            }
        }
    }

    /// Whether the place is known without asking a leader.
    var isOffset: Bool {
        guard case .position(.offset) = place else { return false }
        return true
    }

    /// Refuses a date without `@` and dashes: as an offset it would show nothing, without an error.
    func refuseDateAsOffset(ends: [PartitionName: Int64]) throws {
        guard let number = Int64(description), ends.values.allSatisfy({ $0 < number }),
            let time = TimeText.withDashes(description)
        else { return }
        throw ToolFailure(
            .refused,
            "no partition has offset \(number), and it looks like a time",
            advice: "Write --from \(time) for that time."
        )
    }

    func offsets(
        of names: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [PartitionName: Int64] {
        switch place {
        case .position(let position): return try await client.everyOffset(of: names, at: position)
        case .last(let number):
            let firsts = try await client.everyOffset(of: names, at: .earliest)
            let ends = try await client.everyOffset(of: names, at: .latest)
            return firsts.merging(ends) { first, end in max(first, max(0, end) + number) }
        }
    }
}
