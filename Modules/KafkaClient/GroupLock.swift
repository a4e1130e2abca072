import KafkaProtocol
import Model
import NIOCore

/// A lock that one program in the whole cluster holds at a time.
///
/// The holder is a static member of a consumer group and reads no topic. The name of the lock is
/// its instance id, which the coordinator gives to one member only. The lock of a program that is
/// killed or paused ends with its session. It needs the right to read the group.
///
/// - Source: KIP-848, static membership.
public actor GroupLock {
    /// How long it tries to give the lock back: enough for another broker to become coordinator.
    private static let leavingMax = Duration.seconds(10)

    private let client: ClusterClient
    private let group: String
    private let name: String
    private let memberID: String
    /// The member's epoch, which rises when the holders of other locks come and go.
    private var epoch: Int32 = 0
    private var heartbeats: Task<Void, Never>?

    /// A lock that is not held yet.
    public init(_ name: String, inGroup group: String, of client: ClusterClient) {
        var random = SystemRandomNumberGenerator()
        memberID = UniqueID(using: &random).description
        (self.client, self.group, self.name) = (client, group, name)
    }

    /// Takes the lock and keeps it until ``release()``; false if another program holds it.
    public func tryToAcquire() async throws(KafkaClientError) -> Bool {
        precondition(heartbeats == nil, "the lock is held already")
        do throws(KafkaClientError) {
            let interval = try await beat(epoch: 0)
            heartbeats = Task { await keep(every: interval) }
            return true
        } catch {
            guard case .refused(.unreleasedInstanceID, _) = error else { throw error }
            return false
        }
    }

    /// Gives the lock back; if the coordinator does not answer, it ends with the session.
    public func release() async {
        guard let keeping = heartbeats else { return }
        keeping.cancel()
        await keeping.value
        // In a task of its own, since one that is cancelled tries only once.
        let leaving = Task { _ = try? await beat(epoch: -1) }
        let limit = Task {
            try? await Task.sleep(for: Self.leavingMax)
            leaving.cancel()
        }
        await leaving.value
        limit.cancel()
        heartbeats = nil
    }

    /// Commits an offset of the group; false if the lock is lost, and nothing is committed.
    public func commit(
        _ offset: GroupOffset,
        for partition: PartitionName
    ) async throws(KafkaClientError) -> Bool {
        let end = NIODeadline.now() + client.options.deadline
        while true {
            do throws(KafkaClientError) {
                let refused = try await client.commitAtOnce(
                    [partition: offset],
                    toGroup: group,
                    member: (memberID, epoch)
                )
                if let error = refused[partition] { throw error }
                return true
            } catch {
                switch error {
                case .refused(.unknownMemberID, _), .refused(.groupIDNotFound, _): return false
                // The answer to a heartbeat brings the new epoch.
                case .refused(.staleMemberEpoch, _) where .now() < end && !Task.isCancelled:
                    try? await Task.sleep(for: .nanoseconds(client.options.retryPause.nanoseconds))
                default: throw error
                }
            }
        }
    }

    /// Sends heartbeats until its task is cancelled.
    private func keep(every interval: Duration) async {
        while (try? await Task.sleep(for: interval)) != nil {
            // If the lock is lost, the next commit finds that out.
            _ = try? await beat(epoch: epoch)
        }
    }

    /// Sends a heartbeat, and returns the time until the next; epoch 0 joins, and -1 leaves.
    private func beat(epoch sent: Int32) async throws(KafkaClientError) -> Duration {
        var request = ConsumerGroupHeartbeatRequest()
        (request.groupId, request.instanceId) = (group, name)
        (request.memberId, request.memberEpoch) = (memberID, sent)
        (request.subscribedTopicNames, request.topicPartitions) = ([], [])
        // It must be named, but a member without partitions never has to give one back.
        request.rebalanceTimeoutMs = 60_000
        let (response, _): (ConsumerGroupHeartbeatResponse, Int32) = try await client.atCoordinator(
            of: group,
            .consumerGroupHeartbeat,
            request
        ) { $0.errorCode }
        if response.memberEpoch > 0 { epoch = response.memberEpoch }
        return .milliseconds(max(response.heartbeatIntervalMs, 100))
    }
}
