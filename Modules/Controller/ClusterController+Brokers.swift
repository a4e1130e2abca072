import InterBroker
import InterBrokerProtocol
import Metadata
import Model

// Registration and heartbeats of brokers, and the leaders that they report.
extension ClusterController {
    /// After this refusal a broker registers again.
    static let notRegistered = Refusal("broker not registered")

    /// How long messages of a broker that has stopped may still arrive.
    ///
    /// A broker that is heard later than this after another daemon claimed its number is still
    /// running.
    private static let messageDelayMax = Duration.seconds(1)

    /// Adds a broker to the cluster, or a new session of a known broker.
    ///
    /// The caller has checked that the request comes from the peer address that it names.
    func register(
        _ request: RegisterBrokerRequest,
        of id: BrokerID
    ) async throws(Refusal) -> RegisterBrokerResponse {
        await waitForFirstLevel(request)
        _ = try requireLeaderState()
        try requireFeatures(of: id, level: request.featureLevel)
        let registration = BrokerRegistration(
            request,
            of: id,
            featureLevel: store.metadata.featureLevel
        )
        // An older release would not end, but ask again for ever.
        if request.featureLevel ?? 1 >= FeatureLevel.endingBrokers,
            store.metadata.isRemoved(id, on: registration.directories)
        {
            throw .decommissioned(id)
        }
        if let known = store.metadata.broker(id) {
            let copies = try admit(request, as: known)
            if !copies.isEmpty { try await replaceReplicas(on: id, in: copies, request.session) }
            if known.directories.contains(where: { !registration.directories.contains($0) }) {
                // The registration replaces the old directory, so its log position must be
                // committed before.
                await recordLog(of: BrokerRun(known))
            }
            if known.isOnline, registration.isSame(as: known) {
                self.leaderState?.tracker.heard(id, at: clock.now)
                called(id, giving: request.givenKey)
                return try registered(id)
            }
        }
        called(id, giving: request.givenKey)
        // Noted before the commit: a tick between the commit and its event must not count the
        // silence of the earlier session against this one.
        self.leaderState?.tracker.heard(id, at: clock.now)
        // The same tick must not wait for this broker to say which feature level it knows.
        self.leaderState?.tracker.knows(request.featureLevel ?? 1, id)
        do {
            _ = try await proposer.propose(.registerBroker(registration))
        } catch {
            // No daemon has taken the number, so the metadata decide whether it is free.
            self.leaderState?.released[id] = nil
            throw refusal(of: error)
        }
        self.leaderState?.tracker.heard(id, at: clock.now)
        self.leaderState?.tracker.reached(request.logs, id, in: request.session)
        return try registered(id)
    }

    /// Throws if a daemon must not use the number of a known broker.
    ///
    /// - Returns: the data directories that are older copies, which a person has accepted.
    private func admit(
        _ request: RegisterBrokerRequest,
        as known: BrokerInfo
    ) throws(Refusal) -> [DirectoryID] {
        let leaderState = try requireLeaderState()
        let now = clock.now
        let claim = leaderState.idClaims[known.id].flatMap { earlier in
            earlier.session == request.session ? earlier : nil
        }
        self.leaderState?.idClaims[known.id] =
            claim ?? IDClaim(session: request.session, since: now)
        let since = claim?.since ?? now
        let isReleased = isReleased(known.id)
        let facts = BrokerAdmission.Case(
            known: known,
            request: request,
            isAlive: known.isOnline && leaderState.tracker.isAlive(known.id, at: now),
            isReleased: isReleased,
            outlivesRequest: leaderState.tracker.wasHeard(
                known.id,
                after: since + Self.messageDelayMax
            ),
            logs: request.logAges.compactMap { directory, _ in
                leaderState.tracker.logReached(of: known, in: directory).map {
                    DirectoryLog(directoryID: directory, reached: $0)
                }
            }
        )
        if facts.olderCopy != nil {
            let reason = "runs on an older copy of its data directory"
            LogLines.brokerNotAdmitted(known.id, reason, logger)
        }
        try BrokerAdmission.judge(facts)
        self.leaderState?.idClaims[known.id] = nil
        // A released number can be taken once. A daemon that comes later is refused.
        if isReleased { self.leaderState?.released[known.id] = now }
        return facts.acceptedCopies
    }

    /// Replaces a broker's replicas in accepted older copies of data directories, if the others can
    /// fill them.
    ///
    /// Other replicas continue with what the copy holds, because nothing better exists. A partition
    /// that the copy does not know and that has no other replica starts empty, see
    /// ``ReconcilePlan``.
    private func replaceReplicas(
        on id: BrokerID,
        in copies: [DirectoryID],
        _ session: SessionID
    ) async throws(Refusal) {
        for copy in copies { leaderState?.acceptedCopies[copy] = session }
        let metadata = store.metadata
        let partitions = metadata.partitions(on: id).filter { partition in
            partition.info.replicas(on: id).contains { copies.contains($0.directoryID) }
        }
        var replaced: [ReplicaReference] = []
        for info in partitions.map(\.info) {
            // The replica leaves its group before its successor starts, so the other voters must be
            // a majority. A broker that has come back with an empty disk is no voter.
            guard info.canHaveLeader(isLive: { $0.broker != id && metadata.isAt($0) }) else {
                // The group may continue in lower terms than the reported one. The leader of one
                // that goes on without this broker is kept: it would not report itself again.
                leaderState?.leaders.forget(info.group)
                continue
            }
            // New replicas get their votes together. While one of them is away, the successor would
            // get none, and the group would have to do with a voter less.
            if info.adding.contains(where: { $0.broker != id && !metadata.isAt($0) }) { continue }
            // A replica that has never started has lost nothing.
            for own in info.desired
            where own.broker == id && copies.contains(own.directoryID) && own.isStarted {
                replaced.append(ReplicaReference(group: info.group, node: own.node))
            }
        }
        LogLines.olderCopyAccepted(id, replaced: replaced.count, logger)
        for first in stride(from: 0, to: replaced.count, by: Self.replacementsMax) {
            let some = Array(replaced[first...].prefix(Self.replacementsMax))
            do {
                _ = try await proposer.propose(.replaceReplicas(some))
            } catch {
                throw refusal(of: error)
            }
        }
    }

    /// Notes that a broker has called this leader: it accepts orders that carry its key from now
    /// on.
    private func called(_ id: BrokerID, giving key: OrderKey?) {
        let caller = Caller(key: key)
        guard leaderState?.callers[id] != caller else { return }
        leaderState?.callers[id] = caller
        leaderState?.orders.forgetFailures(id)
        leaderState?.needsPlan = true
    }

    private func registered(_ id: BrokerID) throws(Refusal) -> RegisterBrokerResponse {
        let leaderState = try requireLeaderState()
        guard let cluster = store.clusterID else { throw Refusal("no cluster") }
        return RegisterBrokerResponse(
            clusterID: cluster,
            epoch: leaderState.epoch,
            metadataVersion: store.version,
            showsKey: true
        )
    }

    /// Notes that a broker is alive, and compares the replicas that it runs with the metadata.
    func heartbeat(
        _ request: BrokerHeartbeatRequest,
        of id: BrokerID
    ) async throws(Refusal) -> BrokerHeartbeatResponse {
        _ = try requireLeaderState()
        let metadata = store.metadata
        guard let broker = metadata.broker(id), broker.session == request.session else {
            throw Self.notRegistered
        }
        leaderState?.tracker.reached(request.logs(of: broker), id, in: request.session)
        if request.isLeaving == true {
            leaderState?.leaving.insert(id)
            markOffline(BrokerRun(broker))
            return BrokerHeartbeatResponse(wantGroups: false, metadataVersion: store.version)
        }
        // The cluster may have begun to know more of a broker since it registered.
        guard
            metadata.featureLevel < FeatureLevel.dataDirectories
                || request.hasDirectories(of: broker)
        else { throw Self.notRegistered }
        guard
            metadata.featureLevel < FeatureLevel.clientListeners
                || request.hasListeners(of: broker)
        else { throw Self.notRegistered }
        leaderState?.tracker.heard(id, at: clock.now)
        noteClock(request.unixMilliseconds, of: id)
        leaderState?.tracker.noteWrites(of: id, hang: request.hasHangingWrites == true)
        noteDisks(of: id, in: request.session, areFull: request.hasFullDisks == true)
        noteFullDirectories(request.fullDirectories ?? [], of: broker)
        noteWaitingMoves(Set(request.waitingMoves ?? []), of: id)
        noteAccepted(request.acceptedCopies ?? [], of: broker)
        leaderState?.tracker.knows(request.featureLevel ?? 1, id)
        called(id, giving: request.givenKey)
        leaderState?.pushes.holds(request.metadataVersion, id)
        if !broker.isOnline { markOnline(broker) }
        var wantsGroups = false
        if let groups = request.groups {
            leaderState?.tracker.report(
                groups.map(ReplicaReference.init),
                suspects: groups.filter(\.isSuspect).map(ReplicaReference.init),
                of: id
            )
            leaderState?.needsPlan = true
            reconcile()
        } else {
            wantsGroups =
                leaderState?.tracker.differs(request.digest, of: id, in: metadata) ?? false
            if leaderState?.tracker.lacksSecondList(of: id) == true { wantsGroups = true }
            if leaderState?.tracker.report(of: id) == nil, metadata.awaitsList(of: id) {
                wantsGroups = true
            }
        }
        checkWaiters()
        return BrokerHeartbeatResponse(
            wantGroups: wantsGroups,
            metadataVersion: store.version,
            showsKey: true,
            unixMilliseconds: clock.unixMilliseconds,
            brokersMilliseconds: brokersMilliseconds,
            brokersLatestMilliseconds: brokersLatestMilliseconds,
            missesPushes: leaderState?.pushes.outOfReachSince(id) == nil ? nil : true
        )
    }

    /// Takes over which older copies an earlier leader has let in: it may not have filled them.
    ///
    /// Not before all brokers were heard: until then the plan takes each to run all its replicas.
    private func noteAccepted(_ copies: [DirectoryID], of broker: BrokerInfo) {
        guard !copies.isEmpty, knowsFullBrokers else { return }
        for copy in copies where broker.has(copy) {
            guard leaderState?.acceptedCopies[copy] != broker.session else { continue }
            leaderState?.acceptedCopies[copy] = broker.session
            leaderState?.needsPlan = true
        }
    }

    private func markOnline(_ broker: BrokerInfo) {
        guard leaderState?.changing.insert(broker.id).inserted == true else { return }
        let run = BrokerRun(broker)
        startTask { controller in
            await controller.commit(.brokerOnline(run))
            await controller.changed(broker.id)
        }
    }

    func markOffline(_ run: BrokerRun) {
        guard leaderState?.changing.insert(run.broker).inserted == true else { return }
        startTask { controller in
            await controller.commit(.brokerOffline(run))
            await controller.recordLog(of: run)
            await controller.changed(run.broker)
        }
    }

    /// Commits how far the log of a broker had come when it stopped.
    ///
    /// If it comes back with less, it runs on an older copy.
    private func recordLog(of run: BrokerRun) async {
        guard store.metadata.featureLevel >= FeatureLevel.logAges,
            let known = store.metadata.broker(run.broker),
            known.registrationEpoch == run.registrationEpoch
        else { return }
        for progress in leaderState?.tracker.progress(of: known) ?? [] {
            await commit(.logReached(progress))
        }
    }

    /// Commits from time to time how far the logs of all brokers have come.
    func watchLogs() {
        let metadata = store.metadata
        guard metadata.featureLevel >= FeatureLevel.logAges else { return }
        let due = leaderState?.tracker.takeDueProgress(in: metadata, at: clock.now) ?? []
        for progress in due { startTask { await $0.commit(.logReached(progress)) } }
    }

    func changed(_ broker: BrokerID) {
        leaderState?.changing.remove(broker)
        // One that is offline now may have to be removed.
        if store.metadata.isLeaving(broker) { leaderState?.needsPlan = true }
    }

    /// Takes a broker's report about the partitions that it leads.
    func reportLeaders(
        _ request: ReportLeadersRequest,
        of id: BrokerID
    ) throws(Refusal) -> ReportLeadersResponse {
        _ = try requireLeaderState()
        let metadata = store.metadata
        guard let broker = metadata.broker(id), broker.session == request.session else {
            throw Self.notRegistered
        }
        // A broker may report only its own replicas. Every broker keeps the newest term until it
        // hears of a newer one, so a false report could not be corrected.
        for report in request.leaders where report.node.broker == id {
            guard let info = metadata.partition(report.group)?.info,
                info.replica(report.node) != nil
            else { continue }
            var leader = report
            if let lagging = report.lagging {
                // It goes to all brokers, so it must not be longer than the list of replicas.
                let known = info.replicas.map(\.node)
                leader.lagging = LaggingCopies(
                    revision: lagging.revision,
                    nodes: known.filter { lagging.nodes.contains($0) },
                    voters: lagging.voters.map { voters in known.filter { voters.contains($0) } }
                )
            }
            if leaderState?.leaders.take(leader) == true {
                leaderState?.pushes.leaderChanged(report.group)
                // A replica in a missing directory may have waited for this report.
                if info.reassignment != nil, info.desired.contains(where: { !metadata.isAt($0) }) {
                    leaderState?.needsPlan = true
                }
            }
        }
        for report in request.members { handle(report, from: id) }
        leaderState?.tracker.heard(id, at: clock.now)
        push()
        checkWaiters()
        return ReportLeadersResponse()
    }

    /// Allocates a block of producer ids.
    func allocateProducerIDs(
        _ request: AllocateProducerIDsRequest
    ) async throws(Refusal) -> AllocateProducerIDsResponse {
        _ = try requireLeaderState()
        let effects: [Effect]
        do {
            effects = try await proposer.propose(.allocateProducerIDs(request.count))
        } catch {
            throw refusal(of: error)
        }
        for case .producerIDsAllocated(let first, let count) in effects {
            return AllocateProducerIDsResponse(first: first, count: count)
        }
        throw Refusal("no producer IDs")
    }

    func refusal(of failure: ProposalFailure) -> Refusal {
        switch failure {
        case .notLeader: notLeading()
        case .refused(let reason): Refusal("busy", message: reason)
        }
    }

    /// The leaders that brokers have reported; empty if this controller does not lead.
    func reportedLeaders() -> [LeaderReport] { leaderState?.leaders.all ?? [] }
}

extension ReplicaReference {
    init(_ hosted: HostedReplica) { self.init(group: hosted.group, node: hosted.node) }
}
