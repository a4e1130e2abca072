import KafkaClient
import Model
import Synchronization

extension ClusterClient {
    /// Reads ahead in this source for the copies whose last records are compacted already.
    ///
    /// Else the first record that compaction has removed would seem the first that is not copied.
    ///
    /// - Returns: the `tails`, which now know how far such copies reach.
    func passingOverCompacted(
        _ tails: [PartitionName: CopiedTail],
        in target: ClusterClient,
        _ plan: [PartitionName: CopyStart],
        after positions: [PartitionName: CopyPosition],
        ids: [String: UniqueID]
    ) async throws -> [PartitionName: CopiedTail] {
        // Retention removes whole keys, and then nothing tells where the records were.
        let thinned = tails.filter { name, tail in
            tail.hasGaps && plan[name]?.tail.lowerBound == positions[name]?.target
        }
        guard !thinned.isEmpty else { return tails }
        let topics = Set(thinned.keys.map(\.topic)).sorted()
        let policies = try await target.values(of: "cleanup.policy", ofTopics: topics)
        var keys: [PartitionName: CopiedKeys] = [:]
        for (name, tail) in thinned where policies[name.topic]?.contains("compact") == true {
            keys[name] = plan[name].map { tail.keys(from: $0.source) }
        }
        var tails = tails
        for (name, read) in try await readAhead(keys, ids: ids) { tails[name]?.passOver(read) }
        return tails
    }

    /// So many offsets are read first; mostly that is all that a mirror copies between two notes.
    private static let firstSpan: Int64 = 10_000

    /// Gives each of them the records that it wants, as far as they are committed and readable.
    private func readAhead(
        _ start: [PartitionName: CopiedKeys],
        ids: [String: UniqueID]
    ) async throws -> [PartitionName: CopiedKeys] {
        let ends = await lastStableOffsets(of: Array(start.keys))
        if let name = start.keys.first(where: { ends[$0] == nil }) {
            throw KafkaClientError.timedOut("the leader of \(name) does not tell where it ends")
        }
        let keys = Mutex(start)
        var (starts, span) = (start.compactMapValues(\.next), Self.firstSpan)
        while !starts.isEmpty {
            var ranges: [PartitionName: Range<Int64>] = [:]
            for (name, first) in starts {
                guard let end = ends[name], first >= 0, first < end else { continue }
                ranges[name] = first..<first + min(span, end - first)
            }
            do {
                let damaged = try await read(
                    ranges,
                    isCommittedOnly: true,
                    topicIDs: ids,
                    stopsAtDamage: false
                ) { batch in
                    guard let records = try? batch.records() else {
                        // The session meets this batch again, and says what is wrong with it.
                        return keys.withLock { _ = $0[batch.partition]?.stop() }
                    }
                    keys.withLock { $0[batch.partition]?.add(records) }
                }
                for name in damaged { ranges[name] = nil }
            } catch let error as KafkaClientError where !error.isPassing {
                // One topic must not end the mirror: the session leaves it out.
                break
            }
            starts = ranges.mapValues(\.upperBound).filter { name, _ in
                keys.withLock { $0[name]?.next != nil }
            }
            span = min(span, .max / 8) * 4
        }
        return keys.withLock { $0 }
    }
}
