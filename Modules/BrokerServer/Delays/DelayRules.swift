import Compression
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RecordBatch

/// The records of a producer's batch that consumers do not get now, as the steps of a note.
struct HeldRecords: Sendable {
    var note: DelayNote
    /// The bytes of the messages that the note adds.
    var bytes: [UInt8] = []
    /// Whether no record is left for a batch.
    var isAll = false
}

/// Held records behind one pointer: batches without any carry nothing more.
final class HeldBatch: Sendable {
    let records: HeldRecords

    init(_ records: HeldRecords) { self.records = records }
}

/// What the headers of records ask for, in a topic with `martlet.delay.enable`.
///
/// - Thread: any; a value.
struct DelayRules: Equatable, Sendable {
    var backoff = RetryBackoff()
    /// How often a message comes again before it is a dead letter.
    var retryMax = TopicConfigs.usualRetryMax
    /// Whether the topic's settings are known; if not, a record that asks has to come again.
    var knowsSettings = true
    /// Whether the time can be trusted; if not, a record that asks has to come again, too.
    var knowsTime = true

    /// The most bytes that are held of one batch, uncompressed.
    static let batchBytesMax = 16 << 20
    /// The largest message that is held, uncompressed: as a dead letter it must fit into a request.
    static let messageBytesMax = 7 << 20
    /// The most headers of a record that asks for something: each takes far more memory than bytes.
    static let headersMax = 1_000
    private static let reasonBytesMax = 256
    private static let historyLinesMax = 10
    /// Only this many bytes at the end of a history are read; brokers write shorter histories.
    private static let historyBytesMax = 4_096

    /// Whether uncompressed records may have a header of Martlet's; far cheaper than to read them.
    static func mayConcern(_ records: UnsafeRawBufferPointer) -> Bool {
        // "martlet-"
        let mark = UInt64(0x6d61_7274_6c65_742d).bigEndian
        var place = 0
        while place + 8 <= records.count {
            if records.loadUnaligned(fromByteOffset: place, as: UInt64.self) == mark { return true }
            place += 1
        }
        return false
    }

    /// Takes the records out of a batch that ask for something; nil if none does.
    ///
    /// - Parameters:
    ///   - records: uncompressed, and found to be sound.
    ///   - bytesMax: the topic's limit for a message.
    /// - Returns: also the other records, unchanged: they keep their offsets.
    func divide(
        _ records: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        bytesMax: Int,
        now: Int64
    ) throws(ProduceRefusal) -> (held: HeldRecords, plain: PlainRecords)? {
        guard Self.mayConcern(records) else { return nil }
        var (held, plain) = (HeldRecords(note: DelayNote(time: now)), PlainRecords())
        var walk = RecordWalk(records, count: header.recordCount)
        var start = 0
        while let step = try? walk.next() {
            let bytes = UnsafeRawBufferPointer(rebasing: records[start..<step.rest.upperBound])
            start = step.rest.upperBound
            let timestamp = header.baseTimestamp &+ step.timestampDelta
            guard let headerCount = Self.headerCount(ofRequest: records, step.rest) else {
                plain.add(bytes, timestamp: timestamp)
                continue
            }
            guard knowsSettings, knowsTime else {
                let what = knowsSettings ? "the cluster's time" : "the topic's settings"
                throw ProduceRefusal(.notLeaderOrFollower, "the broker does not know \(what) yet")
            }
            guard !header.attributes.contains(.transactional) else {
                let reason = "a transaction cannot delay, retry, prepare or decide a message"
                throw ProduceRefusal(.invalidRecord, reason, record: step.offsetDelta)
            }
            let most = min(bytesMax, Self.messageBytesMax)
            var record = try Self.record(in: bytes, headerCount, step.offsetDelta, bytesMax: most)
            record.timestampDelta = timestamp
            try hold(record, in: &held, bytesMax: bytesMax)
        }
        held.isAll = plain.count == 0
        return held.note.steps.isEmpty ? nil : (held, plain)
    }

    /// How many headers a sound record has; nil if it asks for nothing.
    ///
    /// - Parameter rest: where the record lies, from its offset on.
    private static func headerCount(
        ofRequest records: UnsafeRawBufferPointer,
        _ rest: Range<Int>
    ) -> Int? {
        let bytes = UnsafeRawBufferPointer(rebasing: records[rest])
        var position = 0
        func number() -> Int { Int(clamping: Varint.read(bytes, at: &position) ?? 0) }
        func field() -> UnsafeRawBufferPointer {
            let length = max(0, number())
            let start = position
            position += min(length, bytes.count - start)
            return UnsafeRawBufferPointer(rebasing: bytes[start..<position])
        }
        // The offset, the key and the value.
        _ = (number(), field(), field())
        let count = number()
        while position < bytes.count {
            let (name, _) = (field(), field())
            guard mayConcern(name) else { continue }
            if MartletHeader.requests.contains(where: { name.elementsEqual($0.utf8) }) {
                return count
            }
        }
        return nil
    }

    /// Reads a record that asks for something, unless that would take too much memory.
    private static func record(
        in bytes: UnsafeRawBufferPointer,
        _ headerCount: Int,
        _ place: Int32,
        bytesMax: Int
    ) throws(ProduceRefusal) -> Record {
        guard bytes.count <= bytesMax else {
            let reason = "a message that is to wait has \(bytes.count) bytes, more than \(bytesMax)"
            throw ProduceRefusal(.messageTooLarge, reason, record: place)
        }
        guard headerCount <= headersMax else {
            let reason = "a message that is to wait has more than \(headersMax) headers"
            throw ProduceRefusal(.invalidRecord, reason, record: place)
        }
        var one = RecordIterator(Array(bytes), count: 1)
        guard let record = one.next() else {
            throw ProduceRefusal(.invalidRecord, "the record cannot be read", record: place)
        }
        return record
    }

    private func hold(
        _ record: Record,
        in held: inout HeldRecords,
        bytesMax: Int
    ) throws(ProduceRefusal) {
        guard held.note.steps.count < DelayNote.stepsMax, held.bytes.count < Self.batchBytesMax
        else { throw ProduceRefusal(.messageTooLarge, "the batch has too much that is to wait") }
        var record = record
        let request: Request
        do throws(HeaderFlaw) {
            request = try self.request(of: &record, now: held.note.time)
        } catch {
            throw ProduceRefusal(.invalidRecord, error.reason, record: record.offsetDelta)
        }
        switch request {
        case .decide(let name, let outcome): held.note.steps.append(.decide(name: name, outcome))
        case .hold(let kind, let due, let name):
            let start = held.bytes.count
            StoredMessage.append(record, to: &held.bytes)
            let length = held.bytes.count - start
            let most = min(bytesMax, Self.messageBytesMax)
            guard length <= most else {
                let reason = "a message that is to wait has \(length) bytes, more than \(most)"
                throw ProduceRefusal(.messageTooLarge, reason, record: record.offsetDelta)
            }
            // A batch above the topic's limit would stop a mirror, whose copy has the same limit.
            let size = DueMessageWriter.batchSize(of: record, storedLength: length)
            guard kind == .dead || size <= bytesMax else {
                let reason = "when it is due, the message has \(size) bytes, more than \(bytesMax)"
                throw ProduceRefusal(.messageTooLarge, reason, record: record.offsetDelta)
            }
            held.note.steps.append(.add(kind, due: due, name: name, length: length))
        }
    }
}

/// The records of a batch that stay in it.
struct PlainRecords {
    private(set) var bytes: [UInt8] = []
    private(set) var count: Int32 = 0
    private var maxTimestamp: Int64 = -1

    mutating func add(_ record: UnsafeRawBufferPointer, timestamp: Int64) {
        bytes += record
        count += 1
        maxTimestamp = max(maxTimestamp, timestamp)
    }

    /// The batch with only these records: it takes as many offsets and sequence numbers as before,
    /// like one that was compacted.
    func batch(
        _ original: RecordBatchHeader,
        codec: CompressionCodec,
        level: Int?
    ) throws(CompressionError) -> ByteBuffer {
        var header = original
        header.recordCount = count
        header.maxTimestamp = maxTimestamp
        header.attributes = .init(rawValue: header.attributes.rawValue & ~7 | Int16(codec.rawValue))
        let packed = try codec.compress(bytes, preferringLevel: level)
        return ByteBuffer(bytes: header.batch(of: packed))
    }
}

// MARK: Headers

extension Record.Header {
    /// Whether a client asks the broker for something by it.
    var isRequest: Bool { MartletHeader.requests.contains(where: isNamed) }

    /// Whether a message that has waited still has it when consumers get it.
    ///
    /// If a client copies the message to another topic, it must not be delayed again.
    var isDelivered: Bool { !isRequest && !isNamed(MartletHeader.dueAt) }
}

extension DelayRules {
    /// What a record asks for.
    enum Request: Equatable {
        case hold(HeldMessage.Kind, due: Int64, name: String = "")
        case decide(String, HalfOutcome)
    }

    /// Why the headers of a record are refused.
    struct HeaderFlaw: Error, Equatable {
        let reason: String
    }

    /// Reads what a record asks for; one that is written back gets its count and its history.
    func request(of record: inout Record, now: Int64) throws(HeaderFlaw) -> Request {
        let headers = record.headers
        let asked = MartletHeader.requests.filter { name in headers.contains { $0.isNamed(name) } }
        let times = asked.filter { $0 == MartletHeader.delay || $0 == MartletHeader.deliverAt }
        let others = asked.filter { !times.contains($0) }
        let isDecision = others == [MartletHeader.commit] || others == [MartletHeader.rollback]
        guard times.count <= (isDecision ? 0 : 1), others.count <= 1 else {
            let names = asked.joined(separator: " and ")
            throw HeaderFlaw(reason: "the headers \(names) do not go together")
        }
        let due = try Self.due(headers, now: now)
        guard let header = others.first else { return .hold(.delayed, due: due ?? now) }
        guard header != MartletHeader.retry else { return try retry(&record, due: due, now: now) }
        let name = headers.text(of: header) ?? ""
        guard Self.isName(name) else {
            throw HeaderFlaw(reason: "the header \(header) must be \(Self.nameRule)")
        }
        guard isDecision else { return .hold(.prepared, due: due ?? now, name: name) }
        return .decide(name, header == MartletHeader.commit ? .commit : .rollback)
    }

    /// What the name of a half message must be: it is safe in a URL, a command and the journal.
    static let nameRule = "1 to \(DelayNote.nameBytesMax) letters, digits, '.', '_' or '-'"

    /// Whether a half message can have this name.
    static func isName(_ name: String) -> Bool {
        name.utf8.count <= DelayNote.nameBytesMax && TopicName(name) != nil
    }

    /// The time that the headers name, and never one in the past; nil if they name none.
    private static func due(_ headers: [Record.Header], now: Int64) throws(HeaderFlaw) -> Int64? {
        let longest = TopicConfig.delayMillisecondsMax
        if let text = headers.text(of: MartletHeader.delay) {
            guard let delay = milliseconds(text), delay <= longest else {
                throw HeaderFlaw(
                    reason: """
                        the header \(MartletHeader.delay) must be a time of at most 366 days, such \
                        as 1500 (milliseconds), 30s, 5min, 2h or 7d
                        """
                )
            }
            return now + delay
        }
        guard let text = headers.text(of: MartletHeader.deliverAt) else { return nil }
        // A time in seconds would lie in 1970, and the message would not wait at all.
        guard let time = Int64(text), time >= 100_000_000_000, time <= now + longest else {
            throw HeaderFlaw(
                reason: """
                    the header \(MartletHeader.deliverAt) must be the milliseconds since 1970, in \
                    digits, and at most 366 days from now
                    """
            )
        }
        return max(time, now)
    }

    private static func milliseconds(_ text: String) -> Int64? {
        // To compare a long text that is not ASCII can take minutes.
        guard text.utf8.count <= 16 else { return nil }
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard digits.count <= 11, let number = Int64(digits) else { return nil }
        switch text.dropFirst(digits.count) {
        case "", "ms": return number
        case "s": return number * 1_000
        case "min", "m": return number * 60_000
        case "h": return number * 3_600_000
        case "d": return number * 86_400_000
        default: return nil
        }
    }

    private func retry(
        _ record: inout Record,
        due: Int64?,
        now: Int64
    ) throws(HeaderFlaw) -> Request {
        let counted = record.headers.text(of: MartletHeader.deliveryCount) ?? "1"
        guard let deliveries = Int32(counted).map({ Int($0) }), deliveries >= 1 else {
            let name = MartletHeader.deliveryCount
            throw HeaderFlaw(reason: "the header \(name) must be a number from 1 on, in digits")
        }
        let reason = Self.line(record.headers.text(of: MartletHeader.retry) ?? "")
        let told = record.headers.last { $0.isNamed(MartletHeader.retryHistory) }?.value ?? []
        let before = told.suffix(Self.historyBytesMax).split(separator: UInt8(ascii: "\n"))
        let history = before.suffix(Self.historyLinesMax - 1).map {
            Self.line(String(decoding: $0, as: UTF8.self), bytesMax: Self.reasonBytesMax + 24)
        }
        let isDead = deliveries > retryMax
        let written = [
            MartletHeader.retry: reason,
            MartletHeader.deliveryCount: "\(isDead ? deliveries : deliveries + 1)",
            MartletHeader.retryHistory: (history + ["\(now) \(reason)"]).joined(separator: "\n"),
        ]
        record.headers.removeAll { written.keys.contains(where: $0.isNamed) }
        record.headers += written.sorted { $0.key < $1.key }.map { .init(name: $0, text: $1) }
        guard !isDead else { return .hold(.dead, due: now) }
        return .hold(.delayed, due: due ?? now + backoff.milliseconds(afterDelivery: deliveries))
    }

    /// A client's text as one short line.
    private static func line(_ text: some StringProtocol, bytesMax: Int = reasonBytesMax) -> String
    {
        String(decoding: text.utf8.prefix(bytesMax).map { $0 < 32 ? 32 : $0 }, as: UTF8.self)
    }
}

// MARK: Batches

extension RecordRules {
    /// Takes what is to wait out of a batch whose records are sound; nil if nothing is.
    ///
    /// - Parameter records: uncompressed.
    func holdBack(
        _ records: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        now: Int64
    ) -> Result<AdmittedBatch, ProduceRefusal>? {
        let divided: (held: HeldRecords, plain: PlainRecords)?
        do throws(ProduceRefusal) {
            divided = try delays?.divide(records, header, bytesMax: messageBytesMax, now: now)
        } catch { return .failure(error) }
        guard let (held, plain) = divided else { return nil }
        guard !held.isAll else { return .success(AdmittedBatch(held: HeldBatch(held))) }
        let own = CompressionCodec(rawValue: header.attributes.codec) ?? CompressionCodec.none
        do throws(CompressionError) {
            let batch = try plain.batch(header, codec: codec ?? own, level: compressionLevel)
            guard batch.readableBytes <= messageBytesMax else {
                let reason =
                    "its plain records are more than the topic's limit of \(messageBytesMax)"
                return .failure(ProduceRefusal(.messageTooLarge, reason))
            }
            return .success(AdmittedBatch(recompressed: batch, held: HeldBatch(held)))
        } catch { return .failure(ProduceRefusal(error)) }
    }
}
