import KafkaClient
import ToolSupport

/// Commits here what consumer groups have committed there.
struct MirroredGroups {
    private let source: ClusterClient
    private let target: ClusterClient
    /// The highest offsets that were committed here or found passed, by group.
    private var known: [String: [PartitionName: Int64]] = [:]

    init(from source: ClusterClient, to target: ClusterClient) {
        self.source = source
        self.target = target
    }

    /// Copies what has grown since the last time.
    ///
    /// Offsets here never go back: consumers may have moved already. Those of a group that has
    /// members here are left to them. Those that have expired here are committed again.
    mutating func copy(_ progress: [PartitionName: CopyProgress]) async throws(KafkaClientError) {
        for group in try await source.groups() where group.kind != .share {
            var wanted: [PartitionName: GroupOffset] = [:]
            for (name, committed) in try await source.offsets(ofGroup: group.name) {
                guard let offset = progress[name]?.translate(committed.offset) else { continue }
                wanted[name] = GroupOffset(offset: offset, note: committed.note)
            }
            guard !wanted.isEmpty else { continue }
            for (name, present) in try await target.offsets(ofGroup: group.name) {
                let reached = max(present.offset, known[group.name]?[name] ?? -1)
                guard let offset = wanted[name]?.offset, offset <= reached else { continue }
                known[group.name, default: [:]][name] = reached
                wanted[name] = nil
            }
            try await commit(wanted, to: group.name)
        }
    }

    private mutating func commit(
        _ offsets: [PartitionName: GroupOffset],
        to group: String
    ) async throws(KafkaClientError) {
        guard !offsets.isEmpty else { return }
        do throws(KafkaClientError) {
            let refused = try await target.commit(offsets, toGroup: group)
            for (name, committed) in offsets where refused[name] == nil {
                known[group, default: [:]][name] = committed.offset
            }
        } catch {
            // It has members here, who say themselves how far they are.
            guard case .refused = error else { throw error }
        }
    }
}
