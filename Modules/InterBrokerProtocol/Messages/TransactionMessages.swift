public import Model

/// What a partition is to write at the end of a transaction.
public struct EndedTransaction: Codable, Equatable, Sendable {
    /// The partition's Raft group: another topic of the same name has other ones.
    public var group: RaftGroupID
    /// The producer whose transaction has ended.
    public var producerID: Int64
    /// Its epoch from now on.
    public var producerEpoch: Int16
    /// The term in which the transaction's coordinator leads.
    public var coordinatorEpoch: Int32
    /// Whether the transaction is committed; else it is aborted.
    public var isCommit: Bool
    /// 2 if each transaction has an epoch of its own, else 1.
    public var transactionVersion: Int8
    /// Grows with each transaction that the coordinator ends in its term; nil or 0 for none.
    public var number: UInt64?

    /// Makes a value from its fields.
    public init(
        group: RaftGroupID,
        producerID: Int64,
        producerEpoch: Int16,
        coordinatorEpoch: Int32,
        isCommit: Bool,
        transactionVersion: Int8,
        number: UInt64? = nil
    ) {
        self.group = group
        self.producerID = producerID
        self.producerEpoch = producerEpoch
        self.coordinatorEpoch = coordinatorEpoch
        self.isCommit = isCommit
        self.transactionVersion = transactionVersion
        self.number = number
    }

    private enum CodingKeys: String, CodingKey {
        case group
        case producerID = "producer_id"
        case producerEpoch = "producer_epoch"
        case coordinatorEpoch = "coordinator_epoch"
        case isCommit = "is_commit"
        case transactionVersion = "transaction_version"
        case number
    }
}

/// Asks a broker to end transactions in partitions that it leads.
public struct WriteTransactionMarkersRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = TransactionErrorsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.writeTransactionMarkers

    /// One for each partition.
    public var markers: [EndedTransaction]

    /// Makes a value from its fields.
    public init(markers: [EndedTransaction]) { self.markers = markers }

    /// Refuses more markers than a broker writes for one request.
    public func validate() -> Refusal? {
        markers.count <= TransactionErrorsResponse.countMax ? nil : .invalidField("markers")
    }
}

/// A partition that is about to be written to in a transaction.
public struct VerifiedPartition: Codable, Equatable, Sendable {
    /// Which transaction.
    public var transactionalID: String
    /// The producer that writes.
    public var producerID: Int64
    /// Its epoch.
    public var producerEpoch: Int16
    /// The topic's name.
    public var topicName: String
    /// The partition's number in its topic.
    public var partitionID: PartitionID
    /// Whether the coordinator is to add the partition, or only check that it has been added.
    public var addsPartition: Bool
    /// The partition's Raft group; older brokers do not tell it.
    public var group: RaftGroupID?

    /// Makes a value from its fields.
    public init(
        transactionalID: String,
        producerID: Int64,
        producerEpoch: Int16,
        topicName: String,
        partitionID: PartitionID,
        addsPartition: Bool,
        group: RaftGroupID? = nil
    ) {
        self.transactionalID = transactionalID
        self.producerID = producerID
        self.producerEpoch = producerEpoch
        self.topicName = topicName
        self.partitionID = partitionID
        self.addsPartition = addsPartition
        self.group = group
    }

    private enum CodingKeys: String, CodingKey {
        case transactionalID = "transactional_id"
        case producerID = "producer_id"
        case producerEpoch = "producer_epoch"
        case topicName = "topic_name"
        case partitionID = "partition_id"
        case addsPartition = "adds"
        case group
    }
}

/// Asks the coordinator of transactions whether partitions belong to them.
public struct VerifyTransactionsRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = TransactionErrorsResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.verifyTransactions

    /// The partitions, of any transactions.
    public var partitions: [VerifiedPartition]

    /// Makes a value from its fields.
    public init(partitions: [VerifiedPartition]) { self.partitions = partitions }

    /// Refuses more partitions than a coordinator looks at for one request.
    public func validate() -> Refusal? {
        partitions.count <= TransactionErrorsResponse.countMax ? nil : .invalidField("partitions")
    }
}

/// What became of each element of a request.
public struct TransactionErrorsResponse: Codable, Equatable, Sendable {
    /// Kafka's error codes, in the order of the request; 0 if there is none.
    public var errorCodes: [Int16]

    /// The most elements of one request.
    public static let countMax = 1_000

    /// Makes a value from its fields.
    public init(errorCodes: [Int16]) { self.errorCodes = errorCodes }

    private enum CodingKeys: String, CodingKey {
        case errorCodes = "error_codes"
    }
}
