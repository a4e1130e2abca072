public import Model

extension LeaderReport {
    fileprivate func isNewer(than other: LeaderReport) -> Bool {
        guard term == other.term else { return term > other.term }
        guard node == other.node else { return false }
        guard hasSteppedDown == other.hasSteppedDown else { return true }
        // A controller of an older release would never tell that the copies have caught up.
        guard let lagging else { return other.lagging != nil }
        return lagging.revision > other.lagging?.revision ?? 0
    }
}

/// The leader of each group; kept in memory from brokers' reports, and never committed.
///
/// - Invariant: of several reports about a group, the one with the newest term is kept. A term has
///   only one leader, which numbers what it says of lagging copies. A report without such a number
///   takes back what was said of them, and the last report says whether the leader has stepped
///   down. Apart from that, the order of the reports does not matter.
public struct LeaderTable: Equatable, Sendable {
    /// Every report, in order of group ids.
    public private(set) var all: [LeaderReport] = []

    /// An empty table.
    public init() {}

    /// Takes a report; false if the table already has it or a newer one.
    @discardableResult
    public mutating func take(_ report: LeaderReport) -> Bool {
        let position = all.firstPosition { $0.group >= report.group }
        guard position < all.count, all[position].group == report.group else {
            all.insert(report, at: position)
            return true
        }
        let known = all[position]
        guard report.isNewer(than: known) else { return false }
        all[position] = report
        // A step-down repeats what its broker has heard back of the copies, which may be older.
        if report.hasSteppedDown == true, report.term == known.term,
            let lagging = known.lagging, lagging.revision > report.lagging?.revision ?? 0
        {
            all[position].lagging = lagging
        }
        return true
    }

    /// The newest report about a group.
    public func leader(of group: RaftGroupID) -> LeaderReport? {
        let position = all.firstPosition { $0.group >= group }
        return position < all.count && all[position].group == group ? all[position] : nil
    }

    /// The replicas that vote; during a move their leader knows that better than the metadata.
    public func voters(of info: PartitionInfo) -> [ReplicaInfo] {
        guard info.reassignment != nil, let reported = leader(of: info.group)?.lagging?.voters
        else { return info.presumedVoters }
        return info.replicas.filter { reported.contains($0.node) }
    }

    /// Whether a majority of a partition's voters is online.
    public func canHaveLeader(_ info: PartitionInfo, isLive: (ReplicaInfo) -> Bool) -> Bool {
        let voters = voters(of: info)
        return voters.count(where: isLive) > voters.count / 2
    }

    /// Whether a joining replica is given up for the earlier one, whose directory has come back.
    ///
    /// Not once it has its vote: its broker then runs it instead of the earlier one. One that has
    /// started may have a vote until a leader says otherwise, and a new controller leader has heard
    /// none. If its broker runs the earlier one, it reports this one as damaged, which needs no
    /// leader.
    public func givesWay(
        _ joining: ReplicaInfo,
        in info: PartitionInfo,
        on broker: BrokerInfo
    ) -> Bool {
        guard info.predecessor(of: joining, on: broker) != nil else { return false }
        if joining.isStarted, leader(of: info.group) == nil { return false }
        return !voters(of: info).contains { $0.node == joining.node }
    }

    /// Whether a group's last leader has stepped down, and no successor is known.
    public func hasLostLeader(_ group: RaftGroupID) -> Bool {
        leader(of: group)?.hasSteppedDown == true
    }

    /// Whether any group has lost its leader in that way.
    public var hasLostLeaders: Bool { all.contains { $0.hasSteppedDown == true } }

    /// Forgets a group, because it was deleted or its report is no longer true.
    public mutating func forget(_ group: RaftGroupID) {
        let position = all.firstPosition { $0.group >= group }
        if position < all.count, all[position].group == group { all.remove(at: position) }
    }

    /// How many groups have a known leader.
    public var count: Int { all.count }
}
