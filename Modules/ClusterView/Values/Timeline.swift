/// What has happened in a cluster.
public struct Timeline: Encodable, Equatable, Sendable {
    /// The events, the newest first.
    public var events: [TimelineEvent] = []
    /// Whether older events were left out.
    public var hasMore = false
    /// Sentences about what may be missing, such as the events of a broker that is away.
    public var gaps: [String] = []
}

/// One event, or many of one kind that came close together.
public struct TimelineEvent: Encodable, Equatable, Sendable {
    /// What an event is about.
    public enum Category: String, Encodable, CaseIterable, Sendable {
        /// Leaders and replicas of partitions.
        case partitions
        /// Brokers and controllers that come and go.
        case daemons
        /// Topics and settings that somebody changed.
        case changes
        /// Users, rights and certificates.
        case security
        /// Disks, damage and repair.
        case storage
    }

    /// How much an event matters.
    public enum Severity: String, Encodable, Sendable {
        /// Nothing is wrong.
        case info
        /// Somebody should look.
        case warning
        /// Something has failed.
        case error
    }

    /// When it happened; of many, the first.
    public var time: Int64
    /// When the last of them happened.
    public var lastTime: Int64
    /// How many there were.
    public var count: Int
    /// Its name, such as `leaderElected`.
    public var kind: String
    /// What it is about.
    public var category: Category
    /// How much it matters.
    public var severity: Severity
    /// Who tells of it, such as `broker 2`.
    public var sources: [String]
    /// A headline: `Broker 2 took over 3,333 partitions from broker 1`.
    public var title: String
    /// The line of the log; of many, the first.
    public var text: String
    /// Why a leader moved, in the words of `martlet why`.
    public var cause: String?
    /// What it means and what to do, from the journal's catalog.
    public var explanation: String?
    /// Its `MESSAGE_ID` in the journal.
    public var messageID: String?
    /// The topic, if it is about one.
    public var topic: String?
    /// The user who did it.
    public var principal: String?
}
