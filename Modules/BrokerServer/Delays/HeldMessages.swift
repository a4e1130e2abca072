import Metadata
import Model
import NIOCore

/// Which messages a partition holds back, and where in its log they stand.
///
/// - Invariant: a pure function of the committed entries, and so the same on all replicas.
struct HeldMessages: Sendable {
    /// The half messages of one name, which are decided together.
    struct Half: Equatable, Sendable {
        /// The id of the first one: the name may be used again once it is decided.
        let first: UInt64
        /// When the first one was prepared; Unix milliseconds.
        let since: Int64
        var ids: Set<UInt64> = []
    }

    /// What a note has brought about that a leader has to act on.
    enum Change: Equatable {
        /// A message waits for its time, or for its way to the dead letter topic.
        case ready(HeldMessage)
        /// There are half messages of a new name.
        case prepared(String)
        /// So many half messages were decided; 0 if there was none of that name.
        case decided(String, HalfOutcome, count: Int)
    }

    /// A note that counts only if its batch is the next entry.
    private struct Awaiting {
        var index: LogIndex
        var term: Term
        var note: DelayNote
        var headBytes: Int
    }

    private(set) var messages = HeldPages()
    private(set) var halves: [String: Half] = [:]
    /// The names of the half messages.
    private(set) var names: [UInt64: String] = [:]
    /// How many bytes all messages have.
    private(set) var bytes = 0
    private var counts = [0, 0, 0]
    /// What large messages count more for their bytes.
    private var sizeWeight = 0
    private var awaiting: Awaiting?
    /// Where segments have ended since the oldest entry that holds a message.
    private var segmentEnds: [(index: LogIndex, offset: Offset)] = []

    /// A half message takes about so many times the memory of another one.
    static let halfWeight = 10
    /// A message's weight grows by 1 for this many bytes, so the limit protects the disk, too.
    static let bytesPerWeight = 4_096
    private static let segmentEndsMax = 256

    func count(_ kind: HeldMessage.Kind) -> Int { counts[Int(kind.rawValue)] }

    /// What the messages count towards the broker's limit.
    var weight: Int { messages.count + (Self.halfWeight - 1) * count(.prepared) + sizeWeight }

    /// What the messages that a note adds will count.
    static func weight(addedBy note: DelayNote) -> Int {
        note.steps.reduce(0) { sum, step in
            guard case .add(let kind, _, _, let length) = step else { return sum }
            return sum + (kind == .prepared ? halfWeight : 1) + length / bytesPerWeight
        }
    }

    /// Whether the last note waits for its batch.
    var awaitsBatch: Bool { awaiting != nil }

    /// The checksum of that batch.
    var awaitedChecksum: UInt32? { awaiting?.note.batchChecksum }

    /// The oldest entry that the log must keep; nil if it needs none.
    var firstNeededEntry: LogIndex? { messages.oldestEntry ?? awaiting?.index }

    /// Takes a committed note.
    mutating func take(
        _ note: DelayNote,
        headBytes: Int,
        at index: LogIndex,
        term: Term,
        _ tell: (Change) -> Void
    ) {
        let taken = Awaiting(index: index, term: term, note: note, headBytes: headBytes)
        awaiting = note.batchChecksum == nil ? nil : taken
        if awaiting == nil { apply(taken, tell) }
    }

    /// Takes a committed batch, for which a note may wait.
    mutating func takeBatch(
        checksum: UInt32,
        at index: LogIndex,
        term: Term,
        _ tell: (Change) -> Void
    ) {
        guard let taken = awaiting.take(), taken.index + 1 == index, taken.term == term,
            taken.note.batchChecksum == checksum
        else { return }
        apply(taken, tell)
    }

    /// Takes the committed end of a segment.
    mutating func endSegment(at index: LogIndex, offset: Offset) {
        awaiting = nil
        let oldest = messages.oldestEntry ?? index
        segmentEnds.append((index, offset))
        segmentEnds.removeAll { $0.index <= oldest }
        guard segmentEnds.count > Self.segmentEndsMax else { return }
        // The one between the nearest neighbours goes, so that the others stay evenly spread.
        let gaps = zip(segmentEnds, segmentEnds.dropFirst(2)).map {
            $1.index.rawValue &- $0.index.rawValue
        }
        segmentEnds.remove(at: 1 + (gaps.indices.min { gaps[$0] < gaps[$1] } ?? 0))
    }

    /// The last end of a segment that has no record from an offset on; nil if none is known.
    func segmentEnd(notAfter offset: Offset) -> LogIndex? {
        segmentEnds.last { $0.offset <= offset }?.index
    }

    /// The first end of a segment behind an entry; nil if none is known.
    func segmentEnd(after entry: LogIndex) -> LogIndex? {
        segmentEnds.first { $0.index > entry }?.index
    }

    private mutating func apply(_ taken: Awaiting, _ tell: (Change) -> Void) {
        var position = DelayNote.start + taken.headBytes
        func place(_ id: UInt64, _ kind: HeldMessage.Kind, _ due: Int64, _ length: Int)
            -> HeldMessage
        {
            defer { position += length }
            return HeldMessage(
                id: id,
                kind,
                due: due,
                entry: taken.index,
                position: position,
                length: length
            )
        }
        for (number, step) in taken.note.steps.enumerated() {
            switch step {
            case .add(let kind, let due, let name, let length):
                let message = place(taken.index.rawValue << 20 | UInt64(number), kind, due, length)
                guard add(message) else { continue }
                guard kind == .prepared else {
                    tell(.ready(message))
                    continue
                }
                let isNew = halves[name] == nil
                join(message.id, name, Half(first: message.id, since: taken.note.time))
                if isNew { tell(.prepared(name)) }
            case .decide(let name, let outcome, let last):
                decide(name, outcome, through: last, at: taken.note.time, tell)
            case .remove(let id): remove(id)
            case .move(let id, let length):
                let old = messages[id]
                let moved = place(id, old?.kind ?? .delayed, old?.due ?? 0, length)
                // It may have been removed while the note was on its way.
                if old?.length == length { messages.replace(moved) }
            }
        }
        halves.shrinkIfSparse()
        names.shrinkIfSparse()
    }

    private mutating func add(_ message: HeldMessage) -> Bool {
        guard messages.append(message) else { return false }
        counts[Int(message.kind.rawValue)] += 1
        bytes += message.length
        sizeWeight += message.length / Self.bytesPerWeight
        return true
    }

    private mutating func join(_ id: UInt64, _ name: String, _ new: Half) {
        halves[name, default: new].ids.insert(id)
        names[id] = name
    }

    private mutating func remove(_ id: UInt64) {
        guard let message = messages.remove(id) else { return }
        counts[Int(message.kind.rawValue)] -= 1
        bytes -= message.length
        sizeWeight -= message.length / Self.bytesPerWeight
        guard message.kind == .prepared, let name = names.removeValue(forKey: id) else { return }
        halves[name]?.ids.remove(id)
        if halves[name]?.ids.isEmpty == true { halves[name] = nil }
        halves[name]?.ids.shrinkIfSparse()
    }

    private mutating func decide(
        _ name: String,
        _ outcome: HalfOutcome,
        through last: UInt64,
        at time: Int64,
        _ tell: (Change) -> Void
    ) {
        let all = halves[name]?.ids.sorted() ?? []
        let ids = all.prefix { $0 <= last }
        guard !ids.isEmpty else { return tell(.decided(name, outcome, count: 0)) }
        let later = all.dropFirst(ids.count)
        halves[name] = later.first.map { Half(first: $0, since: time, ids: Set(later)) }
        if !later.isEmpty { tell(.prepared(name)) }
        for id in ids {
            names[id] = nil
            guard outcome != .rollback, var message = messages[id] else {
                remove(id)
                continue
            }
            message.kind = outcome == .commit ? .delayed : .dead
            message.due = outcome == .commit ? max(message.due, time) : time
            counts[Int(HeldMessage.Kind.prepared.rawValue)] -= 1
            counts[Int(message.kind.rawValue)] += 1
            messages.replace(message)
            tell(.ready(message))
        }
        tell(.decided(name, outcome, count: ids.count))
    }
}

// MARK: In a saved state

extension HeldMessages {
    /// Whether a saved state has nothing to say of it.
    var isEmpty: Bool { messages.count == 0 && awaiting == nil }

    /// The messages that entries up to this one have added, as they are now.
    ///
    /// It stands in for a lost state at that entry: a replica that applies the later entries to it
    /// ends with the same messages as this one.
    func added(through index: LogIndex) -> HeldMessages {
        var older = HeldMessages()
        messages.visit { message in
            guard message.id >> 20 <= index.rawValue, older.add(message) else { return false }
            if let name = names[message.id], let half = halves[name] {
                older.join(message.id, name, Half(first: half.first, since: half.since))
            }
            return true
        }
        return older
    }

    /// The bytes for a saved state.
    ///
    /// - Shape: count 4, messages with id 8, due 8, entry 8, position 4, length 4, kind 1, and for
    ///   a prepared one the first id 8 and the time 8 of its name, and the name; count 4, ends of
    ///   segments of 16; then the index 8, term 8 and head of a note that waits. Big endian.
    func encoded() -> [UInt8] {
        var buffer = ByteBufferAllocator().buffer(capacity: 64 + 33 * messages.count)
        buffer.writeInteger(UInt32(messages.count))
        messages.visit { one in
            buffer.writeMultipleIntegers(
                one.id,
                one.due,
                one.entry.rawValue,
                one.position,
                UInt32(one.length),
                one.kind.rawValue
            )
            if one.kind == .prepared {
                let name = names[one.id] ?? ""
                buffer.writeMultipleIntegers(halves[name]?.first ?? 0, halves[name]?.since ?? 0)
                buffer.writeHalfName(name)
            }
            return true
        }
        buffer.writeInteger(UInt32(segmentEnds.count))
        for end in segmentEnds {
            buffer.writeMultipleIntegers(end.index.rawValue, end.offset.rawValue)
        }
        if let awaiting {
            buffer.writeMultipleIntegers(awaiting.index.rawValue, awaiting.term.rawValue)
            buffer.writeBytes(awaiting.note.head())
        }
        return buffer.withUnsafeReadableBytes { Array($0) }
    }

    /// Reads what `encoded` has written; nil if the bytes are something else.
    static func read(_ bytes: [UInt8]) -> HeldMessages? {
        var (held, buffer) = (HeldMessages(), ByteBuffer(bytes: bytes))
        guard let count = buffer.readInteger(as: UInt32.self) else { return nil }
        for _ in 0..<count { guard held.readMessage(&buffer) else { return nil } }
        guard let ends = buffer.readInteger(as: UInt32.self) else { return nil }
        for _ in 0..<ends {
            guard let (index, offset) = buffer.readMultipleIntegers(as: (UInt64, Int64).self) else {
                return nil
            }
            held.segmentEnds.append((LogIndex(index), Offset(offset)))
        }
        guard buffer.readableBytes > 0 else { return held }
        guard let (index, term) = buffer.readMultipleIntegers(as: (UInt64, UInt64).self),
            (1..<UInt64.max).contains(index),
            let (note, headBytes) = DelayNote.read(bytes[buffer.readerIndex...])
        else { return nil }
        held.awaiting = Awaiting(
            index: LogIndex(index),
            term: Term(term),
            note: note,
            headBytes: headBytes
        )
        return held
    }

    private mutating func readMessage(_ buffer: inout ByteBuffer) -> Bool {
        guard
            let (id, due, entry, position, length, number) = buffer.readMultipleIntegers(
                as: (UInt64, Int64, UInt64, UInt32, UInt32, UInt8).self
            ),
            let kind = HeldMessage.Kind(rawValue: number),
            // `visit` would miss such a message: the next state would count it and lack it.
            id > 0, entry > 0, entry < UInt64.max
        else { return false }
        let message = HeldMessage(
            id: id,
            kind,
            due: due,
            entry: LogIndex(entry),
            position: Int(position),
            length: Int(length)
        )
        guard add(message) else { return false }
        guard kind == .prepared else { return true }
        guard let (first, since) = buffer.readMultipleIntegers(as: (UInt64, Int64).self),
            let name = buffer.readHalfName()
        else { return false }
        join(id, name, Half(first: first, since: since))
        return true
    }
}
