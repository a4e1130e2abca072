import KafkaClient
import ToolSupport

/// Tells of records that are copied once more, since the copy had lost some before them.
struct DoubledRecords {
    private var told: Set<PartitionName> = []

    /// The warnings that are new; each partition gets one in a run.
    mutating func warnings(_ partitions: Set<PartitionName>) -> [String] {
        defer { told.formUnion(partitions) }
        return partitions.subtracting(told).map { name in
            """
            martlet mirror: warning: records of \(name) come here twice: compaction or retention \
            here has removed some of the last ones, so it was not known how far they were copied
            """
        }.sorted()
    }

    /// Fails at the end of a run in which there were any: scripts do not read warnings.
    func requireNone() throws(ToolFailure) {
        guard !told.isEmpty else { return }
        let names = told.map { "\($0)" }.sorted().joined(separator: ", ")
        throw ToolFailure(
            .refused,
            "some records of \(names) are here twice",
            advice: "All records are copied. To have each one once, delete the copy and run this "
                + "again."
        )
    }
}
