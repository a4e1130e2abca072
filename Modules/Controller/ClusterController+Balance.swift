import InterBroker
import InterBrokerProtocol
import Metadata
import Model

// Where replicas lie: plans for people, and brokers that are decommissioned.
extension ClusterController {
    /// The most moves, and the most partitions that cannot move, that a response names; 1,000.
    private static let namedMax = 1_000

    /// Answers with a plan; if asked to, it begins or ends the decommissioning of a broker before.
    ///
    /// The caller carries a plan out by reassignments, a few at a time. A broker that is
    /// decommissioned is emptied by `emptyLeavingBrokers`.
    func balanceCluster(
        _ request: ControllerBalanceClusterRequest
    ) async throws(Refusal) -> ControllerBalanceClusterResponse {
        let full = try requireLeaderState().fullBrokers.sorted()
        let id = request.brokerID
        do throws(RequestFailure) {
            switch request.action {
            case .planReplicas, .planLeaders: break
            case .planDecommission: _ = try known(id)
            case .decommission: try await decommission(try known(id))
            case .recommission: try await commitOrThrow(.recommissionBroker(try known(id)))
            }
        } catch {
            return ControllerBalanceClusterResponse(
                errorCode: error.code.rawValue,
                message: error.message
            )
        }
        // Many plans at once would take all threads, also those that answer heartbeats.
        let earlier = lastPlan
        let plan = Task {
            _ = await earlier?.value
            let replicasMax = configuration.partitionsPerBrokerMax
            return await Self.plan(request, store.metadata, replicasMax, full: full)
        }
        lastPlan = plan
        return await plan.value
    }

    private func decommission(_ id: BrokerID) async throws(RequestFailure) {
        guard store.metadata.broker(id) != nil else { return }
        do throws(RequestFailure) {
            try await commitOrThrow(.decommissionBroker(id))
        } catch {
            // An earlier decommission may have removed it while this command waited.
            guard store.metadata.broker(id) == nil, store.metadata.isLeaving(id) else {
                throw error
            }
        }
    }

    /// The broker that a request names, if the cluster has it or has decommissioned it.
    private func known(_ id: BrokerID?) throws(RequestFailure) -> BrokerID {
        guard let id, store.metadata.broker(id) != nil || store.metadata.isLeaving(id) else {
            let name = id.map { "\($0)" } ?? "without a number"
            throw RequestFailure(.brokerIDNotRegistered, "there is no broker \(name)")
        }
        return id
    }

    /// Makes a plan outside of the actor, since a large cluster takes a while.
    private nonisolated static func plan(
        _ request: ControllerBalanceClusterRequest,
        _ metadata: ClusterMetadata,
        _ replicasMax: Int,
        full: [BrokerID]
    ) async -> ControllerBalanceClusterResponse {
        var leaving: BrokerID?
        if request.action == .planDecommission { leaving = request.brokerID }
        var balancer = metadata.balancer(replicasMax: replicasMax, besides: leaving)
        let limit = max(1, request.movesMax)
        let plan =
            switch request.action {
            // The tool refuses moves to full disks; without them it would call the cluster even.
            case .planReplicas: balancer.balance(atMost: limit)
            case .planLeaders: balancer.balanceLeaders()
            case .planDecommission, .decommission, .recommission: balancer.evacuate(avoiding: full)
            }
        let moves = plan.moves + plan.leaderChanges
        // The plan is for all brokers that leave, and the question is about one.
        let blocked = plan.blocked.filter { blocked in
            guard let id = request.brokerID else { return true }
            return metadata.partition(blocked.group)?.info.uses(id) == true
        }
        var response = ControllerBalanceClusterResponse(
            moves: moves.prefix(namedMax).compactMap { move in
                guard let partition = metadata.partition(move.group), let target = move.brokers
                else { return nil }
                return PlannedMove(
                    topicName: partition.topic.text,
                    partitionID: partition.info.partition,
                    replicas: partition.info.desired.map(\.broker),
                    target: target
                )
            },
            moveCount: moves.count,
            blocked: blocked.prefix(namedMax).compactMap { blocked in
                metadata.partition(blocked.group).map { partition in
                    BlockedPartition(
                        topicName: partition.topic.text,
                        partitionID: partition.info.partition,
                        reason: blocked.obstacle.description
                    )
                }
            },
            blockedCount: blocked.count,
            // The metadata keep those that are removed too, should they come back.
            leavingBrokers: metadata.leavingBrokers.map(\.broker).filter {
                metadata.broker($0) != nil
            }
        )
        if let id = request.brokerID {
            response.isKnown = metadata.broker(id) != nil
            // A broker that is away deletes nothing, and its removal does not wait for that.
            response.replicaCount =
                metadata.broker(id)?.isOnline == true
                ? metadata.replicaCount(on: id)
                : metadata.topics.lazy.flatMap(\.partitions).count { $0.uses(id) }
        }
        return response
    }

    // MARK: Decommissioned brokers

    /// Begins the next moves away from brokers that are decommissioned, and removes those that hold
    /// nothing; a broker that runs ends when it hears of that.
    ///
    /// The metadata say which brokers leave, so a new leader goes on.
    func emptyLeavingBrokers() {
        let metadata = store.metadata
        guard !metadata.leavingBrokers.isEmpty, let leaderState else { return }
        for leaving in metadata.leavingBrokers {
            guard let broker = metadata.broker(leaving.broker), metadata.isFree(broker.id),
                !broker.isOnline || mayEnd(broker, metadata),
                self.leaderState?.changing.insert(broker.id).inserted == true
            else { continue }
            let run = BrokerRun(broker)
            // Its silence is wanted then, and not logged as a failure.
            if broker.isOnline { self.leaderState?.leaving.insert(broker.id) }
            startTask { controller in
                if broker.isOnline { await controller.commit(.brokerOffline(run)) }
                await controller.commit(.removeBroker(run))
                await controller.changed(run.broker)
            }
        }
        // Brokers that are removed stay in the list for ever, and a plan takes a while.
        guard metadata.brokers.contains(where: { metadata.isLeaving($0.id) }) else { return }
        let room = movesAllowed - metadata.advancingReassignmentCount
        guard room > 0, !leaderState.isEmptyingBrokers, knowsFullBrokers else { return }
        var balancer = metadata.balancer(replicasMax: configuration.partitionsPerBrokerMax)
        let full = leaderState.fullBrokers.sorted()
        let moves = balancer.evacuate(atMost: room, avoiding: full).moves
        guard !moves.isEmpty else { return }
        self.leaderState?.isEmptyingBrokers = true
        startTask { controller in
            for move in moves { await controller.commit(move, plannedIn: metadata) }
            await controller.movesBegan(leaderState.epoch)
        }
    }

    /// Whether a decommissioned broker has copies, while no move is under way or about to begin.
    var hasStalledDecommission: Bool {
        let metadata = store.metadata
        guard !metadata.leavingBrokers.isEmpty, metadata.reassignmentCount == 0,
            leaderState?.isEmptyingBrokers == false, leaderState?.needsPlan == false,
            knowsFullBrokers
        else { return false }
        return metadata.brokers.contains { metadata.isLeaving($0.id) && !metadata.isFree($0.id) }
    }

    /// Whether a broker that runs can be removed: it has deleted what it held, knows what it means,
    /// and is not the last one.
    private func mayEnd(_ broker: BrokerInfo, _ metadata: ClusterMetadata) -> Bool {
        metadata.replicaCount(on: broker.id) == 0
            && leaderState?.tracker.featureLevel(of: broker.id) ?? 1 >= FeatureLevel.endingBrokers
            && metadata.onlineBrokers.contains { !metadata.isLeaving($0.id) }
    }

    private func movesBegan(_ epoch: ControllerEpoch) {
        guard leaderState?.epoch == epoch else { return }
        leaderState?.isEmptyingBrokers = false
        leaderState?.needsPlan = true
    }
}
