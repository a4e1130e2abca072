import Synchronization

/// Divides the memory for recent payloads among the event loops of a process.
///
/// Half of it is divided evenly. The other half moves to the loops that have to drop payloads for
/// lack of room. With even shares alone, one busy partition would have only an eighth, and a
/// follower that is a moment late would have to be filled from the disk.
///
/// - Thread: any.
/// - Invariant: the shares add up to no more than the whole, once each loop has taken its new one.
final class TailShares: Sendable {
    /// What each loop has in any case; bytes.
    private let fixedBytes: Int
    /// What moves among them; bytes.
    private let movingBytes: Double
    private let state: Mutex<State>

    private struct State {
        /// Which part of the moving bytes each loop has; together 1.
        var parts: [Double]
        /// What each loop has dropped since the parts were last moved; bytes.
        var dropped: [Double]

        /// Takes as many bytes from all loops as were dropped, for those that have dropped them.
        mutating func move(of movingBytes: Double) {
            let total = dropped.reduce(0, +)
            guard total > 0 else { return }
            let moved = min(1, total / movingBytes)
            for place in parts.indices {
                parts[place] = parts[place] * (1 - moved) + moved * dropped[place] / total
                dropped[place] = 0
            }
        }
    }

    init(bytesMax: Int, loops: Int) {
        fixedBytes = bytesMax / 2 / loops
        movingBytes = Double(max(1, bytesMax / 2))
        let parts = Array(repeating: 1 / Double(loops), count: loops)
        state = Mutex(State(parts: parts, dropped: Array(repeating: 0, count: loops)))
    }

    /// How many bytes a loop may keep from now on.
    ///
    /// The parts move only when the first loop asks. A loop keeps its share for a whole tick: if
    /// each one took room from the others when it asked, all busy loops would use the same room.
    ///
    /// - Parameter dropped: how many it has dropped for lack of room since it asked last.
    func share(of loop: Int, dropped: Int) -> Int {
        let part = state.withLock { state in
            state.dropped[loop] += Double(dropped)
            if loop == 0 { state.move(of: movingBytes) }
            return state.parts[loop]
        }
        return fixedBytes + Int(part * movingBytes)
    }
}
