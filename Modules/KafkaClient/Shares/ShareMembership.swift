import KafkaProtocol
import Model
import NIOCore

/// A partition as the requests of share groups name it.
struct SharePartition: Hashable, Comparable {
    let topic: UniqueID
    let index: Int32

    static func < (lhs: SharePartition, rhs: SharePartition) -> Bool {
        (lhs.topic, lhs.index) < (rhs.topic, rhs.index)
    }
}

/// Keeps a member in its share group by heartbeats, and knows its partitions.
///
/// - Thread: the client's event loop.
final class ShareMembership {
    let group: String
    /// Made by the client; locks belong to it, so it stays when the member joins again.
    let id: String
    /// The partitions that the member is to read, in order.
    private(set) var partitions: [SharePartition] = []
    /// Called when the member has joined, and when it has got other partitions.
    var onAssignment: () -> Void = {}
    var onFailure: (KafkaClientError) -> Void = { _ in }

    private let core: ClientCore
    private let topics: [String]
    private var epoch: Int32 = 0
    private var coordinator: Address?
    /// After a failure an answer may be lost; a request with the topics brings the partitions.
    private var sendsTopics = true
    private var pause = RetryPause()
    private var hasLeft = false

    init(_ core: ClientCore, group: String, topics: [String]) {
        var random = SystemRandomNumberGenerator()
        id = UniqueID(using: &random).description
        (self.core, self.group, self.topics) = (core, group, topics)
    }

    /// Sends a heartbeat, and plans the next one.
    func beat() {
        guard !hasLeft, !core.isClosed else { return }
        guard let coordinator else {
            return core.coordinator(of: group, as: .group) { [self] found in
                switch found {
                case .failure(let error): fail(error)
                case .success(let (_, address)):
                    self.coordinator = address
                    beat()
                }
            }
        }
        send(epoch: epoch, to: coordinator) { [self] result in
            guard !hasLeft else { return }
            switch result {
            case .failure(let error): fail(error)
            case .success(let response): take(response)
            }
        }
    }

    /// Tells the coordinator that the member is gone; if that fails, its session runs out.
    func leave(_ done: @escaping () -> Void) {
        (hasLeft, sendsTopics, onAssignment, onFailure) = (true, false, {}, { _ in })
        guard let coordinator else { return done() }
        send(epoch: -1, to: coordinator) { _ in done() }
    }

    private func send(
        epoch: Int32,
        to coordinator: Address,
        _ completion: @escaping ClientCore.Completion<ShareGroupHeartbeatResponse>
    ) {
        var request = ShareGroupHeartbeatRequest()
        (request.groupId, request.memberId, request.memberEpoch) = (group, id, epoch)
        request.subscribedTopicNames = sendsTopics ? topics : nil
        core.connection(to: coordinator) { [core] connection in
            core.call(.shareGroupHeartbeat, request, over: connection, completion) { _ in 0 }
        }
    }

    private func take(_ response: ShareGroupHeartbeatResponse) {
        if let error = KafkaClientError(code: response.errorCode, message: response.errorMessage) {
            return fail(error)
        }
        let hasJoined = epoch == 0
        (epoch, sendsTopics, pause) = (response.memberEpoch, false, RetryPause())
        let assigned = response.assignment?.topicPartitions.flatMap { topic in
            topic.partitions.map { SharePartition(topic: topic.topicId, index: $0) }
        }.sorted()
        if hasJoined || (assigned ?? partitions) != partitions {
            partitions = assigned ?? []
            onAssignment()
        }
        let interval = Int64(max(response.heartbeatIntervalMs, 10))
        core.after(.milliseconds(interval)) { [self] in beat() }
    }

    private func fail(_ error: KafkaClientError) {
        sendsTopics = true
        switch error {
        case .refused(.unknownMemberID, _) where epoch != 0,
            .refused(.fencedMemberEpoch, _) where epoch != 0:
            epoch = 0
        default:
            coordinator = nil
            onFailure(error)
        }
        core.after(pause.next(core.options)) { [self] in beat() }
    }
}

/// The pause before another try, which grows with each failure in a row.
struct RetryPause {
    private var failures = 0

    mutating func next(_ options: ClientOptions) -> TimeAmount {
        defer { failures = min(failures + 1, 10) }
        return min(.nanoseconds(options.retryPause.nanoseconds << failures), .seconds(1))
    }
}
