import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import RaftHost

// The regular work: register, heartbeat, report leaders, pull metadata.
extension ControllerLink {
    /// Works for a broker until its task is cancelled.
    public func run(for broker: BrokerReference) async {
        let reports = try? await broker.reportSignals()
        let pulls = try? await broker.run { broker in broker.pullSignals() }
        guard let reports, let pulls else { return }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.heartbeats(of: broker) }
            group.addTask { await self.leaveOlderLeaders() }
            group.addTask { await self.reportLeaders(of: broker, reports) }
            group.addTask {
                for await _ in pulls { await self.pull(for: broker) }
            }
            await group.waitForAll()
        }
    }

    private func heartbeats(of broker: BrokerReference) async {
        var wantsGroups = true
        var epoch = await configuration.orders?.newest
        try? await broker.run { $0.shard.awaitControllers() }
        while !Task.isCancelled {
            let start = ContinuousClock.now
            do {
                if !isRegistered { try await register(broker) }
                wantsGroups = try await beat(of: broker, withGroups: wantsGroups)
                // The leader has asked for the list of groups: send it at once.
                if wantsGroups { wantsGroups = try await beat(of: broker, withGroups: true) }
                // A controller can restart between two heartbeats. Then no call fails, and only the
                // epoch of its orders shows that it has forgotten who leads.
                if let newest = await configuration.orders?.newest, newest != epoch {
                    try await broker.all { $0.shard.reportLeaders() }
                    epoch = newest
                }
                try await Task.sleep(until: start + configuration.heartbeatInterval)
            } catch {
                wantsGroups = true
                try? await Task.sleep(for: configuration.retryInterval)
            }
        }
    }

    /// Looks for another leader while the present one has older metadata than this broker.
    ///
    /// The search waits for machines that are off, which heartbeats must not do.
    private func leaveOlderLeaders() async {
        while (try? await Task.sleep(for: configuration.heartbeatInterval)) != nil {
            if olderAnswers > 0 { await turnToNewerLeader() }
        }
    }

    private func register(_ broker: BrokerReference) async throws {
        var registration = configuration.registration
        registration.givenKey = configuration.orders?.key
        registration.logAge = configuration.logAge().map {
            state.told($0, acceptance: configuration.acceptance)
        }
        try? await state.forgetRefusals(ofReplaced: configuration.furtherLogs())
        registration.moreDirectories = state.told(configuration.furtherLogs())
        let answer: RegisterBrokerResponse
        do throws(InterBrokerError) {
            // No heartbeat goes out meanwhile. The leader has to commit it, so it gets more time.
            answer = try await ask(registration, within: configuration.patience * 3)
        } catch {
            if case .refused(let refusal) = error, refusal.rejectsBroker {
                // Stored before the daemon ends, so that the next start is not taken for a newer
                // copy.
                if refusal.isOlderCopy, let age = registration.logAge {
                    try? await state.refused(age)
                    try? await state.refused(registration.moreDirectories ?? [])
                }
                note(.rejected(refusal))
            }
            throw error
        }
        // To store the cluster takes several syncs. Meanwhile the leader pushes its metadata, and
        // clients are served from them.
        if state.clusterID == nil, isAlone { note(ClusterHealth.Controllers.led) }
        guard await belongs(to: answer.clusterID) else {
            note(ClusterHealth.Controllers.refusing("this broker belongs to another cluster"))
            // Nothing can be done here; a person has to. Ask again slowly.
            try await Task.sleep(for: .seconds(10))
            throw InterBrokerError.refused(Refusal("wrong cluster ID"))
        }
        for (directory, age) in registration.logAges where age.isAccepted == true {
            if !acceptedCopies.contains(directory) { acceptedCopies.append(directory) }
        }
        if registration.logAge != nil {
            // Before they are told more: all of it is to be reported from now on.
            try await state.admitted(acceptance: configuration.acceptance)
            try await state.admitted(configuration.furtherLogs())
        }
        isRegistered = true
        note(.member)
        BrokerLogLines.registered(leaderAddress, answer.clusterID, logger)
        let showsKey = answer.showsKey ?? false
        if await configuration.orders?.registered(at: answer.epoch, showsKey: showsKey) == true {
            BrokerLogLines.leaderShowsNoKey(leaderAddress, logger)
        }
        try await broker.all { broker in
            broker.clusterID = answer.clusterID
            broker.shard.reportLeaders()
            if broker.metadata.version < answer.metadataVersion {
                broker.pullMetadata()
            } else {
                broker.metadata.confirm()
            }
        }
    }

    /// A leader that was replaced may answer with older metadata until it notices: not this often.
    private static let olderAnswersMax = 10

    /// Sends a heartbeat; true if the next one is to list the groups.
    private func beat(of broker: BrokerReference, withGroups: Bool) async throws -> Bool {
        let (registration, key) = (configuration.registration, configuration.orders?.key)
        let logReached = configuration.logAge()?.reached
        let hosted = try await broker.all { $0.shard.hostedReplicas() }.flatMap(\.self)
        let waiting = try await broker.all { $0.shard.reassigner.waitingMoves }.flatMap(\.self)
        let moreDirectories = state.told(configuration.furtherLogs())
        let accepted = acceptedCopies.isEmpty ? nil : acceptedCopies
        let start = NIODeadline.now()
        let (request, controllers) = try await broker.run { broker in
            let hangs = broker.troubles.contains { $0.kind == .hangingWrites }
            let full = broker.shard.manager.sparedDirectories
            let request = BrokerHeartbeatRequest(
                session: registration.session,
                metadataVersion: broker.metadata.version,
                digest: HostedDigest.text(of: hosted.filter { !$0.isSuspect }),
                groups: withGroups ? hosted : nil,
                featureLevel: FeatureLevel.newest,
                givenKey: key,
                logReached: logReached,
                moreDirectories: moreDirectories,
                listeners: registration.listeners,
                unixMilliseconds: broker.unixMilliseconds,
                hasHangingWrites: hangs ? true : nil,
                hasFullDisks: broker.shard.manager.areAllDisksFull ? true : nil,
                fullDirectories: full.isEmpty ? nil : full,
                waitingMoves: waiting.isEmpty ? nil : waiting,
                acceptedCopies: accepted
            )
            return (request, broker.metadata.controllers)
        }
        do {
            let answer = try await ask(request, attempts: 2, within: configuration.patience)
            await remember(controllers)
            await noteLeader(showsKey: answer.showsKey ?? false)
            let areOlder = answer.metadataVersion < request.metadataVersion
            olderAnswers = areOlder ? olderAnswers + 1 : 0
            let hasForgotten = olderAnswers > Self.olderAnswersMax
            let isStale = metadataWatch.look(
                own: request.metadataVersion,
                leader: answer.metadataVersion
            )
            try await broker.run { broker in
                broker.controllersAnswered(areOlder: areOlder)
                let troubles = broker.shard.shared.limits.troubles
                if hasForgotten { troubles.note(.olderControllers) }
                if isStale { troubles.note(.staleMetadata) } else { troubles.end(.staleMetadata) }
                // An older leader tells no time.
                let time = answer.unixMilliseconds ?? broker.shard.unixMilliseconds
                broker.shard.compareClock(with: time, ofBrokers: answer.brokersMilliseconds)
                broker.shard.noteBrokerClocks(
                    earliest: answer.brokersMilliseconds,
                    latest: answer.brokersLatestMilliseconds
                )
                if request.metadataVersion < answer.metadataVersion {
                    broker.pullMetadata()
                } else {
                    broker.metadataWasCurrent(at: start)
                    // A new leader of a partition does not change the version.
                    if answer.missesPushes == true, !areOlder { broker.pullMetadata() }
                }
            }
            return answer.wantGroups
        } catch {
            // After an error the broker registers again. Not after a cancellation: `leave` needs
            // the registration.
            if !Task.isCancelled { isRegistered = false }
            throw error
        }
    }

    private func noteLeader(showsKey: Bool) async {
        if await configuration.orders?.leaderAnswered(showsKey: showsKey) == true {
            BrokerLogLines.leaderShowsNoKey(leaderAddress, logger)
        }
    }

    /// Tells the controller leader that this broker stops; gives up after `limit`.
    ///
    /// To be called when the regular work has ended. If the message is lost, the broker counts as
    /// offline only after it has been silent for a while.
    public func leave(within limit: Duration) async {
        guard isRegistered else { return }
        let goodbye = BrokerHeartbeatRequest(
            session: configuration.registration.session,
            metadataVersion: 0,
            digest: "",
            isLeaving: true,
            logReached: configuration.logAge()?.reached,
            moreDirectories: state.told(configuration.furtherLogs())
        )
        _ = await askOnce(goodbye, within: limit)
    }

    /// Asks the controller leader whether this broker may stop now.
    ///
    /// Nil if none answers in time: then the broker has to decide alone.
    public func mayStop(
        isHindered: Bool,
        within limit: Duration
    ) async -> ControlledShutdownResponse? {
        guard isRegistered else { return nil }
        return await askOnce(ControlledShutdownRequest(isHindered: isHindered), within: limit)
    }

    /// Asks once; nil if no answer comes in time.
    private func askOnce<Request: InterBrokerRequest>(
        _ request: Request,
        within limit: Duration
    ) async -> Request.Response? {
        let (answers, end) = AsyncStream<Request.Response>.makeStream()
        let call = Task {
            if let answer = try? await ask(request, attempts: 1) { end.yield(answer) }
            end.finish()
        }
        let timer = Task {
            try? await Task.sleep(for: limit)
            end.finish()
        }
        defer {
            call.cancel()
            timer.cancel()
        }
        return await answers.first { _ in true }
    }

    private func reportLeaders(
        of broker: BrokerReference,
        _ signals: AsyncStream<Void>
    ) async {
        let session = configuration.registration.session
        for await _ in signals {
            try? await Task.sleep(for: configuration.reportDelay)
            guard let reports = try? await broker.all({ $0.reports.take() }) else { return }
            let (leaders, members) = (reports.flatMap(\.leaders), reports.flatMap(\.members))
            guard !leaders.isEmpty || !members.isEmpty else { continue }
            let request = ReportLeadersRequest(
                session: session,
                leaders: leaders,
                members: members
            )
            do {
                // Later reports wait for this one, and clients of other brokers for them.
                _ = try await ask(request, within: configuration.patience)
            } catch {
                try? await Task.sleep(for: configuration.retryInterval)
                _ = try? await broker.all { $0.shard.reportLeaders() }
            }
        }
    }

    /// Reads pulled metadata away from the actor: it can take seconds, and heartbeats must go on.
    @concurrent
    private static func decode(
        _ answer: GetTopicMetadataResponse,
        snapshot: String
    ) async throws -> MetadataUpdate {
        try MetadataUpdate(answer, snapshot: snapshot)
    }

    /// Brings this broker's copy of the metadata up to date.
    private func pull(for broker: BrokerReference) async {
        do {
            let since = try await broker.run { $0.metadata.version }
            var answer = try await ask(GetTopicMetadataRequest(sinceVersion: since))
            var snapshot = answer.snapshot
            while answer.full, answer.page + 1 < answer.pages {
                answer = try await ask(
                    GetTopicMetadataRequest(
                        sinceVersion: since,
                        page: answer.page + 1,
                        pageVersion: answer.version
                    )
                )
                // The metadata have changed, and the pages begin again.
                if answer.page == 0 { snapshot = "" }
                snapshot += answer.snapshot
            }
            let update = try await Self.decode(answer, snapshot: snapshot)
            try await broker.run { $0.apply(update) }
            BrokerLogLines.metadataPulled(answer.version, full: answer.full, logger)
        } catch let error as MetadataUpdate.Unreadable {
            BrokerLogLines.metadataUnreadable(error.reason, logger)
            try? await Task.sleep(for: configuration.retryInterval)
        } catch {
            // The next heartbeat sees that something is missing and asks again.
            return
        }
    }
}
