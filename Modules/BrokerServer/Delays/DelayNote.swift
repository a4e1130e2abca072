import Metadata
import Model
import NIOCore
import Raft
import RaftLog
import RecordBatch

/// An entry of a partition's log that takes no offsets and changes which messages are held back.
///
/// - Shape: section 1, version 1, time 8, whether a batch follows 1, its checksum 4, producer id 8
///   (-1 for none), epoch 2, first sequence 4, record count 4, length of the steps 4; the steps;
///   then the bytes of their messages, in the same order. Big endian. All but the messages is the
///   note's *head*.
struct DelayNote: Equatable, Sendable {
    /// One change.
    enum Step: Equatable, Sendable {
        /// A message of so many bytes is held from now on; a prepared one has a name.
        case add(HeldMessage.Kind, due: Int64, name: String, length: Int)
        /// The half messages of a name are decided, except those with an id above `last`.
        case decide(name: String, HalfOutcome, last: UInt64 = .max)
        /// A message is held no longer.
        case remove(id: UInt64)
        /// A message's bytes stand in this entry from now on, so that the older one can go.
        case move(id: UInt64, length: Int)
    }

    /// When the leader has written it; Unix milliseconds.
    var time: Int64
    /// The checksum of the batch that has to be the next entry; nil if the note stands alone.
    ///
    /// Without that batch the note counts for nothing. So both happen, or neither.
    var batchChecksum: UInt32?
    /// Whose batch the note stands for, if none of its records went into the log as a batch.
    var producer: ProducerBatch?
    var steps: [Step] = []

    /// The most steps of a note: the id of a message has 20 bits for its place.
    static let stepsMax = 100_000
    /// The longest name of a half message; bytes.
    static let nameBytesMax = 128
    static let fixedBytes = 37
    /// Where a note's own bytes begin in its entry.
    static let start = LogCommand.note([]).payload.count
    private static let version: UInt8 = 1
    private static let section = PartitionState.Section.delays.rawValue
    /// Their places are their numbers on disk.
    private static let outcomes: [HalfOutcome] = [.commit, .rollback, .deadLetter]

    /// The bytes that stand before the messages.
    func head() -> [UInt8] {
        var table = ByteBuffer()
        for step in steps {
            switch step {
            case .add(let kind, let due, let name, let length):
                table.writeMultipleIntegers(UInt8(1), kind.rawValue, due, UInt32(length))
                table.writeHalfName(name)
            case .decide(let name, let outcome, let last):
                let number = UInt8(Self.outcomes.firstIndex(of: outcome) ?? 0)
                table.writeMultipleIntegers(UInt8(2), number, last)
                table.writeHalfName(name)
            case .remove(let id): table.writeMultipleIntegers(UInt8(3), id)
            case .move(let id, let length):
                table.writeMultipleIntegers(UInt8(4), id, UInt32(length))
            }
        }
        var head = ByteBuffer()
        head.writeMultipleIntegers(
            Self.section,
            Self.version,
            time,
            UInt8(batchChecksum == nil ? 0 : 1),
            batchChecksum ?? 0,
            producer?.producerID ?? -1,
            producer?.epoch ?? -1,
            producer?.firstSequence ?? -1,
            producer?.recordCount ?? 0,
            UInt32(table.readableBytes)
        )
        head.writeImmutableBuffer(table)
        return head.withUnsafeReadableBytes { Array($0) }
    }
}

extension DelayNote {
    /// Reads what stands before the steps, and says how long the head is; nil if the bytes begin no
    /// note of this kind.
    static func readBeginning(_ bytes: ArraySlice<UInt8>) -> (note: DelayNote, headBytes: Int)? {
        guard bytes.starts(with: [section, version]) else { return nil }
        var buffer = ByteBuffer(bytes: bytes.prefix(fixedBytes).dropFirst(2))
        guard let time = buffer.readInteger(as: Int64.self),
            let (hasBatch, checksum, id, epoch, sequence, count, length) =
                buffer.readMultipleIntegers(
                    as: (UInt8, UInt32, Int64, Int16, Int32, Int32, UInt32).self
                )
        else { return nil }
        var note = DelayNote(time: time, batchChecksum: hasBatch == 0 ? nil : checksum)
        if id >= 0, count > 0 {
            note.producer = ProducerBatch(
                producerID: id,
                epoch: epoch,
                firstSequence: sequence,
                recordCount: count
            )
        }
        return (note, fixedBytes + Int(length))
    }

    /// Reads the head of a note, and says how long it is; nil if it is none of this kind.
    static func read(_ bytes: ArraySlice<UInt8>) -> (note: DelayNote, headBytes: Int)? {
        guard let (beginning, headBytes) = readBeginning(bytes), headBytes <= bytes.count else {
            return nil
        }
        var note = beginning
        var table = ByteBuffer(bytes: bytes.prefix(headBytes).dropFirst(fixedBytes))
        while table.readableBytes > 0 {
            guard note.steps.count < stepsMax, let step = readStep(&table) else { return nil }
            note.steps.append(step)
        }
        return (note, headBytes)
    }

    private static func readStep(_ table: inout ByteBuffer) -> Step? {
        switch table.readInteger(as: UInt8.self) {
        case 1:
            guard
                let (number, due, length) = table.readMultipleIntegers(
                    as: (UInt8, Int64, UInt32).self
                ),
                let kind = HeldMessage.Kind(rawValue: number), let name = table.readHalfName(),
                length <= HeldMessage.lengthMax
            else { return nil }
            return .add(kind, due: due, name: name, length: Int(length))
        case 2:
            guard let (number, last) = table.readMultipleIntegers(as: (UInt8, UInt64).self),
                number < outcomes.count, let name = table.readHalfName()
            else { return nil }
            return .decide(name: name, outcomes[Int(number)], last: last)
        case 3: return table.readInteger(as: UInt64.self).map { .remove(id: $0) }
        case 4:
            guard let (id, length) = table.readMultipleIntegers(as: (UInt64, UInt32).self),
                length <= HeldMessage.lengthMax
            else { return nil }
            return .move(id: id, length: Int(length))
        default: return nil
        }
    }
}

extension ByteBuffer {
    /// Writes the name of a half message behind its length.
    mutating func writeHalfName(_ name: String) {
        writeInteger(UInt8(name.utf8.count))
        writeString(name)
    }

    /// Reads what `writeHalfName` has written.
    ///
    /// Nil if it is not UTF-8: repaired text is longer, and could not be written again.
    mutating func readHalfName() -> String? {
        readInteger(as: UInt8.self).flatMap { try? readUTF8ValidatedString(length: Int($0)) }
    }
}

/// A held message as it stands in a note.
///
/// It has a checksum of its own, so that it can be read without the rest of its entry.
/// - Shape: CRC-32C of the rest 4, timestamp 8, then a record as it stands in a batch.
enum StoredMessage {
    /// What stands before the record.
    static let headBytes = 12

    /// Appends a record; its `timestampDelta` is its whole timestamp.
    static func append(_ record: Record, to bytes: inout [UInt8]) {
        var builder = RecordBatchBuilder(capacity: 256 + (record.value?.count ?? 0))
        builder.append(key: record.key, value: record.value, headers: record.headers, timestamp: 0)
        let start = bytes.count
        bytes += [0, 0, 0, 0]
        withUnsafeBytes(of: record.timestampDelta.bigEndian) { bytes += $0 }
        bytes += builder.build()[RecordBatchHeader.size...]
        bytes.withUnsafeMutableBytes { all in
            let checksum = crc32c(UnsafeRawBufferPointer(rebasing: all[(start + 4)...]))
            all.storeBytes(of: checksum.bigEndian, toByteOffset: start, as: UInt32.self)
        }
    }

    /// Whether the bytes are those that were written.
    static func isWhole(_ bytes: [UInt8]) -> Bool {
        bytes.count > headBytes
            && bytes.withUnsafeBytes {
                crc32c(UnsafeRawBufferPointer(rebasing: $0[4...]))
                    == UInt32(bigEndian: $0.loadUnaligned(as: UInt32.self))
            }
    }

    /// The record, whose `timestampDelta` is its whole timestamp; nil if the bytes are none.
    static func record(_ bytes: [UInt8]) -> Record? {
        guard bytes.count > headBytes else { return nil }
        var records = RecordIterator(Array(bytes[headBytes...]), count: 1)
        var record = records.next()
        record?.timestampDelta = bytes.withUnsafeBytes {
            Int64(bigEndian: $0.loadUnaligned(fromByteOffset: 4, as: Int64.self))
        }
        return record
    }
}
