import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore

/// Asks the leaders of partitions, wherever they are, how far share groups have come, and has
/// them change that.
///
/// - Thread: the event loop of its shard.
final class ShareOffsets {
    private unowned let broker: Broker
    private let calls: BrokerCalls<ShareOffsetQuestion, ShareOffsetAnswer>

    /// So long a partition may be without a leader that answers.
    private static let patience = TimeAmount.seconds(5)
    private static let pause = TimeAmount.milliseconds(200)

    init(_ broker: Broker) {
        self.broker = broker
        calls = BrokerCalls(eventLoop: broker.eventLoop) {
            $0.shareGroup.utf8.count
        } send: {
            [unowned broker] target, questions, done in
            broker.call(target, ShareOffsetsRequest(questions: questions)) { done($0?.answers) }
        }
    }

    /// Gets an answer to each question, in their order; long lists are asked in parts.
    func ask(
        _ questions: [ShareOffsetQuestion],
        completion: @escaping ([ShareOffsetAnswer]) -> Void
    ) {
        var answers: [ShareOffsetAnswer] = []
        let deadline = broker.eventLoop.now + Self.patience
        func askNext() {
            let part = questions[answers.count...].prefix(ShareOffsetsRequest.countMax)
            let pending = PendingAnswers<ShareOffsetAnswer>(count: part.count) { [self] in
                answers += $0
                guard answers.count < questions.count else { return completion(answers) }
                // The turn may come after the broker's shutdown.
                broker.shard.nextTurn.run { [broker = self.broker] in
                    withExtendedLifetime(broker) { askNext() }
                }
            }
            for (place, question) in part.enumerated() {
                attempt(question, until: deadline) { pending.settle(place, $0) }
            }
            pending.started()
        }
        askNext()
    }

    /// Has all partitions of some topics forget a group.
    ///
    /// The completion gets an error for each topic, and whether any partition knew the group.
    func delete(
        _ group: String,
        in topics: [TopicInfo],
        completion: @escaping ([KafkaError], _ wasKnown: Bool) -> Void
    ) {
        let questions = topics.flatMap(\.partitions).map {
            ShareOffsetQuestion(group: $0.group, shareGroup: group, action: .delete)
        }
        ask(questions) { answers in
            var rest = answers[...]
            completion(
                topics.map { topic in
                    defer { rest = rest.dropFirst(topic.partitions.count) }
                    return rest.prefix(topic.partitions.count).first { $0.error != .none }?.error
                        ?? .none
                },
                answers.contains { $0.startOffset >= 0 }
            )
        }
    }

    /// Ends the waits for former leaders; called ten times a second.
    func tick() { calls.followLeaders { broker.leaders.leader(of: $0)?.node.broker } }

    private func later(_ pause: TimeAmount, _ work: @escaping () -> Void) {
        let bound = NIOLoopBound((broker, work), eventLoop: broker.eventLoop)
        broker.eventLoop.scheduleTask(in: pause) { bound.value.1() }
    }

    private func attempt(
        _ question: ShareOffsetQuestion,
        until deadline: NIODeadline,
        completion: @escaping (ShareOffsetAnswer) -> Void
    ) {
        // The answer may come after the broker's shutdown.
        let answered = { [self, broker = self.broker] (answer: ShareOffsetAnswer?) in
            if let answer, answer.error != .notLeaderOrFollower { return completion(answer) }
            guard broker.eventLoop.now < deadline else {
                return completion(ShareOffsetAnswer(.leaderNotAvailable))
            }
            later(Self.pause) { [self] in attempt(question, until: deadline, completion: completion)
            }
        }
        guard let leader = broker.leaders.leader(of: question.group)?.node.broker else {
            // No election can help, and a view of the whole cluster would time out for this one.
            // A step-down is reported only after an election has had its time.
            let metadata = broker.metadata
            if question.action == .describe, let info = metadata.partition(of: question.group),
                !metadata.canHaveLeader(info)
                    || metadata.report(about: question.group)?.hasSteppedDown == true
            {
                return completion(ShareOffsetAnswer(.leaderNotAvailable))
            }
            return answered(nil)
        }
        guard leader != broker.options.brokerID else {
            return broker.answer(question, then: answered)
        }
        calls.ask(question, of: leader, leading: question.group, completion: answered)
    }
}

extension ShareOffsetAnswer {
    init(_ error: KafkaError) { self.init(errorCode: error.rawValue) }

    var error: KafkaError { KafkaError(code: errorCode) }
}

extension Broker {
    /// Lets the coordinators of share groups and the partitions that these read reach each other.
    func serveShares() {
        shard.shares.askCoordinators = { [unowned self] in askCoordinators(of: $0, completion: $1) }
        shard.shares.askWhetherAdded = { [unowned self] in
            askWhetherAdded($0, for: $1, completion: $2)
        }
        shard.coordinator.removeShareState = { [unowned self] group, topics, completion in
            shareOffsets.delete(group, in: topics.compactMap { metadata.topic($0) }) { errors, _ in
                // Clients try again after this one.
                completion(errors.allSatisfy { $0 == .none } ? nil : .coordinatorNotAvailable)
            }
        }
    }

    /// Answers a question about a partition that this broker leads.
    func answer(_ question: ShareOffsetQuestion, then: @escaping (ShareOffsetAnswer) -> Void) {
        ask(others.map.shard(of: question.group)) { broker, answer in
            let partition = broker.shard.table.partition(of: question.group)
            if let partition, partition.topic == TopicName.consumerOffsets.text {
                return broker.answerAsCoordinator(question, in: partition, completion: answer)
            }
            guard let leader = partition?.leadShares() else {
                return answer(ShareOffsetAnswer(.notLeaderOrFollower))
            }
            leader.answer(question, completion: answer)
        } then: {
            then($0)
        }
    }
}

extension ShareLeader {
    fileprivate func answer(
        _ question: ShareOffsetQuestion,
        completion: @escaping (ShareOffsetAnswer) -> Void
    ) {
        let group = question.shareGroup
        let ended = { (error: KafkaError) in completion(ShareOffsetAnswer(error)) }
        guard let partition else { return ended(.notLeaderOrFollower) }
        switch question.action {
        case .describe:
            log.confirmLeader { error in
                // The question may say where the group will begin, if it has not yet.
                let expected = question.offset.map {
                    ShareDeliveries(at: max($0, partition.history.start.rawValue))
                }
                guard error == .none, let deliveries = partition.shares.groups[group] ?? expected
                else { return ended(error) }
                completion(
                    ShareOffsetAnswer(
                        startOffset: deliveries.start,
                        lag: deliveries.lag(behind: partition.highWatermark.rawValue),
                        leaderEpoch: partition.leaderEpoch
                    )
                )
            }
        case .alter:
            guard ShareTable.isGroupName(group) else { return ended(.invalidGroupID) }
            guard let offset = question.offset,
                (0...partition.highWatermark.rawValue).contains(offset)
            else { return ended(.offsetOutOfRange) }
            guard table.groups[group] != nil || hasRoomForGroup else {
                // After the first of these errors the question comes again.
                return ended(makeRoom() ? .notLeaderOrFollower : .policyViolation)
            }
            search.doubted?.remove(group)
            let wanted = ShareDeliveries(at: max(offset, partition.history.start.rawValue))
            let before = table.groups[group]?.start ?? -1
            let altered = { (error: KafkaError) in
                completion(ShareOffsetAnswer(errorCode: error.rawValue, startOffset: before))
            }
            guard table.groups[group] != wanted || partition.shares.groups[group] != wanted else {
                return log.confirmLeader(completion: altered)
            }
            write(.begin(offset), of: group, completion: altered)
        case .delete:
            // The note that has removed it may not be committed yet.
            guard let known = table.groups[group] ?? partition.shares.groups[group] else {
                return log.confirmLeader(completion: ended)
            }
            write(.remove, of: group) {
                completion(ShareOffsetAnswer(errorCode: $0.rawValue, startOffset: known.start))
            }
        }
    }
}

/// Answers another broker's questions about share groups in partitions that this one leads.
struct ShareOffsetsHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: ShareOffsetsRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> ShareOffsetsResponse {
        let answers: [ShareOffsetAnswer] = await broker.wait { broker, done in
            let pending = PendingAnswers<ShareOffsetAnswer>(count: request.questions.count) {
                done($0)
            }
            for (place, question) in request.questions.enumerated() {
                broker.answer(question) { pending.settle(place, $0) }
            }
            pending.started()
        }
        return ShareOffsetsResponse(answers: answers)
    }
}
