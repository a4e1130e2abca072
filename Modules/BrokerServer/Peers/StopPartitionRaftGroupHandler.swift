import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog

/// Stops this broker's replica of a partition, on the order of the controller leader.
///
/// Only `purge` deletes data, and the controller sends it only for a topic that was deleted or a
/// replica that its group has let go.
struct StopPartitionRaftGroupHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: StopPartitionRaftGroupRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> StopPartitionRaftGroupResponse {
        let result: Result<String, Refusal> = await broker.wait(
            on: request.raftGroupID
        ) { broker, completion in
            BrokerLogLines.received(request, broker.logger)
            broker.stopReplica(request) { result in
                switch result {
                case .success: BrokerLogLines.stopped(request, broker.logger)
                case .failure(let refusal):
                    BrokerLogLines.stopFailed(request, refusal.description, broker.logger)
                }
                completion(result)
            }
        }
        return StopPartitionRaftGroupResponse(message: try result.get())
    }
}

extension Broker {
    /// For how long after a heartbeat the metadata still count as current.
    private static let currentMax = TimeAmount.seconds(5)

    /// Obeys an order to stop, unless the controllers seem to have forgotten the replica.
    ///
    /// They stop a replica without deleting it only if they do not know it, and nothing but a
    /// restart of the broker would start it again. If it is this broker's metadata that are out of
    /// date, they catch up, and the controllers repeat the order.
    func stopReplica(
        _ request: StopPartitionRaftGroupRequest,
        completion: @escaping (Result<String, Refusal>) -> Void
    ) {
        guard !request.purge, let node = request.nodeID,
            let running = shard.table.partition(of: request.raftGroupID)?.identity,
            let known = metadata.cluster.partition(request.raftGroupID),
            running.node == node, known.topicID == running.topicID, known.info.replica(node) != nil
        else { return shard.stop(request, completion: completion) }
        if let current = metadata.lastCurrent, current + Self.currentMax > .now() {
            shard.shared.limits.troubles.note(.olderControllers)
        }
        let message = "the broker knows it as \(running.topicName)-\(running.partition)"
        completion(.failure(Refusal("the replica is in use", message: message)))
    }
}

extension Shard {
    /// Stops a replica and perhaps deletes it; one that does not run is "not running".
    func stop(
        _ request: StopPartitionRaftGroupRequest,
        completion: @escaping (Result<String, Refusal>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        if let refusal = request.validate() { return completion(.failure(refusal)) }
        if let directory = request.directoryID, !manager.has(directory) {
            return completion(.failure(.wrongDirectory))
        }
        guard !starting.contains(request.raftGroupID) else {
            return completion(.failure(Refusal("Raft group is starting")))
        }
        // The log forgets a replica before that is durable. If a repeated order were confirmed now,
        // the next start might find the replica again, and nobody would ever delete it.
        guard !deleting.contains(request.raftGroupID) else {
            return completion(.failure(Refusal("an earlier deletion is not stored yet")))
        }
        // A newer replica may already have taken the place of the one that the order names.
        if let node = request.nodeID, !manager.holds(request.raftGroupID, node) {
            return completion(.success("not running"))
        }
        if isIdle(request) { return deleteIdle(request, completion: completion) }
        // Heartbeats name no topics: a controller that never knew a group cannot name its topic,
        // and may stop it all the same, but never delete it.
        let isUnnamed = request.topicID.id == .zero && !request.purge
        if let running = table.partition(of: request.raftGroupID), !isUnnamed,
            running.identity.topicID != request.topicID
        {
            // An order for another topic's group can only be a mistake: nothing is stopped.
            return completion(.failure(Refusal("wrong topic ID")))
        }
        recentStarts[request.raftGroupID] = nil
        unhost(request.raftGroupID)
        stopGroup(request) { result in
            switch result {
            case .success: completion(.success(""))
            case .failure(.notRunning): completion(.success("not running"))
            case .failure(let error): completion(.failure(Refusal("\(error)")))
            }
        }
    }

    /// Carries out an order that was checked, and remembers a deletion until it is durable.
    func stopGroup(
        _ request: StopPartitionRaftGroupRequest,
        completion: @escaping (Result<Void, RaftHostError>) -> Void
    ) {
        let group = request.raftGroupID
        if request.purge { deleting.insert(group) }
        manager.stopRaftGroup(group, request.nodeID, purge: request.purge) { result in
            // A log that has failed ends the daemon, so this does not last.
            if case .failure(.storage) = result { return completion(result) }
            self.deleting.remove(group)
            completion(result)
        }
    }
}
