import DequeModule
import InterBroker
import KafkaProtocol
import Logging
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import Synchronization
import Systemd
import Telemetry

/// The settings of delayed messages and half messages.
public struct DelaySettings: Sendable {
    /// How many messages all replicas of a broker hold back at most; default 5,000,000.
    public var messagesMax = 5_000_000
    /// Who is asked about half messages, by the names that topics use.
    public var checks: [String: HalfCheck] = [:]

    /// The defaults.
    public init() {}
}

/// What the partitions of a shard share for the messages that they hold back: clock, limits,
/// check-backs, metrics and the journal.
///
/// - Thread: the shard's event loop.
final class DelayService {
    /// Bytes of messages that are in memory until they are written, as long as this object lives.
    final class Reservation {
        private let bytes: Int
        private let service: DelayService

        init(_ bytes: Int, _ service: DelayService) {
            (self.bytes, self.service) = (bytes, service)
            service.bytesUnderWay.wrappingAdd(bytes, ordering: .relaxed)
        }

        deinit { service.bytesUnderWay.wrappingSubtract(bytes, ordering: .relaxed) }
    }

    private enum Line: Hashable {
        case decision, decidedNothing, checkFailed, unread
    }

    let eventLoop: any EventLoop
    let metrics: DelayMetrics
    /// For the overdue half messages of all partitions.
    let checkBudget: TurnBudget
    /// For the due messages of all partitions.
    private let readBudget: TurnBudget
    /// The partitions that have held messages.
    var partitions: [RaftGroupID: Partition] = [:]
    /// Whether the broker is shutting down: no held message is written any more.
    private(set) var isStopped = false
    /// The cluster's time in Unix milliseconds; tests have their own.
    var now: () -> Int64
    private let settings: DelaySettings
    private let limits: SharedLimits
    private let logger: Logger
    /// Atomic, since a reader's thread may be the last one to let a reservation go.
    private let bytesUnderWay = Atomic(0)
    /// Those who wait to read a batch, in the order of their turns.
    private var readers: Deque<() -> Void> = []
    /// How many questions each check-back has not answered.
    private var asked: [String: Int] = [:]
    /// The partitions that wait for room at each check-back, in the order of their turns.
    private var turns: [String: Deque<() -> Void>] = [:]
    private var gauges: [GaugePart]
    private var lines = LineBudget<Line>()
    /// No line about waiting messages is written before this time.
    private var nextWaitingLine: [HeldMessage.Kind: Int64] = [:]

    private static let bytesUnderWayMax = 16 << 20
    /// Each message counts as at least this many bytes: a shorter one is no less work.
    private static let messageBytesMin = 256
    /// A batch is about as much work as so many of its messages.
    private static let batchSteps = 20
    /// How often waiting readers look for room; the end of a reservation wakes nobody.
    private static let roomPause = TimeAmount.milliseconds(4)
    private static let askedMax = 4

    init(_ shard: Shard) {
        eventLoop = shard.eventLoop
        now = { [weak shard] in shard?.clusterTime ?? 0 }
        metrics = DelayMetrics(shard.metrics.registry)
        checkBudget = TurnBudget(shard.nextTurn, stepsMax: 1_000)
        readBudget = TurnBudget(shard.nextTurn, stepsMax: 8_000)
        settings = shard.options.delays
        limits = shard.shared.limits
        logger = shard.logger
        gauges = metrics.held.map { GaugePart($0) }
    }

    /// Whether the broker holds as many messages as it may.
    var isFull: Bool { limits.heldMessages.load(ordering: .relaxed) >= settings.messagesMax }

    /// Counts messages that a replica holds more, or fewer.
    func count(_ change: Int) { limits.heldMessages.wrappingAdd(change, ordering: .relaxed) }

    /// Ends all timers, and lets the partitions go.
    func stop() {
        isStopped = true
        for partition in partitions.values { partition.delays?.leadershipChanged() }
        partitions = [:]
        readers = []
    }

    /// Whether a tick goes through the partitions: with many of them only every fifth one does.
    ///
    /// No delayed message is late by that, since timers are set a second ahead.
    static func looks(atTick ticks: UInt64, partitions count: Int) -> Bool {
        count <= 1_000 || ticks % 5 == 0
    }

    /// Does the regular work; called ten times a second.
    func tick(_ ticks: UInt64) {
        guard Self.looks(atTick: ticks, partitions: partitions.count) else { return }
        // Each partition is the first one in turn: those at the end may find no room.
        let all = partitions.sorted { $0.key < $1.key }.map(\.value)
        for place in all.indices {
            all[(place + Int(ticks % UInt64(all.count))) % all.count].delays?.tick(ticks)
        }
        guard ticks % 10 == 0 else { return }
        for kind in HeldMessage.Kind.allCases {
            let count = all.reduce(0) { $0 + ($1.delays?.leader?.held.count(kind) ?? 0) }
            gauges[Int(kind.rawValue)].set(count)
        }
    }
}

// MARK: Room for batches

extension DelayService {
    private var hasRoom: Bool {
        readBudget.hasRoom && bytesUnderWay.load(ordering: .relaxed) < Self.bytesUnderWayMax
    }

    /// Whether a batch may be read at once; nobody passes those who wait.
    var mayRead: Bool { readers.isEmpty && hasRoom }

    /// Takes room for a batch of messages with these lengths.
    func reserve(lengths: [Int]) -> Reservation {
        readBudget.spend(Self.batchSteps + lengths.count)
        return Reservation(lengths.reduce(0) { $0 + max($1, Self.messageBytesMin) }, self)
    }

    /// Calls back when one batch may be read, after all who have waited longer.
    func waitToRead(_ turn: @escaping () -> Void) {
        readers.append(turn)
        if readers.count == 1 { lookForRoomSoon() }
    }

    private func lookForRoomSoon() {
        let look: () -> Void = { [weak self] in
            guard let self else { return }
            while hasRoom, let turn = readers.popFirst() { turn() }
            if !readers.isEmpty { lookForRoomSoon() }
        }
        let bound = NIOLoopBound(look, eventLoop: eventLoop)
        eventLoop.scheduleTask(in: Self.roomPause) { bound.value() }
    }
}

// MARK: Check-backs

extension DelayService {
    /// Whether a check-back has room for another question; one that hangs holds up no other.
    func mayAsk(_ check: String) -> Bool { asked[check, default: 0] < Self.askedMax }

    /// Calls back when a check-back has room again, after all who have waited longer.
    func waitForRoom(at check: String, _ turn: @escaping () -> Void) {
        turns[check, default: []].append(turn)
    }

    /// Asks a check-back; the completion may be called before this returns.
    func ask(
        _ name: String,
        _ question: HalfQuestion,
        completion: @escaping (HalfAnswer) -> Void
    ) {
        guard let check = settings.checks[name] else {
            let answer = HalfAnswer.unknown("the broker's settings had no check-back \(name)")
            note(answer, of: name, question)
            return completion(answer)
        }
        asked[name, default: 0] += 1
        let take = { [self] (answer: HalfAnswer) in
            asked[name, default: 1] -= 1
            note(answer, of: name, question)
            completion(answer)
            // If the same partition went on, one with many questions would keep all others out.
            while mayAsk(name), let turn = turns[name]?.popFirst() { turn() }
        }
        let bound = NIOLoopBound(take, eventLoop: eventLoop)
        check(question) { [eventLoop] answer in eventLoop.execute { bound.value(answer) } }
    }

    private func note(_ answer: HalfAnswer, of check: String, _ question: HalfQuestion) {
        metrics.checked(answer)
        guard case .unknown(let reason) = answer, let unlogged = lines.take(.checkFailed) else {
            return
        }
        logger.info(
            """
            Check \(question.attempt) has not decided the half message \(question.name) of \
            \(question.topic)-\(question.partition): \(reason)\(BrokerLogLines.more(unlogged))
            """,
            metadata: [
                "MARTLET_TOPIC": "\(question.topic)", "MARTLET_PARTITION": "\(question.partition)",
            ]
        )
    }
}

// MARK: The journal

extension DelayService {
    private func fields(_ partition: Partition, _ id: MessageID? = nil) -> Logger.Metadata {
        var fields: Logger.Metadata = [
            "MARTLET_TOPIC": "\(partition.topic)", "MARTLET_PARTITION": "\(partition.id)",
        ]
        if let id { fields["message-id"] = "\(id)" }
        return fields
    }

    /// Tells what the broker has done with a half message that its producer has left undecided.
    func tellOfDecision(
        _ outcome: HalfOutcome,
        of name: String,
        in partition: Partition,
        because cause: String
    ) {
        guard let unlogged = lines.take(.decision) else { return }
        let words =
            switch outcome {
            case .commit: "is committed"
            case .rollback: "is rolled back"
            case .deadLetter: "becomes a dead letter"
            }
        logger.notice(
            """
            The half message \(name) of \(partition.topic)-\(partition.id) \(words): \
            \(cause)\(BrokerLogLines.more(unlogged))
            """,
            metadata: fields(partition, .halfMessageDecided)
        )
    }

    /// Tells of a decision that has found no half message.
    func decidedNothing(_ name: String, in partition: Partition) {
        metrics.decidedNothing.add()
        guard let unlogged = lines.take(.decidedNothing) else { return }
        logger.info(
            """
            \(partition.topic)-\(partition.id) has no half message \(name) to decide: it was \
            decided before, or lies in another partition\(BrokerLogLines.more(unlogged))
            """,
            metadata: fields(partition)
        )
    }

    /// Tells, once a minute, that messages are due and cannot be written.
    func tellOfWaiting(_ kind: HeldMessage.Kind, in leader: DelayLeader, _ error: KafkaError) {
        guard now() >= nextWaitingLine[kind] ?? 0 else { return }
        nextWaitingLine[kind] = now() + 60_000
        let place = "\(leader.partition.topic)-\(leader.partition.id)"
        let isShort = leader.partition.replica?.takesOwnRecords == false
        let cause =
            leader.configs.deadLetterTopic.map {
                isShort ? "the disk here is full" : "\($0) cannot be written to: \(error)"
            }
            ?? "the topic has no \(TopicConfig.martletDeadLetterTopic.name)"
        let count = leader.held.count(.dead)
        let letters = count == 1 ? "1 dead letter waits" : "\(count) dead letters wait"
        let text =
            kind == .dead
            ? "\(letters) in \(place): \(cause)"
            : "Delayed messages of \(place) are due and cannot be written: \(error)"
        logger.warning("\(text)", metadata: fields(leader.partition, .messagesWait))
    }

    /// Tells of messages that are due and cannot be read.
    func tellOfUnread(_ count: Int, lost: Int, in partition: Partition, _ error: RaftLogError) {
        // A loss is always logged, even if the budget for such lines is used up.
        guard let unlogged = lines.take(.unread) ?? (lost > 0 ? 0 : nil) else { return }
        let place = "\(partition.topic)-\(partition.id)"
        let which: String =
            count == 1 ? "1 message of \(place) is" : "\(count) messages of \(place) are"
        var fate: String = count == 1 ? "it waits" : "they wait"
        if lost > 0 {
            let some: String = lost == 1 ? "1 of them is" : "\(lost) of them are"
            fate = "\(count == 1 ? "it is" : some) lost: there is no other copy"
        }
        logger.error(
            "\(which) due and cannot be read: \(error); \(fate)\(BrokerLogLines.more(unlogged))",
            metadata: fields(partition, lost > 0 ? .entryLost : .messagesWait)
        )
    }

    func tellOfRemoved(_ count: Int, in partition: Partition) {
        logger.error(
            """
            \(count) waiting messages of \(partition.topic)-\(partition.id) are given up: their \
            segments were removed, and this only copy has lost what became of them
            """,
            metadata: fields(partition, .entryLost)
        )
    }
}

/// The metrics of held messages, made once.
struct DelayMetrics {
    /// By the number of their kind.
    let held: [GaugeMetric]
    let deadLetters: CounterMetric
    let cancelled: CounterMetric
    let lost: CounterMetric
    let decidedNothing: CounterMetric
    private let deliveries: CounterMetric
    private let lateness: HistogramMetric
    private let outcomes: [HalfOutcome: CounterMetric]
    private let answers: [CounterMetric]

    init(_ registry: MetricsRegistry) {
        held = HeldMessage.Kind.allCases.map {
            registry.gauge(.delayedMessages, ["state": "\($0)"])
        }
        deliveries = registry.counter(.delayedMessagesEnded, ["result": "delivered"])
        deadLetters = registry.counter(.delayedMessagesEnded, ["result": "dead-letter"])
        cancelled = registry.counter(.delayedMessagesEnded, ["result": "cancelled"])
        lost = registry.counter(.delayedMessagesEnded, ["result": "lost"])
        lateness = registry.histogram(.delayLateness)
        decidedNothing = registry.counter(.halfMessages, ["outcome": "not-found"])
        outcomes = Dictionary(
            uniqueKeysWithValues: HalfOutcome.allCases.map {
                ($0, registry.counter(.halfMessages, ["outcome": $0.rawValue]))
            }
        )
        answers = ["commit", "rollback", "unknown"].map {
            registry.counter(.halfChecks, ["answer": $0])
        }
    }

    /// Counts a batch of messages; `late` is for its oldest one, in milliseconds.
    func delivered(_ count: Int, late: Int64) {
        deliveries.add(count)
        lateness.observe(.milliseconds(max(0, late)))
    }

    func decided(_ outcome: HalfOutcome, _ count: Int) { outcomes[outcome]?.add(count) }

    func checked(_ answer: HalfAnswer) {
        answers[answer == .commit ? 0 : answer == .rollback ? 1 : 2].add()
    }
}
