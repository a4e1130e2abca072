import KafkaClient
import ToolSupport

/// Warns of compacted topics that may have forgotten deletions before they were copied.
struct MissedTombstones {
    /// By topic, the longest ``CopyProgress/lagAtGap`` that is not judged yet.
    private var lags: [String: Int64] = [:]
    /// By topic, the longest one that needs no further word.
    private var judged: [String: Int64] = [:]

    /// Remembers what a session has met.
    mutating func add(_ progress: [PartitionName: CopyProgress]) {
        for (name, one) in progress where one.lagAtGap > judged[name.topic] ?? 0 {
            lags[name.topic] = max(lags[name.topic] ?? 0, one.lagAtGap)
        }
    }

    /// Compares that with the settings there, and warns.
    mutating func tell(asking source: ClusterClient) async throws(KafkaClientError) {
        guard !lags.isEmpty else { return }
        let topics = lags.keys.sorted()
        let policies = try await source.values(of: "cleanup.policy", ofTopics: topics)
        let retentions = try await source.values(of: "delete.retention.ms", ofTopics: topics)
        for topic in topics {
            let lag = lags.removeValue(forKey: topic) ?? 0
            judged[topic] = lag
            guard policies[topic]?.contains("compact") == true,
                let kept = Int64(retentions[topic] ?? ""), lag > kept
            else { continue }
            judged[topic] = .max
            Terminal.say(
                """
                martlet mirror: warning: '\(topic)' was compacted there while the copy was behind \
                by more than its delete.retention.ms, so keys that were deleted there may live on \
                here. Delete the topic here, and the mirror copies it anew
                """
            )
        }
    }
}
