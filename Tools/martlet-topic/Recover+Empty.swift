import KafkaClient
import Model
import ToolSupport

// Partitions of which no copy is left.
extension Recover {
    /// Shows what would be lost, asks, and lets the partitions begin again without records.
    func beginAgain(_ partitions: [PartitionName], _ client: ClusterClient) async throws {
        let copies = try await Self.show(partitions, client)
        for partition in partitions where copies[partition, default: []].bestEnd != nil {
            throw ToolFailure(
                .refused,
                "a copy of \(partition) is left; nothing was changed",
                advice: "If the partition has no leader, run the command without --empty."
            )
        }
        let commits = try await highestCommits(of: partitions, client)
        let offsets = commits.mapValues(\.offset)
        for partition in partitions {
            let offset = offsets[partition] ?? firstOffset ?? 0
            let reason = commits[partition].map { ", which group '\($0.group)' has committed" }
            print(printable("\(partition) would begin again at offset \(offset)\(reason ?? "")"))
        }
        for topic in Set(partitions.map(\.topic)).sorted() {
            print(AdvisedCommands.naming(in: Self.loss(in: topic)))
        }
        print(
            "A broker that is away, or a disk that is not mounted, may still have a whole copy."
        )
        print("Copies that are damaged or come back later are deleted.")
        let count = Words.count(partitions.count, "partition")
        guard yes || Terminal.confirm("Give up all records of \(count)?") else {
            throw ToolFailure(.refused, "nothing was changed")
        }
        if !yes { try await Self.requireSame(copies, of: partitions, client) }
        for partition in partitions {
            do {
                try await client.empty(partition, at: offsets[partition] ?? firstOffset ?? 0)
            } catch {
                Terminal.say("martlet topic: cannot recover '\(partition)'")
                throw error
            }
            try await Self.follow(partition, client)
        }
        guard partitions.contains(where: Self.keepsTransactions) else { return }
        await Self.tellOfAllTransactions(client)
    }

    /// The highest offset that is believed of a group: a million records a second for nine years.
    ///
    /// Brokers take any number that a consumer commits.
    private static let committedMax: Int64 = 1 << 48

    /// Where the partitions begin: no group may take new records for ones that it has read.
    ///
    /// Empty if the command line says where.
    private func highestCommits(
        of partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [PartitionName: (offset: Int64, group: String)] {
        // The groups cannot be asked while their own topic is lost, and do not read it.
        let areInternal = partitions.allSatisfy(Self.isInternal)
        guard firstOffset == nil, !areInternal else { return [:] }
        let (groups, mayLackSome) = try await client.groupsAndGap()
        guard !mayLackSome else {
            throw ToolFailure(
                .refused,
                "not all consumer groups can be asked how far they have read",
                advice: """
                    If \(TopicName.consumerOffsets) has lost partitions, recover it first. Or say \
                    with --first-offset where to begin.
                    """
            )
        }
        var highest: [PartitionName: (offset: Int64, group: String)] = [:]
        // What share groups had done was in the lost log.
        for group in groups where group.kind != .share {
            let committed = try await client.offsets(ofGroup: group.name)
            for partition in partitions {
                let offset = committed[partition]?.offset ?? 0
                guard offset <= Self.committedMax else {
                    throw ToolFailure(
                        .refused,
                        """
                        group '\(printable(group.name))' has committed offset \(offset) for \
                        \(partition), which is hard to believe; nothing was changed
                        """,
                        advice: "Say with --first-offset where to begin."
                    )
                }
                if offset > highest[partition]?.offset ?? 0 {
                    highest[partition] = (offset, group.name)
                }
            }
        }
        return highest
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
            Readers that keep their own offsets may skip new records up to where they were, unless \
            --first-offset is above that. Backups and mirrors notice it if they have run with a \
            release after 0.10.0 before the loss: a mirror goes on, a backup needs a new folder.
            """
        }
    }
}
