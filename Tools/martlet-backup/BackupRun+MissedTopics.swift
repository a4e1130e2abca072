import KafkaClient
import Synchronization
import ToolSupport

// One broker says which topics there are. If it hears no controllers, it lacks the newest ones.
extension BackupRun {
    /// The topics that fit, and of which this pass has fewer partitions than were counted.
    func missedTopics(among counts: [String: Int]) -> Set<String> {
        let (wanted, choice) = state.withLock { ($0.wanted, $0.choice) }
        let own = Dictionary(wanted.map { ($0.name, $0.partitions.count) }) { $1 }
        let missed = counts.filter { choice?.contains($0) == true && own[$0] ?? 0 < $1 }
        return Set(missed.keys)
    }

    /// Fails a run that has saved all it can, if some broker still has what the first pass missed.
    ///
    /// The second question leaves out topics that were just being deleted.
    func requireNoneMissed(_ suspects: Set<String>) async throws {
        guard !suspects.isEmpty else { return }
        let counts = try await client.partitionCountsOfAllBrokers()
        let names = missedTopics(among: counts).intersection(suspects).sorted().map { "'\($0)'" }
        guard !names.isEmpty else { return }
        throw ToolFailure(
            .refused,
            "the brokers disagree on \(names.joined(separator: ", ")): partitions that some of "
                + "them know were not copied",
            advice: "The other topics are saved. A broker that hears no controllers knows neither "
                + "new topics nor deleted ones: see martlet cluster health. Then run the backup "
                + "again."
        )
    }
}
