import InterBroker
import InterBrokerProtocol
import Logging
import Metadata
import Model
import Raft
import Synchronization

@testable import Controller

/// A clock that stands still until a test moves it.
final class ManualClock: ControllerClock {
    private let time = Mutex(Duration.zero)

    var now: Duration { time.withLock { $0 } }
    var unixMilliseconds: Int64 { 1_700_000_000_000 }
    func advance(_ step: Duration) { time.withLock { $0 += step } }
    func sleep(for step: Duration) async throws {
        advance(step)
        try Task.checkCancellation()
        await Task.yield()
    }
}

/// A log of one controller: every command is committed at once, in order.
final class InstantLog: MetadataProposer {
    let store: MetadataStore
    private let state = Mutex(State())

    private struct State {
        var isLeading = true
        var listener: (@Sendable (ControllerEvent) async -> Void)?
        var commands: [MetadataCommand] = []
        /// The controllers' group; nil where a test is not about it.
        var members: ConfState?
        /// Members that do not answer, and have nothing.
        var silent: Set<NodeID> = []
        /// How many entries wait for the disks.
        var unstored: UInt64 = 0
        var own = NodeID(owner: 1, incarnation: 1)
        var changes: [[ConfChangeSingle]] = []
        var transfers: [NodeID] = []
        /// Which command is to be held back, and its proposer once it is.
        var isToHold: (@Sendable (MetadataCommand) -> Bool)?
        var held: CheckedContinuation<Void, Never>?
    }

    init(store: MetadataStore = MetadataStore()) {
        self.store = store
    }

    var commands: [MetadataCommand] { state.withLock { $0.commands } }
    func setLeading(_ isLeading: Bool) { state.withLock { $0.isLeading = isLeading } }
    func connect(_ listener: @escaping @Sendable (ControllerEvent) async -> Void) {
        state.withLock { $0.listener = listener }
    }

    /// Holds the next such command back until `release`; later ones reach the log before it.
    func hold(_ isMeant: @escaping @Sendable (MetadataCommand) -> Bool) {
        state.withLock { $0.isToHold = isMeant }
    }

    var isHolding: Bool { state.withLock { $0.held != nil } }
    func release() { state.withLock { $0.held.take() }?.resume() }

    func propose(_ command: MetadataCommand) async throws(ProposalFailure) -> [Effect] {
        let isHeld = state.withLock { state in
            guard state.isToHold?(command) == true else { return false }
            state.isToHold = nil
            return true
        }
        if isHeld {
            await withCheckedContinuation { (proposer: CheckedContinuation<Void, Never>) in
                state.withLock { $0.held = proposer }
            }
        }
        let (effects, change, listener) = try append(command)
        await listener?(.applied(effects, change: change))
        return effects
    }

    private typealias Appended = (
        effects: [Effect], change: ChangeRecord?,
        listener: (@Sendable (ControllerEvent) async -> Void)?
    )

    private func append(
        _ command: MetadataCommand
    ) throws(ProposalFailure) -> Appended {
        let result = state.withLock { state -> Appended? in
            guard state.isLeading else { return nil }
            state.commands.append(command)
            let (effects, change) = store.apply(
                command,
                command.jsonText,
                at: store.version + 1,
                from: CommandOrigin(time: 1_700_000_000_000, requester: Requester.current)
            )
            return (effects, change, state.listener)
        }
        guard let result else { throw .notLeader }
        return result
    }

    // MARK: The controllers' group

    /// The group's members become these founders, of which the first leads.
    func form(_ ids: [Int32], silent: [Int32] = []) {
        let nodes = ids.map { NodeID(owner: $0, incarnation: 1) }
        state.withLock { state in
            state.members = ConfState(voters: nodes)
            state.silent = Set(silent.map { NodeID(owner: $0, incarnation: 1) })
        }
        setMembers()
    }

    func setSilent(_ nodes: [NodeID]) { state.withLock { $0.silent = Set(nodes) } }
    func setUnstored(_ count: UInt64) { state.withLock { $0.unstored = count } }
    func setOwn(_ node: NodeID) { state.withLock { $0.own = node } }
    var members: ConfState { state.withLock { $0.members ?? ConfState() } }
    var changes: [[ConfChangeSingle]] { state.withLock { $0.changes } }
    var transfers: [NodeID] { state.withLock { $0.transfers } }

    private func setMembers() { store.setMembers(members) }

    func quorum() async -> QuorumView? {
        state.withLock { state in
            guard state.isLeading, let members = state.members else { return nil }
            let end = LogIndex(store.version.rawValue)
            return QuorumView(
                own: state.own,
                members: members,
                lastIndex: LogIndex(end.rawValue + state.unstored),
                committed: end,
                applied: end,
                peers: (members.voters + members.learners).map { node in
                    let isActive = !state.silent.contains(node)
                    return QuorumView.Peer(
                        node: node,
                        match: isActive ? end : 0,
                        isActive: isActive
                    )
                }
            )
        }
    }

    /// Done at once; a joint configuration is left as soon as it is reached.
    func changeMembers(_ changes: [ConfChangeSingle]) async {
        state.withLock { state in
            guard state.isLeading, var members = state.members else { return }
            state.changes.append(changes)
            for change in changes {
                members.voters.removeAll { $0 == change.node }
                members.learners.removeAll { $0 == change.node }
                if change.type == .addNode { members.voters.append(change.node) }
                if change.type == .addLearnerNode { members.learners.append(change.node) }
            }
            members.voters.sort()
            state.members = members
        }
        setMembers()
    }

    func transferLeadership(to node: NodeID) async {
        state.withLock { $0.transfers.append(node) }
    }
}

/// Brokers that do what they are told, unless they are down.
final class FakeBrokers: InterBrokerCommunicator {
    struct Broker {
        var isUp = true
        /// What it answers to every request; nil if it carries them out.
        var refusal: Refusal?
        /// The level that its heartbeats tell; nil as from the first release.
        var featureLevel: Int?
        var directory: DirectoryID
        /// Its further data directories, and how far the log of each has come.
        var more: [DirectoryID] = []
        var moreAge = LogAge(found: 5, reached: 6)
        /// The data directories that it misses.
        var missing: [DirectoryID] = []
        /// In which directory each group was started.
        var places: [RaftGroupID: DirectoryID] = [:]
        var groups: [RaftGroupID: NodeID] = [:]
        var kept: Set<RaftGroupID> = []
        var version: MetadataVersion = 0
        var leaders: [RaftGroupID: LeaderReport] = [:]
        /// Groups whose data are damaged.
        var suspects: Set<RaftGroupID> = []
        /// The moves that its heartbeats name as waiting at lost records.
        var waitingMoves: [RaftGroupID]?
        var starts = 0
        /// The orders to start something that were carried out.
        var started: [StartPartitionRaftGroupRequest] = []
        var pushes: [MetadataChangedRequest] = []
        /// What its replicas hold, and after which terms they went on alone.
        var held: [RaftGroupID: RecoverReplicaResponse] = [:]
        var alone: [RaftGroupID: Term] = [:]
        /// Answers that get lost after the order was carried out.
        var lostAnswers = 0
    }

    private let state = Mutex<[Int32: Broker]>([:])
    /// The keys that orders have shown, by broker.
    private let shown = Mutex<[Int32: [OrderKey?]]>([:])
    private let groups = Mutex<[RaftGroupID: [NodeID]]>([:])
    /// What answers at an address when it is asked which controller it is.
    private let controllers = Mutex<[String: ControllerDiscoverResponse]>([:])
    private let reasons = Mutex<[String: String]>([:])

    init(_ ids: ClosedRange<Int32>) {
        for id in ids {
            state.withLock { $0[id] = Broker(directory: directory(id)) }
        }
    }

    subscript(_ id: Int32) -> Broker {
        state.withLock { $0[id] ?? Broker(directory: directory(id)) }
    }

    func keys(shownTo id: Int32) -> [OrderKey?] { shown.withLock { $0[id] ?? [] } }

    /// Sends as the caller that the controller has made itself.
    struct Caller: InterBrokerCommunicator {
        let brokers: FakeBrokers
        let caller: InterBrokerCaller

        func send<Request: InterBrokerRequest>(
            _ request: Request,
            to target: InterBrokerTarget
        ) async throws(InterBrokerError) -> Request.Response {
            if Request.type.needsControllerEpoch { note(target) }
            return try await brokers.send(request, to: target)
        }

        func send<Request: InterBrokerRequest>(
            batch requests: [Request],
            to target: InterBrokerTarget
        ) async -> [Result<Request.Response, InterBrokerError>] {
            if Request.type.needsControllerEpoch { note(target) }
            return await brokers.send(batch: requests, to: target)
        }

        private func note(_ target: InterBrokerTarget) {
            brokers.shown.withLock { $0[target.id, default: []].append(caller.orderKey) }
        }
    }

    func change(_ id: Int32, _ body: (inout Broker) -> Void) {
        state.withLock { brokers in
            var broker = brokers[id] ?? Broker(directory: directory(id))
            body(&broker)
            brokers[id] = broker
        }
    }

    func hosted(_ id: Int32) -> [HostedReplica] {
        let broker = self[id]
        return broker.groups.map {
            HostedReplica(
                group: $0.key,
                node: $0.value,
                isSuspect: broker.suspects.contains($0.key)
            )
        }.sorted { $0.group < $1.group }
    }

    /// The digest of what a broker hosts and trusts.
    func digest(_ id: Int32) -> String {
        HostedDigest.text(of: hosted(id).filter { !$0.isSuspect })
    }

    /// The members that a group has committed; nil if it has never changed them.
    func members(of group: RaftGroupID) -> [NodeID]? { groups.withLock { $0[group] } }

    func set(_ members: [NodeID], of group: RaftGroupID) {
        groups.withLock { $0[group] = members }
    }

    /// What answers is of this release, unless it says otherwise.
    func answer(at address: String, _ answer: ControllerDiscoverResponse?) {
        var answer = answer
        if answer?.featureLevel == nil { answer?.featureLevel = FeatureLevel.newest }
        controllers.withLock { $0[address] = answer }
    }

    /// Says why no connection is made while nothing answers at an address.
    func failToConnect(to address: String, _ reason: String) {
        reasons.withLock { $0[address] = reason }
    }

    func send<Request: InterBrokerRequest>(
        _ request: Request,
        to target: InterBrokerTarget
    ) async throws(InterBrokerError) -> Request.Response {
        await Task.yield()
        if request is ControllerDiscoverRequest {
            let answer = controllers.withLock { $0[target.address] }
            guard let response = answer as? Request.Response else {
                let reason = reasons.withLock { $0[target.address] } ?? "connection refused"
                throw .connectFailed(address: target.address, reason: reason)
            }
            return response
        }
        // One step under the lock: orders and pushes reach a broker at the same time.
        let outcome = state.withLock { brokers in
            brokers[target.id]?.take(request, target) ?? .failure(.missingAddress)
        }
        let answer = try outcome.get()
        guard let response = answer as? Request.Response else {
            throw .badAnswer(address: target.address, reason: "\(Request.type.name)")
        }
        return response
    }

    func send<Request: InterBrokerRequest>(
        batch requests: [Request],
        to target: InterBrokerTarget
    ) async -> [Result<Request.Response, InterBrokerError>] {
        var results: [Result<Request.Response, InterBrokerError>] = []
        for request in requests {
            do throws(InterBrokerError) {
                results.append(.success(try await send(request, to: target)))
            } catch {
                results.append(.failure(error))
            }
        }
        return results
    }
}

extension FakeBrokers.Broker {
    /// Its further data directories as it tells them.
    var furtherDirectories: [FurtherDirectory]? {
        more.isEmpty ? nil : more.map { FurtherDirectory(directoryID: $0, logAge: moreAge) }
    }

    /// Carries a request out; the answer may get lost nevertheless.
    fileprivate mutating func take(
        _ request: Any,
        _ target: InterBrokerTarget
    ) -> Result<Any, InterBrokerError> {
        guard isUp else {
            return .failure(
                .connectFailed(address: target.address, reason: "connection refused")
            )
        }
        if let refusal { return .failure(.refused(refusal)) }
        do throws(Refusal) {
            let answer = try answer(request, target.id)
            guard lostAnswers > 0 else { return .success(answer) }
            lostAnswers -= 1
            return .failure(.connectionClosed(address: target.address))
        } catch {
            return .failure(.refused(error))
        }
    }

    fileprivate mutating func answer(_ request: Any, _ id: Int32) throws(Refusal) -> Any {
        switch request {
        case let start as StartPartitionRaftGroupRequest:
            guard ([directory] + more).contains(start.directoryID) else { throw .wrongDirectory }
            guard let node = start.members?.map(\.node).filter({ $0.owner == id }).max() else {
                throw Refusal("wrong broker ID")
            }
            if let running = groups[start.raftGroupID], running != node { throw .alreadyRunning }
            starts += 1
            started.append(start)
            groups[start.raftGroupID] = node
            places[start.raftGroupID] = start.directoryID
            return StartPartitionRaftGroupResponse()
        case let stop as StopPartitionRaftGroupRequest:
            let running = groups[stop.raftGroupID]
            if let node = stop.nodeID, let running, node != running {
                return StopPartitionRaftGroupResponse(message: "not running")
            }
            if groups.removeValue(forKey: stop.raftGroupID) != nil, !stop.purge {
                kept.insert(stop.raftGroupID)
            }
            suspects.remove(stop.raftGroupID)
            return StopPartitionRaftGroupResponse()
        case let push as MetadataChangedRequest:
            pushes.append(push)
            for leader in push.leaders { leaders[leader.group] = leader }
            // A gap is closed by a pull, which is not played here: it ends at the same version.
            version = max(version, push.version)
            return MetadataChangedResponse(metadataVersion: version)
        case let recovery as RecoverReplicaRequest:
            guard !kept.contains(recovery.group) else { throw .replicaStopped }
            guard var state = held[recovery.group] else { throw Refusal("not running") }
            // Only a suspect copy, which has no vote, says this without being asked.
            if recovery.verifies != true, state.isVoter != false { state.isVerified = nil }
            if let term = recovery.continueAfter { alone[recovery.group] = term }
            return state
        default: throw Refusal("not played here")
        }
    }
}

func directory(_ id: Int32) -> DirectoryID {
    DirectoryID(UniqueID(high: 1, low: UInt64(id)))
}

func session(_ number: UInt64) -> SessionID { SessionID(UniqueID(high: 2, low: number)) }
