public import Model

/// Asks another broker which partitions it leads, while no controller passes that on.
public struct ListLeadersRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ListLeadersResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.listLeaders

    /// The digest of the answer that the sender has already; nil if it has none.
    public var digest: String?

    /// Makes a value from its fields.
    public init(digest: String?) { self.digest = digest }
}

/// The partitions that a broker leads.
public struct ListLeadersResponse: Codable, Equatable, Sendable {
    /// Stands for the list; only the broker that made it knows how.
    public var digest: String
    /// In no order; nil if the request had the same digest.
    public var leaders: [LeaderReport]?

    /// Makes a value from its fields.
    public init(digest: String, leaders: [LeaderReport]?) {
        self.digest = digest
        self.leaders = leaders
    }
}
