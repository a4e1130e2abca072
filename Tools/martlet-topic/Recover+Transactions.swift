import KafkaClient
import Model
import ToolSupport

// After a recovery, a partition and a coordinator may disagree about a transaction.
extension Recover {
    /// Warns of a transaction that has begun before the best copy's end: its marker may be lost.
    static func tellOfTransactions(
        in partition: PartitionName,
        before end: Int64?,
        _ client: ClusterClient
    ) async {
        // The first question waits until the new leader answers.
        guard let end, let latest = try? await client.offsets(of: [partition], at: .latest),
            let stable = await client.lastStableOffsets(of: [partition])[partition],
            stable < min(end, latest[partition] ?? 0)
        else { return }
        let place = "\(partition.topic)/\(partition.partition)"
        Terminal.say(
            """
            martlet topic: warning: a transaction is open in \(partition) from offset \(stable) \
            on. If its end is lost, committed readers wait, and its producer's next transaction \
            decides it. Look before producers go on: martlet txn describe \
            \(ShellWord.partitionOption(place))
            """
        )
    }

    /// Whether coordinators keep their transactions in a partition.
    static func keepsTransactions(_ partition: PartitionName) -> Bool {
        partition.topic == TopicName.transactionState.text
    }

    /// What it means that a coordinator goes on from an older state.
    static let forgottenTransactions = """
        Coordinators may forget their latest transactions. Stop the transactional producers \
        first: their next commit may take in records that were never committed, or have no effect.
        Before they start again, end what stays open with martlet txn abort. A commit that was \
        under way is repeated, and may take in later records even of a stopped producer.
        """

    /// Names all partitions with an open transaction: a coordinator may have forgotten any of them.
    static func tellOfAllTransactions(_ client: ClusterClient) async {
        let topics = try? await client.describe(topics: nil).topics
        let partitions = (topics ?? []).flatMap { topic in
            topic.partitions.map { PartitionName(topic.name, $0.id) }
        }.filter { !keepsTransactions($0) }
        // The ends come first, so that new records do not look like an open transaction.
        let ends = try? await client.offsets(of: partitions, at: .latest)
        let stables = await client.lastStableOffsets(of: partitions)
        var areAllAsked = topics != nil
        for partition in partitions {
            guard let end = ends?[partition], let stable = stables[partition] else {
                areAllAsked = false
                continue
            }
            guard stable < end else { continue }
            let place = ShellWord.partitionOption("\(partition.topic)/\(partition.partition)")
            Terminal.say(
                """
                martlet topic: warning: its coordinator may have forgotten the transaction at \
                offset \(stable) of \(partition): martlet txn describe \(place)
                """
            )
        }
        guard !areAllAsked else { return }
        Terminal.say("martlet topic: warning: not all partitions can be asked for transactions")
    }
}
