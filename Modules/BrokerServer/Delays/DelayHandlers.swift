import KafkaProtocol
import Metadata
import Model
import NIOCore
import RecordBatch

extension ListDelayedMessagesResponse: RefusableResponse {}
extension DecideDelayedMessagesResponse: RefusableResponse {}

/// ListDelayedMessages and DecideDelayedMessages, Martlet's own: what a partition holds back.
///
/// Its leader answers.
enum DelayHandlers {
    /// The most messages of one answer, and of one request.
    static let countMax = 1_000
    /// The most bytes that are read for one answer.
    private static let readBytesMax = 1 << 20
    private static let keyBytesMax = 256

    /// What DecideDelayedMessages does.
    private enum Action: Int8 {
        case cancel = 0
        case commit = 1
        case rollback = 2

        /// What the audit calls it.
        var verb: String {
            switch self {
            case .cancel: "cancelled"
            case .commit: "committed"
            case .rollback: "rolled back"
            }
        }

        /// The audit limits each operation by itself, so that commits hide no cancel.
        var operation: String {
            switch self {
            case .cancel: "CancelDelayedMessages"
            case .commit: "CommitHalfMessages"
            case .rollback: "RollBackHalfMessages"
            }
        }
    }

    /// What a list shows of a stored record.
    private struct Label: Sendable {
        let key: ByteBuffer?
        let name: String?

        init(_ record: Record) {
            key = record.key.map { ByteBuffer(bytes: $0.prefix(keyBytesMax)) }
            name = record.headers.text(of: MartletHeader.prepare)
        }
    }

    static func list(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ListDelayedMessagesRequest(reading: &reader, version: request.version)
        guard request.allows(.read, .topic(body.topicName)) else {
            return request.refuse(.topicAuthorizationFailed, as: ListDelayedMessagesResponse.self)
        }
        let address = request.connection.peer
        askLeader(broker, request, body.topicName, body.partitionIndex) { leader, answer in
            listInTurn(body, leader.partition, for: address, answer)
        }
    }

    static func decide(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        typealias Response = DecideDelayedMessagesResponse
        let body = try DecideDelayedMessagesRequest(reading: &reader, version: request.version)
        let action = Action(rawValue: body.action)
        // A client that may write can decide by a header, too.
        guard request.allows(action == .cancel ? .delete : .write, .topic(body.topicName)) else {
            return request.refuse(.topicAuthorizationFailed, as: Response.self)
        }
        guard let action, body.messageIds.count + body.names.count <= countMax,
            action == .cancel ? body.names.isEmpty : body.messageIds.isEmpty
        else { return request.refuse(.invalidRequest, as: Response.self) }
        let (audit, requester) = (broker.audit, request.requester)
        askLeader(broker, request, body.topicName, body.partitionIndex) {
            (leader, answer: @escaping (Response) -> Void) in
            let done = { (error: KafkaError, count: Int) in
                var response = Response()
                response.errorCode = error.rawValue
                response.messageCount = error == .none ? Int32(clamping: count) : 0
                let ids: [String] = body.messageIds.map { String($0) }
                let names: [String] = body.names.map { BrokerLogLines.quoted($0) }
                audit.heldMessagesDecided(
                    action.verb,
                    ids + names,
                    operation: action.operation,
                    found: Int(response.messageCount),
                    in: (body.topicName, body.partitionIndex),
                    by: requester
                )
                answer(response)
            }
            guard action == .cancel else {
                let outcome = action == .commit ? HalfOutcome.commit : .rollback
                return leader.decide(body.names, outcome, completion: done)
            }
            leader.cancel(body.messageIds.map { UInt64(bitPattern: $0) }, completion: done)
        }
    }

    /// Answers a request where its partition is; one that has never held anything has an empty
    /// answer.
    private static func askLeader<Response: RefusableResponse & Sendable>(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ topic: String,
        _ number: Int32,
        _ question: @escaping @Sendable (DelayLeader, @escaping (Response) -> Void) -> Void
    ) {
        let hosted = broker.hostedTopic(topic, request.connection)
        broker.ask(topic, number, in: hosted) { (broker, partition, answer) in
            var response = Response()
            if let partition, partition.isConfirmedLeader {
                if let leader = partition.delays?.leader { return question(leader, answer) }
            } else {
                let error =
                    partition == nil ? broker.absenceError(topic, number) : .notLeaderOrFollower
                response.errorCode = error.rawValue
            }
            answer(response)
        } then: { (response: Response) in
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Lists when it is the address's turn: many lists at once would hold up all reads.
    private static func listInTurn(
        _ body: ListDelayedMessagesRequest,
        _ partition: Partition,
        for address: String,
        _ answer: @escaping (ListDelayedMessagesResponse) -> Void
    ) {
        let answerEmpty = { (error: KafkaError) in
            var response = ListDelayedMessagesResponse()
            response.errorCode = error.rawValue
            answer(response)
        }
        guard let shard = partition.observer else { return answerEmpty(.notLeaderOrFollower) }
        shard.searches.run(for: address) { done in
            guard partition.isConfirmedLeader, let leader = partition.delays?.leader else {
                answerEmpty(partition.isConfirmedLeader ? .none : .notLeaderOrFollower)
                return done()
            }
            list(body, leader) {
                answer($0)
                done()
            }
        } refused: {
            answerEmpty(.requestTimedOut)
        }
    }

    private static func list(
        _ body: ListDelayedMessagesRequest,
        _ leader: DelayLeader,
        _ answer: @escaping (ListDelayedMessagesResponse) -> Void
    ) {
        var response = ListDelayedMessagesResponse()
        response.delayedCount = Int64(leader.held.count(.delayed))
        response.preparedCount = Int64(leader.held.count(.prepared))
        response.deadCount = Int64(leader.held.count(.dead))
        var (messages, bytes) = ([HeldMessage](), 0)
        leader.held.messages.visit(after: UInt64(max(0, body.afterId))) { message in
            response.hasMore =
                messages.count >= min(Int(body.countMax), countMax) || bytes >= readBytesMax
            guard !response.hasMore else { return false }
            messages.append(message)
            bytes += message.length
            return true
        }
        response.messages = messages.map { message in
            var one = ListDelayedMessagesResponse.DelayedMessage()
            one.messageId = Int64(bitPattern: message.id)
            one.state = Int8(message.kind.rawValue)
            one.dueTime = message.due
            one.size = Int32(message.length)
            one.name = leader.held.names[message.id]
            return one
        }
        guard !messages.isEmpty else { return answer(response) }
        leader.partition.read(messages) { found in
            Dictionary(found.map { ($0.message.id, Label($0.record)) }) { first, _ in first }
        } completion: { labels, _ in
            for place in messages.indices {
                guard let label = labels?[messages[place].id] else {
                    response.messages[place].isUnreadable = true
                    continue
                }
                response.messages[place].key = label.key
                // Memory has the name of a half message only until it is decided.
                if messages[place].kind == .dead { response.messages[place].name = label.name }
            }
            answer(response)
        }
    }
}
