import Logging
import Model
import NIOCore
import RaftLog
import Systemd

/// A transaction that is open for longer than any may be: readers of committed records wait for it.
struct HangingTransaction: Equatable, Sendable {
    let topic: String
    let partition: Int32
    let transaction: OpenTransaction
    /// Its producer's `transactional.id`; nil if it has begun under another leader.
    let transactionalID: String?
    /// For how long the partition's leader knows it.
    let age: TimeAmount
}

/// Finds transactions that nobody ends.
///
/// Coordinators abort what takes too long. One that stays open all the same is known to none of
/// them, or its marker does not get here.
///
/// - Invariant: time is passed in. What a leader has not seen itself does not count, since
///   producers may set any time stamp: a new leader begins anew.
struct TransactionWatch {
    private struct Sight {
        let producerID: Int64
        let offset: Offset
        let since: NIODeadline
        var isTold = false
    }

    /// The transaction that holds up each partition.
    private var sights: [RaftGroupID: Sight] = [:]

    /// The ids of the producers that have begun transactions here of late.
    private var names: [Int64: String] = [:]
    private static let namesMax = 10_000
    /// Clients choose them; longer ones are not worth their memory.
    private static let nameBytesMax = 250

    /// Notes who begins a transaction: the log knows only the producer's number.
    mutating func note(_ transactionalID: String, of producer: Int64) {
        guard transactionalID.utf8.count <= Self.nameBytesMax else { return }
        if names.count >= Self.namesMax {
            let kept = Set(sights.values.map(\.producerID))
            names = names.filter { kept.contains($0.key) }
            guard names.count < Self.namesMax else { return }
        }
        names[producer] = transactionalID
    }

    /// The id of a producer, if it is known.
    func transactionalID(of producer: Int64) -> String? { names[producer] }

    /// What one look has found.
    struct Findings {
        /// The age of each transaction that is open for too long.
        var hanging: [RaftGroupID: TimeAmount] = [:]
        /// Those among them that were not found before.
        var new: Set<RaftGroupID> = []
        /// Where such a transaction has ended, or is another leader's matter now.
        var over: [RaftGroupID] = []
    }

    /// Looks at the oldest open transaction of each partition that is led here.
    ///
    /// - Parameter limit: how long a transaction may be open.
    mutating func look(
        at oldest: [RaftGroupID: OpenTransaction],
        now: NIODeadline,
        limit: TimeAmount
    ) -> Findings {
        var findings = Findings()
        for (group, sight) in sights {
            let transaction = oldest[group]
            if transaction?.producerID == sight.producerID, transaction?.firstOffset == sight.offset
            {
                continue
            }
            if sight.isTold { findings.over.append(group) }
            sights[group] = nil
        }
        for (group, transaction) in oldest {
            let sight = sights[
                group,
                default: Sight(
                    producerID: transaction.producerID,
                    offset: transaction.firstOffset,
                    since: now
                )
            ]
            sights[group] = sight
            guard now - sight.since > limit else { continue }
            findings.hanging[group] = now - sight.since
            if !sight.isTold { findings.new.insert(group) }
            sights[group]?.isTold = true
        }
        return findings
    }
}

extension Shard {
    /// The transactions that nobody ends, in partitions that are led here; told of in the log once.
    func hangingTransactions(now: NIODeadline = .now()) -> [HangingTransaction] {
        var oldest: [RaftGroupID: OpenTransaction] = [:]
        for partition in table.all
        where partition.isConfirmedLeader && partition.lastStableOffset < partition.highWatermark {
            oldest[partition.identity.group] = partition.openTransactions.first
        }
        // The coordinator looks at them now and then, and its markers need a while.
        let limit = options.transactions.timeoutMax + .minutes(1)
        let findings = transactionWatch.look(at: oldest, now: now, limit: limit)
        for group in findings.over {
            guard let partition = table.partition(of: group) else { continue }
            BrokerLogLines.transactionEnded(in: partition, logger)
        }
        return findings.hanging.sorted { $0.key < $1.key }.compactMap { group, age in
            guard let partition = table.partition(of: group), let transaction = oldest[group] else {
                return nil
            }
            let found = HangingTransaction(
                topic: partition.topic,
                partition: partition.id,
                transaction: transaction,
                transactionalID: transactionWatch.transactionalID(of: transaction.producerID),
                age: age
            )
            if findings.new.contains(group) { BrokerLogLines.transactionHangs(found, logger) }
            return found
        }
    }
}

extension BrokerLogLines {
    static func transactionHangs(_ found: HangingTransaction, _ logger: Logger) {
        let minutes = found.age.nanoseconds / 60_000_000_000
        let name = found.transactionalID.map { " with the transactional.id \(quoted($0))" } ?? ""
        logger.warning(
            """
            Readers of committed records of \(found.topic)-\(found.partition) wait at offset \
            \(found.transaction.firstOffset) for \(minutes) min: nobody ends the transaction of \
            producer \(found.transaction.producerID)\(name)
            """,
            metadata: [
                "MARTLET_TOPIC": "\(found.topic)", "MARTLET_PARTITION": "\(found.partition)",
                "message-id": "\(MessageID.transactionHangs)",
            ]
        )
    }

    static func transactionEnded(in partition: Partition, _ logger: Logger) {
        logger.notice(
            """
            Readers of committed records of \(partition.topic)-\(partition.id) go on: the \
            transaction that was open for too long has ended, or another broker leads
            """,
            metadata: [
                "MARTLET_TOPIC": "\(partition.topic)", "MARTLET_PARTITION": "\(partition.id)",
                "message-id": "\(MessageID.transactionEnded)",
            ]
        )
    }
}
