/// The leader of a partition's Raft group, as its broker has reported it.
public struct LeaderReport: Codable, Equatable, Sendable {
    /// The group.
    public var group: RaftGroupID
    /// The term in which it leads: Kafka's leader epoch.
    public var term: Term
    /// The replica that leads.
    public var node: NodeID
    /// The copies that are behind, and who votes; nil if the leader never had to tell either.
    public var lagging: LaggingCopies?
    /// True if that replica leads no more and has found no successor; else nil.
    ///
    /// Releases up to 0.10.37 neither send this nor pass it on.
    public var hasSteppedDown: Bool?

    /// Makes a value from its fields.
    public init(
        group: RaftGroupID,
        term: Term,
        node: NodeID,
        lagging: LaggingCopies? = nil
    ) {
        self.group = group
        self.term = term
        self.node = node
        self.lagging = lagging
    }

    private enum CodingKeys: String, CodingKey {
        case group
        case term
        case node
        case lagging
        case hasSteppedDown = "stepped_down"
    }
}

/// The voters of a partition that are too far behind to be in sync, as its leader has found.
public struct LaggingCopies: Codable, Equatable, Sendable {
    /// Rises with each change, from 1 on: of two reports in one term, the higher one counts.
    public var revision: UInt64
    /// The voters that lag; empty once all have caught up.
    public var nodes: [NodeID]
    /// All voters, while a move has made them differ from those that the metadata presume.
    ///
    /// Releases up to 0.10.22 neither send this nor pass it on.
    public var voters: [NodeID]?

    /// Makes a value from its fields.
    public init(revision: UInt64, nodes: [NodeID], voters: [NodeID]? = nil) {
        self.revision = revision
        self.nodes = nodes
        self.voters = voters
    }
}
