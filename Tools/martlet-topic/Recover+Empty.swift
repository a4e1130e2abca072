import KafkaClient
import Model
import ToolSupport

// Partitions of which no copy is left.
extension Recover {
    /// Shows what would be lost, asks, and lets the partitions begin again without records.
    func beginAgain(_ partitions: [PartitionName], _ client: ClusterClient) async throws {
        for partition in partitions {
            guard try await Self.show(partition, client) != nil else { continue }
            throw ToolFailure(
                .refused,
                "a copy of \(partition) is left; nothing was changed",
                advice: "If the partition has no leader, run the command without --empty."
            )
        }
        let offsets = try await firstOffsets(of: partitions, client)
        for partition in partitions {
            print("\(partition) would begin again at offset \(offsets[partition] ?? 0)")
        }
        for topic in Set(partitions.map(\.topic)).sorted() { print(Self.loss(in: topic)) }
        print("A broker that does not answer may still have a whole copy.")
        print("Copies that are damaged or come back later are deleted.")
        let count = Words.count(partitions.count, "partition")
        guard yes || Terminal.confirm("Give up all records of \(count)?") else {
            throw ToolFailure(.refused, "nothing was changed")
        }
        for partition in partitions {
            do {
                try await client.empty(partition, at: offsets[partition] ?? 0)
            } catch {
                Terminal.say("martlet topic: cannot recover '\(partition)'")
                throw error
            }
            try await Self.follow(partition, client)
        }
    }

    /// Where the partitions begin: no group may take new records for ones that it has read.
    private func firstOffsets(
        of partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [PartitionName: Int64] {
        var offsets: [PartitionName: Int64] = [:]
        for partition in partitions { offsets[partition] = firstOffset ?? 0 }
        // The groups cannot be asked while their own topic is lost, and do not read it.
        let areInternal = partitions.allSatisfy { TopicName($0.topic)?.isInternal == true }
        guard firstOffset == nil, !areInternal else { return offsets }
        let (groups, mayLackSome) = try await client.groupsAndGap()
        guard !mayLackSome else {
            throw ToolFailure(
                .refused,
                "not all consumer groups can be asked how far they have read",
                advice: """
                    Recover \(TopicName.consumerOffsets) first, or say with --first-offset where \
                    to begin.
                    """
            )
        }
        // What share groups had done was in the lost log.
        for group in groups where group.kind != .share {
            let committed = try await client.offsets(ofGroup: group.name)
            for partition in partitions {
                offsets[partition] = max(offsets[partition] ?? 0, committed[partition]?.offset ?? 0)
            }
        }
        return offsets
    }

    /// What the loss of a topic's partition means to its users.
    private static func loss(in topic: String) -> String {
        switch topic {
        case TopicName.consumerOffsets.text:
            """
            The groups that were kept there lose their offsets: consumers that start begin where \
            their auto.offset.reset says.
            """
        case TopicName.transactionState.text:
            """
            The transactional ids that were kept there are forgotten: restart their producers, and \
            end what they have left open with martlet txn abort.
            """
        default:
            """
            Topic '\(topic)' loses these records, the messages that waited there, and how far \
            share groups were. Consumers at other offsets go on where their auto.offset.reset says.
            Backups, mirrors and others that keep their own offsets skip new records up to where \
            they were, unless --first-offset is above that.
            """
        }
    }
}
