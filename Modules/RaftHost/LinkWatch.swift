/// What has gone to another daemon and come from it so far, on all lanes.
public struct PeerTraffic: Sendable {
    /// The bytes that the kernel has taken for it.
    public var sent = 0
    /// The bytes that have come from it; a new stream begins at 0.
    public var received = 0
    /// Whether much waits for it on the live lane now, because of the network.
    public var isBackedUp = false

    /// No traffic.
    public init() {}
}

/// Finds out whether this daemon's own link is slower than those of the others.
///
/// A full link is no sign of that: the same load may fill the next leader's, too. But it shows how
/// much the link carries. If a single peer sends far more to here meanwhile, its link is better.
struct LinkWatch {
    enum Verdict {
        case sound
        /// Leaderships are handed over, and none is wanted.
        case leaving
        /// None is wanted: without a load nobody can see whether the link is still slow.
        case waiting
    }

    /// Ticks between two looks: a second.
    static let lookTicks: UInt64 = 10
    /// Over so many seconds the links are compared.
    static let compareSeconds = 3
    /// It goes on leaving so long after nothing waits any more: the kernel still has megabytes.
    static let drainSeconds = 10
    /// After so long of leaving, the link is judged anew, since clients cannot write meanwhile.
    static let leaveSecondsMax = 60
    /// So long after it was found slow, the link gets another try.
    static let waitSeconds = 300

    private var verdict = Verdict.sound
    /// The last looks in a row at which the link was full.
    private var full: [[Int32: PeerTraffic]] = []
    private var secondsSinceSlow = 0
    private var secondsSinceBackedUp = 0

    /// Takes the traffic with all peers that are connected; once a second.
    mutating func look(at peers: [Int32: PeerTraffic]) -> Verdict {
        let backedUp = peers.values.count { $0.isBackedUp }
        secondsSinceSlow += 1
        secondsSinceBackedUp = backedUp > 0 ? 0 : secondsSinceBackedUp + 1
        if verdict == .leaving {
            let isDrained = secondsSinceBackedUp >= Self.drainSeconds
            if isDrained || secondsSinceSlow >= Self.leaveSecondsMax { verdict = .waiting }
            return verdict
        }
        if secondsSinceSlow >= Self.waitSeconds { verdict = .sound }
        // If it is only one peer, or a few of many, the fault may be theirs.
        if backedUp > max(1, peers.count / 2) { full.append(peers) } else { full = [] }
        if full.count > Self.compareSeconds, Self.isOutdone(from: full.removeFirst(), to: peers) {
            (verdict, secondsSinceSlow, full) = (.leaving, 0, [])
        }
        return verdict
    }

    /// Whether one peer has sent 1.5 times as much to here as went from here to all.
    ///
    /// Over an equal link it can send the same at most, and half of that with two followers.
    private static func isOutdone(from old: [Int32: PeerTraffic], to new: [Int32: PeerTraffic])
        -> Bool
    {
        var (sent, mostReceived) = (0, 0)
        for (peer, now) in new {
            // A peer that takes nothing at all is cut off: that measures no link.
            guard let before = old[peer], now.sent > before.sent || !now.isBackedUp else {
                return false
            }
            sent += now.sent - before.sent
            mostReceived = max(mostReceived, now.received - before.received)
        }
        // Less than a frame of entries is only heartbeats and answers.
        return mostReceived > max(sent + sent / 2, 1 << 20)
    }
}
