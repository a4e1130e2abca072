import KafkaProtocol
import Model
import NIOCore

/// Producers whose next transaction the coordinator is being asked about, and what waits for that.
///
/// All that a producer sends meanwhile waits behind its first batch, or its batches would change
/// places. An answer that was given before the producer's last marker was written says nothing: the
/// transaction that it confirms may be over.
///
/// Any client can name any producer. So each transactional id has a question of its own: with one
/// for the producer, a stranger could keep the owner out by asking all the time.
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
        /// For a commit of offsets, the user whose share the transaction uses; nil for a produce.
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
        var waiting: [Waiting]
    }

    /// An idempotent producer has at most five requests under way, and may have sent them again.
    private static let waitingMax = 20
    /// How many questions of produces may wait beside the first one of each producer.
    static let furtherIDsMax = 1_000
    /// After this time the coordinator is asked again; by then every call has failed.
    private static let patience = TimeAmount.seconds(60)
    /// A longer id is not kept, to save memory: the coordinator is then asked about every batch.
    private static let keptIDBytesMax = 512

    /// By producer and transactional id; no inner table is empty.
    private var pending: [Int64: [NameKey: Pending]] = [:]
    /// How many questions `pending` has.
    private var pendingCount = 0
    private var lastNumber: UInt64 = 0
    /// What each producer was confirmed for, until its marker comes.
    private var confirmed: [Int64: Question] = [:]
    /// How many of the questions in both tables each user has asked.
    private var counts: [Principal: Int] = [:]
    /// The producers that wait and have no transaction open here.
    private var beginners: Set<Int64> = []

    /// How many producers wait that have no transaction open here.
    var beginning: Int { beginners.count }

    /// How many transactions of a user wait, or were confirmed by this leader and have not ended.
    func count(of user: Principal) -> Int { counts[user] ?? 0 }

    /// Whether something of a producer waits under a transactional id; under any if that is empty.
    func contains(_ producerID: Int64, as id: @autoclosure () -> String) -> Bool {
        guard !pending.isEmpty, let all = pending[producerID] else { return false }
        let name = NameKey(text: id())
        return name.text.isEmpty || all[name] != nil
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
        /// It does not: too much waits already.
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
        var name = NameKey(text: question.transactionalID)
        // A batch outside of transactions has no id: it only waits behind its producer's others.
        if name.text.isEmpty, let other = pending[question.producerID]?.keys.first { name = other }
        guard var known = pending[question.producerID]?.removeValue(forKey: name) else {
            guard !isOneTooMany(question) else { return .refused }
            pendingCount += 1
            let number = nextNumber()
            pending[question.producerID, default: [:]][name] = Pending(
                question: question,
                number: number,
                asked: now,
                waiting: [(question.epoch, enter)]
            )
            if !isOpen { beginners.insert(question.producerID) }
            count(question, 1)
            return .asks(question, number: number)
        }
        defer { pending[question.producerID]?[name] = known }
        guard known.waiting.count < Self.waitingMax else { return .refused }
        known.waiting.append((question.epoch, enter))
        guard now > known.asked + Self.patience else { return .waits }
        (known.number, known.asked, known.isVoid) = (nextNumber(), now, false)
        return .asks(known.question, number: known.number)
    }

    /// A marker of the producer is on its way into the log.
    mutating func void(_ producerID: Int64) {
        count(confirmed.removeValue(forKey: producerID), -1)
        confirmed.shrinkIfSparse()
        guard let names = pending[producerID]?.keys else { return }
        beginners.insert(producerID)
        for name in names { pending[producerID]?[name]?.isVoid = true }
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
        to question: Question,
        _ number: UInt64,
        at now: NIODeadline = .now()
    ) -> Answer {
        let (producerID, name) = (question.producerID, NameKey(text: question.transactionalID))
        guard let known = pending[producerID]?[name], known.number == number else { return .stale }
        guard error == .none, known.isVoid else {
            pending[producerID]?[name] = nil
            pendingCount -= 1
            pending[producerID]?.shrinkIfSparse()
            if pending[producerID]?.isEmpty == true { pending[producerID] = nil }
            if error == .none || pending[producerID] == nil { beginners.remove(producerID) }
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
        pending[producerID]?[name]?.number = next
        pending[producerID]?[name]?.asked = now
        pending[producerID]?[name]?.isVoid = false
        return .askAgain(known.question, number: next)
    }

    /// Forgets all confirmations, and returns the waiting batches for the caller to refuse.
    mutating func takeAll() -> [Waiting] {
        (confirmed, counts, beginners, pendingCount) = ([:], [:], [], 0)
        guard !pending.isEmpty else { return [] }
        defer { pending = [:] }
        return pending.values.flatMap { $0.values.flatMap(\.waiting) }
    }

    /// Whether a produce names a further id for a producer while too many such ids wait.
    ///
    /// The limit of open transactions counts producers, and so misses these. Commits of offsets
    /// are spared: all users share their partition, and `PipelineDepth` limits them.
    private func isOneTooMany(_ question: Question) -> Bool {
        question.user == nil && pending[question.producerID] != nil
            && pendingCount - pending.count >= Self.furtherIDsMax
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
