import KafkaClient
import Model
import Synchronization

/// The user may not read these topics here, so it is unknown which records they have already.
struct UnreadableCopies: Error, Equatable {
    let topics: Set<String>
}

extension ClusterClient {
    /// The records here that must be compared with those of the source.
    ///
    /// - Throws: ``UnreadableCopies`` if the right to read some of them is missing.
    func tails(
        _ ranges: [PartitionName: Range<Int64>]
    ) async throws -> [PartitionName: CopiedTail] {
        let tails = Mutex<[PartitionName: CopiedTail]>([:])
        do {
            try await read(ranges) { batch in
                let records = try batch.records()
                let range = ranges[batch.partition] ?? 0..<0
                tails.withLock { $0[batch.partition, default: CopiedTail(of: range)].add(records) }
            }
        } catch let error as KafkaClientError {
            guard case .refused(.topicAuthorizationFailed, _) = error else { throw error }
            let names = Set<String>(ranges.filter { !$0.value.isEmpty }.keys.map(\.topic))
            let allowed = try await topics(among: names, allowing: .read)
            guard allowed != names else { throw error }
            throw UnreadableCopies(topics: names.subtracting(allowed))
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
