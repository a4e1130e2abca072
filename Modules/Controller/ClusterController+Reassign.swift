import InterBroker
import InterBrokerProtocol
import Metadata
import Model

// Reassignments: the metadata hold the target, the groups change their members, their leaders
// report.
extension ClusterController {
    /// Commits on which brokers partitions are to be; the groups then move there by themselves.
    func reassignPartitions(
        _ request: ReassignPartitionsRequest
    ) async throws(Refusal) -> ReassignPartitionsResponse {
        _ = try requireLeaderState()
        var results: [PartitionResult] = []
        for move in request.partitions {
            var result = PartitionResult(
                topicName: move.topicName,
                partitionID: move.partitionID,
                errorCode: 0
            )
            do throws(RequestFailure) {
                try await reassign(move)
            } catch {
                result.errorCode = error.code.rawValue
                result.message = error.message
            }
            results.append(result)
        }
        let version = store.version
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return ReassignPartitionsResponse(partitions: results, metadataVersion: version)
    }

    private func reassign(_ move: PartitionMove) async throws(RequestFailure) {
        await takeTurn(.changing(move.topicName))
        defer { endTurn(.changing(move.topicName)) }
        guard let topic = TopicName(move.topicName).flatMap({ store.metadata.topic($0) }),
            let info = topic.partition(move.partitionID)
        else {
            throw RequestFailure(
                .unknownTopicOrPartition,
                "This server does not host this topic-partition."
            )
        }
        if let brokers = move.replicas {
            // The same checks as for the first partition of a new topic.
            let holding = info.desired.map(\.broker)
            _ = try TopicValidation.validate(
                ["0": brokers],
                from: 0,
                holding: holding,
                in: store.metadata
            )
            let new = brokers.filter { !holding.contains($0) }
            try checkCapacity(for: [new], in: store.metadata)
            // While a topic gets more copies, its partitions have different numbers of them. A
            // move that keeps the number of its partition chooses none.
            if brokers.count != holding.count { try await fixReplicas(of: topic, brokers.count) }
        }
        try await commitOrThrow(
            .reassignPartition(PartitionReassignment(group: info.group, brokers: move.replicas))
        )
    }

    /// Ends the automatic choice of the number of replicas when an operator chooses another number.
    private func fixReplicas(of topic: TopicInfo, _ count: Int) async throws(RequestFailure) {
        guard topic.configs.hasAutomaticReplicas, count != topic.replicationFactor else { return }
        try await configure(topic) { $0[TopicConfig.martletReplicationFactor.name] = nil }
    }

    /// Adds copies to topics that were created when there were too few brokers.
    ///
    /// A tenth of each broker's capacity is left free, so that new topics can still be created.
    func addCopies() {
        guard let leaderState, !leaderState.isAddingCopies, knowsFullBrokers else { return }
        let metadata = store.metadata
        let limit = configuration.partitionsPerBrokerMax
        let missing = metadata.missingCopies(
            atMost: movesAllowed,
            replicasMax: limit - limit / 10,
            avoiding: leaderState.fullBrokers.sorted()
        )
        if let topic = missing.topicWithoutRoom, !leaderState.hasLoggedNoRoom {
            self.leaderState?.hasLoggedNoRoom = true
            LogLines.topicHasNoRoom(topic, partitionsPerBrokerMax: limit, logger)
        }
        let moves = missing.moves
        guard !moves.isEmpty else { return }
        self.leaderState?.isAddingCopies = true
        for move in moves {
            guard let partition = metadata.partition(move.group),
                self.leaderState?.topicsWithNewCopies.insert(partition.topicID).inserted == true
            else { continue }
            let count = (partition.info.replicas.count, move.brokers?.count ?? 0)
            LogLines.topicGetsCopies(partition.topic, count.0, count.1, logger)
        }
        startTask { controller in
            for move in moves { await controller.commit(move, plannedIn: metadata) }
            await controller.copiesAdded(leaderState.epoch)
        }
    }

    /// Commits a move of the controller's own, unless the partition has another target by now.
    ///
    /// An operator may have chosen one since the plan was made, or a fixed number of copies.
    func commit(_ move: PartitionReassignment, plannedIn earlier: ClusterMetadata) async {
        guard let planned = earlier.partition(move.group) else { return }
        await takeTurn(.changing(planned.topic.text))
        defer { endTurn(.changing(planned.topic.text)) }
        let present = store.metadata
        guard let info = present.partition(move.group)?.info,
            info.desired.map(\.broker) == planned.info.desired.map(\.broker),
            present.topic(planned.topicID)?.configs.hasAutomaticReplicas
                == earlier.topic(planned.topicID)?.configs.hasAutomaticReplicas
        else { return }
        await commit(.reassignPartition(move))
    }

    private func copiesAdded(_ epoch: ControllerEpoch) {
        guard leaderState?.epoch == epoch else { return }
        leaderState?.isAddingCopies = false
        leaderState?.needsPlan = true
    }

    /// How many partitions may be moving at the same time before more copies are added or moved
    /// away; 10.
    static let copyMovesMax = 10

    /// `copyMovesMax`, and one more for each move that seems to advance but waits at lost records.
    ///
    /// The metadata do not show that. Such a move copies nothing, perhaps for ever.
    var movesAllowed: Int {
        let metadata = store.metadata
        var waiting: Set<RaftGroupID> = []
        for (id, groups) in leaderState?.waitingMoves ?? [:]
        where metadata.broker(id)?.isOnline == true {
            waiting.formUnion(groups)
        }
        guard !waiting.isEmpty else { return Self.copyMovesMax }
        let count: Int = metadata.advancingReassignments.count { waiting.contains($0.group) }
        return Self.copyMovesMax + count
    }

    /// Notes which of the moves that a broker leads wait at lost records; others may begin then.
    func noteWaitingMoves(_ groups: Set<RaftGroupID>, of broker: BrokerID) {
        let known: Set<RaftGroupID> = leaderState?.waitingMoves[broker] ?? []
        guard groups != known else { return }
        leaderState?.waitingMoves[broker] = groups
        leaderState?.needsPlan = true
    }

    /// Takes the members that a group has committed; commits them if they differ from the metadata.
    ///
    /// Only the group's leader knows them. If this controller does not know the group's leader yet,
    /// it accepts the report of any broker with a replica.
    func handle(_ report: MembersReport, from broker: BrokerID) {
        let members = GroupMembers(
            group: report.group,
            version: report.targetVersion,
            voters: report.voters,
            learners: report.learners
        )
        let leader = leaderState?.leaders.leader(of: report.group)?.node.broker
        guard let info = store.metadata.partition(report.group)?.info,
            !info.replicas(on: broker).isEmpty, leader == nil || leader == broker,
            info.learns(from: members), leaderState?.settling.insert(report.group).inserted == true
        else { return }
        startTask { controller in
            await controller.commit(.membersChanged(members))
            await controller.settled(report.group)
        }
    }

    private func settled(_ group: RaftGroupID) { leaderState?.settling.remove(group) }

    /// Replaces lost replicas by new ones.
    func replace(_ lost: [ReplicaReference]) {
        // Thousands may be lost at once. The next plan contains the rest.
        let some = Array(lost.prefix(Self.replacementsMax))
        guard let state = leaderState else { return }
        for replica in some { leaderState?.orders.begin(replica) }
        let byLeader = Dictionary(grouping: some) { leaderToAsk(about: $0)?.node.broker }
        for (broker, replicas) in byLeader {
            startTask { await $0.replace(replicas, asking: broker, state) }
        }
    }

    private func replace(
        _ replicas: [ReplicaReference],
        asking broker: BrokerID?,
        _ state: LeaderState
    ) async {
        var done = replicas
        if let broker { done = await stillLed(replicas, by: broker, state) }
        if !done.isEmpty, await commit(.replaceReplicas(done)) == nil { done = [] }
        finish(done, failed: Set(replicas).subtracting(done).sorted(), state.epoch)
    }

    /// The reported leader, if the partition moves and the replica's directory may come back.
    ///
    /// The report may be old: the missing replica may have become the only voter since.
    private func leaderToAsk(about reference: ReplicaReference) -> LeaderReport? {
        let metadata = store.metadata
        guard let info = metadata.partition(reference.group)?.info, info.reassignment != nil,
            let replica = info.replica(reference.node),
            metadata.broker(replica.broker)?.misses(replica.directoryID) == true
        else { return nil }
        return leaderState?.leaders.leader(of: reference.group)
    }

    /// The replicas whose groups a broker still leads in the term that it has reported.
    private func stillLed(
        _ replicas: [ReplicaReference],
        by id: BrokerID,
        _ state: LeaderState
    ) async -> [ReplicaReference] {
        guard let broker = store.metadata.broker(id), let caller = state.callers[id] else {
            return []
        }
        let target = InterBrokerTarget(id: id.rawValue, address: broker.peerAddress)
        let reports = replicas.compactMap { state.leaders.leader(of: $0.group) }
        var led: Set<RaftGroupID> = []
        for first in stride(from: 0, to: reports.count, by: configuration.ordersPerCallMax) {
            let some = reports[first...].prefix(configuration.ordersPerCallMax)
            let answers = await communicator(state, to: caller, limit: Self.surveyMax).send(
                batch: some.map { RecoverReplicaRequest(group: $0.group, node: $0.node) },
                to: target
            )
            for case (let report, .success(let answer)) in zip(some, answers)
            where answer.hasLeader && answer.term == report.term {
                led.insert(report.group)
            }
        }
        // A directory may have come back in the meantime.
        return replicas.filter { led.contains($0.group) && leaderToAsk(about: $0) != nil }
    }

    /// How many replicas one command replaces at most; 1,000.
    static let replacementsMax = 1_000
}
