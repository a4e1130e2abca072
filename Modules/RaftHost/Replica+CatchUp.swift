public import Model
import Raft
import RaftLog

/// Replicas that lag so far behind that their entries are no longer in memory.
///
/// A leader sends them on the lane for catching up: what is old must not stand before heartbeats,
/// votes and fresh entries in one stream.
extension Replica {
    /// A replica that catches up.
    struct CatchUp {
        let node: NodeID
        /// Messages in a row that carried entries from memory.
        var recentMessages = 0
        /// The entry with which its last probe began, and the tick when that was sent.
        var probe: (first: LogIndex, tick: UInt64)?
    }

    /// After so many messages with recent entries in a row a replica changes lanes at once.
    private static let recentMessagesMax = 64

    /// So many ticks a probe with old entries is not repeated: 1 s.
    private static let probePauseTicks: UInt64 = 10

    /// Whether an append is worth sending: not if it repeats a recent probe with old entries.
    ///
    /// The core repeats a probe with each heartbeat, but the answer waits for the replica's disk.
    func admitProbe(_ message: Message) -> Bool {
        let first: LogIndex = message.index + 1
        guard !log.isInMemory(first), !message.entries.isEmpty,
            core.progress(of: message.to)?.state == .probe, !needsThoseBehind
        else { return true }
        let now = manager.ticks
        guard let place = catchingUp.firstIndex(where: { $0.node == message.to }) else {
            catchingUp.append(CatchUp(node: message.to, probe: (first, now)))
            return true
        }
        if let last = catchingUp[place].probe, last.first == first {
            guard now >= last.tick + Self.probePauseTicks else { return false }
        }
        catchingUp[place].probe = (first, now)
        return true
    }

    /// Which stream a message takes.
    ///
    /// From the first old entry on, or from a snapshot, a replica gets its appends on the lane for
    /// catching up. It leaves that when it needs recent entries only and has answered for all
    /// before them, so that nothing is overtaken. One that is written to without a pause never
    /// has: it changes all the same, at the price of one rejection.
    func lane(for message: Message) -> RaftLane {
        let place = catchingUp.firstIndex { $0.node == message.to }
        switch message.type {
        case .snapshot:
            if place == nil { catchingUp.append(CatchUp(node: message.to)) }
            return .catchUp
        case .append:
            if let first = message.entries.first, !log.isInMemory(first.index) {
                if let place {
                    catchingUp[place].recentMessages = 0
                } else {
                    catchingUp.append(CatchUp(node: message.to))
                }
                return .catchUp
            }
            guard let place else { return .live }
            if !message.entries.isEmpty { catchingUp[place].recentMessages += 1 }
            let isAnswered = core.progress(of: message.to)?.match == message.index
            let isOverdue = catchingUp[place].recentMessages > Self.recentMessagesMax
            guard isAnswered || isOverdue else { return .catchUp }
            catchingUp.remove(at: place)
            return .live
        default: return .live
        }
    }

    /// Whether another member lacks entries that have left the memory; false unless this one leads.
    public func isFarBehind(_ node: NodeID) -> Bool {
        guard node != nodeID, let match = progress(of: node)?.match else { return false }
        return match < log.lastIndex && !log.isInMemory(match + 1)
    }

    /// Whether a read that begins with this entry is for other replicas: it may be throttled.
    func isForOthers(_ index: LogIndex) -> Bool { core.role == .leader && index <= applied }

    /// The replicas that wait for a read that begins with this entry.
    func waiting(for index: LogIndex) -> [NodeID] {
        members.filter { node in
            guard let progress = core.progress(of: node) else { return false }
            return progress.isWaitingForEntries && progress.next == index
        }
    }

    /// Whether nothing can be committed but with the help of a replica that lags.
    var needsThoseBehind: Bool {
        [configuration.voters, configuration.votersOutgoing].contains { voters in
            let current = voters.count { node in
                guard node != nodeID else { return true }
                guard let progress = core.progress(of: node) else { return false }
                return progress.match >= core.commit && progress.isAnswering
            }
            return !voters.isEmpty && current <= voters.count / 2
        }
    }
}
