import ArgumentParser
import FoundationEssentials
import KafkaClient
import Model
import RecordBatch
import Synchronization
import ToolSupport

/// Where a dead letter is in its topic, as it is typed: `0@17`.
struct LetterPlace: Sendable, CustomStringConvertible {
    let partition: Int32
    let offset: Int64

    static func parse(_ text: String) throws -> LetterPlace {
        let parts = text.split(separator: "@", omittingEmptySubsequences: false)
        guard parts.count == 2, let partition = Int32(parts[0]), let offset = Int64(parts[1]),
            partition >= 0, (0..<Int64.max).contains(offset)
        else { throw ValidationError("'\(text)' is not PARTITION@OFFSET, as in 0@17") }
        return LetterPlace(partition: partition, offset: offset)
    }

    var description: String { "\(partition)@\(offset)" }
}

/// A record of a dead letter topic that says where it comes from.
///
/// Its texts are compared as bytes: as characters, a long row of combining marks takes minutes.
struct Letter: Sendable {
    let place: LetterPlace
    let record: FetchedRecord
    let history: DeadLetter

    /// Where the message was: `orders/0@17`.
    var origin: String {
        "\(printable(history.topic))/\(history.partition)\(history.offset.map { "@\($0)" } ?? "")"
    }

    /// Whether it is a half message that nobody has decided: to send it back commits it.
    var isHalf: Bool {
        history.deliveries == 0
            && history.reason.utf8.starts(with: "nobody has decided the half message ".utf8)
    }

    /// Whether it has no copy of its message.
    ///
    /// Only share groups make such letters. The reason of a retry is any text of its consumer.
    var isWithoutContent: Bool {
        guard history.group != nil else { return false }
        let end = DeadLetter.withoutContent.utf8.reversed()
        return history.reason.utf8.reversed().starts(with: end)
    }

    /// The lines of its history of failures, ready to be printed.
    var failures: [String] {
        let text = record.headers.text(of: MartletHeader.retryHistory) ?? ""
        return text.utf8.split(separator: UInt8(ascii: "\n")).map { bytes in
            let line = printable(String(decoding: bytes, as: UTF8.self))
            let time = Int64(line.prefix { $0 != " " }).map(JournalClock.ofRecord) ?? "-"
            return time + line.drop { $0 != " " }
        }
    }

    /// When it came into the dead letter topic; it may have waited long for that.
    var time: String { JournalClock.ofRecord(record.timestamp) }
}

/// What `--json` prints of a dead letter; its content only where it is shown.
struct LetterJSON: Encodable {
    /// Bytes: as a text if they are UTF-8, else in Base64.
    struct Content: Encodable {
        var text: String?
        var base64: String?

        init(_ bytes: [UInt8]) {
            text = String(validating: bytes, as: UTF8.self)
            if text == nil { base64 = Data(bytes).base64EncodedString() }
        }
    }

    struct Header: Encodable {
        let name: String
        let value: Content?
    }

    let partition: Int32
    let offset: Int64
    let timestamp: Int64
    let reason: String
    let deliveries: Int
    let group: String?
    let sourceTopic: String
    let sourcePartition: Int32
    let sourceOffset: Int64?
    let sourceTimestamp: Int64
    var key: Content?
    var value: Content?
    var headers: [Header]?

    init(_ letter: Letter, withContent: Bool = false) {
        let (history, record) = (letter.history, letter.record)
        (partition, offset, timestamp) = (letter.place.partition, record.offset, record.timestamp)
        (reason, deliveries, group) = (history.reason, history.deliveries, history.group)
        (sourceTopic, sourcePartition) = (history.topic, history.partition)
        (sourceOffset, sourceTimestamp) = (history.offset, history.timestamp)
        guard withContent else { return }
        (key, value) = (record.key.map(Content.init), record.value.map(Content.init))
        headers = record.headers.map {
            Header(name: String(decoding: $0.key, as: UTF8.self), value: $0.value.map(Content.init))
        }
    }
}

/// The offsets of one partition in which letters are looked for.
struct LetterRange {
    let topicID: UniqueID
    let partition: Int32
    let offsets: Range<Int64>
    /// How far `retry --all` has come.
    let retried: RetriedLetters

    /// Whether a letter of this range is still to be dealt with.
    func waits(_ letter: Letter) -> Bool {
        retried.waits(letter.place.offset, isHalf: letter.isHalf)
    }
}

/// A dead letter topic, which is read a part at a time.
struct LetterTopic {
    let name: String
    let client: ClusterClient

    /// The offsets of each partition, up to its present end.
    ///
    /// - Parameter withRetried: whether to begin before what `retry --all` has sent back.
    func ranges(withRetried: Bool) async throws -> [LetterRange] {
        let topic = try await client.describe(topic: name)
        let names = topic.partitions.map { PartitionName(name, $0.id) }
        let retried = withRetried ? [:] : try await client.offsets(ofGroup: RetriedLetters.group)
        let starts = try await client.everyOffset(of: names, at: .earliest)
        let ends = try await client.everyOffset(of: names, at: .latest)
        return names.map { name in
            let end = ends[name] ?? 0
            let reached = RetriedLetters(retried[name])
            let start = max(starts[name] ?? 0, reached.start)
            let offsets = min(start, end)..<end
            return LetterRange(
                topicID: topic.id,
                partition: name.partition,
                offsets: offsets,
                retried: reached
            )
        }
    }

    /// Hands over the letters at some offsets in parts, each with the offset behind it.
    ///
    /// Records that are no dead letters are left out.
    func read(
        _ offsets: Range<Int64>,
        of partition: Int32,
        take: ([Letter], _ next: Int64) async throws -> Void
    ) async throws {
        var next = offsets.lowerBound
        while next < offsets.upperBound {
            let part = LetterPart(next..<offsets.upperBound)
            do {
                let range = [PartitionName(name, partition): part.offsets]
                try await client.read(range) { try part.add($0) }
                next = offsets.upperBound
            } catch let full as LetterPart.Full {
                next = full.next
            }
            try await take(part.letters, next)
        }
    }

    /// Says where its letters go, if this is a topic that messages fail in.
    ///
    /// That it has no letters would sound as if nothing had failed.
    func pointToDeadLetterTopic() async {
        let targets = try? await client.values(of: "martlet.dead.letter.topic", ofTopics: [name])
        guard let target = targets?[name], !target.isEmpty else { return }
        Terminal.say(
            "messages that fail in '\(name)' go to its dead letter topic: "
                + "martlet dead-letters list \(ShellWord.topic(target))"
        )
    }

    /// The letter at one place.
    func letter(at place: LetterPlace) async throws -> Letter {
        let range = try await ranges(withRetried: true).first { $0.partition == place.partition }
        var found: Letter?
        if range?.offsets.contains(place.offset) == true {
            try await read(place.offset..<place.offset + 1, of: place.partition) { letters, _ in
                found = letters.first
            }
        }
        guard let found else {
            throw ToolFailure(
                .refused,
                "'\(name)' has no dead letter \(place)",
                advice: "`martlet dead-letters list \(ShellWord.topic(name, with: "--all"))` "
                    + "shows which ones it has"
            )
        }
        return found
    }
}

/// Gathers letters, until they are enough for one part.
///
/// - Thread: `add` on the client's event loop.
final class LetterPart: Sendable {
    /// Ends the reading.
    struct Full: Error {
        /// Where the next part begins.
        let next: Int64
    }

    private static let bytesMax = 1 << 20
    let offsets: Range<Int64>
    private let state = Mutex<(letters: [Letter], bytes: Int)>(([], 0))

    init(_ offsets: Range<Int64>) { self.offsets = offsets }

    var letters: [Letter] { state.withLock { $0.letters } }

    func add(_ batch: FetchedBatch) throws {
        let records = try batch.records()
        let isFull = state.withLock { state in
            for record in records where offsets.contains(record.offset) {
                state.bytes += 256 + (record.key?.count ?? 0) + (record.value?.count ?? 0)
                state.bytes += record.packedHeaders.size
                guard let history = DeadLetter(packed: record.packedHeaders) else { continue }
                let place = LetterPlace(partition: batch.partition.partition, offset: record.offset)
                state.letters.append(Letter(place: place, record: record, history: history))
            }
            return state.bytes >= Self.bytesMax
        }
        if isFull { throw Full(next: min(offsets.upperBound, batch.next)) }
    }
}
