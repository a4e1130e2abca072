import KafkaClient
import Model
import ToolSupport

// Consumer groups that have read records which only the lost copies had.
extension Recover {
    /// Warns of readers that would skip new records, and says how to set each group back.
    ///
    /// Groups that cannot be asked do not hold up a recovery: their own partitions may be lost.
    ///
    /// - Parameter ends: where the best copy of each partition ends.
    static func warnOfReaders(beyond ends: [PartitionName: Int64], _ client: ClusterClient) async {
        let read = ends.filter { TopicName($0.key.topic)?.isInternal != true }
        guard !read.isEmpty else { return }
        print("Whoever has read beyond the best copy skips as many new records, unless set back.")
        let areAllKnown = try? await nameGroups(beyond: read, client)
        if areAllKnown != true {
            print("Not all consumer groups can be asked now: look at `martlet group describe`.")
        }
    }

    /// Names the groups whose offsets lie beyond the ends; false if some groups may be missing.
    private static func nameGroups(
        beyond ends: [PartitionName: Int64],
        _ client: ClusterClient
    ) async throws -> Bool {
        let (groups, mayLackSome) = try await client.groupsAndGap()
        // What share groups have done stands in the log itself, and ends with it.
        for group in groups where group.kind != .share {
            let committed = try await client.offsets(ofGroup: group.name)
            for (partition, end) in ends.sorted(by: { $0.key.description < $1.key.description }) {
                guard let offset = committed[partition]?.offset, offset > end else { continue }
                let place = "\(partition.topic)/\(partition.partition)"
                print(printable("  group '\(group.name)' is at offset \(offset) of \(partition)"))
                let command = "martlet group reset <group> \(place) --to \(end)"
                print("    stop it, and run this after the recovery: \(command)")
            }
        }
        return !mayLackSome
    }
}
