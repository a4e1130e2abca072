import KafkaClient
import Synchronization
import ToolSupport

extension BackupRun {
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
