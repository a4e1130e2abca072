import Synchronization

/// Divides the memory for recent payloads among the event loops of a process.
///
/// Half of it is divided evenly. The other half moves to the loops that have to drop payloads for
/// lack of room. With even shares alone, one busy partition would have only an eighth, and a
/// follower that is a moment late would have to be filled from the disk.
///
/// - Thread: any.
/// - Invariant: the shares add up to no more than the whole.
final class TailShares: Sendable {
    /// What each loop has in any case; bytes.
    private let fixedBytes: Int
    /// What moves among them; bytes.
    private let movingBytes: Double
    /// Which part of that each loop has; together 1.
    private let parts: Mutex<[Double]>

    init(bytesMax: Int, loops: Int) {
        fixedBytes = bytesMax / 2 / loops
        movingBytes = Double(max(1, bytesMax / 2))
        parts = Mutex(Array(repeating: 1 / Double(loops), count: loops))
    }

    /// How many bytes a loop may keep from now on.
    ///
    /// - Parameter dropped: how many it has dropped for lack of room since it asked last.
    func share(of loop: Int, dropped: Int) -> Int {
        let moved = min(1, Double(dropped) / movingBytes)
        let part = parts.withLock { parts in
            for place in parts.indices { parts[place] *= 1 - moved }
            parts[loop] += moved
            return parts[loop]
        }
        return fixedBytes + Int(part * movingBytes)
    }
}
