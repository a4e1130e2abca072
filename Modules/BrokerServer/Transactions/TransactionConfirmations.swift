import KafkaProtocol
import Model
import NIOCore

/// Producers whose next transaction the coordinator is being asked about, and what waits for that.
///
/// All that a producer sends meanwhile waits behind its first batch, or its batches would change
/// places. An answer that was given before the producer's last marker was written says nothing: the
/// transaction that it confirms may be over.
///
/// - Invariant: what waits is called once, in the order in which it came.
struct TransactionConfirmations {
    /// What a coordinator is asked.
    struct Question: Equatable {
        var transactionalID: String
        let producerID: Int64
        let epoch: Int16
        /// Whether the coordinator is to add the partition, or only say if it has been added.
        let addsPartition: Bool
        /// The user whose share the transaction uses; nil where users are not told apart.
        var user: Principal?
    }

    typealias Waiting = (epoch: Int16, enter: (KafkaError) -> Void)

    private struct Pending {
        var question: Question
        /// The number of the newest question; answers to older ones are ignored.
        var number: UInt64
        var asked: NIODeadline
        /// Whether a marker has come since the question, so that a yes proves nothing.
        var isVoid = false
        /// Whether the producer has no transaction open here.
        var begins: Bool
        var waiting: [Waiting]
    }

    /// An idempotent producer has at most five requests under way, and may have sent them again.
    private static let waitingMax = 20
    /// After this time the coordinator is asked again; by then every call has failed.
    private static let patience = TimeAmount.seconds(60)
    /// A longer id is not kept in each partition: the coordinator is asked for every batch.
    private static let keptIDBytesMax = 512

    private var pending: [Int64: Pending] = [:]
    private var lastNumber: UInt64 = 0
    /// What each producer was confirmed for, until its marker comes.
    private var confirmed: [Int64: Question] = [:]
    /// How many of the questions in both tables each user has asked.
    private var counts: [Principal: Int] = [:]
    /// How many producers wait that have no transaction open here.
    private(set) var beginning = 0

    /// How many transactions of a user wait, or were confirmed by this leader and have not ended.
    func count(of user: Principal) -> Int { counts[user] ?? 0 }

    /// Whether something of a producer waits.
    func contains(_ producerID: Int64) -> Bool {
        !pending.isEmpty && pending[producerID] != nil
    }

    /// Whose transaction a producer was confirmed for by this leader; nil if that is not known.
    func transactionalID(of producerID: Int64) -> String? {
        guard let id = confirmed[producerID]?.transactionalID, !id.isEmpty else { return nil }
        return id
    }

    /// For which user a producer was confirmed by this leader; nil if for none.
    func user(of producerID: Int64) -> Principal? { confirmed[producerID]?.user }

    /// What became of something that is to wait.
    enum Wait: Equatable {
        /// It waits, and this must be asked now.
        case asks(Question, number: UInt64)
        /// It waits for an answer that is on its way.
        case waits
        /// It does not: too much waits already, or the answer will be about another transaction.
        case refused
    }

    /// Lets something wait for an answer.
    ///
    /// - Parameter isOpen: whether the producer has a transaction open here.
    mutating func wait(
        for question: Question,
        isOpen: Bool = false,
        at now: NIODeadline = .now(),
        _ enter: @escaping (KafkaError) -> Void
    ) -> Wait {
        guard var known = pending.removeValue(forKey: question.producerID) else {
            pending[question.producerID] = Pending(
                question: question,
                number: nextNumber(),
                asked: now,
                begins: !isOpen,
                waiting: [(question.epoch, enter)]
            )
            if !isOpen { beginning += 1 }
            count(question, 1)
            return .asks(question, number: lastNumber)
        }
        defer { pending[question.producerID] = known }
        // A batch without a transaction names none, and only keeps its place.
        let id = question.transactionalID
        guard known.waiting.count < Self.waitingMax,
            id.isEmpty || id == known.question.transactionalID
        else { return .refused }
        known.waiting.append((question.epoch, enter))
        guard now > known.asked + Self.patience else { return .waits }
        (known.number, known.asked, known.isVoid) = (nextNumber(), now, false)
        return .asks(known.question, number: known.number)
    }

    /// A marker of the producer is on its way into the log.
    mutating func void(_ producerID: Int64) {
        count(confirmed.removeValue(forKey: producerID), -1)
        guard contains(producerID) else { return }
        if pending[producerID]?.begins == false { beginning += 1 }
        pending[producerID]?.begins = true
        pending[producerID]?.isVoid = true
    }

    /// What an answer means.
    enum Answer {
        /// Nothing: another question has taken the place of this one.
        case stale
        /// A marker has come since the question: it has to be asked again.
        case askAgain(Question, number: UInt64)
        /// All these have waited for it.
        case settled(Question, [Waiting])
    }

    /// Takes an answer to the question with a number.
    mutating func answer(
        _ error: KafkaError,
        of producerID: Int64,
        _ number: UInt64,
        at now: NIODeadline = .now()
    ) -> Answer {
        guard let known = pending[producerID], known.number == number else { return .stale }
        guard error == .none, known.isVoid else {
            pending[producerID] = nil
            if known.begins { beginning -= 1 }
            if error == .none {
                var kept = known.question
                if kept.transactionalID.utf8.count > Self.keptIDBytesMax {
                    kept.transactionalID = ""
                }
                count(confirmed.updateValue(kept, forKey: producerID), -1)
            } else {
                count(known.question, -1)
            }
            return .settled(known.question, known.waiting)
        }
        let next = nextNumber()
        pending[producerID]?.number = next
        pending[producerID]?.asked = now
        pending[producerID]?.isVoid = false
        return .askAgain(known.question, number: next)
    }

    /// Forgets all confirmations, and returns the waiting batches for the caller to refuse.
    mutating func takeAll() -> [Waiting] {
        (confirmed, counts, beginning) = ([:], [:], 0)
        guard !pending.isEmpty else { return [] }
        defer { pending = [:] }
        return pending.values.flatMap(\.waiting)
    }

    private mutating func count(_ question: Question?, _ change: Int) {
        guard let user = question?.user else { return }
        let sum = count(of: user) + change
        counts[user] = sum > 0 ? sum : nil
    }

    private mutating func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }
}
