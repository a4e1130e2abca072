public import KafkaClient
import Wording

// Only the doctor asks for these: all groups have to be looked at.
extension Finding {
    /// Of more offsets beyond an end, the others are only counted.
    private static let groupsAheadMax = 100

    /// The groups that will skip records, since they are beyond the end of a partition.
    ///
    /// Ends within ten seconds.
    /// - Returns: also whether some groups could not be asked.
    public static func groupsAhead(
        in cluster: ClusterDescription,
        _ client: ClusterClient
    ) async throws(KafkaClientError) -> (findings: [Finding], mayLackSome: Bool) {
        let led = cluster.topics.flatMap { topic in
            topic.partitions.filter { $0.leader >= 0 }.map { PartitionName(topic.name, $0.id) }
        }
        return try await within(ClusterViewer.timeLimit) {
            () throws(KafkaClientError) -> (findings: [Finding], mayLackSome: Bool) in
            let (all, mayLackSome) = try await client.groupsAhead(in: Set(led))
            let shown = Array(all.prefix(groupsAheadMax))
            var findings: [Finding] = await shown.mapTogether { ahead in
                Finding(ahead, recoveredAt: try? await client.recoveryOffset(of: ahead.partition))
            }
            if all.count > shown.count {
                let count = Words.count(all.count - shown.count, "more offset")
                findings.append(
                    Finding(
                        what: "Beyond the end of a partition: \(count) of groups.",
                        advice: "Set back those above, and ask again."
                    )
                )
            }
            return (findings, mayLackSome)
        }
    }

    /// The group has not read what was written since a recovery, so it must go back to there.
    init(_ ahead: GroupAhead, recoveredAt offset: Int64?) {
        let reason = offset.map { " The partition was recovered at offset \($0)." } ?? ""
        // The present end would be no cure: new records may lie before it.
        let command = ahead.resetCommand(to: offset.map { "\($0)" } ?? "earliest")
        let choice = offset == nil ? " (to read less again, give --to a time before the loss)" : ""
        self.init(
            what: "Group '\(ahead.group)' is at offset \(ahead.offset) of \(ahead.partition), "
                + "which ends at \(ahead.end): it may skip records.\(reason)",
            advice: "Stop its consumers, and set it back\(choice): \(command)"
        )
    }
}
