import KafkaClient
import Model
import Synchronization

extension ClusterClient {
    /// The records here that must be compared with those of the source.
    func tails(
        _ starts: [PartitionName: CopyStart]
    ) async throws -> [PartitionName: CopiedTail] {
        let tails = Mutex<[PartitionName: CopiedTail]>([:])
        try await read(starts.mapValues(\.tail)) { batch in
            let records = try batch.records()
            tails.withLock { $0[batch.partition, default: CopiedTail()].add(records) }
        }
        return tails.withLock { $0 }
    }
}

extension KafkaClientError {
    /// Whether copying can go on after it without a restart.
    var isPassing: Bool {
        switch self {
        case .unreachable, .disconnected, .noCluster, .timedOut, .badAnswer, .unknownTopic,
            .unknownPartition, .closed:
            true
        case .refused(let error, _):
            // The last ones pass when the copying begins anew.
            error.isRetriable
                || [
                    .offsetOutOfRange, .outOfOrderSequenceNumber, .unknownProducerID,
                    .invalidProducerEpoch, .unknownTopicOrPartition, .notController,
                ].contains(error)
        // A certificate or a token may be renewed late, and no topic is to blame.
        case .encryption, .login: true
        case .unsupported, .badRecords: false
        }
    }
}
