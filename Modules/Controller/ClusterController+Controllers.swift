import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Raft
import Security

// Changes of the controllers' own group: adding, replacing and removing controllers.
extension ClusterController {
    /// What a leader remembers of a change of the controllers that is in progress.
    struct QuorumWatch {
        /// Whether the group is being examined at the moment.
        var isLooking = false
        /// The end of the log at an earlier moment, and that moment.
        var mark: (index: LogIndex, at: Duration)?
        /// The members at the last examination, and since when they have been the same.
        var members: (state: ConfState, since: Duration)?
        /// When the leadership was last handed over.
        var transferred: Duration?
        /// The step that was logged last.
        var logged: QuorumStep?
    }

    /// How old the mark may get that a replica must reach to count as caught up: a second.
    private static let markAge = Duration.seconds(1)
    /// The time until every replica knows new members.
    ///
    /// A replica that does not know them cannot lead.
    private static let newsTime = Duration.milliseconds(300)
    /// The time between two attempts to hand over the leadership: a second.
    private static let transferPause = Duration.seconds(1)
    /// How long a controller may take to answer who it is: 2 s.
    private static let questionMax = Duration.seconds(2)

    /// Examines the controllers' group while a change is in progress or not committed.
    func watchControllers() {
        let metadata = store.metadata
        let replicas = metadata.controllerReplicas
        let isDue =
            replicas.isEmpty
            || replicas.contains {
                $0.state != .voting || !metadata.controllers.contains($0.id)
            }
        guard isDue, leaderState?.quorum.isLooking == false else { return }
        leaderState?.quorum.isLooking = true
        startTask { controller in
            await controller.lookAtControllers()
            await controller.looked()
        }
    }

    private func looked() { leaderState?.quorum.isLooking = false }

    private func lookAtControllers() async {
        guard let view = await proposer.quorum() else { return }
        guard !store.metadata.controllerReplicas.isEmpty else { return await recordFounders(view) }
        let recorded = store.metadata.controllers
        for peer in view.peers where peer.match > 0 {
            // This is how a controller that has lost its disk is recognised later.
            let id = ControllerID(peer.node.owner)
            if !recorded.contains(id) { await commit(.controllerJoined(id)) }
        }
        guard let mark = mark(view) else { return }
        let replicas = store.metadata.controllerReplicas
        guard let step = QuorumStep.next(for: replicas, in: view, mark: mark) else { return }
        if leaderState?.quorum.logged != step { LogLines.controllerStep(step, logger) }
        leaderState?.quorum.logged = step
        switch step {
        case .record(let members): await commit(.controllersChanged(members))
        case .members(.wait): break
        case .members(.change(let changes)): await proposer.changeMembers(changes)
        case .members(.transfer(let node)): await transfer(to: node)
        }
    }

    private func recordFounders(_ view: QuorumView) async {
        let founders = view.members.voters.compactMap { node in
            store.address(of: ControllerID(node.owner)).map {
                ControllerReplica(node: node, directoryID: nil, address: $0, state: .voting)
            }
        }
        guard founders.count == view.members.voters.count else { return }
        await commit(.controllersFounded(founders))
    }

    /// Notes the end of the log and the members; nil if this controller does not lead any more.
    private func mark(_ view: QuorumView) -> LogIndex? {
        guard var watch = leaderState?.quorum else { return nil }
        let now = clock.now
        let isOld = watch.mark.map { now - $0.at >= Self.markAge } ?? true
        let mark = isOld ? (index: view.lastIndex, at: now) : watch.mark
        watch.mark = mark
        if watch.members?.state != view.members { watch.members = (view.members, now) }
        leaderState?.quorum = watch
        return mark?.index
    }

    private func transfer(to node: NodeID) async {
        guard let watch = leaderState?.quorum, let members = watch.members else { return }
        let now = clock.now
        guard now - members.since >= Self.newsTime,
            watch.transferred.map({ now - $0 >= Self.transferPause }) ?? true
        else { return }
        leaderState?.quorum.transferred = now
        await proposer.transferLeadership(to: node)
    }

    // MARK: Addresses

    /// Replaces loopback addresses in the metadata once there are controllers on other machines.
    ///
    /// A cluster that began on one machine has its first controller there. The others would call
    /// themselves instead of it.
    func replaceLoopbackAddresses() {
        let replicas = store.metadata.controllerReplicas
        guard replicas.contains(where: { !Self.isLoopback($0.address) }) else { return }
        for replica in replicas where replica.state == .voting && Self.isLoopback(replica.address) {
            startTask { await $0.recordOtherAddress(of: replica) }
        }
    }

    /// Commits the first address from the settings at which this very replica answers.
    private func recordOtherAddress(of replica: ControllerReplica) async {
        guard let leaderState else { return }
        var addresses = store.addresses(of: replica.id)
        if replica.id == configuration.id, let own = configuration.address { addresses.append(own) }
        for address in addresses where !Self.isLoopback(address) {
            guard let found = await ask(replica.id, at: address, leaderState),
                found.clusterID == store.clusterID, found.nodeID == replica.node,
                let directory = found.directoryID,
                store.metadata.controllerReplicas.contains(replica)
            else { continue }
            let placement = ControllerPlacement(
                id: replica.id,
                node: replica.node,
                directoryID: directory,
                address: address
            )
            await commit(.placeController(placement))
            return
        }
    }

    private static func isLoopback(_ address: String) -> Bool {
        guard let host = Address(address)?.host else { return false }
        return host == "localhost" || IPAddressBits(host)?.isLoopback == true
    }

    // MARK: Requests

    /// Adds a controller, if it is not a member already, and may wait until it votes.
    func addController(
        _ request: AddControllerRequest
    ) async throws(Refusal) -> ControllerChangeResponse {
        let leaderState = try requireLeaderState()
        do throws(RequestFailure) {
            try await admit(request, leaderState)
        } catch {
            return ControllerChangeResponse(
                errorCode: error.code.rawValue,
                message: error.message
            )
        }
        return try await finish(request.timeoutMs) { metadata in
            let replicas = metadata.controllerReplicas(of: request.id)
            return replicas.allSatisfy { $0.state == .voting }
        }
    }

    private func admit(
        _ request: AddControllerRequest,
        _ leaderState: LeaderState
    ) async throws(RequestFailure) {
        try requireFounders()
        let found = await ask(request.id, at: request.address, leaderState)
        if let found { try requireFeatures(of: request.id, level: found.featureLevel) }
        switch ControllerAdmission.judge(request, found, store.metadata, store.clusterID) {
        case .isPlaced: return
        case .refuse(let failure): throw failure
        case .place(let placement): try await commitChange(.placeController(placement))
        case .ask(let former, then: let placement):
            let answer = await ask(former.id, at: former.address, leaderState)
            guard answer?.nodeID != former.node else { throw ControllerAdmission.isAlive(former) }
            try await commitChange(.placeController(placement))
        }
    }

    /// Asks the controller at an address who it is; nil if it does not answer.
    func ask(
        _ id: ControllerID,
        at address: String,
        _ leaderState: LeaderState
    ) async -> ControllerDiscoverResponse? {
        try? await discover(id, at: address, leaderState, ControllerDiscoverRequest())
    }

    /// Asks likewise, and throws why there is no answer.
    func discover(
        _ id: ControllerID,
        at address: String,
        _ leaderState: LeaderState,
        _ request: ControllerDiscoverRequest
    ) async throws(InterBrokerError) -> ControllerDiscoverResponse {
        let target = InterBrokerTarget(id: id.rawValue, address: address)
        return try await communicator(leaderState, limit: Self.questionMax).send(
            request,
            to: target
        )
    }

    /// Removes a controller, if it is still a member, and may wait until it is gone.
    func removeController(
        _ request: RemoveControllerRequest
    ) async throws(Refusal) -> ControllerChangeResponse {
        _ = try requireLeaderState()
        do throws(RequestFailure) {
            try await dismiss(request)
        } catch {
            return ControllerChangeResponse(
                errorCode: error.code.rawValue,
                message: error.message
            )
        }
        return try await finish(request.timeoutMs) { metadata in
            metadata.controllerReplicas(of: request.id).isEmpty
        }
    }

    private func dismiss(_ request: RemoveControllerRequest) async throws(RequestFailure) {
        try requireFounders()
        let metadata = store.metadata
        let replicas = metadata.controllerReplicas(of: request.id)
        if replicas.isEmpty,
            metadata.controllerIncarnations.contains(where: { $0.id == request.id })
        {
            return
        }
        let isMeant = replicas.contains {
            request.directoryID == nil || request.directoryID == $0.directoryID
        }
        guard isMeant else {
            throw RequestFailure(
                .voterNotFound,
                "there is no controller \(request.id)"
                    + (request.directoryID.map { " with data directory \($0)" } ?? "")
            )
        }
        guard replicas.contains(where: { $0.state != .leaving }) else { return }
        guard let view = await proposer.quorum() else {
            throw RequestFailure(.requestTimedOut, "the controllers are changing their leader")
        }
        if let text = QuorumStep.refusal(
            toRemove: request.id,
            metadata.controllerReplicas,
            view,
            hanging: withHangingWrites(.controller)
        ) {
            throw RequestFailure(.invalidRequest, text)
        }
        try await commitChange(.removeController(request.id))
    }

    /// A new cluster has not committed its first controllers for a moment; the sender tries again.
    private func requireFounders() throws(RequestFailure) {
        guard store.metadata.controllerReplicas.isEmpty else { return }
        throw RequestFailure(.requestTimedOut, "the controllers are not recorded yet")
    }

    private func commitChange(_ command: MetadataCommand) async throws(RequestFailure) {
        let effects: [Effect]
        do {
            effects = try await proposer.propose(command)
        } catch {
            throw RequestFailure(.requestTimedOut, "\(error)")
        }
        for case .refused(let reason) in effects {
            throw RequestFailure(.invalidRequest, reason.description)
        }
    }

    /// Waits until the condition holds, at most as long as the sender waits.
    private func finish(
        _ timeoutMs: Int32,
        _ isDone: @escaping (ClusterMetadata) -> Bool
    ) async throws(Refusal) -> ControllerChangeResponse {
        let limit = min(.milliseconds(max(0, timeoutMs)), configuration.topicWaitMax)
        let isFinished = await wait(until: clock.now + limit) { metadata, _ in isDone(metadata) }
        // A leader that is removed stops leading before the change ends; its successor is to be
        // asked.
        if !isFinished { _ = try requireLeaderState() }
        return ControllerChangeResponse(errorCode: 0, isFinished: isFinished)
    }

    /// Describes all controllers and how much of the log each of them has.
    func describeControllers() async throws(Refusal) -> DescribeControllersResponse {
        let leaderState = try requireLeaderState()
        guard let view = await proposer.quorum() else { throw notLeading() }
        let voters = view.members.voters + view.members.votersOutgoing
        let faults = certificateFaults
        let troubles = logTroubles(view) + faults.map(\.trouble) + machineTroubles
        return DescribeControllersResponse(
            leaderID: configuration.id,
            epoch: leaderState.epoch,
            committed: view.committed,
            unixMilliseconds: clock.unixMilliseconds,
            controllers: store.metadata.controllerReplicas.map { replica in
                ControllerDescription(
                    node: replica.node,
                    directoryID: replica.directoryID,
                    address: replica.address,
                    // A vote that the metadata do not know yet may still be taken back.
                    isVoter: replica.state != .joining && voters.contains(replica.node),
                    isActive: view.isActive(replica.node),
                    match: view.peer(replica.node)?.match ?? 0,
                    refusal: faults.first { $0.id == replica.id && $0.cutsOff }?.trouble.what,
                    release: knownRelease(of: replica.id),
                    settings: knownSettings(of: replica.id)
                )
            },
            troubles: troubles + addressTroubles + reachTroubles + moveTroubles
        )
    }
}
