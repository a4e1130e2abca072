public import Metadata
public import Model
import NIOCore
public import Raft
public import RaftHost
import RaftLog

/// Why a command was not committed, or may not have been.
public enum ProposalFailure: Error, Equatable, Sendable, CustomStringConvertible {
    /// This controller does not lead, or has stopped leading: the command may still be committed.
    case notLeader
    /// Nothing was appended, because a limit is reached.
    case refused(String)

    /// A sentence for the log.
    public var description: String {
        switch self {
        case .notLeader: "not controller leader"
        case .refused(let reason): reason
        }
    }
}

/// What the controller needs from the controllers' Raft group.
public protocol MetadataProposer: Sendable {
    /// Commits a command and returns what it changed.
    func propose(_ command: MetadataCommand) async throws(ProposalFailure) -> [Effect]

    /// The controllers' group as its leader sees it; nil on a controller that does not lead.
    func quorum() async -> QuorumView?

    /// Changes the group's members; returns when the change is done or has failed.
    func changeMembers(_ changes: [ConfChangeSingle]) async

    /// Hands the leadership to another replica, if this one leads.
    func transferLeadership(to node: NodeID) async
}

/// Commits commands in the metadata group of this daemon.
public struct RaftMetadataProposer: MetadataProposer {
    private let eventLoop: any EventLoop
    private let bound: NIOLoopBound<(manager: RaftManager, stateMachine: MetadataStateMachine)>
    private let session: NIOLoopBound<(Int32) -> SessionID?>
    private let clock: any ControllerClock
    private let store: MetadataStore

    /// Makes a proposer; called on the event loop.
    ///
    /// - Parameter session: the newest known session of another controller; called on the event
    ///   loop.
    public init(
        manager: RaftManager,
        stateMachine: MetadataStateMachine,
        clock: any ControllerClock,
        session: @escaping (Int32) -> SessionID?
    ) {
        self.session = NIOLoopBound(session, eventLoop: manager.eventLoop)
        self.eventLoop = manager.eventLoop
        self.bound = NIOLoopBound((manager, stateMachine), eventLoop: manager.eventLoop)
        self.clock = clock
        store = stateMachine.store
    }

    /// Commits a command and returns what it changed; the log says for whom the running task works.
    public func propose(_ command: MetadataCommand) async throws(ProposalFailure) -> [Effect] {
        let namesRequester = store.metadata.featureLevel >= FeatureLevel.requesters
        let bytes = MetadataRecord.write(
            command,
            unixMilliseconds: clock.unixMilliseconds,
            for: namesRequester ? Requester.current : nil
        )
        let urgency = command.urgencyOnFullDisk
        let result = await withCheckedContinuation {
            (continuation: CheckedContinuation<Result<[Effect], ProposalFailure>, Never>) in
            eventLoop.execute {
                propose(bytes, urgency) { continuation.resume(returning: $0) }
            }
        }
        return try result.get()
    }

    private func propose(
        _ bytes: [UInt8],
        _ urgency: Urgency,
        completion: @escaping (Result<[Effect], ProposalFailure>) -> Void
    ) {
        let (manager, stateMachine) = bound.value
        // Raft refuses proposals during a handover, and clients take a refusal for final.
        guard let replica = manager.replica(.metadata), !replica.isHandingOver else {
            return completion(.failure(.notLeader))
        }
        let isFullHere = urgency == .usual ? replica.isLogSoonFull : replica.isLogNearlyFull
        if urgency != .makesRoom, replica.acceptsProposals,
            isFullHere || replica.majorityLacksLogRoom
        {
            let whose = isFullHere ? "the leading controller" : "another controller"
            let reason = "the disk of \(whose) is full: make room, or delete a topic"
            return completion(.failure(.refused(reason)))
        }
        guard let batch = BatchPayload(batch: ByteBuffer(bytes: bytes)) else {
            preconditionFailure("a command's record batch is not one")
        }
        replica.propose(batch, .committed) { outcome in
            switch outcome {
            case .done(_, let index, _):
                // The effects of this entry may be gone already, if many entries were applied
                // since.
                completion(.success(stateMachine.effects(at: index) ?? []))
            case .notLeader, .uncopied: completion(.failure(.notLeader))
            case .refused(let reason): completion(.failure(.refused(reason)))
            }
        }
    }

    /// The group as its leader sees it.
    public func quorum() async -> QuorumView? {
        await withCheckedContinuation { continuation in
            eventLoop.execute {
                guard let replica = bound.value.manager.replica(.metadata),
                    replica.leadership.isConfirmed
                else { return continuation.resume(returning: nil) }
                let peers = replica.members.map { node in
                    let progress = replica.progress(of: node)
                    return QuorumView.Peer(
                        node: node,
                        match: progress?.match ?? 0,
                        isActive: progress?.isActive ?? false,
                        session: session.value(node.owner)
                    )
                }
                continuation.resume(
                    returning: QuorumView(
                        own: replica.nodeID,
                        members: replica.configuration,
                        lastIndex: replica.log.lastIndex,
                        committed: replica.commit,
                        applied: replica.applied,
                        peers: peers
                    )
                )
            }
        }
    }

    /// Changes the group's members; after a refusal the controller proposes the next step again.
    public func changeMembers(_ changes: [ConfChangeSingle]) async {
        await withCheckedContinuation { continuation in
            eventLoop.execute {
                guard let replica = bound.value.manager.replica(.metadata) else {
                    return continuation.resume()
                }
                replica.proposeConfChange(ConfChange(changes: changes)) { _ in
                    continuation.resume()
                }
            }
        }
    }

    /// Hands the leadership over; a change of leader shows that it succeeded.
    public func transferLeadership(to node: NodeID) async {
        await withCheckedContinuation { continuation in
            eventLoop.execute {
                bound.value.manager.transferLeadership(of: .metadata, to: node)
                continuation.resume()
            }
        }
    }
}

/// How much of the last room in the controllers' log a command may take.
enum Urgency {
    /// It is the first to be refused.
    case usual
    /// Clients cannot begin without it. They can ask for it without end, so it must leave the room
    /// that deletions need.
    case letsClientsBegin
    /// It may take all.
    ///
    /// A broker on the same disk makes room when it is told to delete; for that it must be known.
    case makesRoom
}

extension MetadataCommand {
    /// How long it is taken while the controllers' disks are full.
    var urgencyOnFullDisk: Urgency {
        switch self {
        case .deleteTopic, .replicasPurged, .setTopicConfigs, .replaceReplicas: .makesRoom
        case .registerBroker, .brokerOnline, .brokerOffline, .logReached: .makesRoom
        case .controllersFounded, .placeController, .removeController, .controllersChanged:
            .makesRoom
        case .allocateProducerIDs: .letsClientsBegin
        default: .usual
        }
    }
}
