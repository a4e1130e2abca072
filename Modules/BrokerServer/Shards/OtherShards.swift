import Model
import NIOCore
import RaftLog

/// What one shard has for another one.
enum ShardMessage: Sendable {
    /// Something to be done on its event loop.
    case work(@Sendable (Broker) -> Void)
    /// A batch for one of its partitions.
    case produce(ForwardedProduce)
    /// What became of a batch that it has sent on.
    case produced(ForwardedProduce.Outcome)
}

/// The way from a shard to the others of its broker.
///
/// What a turn of the event loop has for another shard leaves as one batch at the turn's end, in
/// its order. Nothing is refused here: `ShardBacklog` holds new requests back while too much waits.
///
/// A broker with one shard has none of this.
/// - Thread: the shard's event loop.
final class OtherShards {
    private let eventLoop: any EventLoop
    fileprivate let backlog: ShardBacklog
    /// Which shard a group belongs to.
    private(set) var map = ShardMap.single
    /// Which shard this is, counted from 0; the first one hears the controllers.
    private(set) var number = 0
    /// Whether there are no others, or none any more.
    private(set) var areNone = true
    /// All shards, this one included.
    private(set) var brokers: [NIOLoopBound<Broker>] = []
    private var waiting: [[ShardMessage]] = []
    private var isHandOverScheduled = false

    init(eventLoop: any EventLoop, backlog: ShardBacklog) {
        self.eventLoop = eventLoop
        self.backlog = backlog
    }

    /// Learns of the others, before the first group starts.
    func join(_ brokers: [NIOLoopBound<Broker>], _ map: ShardMap, as number: Int) {
        precondition(brokers.count == map.count, "\(brokers.count) brokers for \(map)")
        guard brokers.count > 1 else { return }
        (self.brokers, self.map, self.number) = (brokers, map, number)
        waiting = Array(repeating: [], count: brokers.count)
        areNone = false
    }

    /// Says and hears nothing any more.
    func leave() {
        areNone = true
        for dropped in waiting { backlog.add(steps: -(dropped.count / ShardBacklog.stepCount)) }
        (brokers, waiting) = ([], [])
        (map, number) = (.single, 0)
    }

    /// Sends something to a shard at the end of this turn; after `leave` it is lost.
    func send(_ message: ShardMessage, to shard: Int) {
        guard shard < waiting.count else { return }
        waiting[shard].append(message)
        if waiting[shard].count.isMultiple(of: ShardBacklog.stepCount) { backlog.add(steps: 1) }
        guard !isHandOverScheduled else { return }
        isHandOverScheduled = true
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.handOver() }
    }

    /// Has something done on the event loops of all others.
    func tellAll(_ work: @escaping @Sendable (Broker) -> Void) {
        for shard in waiting.indices where shard != number { send(.work(work), to: shard) }
    }

    private func handOver() {
        isHandOverScheduled = false
        for shard in waiting.indices where !waiting[shard].isEmpty {
            let (messages, broker) = (waiting[shard], brokers[shard])
            waiting[shard] = []
            broker.eventLoop.execute { broker.value.take(messages) }
        }
    }
}

// MARK: What a broker asks of its shards

extension Broker {
    /// The way to the other shards.
    var others: OtherShards { shard.others }

    /// Does what another shard has sent, in the order of arrival.
    ///
    /// Other shards can send faster than this one works, so some of it may wait for later turns.
    func take(_ messages: [ShardMessage]) {
        // Most messages take too little time to read the clock for each.
        let stepCount = ShardBacklog.stepCount
        for start in stride(from: 0, to: messages.count, by: stepCount) {
            shard.messageBudget.runTimed { [self] in
                for message in messages[start...].prefix(stepCount) { handle(message) }
                if start + stepCount <= messages.count { others.backlog.add(steps: -1) }
            }
        }
    }

    private func handle(_ message: ShardMessage) {
        switch message {
        case .work(let work): work(self)
        case .produce(let produce): ProduceHandler.take(produce, self)
        case .produced(let outcome): shard.produces.end(outcome)
        }
    }

    /// Has something done where a group lives: at once if that is here.
    func tell(_ group: RaftGroupID, _ work: @escaping @Sendable (Broker) -> Void) {
        let shard = others.map.shard(of: group)
        if shard == others.number { work(self) } else { others.send(.work(work), to: shard) }
    }

    /// Asks a shard, and takes the answer here: at once where both are this one.
    ///
    /// - Parameters:
    ///   - question: called on that shard's event loop with what takes the answer, which it calls
    ///     there, once.
    ///   - then: called on this event loop.
    func ask<Answer: Sendable>(
        _ shard: Int,
        _ question: @escaping @Sendable (Broker, @escaping (Answer) -> Void) -> Void,
        then: @escaping (Answer) -> Void
    ) {
        let own = others.number
        guard shard != own else { return question(self, then) }
        let bound = NIOLoopBound(then, eventLoop: eventLoop)
        let work = { @Sendable (broker: Broker) in
            question(broker) { answer in
                broker.others.send(.work { _ in bound.value(answer) }, to: own)
            }
        }
        others.send(.work(work), to: shard)
    }

    /// Asks every shard, and takes the answers here, in the order of the shards.
    func askAll<Answer: Sendable>(
        _ question: @escaping @Sendable (Broker, @escaping (Answer) -> Void) -> Void,
        then: @escaping ([Answer]) -> Void
    ) {
        guard !others.areNone else { return question(self) { then([$0]) } }
        var answers: [Answer?] = Array(repeating: nil, count: others.map.count)
        var missing = answers.count
        for shard in answers.indices {
            ask(shard, question) { answer in
                answers[shard] = answer
                missing -= 1
                if missing == 0 { then(answers.compactMap(\.self)) }
            }
        }
    }

    /// Asks the shard of a partition, and takes the answer here.
    ///
    /// - Parameters:
    ///   - topic: what `hostedTopic` says of it.
    ///   - question: gets nil for a partition that this broker does not host.
    func ask<Answer: Sendable>(
        _ name: String,
        _ number: Int32,
        in topic: HostedTopic?,
        _ question: @escaping @Sendable (Broker, Partition?, @escaping (Answer) -> Void) -> Void,
        then: @escaping (Answer) -> Void
    ) {
        let partition = topic?.partition(number)
        guard let group = groupElsewhere(name, number, besides: partition) else {
            return question(self, partition, then)
        }
        ask(
            others.map.shard(of: group),
            { broker, answer in question(broker, broker.shard.table.partition(of: group), answer) },
            then: then
        )
    }

    /// The group of a partition, if another shard hosts it.
    ///
    /// If two topics have the same name, the newer one counts; it has the higher group ids.
    func groupElsewhere(
        _ topic: @autoclosure () -> String,
        _ partition: Int32,
        besides own: Partition?
    ) -> RaftGroupID? {
        guard !others.areNone, let group = elsewhere.group(topic(), partition) else { return nil }
        return (own?.identity.group ?? 0) > group ? nil : group
    }
}
