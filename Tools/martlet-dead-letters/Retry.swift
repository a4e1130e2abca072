import ArgumentParser
import KafkaClient
import Model
import RecordBatch
import Synchronization
import ToolSupport

struct Retry: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "retry",
        abstract: "Sends dead letters back to where they come from.",
        usage: """
            martlet dead-letters retry <topic> <letter> ... [<option> ...]
            martlet dead-letters retry <topic> --all [<option> ...]
            """,
        discussion: """
            Each is written to its old partition as a new message, with its key, value and own \
            headers. Every group that reads that topic gets it, not only the one that gave it up. \
            The letters stay in the dead letter topic.

            --all goes on where it ended last time; it keeps that in the offsets of the consumer \
            group martlet-dead-letters. Letters that are named are sent whenever they are named.
            """
    )

    @Argument(help: "The dead letter topic.")
    var topic: String

    @Argument(help: "Letters as `list` names them: partition@offset.", transform: LetterPlace.parse)
    var letters: [LetterPlace] = []

    @Flag(help: "All letters that `list` shows.")
    var all = false

    @Option(help: ArgumentHelp("Write to this topic instead.", valueName: "topic"))
    var to: String?

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard all == letters.isEmpty else { throw ValidationError("name letters, or say --all") }
        guard to != topic else { throw ValidationError("--to must be another topic") }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-dead-letters") { client in
            let source = LetterTopic(name: topic, client: client)
            let sender = await LetterSender(client, to: to)
            do { try await send(from: source, by: sender) } catch {
                await sender.close()
                throw error
            }
            await sender.close()
            if sender.counts.isEmpty { Terminal.say("no dead letters to send back") }
        }
    }

    private func send(from source: LetterTopic, by sender: LetterSender) async throws {
        var named: [Letter] = []
        for place in letters { named.append(try await source.letter(at: place)) }
        guard all else { return try await sender.send(named) }
        for (partition, offsets) in try await source.ranges(withRetried: false) {
            try await source.read(offsets, of: partition) { part, next in
                try await sender.send(part)
                let reached = [PartitionName(topic, partition): GroupOffset(offset: next)]
                let refused = try await source.client.commit(reached, toGroup: LetterTopic.group)
                if let error = refused.values.first { throw error }
            }
        }
    }
}

/// Writes the messages in dead letters to topics.
private final class LetterSender {
    private final class Failure: Sendable {
        let first = Mutex<KafkaClientError?>(nil)
    }

    /// How many were written, by topic.
    private(set) var counts: [String: Int] = [:]
    private let client: ClusterClient
    private let target: String?
    private let producer: Producer
    private let failure: Failure
    private var partitionCounts: [String: Int32] = [:]

    /// - Parameter target: nil for the topics that the letters come from.
    init(_ client: ClusterClient, to target: String?) async {
        let failure = Failure()
        var options = ProducerOptions()
        options.deliveryTimeout = client.options.deadline
        producer = await Producer(client, options: options) { _, report in
            failure.first.withLock { $0 = $0 ?? report.error }
        }
        (self.client, self.target, self.failure) = (client, target, failure)
    }

    /// Returns when all of them are written.
    func send(_ letters: [Letter]) async throws {
        var records: [OutgoingRecord] = []
        for letter in letters {
            guard !letter.history.reason.hasSuffix(DeadLetter.withoutContent) else {
                Terminal.say("\(letter.place) is left out: it has no copy of \(letter.origin)")
                continue
            }
            // The broker makes such a key for a compacted dead letter topic.
            let hasOwnKey = letter.record.key?.starts(with: "martlet-no-key/".utf8) == false
            records.append(
                OutgoingRecord(
                    partition: try await partition(for: letter),
                    key: hasOwnKey ? letter.record.key : nil,
                    value: letter.record.value,
                    headers: DeadLetter.originalHeaders(letter.record.headers),
                    timestamp: Terminal.wallClockMilliseconds,
                    tag: 0
                )
            )
        }
        try await producer.send(records)
        await producer.flush()
        if let error = failure.first.withLock({ $0 }) { throw error }
        for record in records { counts[record.partition.topic, default: 0] += 1 }
    }

    private func partition(for letter: Letter) async throws -> PartitionName {
        let (topic, old) = (target ?? letter.history.topic, letter.history.partition)
        if partitionCounts[topic] == nil {
            partitionCounts[topic] = Int32(try await client.describe(topic: topic).partitions.count)
        }
        let count = max(1, partitionCounts[topic] ?? 1)
        if topic == letter.history.topic, (0..<count).contains(old) {
            return PartitionName(topic, old)
        }
        let byKey = letter.record.key.map { KeyPartitioner.partition(forKey: $0, of: count) }
        return PartitionName(topic, byKey ?? letter.place.partition % count)
    }

    /// Ends the producer, and says what it has written.
    func close() async {
        await producer.close()
        for (topic, count) in counts.sorted(by: { $0.key < $1.key }) {
            Terminal.say("\(Words.count(count, "dead letter")) sent back to '\(topic)'")
        }
    }
}
