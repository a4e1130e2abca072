public import Model

/// Reads who changed what: the next page of the changes that the controllers still know.
public struct ControllerDescribeChangesRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerDescribeChangesResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.describeChanges

    /// The version up to which the sender has read; 0 to begin.
    public var after: MetadataVersion
    /// Older changes are left out; milliseconds since 1970.
    public var since: Int64
    /// Asks also for the events that the controller has logged since this time.
    public var eventsSince: Int64?

    /// Makes a value from its fields.
    public init(after: MetadataVersion = 0, since: Int64 = 0, eventsSince: Int64? = nil) {
        self.after = after
        self.since = since
        self.eventsSince = eventsSince
    }

    private enum CodingKeys: String, CodingKey {
        case after
        case since
        case eventsSince = "events_since"
    }
}

/// A page of changes.
public struct ControllerDescribeChangesResponse: Codable, Equatable, Sendable {
    /// Changes of one user that were forgotten before their time, because there was no room.
    public struct Dropped: Codable, Equatable, Sendable {
        /// The user; nil for the cluster itself.
        public var principal: String?
        /// How many they were.
        public var count: Int64
        /// When the last of them was made; milliseconds since 1970.
        public var time: Int64

        /// Makes a value from its fields.
        public init(principal: String?, count: Int64, time: Int64) {
            self.principal = principal
            self.count = count
            self.time = time
        }
    }

    /// The JSON text of each change, in order.
    public var changes: [String]
    /// The version up to which this page goes: where the next one begins.
    public var last: MetadataVersion
    /// Whether there are more.
    public var hasMore: Bool
    /// Changes up to this version may be missing, since they are too old or too many; 0 if none is.
    public var forgotten: MetadataVersion
    /// The events that were asked for, each as ActivityLog stores it, in Base64; nil from a release
    /// before 0.9.0.
    public var events: [String]?
    /// Whose changes since the time that was asked for had no room; nil from older releases.
    public var dropped: [Dropped]?

    /// Makes a value from its fields.
    public init(
        changes: [String],
        last: MetadataVersion,
        hasMore: Bool,
        forgotten: MetadataVersion,
        dropped: [Dropped]? = nil
    ) {
        self.changes = changes
        self.last = last
        self.hasMore = hasMore
        self.forgotten = forgotten
        self.dropped = dropped
    }

    private enum CodingKeys: String, CodingKey {
        case changes
        case last
        case hasMore = "has_more"
        case forgotten
        case events
        case dropped
    }
}
