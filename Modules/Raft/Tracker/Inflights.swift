import Model

/// The appends that a peer has not answered, oldest first, limited by number and bytes.
///
/// The oldest one is kept in place, and the others in a ring that grows on demand: most groups
/// never need memory for it.
/// - Invariant: `count <= countMax`; `bytes` is the sum of all that are unanswered.
package struct Inflights: Sendable {
    private struct Sent {
        var last: LogIndex = 0
        var bytes = 0
    }

    private let countMax: Int
    private let bytesMax: Int
    private var oldest = Sent()
    private var ring: [Sent] = []
    private var start = 0
    /// How many messages are unanswered.
    package private(set) var count = 0
    /// How many bytes are unanswered.
    package private(set) var bytes = 0
    /// A second limit in bytes, which the host may change at any time; at least 1.
    package var window = Int.max

    /// Limits the ring; 0 bytes stand for no limit.
    package init(countMax: Int, bytesMax: Int) {
        self.countMax = countMax
        self.bytesMax = bytesMax
    }

    /// Whether no more may be sent; the last message may have gone over the limit in bytes.
    package var isFull: Bool {
        count == countMax || (bytesMax != 0 && bytes >= bytesMax) || bytes >= window
    }

    /// Notes a message by its last entry.
    package mutating func add(_ last: LogIndex, bytes: Int) {
        precondition(!isFull, "cannot add into a full window of \(count) messages")
        if count == 0 {
            oldest = Sent(last: last, bytes: bytes)
        } else {
            if count - 1 == ring.count { grow() }
            ring[(start + count - 1) % ring.count] = Sent(last: last, bytes: bytes)
        }
        count += 1
        self.bytes += bytes
    }

    /// Forgets the messages whose last entry is at or below the acknowledged one.
    package mutating func free(upTo acknowledged: LogIndex) {
        while count > 0, oldest.last <= acknowledged {
            bytes -= oldest.bytes
            count -= 1
            guard count > 0 else { return }
            oldest = ring[start]
            start = (start + 1) % ring.count
        }
    }

    /// Forgets everything and gives the memory back.
    package mutating func reset() {
        ring = []
        start = 0
        count = 0
        bytes = 0
    }

    /// Makes a full ring larger.
    private mutating func grow() {
        let size = min(max(ring.count * 2, 4), countMax)
        var larger = [Sent](repeating: Sent(), count: size)
        for step in ring.indices { larger[step] = ring[(start + step) % ring.count] }
        ring = larger
        start = 0
    }
}
