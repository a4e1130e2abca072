public import InterBroker
import InterBrokerProtocol
public import Logging
import Metadata
public import Model
import Raft

/// Notices when this controller has been removed from the controllers' group.
///
/// The leader sends nothing to a removed controller, perhaps not even the news of its removal. So a
/// controller asks the others when it has had no leader for a while, or is absent from the members
/// that it knows. That alone proves nothing: a controller that joins also sees its own place last.
///
/// The answers also name controllers that were added or moved while this one was away. It would
/// refuse them otherwise, and so never hear a leader among them.
///
/// A leader asks, too. Controllers that were given up in a recovery may come back with their data,
/// and elect one of themselves.
public struct RemovalWatch: Sendable {
    private let id: ControllerID
    private let store: MetadataStore
    private let communicator: any InterBrokerCommunicator
    private let clock: any ControllerClock
    private let logger: Logger

    /// The time between two checks; 1 s.
    static let interval = Duration.seconds(1)
    /// After this many checks without a leader or a place, the other controllers are asked.
    static let checksMax = 3
    /// A leader asks at its first check, and then once in this many.
    private static let leaderChecks = 5

    /// Describes the controller to watch.
    public init(
        id: ControllerID,
        store: MetadataStore,
        communicator: any InterBrokerCommunicator,
        clock: any ControllerClock,
        logger: Logger
    ) {
        self.id = id
        self.store = store
        self.communicator = communicator
        self.clock = clock
        self.logger = logger
    }

    /// Returns when this controller has been removed.
    ///
    /// - Throws: `CancellationError` if it must stop.
    public func run() async throws {
        var checks = 0
        var checksAsLeader = 0
        while true {
            try await clock.sleep(for: Self.interval)
            guard let node = store.node else { continue }
            if Self.isGone(node, store.metadata) { break }
            let isAlone = store.leadership.leader == nil || !store.members.holds(node)
            checks = isAlone ? checks + 1 : 0
            if checks >= Self.checksMax, await wasRemoved(node) { break }
            checksAsLeader = store.leadership.leader == id ? checksAsLeader + 1 : 0
            if checksAsLeader % Self.leaderChecks == 1, await wasGivenUp(node) { break }
        }
        LogLines.removedHere(id, logger)
    }

    private func wasRemoved(_ node: NodeID) async -> Bool {
        for target in store.controllers where target.id != id.rawValue {
            let answer = try? await communicator.send(ControllerDiscoverRequest(), to: target)
            guard let answer, answer.clusterID == store.clusterID else { continue }
            for place in answer.replicas where place.node.owner != id.rawValue {
                store.learn(place)
            }
            if Self.isGone(node, answer, store.clusterID) { return true }
        }
        return false
    }

    /// Whether a controller at a member's address goes on without this one, in a newer epoch.
    ///
    /// A recovery raises the epoch, so the former controllers cannot end the new ones in this way.
    func wasGivenUp(_ node: NodeID) async -> Bool {
        for member in store.metadata.controllerReplicas where member.id != id {
            let target = InterBrokerTarget(id: member.id.rawValue, address: member.address)
            let answer = try? await communicator.send(ControllerDiscoverRequest(), to: target)
            guard let answer, answer.epoch > store.leadership.epoch else { continue }
            if Self.isGone(node, answer, store.clusterID) { return true }
        }
        return false
    }

    /// Whether the metadata once had a place for this replica and have none now.
    ///
    /// The metadata are committed, so even an old copy of them is right about this.
    static func isGone(_ node: NodeID, _ metadata: ClusterMetadata) -> Bool {
        let known = metadata.controllerIncarnations.first { $0.id.rawValue == node.owner }
        return known.map { $0.last >= node.incarnation } == true
            && !metadata.controllerReplicas.contains { $0.node == node }
    }

    /// The same according to the answer of another controller of the cluster.
    static func isGone(
        _ node: NodeID,
        _ answer: ControllerDiscoverResponse,
        _ cluster: ClusterID?
    ) -> Bool {
        guard answer.clusterID == cluster, !answer.replicas.isEmpty,
            let last = answer.incarnations["\(node.owner)"]
        else { return false }
        return last >= node.incarnation && !answer.replicas.contains { $0.node == node }
    }
}

extension ConfState {
    fileprivate func holds(_ node: NodeID) -> Bool {
        [voters, votersOutgoing, learners].contains { $0.contains(node) }
    }
}
