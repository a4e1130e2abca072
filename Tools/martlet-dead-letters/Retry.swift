import ArgumentParser
import Compression
import KafkaClient
import KafkaProtocol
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
            group martlet-dead-letters. Letters that are named are sent whenever they are named. \
            Only one --all at a time works on a topic: another waits for it, for a minute or for \
            --timeout if that is longer. A run that is killed or paused keeps the topic until its \
            session ends (45 s by default), and its last letters may be sent again. After Ctrl-C \
            or SIGTERM it finishes the letters that are under way, and frees the topic; a second \
            one kills it. It finishes them, too, when its terminal is closed. If no broker \
            answers, it may try that for longer than --timeout.

            A half message that nobody has decided is left out without --commit-half-messages, \
            and stays in the list. A letter that its topic refuses, for instance as too large, or \
            whose topic is gone, is named, and the others are sent; the status is then 1. --all \
            does not try it again: name it when the topic takes it. The status is also 1 for a \
            letter that has no copy of its message.
            """
    )

    @Argument(help: "The dead letter topic.")
    var topic: String

    @Argument(help: "Letters as `list` names them: partition@offset.", transform: LetterPlace.parse)
    var letters: [LetterPlace] = []

    @Flag(help: "All letters that `list` shows.")
    var all = false

    @Flag(help: "Also send undecided half messages, which commits them.")
    var commitHalfMessages = false

    @Option(help: ArgumentHelp("Write to this topic instead.", valueName: "topic"))
    var to: String?

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard all == letters.isEmpty else { throw ValidationError("name letters, or say --all") }
        guard to != topic else { throw ValidationError("--to must be another topic") }
    }

    func perform() async throws {
        try await cluster.withLedClient("martlet-dead-letters", leadersOf: [topic]) { client in
            let source = LetterTopic(name: topic, client: client)
            let sender = await LetterSender(client, to: to)
            let halves: Int
            do {
                halves = try await all ? sendAll(source, by: sender) : sendNamed(source, by: sender)
            } catch {
                await sender.close()
                if let interruption = error as? Interruption { interruption.endProcess() }
                throw error
            }
            await sender.close()
            try conclude(sender, halves: halves)
            guard sender.counts.isEmpty, halves == 0 else { return }
            Terminal.say("no dead letters to send back")
            await source.pointToDeadLetterTopic()
        }
    }

    /// Says what was not sent.
    private func conclude(_ sender: LetterSender, halves: Int) throws {
        if halves > 0 {
            Terminal.say(
                """
                \(Words.count(halves, "undecided half message")) left out: sending one back \
                commits it, and needs --commit-half-messages
                """
            )
        }
        guard sender.refusedCount == 0 else {
            throw ToolFailure(
                .refused,
                "\(Words.count(sender.refusedCount, "dead letter")) could not be sent back",
                advice: """
                    Create the topic if it is gone, raise its max.message.bytes, or choose another \
                    with --to. Then name each: martlet dead-letters retry \
                    \(ShellWord.topic(topic)) LETTER
                    """
            )
        }
        guard all || halves == 0, sender.emptyCount == 0 else {
            throw ToolFailure(.refused, "not all were sent back")
        }
    }

    private func isLeftOut(_ letter: Letter) -> Bool { letter.isHalf && !commitHalfMessages }

    /// Sends the letters that are named, and returns how many half messages it has left out.
    private func sendNamed(_ source: LetterTopic, by sender: LetterSender) async throws -> Int {
        var named: [Letter] = []
        for place in letters { named.append(try await source.letter(at: place)) }
        try await sender.send(named.filter { !isLeftOut($0) })
        return named.count(where: isLeftOut)
    }

    /// Sends all letters that wait, and returns how many half messages it has left out.
    private func sendAll(_ source: LetterTopic, by sender: LetterSender) async throws -> Int {
        let ranges = try await source.ranges(withRetried: false)
        guard ranges.contains(where: { !$0.offsets.isEmpty }) else { return 0 }
        let lock = GroupLock(topic, inGroup: RetriedLetters.group, of: source.client)
        let line = """
            martlet dead-letters: interrupted: finishing the letters that are under way. If that \
            fails, or you interrupt it again, the next run may wait for a minute, and send them \
            again.
            """
        let halves = try await Interruption.putOff(saying: line) {
            // The coordinator may have given the lock before its answer is here.
            try await acquire(lock)
            do {
                let halves = try await sendAll(source, by: sender, holding: lock)
                await lock.release()
                return halves
            } catch {
                await lock.release()
                throw error
            }
        }
        try Interruption.check()
        return halves
    }

    private func acquire(_ lock: GroupLock) async throws {
        if try await lock.tryToAcquire() { return }
        // The lock of a run that was killed ends within this time.
        let seconds = max(60, cluster.timeout)
        let busy = "another `retry --all` works on '\(topic)'"
        Terminal.say("\(busy), or was just killed; waiting for up to \(Words.seconds(seconds))")
        let end = ContinuousClock.now + .seconds(seconds)
        while ContinuousClock.now < end {
            try await Task.sleep(for: .milliseconds(500))
            try Interruption.check()
            if try await lock.tryToAcquire() { return }
        }
        let advice = "`martlet group describe \(RetriedLetters.group)` shows where it runs."
        throw ToolFailure(.refused, "nothing was sent: \(busy)", advice: advice)
    }

    private func sendAll(
        _ source: LetterTopic,
        by sender: LetterSender,
        holding lock: GroupLock
    ) async throws -> Int {
        var halves = 0
        // The last holder of the lock may have sent letters, so the ranges are read again.
        for range in try await source.ranges(withRetried: false) {
            var leftOut: [Int64] = []
            try await source.read(range.offsets, of: range.partition) { read, next in
                try Interruption.check()
                var rest = read.filter(range.waits)[...]
                // A topic without letters gets no offsets.
                guard !rest.isEmpty else { return }
                while true {
                    // In a new topic with this name, the offset would hide other letters.
                    try await source.client.requireSame(topic: topic, id: range.topicID)
                    // Also before the first letter: if nothing can be noted, nothing is sent.
                    let end = rest.first?.place.offset ?? next
                    let reached = range.retried.advanced(to: end, without: leftOut).committed
                    let partition = PartitionName(topic, range.partition)
                    guard try await lock.commit(reached, for: partition) else {
                        throw ToolFailure(
                            .refused,
                            "this run was paused or cut off for too long, and has lost its lock",
                            advice: "Run it again. Its last letters may be sent twice."
                        )
                    }
                    // All that was sent is noted now, so the next run repeats nothing.
                    try Interruption.check()
                    guard !rest.isEmpty else { return }
                    let part = try await nextPart(of: rest, for: sender)
                    try await sender.send(part.filter { !isLeftOut($0) })
                    leftOut += part.filter(isLeftOut).map(\.place.offset)
                    rest = rest.dropFirst(part.count)
                }
            }
            halves += leftOut.count
        }
        return halves
    }

    /// The letters that are sent together next; the first one for a partition goes alone.
    ///
    /// That partition may take nothing, and the next run repeats all of a part that has failed.
    private func nextPart(
        of letters: ArraySlice<Letter>,
        for sender: LetterSender
    ) async throws -> [Letter] {
        for (number, letter) in letters.enumerated() where !isLeftOut(letter) {
            if try await sender.isFirstForPartition(letter) {
                return Array(letters.prefix(max(1, number)))
            }
        }
        return Array(letters)
    }
}

/// Writes the messages in dead letters to topics.
private final class LetterSender {
    private final class Failures: Sendable {
        let reports = Mutex<[DeliveryReport]>([])
    }

    /// How many were written, by topic.
    private(set) var counts: [String: Int] = [:]
    /// How many their topics have refused, or have no topic any more.
    private(set) var refusedCount = 0
    /// How many have no copy of their message.
    private(set) var emptyCount = 0
    private let client: ClusterClient
    private let target: String?
    private let producer: Producer
    /// For messages that fit into their topic only if they are compressed.
    private var compressingProducer: Producer?
    private let failures: Failures
    private var partitionCounts: [String: Int32] = [:]
    /// Topics that letters come from and that do not exist.
    private var goneTopics: Set<String> = []
    /// The partitions that have got letters, or have refused them only for their content.
    private var tried: Set<PartitionName> = []

    /// - Parameter target: nil for the topics that the letters come from.
    init(_ client: ClusterClient, to target: String?) async {
        let failures = Failures()
        producer = await Self.makeProducer(client, codec: .none, failures)
        (self.client, self.target, self.failures) = (client, target, failures)
    }

    private static func makeProducer(
        _ client: ClusterClient,
        codec: CompressionCodec,
        _ failures: Failures
    ) async -> Producer {
        var options = ProducerOptions()
        (options.deliveryTimeout, options.codec) = (client.options.deadline, codec)
        return await Producer(client, options: options) { _, report in
            if report.error != nil { failures.reports.withLock { $0.append(report) } }
        }
    }

    /// Whether a letter would be written to a partition that was not tried yet.
    func isFirstForPartition(_ letter: Letter) async throws -> Bool {
        guard !letter.isWithoutContent, let place = try await partition(for: letter) else {
            return false
        }
        return !tried.contains(place)
    }

    /// Returns when each of them is written, or named as left out.
    func send(_ letters: [Letter]) async throws {
        var records: [OutgoingRecord] = []
        for (number, letter) in letters.enumerated() {
            guard !letter.isWithoutContent else {
                Terminal.say("\(letter.place) is left out: it has no copy of \(letter.origin)")
                emptyCount += 1
                continue
            }
            guard let partition = try await partition(for: letter) else {
                let topic = printable(letter.history.topic)
                Terminal.say("\(letter.place) is left out: topic '\(topic)' does not exist")
                refusedCount += 1
                continue
            }
            // The broker makes such a key for a compacted dead letter topic.
            let hasOwnKey = letter.record.key?.starts(with: "martlet-no-key/".utf8) == false
            records.append(
                OutgoingRecord(
                    partition: partition,
                    key: hasOwnKey ? letter.record.key : nil,
                    value: letter.record.value,
                    headers: DeadLetter.originalHeaders(letter.record.headers),
                    timestamp: Terminal.wallClockMilliseconds,
                    tag: UInt64(number)
                )
            )
        }
        let refused = try await write(records, by: producer)
        for record in records { tried.insert(record.partition) }
        // One record spoils its whole batch, so each of them is tried alone.
        for record in records where refused[record.tag] != nil {
            guard let error = try await writeAlone(record) else { continue }
            let place = letters[Int(record.tag)].place
            Terminal.say("\(place) is refused by '\(record.partition.topic)': \(error)")
            refusedCount += 1
        }
    }

    /// Writes one record, compressed if it is too large otherwise; returns why it is refused.
    private func writeAlone(_ record: OutgoingRecord) async throws -> KafkaClientError? {
        let error = try await write([record], by: producer)[record.tag]
        guard case .refused(.messageTooLarge, _) = error else { return error }
        // Consumers can read gzip without a further library.
        let compressing =
            if let compressingProducer { compressingProducer } else {
                await Self.makeProducer(client, codec: .gzip, failures)
            }
        compressingProducer = compressing
        return try await write([record], by: compressing)[record.tag]
    }

    /// Writes and counts records, and returns those that are refused for their content, by tag.
    private func write(
        _ records: [OutgoingRecord],
        by producer: Producer
    ) async throws -> [UInt64: KafkaClientError] {
        try await producer.send(records)
        await producer.flush()
        let reports = failures.reports.withLock { reports in
            defer { reports = [] }
            return reports
        }
        var refused: [UInt64: KafkaClientError] = [:]
        for report in reports {
            guard let error = report.error else { continue }
            switch error {
            // A letter may name an internal topic, but a wrong --to must not use up letters.
            case .refused(.invalidTopicException, _) where target == nil,
                .refused(.messageTooLarge, _), .refused(.invalidRecord, _):
                for tag in report.tags { refused[tag] = error }
            default: throw error
            }
        }
        for record in records where refused[record.tag] == nil {
            counts[record.partition.topic, default: 0] += 1
        }
        return refused
    }

    /// Where a letter goes; nil if that is the topic that it comes from, and there is none.
    private func partition(for letter: Letter) async throws -> PartitionName? {
        let (topic, old) = (target ?? letter.history.topic, letter.history.partition)
        // Whoever writes a letter chooses the name.
        if target == nil, TopicName(topic) == nil || goneTopics.contains(topic) { return nil }
        if partitionCounts[topic] == nil {
            do throws(KafkaClientError) {
                let described = try await client.describe(topic: topic)
                partitionCounts[topic] = Int32(described.partitions.count)
            } catch {
                guard target == nil, case .unknownTopic = error else { throw error }
                goneTopics.insert(topic)
                return nil
            }
        }
        let count = max(1, partitionCounts[topic] ?? 1)
        if topic.utf8.elementsEqual(letter.history.topic.utf8), (0..<count).contains(old) {
            return PartitionName(topic, old)
        }
        let byKey = letter.record.key.map { KeyPartitioner.partition(forKey: $0, of: count) }
        return PartitionName(topic, byKey ?? letter.place.partition % count)
    }

    /// Ends the producer, and says what it has written.
    func close() async {
        await producer.close()
        await compressingProducer?.close()
        for (topic, count) in counts.sorted(by: { $0.key < $1.key }) {
            Terminal.say("\(Words.count(count, "dead letter")) sent back to '\(topic)'")
        }
    }
}
