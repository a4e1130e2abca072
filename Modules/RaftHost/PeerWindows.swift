/// Limits what all groups of a shard together have sent to one daemon without an answer.
///
/// A follower keeps entries in memory until its disk has them. The window of the core is for one
/// group, so a daemon with a slow disk would keep a full window for each of its partitions.
///
/// The sum is found at each tick. While it is small, no group is limited here. When it is above the
/// budget, the groups that have the most are limited. A group may always send one entry.
/// - Thread: the event loop of the groups.
struct PeerWindows {
    private struct Peer {
        let owner: Int32
        /// What each group may have unanswered, in bytes.
        var window = Int.max
        /// The unanswered bytes that were counted in this tick.
        var bytes = 0
    }

    /// For each daemon, in bytes.
    private let budget: Int
    /// Only the daemons that are limited, or have something unanswered.
    private var peers: [Peer] = []
    /// What was counted in this tick: one element for each group and daemon with unanswered bytes.
    private var counted: [(owner: Int32, bytes: Int)] = []

    init(budget: Int) { self.budget = max(budget, 1) }

    /// Counts what one group has unanswered at a daemon, and gives its window there.
    mutating func count(_ bytes: Int, at owner: Int32) -> Int {
        if bytes > 0 { counted.append((owner, bytes)) }
        guard let place = peers.firstIndex(where: { $0.owner == owner }) else {
            if bytes > 0 { peers.append(Peer(owner: owner, bytes: bytes)) }
            return .max
        }
        peers[place].bytes += bytes
        return peers[place].window
    }

    /// How many bytes each of so many groups may read for a daemon; no limit unless it has one.
    ///
    /// A window alone is too wide: it leaves nothing for the groups that have not sent yet.
    func share(at owner: Int32, among groups: Int) -> Int {
        let window = peers.first { $0.owner == owner }?.window ?? Int.max
        return window == .max ? window : min(window, budget / groups)
    }

    /// Sets the windows for the next tick; called when all groups are counted.
    mutating func endTick() {
        for place in peers.indices {
            let peer = peers[place]
            var window = peer.window
            if peer.bytes > budget {
                window = fairWindow(at: peer.owner)
            } else if peer.bytes <= budget / 2 {
                // Not all at once: each group may have a backlog, which it would send right away.
                window = window >= budget ? .max : 2 * window
            }
            peers[place] = Peer(owner: peer.owner, window: window)
        }
        peers.removeAll { $0.window == .max }
        counted.removeAll(keepingCapacity: true)
    }

    /// The largest window with which the bytes that were counted would have fit into the budget.
    ///
    /// Groups that need less than an equal part leave the rest to the others. Otherwise one busy
    /// group among hundreds of quiet ones could send next to nothing, and its follower would lag.
    private func fairWindow(at owner: Int32) -> Int {
        let sizes = counted.filter { $0.owner == owner }.map { $0.bytes }.sorted()
        var rest = budget
        for (place, bytes) in sizes.enumerated() {
            let part = rest / (sizes.count - place)
            if bytes > part { return max(part, 1) }
            rest -= bytes
        }
        return budget
    }
}
