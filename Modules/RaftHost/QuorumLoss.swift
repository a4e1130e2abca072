public import Model
public import Raft

extension ConfState {
    /// The voters that are missed when `node` asks whether it may stop; none when it may.
    ///
    /// It had better wait when the group has a quorum now, has none without it, and will have one
    /// as soon as those who are missed are back. Where nobody is away, as in a group of one replica
    /// or of two, waiting would not help; nor would it where the quorum is lost already.
    /// - Parameter isLive: whether another voter takes part; not asked of `node`.
    public func votersMissed(
        whenStopping node: NodeID,
        isLive: (NodeID) -> Bool
    ) -> [NodeID] {
        let halves = [voters, votersOutgoing].filter { !$0.isEmpty }
        guard Self.isLost(halves, without: node, isLive) else { return [] }
        var missed: [NodeID] = []
        for half in halves {
            missed += half.filter { $0 != node && !isLive($0) && !missed.contains($0) }
        }
        return missed.sorted()
    }

    /// The same where voters that take part may be far behind: they are missed, too.
    ///
    /// A quorum that needs such a voter is not lost, so those who are away count as before.
    public func votersMissed(
        whenStopping node: NodeID,
        isLive: (NodeID) -> Bool,
        isFarBehind: (NodeID) -> Bool
    ) -> [NodeID] {
        let missed = votersMissed(whenStopping: node) { isLive($0) && !isFarBehind($0) }
        return missed.isEmpty ? votersMissed(whenStopping: node, isLive: isLive) : missed
    }

    /// Whether `node` had better not stop before the members have changed.
    ///
    /// A joint configuration needs a majority of the old members, too. Where `node` belongs to it,
    /// and the new members alone could do without `node`, the group waits for its return for want
    /// of a moment's patience.
    public func isNeededToLeaveJoint(
        _ node: NodeID,
        isLive: (NodeID) -> Bool
    ) -> Bool {
        guard !votersOutgoing.isEmpty else { return false }
        return Self.isLost([voters, votersOutgoing], without: node, isLive)
            && !Self.isLost([voters], without: node, isLive)
    }

    /// Whether these halves have a majority each now, and would not have it without `node`.
    private static func isLost(
        _ halves: [[NodeID]],
        without node: NodeID,
        _ isLive: (NodeID) -> Bool
    ) -> Bool {
        func isQuorum(counting stopping: Bool) -> Bool {
            halves.allSatisfy { half in
                let live = half.count { $0 == node ? stopping : isLive($0) }
                return live > half.count / 2
            }
        }
        return isQuorum(counting: true) && !isQuorum(counting: false)
    }
}
