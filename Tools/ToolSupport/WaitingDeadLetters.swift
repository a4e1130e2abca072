public import KafkaClient
import Wording

extension ClusterClient {
    /// A sentence for each of these topics in which dead letters wait for a topic that is missing.
    ///
    /// Brokers count them every ten seconds, for all groups of a topic together. They tell only
    /// those who may describe the cluster; others get no sentence, and neither does anybody while
    /// no broker answers.
    public func waitingDeadLetters(in topics: Set<String>) async -> [String] {
        guard !topics.isEmpty, let cluster = try? await survey(topics: []) else { return [] }
        let all = cluster.brokers.flatMap { $0.condition?.waitingDeadLetters ?? [] }
        return topics.sorted().compactMap { topic in
            let parts = all.filter { $0.topic == topic }
            guard let target = parts.lazy.compactMap(\.deadLetterTopic).first else { return nil }
            let count = parts.reduce(0) { $0 + $1.count }
            return "\(Words.count(count, "dead letter")) \(count == 1 ? "waits" : "wait") in "
                + "'\(topic)' for a topic that does not exist: martlet topic create "
                + ShellWord.topic(target)
        }
    }
}
