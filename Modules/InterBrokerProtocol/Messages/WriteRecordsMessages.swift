public import FoundationEssentials
public import Model

/// Asks a broker to append records of another broker, such as dead letters, to a partition.
public struct WriteRecordsRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = WriteRecordsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.writeRecords

    /// The largest batch; in JSON it takes a third more.
    public static let batchBytesMax = 8 << 20

    /// The partition's Raft group, which the broker leads.
    public var group: RaftGroupID
    /// One record batch without a producer; Base64 in JSON.
    public var batch: Data

    /// Makes a value from its fields.
    public init(group: RaftGroupID, batch: [UInt8]) {
        self.group = group
        self.batch = Data(batch)
    }

    /// Refuses a batch that is too large.
    public func validate() -> Refusal? {
        batch.count <= Self.batchBytesMax ? nil : .invalidField("batch")
    }
}

/// What became of the records.
public struct WriteRecordsResponse: Codable, Equatable, Sendable {
    /// Kafka's error code; 0 when they are committed.
    public var errorCode: Int16

    /// Makes a value from its fields.
    public init(errorCode: Int16) { self.errorCode = errorCode }

    private enum CodingKeys: String, CodingKey {
        case errorCode = "error_code"
    }
}
