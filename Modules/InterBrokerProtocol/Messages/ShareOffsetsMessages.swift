public import Model

/// What a partition is to tell or to change of a share group.
public struct ShareOffsetQuestion: Codable, Equatable, Sendable {
    /// What is wanted.
    public enum Action: String, Codable, Sendable {
        /// Tell how far the share group has come.
        case describe
        /// Let it go on at `offset`.
        case alter
        /// Forget it.
        case delete
    }

    /// The partition's Raft group: another topic of the same name has other ones.
    public var group: RaftGroupID
    /// The name of the share group.
    public var shareGroup: String
    /// What is wanted.
    public var action: Action
    /// Where the share group is to go on, if it is altered.
    ///
    /// In a question that only describes, 0 says that it will begin with the earliest record.
    public var offset: Int64?
    /// In a question to the share group's coordinator: the Raft group of a partition in which the
    /// share group is about to begin.
    ///
    /// The answer has the start offset 0 if that partition was added to a topic that the share
    /// group had already. Releases before 0.10.16 ignore it.
    public var beginsIn: RaftGroupID?

    /// Makes a value from its fields.
    public init(group: RaftGroupID, shareGroup: String, action: Action, offset: Int64? = nil) {
        self.group = group
        self.shareGroup = shareGroup
        self.action = action
        self.offset = offset
    }

    private enum CodingKeys: String, CodingKey {
        case group
        case shareGroup = "share_group"
        case action
        case offset
        case beginsIn = "begins_in"
    }
}

/// How far a share group has come in a partition.
public struct ShareOffsetAnswer: Codable, Equatable, Sendable {
    /// Kafka's error code; 0 if there is none.
    public var errorCode: Int16
    /// The first offset that the group is not done with; -1 if it has not read the partition.
    ///
    /// The answer to a change has the offset from before it. Older brokers may leave it at -1.
    public var startOffset: Int64
    /// How many offsets it is not done with; -1 if it has not read the partition.
    public var lag: Int64
    /// The term of the partition's leader; -1 if it is not told.
    public var leaderEpoch: Int32

    /// Makes a value from its fields.
    public init(
        errorCode: Int16 = 0,
        startOffset: Int64 = -1,
        lag: Int64 = -1,
        leaderEpoch: Int32 = -1
    ) {
        self.errorCode = errorCode
        self.startOffset = startOffset
        self.lag = lag
        self.leaderEpoch = leaderEpoch
    }

    private enum CodingKeys: String, CodingKey {
        case errorCode = "error_code"
        case startOffset = "start_offset"
        case lag
        case leaderEpoch = "leader_epoch"
    }
}

/// Asks a broker about share groups in partitions that it leads.
public struct ShareOffsetsRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ShareOffsetsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.shareOffsets

    /// The most questions of one request.
    public static let countMax = 1_000

    /// One for each partition and share group.
    public var questions: [ShareOffsetQuestion]

    /// Makes a value from its fields.
    public init(questions: [ShareOffsetQuestion]) { self.questions = questions }

    /// Refuses more questions than a broker answers for one request.
    public func validate() -> Refusal? {
        questions.count <= Self.countMax ? nil : .invalidField("questions")
    }
}

/// What partitions have answered about share groups.
public struct ShareOffsetsResponse: Codable, Equatable, Sendable {
    /// In the order of the questions.
    public var answers: [ShareOffsetAnswer]

    /// Makes a value from its fields.
    public init(answers: [ShareOffsetAnswer]) { self.answers = answers }
}
