import KafkaProtocol
import Model
import NIOCore

/// What a member says of some offsets of one partition.
struct ShareAnswer {
    /// Kafka's numbers beside those of ``Acknowledgement``: no record is there; keep the lock.
    static let (gap, renew): (Int8, Int8) = (0, 4)

    let partition: SharePartition
    let offsets: ClosedRange<Int64>
    let type: Int8
    /// The delivery that is meant; nil for what the user has never seen.
    var ticket: UInt64?
    /// After this it is not sent again.
    var deadline: NIODeadline
    /// A leader takes all answers for a partition or none, so a doubtful one goes by itself.
    var goesAlone = false
    var completion: ((KafkaClientError?) -> Void)?
}

/// A member's session with one broker.
///
/// A broker ties the session to the connection, and a fetch may wait there. So each session has a
/// connection of its own. One fetch and one acknowledgement can be on their way at a time.
///
/// - Thread: the client's event loop.
final class ShareSession {
    private enum State {
        case closed(until: NIODeadline)
        case opening
        case open(BrokerConnection)
    }

    let address: Address
    private(set) var isFetching = false
    private(set) var isAcknowledging = false
    /// Whether the last fetch has brought records, so that the next one probably will.
    var hasRecords = false
    /// When the last fetch was sent, and before when no other is.
    var (lastFetch, nextFetch) = (NIODeadline.distantPast, NIODeadline.distantPast)
    var nextAcknowledgement = NIODeadline.distantPast
    var pause = RetryPause()

    private let core: ClientCore
    private let member: ShareMembership
    private var state = State.closed(until: .distantPast)
    private var epoch: Int32 = 0
    private var partitions: [SharePartition] = []
    private var isEnded = false
    private var lastAcknowledgement = NIODeadline.distantPast

    /// After this time an answer is late; a fetch waits far less for records.
    private static let patience = TimeAmount.seconds(2)
    /// The most bytes that a fetch asks for; a broker sends one batch in any case.
    private static let fetchBytesMax: Int32 = 8 << 20

    init(_ core: ClientCore, member: ShareMembership, address: Address) {
        (self.core, self.member, self.address) = (core, member, address)
    }

    /// Whether requests can be sent.
    var isOpen: Bool {
        guard case .open(let connection) = state else { return false }
        return !connection.isClosed
    }

    /// Whether an answer takes so long that the broker's machine may be gone.
    var isLate: Bool {
        let now = NIODeadline.now()
        if isFetching, lastFetch + Self.patience < now { return true }
        return isAcknowledging && lastAcknowledgement + Self.patience < now
    }

    /// Connects and opens the session, unless that is done, under way, or has just failed.
    func open(with wanted: [SharePartition], _ done: @escaping (KafkaClientError?) -> Void) {
        switch state {
        case .opening: return
        case .open: if isOpen { return }
        case .closed(let until): if until > .now() { return }
        }
        state = .opening
        BrokerConnection.open(address, on: core.loop, options: core.options) { [self] result in
            guard case .success(let connection) = result, !isEnded else {
                state = .closed(until: .now() + pause.next(core.options))
                switch result {
                case .failure(let error): return done(error)
                case .success(let connection): return connection.fail(.closed)
                }
            }
            // Only version 2 can renew locks and keep to a number of records.
            guard connection.version(of: .shareFetch) ?? 0 >= 2 else {
                drop(connection, .closed)
                return done(.unsupported(.shareFetch))
            }
            (epoch, partitions) = (0, [])
            send(fetchRequest(wanted, recordsMax: 0, waitMs: 0), connection) { [self] result in
                if case .failure(let error) = result { return done(error) }
                state = .open(connection)
                if isEnded { connection.fail(.closed) } else { done(nil) }
            }
        }
    }

    /// Acquires records of these partitions, and lets the broker forget all others.
    func fetch(
        _ wanted: [SharePartition],
        recordsMax: Int,
        waitMs: Int32,
        _ completion: @escaping ClientCore.Completion<ShareFetchResponse>
    ) {
        guard case .open(let connection) = state else { return completion(.failure(.closed)) }
        (isFetching, lastFetch) = (true, .now())
        send(fetchRequest(wanted, recordsMax: recordsMax, waitMs: waitMs), connection) { [self] in
            isFetching = false
            completion($0)
        }
    }

    /// Sends answers, which are in order of partitions and offsets.
    func acknowledge(
        _ answers: [ShareAnswer],
        _ completion: @escaping ClientCore.Completion<ShareAcknowledgeResponse>
    ) {
        guard case .open(let connection) = state else { return completion(.failure(.closed)) }
        (isAcknowledging, lastAcknowledgement) = (true, .now())
        let request = acknowledgeRequest(answers, epoch: takeEpoch())
        core.call(.shareAcknowledge, request, over: connection) {
            [self] (result: Result<ShareAcknowledgeResponse, KafkaClientError>) in
            isAcknowledging = false
            completion(checked(result, connection) { ($0.errorCode, $0.errorMessage) })
        }
    }

    /// Ends the session for good; the broker releases what the member holds there.
    func end(_ done: @escaping () -> Void) {
        isEnded = true
        guard case .open(let connection) = state, !connection.isClosed else { return done() }
        let request = acknowledgeRequest([], epoch: -1)
        core.call(.shareAcknowledge, request, over: connection, timeout: .seconds(2)) {
            (_: Result<ShareAcknowledgeResponse, KafkaClientError>) in
            connection.fail(.closed)
            done()
        }
    }

    /// Ends the connection for good, and leaves the locks as they are.
    func abandon() {
        isEnded = true
        if case .open(let connection) = state { connection.fail(.closed) }
    }

    /// Lets all requests to this broker fail, so that they are sent to others.
    func stopWaiting() {
        guard case .open(let connection) = state else { return }
        let error = connection.closedError("it is silent, and leads no more")
        // This one first, or the next question for the leaders might wait on it.
        core.openConnection(to: address)?.fail(error)
        drop(connection, error)
    }

    private func send(
        _ request: ShareFetchRequest,
        _ connection: BrokerConnection,
        _ completion: @escaping ClientCore.Completion<ShareFetchResponse>
    ) {
        let timeout = core.options.requestTimeout + .milliseconds(Int64(request.maxWaitMs))
        core.call(.shareFetch, request, over: connection, timeout: timeout) {
            [self] (result: Result<ShareFetchResponse, KafkaClientError>) in
            completion(checked(result, connection) { ($0.errorCode, $0.errorMessage) })
        }
    }

    /// After a request has failed as a whole, the epoch is not known: a new session begins.
    private func checked<Response>(
        _ result: Result<Response, KafkaClientError>,
        _ connection: BrokerConnection,
        _ failure: (Response) -> (code: Int16, message: String?)
    ) -> Result<Response, KafkaClientError> {
        let result = result.flatMap { response in
            let (code, message) = failure(response)
            return KafkaClientError(code: code, message: message).map(Result.failure)
                ?? .success(response)
        }
        if case .failure(let error) = result {
            drop(connection, connection.closedError(error.description))
        }
        return result
    }

    private func drop(_ connection: BrokerConnection, _ error: KafkaClientError) {
        state = .closed(until: .now() + pause.next(core.options))
        connection.fail(error)
    }

    private func takeEpoch() -> Int32 {
        defer { epoch = epoch == .max ? 1 : epoch + 1 }
        return epoch
    }

    private func fetchRequest(
        _ wanted: [SharePartition],
        recordsMax: Int,
        waitMs: Int32
    ) -> ShareFetchRequest {
        var request = ShareFetchRequest()
        (request.groupId, request.memberId) = (member.group, member.id)
        request.shareSessionEpoch = takeEpoch()
        (request.maxWaitMs, request.minBytes, request.maxBytes) = (waitMs, 1, Self.fetchBytesMax)
        request.maxRecords = Int32(clamping: recordsMax)
        request.batchSize = max(1, request.maxRecords)
        // Never more than `maxRecords`, even if that divides a batch.
        request.shareAcquireMode = 1
        request.topics = Dictionary(grouping: wanted, by: \.topic).map { id, partitions in
            var topic = ShareFetchRequest.FetchTopic()
            topic.topicId = id
            topic.partitions = partitions.map {
                var partition = ShareFetchRequest.FetchTopic.FetchPartition()
                partition.partitionIndex = $0.index
                return partition
            }
            return topic
        }
        let gone = partitions == wanted ? [] : Set(partitions).subtracting(wanted)
        request.forgottenTopicsData = Dictionary(grouping: gone, by: \.topic).map { id, gone in
            var topic = ShareFetchRequest.ForgottenTopic()
            (topic.topicId, topic.partitions) = (id, gone.map(\.index))
            return topic
        }
        partitions = wanted
        return request
    }

    private func acknowledgeRequest(
        _ answers: [ShareAnswer],
        epoch: Int32
    ) -> ShareAcknowledgeRequest {
        typealias Topic = ShareAcknowledgeRequest.AcknowledgeTopic
        var request = ShareAcknowledgeRequest()
        (request.groupId, request.memberId) = (member.group, member.id)
        request.shareSessionEpoch = epoch
        request.isRenewAck = answers.contains { $0.type == ShareAnswer.renew }
        request.topics = Dictionary(grouping: answers, by: \.partition.topic).map { id, answers in
            var topic = Topic()
            topic.topicId = id
            topic.partitions = Dictionary(grouping: answers, by: \.partition.index).map {
                var partition = Topic.AcknowledgePartition()
                partition.partitionIndex = $0.key
                partition.acknowledgementBatches = $0.value.map { answer in
                    var batch = Topic.AcknowledgePartition.AcknowledgementBatch()
                    batch.firstOffset = answer.offsets.lowerBound
                    batch.lastOffset = answer.offsets.upperBound
                    batch.acknowledgeTypes = [answer.type]
                    return batch
                }
                return partition
            }
            return topic
        }
        return request
    }
}
