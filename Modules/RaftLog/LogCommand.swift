public import Model
public import Raft

/// What a group's leader has every replica do with its log, at the same place of it.
///
/// It is an entry without records. Releases before 0.3.0 cannot read it, so it is written only when
/// the whole cluster can.
/// - Shape: kind 8, time or offset 8, little endian; shorter than a record batch. A note has 12
///   bytes of 255, with which no record batch begins, and then its own bytes.
public enum LogCommand: Equatable, Sendable {
    /// The segment ends here: every replica begins a new one and saves the state that it has then.
    ///
    /// The time is the leader's, in Unix milliseconds.
    case endSegment(time: Int64)
    /// The records before an offset are forgotten.
    case trim(Offset)
    /// Bytes that only the state machine understands; releases before 0.9.0 cannot read them.
    case note([UInt8])

    /// How long the payload is of all but notes; bytes.
    public static let plainBytes = 16

    /// Stands where a record batch has its offset and its length.
    private static let noteMark = [UInt8](repeating: 255, count: 12)

    /// The payload of the entry.
    public var payload: Payload {
        var writer = ByteWriter()
        switch self {
        case .endSegment(let time):
            writer.put(UInt64(1))
            writer.put(time)
        case .trim(let offset):
            writer.put(UInt64(2))
            writer.put(offset.rawValue)
        case .note(let bytes): return Payload(Self.noteMark + bytes)
        }
        return Payload(writer.bytes)
    }

    /// Reads the payload of an entry without records; nil when this release does not know it.
    public init?(_ bytes: [UInt8]) {
        if bytes.starts(with: Self.noteMark) {
            self = .note(Array(bytes.dropFirst(Self.noteMark.count)))
            return
        }
        var reader = ByteReader(bytes)
        guard let kind = try? reader.take(UInt64.self), let value = try? reader.take(Int64.self),
            reader.left == 0
        else { return nil }
        switch kind {
        case 1: self = .endSegment(time: value)
        case 2 where value >= 0: self = .trim(Offset(value))
        default: return nil
        }
    }

    /// The command in an entry; nil when the entry is none.
    public init?(_ row: EntryRow, _ bytes: [UInt8]) {
        guard row.isCommand else { return nil }
        self.init(bytes)
    }
}
