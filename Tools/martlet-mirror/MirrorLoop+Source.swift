import KafkaClient
import Model
import ToolSupport

extension MirrorLoop {
    /// Where the partitions of the source ended at a time.
    struct SeenEnds {
        var ends: [PartitionName: Int64]
        var time: ContinuousClock.Instant
    }

    /// Lets the commands that a text advises ask the source.
    func namingSource(_ text: String) -> String {
        AdvisedCommands.naming(cluster: sourceWords, in: text)
    }

    /// Fails a run that has ended, if a broker there has partitions that it has not seen.
    ///
    /// One broker says which topics there are. If it hears no controllers, it lacks the newest.
    ///
    /// - Parameter counts: the partitions of the chosen topics, by all brokers, before the run.
    func requireNoneMissed(of counts: [String: Int], in source: ClusterClient) async throws {
        let own = Dictionary(grouping: seen) { $0.topic }.mapValues { $0.count }
        let suspects = counts.filter { own[$0.key, default: 0] < $0.value }
        guard !suspects.isEmpty else { return }
        // The second question leaves out topics that were just being deleted.
        let now = try await source.partitionCountsOfAllBrokers()
        let missed = suspects.keys.filter { own[$0, default: 0] < now[$0, default: 0] }
        guard !missed.isEmpty else { return }
        let names = missed.sorted().map { "'\($0)'" }.joined(separator: ", ")
        throw ToolFailure(
            .refused,
            "the brokers there disagree on \(names): partitions that some of them know were not "
                + "copied",
            advice: namingSource(
                "A broker that hears no controllers knows neither new topics nor deleted ones: "
                    + "see martlet cluster health. Then run the mirror again."
            )
        )
    }
}
