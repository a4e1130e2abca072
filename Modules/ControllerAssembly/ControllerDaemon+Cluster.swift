import Controller
import Daemon
import DaemonAssembly
import InterBroker
import InterBrokerProtocol
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import RaftTransport
import ServiceLifecycle
import Settings

// Membership: how this controller founds a cluster, joins one, or leaves it.
extension ControllerDaemon {
    /// Bootstraps or joins a cluster unless this directory belongs to one already.
    ///
    /// A controller that waits to be added by an operator, or for other controllers, still becomes
    /// ready; ``work()`` keeps asking.
    public func joinCluster() async throws {
        guard try !recovered.get().isRecovered else { return }
        try await begin(try await bootstrap(waitsForPlace: false))
    }

    private func bootstrap(waitsForPlace: Bool) async throws -> ControllerStart {
        let parts = try recovered.get()
        var random = SystemRandomNumberGenerator()
        let bootstrap = ControllerBootstrap(
            own: InterBrokerTarget(
                id: settings.controllerID.rawValue,
                address: settings.advertised.peer.description
            ),
            directory: parts.raft.directory.directoryID,
            controllers: common.controllers,
            communicator: communicator(),
            clock: clock,
            logger: common.logger
        )
        do {
            return try await bootstrap.run(
                known: parts.raft.directory.cluster,
                waitsForPlace: waitsForPlace,
                expected: { [store] in store.expectedCluster },
                random: &random
            )
        } catch let refusal as BootstrapRefusal {
            throw DaemonFailure(status: .config, reason: refusal.description)
        }
    }

    private func begin(_ start: ControllerStart) async throws {
        switch start {
        case .notAdded: status.isWaiting = true
        case .founder(let cluster):
            let members = settings.peers.controllers.map {
                GroupIdentity.Member(
                    node: NodeID(owner: $0.id.rawValue, incarnation: 1),
                    address: $0.address.description
                )
            }
            let node = NodeID(owner: settings.controllerID.rawValue, incarnation: 1)
            try await startGroup(cluster, node, members, join: false)
        case .replica(let cluster, let node, let places):
            let members = places.map {
                GroupIdentity.Member(node: $0.node, address: $0.address)
            }
            try await startGroup(cluster, node, members, join: true)
        }
    }

    private func startGroup(
        _ cluster: ClusterID,
        _ node: NodeID,
        _ members: [GroupIdentity.Member],
        join: Bool
    ) async throws {
        let parts = try recovered.get()
        try parts.raft.directory.adopt(cluster)
        common.nameInJournal(cluster)
        let identity = GroupIdentity.metadata(node, members: members)
        setAddresses(from: identity)
        let started = parts.raft.manager.eventLoop.flatSubmit { () -> EventLoopFuture<Void> in
            let promise = parts.raft.manager.eventLoop.makePromise(of: Void.self)
            parts.raft.manager.value.startRaftGroup(
                identity,
                stateMachine: parts.machine.value,
                join: join
            ) { promise.completeWith($0.mapError { $0 as any Error }) }
            return promise.futureResult.map { self.campaignIfAlone(parts.raft.manager.value) }
        }
        try await started.get()
        store.setNode(node)
        // Others may learn the cluster's id only now that it is on this controller's disk.
        store.setClusterID(cluster)
        status.isWaiting = false
    }

    /// Why a controller may not start on the data of a member; nil if they are its own.
    static func refusal(ofData node: NodeID, by id: ControllerID) -> String? {
        guard node.owner != id.rawValue else { return nil }
        return """
            belongs to controller \(node.owner), but controller_id is \(id.rawValue): correct the \
            settings; a new controller needs an empty data directory
            """
    }

    /// Sets where to look for controllers: as the settings say, then as this replica was told.
    func setAddresses(from identity: GroupIdentity?) {
        let told = identity?.members.map {
            InterBrokerTarget(id: $0.node.owner, address: $0.address)
        }
        store.setConfigured(common.controllers, initial: told ?? [])
    }

    /// The only voter need not wait for an election timeout.
    func campaignIfAlone(_ manager: RaftManager) {
        guard let replica = manager.replica(.metadata),
            replica.configuration.voters == [replica.nodeID]
        else { return }
        manager.campaign(.metadata)
    }

    /// Does the controller's work until the daemon stops.
    public func work() async throws {
        let parts = try recovered.get()
        try await cancelWhenGracefulShutdown { [self] in
            do {
                if status.isWaiting {
                    try await begin(try await bootstrap(waitsForPlace: true))
                }
            } catch is CancellationError {
                return
            }
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await parts.controller.run(self.events) }
                group.addTask { await self.watchForRemoval(parts) }
                await group.waitForAll()
            }
        }
    }

    /// Once this controller is removed, it has no streams to the others any more: another one may
    /// have taken its number.
    private func watchForRemoval(_ parts: Parts) async {
        let watch = RemovalWatch(
            id: settings.controllerID,
            store: store,
            communicator: communicator(),
            clock: clock,
            logger: common.logger
        )
        guard (try? await watch.run()) != nil else { return }
        status.isRemoved = true
        try? await parts.raft.transport.eventLoop.submit { parts.raft.transport.value.shutdown() }
            .get()
    }

    /// Whether the controllers would lose their quorum with this one, in words; nil if not.
    ///
    /// The others are asked themselves: only a leader hears all of them, and it is about to go.
    func stopObstacle() async -> String? {
        // One that was removed while it was away still finds itself among the members it knows.
        guard let node = store.node, !status.isRemoved else { return nil }
        let obstacle = await controllersAway(node)
        let answer = await mayStop(ControlledShutdownRequest(isHindered: obstacle != nil))
        let isNeeded = store.members.voters.count > 2
        return common.stopObstacle(obstacle, answer: answer, isNeeded: isNeeded)
    }

    /// What the leader says to a stop; nil if none answers.
    private func mayStop(
        _ request: ControlledShutdownRequest
    ) async -> ControlledShutdownResponse? {
        let own = settings.controllerID
        guard let leader = store.leadership.leader else { return nil }
        if leader == own {
            let controller = try? recovered.get().controller
            return try? await controller?.controlledShutdown(request, of: .controller, own.rawValue)
        }
        guard let address = store.address(of: leader) else { return nil }
        let target = InterBrokerTarget(id: leader.rawValue, address: address)
        return try? await communicator().send(request, to: target)
    }

    private func controllersAway(_ node: NodeID) async -> String? {
        let members = store.members
        let live = await withTaskGroup(of: NodeID?.self) { group in
            for other in Set(members.voters + members.votersOutgoing) where other != node {
                group.addTask { await self.answers(other) ? other : nil }
            }
            return await group.reduce(into: Set<NodeID>()) { live, node in
                if let node { live.insert(node) }
            }
        }
        let missed = members.votersMissed(whenStopping: node) { live.contains($0) }
        guard !missed.isEmpty else { return nil }
        let away = missed.map { "\($0.owner)" }.joined(separator: ", ")
        return "without this one the controllers would lose their quorum while \(away) is away"
    }

    /// Whether a controller of this cluster answers under another one's number.
    private func answers(_ node: NodeID) async -> Bool {
        guard let address = store.address(of: ControllerID(node.owner)) else { return false }
        let target = InterBrokerTarget(id: node.owner, address: address)
        let answer = try? await communicator().send(ControllerDiscoverRequest(), to: target)
        return answer.map { $0.clusterID == store.clusterID } ?? false
    }

    /// For questions to other controllers: who they are, and what they know.
    private func communicator() -> any InterBrokerCommunicator {
        common.communicator(
            InterBrokerCaller(role: common.role, id: common.id, clusterID: store.clusterID),
            common.callOptions(deadline: .seconds(2))
        )
    }
}
