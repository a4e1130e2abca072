import NIOCore

/// An entry in a partition's log that says what a share group has done.
///
/// It names results and no reasons: replicas need neither settings nor a clock to follow it.
///
/// - Shape: section 1, the group's name after its length 2, kind 1; for a beginning the offset 8;
///   for changes their count 4, each with first and last offset 8 each, deliveries 2, state 1, and
///   for waiting: time 8, failure 1; for locked: holder 8, milliseconds 4; for dead: failure 1. Big
///   endian.
struct ShareNote: Equatable, Sendable {
    enum Content: Equatable, Sendable {
        /// The group goes on at an offset, and forgets all else.
        case begin(Int64)
        /// The group is forgotten.
        case remove
        /// Offsets get other states.
        case change([ShareRun])
    }

    let group: String
    let content: Content
}

/// What all share groups have done with the records of one partition.
///
/// - Invariant: in `Partition.shares` a pure function of the committed entries.
/// - Shape: count 4; for each group its name, its end 8, and its runs like changes in `ShareNote`.
struct ShareTable: Equatable, Sendable {
    var groups: [String: ShareDeliveries] = [:]

    /// How many share groups may read one partition.
    static let groupsMax = 200
    /// The longest name of a share group or of a member; bytes.
    static let nameBytesMax = 255

    /// Whether a share group may have a name.
    ///
    /// Outside ASCII, different bytes can be equal strings. Such names would have coordinators and
    /// rights of their own, but one place in this table.
    static func isGroupName(_ name: String) -> Bool {
        (1...nameBytesMax).contains(name.utf8.count) && name.utf8.allSatisfy { $0 < 0x80 }
    }

    /// How many runs there are, or can soon be: each locked record may end in another way.
    var load: Int {
        var sum = 0
        for deliveries in groups.values {
            for run in deliveries.runs {
                // Damage could name any range, and the sum must not overflow.
                sum += run.lock == nil ? 1 : Int(min(run.count, ShareRules.unfinishedMax))
            }
        }
        return sum
    }

    /// Takes a note.
    ///
    /// - Parameter logStart: records may have been deleted since the note was made.
    mutating func apply(_ note: ShareNote, logStart: Int64) {
        switch note.content {
        case .begin(let offset): groups[note.group] = ShareDeliveries(at: offset)
        case .remove: groups[note.group] = nil
        // Only damage takes a beginning away. Then records come twice, and none is skipped.
        case .change(let runs): groups[note.group, default: ShareDeliveries(at: 0)].apply(runs)
        }
        groups[note.group]?.trim(before: logStart)
    }

    /// Forgets the offsets whose records are deleted.
    mutating func trim(before offset: Int64) {
        for group in Array(groups.keys) { groups[group]?.trim(before: offset) }
    }
}

// MARK: Bytes

extension ShareNote {
    func encoded() -> [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeInteger(PartitionState.Section.shares.rawValue)
        buffer.writeName(group)
        switch content {
        case .begin(let offset): buffer.writeMultipleIntegers(UInt8(1), offset)
        case .remove: buffer.writeInteger(UInt8(2))
        case .change(let runs):
            buffer.writeInteger(UInt8(3))
            buffer.writeRuns(runs)
        }
        return Array(buffer.readableBytesView)
    }

    /// Reads a note; nil if it is none of share groups.
    init?(_ bytes: [UInt8]) {
        var buffer = ByteBuffer(bytes: bytes)
        guard buffer.readInteger(as: UInt8.self) == PartitionState.Section.shares.rawValue,
            let group = buffer.readName()
        else { return nil }
        let content: Content? =
            switch buffer.readInteger(as: UInt8.self) {
            case 1: buffer.readOffset().map { .begin($0) }
            case 2: .remove
            case 3: buffer.readRuns().map { .change($0) }
            default: nil
            }
        guard let content, buffer.readableBytes == 0 else { return nil }
        self.init(group: group, content: content)
    }
}

extension ShareTable {
    func encoded() -> [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeInteger(UInt32(groups.count))
        for (group, deliveries) in groups.sorted(by: { $0.key < $1.key }) {
            buffer.writeName(group)
            buffer.writeInteger(deliveries.end)
            buffer.writeRuns(deliveries.runs)
        }
        return Array(buffer.readableBytesView)
    }

    /// Reads a saved table; nil if it is not whole.
    init?(_ bytes: [UInt8]) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let count = buffer.readInteger(as: UInt32.self) else { return nil }
        self.init()
        for _ in 0..<count {
            guard let group = buffer.readName(), let end = buffer.readOffset(),
                let runs = buffer.readRuns(), runs.last?.last ?? -1 < end
            else { return nil }
            var deliveries = ShareDeliveries(at: end)
            deliveries.apply(runs)
            groups[group] = deliveries
        }
        guard buffer.readableBytes == 0 else { return nil }
    }
}

extension ByteBuffer {
    fileprivate mutating func writeName(_ name: String) {
        writeInteger(UInt16(name.utf8.count))
        writeString(name)
    }

    fileprivate mutating func readName() -> String? {
        guard let count = readInteger(as: UInt16.self) else { return nil }
        // Repaired text is longer, and could not be written again.
        return try? readUTF8ValidatedString(length: Int(count))
    }

    /// Nil for numbers that no log reaches, with which calculations could overflow.
    fileprivate mutating func readOffset() -> Int64? {
        readInteger(as: Int64.self).flatMap { (0...Int64.max >> 1).contains($0) ? $0 : nil }
    }

    fileprivate mutating func writeRuns(_ runs: [ShareRun]) {
        writeInteger(UInt32(runs.count))
        for run in runs {
            writeMultipleIntegers(run.first, run.last, run.deliveries)
            switch run.state {
            case .done: writeInteger(UInt8(0))
            case .waiting(let until, let failure):
                writeMultipleIntegers(UInt8(1), until, failure.rawValue)
            case .locked(let lock): writeMultipleIntegers(UInt8(2), lock.holder, lock.milliseconds)
            case .dead(let failure): writeMultipleIntegers(UInt8(3), failure.rawValue)
            }
        }
    }

    fileprivate mutating func readRuns() -> [ShareRun]? {
        guard let count = readInteger(as: UInt32.self) else { return nil }
        var runs: [ShareRun] = []
        for _ in 0..<count {
            // The offset behind a run becomes the end of its group, which has to be read again.
            guard let first = readOffset(), let last = readOffset(), first <= last,
                last < Int64.max >> 1,
                first > runs.last?.last ?? -1, let deliveries = readInteger(as: Int16.self),
                let state = readState()
            else { return nil }
            runs.append(ShareRun(first: first, last: last, deliveries: deliveries, state: state))
        }
        return runs
    }

    private mutating func readState() -> ShareRun.State? {
        switch readInteger(as: UInt8.self) {
        case 0: return .done
        case 1:
            guard let until = readInteger(as: Int64.self) else { return nil }
            return readFailure().map { .waiting(until: until, after: $0) }
        case 2:
            return readMultipleIntegers(as: (UInt64, Int32).self).map {
                .locked(ShareLock(holder: $0.0, milliseconds: $0.1))
            }
        case 3: return readFailure().map { .dead($0) }
        default: return nil
        }
    }

    private mutating func readFailure() -> ShareFailure? {
        readInteger(as: UInt8.self).flatMap { ShareFailure(rawValue: $0) }
    }
}
