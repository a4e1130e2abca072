import InterBroker
import InterBrokerProtocol
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

/// Says what a replica here holds, or lets it go on alone when the other members are lost.
struct RecoverReplicaHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: RecoverReplicaRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> RecoverReplicaResponse {
        let result: Result<RecoverReplicaResponse, Refusal> = await broker.wait(
            on: request.group
        ) { broker, done in
            broker.shard.recover(request, completion: done)
        }
        return try result.get()
    }
}

extension Shard {
    /// Answers for a suspect replica, too, if the controller accepts one that is not verified.
    func recover(
        _ request: RecoverReplicaRequest,
        completion: @escaping (Result<RecoverReplicaResponse, Refusal>) -> Void
    ) {
        guard request.verifies == false, let log = manager.replica(request.group)?.log,
            log.identity.node == request.node, log.canBeSalvaged
        else { return completion(recover(request)) }
        var state = RecoverReplicaResponse(
            term: log.hardState.term,
            lastTerm: (try? log.term(at: log.lastIndex)) ?? 0,
            lastIndex: log.lastIndex,
            endOffset: log.nextOffset,
            highWatermark: log.wholeEndOffset,
            hasLeader: false,
            isVoter: false
        )
        state.isVerified = false
        guard let term = request.continueAfter else { return completion(.success(state)) }
        manager.salvage(request.group, after: max(term, options.lastTerm)) { [self] result in
            do throws(RaftHostError) {
                let leads = try lead(salvaged: result.get())
                completion(leads ? .success(state) : .failure(.replicaDamaged))
            } catch {
                completion(.failure(Refusal("\(error)")))
            }
        }
    }

    /// Starts a salvaged log in the place of its silent replica; false if more damage shows.
    ///
    /// As at a start, the event loop waits while the entries behind the last saved state are read.
    private func lead(salvaged log: GroupLog) throws(RaftHostError) -> Bool {
        let group = log.identity.group
        unhost(group)
        manager.stopRaftGroup(group, log.identity.node, purge: false) { _ in }
        let partition = makePartition(log.identity)
        try manager.recover(log, stateMachine: partition)
        host(partition)
        manager.campaign(group)
        return partition.replica?.isSuspect == false
    }

    /// Answers what the replica held before it went on, if it is to go on.
    func recover(_ request: RecoverReplicaRequest) -> Result<RecoverReplicaResponse, Refusal> {
        eventLoop.preconditionInEventLoop()
        guard let replica = manager.replica(request.group), replica.nodeID == request.node else {
            let idle = idleReplicas.filter { $0.group == request.group }.map(\.node)
            guard !idle.contains(request.node) else { return .failure(.replicaIdle) }
            let isStopped =
                manager.holds(request.group, request.node) && !starting.contains(request.group)
            return .failure(isStopped ? .replicaStopped : .replicaNotRunning)
        }
        guard !replica.isSuspect else { return .failure(.replicaDamaged) }
        let last = replica.log.lastIndex
        let members = replica.configuration
        var state = RecoverReplicaResponse(
            term: replica.term,
            lastTerm: (try? replica.log.term(at: last)) ?? 0,
            lastIndex: last,
            endOffset: replica.log.nextOffset,
            highWatermark: replica.highWatermark,
            // A replica without a vote never campaigns, so it remembers a leader that is gone.
            hasLeader: replica.leadership.leader != .none
                && replica.leaderSilence < Partition.silentTicks.upperBound,
            isVoter: replica.hold == nil
                && (members.voters + members.votersOutgoing).contains(replica.nodeID),
            voterLists: [members.voters, members.votersOutgoing].filter { !$0.isEmpty }
        )
        state.steadyVoters = reassigner.steadyVoters(of: request.group)
        if request.verifies == true { state.isVerified = verify(replica) }
        guard let term = request.continueAfter else { return .success(state) }
        guard !state.hasLeader else { return .failure(Refusal("the group has a leader")) }
        do {
            try manager.continueAlone(request.group, after: term)
        } catch {
            return .failure(Refusal("\(error)"))
        }
        return .success(state)
    }

    /// Takes the next step to verify a replica; true when it was read and is whole.
    private func verify(_ replica: Replica) -> Bool {
        // Repairs come first: until then, another scrub would find the same.
        guard let partition = table.partition(of: replica.id), !replica.lacksEntries,
            !replica.isFirstStateDamaged
        else { return false }
        var verification = CopyVerification()
        if let check = partition.recoveryCheck, check.term == replica.term {
            verification = check.verification
        }
        if !verification.isFinished, verification.look(at: manager.scrubProgress(of: replica.id)) {
            manager.scrub(replica.id)
        }
        partition.recoveryCheck = (replica.term, verification)
        return verification.isFinished
    }
}
