import KafkaClient
import ToolSupport

/// Finds copies to which somebody else writes while the mirror does.
struct OtherWriters {
    private var toldTopics: Set<String> = []

    /// The warnings that are new; each topic gets one in a run.
    mutating func warnings(_ progress: [PartitionName: CopyProgress]) -> [String] {
        let topics = Set(progress.filter { !$1.foreign.isEmpty }.keys.map(\.topic))
        defer { toldTopics.formUnion(topics) }
        return topics.subtracting(toldTopics).sorted().map { topic in
            """
            martlet mirror: warning: somebody else writes to '\(topic)' here. If that is a second \
            mirror of the same topic, records are copied twice: stop one of the two
            """
        }
    }

    /// Fails at the end of a run in which there were any: scripts do not read warnings.
    func requireNone() throws(ToolFailure) {
        guard !toldTopics.isEmpty else { return }
        throw ToolFailure(
            .refused,
            "somebody else has written to \(toldTopics.sorted().joined(separator: ", ")) meanwhile",
            advice: "All records are copied. If that was a second mirror, they are there twice: "
                + "delete the copy, and run one mirror."
        )
    }
}

extension PositionTopic {
    /// Fails if the records that copies have already are those of a mirror that has just begun.
    ///
    /// A mirror notes a position before it writes. So whoever sees its records sees that note, too.
    ///
    /// - Parameter partitions: copies with records, for which this mirror knows no position.
    func requireNoOtherMirror(at partitions: [PartitionName]) async throws {
        guard !partitions.isEmpty else { return }
        let present = try await load().positions
        guard let topic = partitions.filter({ present[$0] != nil }).map(\.topic).min() else {
            return
        }
        throw ToolFailure(
            .refused,
            "another mirror has begun to copy '\(printable(topic))' meanwhile",
            advice: "Two mirrors of one topic write its records twice, so this one ends."
        )
    }
}
