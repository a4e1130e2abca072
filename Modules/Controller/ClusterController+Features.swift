import InterBrokerProtocol
import Metadata
import Model
import Raft

// Feature levels: the cluster uses a new feature only when every daemon knows it.
extension ClusterController {
    /// What a leader remembers of its questions about the other daemons' levels.
    struct FeatureWatch {
        /// Whether the daemons are being asked at the moment.
        var isLooking = false
        /// When they were last asked.
        var looked: Duration?
        /// The last reason why the level could not be raised.
        var obstacle: String?
        /// Brokers whose release is too old; each is logged once.
        var refused: Set<BrokerID> = []
    }

    /// The time between two rounds of questions; 5 s.
    private static let featureLookInterval = Duration.seconds(5)

    /// Raises the level as soon as every daemon knows a higher one.
    func watchFeatures() {
        let level = FeatureLevel.newest
        guard configuration.raisesFeatureLevel, store.metadata.featureLevel < level,
            !store.metadata.controllerReplicas.isEmpty, let watch = leaderState?.features,
            !watch.isLooking,
            watch.looked.map({ clock.now - $0 >= Self.featureLookInterval }) ?? true
        else { return }
        leaderState?.features.isLooking = true
        leaderState?.features.looked = clock.now
        startTask { controller in
            await controller.raiseFeatureLevel(to: level)
            await controller.lookedAtFeatures()
        }
    }

    /// Holds the first brokers of a new cluster back until its level has risen, or cannot rise.
    ///
    /// A broker serves clients once it is registered. At level 1 it would refuse quotas, users,
    /// compaction and more, with errors after which clients do not try again.
    func waitForFirstLevel(_ request: RegisterBrokerRequest) async {
        guard configuration.raisesFeatureLevel, request.featureLevel ?? 1 >= FeatureLevel.newest
        else { return }
        _ = await wait(until: clock.now + configuration.firstLevelWait) { metadata, leaderState in
            metadata.featureLevel > 1 || !metadata.brokers.isEmpty
                || leaderState.features.obstacle != nil
        }
    }

    private func lookedAtFeatures() { leaderState?.features.isLooking = false }

    private func raiseFeatureLevel(to level: Int) async {
        guard let leaderState else { return }
        let obstacle = await knownFeatures(leaderState).obstacle(to: level)
        guard let obstacle else {
            await commit(.setFeatureLevel(level))
            return
        }
        // During an upgrade the reason changes with each daemon, and each change is logged.
        if obstacle != leaderState.features.obstacle {
            LogLines.featureLevelWaits(level, obstacle, logger)
        }
        self.leaderState?.features.obstacle = obstacle
    }

    /// Raises the level for an operator, or answers why it cannot be raised.
    func updateFeatures(
        _ request: ControllerUpdateFeaturesRequest
    ) async throws(Refusal) -> ControllerUpdateFeaturesResponse {
        let leaderState = try requireLeaderState()
        let current = store.metadata.featureLevel
        guard request.level <= FeatureLevel.newest else {
            return ControllerUpdateFeaturesResponse(
                refusal: """
                    feature level \(request.level) is not known to controller \(configuration.id), \
                    whose newest is \(FeatureLevel.newest)
                    """
            )
        }
        guard request.level >= current else {
            return ControllerUpdateFeaturesResponse(
                refusal: "the cluster is at feature level \(current), and the level never goes back"
            )
        }
        guard request.level > current else { return ControllerUpdateFeaturesResponse() }
        if let obstacle = await knownFeatures(leaderState).obstacle(to: request.level) {
            return ControllerUpdateFeaturesResponse(refusal: obstacle)
        }
        guard !request.validateOnly else { return ControllerUpdateFeaturesResponse() }
        do {
            _ = try await proposer.propose(.setFeatureLevel(request.level))
        } catch {
            throw refusal(of: error)
        }
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return ControllerUpdateFeaturesResponse()
    }

    /// Asks all controllers for their level, and uses the levels that brokers have reported.
    ///
    /// A broker that is offline is ignored if it holds no replicas or is decommissioned: it may
    /// never come back.
    private func knownFeatures(_ leaderState: LeaderState) async -> KnownFeatures {
        let metadata = store.metadata
        var daemons: [KnownFeatures.Daemon] = []
        for broker in metadata.brokers {
            let name = "broker \(broker.id)"
            if broker.isOnline {
                let level = leaderState.tracker.featureLevel(of: broker.id)
                daemons.append(KnownFeatures.Daemon(name: name, level: level))
            } else if !metadata.isLeaving(broker.id), !metadata.replicas(on: broker.id).isEmpty {
                daemons.append(KnownFeatures.Daemon(name: name, level: nil))
            }
        }
        for replica in metadata.controllerReplicas
        where replica.state != .leaving && replica.id != configuration.id {
            let answer = await ask(replica.id, at: replica.address, leaderState)
            daemons.append(
                KnownFeatures.Daemon(
                    name: "controller \(replica.id)",
                    level: answer.map { $0.featureLevel ?? 1 }
                )
            )
        }
        return KnownFeatures(daemons: daemons)
    }

    /// Throws if a broker's release cannot read what the cluster writes.
    func requireFeatures(of id: BrokerID, level: Int?) throws(Refusal) {
        guard let text = missingFeature(of: level) else {
            leaderState?.features.refused.remove(id)
            return
        }
        // An old release may not log why it was refused.
        if leaderState?.features.refused.insert(id).inserted == true {
            LogLines.brokerNotAdmitted(id, text, logger)
        }
        throw .releaseTooOld("broker \(id) \(text)")
    }

    /// Throws if a controller's release cannot read what the cluster writes.
    func requireFeatures(of id: ControllerID, level: Int?) throws(RequestFailure) {
        guard let text = missingFeature(of: level) else { return }
        throw RequestFailure(.invalidRequest, "controller \(id) \(text)")
    }

    /// Why a daemon that knows this level cannot take part; nil if it can.
    private func missingFeature(of level: Int?) -> String? {
        let needed = store.metadata.featureLevel
        guard level ?? 1 < needed else { return nil }
        return """
            runs a release that does not know feature level \(needed), which the cluster uses: \
            Martlet \(FeatureLevel.release(of: needed) ?? "\(needed)") or later is needed
            """
    }
}

/// Refuses commands that some daemon of the cluster cannot read.
struct FeatureGate: MetadataProposer {
    let log: any MetadataProposer
    let store: MetadataStore

    func propose(_ command: MetadataCommand) async throws(ProposalFailure) -> [Effect] {
        let level = store.metadata.featureLevel
        if case .setFeatureLevel = command { return try await log.propose(command) }
        guard command.level <= level else {
            throw .refused(
                """
                this needs feature level \(command.level), and the cluster is at \(level): \
                martlet cluster upgrade raises it
                """
            )
        }
        return try await log.propose(command)
    }

    func quorum() async -> QuorumView? { await log.quorum() }

    func changeMembers(_ changes: [ConfChangeSingle]) async { await log.changeMembers(changes) }

    func transferLeadership(to node: NodeID) async { await log.transferLeadership(to: node) }
}
