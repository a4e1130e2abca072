import ArgumentParser
import Compression
import Glibc
import KafkaClient
import Model
import NIOCore
import RecordBatch
import Synchronization
public import ToolSupport

/// `martlet produce`, as an executable runs it.
public let produceVerb = Verb("produce") { await Produce.start() }

struct Produce: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet produce",
        abstract: "Sends the lines of its input as records.",
        usage: "martlet produce <topic> [<option> ...]",
        discussion: """
            Each line becomes a record. It ends when the input does and every record was \
            acknowledged; when records were lost, it says which lines and exits with 1, or with \
            69 if no broker answered.
            """
    )

    @Argument(help: "The topic.")
    var topic: String

    @Option(
        help: """
            The partition; without it the key decides, or each that has a leader at the start gets \
            a batch in turn.
            """
    )
    var partition: Int32?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("What ends the key in each line.", valueName: "text")
    )
    var keySeparator: String?

    @Option(help: ArgumentHelp("A header of every record; repeatable.", valueName: "name=value"))
    var header: [String] = []

    @Option(help: "When a record counts as written: all, leader or none.")
    var acks: AcksArgument = .all

    @Option(help: "none, gzip, snappy, lz4 or zstd.")
    var compression: CodecArgument = .none

    @Option(help: ArgumentHelp("The size of a full batch.", valueName: "bytes"))
    var batchSize = 64 << 10

    @Flag(
        inversion: .prefixedNo,
        help: "Let brokers recognise what is sent twice; works only with --acks all."
    )
    var idempotence = true

    @Flag(name: .shortAndLong, help: "Say nothing when all went well.")
    var quiet = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard TopicName(topic) != nil else {
            throw ValidationError("'\(topic)' is no topic name")
        }
        guard batchSize >= 1, batchSize <= 16 << 20 else {
            throw ValidationError("--batch-size must be 1 to 16777216")
        }
        guard keySeparator?.isEmpty != true else {
            throw ValidationError("--key-separator must not be empty")
        }
        for text in header where !text.dropFirst().contains("=") {
            throw ValidationError("--header takes NAME=VALUE, not '\(text)'")
        }
    }

    func perform() async throws {
        let losses = Losses()
        let (written, failure) = try await cluster.withLedClient(
            "martlet-produce",
            leadersOf: [topic]
        ) { client in
            let partitions = try await client.describe(topic: topic).partitions
            if let partition, partition < 0 || partition >= Int32(partitions.count) {
                throw KafkaClientError.unknownPartition(topic: topic, partition: partition)
            }
            var options = ProducerOptions()
            options.acks = acks.value
            options.isIdempotent = idempotence
            options.codec = compression.value
            options.batchBytesMax = batchSize
            options.linger = .milliseconds(5)
            options.deliveryTimeout = client.options.deadline
            let producer = await Producer(client, options: options) { losses.take($1) }
            var source = LineSource(makeRecord: recordMaker(for: partitions))
            while let records = source.next() {
                try await producer.send(records)
                // No answers hold the input back, so that all of it would wait in memory.
                if options.acks == .none { await producer.flush() }
            }
            losses.noteEndOfInput()
            await producer.flush()
            await producer.close()
            return (source.lineNumber, source.failure)
        }
        try losses.throwIfAny(of: written)
        if let failure {
            throw ToolFailure(
                .refused,
                "cannot read the input: \(failure)",
                advice: "Written so far: \(Words.count(written, "line"))."
            )
        }
        // Without acknowledgements nobody knows whether the brokers have taken them.
        let fate = acks.value == .none ? "sent" : "written"
        if !quiet { Terminal.say("\(Words.count(written, "record")) \(fate) to '\(topic)'") }
    }

    /// Turns lines into records.
    private func recordMaker(for all: [PartitionDescription]) -> LineSource.Maker {
        let partitions = Int32(all.count)
        // A record without a key can go anywhere, so it need not wait for a leader.
        let led = all.filter { $0.leader >= 0 }
        let usable = (led.isEmpty ? all : led).map(\.id)
        let separator = keySeparator.map { Array($0.utf8) }
        let headers = header.map { text in
            let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            return Record.Header(key: Array(parts[0].utf8), value: Array(parts[1].utf8))
        }
        var random = SystemRandomNumberGenerator()
        var spread = PartitionSpread(
            partitions: Int32(usable.count),
            batchSize: batchSize,
            using: &random
        )
        return { line, number in
            var key: [UInt8]?
            var value = line
            if let separator, let end = find(separator, in: line) {
                key = Array(line[line.startIndex..<end])
                value = line[(end + separator.count)...]
            }
            let place =
                partition
                ?? key.map { KeyPartitioner.partition(forKey: $0, of: partitions) }
                ?? usable[Int(spread.next(value.count))]
            return OutgoingRecord(
                partition: PartitionName(topic, place),
                key: key,
                value: Array(value),
                headers: headers,
                timestamp: Terminal.wallClockMilliseconds,
                tag: UInt64(number)
            )
        }
    }
}

/// Where `pattern` begins in a line.
private func find(_ pattern: [UInt8], in line: ArraySlice<UInt8>) -> Int? {
    guard line.count >= pattern.count else { return nil }
    for start in line.startIndex...(line.endIndex - pattern.count)
    where line[start..<start + pattern.count].elementsEqual(pattern) {
        return start
    }
    return nil
}

/// The records that were not written.
private final class Losses: Sendable {
    private struct State {
        var count = 0
        var lines = LineNumbers()
        var first: KafkaClientError?
        var mayExist = false
        /// Whether a loss is to be told at once, and not only at the end.
        var tellsAtOnce = true
    }

    private let state = Mutex(State())

    func take(_ report: DeliveryReport) {
        guard let error = report.error else { return }
        state.withLock {
            $0.count += report.tags.count
            $0.lines.add(report.tags)
            $0.first = $0.first ?? Self.naming(lines: report.tags, in: error)
            $0.mayExist = $0.mayExist || report.mayExist
        }
        tellFirst()
    }

    /// From now on losses are told only at the end, which is near.
    func noteEndOfInput() { state.withLock { $0.tellsAtOnce = false } }

    /// Puts lines in the place of "records 0, 7: ", by which a broker counts within a batch.
    private static func naming(lines: [UInt64], in error: KafkaClientError) -> KafkaClientError {
        guard case .refused(let code, let message?) = error,
            let colon = message.firstIndex(of: ":")
        else { return error }
        let words = message[..<colon].split { $0 == " " || $0 == "," }
        let places = words.dropFirst().compactMap { Int($0) }.filter(lines.indices.contains)
        guard words.first == "record" || words.first == "records", !places.isEmpty,
            places.count == words.count - 1
        else { return error }
        var wrong = LineNumbers()
        wrong.add(places.map { lines[$0] })
        return .refused(code, message: "a batch fails at line \(wrong)\(message[colon...])")
    }

    /// Says once that records are lost: the input may never end, and no further line may come.
    private func tellFirst() {
        state.withLock { state in
            guard state.tellsAtOnce, let error = state.first, let line = state.lines.first else {
                return
            }
            state.tellsAtOnce = false
            let fate = state.mayExist ? "may not be" : "is not"
            Terminal.say("martlet produce: line \(line) \(fate) written: \(error); going on")
        }
    }

    /// Explains the losses, if there are any.
    func throwIfAny(of total: Int) throws {
        let state = state.withLock { $0 }
        guard let first = state.first else { return }
        let lines = state.lines.isCut && state.count == total ? "1-\(total)" : "\(state.lines)"
        var advice =
            state.mayExist
            ? "Some of them may have been written all the same: look before sending them again."
            : "None of them was written: send these lines again once the cause is gone."
        if state.lines.isCut, state.count < total {
            advice += " They are too many to list: compare the input with the topic."
        }
        if case .refused(.messageTooLarge, _) = first, state.count > 1 {
            advice += " The limit counts for a whole batch: a smaller --batch-size may help."
        }
        switch first {
        case .refused(.topicAuthorizationFailed, _), .refused(.clusterAuthorizationFailed, _):
            advice += " The user needs the right to write to the topic. \(first.advice ?? "")"
        default: break
        }
        if case .refused(.coordinatorNotAvailable, _) = first {
            advice += """
                 The brokers that were asked have no producer id left, and need a controller for \
                more: see martlet cluster doctor. With --no-idempotence no id is needed.
                """
        }
        throw ToolFailure(
            first.isUnreachable ? .unreachable : .refused,
            "\(Words.count(state.count, "record")) of \(Words.grouped(total)) not written "
                + "(line \(lines)): \(first)",
            advice: advice
        )
    }
}
