import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog

/// Starts this broker's replica of a partition, on the order of the controller leader.
///
/// Cluster, target and controller epoch are checked by the listener, group id, names and members
/// by the request itself, before this is called.
struct StartPartitionRaftGroupHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: StartPartitionRaftGroupRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> StartPartitionRaftGroupResponse {
        let result: Result<String, Refusal> = await broker.wait(
            on: request.raftGroupID
        ) { broker, completion in
            BrokerLogLines.received(request, broker.logger)
            broker.shard.start(request, context.header.requestID) {
                result in
                switch result {
                case .success: BrokerLogLines.started(request, broker.logger)
                case .failure(let refusal):
                    BrokerLogLines.startFailed(request, refusal.description, broker.logger)
                }
                completion(result)
            }
        }
        return StartPartitionRaftGroupResponse(message: try result.get())
    }
}

extension Shard {
    /// Starts a replica; a repeated order for one that runs with these members is a success.
    ///
    /// The broker's own copy of the metadata does not decide: it may lag behind the order.
    func start(
        _ request: StartPartitionRaftGroupRequest,
        _ id: RequestID,
        completion: @escaping (Result<String, Refusal>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        if let refusal = request.validate() { return completion(.failure(refusal)) }
        guard manager.has(request.directoryID) else {
            return completion(.failure(.wrongDirectory))
        }
        let identity: GroupIdentity
        switch self.identity(of: request) {
        case .success(let made): identity = made
        case .failure(let refusal): return completion(.failure(refusal))
        }
        // Only controllers that have forgotten a topic give one of its groups to another.
        if let known = shared.metadata.partition(identity.group), known.topicID != identity.topicID
        {
            shared.limits.troubles.note(.olderControllers)
        }
        if let running = table.partition(of: request.raftGroupID) {
            let isReplay =
                recentStarts[request.raftGroupID] == id
                || isSame(running.identity, identity, join: request.join)
            return completion(isReplay ? .success("already running") : .failure(.alreadyRunning))
        }
        guard starting.insert(request.raftGroupID).inserted else {
            return completion(.failure(.alreadyRunning))
        }
        recentStarts[request.raftGroupID] = id
        let partition = makePartition(identity)
        manager.startRaftGroup(
            identity,
            in: request.directoryID,
            stateMachine: partition,
            join: request.join,
            beginning: request.origin.map { partition.beginning(at: $0.offset, in: $0.term) }
        ) { result in
            self.starting.remove(request.raftGroupID)
            switch result {
            case .success:
                // The metadata may have changed while the disk was at work.
                self.configure(partition)
                self.host(partition)
                if let term = self.formerTerm(of: request) {
                    partition.replica?.skipTerms(through: term)
                }
                if !request.join, identity.members.count == 1, self.options.lastTerm > 0 {
                    // The partition may have existed before somebody accepted an older copy: then
                    // clients may know later terms.
                    try? self.leadAlone(identity.group, at: request.origin?.term ?? 0)
                } else if !request.join {
                    self.campaignIfPreferred(identity, attempt: 0)
                }
                completion(.success(""))
            case .failure(let error): completion(.failure(Refusal("\(error)")))
            }
        }
    }

    /// The last term of a deleted topic whose name a new group takes; nil if none is known.
    ///
    /// A controller knows it only if it has led since the deletion.
    private func formerTerm(of request: StartPartitionRaftGroupRequest) -> Term? {
        guard !request.join, let name = TopicName(request.topicName),
            let own = formerTerms[name]
        else { return request.formerTerm }
        return max(own, request.formerTerm ?? 0)
    }

    /// The durable identity that an order gives to this broker's replica.
    private func identity(
        of request: StartPartitionRaftGroupRequest
    ) -> Result<GroupIdentity, Refusal> {
        guard let members = request.members else { return .failure(.invalidField("node_members")) }
        guard request.partitionID.rawValue < PartitionTable.partitionsMax else {
            return .failure(.invalidField("partition_id"))
        }
        let own = members.filter { $0.node.broker == options.brokerID }
        // A replica that is added later names its predecessors too; its own is the newest.
        guard let node = own.map(\.node).max() else {
            return .failure(Refusal("wrong broker ID", message: "no member lives on this broker"))
        }
        return .success(
            GroupIdentity(
                group: request.raftGroupID,
                topicID: request.topicID,
                topicName: request.topicName,
                partition: request.partitionID,
                node: node,
                members: members.map { .init(node: $0.node, address: $0.address) }
            )
        )
    }

    private func isSame(_ one: GroupIdentity, _ other: GroupIdentity, join: Bool) -> Bool {
        guard one.topicID == other.topicID, one.partition == other.partition,
            one.node == other.node
        else { return false }
        // A replica that joins takes the members from the log; the order only gives it their
        // addresses.
        return join || one.members.map(\.node).sorted() == other.members.map(\.node).sorted()
    }

    /// Lets the preferred leader of a new group campaign until the group has a leader.
    ///
    /// The other members may not run yet and cannot vote then. So it campaigns several times within
    /// a second; after that the election timeout does the same. The metadata say which leader is
    /// preferred. If they have not arrived yet, it follows from the partition's number, in the same
    /// way on every broker.
    private func campaignIfPreferred(_ identity: GroupIdentity, attempt: Int) {
        guard let running = table.partition(of: identity.group),
            running.identity.node == identity.node,
            manager.leader(of: identity.group) == nil
        else { return }
        let members = identity.members.map(\.node).sorted()
        let turn = members[Int(identity.partition.rawValue) % members.count]
        let preferred = info(of: identity.group)?.preferredLeader
        if (preferred ?? turn) == identity.node,
            preferred != nil || attempt > 0 || members.count == 1
        {
            manager.campaign(identity.group)
        }
        guard attempt < Self.campaignDelays.count else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.scheduleTask(in: Self.campaignDelays[attempt]) {
            bound.value.campaignIfPreferred(identity, attempt: attempt + 1)
        }
    }

    private static let campaignDelays: [TimeAmount] = [20, 50, 100, 200, 400].map {
        .milliseconds($0)
    }
}
