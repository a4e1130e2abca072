/// Watches a move of a partition's copies until it is over, or cannot go on for now.
///
/// It asks nobody itself: its owner polls the cluster several times a second and passes the results
/// in.
public struct ReassignmentWatch {
    /// How far the move has come.
    public enum State: Equatable, Sendable {
        /// It goes on.
        case ongoing(ReassignmentDescription)
        /// The list of moves lacks it, and the copies are not where they were wanted: the broker
        /// that answers may not have heard of the end yet.
        case unclear
        /// The copies are where they were wanted.
        case finished
        /// The copies are elsewhere: somebody else has moved them.
        case overruled
        /// The partition has no leader, without whom nothing moves; the move is kept.
        case leaderless
    }

    /// The partition.
    public let partition: PartitionName
    /// Where its copies were wanted; nil where a move was cancelled.
    public let brokers: [Int32]?
    private var unclearLooks = 0
    private var hasSeenOtherOrder = false
    private var looksWithoutLeader = 0

    /// A move that is not listed in this many polls in a row was replaced by another one.
    static let unclearLooksMax = 25
    /// A partition without a leader in this many surveys in a row has lost it, and is not just
    /// electing.
    static let looksWithoutLeaderMax = 3

    /// Begins to watch a move that was ordered.
    public init(_ partition: PartitionName, to brokers: [Int32]?) {
        self.partition = partition
        self.brokers = brokers
    }

    /// Takes what the cluster says now.
    ///
    /// - Parameters:
    ///   - move: what the list of moves says of this one; nil if it is not there.
    ///   - found: the partition as it is described.
    ///   - isSurveyed: whether every broker was asked; else who leads is hearsay.
    public mutating func look(
        _ move: ReassignmentDescription?,
        _ found: PartitionDescription,
        isSurveyed: Bool
    ) -> State {
        guard let move else {
            guard let brokers, brokers != found.replicas else { return .finished }
            if Set(brokers) == Set(found.replicas) {
                // The order changes when the move ends, and the description may be older than that.
                if hasSeenOtherOrder { return .finished }
                hasSeenOtherOrder = true
                return .unclear
            }
            unclearLooks += 1
            return unclearLooks < Self.unclearLooksMax ? .unclear : .overruled
        }
        unclearLooks = 0
        if isSurveyed { looksWithoutLeader = found.leader < 0 ? looksWithoutLeader + 1 : 0 }
        return looksWithoutLeader < Self.looksWithoutLeaderMax ? .ongoing(move) : .leaderless
    }
}
