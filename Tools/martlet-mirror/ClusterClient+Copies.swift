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

    /// The compacted topics with partitions in which the copying has met gaps, and that have grown.
    func topicsGrownBehindGaps(_ progress: [PartitionName: CopyProgress]) async -> [String] {
        let thinned = progress.filter(\.value.hasMetGap)
        let ends = await lastStableOffsets(of: Array(thinned.keys))
        // One that does not answer may have grown.
        let grown = thinned.filter { name, copied in (ends[name] ?? .max) > copied.source }
        let names = Set(grown.keys.map(\.topic)).sorted()
        guard !names.isEmpty else { return [] }
        let policies = try? await values(of: "cleanup.policy", ofTopics: names)
        return names.filter { policies?[$0]?.contains("compact") != false }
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
