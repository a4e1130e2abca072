import Metadata
import Model

/// The way that dead letters cannot go: their dead letter topic does not exist, or is not set.
struct DeadLetterRoute: Hashable, Sendable {
    let topic: String
    /// Empty if the topic names none.
    let deadLetterTopic: String
}

extension Shard {
    /// How many dead letters have no topic to go to, in the partitions that are led here.
    ///
    /// A dead letter topic without a leader or without room is a problem that is told by itself.
    func waitingDeadLetters() -> [DeadLetterRoute: Int64] {
        var waiting: [DeadLetterRoute: Int64] = [:]
        for partition in table.all where partition.isConfirmedLeader {
            let held = Int64(partition.delays?.held.count(.dead) ?? 0)
            guard held > 0 || !partition.shares.groups.isEmpty else { continue }
            let target = shared.metadata.configs(ofTopic: partition.topic)?.deadLetterTopic
            if let target, shared.metadata.topic(named: target)?.name.isInternal == false {
                continue
            }
            // Without a dead letter topic share groups skip what they give up.
            let groups = target == nil ? [:] : partition.shares.groups
            let count = groups.values.reduce(held) {
                // A peer's note may name a run of any length, and the sums must not overflow.
                $0 + min($1.runs.filter(\.isDead).offsetCount, Int64(Int32.max))
            }
            guard count > 0 else { continue }
            let route = DeadLetterRoute(topic: partition.topic, deadLetterTopic: target ?? "")
            waiting[route, default: 0] += count
        }
        return waiting
    }
}
