import Backup
import Disk
import KafkaClient
import Model
import Synchronization
import ToolSupport

extension BackupRun {
    /// What is left of ranges; says what was deleted meanwhile.
    func remaining(
        of ranges: [PartitionName: Range<Int64>]
    ) async throws -> [PartitionName: Range<Int64>] {
        var left = ranges
        for (name, start) in try await client.everyOffset(of: Array(ranges.keys), at: .earliest) {
            guard let range = ranges[name], start > range.lowerBound else { continue }
            let first = min(start, range.upperBound)
            left[name] = first..<range.upperBound
            // A batch may begin with deleted records. A restore leaves out those before its file.
            try state.withLock { state in
                state.writers[name]?.skip(to: first)
                try Self.onDisk { () throws(DiskError) in try state.writers[name]?.finish() }
            }
            Terminal.say(
                "martlet backup: offsets \(range.lowerBound) to \(first - 1) of \(name) were "
                    + "deleted before they were copied"
            )
        }
        return left
    }

    /// Throws if another topic has got the name of one: the ends may be those of the new one.
    func refuseReplaced(_ topics: [TopicDescription]) async throws {
        let ids = Dictionary(topics.map { ($0.name, $0.id) }) { $1 }
        for topic in try await client.describe(topics: ids.keys.sorted()).topics
        where topic.replaces(ids[topic.name]) {
            throw KafkaClientError.replaced(topic.name)
        }
    }

    /// Fails a run that has saved all it can, if a deleted topic may lack keys for good.
    func requireNoneDeletedWithGaps() throws {
        let names = state.withLock { $0.deletedWithGaps }.sorted().map { "'\($0)'" }
        guard !names.isEmpty else { return }
        throw ToolFailure(
            .refused,
            "deleted during the backup: \(names.joined(separator: ", ")); keys that got new "
                + "values since the run began may be missing",
            advice: "What was copied can be restored. The other topics are saved."
        )
    }

    /// What to tell of a failure if a topic of the run is gone; nil if none is known to be.
    func deletion(behind error: KafkaClientError) async -> ToolFailure? {
        switch error {
        case .refused, .timedOut, .unknownTopic, .unknownPartition: break
        default: return nil
        }
        let ids = Dictionary(state.withLock { $0.wanted }.map { ($0.name, $0.id) }) { $1 }
        guard !ids.isEmpty, let present = try? await client.describe(topics: ids.keys.sorted()),
            let gone = present.topics.first(where: { $0.isUnknown || $0.replaces(ids[$0.name]) })
        else { return nil }
        return ToolFailure(
            .refused,
            "topic '\(gone.name)' was deleted during the backup: \(error)",
            advice: "Run the backup again without it. What was copied of it is kept; to restore "
                + "that may need --partial."
        )
    }
}
