import NIOCore
import RecordBatch

/// One entry may hold thousands of messages, and damage to one of them must not cost the others.
///
/// Each message has a checksum of its own, but the head has none: it needs other evidence.
extension DelayNote {
    /// A note, and the length of its head.
    typealias Salvaged = (note: DelayNote, headBytes: Int)

    /// What a step that moves a message has in the head: its kind 1, the id 8, the length 4.
    private static let moveBytes = 13
    private static let moveKind: UInt8 = 4

    /// What can be believed of a damaged entry; nil if that gives no whole message.
    ///
    /// - Parameters:
    ///   - payload: the entry's bytes as they are on disk.
    ///   - checksum: the one that they had when they were written.
    ///   - held: the messages before this entry.
    static func salvage(_ payload: [UInt8], checksum: UInt32, held: HeldMessages) -> Salvaged? {
        guard payload.count > start else { return nil }
        return salvageHead(payload, checksum) ?? salvageMove(payload, held)
    }

    /// Believes each step that moves a message which is held, and which no other step names.
    ///
    /// A step beside it must bear it out: a wrong id would give a message another one's bytes.
    private static func salvageMove(_ payload: [UInt8], _ held: HeldMessages) -> Salvaged? {
        guard let (beginning, headBytes) = readBeginning(payload[start...]),
            start + headBytes < payload.count, (headBytes - fixedBytes) % moveBytes == 0
        else { return nil }
        var table = ByteBuffer(bytes: payload[(start + fixedBytes)..<(start + headBytes)])
        var written: [(UInt8, UInt64, UInt32)] = []
        var mentions: [UInt64: Int] = [:]
        while let step = table.readMultipleIntegers(as: (UInt8, UInt64, UInt32).self) {
            written.append(step)
            mentions[step.1, default: 0] += 1
        }
        var note = DelayNote(time: beginning.time)
        var isOfUse = false
        let isInOrder: [Bool] = inOrder(written.map { $0.1 }, held)
        for (place, step) in written.enumerated() {
            let (kind, id, length) = step
            if kind == moveKind, isInOrder[place], mentions[id] == 1,
                let message = held.messages[id]
            {
                note.steps.append(.move(id: id, length: message.length))
                isOfUse = true
            } else {
                // No message has this id: the step only keeps the others in their places.
                note.steps.append(.move(id: 0, length: Int(length)))
            }
        }
        guard isOfUse, let messages = note.messages(in: payload, headBytes: headBytes),
            messages.contains(where: StoredMessage.isWhole)
        else { return nil }
        return (note, headBytes)
    }

    /// For each id, whether it and one of the two before or behind it follow the held messages.
    ///
    /// A leader moves messages in the order of their ids, and seldom leaves one out.
    private static func inOrder(_ ids: [UInt64], _ held: HeldMessages) -> [Bool] {
        var found = [Bool](repeating: false, count: ids.count)
        for (place, id) in ids.enumerated() where held.messages[id] != nil {
            var other: Int = place
            held.messages.visit(after: id) { (message: HeldMessage) -> Bool in
                other += 1
                guard other < ids.count else { return false }
                if ids[other] == message.id {
                    found[place] = true
                    found[other] = true
                }
                return other < place + 2
            }
        }
        return found
    }

    /// Believes the whole head if the damage lies behind it.
    ///
    /// A wrong head could deliver a message early, or one that nobody has committed.
    private static func salvageHead(_ payload: [UInt8], _ checksum: UInt32) -> Salvaged? {
        guard let (note, headBytes) = read(payload[start...]),
            let messages = note.messages(in: payload, headBytes: headBytes)
        else { return nil }
        let whole: [Bool] = messages.map { StoredMessage.isWhole($0) }
        guard whole.contains(true) else { return nil }
        // A whole message stands between the head and damage that explains the wrong checksum.
        if whole[0], whole.contains(false) { return (note, headBytes) }
        let head = Array(payload[..<(start + headBytes)])
        guard writtenChecksum(head, messages) == checksum else { return nil }
        return (note, headBytes)
    }

    /// The bytes of the steps' messages; nil unless they fill the entry exactly.
    private func messages(in payload: [UInt8], headBytes: Int) -> [[UInt8]]? {
        var found: [[UInt8]] = []
        var position = Self.start + headBytes
        for step in steps {
            switch step {
            case .add(_, _, _, let length), .move(_, let length):
                guard length > StoredMessage.headBytes, length <= payload.count - position else {
                    return nil
                }
                found.append(Array(payload[position..<(position + length)]))
                position += length
            case .decide, .remove: break
            }
        }
        return position == payload.count ? found : nil
    }

    /// The checksum that an entry would have if each message were as its own checksum says.
    ///
    /// A CRC is linear: what a stretch adds to it depends only on its length and its own CRC.
    private static func writtenChecksum(_ head: [UInt8], _ messages: [[UInt8]]) -> UInt32 {
        var sum: UInt32 = crc32c(head)
        for message in messages {
            let before = sum
            sum = message.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) -> UInt32 in
                let stored = UInt32(bigEndian: bytes.loadUnaligned(as: UInt32.self))
                let found: UInt32 = crc32c(UnsafeRawBufferPointer(rebasing: bytes[4...]))
                return crc32c(bytes, continuing: before) ^ found ^ stored
            }
        }
        return sum
    }
}
