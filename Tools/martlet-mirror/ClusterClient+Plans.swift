import KafkaClient
import Model
import ToolSupport

extension ClusterClient {
    /// Decides from where the partitions of this cluster are copied to another one.
    func plan(
        _ found: MirroredTopics.Found,
        to target: ClusterClient,
        after positions: [PartitionName: CopyPosition]
    ) async throws -> [PartitionName: CopyStart] {
        let starts = try await everyOffset(of: found.partitions, at: .earliest)
        let ends = try await self.ends(of: found.partitions)
        let reused = try await reusedOffsets(before: positions.mapValues(\.mark), ends: ends)
        let copyStarts = try await target.everyOffset(of: found.partitions, at: .earliest)
        let copyEnds = try await target.settledEnds(of: found.partitions, after: positions)
        var plan: [PartitionName: CopyStart] = [:]
        for name in found.partitions {
            let (first, copyFirst) = (starts[name] ?? 0, copyStarts[name] ?? 0)
            plan[name] = CopyStart(
                after: positions[name],
                topics: found.ids(of: name.topic),
                source: first..<max(first, ends[name]?.offset ?? 0),
                target: copyFirst..<max(copyFirst, copyEnds[name] ?? 0),
                epoch: ends[name]?.epoch,
                reused: reused[name]
            )
        }
        return plan
    }

    /// Where the copies end, once nothing comes any more that a mirror sent before it was killed.
    private func settledEnds(
        of partitions: [PartitionName],
        after positions: [PartitionName: CopyPosition]
    ) async throws -> [PartitionName: Int64] {
        var ends = try await everyOffset(of: partitions, at: .latest)
        guard partitions.contains(where: { positions[$0] != nil }) else { return ends }
        for _ in 0..<Self.settlingLooksMax {
            try await Task.sleep(for: .milliseconds(300))
            let again = try await everyOffset(of: partitions, at: .latest)
            if again == ends { break }
            ends = again
        }
        return ends
    }

    /// After so many looks somebody else writes there.
    private static let settlingLooksMax = 10
}
