import Metadata
import Model
import Raft
import RaftLog
import RecordBatch

@testable import BrokerServer

/// Messages that are held back: the notes in a partition's log, and what a saved state keeps.
extension FuzzTarget {
    /// The bytes of every message in the seeds.
    private static let storedMessage: [UInt8] = {
        let header = Record.Header(key: [1], value: [2])
        var bytes: [UInt8] = []
        StoredMessage.append(Record(key: [3], value: [4, 5], headers: [header]), to: &bytes)
        return bytes
    }()

    /// Adds three messages, one of each kind.
    private static var addingNote: DelayNote {
        let length: Int = storedMessage.count
        var note = DelayNote(time: 5)
        note.producer = ProducerBatch(producerID: 7, epoch: 1, firstSequence: 0, recordCount: 3)
        note.steps.append(.add(.delayed, due: 9, name: "", length: length))
        note.steps.append(.add(.prepared, due: 9, name: "a", length: length))
        note.steps.append(.add(.dead, due: 5, name: "", length: length))
        return note
    }

    /// Moves these three.
    private static var movingNote: DelayNote {
        let first: UInt64 = 7 << 20
        var note = DelayNote(time: 6)
        for id in first..<(first + 3) {
            note.steps.append(.move(id: id, length: storedMessage.count))
        }
        return note
    }

    /// Decides one of them and removes another, if its batch follows.
    private static var decidingNote: DelayNote {
        var note = DelayNote(time: 7)
        note.batchChecksum = 1
        note.steps.append(.decide(name: "a", HalfOutcome.commit, last: UInt64.max))
        note.steps.append(.remove(id: 7 << 20))
        return note
    }

    /// What is held after entry 7 has added the three.
    static let threeHeld: HeldMessages = {
        var held = HeldMessages()
        held.take(addingNote, headBytes: addingNote.head().count, at: 7, term: 1) { _ in }
        return held
    }()

    /// The payload of a note with so many messages.
    private static func noteEntry(_ note: DelayNote, messages: Int) -> [UInt8] {
        var bytes: [UInt8] = note.head()
        for _ in 0..<messages { bytes += storedMessage }
        return LogCommand.note(bytes).payload.copyBytes()
    }

    // MARK: Notes

    /// A note that is damaged in the only copy; the input is its entry as it was written.
    ///
    /// Four bytes stand before that: whether the checksums of its messages are made right, the
    /// place of the damage as counted from the end (2), and the bits that are turned there.
    static let delaySalvage = FuzzTarget("delay-salvage") {
        damagedNotes
    } _: { bytes in
        salvageNote(bytes)
    }

    /// Damage in the last message, in the first one, and in the id of a step that moves one.
    private static var damagedNotes: [[UInt8]] {
        func damaged(_ note: DelayNote, fromEnd place: Int) -> [UInt8] {
            let damage: [UInt8] = [3, UInt8(place / 256), UInt8(place % 256), 0x80]
            return damage + noteEntry(note, messages: 3)
        }
        let length: Int = storedMessage.count
        return [
            damaged(addingNote, fromEnd: 0), damaged(addingNote, fromEnd: 2 * length),
            damaged(movingNote, fromEnd: 0), damaged(movingNote, fromEnd: 3 * length + 4),
        ]
    }

    /// The number tells which messages are believed.
    private static func salvageNote(_ bytes: [UInt8]) -> Int {
        guard bytes.count > 4 else { return 0 }
        var entry: [UInt8] = Array(bytes[4...])
        if bytes[0] % 4 > 0 { sealMessages(in: &entry) }
        let checksum: UInt32 = crc32c(entry)
        let fromEnd: Int = Int(bytes[1]) * 256 + Int(bytes[2])
        let place: Int = entry.count - 1 - fromEnd % entry.count
        entry[place] ^= bytes[3]
        guard let found = DelayNote.salvage(entry, checksum: checksum, held: threeHeld) else {
            return 0
        }
        var believed: Set<UInt32> = []
        for message in heldAfter(found.note, headBytes: found.headBytes) {
            let start = Int(message.position)
            let end: Int = start + message.length
            precondition(end <= entry.count, "a salvaged message ends behind its entry")
            let stored: [UInt8] = Array(entry[start..<end])
            guard StoredMessage.isWhole(stored) else { continue }
            _ = StoredMessage.record(stored)
            let own: UInt32 = crc32c(stored)
            believed.insert(own)
        }
        var understood = 1
        for own in believed { understood += Int(own) }
        return understood
    }

    /// Makes the checksum of each message right, as far as the head tells where they lie.
    private static func sealMessages(in entry: inout [UInt8]) {
        guard let found = DelayNote.read(entry.dropFirst(DelayNote.start)) else { return }
        var start: Int = DelayNote.start + found.headBytes
        for step in found.note.steps {
            switch step {
            case .add(_, _, _, let length), .move(_, let length):
                guard length >= 4, length <= entry.count - start else { return }
                let rest: [UInt8] = Array(entry[(start + 4)..<(start + length)])
                let checksum: UInt32 = crc32c(rest)
                let big: [UInt8] = withUnsafeBytes(of: checksum.bigEndian) { Array($0) }
                entry.replaceSubrange(start..<(start + 4), with: big)
                start += length
            case .decide, .remove: break
            }
        }
    }

    /// Takes a note as entry 8, and gives the messages that stand in it.
    private static func heldAfter(_ note: DelayNote, headBytes: Int) -> [HeldMessage] {
        var held: HeldMessages = threeHeld
        held.take(note, headBytes: headBytes, at: 8, term: 1) { _ in }
        held.takeBatch(checksum: note.batchChecksum ?? 0, at: 9, term: 1) { _ in }
        precondition(HeldMessages.read(held.encoded()) != nil, "held messages cannot be read again")
        var messages: [HeldMessage] = []
        held.messages.visit { (message: HeldMessage) -> Bool in
            if message.entry.rawValue == 8 { messages.append(message) }
            return true
        }
        return messages
    }

    /// The entries without records, and what a note among them does to the messages that are held.
    static let delayNotes = FuzzTarget("delay-notes") {
        commandEntries
    } _: { bytes in
        takeCommand(bytes)
    }

    private static var commandEntries: [[UInt8]] {
        [
            noteEntry(addingNote, messages: 3), noteEntry(movingNote, messages: 3),
            noteEntry(decidingNote, messages: 0),
            LogCommand.endSegment(time: 5).payload.copyBytes(),
        ]
    }

    private static func takeCommand(_ bytes: [UInt8]) -> Int {
        guard let command = LogCommand(bytes) else { return 0 }
        guard case .note(let own) = command else { return 1 }
        guard let found = DelayNote.read(own[...]) else { return 0 }
        _ = StoredMessage.record(Array(own[found.headBytes...]))
        _ = HeldMessages.weight(addedBy: found.note)
        var understood: Int = 2 + found.note.steps.count
        for message in heldAfter(found.note, headBytes: found.headBytes) {
            understood += 100 * message.length
        }
        return understood
    }

    // MARK: Saved states

    /// The section of a saved state, and the entries that follow it.
    static let heldMessages = FuzzTarget("held-messages") {
        savedMessages
    } _: { bytes in
        restoreMessages(bytes)
    }

    private static var savedMessages: [[UInt8]] {
        var later: HeldMessages = threeHeld
        later.endSegment(at: 8, offset: 40)
        later.take(decidingNote, headBytes: decidingNote.head().count, at: 9, term: 1) { _ in }
        return [threeHeld.encoded(), later.encoded()]
    }

    private static func restoreMessages(_ bytes: [UInt8]) -> Int {
        guard var held = HeldMessages.read(bytes) else { return 0 }
        let understood: Int = 1 + held.bytes + held.weight
        held.takeBatch(checksum: 1, at: 10, term: 1) { _ in }
        held.take(movingNote, headBytes: 0, at: 11, term: 1) { _ in }
        held.take(addingNote, headBytes: 0, at: 12, term: 1) { _ in }
        held.endSegment(at: 13, offset: 50)
        _ = held.added(through: 7)
        precondition(HeldMessages.read(held.encoded()) != nil, "held messages cannot be read again")
        return understood
    }
}
