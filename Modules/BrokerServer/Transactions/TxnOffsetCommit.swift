import KafkaProtocol
import Model

// A TxnOffsetCommit is an OffsetCommit with a transaction; one way through the coordinator serves
// both.

extension OffsetsTransaction {
    /// The transaction that a request belongs to.
    init(_ request: TxnOffsetCommitRequest, version: Int16, user: Principal) {
        self.init(
            transactionalID: request.transactionalId,
            producerID: request.producerId,
            producerEpoch: request.producerEpoch,
            usesTransactionsV2: version >= 5,
            user: user
        )
    }
}

extension Partition {
    /// Confirms a transaction for its offsets, in the same way as for its records.
    ///
    /// If the transaction's coordinator cannot answer now, the client is told to ask again. After
    /// that coordinator's own error it would look for another coordinator of the group.
    func confirm(
        _ transaction: OffsetsTransaction,
        completion: @escaping (KafkaError?) -> Void
    ) {
        enterTransaction(
            transaction.transactionalID,
            producerID: transaction.producerID,
            epoch: transaction.producerEpoch,
            addsPartition: transaction.usesTransactionsV2,
            user: transaction.user
        ) { error in
            switch error {
            case .none: completion(nil)
            case .notLeaderOrFollower: completion(.notCoordinator)
            case _ where error.isRetriable: completion(.coordinatorLoadInProgress)
            default: completion(error)
            }
        }
    }
}

extension OffsetCommitRequest {
    /// The offsets of a transaction, and who commits them.
    init(_ request: TxnOffsetCommitRequest) {
        self.init()
        groupId = request.groupId
        generationIdOrMemberEpoch = request.generationId
        memberId = request.memberId
        groupInstanceId = request.groupInstanceId
        topics = request.topics.map { topic in
            var one = OffsetCommitRequestTopic()
            one.name = topic.name
            one.partitions = topic.partitions.map { partition in
                var offset = OffsetCommitRequestTopic.OffsetCommitRequestPartition()
                offset.partitionIndex = partition.partitionIndex
                offset.committedOffset = partition.committedOffset
                offset.committedLeaderEpoch = partition.committedLeaderEpoch
                offset.committedMetadata = partition.committedMetadata
                return offset
            }
            return one
        }
    }
}

extension TxnOffsetCommitResponse {
    /// What became of the offsets, with the error codes that this version knows.
    init(_ response: OffsetCommitResponse, version: Int16) {
        self.init()
        topics = response.topics.map { topic in
            var one = TxnOffsetCommitResponseTopic()
            one.name = topic.name
            one.partitions = topic.partitions.map { partition in
                var result = TxnOffsetCommitResponseTopic.TxnOffsetCommitResponsePartition()
                result.partitionIndex = partition.partitionIndex
                result.errorCode = partition.errorCode
                // Since version 4 clients abort the transaction then; before, they give up.
                if version >= 4, result.errorCode == KafkaError.invalidTransactionState.rawValue {
                    result.errorCode = KafkaError.transactionAbortable.rawValue
                }
                // Java's client before 2.0.1 gives up at this error, so Kafka replaces it, too.
                if version < 2, result.errorCode == KafkaError.coordinatorLoadInProgress.rawValue {
                    result.errorCode = KafkaError.coordinatorNotAvailable.rawValue
                }
                return result
            }
            return one
        }
    }
}
