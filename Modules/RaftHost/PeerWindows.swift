/// Limits what all groups of a shard together have sent to one daemon without an answer.
///
/// A follower keeps entries in memory until its disk has them. The window of the core is for one
/// group, so a daemon with a slow disk would keep a full window for each of its partitions.
///
/// The sum is found at each tick. While it is small, no group is limited here. When it is above the
/// budget, the groups get equal parts. A group may always send one entry.
/// - Thread: the event loop of the groups.
struct PeerWindows {
    private struct Peer {
        let owner: Int32
        /// What each group may have unanswered, in bytes.
        var window = Int.max
        /// The unanswered bytes that were counted in this tick, and the groups that have them.
        var bytes = 0
        var groupCount = 0
    }

    /// For each daemon, in bytes.
    private let budget: Int
    /// Only the daemons that are limited, or have something unanswered.
    private var peers: [Peer] = []

    init(budget: Int) { self.budget = max(budget, 1) }

    /// Counts what one group has unanswered at a daemon, and gives its window there.
    mutating func count(_ bytes: Int, at owner: Int32) -> Int {
        guard let place = peers.firstIndex(where: { $0.owner == owner }) else {
            if bytes > 0 { peers.append(Peer(owner: owner, bytes: bytes, groupCount: 1)) }
            return .max
        }
        peers[place].bytes += bytes
        if bytes > 0 { peers[place].groupCount += 1 }
        return peers[place].window
    }

    /// Sets the windows for the next tick; called when all groups are counted.
    mutating func endTick() {
        for place in peers.indices {
            let peer = peers[place]
            var window = peer.window
            if peer.bytes > budget {
                window = max(budget / peer.groupCount, 1)
            } else if peer.bytes <= budget / 2 {
                // Not all at once: each group may have a backlog, which it would send right away.
                window = window >= budget ? .max : 2 * window
            }
            peers[place] = Peer(owner: peer.owner, window: window)
        }
        peers.removeAll { $0.window == .max }
    }
}
