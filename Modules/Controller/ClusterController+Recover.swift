import InterBroker
import InterBrokerProtocol
import Metadata
import Model

// Commands for an operator who knows that machines are lost for ever.
extension ClusterController {
    /// How long a broker may take to say what its copy holds; 3 s.
    static let surveyMax = Duration.seconds(3)

    /// How long a recovery waits until the best copy is verified; 10 s, less than a call's 30 s.
    private static let verificationMax = Duration.seconds(10)

    /// How long another daemon may take the number of a released broker; 10 min.
    private static let releaseTime = Duration.seconds(600)

    /// Answers what the copies of a partition hold, and may start it again from the best copy.
    ///
    /// Records that only the lost copies had are lost. The lost copies are replaced: if one of them
    /// comes back, its data are deleted.
    func recoverPartition(
        _ request: RecoverPartitionRequest
    ) async throws(Refusal) -> RecoverPartitionResponse {
        let leaderState = try requireLeaderState()
        guard let topic = TopicName(request.topicName).flatMap({ store.metadata.topic($0) }),
            let info = topic.partition(request.partitionID)
        else {
            return RecoverPartitionResponse(
                errorCode: KafkaError.unknownTopicOrPartition.rawValue,
                message: "This server does not host this topic-partition."
            )
        }
        let asked = store.metadata
        let answers = await survey(info, leaderState)
        let copies = Self.copies(among: answers, info)
        do throws(RequestFailure) {
            if request.emptyAt != nil || request.recovers { try Self.requireNoneStopped(answers) }
            if let offset = request.emptyAt {
                try await empty(info, in: asked, answers, at: offset, leaderState)
            } else if request.recovers {
                try await recover(info, copies, verifies: request.verifies == true, leaderState)
            }
            return RecoverPartitionResponse(copies: copies)
        } catch {
            return RecoverPartitionResponse(
                errorCode: error.code.rawValue,
                message: error.message,
                copies: copies
            )
        }
    }

    /// Asks all brokers with a replica what it holds, at the same time.
    private func survey(_ info: PartitionInfo, _ leaderState: LeaderState) async -> [PartitionCopy]
    {
        let nodes = info.replicas.map(\.node)
        return await withTaskGroup(of: PartitionCopy.self) { group in
            for node in nodes {
                guard let broker = store.metadata.broker(node.broker),
                    let caller = leaderState.callers[broker.id]
                else { continue }
                let communicator = communicator(leaderState, to: caller, limit: Self.surveyMax)
                let target = InterBrokerTarget(id: broker.id.rawValue, address: broker.peerAddress)
                let question = RecoverReplicaRequest(group: info.group, node: node, verifies: false)
                group.addTask {
                    do throws(InterBrokerError) {
                        let state = try await communicator.send(question, to: target)
                        return PartitionCopy(node: node, state: state)
                    } catch {
                        guard case .refused(let refusal) = error else {
                            return PartitionCopy(node: node)
                        }
                        return PartitionCopy(node: node, refusal: refusal.description)
                    }
                }
            }
            var answers: [PartitionCopy] = []
            for await answer in group { answers.append(answer) }
            answers.sort { $0.node < $1.node }
            answers = PartitionRecovery.withoutNeedlessSuspects(answers)
            return nodes.map { node in
                answers.first { $0.node == node } ?? PartitionCopy(node: node)
            }
        }
    }

    /// The replicas that have records or a vote.
    ///
    /// The metadata do not tell all voters: a replica that joins gets its vote before the move
    /// ends, and a first member has one even if it has never started.
    private static func copies(
        among answers: [PartitionCopy],
        _ info: PartitionInfo
    ) -> [PartitionCopy] {
        // A suspect copy may have forgotten that a learner has got its vote.
        let hasSuspect = answers.contains(where: \.isSuspect)
        let known = answers.filter {
            info.replica($0.node)?.isStarted == true
                && (!isOnlyLearner($0, info) || hasSuspect && $0.state == nil)
        }
        let voters = known.flatMap { $0.state?.voterLists ?? [] }.joined()
        return answers.filter { known.contains($0) || voters.contains($0.node) }
    }

    /// Whether a copy was a learner without data when the partition lost its leader.
    ///
    /// The partition cannot continue from it, and it had no vote.
    private static func isOnlyLearner(_ copy: PartitionCopy, _ info: PartitionInfo) -> Bool {
        guard let state = copy.state else { return info.replica(copy.node)?.joins == true }
        return state.isVoter == false && state.lastIndex == 0
    }

    /// Throws if a copy is only stopped: a recovery would delete its records.
    private static func requireNoneStopped(_ copies: [PartitionCopy]) throws(RequestFailure) {
        for copy in copies where copy.refusal == Refusal.replicaStopped.description {
            throw RequestFailure(
                .invalidRequest,
                "broker \(copy.node.broker) has a copy that is only stopped: restart that broker"
            )
        }
    }

    /// Throws if a copy is silent though its broker is heard: it may hold the newest records.
    private func requireNoneOutOfReach(_ copies: [PartitionCopy]) throws(RequestFailure) {
        for copy in copies where copy.state == nil && copy.refusal == nil {
            guard let broker = store.metadata.broker(copy.node.broker), broker.isOnline else {
                continue
            }
            throw RequestFailure(
                .invalidRequest,
                """
                broker \(broker.id) runs, but does not say what its copy holds: see that the \
                controllers and brokers reach it at \(broker.peerAddress). If it has just ended, \
                try again in a few seconds
                """
            )
        }
    }

    /// Throws if a first member is about to start: with it the others may elect a leader.
    private func requireNoneStarting(of info: PartitionInfo) throws(RequestFailure) {
        for replica in info.replicas
        where !replica.isStarted && !replica.joins && store.metadata.isAt(replica) {
            throw RequestFailure(
                .invalidRequest,
                "broker \(replica.broker) is about to start a copy: wait, or stop that broker"
            )
        }
    }

    /// Throws if copies are being moved away that would not be replaced.
    ///
    /// If they came back, they could form a second group.
    private func requireNoMove(
        of info: PartitionInfo,
        besides best: PartitionCopy
    ) throws(RequestFailure) {
        let leaving = info.removing.filter { replica in
            !replica.joins && replica.node != best.node
                && !info.desired.contains { $0.broker == replica.broker }
        }
        guard !leaving.isEmpty else { return }
        let brokers = leaving.map { "\($0.broker)" }.joined(separator: ", ")
        // The metadata may show a majority that is none, and then the move is ordered again.
        let decommissioned = leaving.first { store.metadata.isLeaving($0.broker) }
        var again = ""
        if let id = decommissioned?.broker {
            again = ". If it begins again, first martlet cluster decommission \(id) --cancel"
        }
        throw RequestFailure(
            .invalidRequest,
            """
            the partition is being moved away from broker \(brokers): take that back first, with \
            martlet cluster reassign and --cancel\(again)
            """
        )
    }

    private func recover(
        _ info: PartitionInfo,
        _ copies: [PartitionCopy],
        verifies: Bool,
        _ leaderState: LeaderState
    ) async throws(RequestFailure) {
        let best = try PartitionRecovery.choice(among: copies)
        try requireNoMove(of: info, besides: best)
        try requireNoneOutOfReach(copies)
        try requireNoneStarting(of: info)
        guard let broker = store.metadata.broker(best.node.broker),
            let caller = leaderState.callers[broker.id]
        else { throw RequestFailure(.requestTimedOut, "the best copy's broker is away again") }
        let target = InterBrokerTarget(id: broker.id.rawValue, address: broker.peerAddress)
        let communicator = communicator(leaderState, to: caller, limit: Self.surveyMax)
        if verifies, copies.count(where: { ($0.state?.endOffset ?? 0) > 0 }) > 1 {
            try await verify(best.node, of: info.group, at: target, communicator)
            // That has taken time, in which lost copies may have come back.
            let state = self.leaderState ?? leaderState
            let answers = await survey(info, state)
            let present = Self.copies(among: answers, info)
            guard try PartitionRecovery.choice(among: present).node == best.node,
                store.metadata.partition(info.group)?.info == info,
                self.leaderState?.epoch == leaderState.epoch
            else { throw RequestFailure(.requestTimedOut, "the copies have changed: ask again") }
            try Self.requireNoneStopped(answers)
            return try await recover(info, present, verifies: false, state)
        }
        // The lost replicas are replaced first. If they come back, they must not form a second
        // group with the same group id.
        let lost = info.desired.filter { $0.node != best.node }
            .filter { replica in replica.isStarted || copies.contains { $0.node == replica.node } }
            .map { ReplicaReference(group: info.group, node: $0.node) }
        if !lost.isEmpty { try await commitOrThrow(.replaceReplicas(lost)) }
        let known = leaderState.leaders.all.first { $0.group == info.group }?.term ?? 0
        let newest = copies.compactMap(\.state?.term).max() ?? 0
        var order = RecoverReplicaRequest(
            group: info.group,
            node: best.node,
            continueAfter: LostPartition.term(after: max(known, newest), at: clock.unixMilliseconds)
        )
        if best.isSuspect { order.verifies = false }
        do throws(InterBrokerError) {
            _ = try await communicator.send(order, to: target)
        } catch {
            throw RequestFailure(.requestTimedOut, "broker \(broker.id) did not go on: \(error)")
        }
        guard let partition = store.metadata.partition(info.group) else { return }
        LogLines.partitionRecovered(best, of: partition, for: Requester.current, logger)
    }

    /// Has a copy read, and repaired by the others; throws if that is not done in time.
    ///
    /// Its broker remembers how far it has come, so the next request does not begin anew.
    private func verify(
        _ node: NodeID,
        of group: RaftGroupID,
        at target: InterBrokerTarget,
        _ communicator: any InterBrokerCommunicator
    ) async throws(RequestFailure) {
        let question = RecoverReplicaRequest(group: group, node: node, verifies: true)
        let deadline = clock.now + Self.verificationMax
        while clock.now < deadline, !Task.isCancelled {
            guard let state = try? await communicator.send(question, to: target) else { break }
            // A broker of an older release does not verify.
            if state.isVerified != false { return }
            try? await clock.sleep(for: .milliseconds(100))
        }
        throw RequestFailure(
            .requestTimedOut,
            """
            the best copy, on broker \(node.broker), is still being verified or is damaged: ask \
            again, or use martlet topic recover
            """
        )
    }

    /// Lets a partition begin again without records, unless a copy of it may still be used.
    ///
    /// - Parameter metadata: as they were before the brokers were asked for the `copies`.
    private func empty(
        _ info: PartitionInfo,
        in metadata: ClusterMetadata,
        _ copies: [PartitionCopy],
        at offset: Offset,
        _ leaderState: LeaderState
    ) async throws(RequestFailure) {
        for replica in info.replicas {
            let copy = copies.first { $0.node == replica.node }
            if let hope = LostPartition.hope(for: replica, copy, in: metadata) {
                throw RequestFailure(.invalidRequest, hope)
            }
        }
        let known = max(
            leaderState.leaders.leader(of: info.group)?.term ?? 0,
            info.origin?.term ?? 0
        )
        let term = LostPartition.term(after: known, at: clock.unixMilliseconds)
        guard StartPartitionRaftGroupRequest.Origin(offset: offset, term: term).isPossible else {
            throw RequestFailure(.invalidRequest, "no partition can begin at offset \(offset)")
        }
        let full = leaderState.fullBrokers.sorted()
        let emptying = PartitionEmptying(
            of: info,
            in: metadata,
            brokers: try LostPartition.brokers(for: info, avoiding: full, in: metadata),
            origin: PartitionOrigin(offset: offset, term: term)
        )
        try await commitOrThrow(.emptyPartition(emptying))
    }

    /// Lets another daemon take the number of a broker that will not come back.
    ///
    /// It can do so once, and within `releaseTime`. The metadata keep the permission, so that a new
    /// leader knows it; at a lower feature level only this leader does.
    func releaseBroker(
        _ request: ReleaseBrokerRequest
    ) async throws(Refusal) -> ControllerChangeResponse {
        let leaderState = try requireLeaderState()
        let now = clock.now
        guard let broker = store.metadata.broker(request.brokerID) else {
            return ControllerChangeResponse(
                errorCode: KafkaError.brokerIDNotRegistered.rawValue,
                message: "there is no broker \(request.brokerID)"
            )
        }
        guard !broker.isOnline || !leaderState.tracker.isAlive(broker.id, at: now) else {
            return ControllerChangeResponse(
                errorCode: KafkaError.invalidRequest.rawValue,
                message: "broker \(broker.id) runs at \(broker.peerAddress): stop it first"
            )
        }
        let wasReleased = isReleased(broker.id)
        self.leaderState?.released[broker.id] = now + Self.releaseTime
        guard store.metadata.featureLevel >= FeatureLevel.releasedBrokers else {
            if !wasReleased { LogLines.brokerReleased(broker, logger) }
            return ControllerChangeResponse(errorCode: 0, isFinished: true)
        }
        let run = BrokerRun(broker)
        let effects: [Effect]
        do {
            effects = try await proposer.propose(.releaseBroker(run))
        } catch {
            self.leaderState?.released[broker.id] = nil
            throw refusal(of: error)
        }
        for case .refused(let reason) in effects {
            self.leaderState?.released[broker.id] = nil
            return ControllerChangeResponse(
                errorCode: KafkaError.invalidRequest.rawValue,
                message: "\(reason)"
            )
        }
        return ControllerChangeResponse(errorCode: 0, isFinished: true)
    }

    /// Whether another machine may take a broker's number now.
    func isReleased(_ id: BrokerID) -> Bool {
        guard let end = leaderState?.released[id] else {
            return store.metadata.releasedBrokers.contains(id)
        }
        return end > clock.now
    }

    /// Takes back numbers that nobody has taken in time; a new leader starts the time again.
    func watchReleases() {
        let now = clock.now
        for id in store.metadata.releasedBrokers {
            guard let end = leaderState?.released[id] else {
                leaderState?.released[id] = now + Self.releaseTime
                continue
            }
            guard end <= now, leaderState?.changing.insert(id).inserted == true else { continue }
            startTask { controller in
                await controller.keepBroker(id)
                await controller.changed(id)
            }
        }
    }

    private func keepBroker(_ id: BrokerID) async {
        // The broker may have been released again in the meantime.
        guard !isReleased(id), let broker = store.metadata.broker(id) else { return }
        let run = BrokerRun(broker)
        await commit(.keepBroker(run))
    }
}

/// Chooses the copy from which a partition continues when its other copies are lost.
enum PartitionRecovery {
    /// The copy that Raft would elect among the remaining ones.
    ///
    /// - Throws: if a majority answers, which can elect a leader by itself, or if no copy does.
    static func best(of copies: [PartitionCopy]) throws(RequestFailure) -> PartitionCopy {
        let left = copies.filter { $0.state != nil }
        let usable = left.filter { !isOutgrown($0, by: left) }
        guard let best = usable.max(by: isWorse) else {
            throw RequestFailure(
                .invalidRequest,
                "no copy is left that can be read, or none answers"
            )
        }
        let hasLeader = left.contains { $0.state?.hasLeader == true }
        // A learner may have the best copy, but does not count for a majority.
        let members = copies.count { $0.state?.isVoter != false }
        let voters = left.count { $0.state?.isVoter != false }
        // During a move, a majority of all copies may be none of the old or of the new voters.
        let lists = usable.filter { !isWorse($0, best) }.flatMap { $0.state?.voterLists ?? [] }
        let lacksMajority = lists.contains { list in
            left.count { list.contains($0.node) && !isHeld($0) } * 2 <= list.count
        }
        guard voters * 2 <= members || lacksMajority, !hasLeader else {
            throw RequestFailure(
                .invalidRequest,
                """
                \(voters) of \(members) copies answer, and they have a leader or are enough to \
                elect one. If clients still find none and the journals name damaged entries, see \
                "same records" in martlet-operations(7)
                """
            )
        }
        try requireOneHistory(usable)
        return best
    }

    /// Throws if a held copy is longer than the voters, which were filled after its backup.
    ///
    /// It has then taken records of its own, and only an operator can say which ones count.
    private static func requireOneHistory(_ usable: [PartitionCopy]) throws(RequestFailure) {
        let voter = usable.first { $0.state?.isVoter == true && $0.state?.endOffset != 0 }
        guard let voter, let held = usable.first(where: isHeld) else { return }
        throw RequestFailure(
            .invalidRequest,
            """
            the copy on broker \(held.node.broker) is from a backup, but longer than the newer one \
            on broker \(voter.node.broker): each may have records that the other lacks. Stop the \
            broker whose copy you give up, usually \(held.node.broker), and ask again
            """
        )
    }

    /// Whether a copy out of a backup was the only voter at that time, and does not vote now.
    static func isHeld(_ copy: PartitionCopy) -> Bool {
        copy.state?.isVoter == false && copy.state?.voterLists == [[copy.node]]
    }

    /// Whether a copy is held, and another has more records, or a voter has as many.
    ///
    /// Its last term says nothing: it has led alone at each start that the controllers refused.
    private static func isOutgrown(_ copy: PartitionCopy, by others: [PartitionCopy]) -> Bool {
        guard isHeld(copy), let own = copy.state else { return false }
        return others.compactMap(\.state).contains {
            $0.endOffset > own.endOffset || ($0.isVoter == true && $0.endOffset == own.endOffset)
        }
    }

    static func isWorse(_ one: PartitionCopy, _ other: PartitionCopy) -> Bool {
        guard let one = one.state, let other = other.state else { return one.state == nil }
        return (one.lastTerm, one.lastIndex) < (other.lastTerm, other.lastIndex)
    }
}
