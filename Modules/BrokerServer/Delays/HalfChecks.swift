import DequeModule
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// The question whether a half message is to be delivered.
public struct HalfQuestion: Equatable, Sendable {
    /// The topic that holds it.
    public var topic: String
    /// The partition that holds it.
    public var partition: Int32
    /// The name that its producer has given it.
    public var name: String
    /// Which check this is, counted from 1.
    public var attempt: Int
}

/// What a check-back says of a half message.
public enum HalfAnswer: Equatable, Sendable {
    /// Consumers are to get it.
    case commit
    /// It is to be dropped.
    case rollback
    /// It has said neither, for this reason.
    case unknown(String)
}

/// Asks about a half message, on any thread, and calls back once within a limited time.
public typealias HalfCheck =
    @Sendable (HalfQuestion, _ completion: @escaping @Sendable (HalfAnswer) -> Void) -> Void

/// Asks about the half messages of a partition that wait too long, and decides them in the end.
///
/// Checks are counted by the leader alone: the next one begins with the first again.
/// - Thread: the shard's event loop.
final class HalfChecks {
    private struct Waiting {
        let name: String
        /// Tells the half messages of a name from later ones of the same name.
        let first: UInt64
        /// When they were prepared, or last asked about; Unix milliseconds.
        var since: Int64
        var attempts = 0
        /// The newest of them at the last question: the answer says nothing of later ones.
        var last: UInt64 = 0
    }

    private unowned let leader: DelayLeader
    /// Those that were never asked about, and the others; each in the order of `since`.
    private var queues: [Deque<Waiting>] = [[], []]
    private var isWaitingForRoom = false
    private var isWaitingForTurn = false

    /// The most that are looked at before other partitions go on.
    private static let turnMax = 500

    init(_ leader: DelayLeader) { self.leader = leader }

    private var service: DelayService { leader.service }

    /// Makes the queues from what is held.
    func reload() {
        let all = leader.held.halves.map { Waiting(name: $0, first: $1.first, since: $1.since) }
        queues = [Deque(all.sorted { $0.first < $1.first }), []]
    }

    /// Learns of half messages with a new name.
    func expect(_ name: String) {
        guard let half = leader.held.halves[name] else { return }
        queues[0].append(Waiting(name: name, first: half.first, since: half.since))
        dropDecided()
    }

    /// Most are decided by their producers long before their first check.
    private func dropDecided() {
        guard queues[0].count + queues[1].count > 2 * leader.held.halves.count + 4_096 else {
            return
        }
        queues = queues.map { Deque($0.lazy.filter(isUndecided)) }
    }

    private func isUndecided(_ one: Waiting) -> Bool {
        leader.held.halves[one.name]?.first == one.first
    }

    /// Begins the checks that are due, as far as their check-back has room.
    func tick() {
        guard queues.contains(where: { !$0.isEmpty }),
            leader.partition.knowsSettings, !leader.awaitsTime
        else { return }
        dropDecided()
        let configs = leader.configs
        let now = service.now()
        let (check, end) = (configs.halfCheck, now - configs.halfCheckMs)
        // A time from a clock that was ahead would hold up all that stand behind it.
        for queue in queues.indices where queues[queue].first?.since ?? now > now {
            for place in queues[queue].indices where queues[queue][place].since > now {
                queues[queue][place].since = now
            }
        }
        for _ in 0..<Self.turnMax {
            let times = queues.map { $0.first?.since ?? .max }
            let place = times[0] <= times[1] ? 0 : 1
            guard times[place] <= end, var one = queues[place].first else { return }
            if let check, isUndecided(one), !service.mayAsk(check) { return waitForRoom(at: check) }
            guard service.checkBudget.hasRoom else { return waitForTurn() }
            service.checkBudget.spend(1)
            queues[place].removeFirst()
            // An empty queue would keep its memory.
            if queues[place].isEmpty { queues[place] = [] }
            guard isUndecided(one) else { continue }
            one.attempts += 1
            one.last = leader.held.halves[one.name]?.ids.max() ?? one.first
            ask(one, check)
        }
    }

    private func ask(_ one: Waiting, _ check: String?) {
        guard let check else { return take(.unknown("the topic names no check-back"), of: one) }
        let question = HalfQuestion(
            topic: leader.partition.topic,
            partition: leader.partition.id,
            name: one.name,
            attempt: one.attempts
        )
        service.ask(check, question) { [weak self] answer in self?.take(answer, of: one) }
    }

    private func waitForRoom(at check: String) {
        guard !isWaitingForRoom else { return }
        isWaitingForRoom = true
        service.waitForRoom(at: check) { [weak self] in
            self?.isWaitingForRoom = false
            self?.tick()
        }
    }

    private func waitForTurn() {
        guard !isWaitingForTurn else { return }
        isWaitingForTurn = true
        service.checkBudget.run { [weak self] in
            self?.isWaitingForTurn = false
            self?.tick()
        }
    }

    private func take(_ answer: HalfAnswer, of one: Waiting) {
        guard isUndecided(one) else { return }
        let (outcome, cause): (HalfOutcome, String)
        switch answer {
        case .commit: (outcome, cause) = (.commit, "its check-back has said so")
        case .rollback: (outcome, cause) = (.rollback, "its check-back has said so")
        case .unknown(let reason):
            let configs = leader.configs
            guard one.attempts >= configs.halfCheckMax,
                !leader.partition.produces.shard.doubtsSettings
            else { return waitAgain(one) }
            outcome = configs.halfOutcome
            cause = "\(one.attempts) checks have not decided it; at the last one \(reason)"
        }
        let partition = leader.partition
        let step = DelayNote.Step.decide(name: one.name, outcome, last: one.last)
        leader.propose(decisions: [step]) { [weak self, service] _, count in
            // Also without an error: those that were asked about may have been cancelled.
            if let self, isUndecided(one) { waitAgain(one) }
            guard count > 0 else { return }
            service.tellOfDecision(outcome, of: one.name, in: partition, because: cause)
        }
    }

    private func waitAgain(_ one: Waiting) {
        var one = one
        one.since = service.now()
        queues[1].append(one)
    }
}

extension Broker {
    /// Why a topic may not name this check-back; nil if it may.
    ///
    /// Each broker has a list of its own, and all are meant to be the same.
    func refusal(ofCheck name: String?) -> String? {
        let checks = options.delays.checks
        guard let name, !name.isEmpty, checks[name] == nil else { return nil }
        let known = checks.isEmpty ? "none" : checks.keys.sorted().joined(separator: ", ")
        return """
            \(TopicConfig.martletHalfCheck.name) must name one of the check_backs in the settings \
            file, not \(name.prefix(100)). Broker \(options.brokerID) has \(known).
            """
    }
}
