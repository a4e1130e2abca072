import DequeModule
import InterBroker
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// Sends the markers of transactions to the leaders of their partitions, wherever these are.
///
/// - Thread: the event loop of its shard.
final class TransactionMarkers: TransactionMarkerSender {
    /// A marker on its way to one partition.
    private final class Delivery {
        let ending: TransactionEnding
        let isWanted: () -> Bool
        let proveTerm: (@escaping (Bool) -> Void) -> Void
        let failed: () -> Void
        let completion: () -> Void
        /// The Raft group that had the partition's name while the coordinator was known to lead.
        var group: RaftGroupID?
        var attempts = 0
        /// When the first attempt failed.
        var failedSince: NIODeadline?
        /// Whether it has failed so often, or for so long, that a warning is due or was written.
        var isLate = false
        /// Since when the metadata lack the partition.
        var missingSince: NIODeadline?
        /// Since when a controller keeps calling metadata current that are behind the transaction.
        var forgottenSince: NIODeadline?
        /// Whether the last attempt may have gone to a deleted topic of the same name.
        var isInDoubt = false

        var place: FailedMarkers<Delivery>.Place {
            FailedMarkers<Delivery>.Place(topic: ending.topic, partition: ending.partition)
        }

        init(
            _ ending: TransactionEnding,
            _ isWanted: @escaping () -> Bool,
            _ proveTerm: @escaping (@escaping (Bool) -> Void) -> Void,
            _ failed: @escaping () -> Void,
            _ completion: @escaping () -> Void
        ) {
            (self.ending, self.isWanted) = (ending, isWanted)
            (self.proveTerm, self.failed, self.completion) = (proveTerm, failed, completion)
        }
    }

    private unowned let broker: Broker
    private let calls: BrokerCalls<EndedTransaction, Int16>
    /// Calls that are passed on for others; with one queue, two brokers could wait for each other.
    private let relayed: BrokerCalls<EndedTransaction, Int16>
    /// Hundreds of transactions may time out at once, each with hundreds of partitions.
    private let budget: TurnBudget
    /// The transactions whose markers are not made yet.
    private var unsent: Deque<() -> Void> = []
    /// Whether `sendUnsent` is running, or waits in `budget`.
    private var isSending = false
    private var failed = FailedMarkers<Delivery>()
    /// A full disk can make the markers of thousands of transactions fail together.
    private var lines = LineBudget<Line>()

    private enum Line { case notEnded }

    /// The most attempts in one turn of the loop.
    static let turnMax = 1_000
    /// Between two attempts; each pause is twice as long as the one before.
    private static let pauses = (first: TimeAmount.milliseconds(100), last: TimeAmount.seconds(3))
    /// After so many attempts, or so much time in a long line, a warning is logged.
    private static let late = (attempts: 15, time: TimeAmount.seconds(30))
    /// A topic counts as deleted when the metadata have lacked it for so long.
    ///
    /// A former controller leader, which may not know the topic, stops answering before that.
    private static let deletionPause = TimeAmount.seconds(5)

    init(_ broker: Broker) {
        self.broker = broker
        budget = TurnBudget(broker.shard.nextTurn, stepsMax: Self.turnMax)
        calls = Self.makeCalls(broker)
        relayed = Self.makeCalls(broker)
    }

    private static func makeCalls(_ broker: Broker) -> BrokerCalls<EndedTransaction, Int16> {
        BrokerCalls(eventLoop: broker.eventLoop) { [unowned broker] target, endings, done in
            broker.call(target, WriteTransactionMarkersRequest(markers: endings)) {
                done($0?.errorCodes)
            }
        }
    }

    func takeTurn(_ send: @escaping () -> Void) {
        unsent.append(send)
        if !isSending { sendUnsent() }
    }

    /// Goes on behind the markers that wait already, so that these do not pile up.
    private func sendUnsent() {
        isSending = true
        while budget.hasRoom, let send = unsent.popFirst() {
            send()
            budget.spend(1)
        }
        guard unsent.isEmpty else { return budget.run { [weak self] in self?.sendUnsent() } }
        // An empty queue would keep its memory.
        (unsent, isSending) = ([], false)
    }

    func end(
        _ ending: TransactionEnding,
        isWanted: @escaping () -> Bool,
        proveTerm: @escaping (@escaping (Bool) -> Void) -> Void,
        failed: @escaping () -> Void,
        completion: @escaping () -> Void
    ) {
        let delivery = Delivery(ending, isWanted, proveTerm, failed, completion)
        // The transaction may have waited for its turn. A partition that is newer than all of its
        // own may have come after this coordinator was last known to lead.
        if let group = broker.metadata.partition(ending.topic, ending.partition)?.group,
            ending.newestGroup == 0 || group <= ending.newestGroup
        {
            delivery.group = group
        }
        attempt(delivery)
    }

    /// Takes another broker's marker for a partition of this shard; a follower passes it on.
    func take(_ ended: EndedTransaction, completion: @escaping (KafkaError) -> Void) {
        guard let leader = broker.leaders.followed(in: ended.group) else {
            return broker.end(TransactionMarker(ended), in: ended.group, completion: completion)
        }
        relayed.ask(ended, of: leader, leading: ended.group) { code in
            let error = code.map { KafkaError(code: $0) }
            completion(error ?? .notLeaderOrFollower)
        }
    }

    /// Tries again what has failed or has gone to a former leader; called ten times a second.
    func tick(at now: NIODeadline) {
        calls.followLeaders { broker.leaders.leader(of: $0)?.node.broker }
        relayed.followLeaders { broker.leaders.leader(of: $0)?.node.broker }
        let due = failed.takeDue(at: now) {
            broker.metadata.partition($0.topic, $0.partition) != nil
        }
        for delivery in due { attempt(delivery) }
    }

    /// Lets more markers of a partition go, since one of them needs no further attempt.
    private func resumeLine(of delivery: Delivery) {
        guard delivery.attempts > 0 else { return }
        for next in failed.takeAfterSuccess(in: delivery.place) {
            // Counted first: one attempt may end at once, and lead to the next.
            budget.spend(1)
            attempt(next)
        }
    }

    private func attempt(_ delivery: Delivery) {
        budget.run { [weak self] in self?.send(delivery) }
    }

    private func send(_ delivery: Delivery) {
        guard delivery.isWanted() else { return resumeLine(of: delivery) }
        let ending = delivery.ending
        guard let info = broker.metadata.partition(ending.topic, ending.partition) else {
            return lookForDeletion(delivery)
        }
        delivery.missingSince = nil
        delivery.isInDoubt = areMetadataBehind(delivery)
        guard info.group == delivery.group else { return redirect(delivery, to: info.group) }
        guard let leader = broker.leaders.leader(of: info.group)?.node.broker else {
            return fail(delivery, .leaderNotAvailable)
        }
        let (marker, group) = (ending.marker, info.group)
        if delivery.attempts > 0 { failed.noteSent(to: delivery.place) }
        guard leader != broker.options.brokerID else {
            return broker.ask(broker.others.map.shard(of: group)) { broker, answer in
                broker.end(marker, in: group, completion: answer)
            } then: { [weak self] in
                self?.ended(delivery, $0)
            }
        }
        let question = EndedTransaction(marker, in: group)
        calls.ask(question, of: leader, leading: group, through: broker.leaders.relays(of: group)) {
            [weak self] code in
            let error = code.map { KafkaError(code: $0) }
            self?.ended(delivery, error ?? .networkException)
        }
    }

    /// Whether the transaction has a partition that is newer than this broker's metadata.
    ///
    /// The marker is sent all the same, since most names are right. But it is sent again until the
    /// metadata have come that far. Controllers that have nothing newer prove nothing: they run on
    /// an older copy of their data, and their recovery brings the partition back.
    private func areMetadataBehind(_ delivery: Delivery) -> Bool {
        delivery.ending.newestGroup >= broker.metadata.cluster.nextGroupID
    }

    /// Whether the controllers keep saying that they have nothing newer than such metadata.
    ///
    /// A former leader says so, too, but not for as long as `deletionPause`.
    private func haveControllersForgotten(_ delivery: Delivery) -> Bool {
        guard areMetadataBehind(delivery), let time = broker.metadata.lastCurrent,
            time + Self.pauses.last > .now()
        else {
            delivery.forgottenSince = nil
            return false
        }
        let since = delivery.forgottenSince ?? time
        delivery.forgottenSince = since
        return time > since + Self.deletionPause
    }

    /// Sends the marker to a new topic of the same name, unless another coordinator has taken over.
    ///
    /// That one may have completed the transaction while there was no such topic. The new topic has
    /// never heard of it then, and would let this marker end the producer's next transaction.
    private func redirect(_ delivery: Delivery, to group: RaftGroupID) {
        delivery.proveTerm { [weak self] isLeader in
            guard let self else { return }
            guard isLeader else { return fail(delivery, .notCoordinator) }
            delivery.group = group
            attempt(delivery)
        }
    }

    private func ended(_ delivery: Delivery, _ error: KafkaError) {
        if delivery.attempts > 0 { failed.noteAnswer(from: delivery.place) }
        guard delivery.isWanted() else { return resumeLine(of: delivery) }
        // `invalidProducerEpoch` counts as done: the partition has a newer epoch, so nothing of
        // this one is open there. Without authorization any client can write a newer epoch; if
        // this were tried again, the transactional id would wait for ever.
        guard error == .none || error == .invalidProducerEpoch else { return fail(delivery, error) }
        guard !delivery.isInDoubt else { return fail(delivery, .unknownTopicOrPartition) }
        delivery.completion()
        resumeLine(of: delivery)
    }

    private func fail(_ delivery: Delivery, _ error: KafkaError) {
        let pause = Self.pauses.first.nanoseconds << min(delivery.attempts, 10)
        delivery.attempts += 1
        let now = NIODeadline.now()
        let (since, wasLate) = (delivery.failedSince ?? now, delivery.isLate)
        delivery.failedSince = since
        delivery.isLate = delivery.attempts >= Self.late.attempts || now >= since + Self.late.time
        if delivery.isLate, !wasLate, let unlogged = lines.take(.notEnded) {
            let reason =
                areMetadataBehind(delivery)
                ? "this broker's metadata lack a topic of that transaction" : "\(error)"
            BrokerLogLines.transactionNotEnded(delivery.ending, reason, unlogged, broker.logger)
        }
        if haveControllersForgotten(delivery), delivery.isLate {
            broker.shard.shared.limits.troubles.note(.stalledTransaction)
        }
        let time = now + .nanoseconds(min(pause, Self.pauses.last.nanoseconds))
        failed.add(delivery, for: delivery.place, until: time)
        delivery.failed()
    }

    /// Gives a partition up once it is certain that its topic is deleted.
    ///
    /// This broker's metadata may lack a topic that is new, or that it has not heard of since its
    /// start. So the topic counts as deleted only if it is still missing when the controllers say,
    /// at least `deletionPause` later, that these metadata are current.
    private func lookForDeletion(_ delivery: Delivery) {
        guard !areMetadataBehind(delivery) else { return fail(delivery, .unknownTopicOrPartition) }
        let since = delivery.missingSince ?? .now()
        delivery.missingSince = since
        if let known = broker.metadata.lastCurrent, known > since + Self.deletionPause {
            return delivery.completion()
        }
        fail(delivery, .unknownTopicOrPartition)
    }
}

extension EndedTransaction {
    fileprivate init(_ marker: TransactionMarker, in group: RaftGroupID) {
        self.init(
            group: group,
            producerID: marker.producerID,
            producerEpoch: marker.producerEpoch,
            coordinatorEpoch: marker.coordinatorEpoch,
            isCommit: marker.isCommit,
            transactionVersion: marker.transactionVersion,
            number: marker.number
        )
    }
}

extension TransactionMarker {
    init(_ ended: EndedTransaction) {
        self.init(
            producerID: ended.producerID,
            producerEpoch: ended.producerEpoch,
            coordinatorEpoch: ended.coordinatorEpoch,
            isCommit: ended.isCommit,
            transactionVersion: ended.transactionVersion,
            number: ended.number ?? 0
        )
    }
}

extension Broker {
    /// Ends a transaction in a partition of this shard.
    func end(
        _ marker: TransactionMarker,
        in group: RaftGroupID,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard let partition = shard.table.partition(of: group) else {
            return completion(.notLeaderOrFollower)
        }
        partition.endTransaction(marker, completion: completion)
    }

    /// Asks another broker; the completion gets nil if there is no answer.
    func call<Request: InterBrokerRequest>(
        _ target: BrokerID,
        _ request: Request,
        completion: @escaping (Request.Response?) -> Void
    ) {
        guard let brokers, let address = peerAddress(of: target) else { return completion(nil) }
        let broker = InterBrokerTarget(id: target.rawValue, address: address)
        brokers.ask(request, of: broker, completion: completion)
    }
}
