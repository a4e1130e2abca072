public import Model

/// A member of the controllers' group: its node id, data directory and address.
public struct ControllerReplica: Codable, Equatable, Sendable {
    /// The state of a member.
    public enum State: String, Codable, Sendable {
        /// It gets the log, and will vote when it has caught up.
        case joining
        /// It votes.
        case voting
        /// It is being removed.
        case leaving
    }

    /// Its node id in the group, which is never used again.
    public var node: NodeID
    /// Its data directory; nil for one of the first controllers, whose directories are not known.
    public var directoryID: DirectoryID?
    /// Where brokers and controllers reach it: `host:port`.
    public var address: String
    /// Its state.
    public var state: State

    /// Describes a replica.
    public init(node: NodeID, directoryID: DirectoryID?, address: String, state: State) {
        self.node = node
        self.directoryID = directoryID
        self.address = address
        self.state = state
    }

    /// The controller that it belongs to.
    public var id: ControllerID { ControllerID(node.owner) }

    private enum CodingKeys: String, CodingKey {
        case node
        case directoryID = "directory_id"
        case address
        case state
    }
}

/// The newest incarnation of a controller; the next one is higher by one.
public struct ControllerIncarnation: Codable, Equatable, Sendable {
    /// The controller.
    public var id: ControllerID
    /// Its newest replica's incarnation.
    public var last: UInt32
}

/// A controller that is to become a member.
public struct ControllerPlacement: Codable, Equatable, Sendable {
    /// The controller.
    public var id: ControllerID
    /// The replica that it already runs; nil if its directory is empty.
    public var node: NodeID?
    /// Its data directory.
    public var directoryID: DirectoryID
    /// Its address.
    public var address: String

    /// Whether it is about this replica, and so makes no new one.
    func isOf(_ replica: ControllerReplica) -> Bool {
        replica.id == id && (replica.node == node || replica.directoryID == directoryID)
    }

    /// Describes a controller.
    public init(id: ControllerID, node: NodeID?, directoryID: DirectoryID, address: String) {
        self.id = id
        self.node = node
        self.directoryID = directoryID
        self.address = address
    }

    private enum CodingKeys: String, CodingKey {
        case id
        case node
        case directoryID = "directory_id"
        case address
    }
}

/// The members that the controllers' group has committed.
public struct ControllerMembers: Codable, Equatable, Sendable {
    /// Who votes.
    public var voters: [NodeID]
    /// Who receives entries without voting.
    public var learners: [NodeID]

    /// Describes the members.
    public init(voters: [NodeID], learners: [NodeID] = []) {
        self.voters = voters
        self.learners = learners
    }
}

// MARK: Changes

extension ClusterMetadata {
    /// The most controllers that a cluster may have, including those that join; 7.
    public static let controllersMax = 7

    /// The members that belong to a controller, in order of incarnations.
    public func controllerReplicas(of id: ControllerID) -> [ControllerReplica] {
        controllerReplicas.filter { $0.id == id }
    }

    mutating func recordFounders(_ founders: [ControllerReplica]) -> [Effect] {
        guard controllerReplicas.isEmpty, !founders.isEmpty else { return [] }
        controllerReplicas = founders.sorted { $0.node < $1.node }
        for founder in controllerReplicas { note(founder.node) }
        return [.controllersFounded]
    }

    /// Adds a controller, or updates its address; its earlier replicas are removed.
    mutating func place(_ placement: ControllerPlacement) -> [Effect] {
        guard !controllerReplicas.isEmpty else { return [.refused(.controllersUnknown)] }
        let known = controllerReplicas.firstIndex { replica in
            replica.state != .leaving && placement.isOf(replica)
        }
        if let known { return renew(known, placement) }
        // An unknown replica was removed before: nobody would send it the log.
        if let node = placement.node { return [.refused(.controllerReplicaUnknown(node))] }
        let others = controllerReplicas.filter { $0.id != placement.id && $0.state != .leaving }
        // Each controller has at most one replica that is not being removed.
        guard others.count < Self.controllersMax else {
            return [.refused(.tooManyControllers)]
        }
        guard others.contains(where: { $0.state == .voting }) else {
            return [.refused(.lastController(placement.id))]
        }
        for position in controllerReplicas.indices
        where controllerReplicas[position].id == placement.id {
            controllerReplicas[position].state = .leaving
        }
        let last = controllerIncarnations.first { $0.id == placement.id }?.last ?? 0
        let replica = ControllerReplica(
            node: NodeID(owner: placement.id.rawValue, incarnation: last &+ 1),
            directoryID: placement.directoryID,
            address: placement.address,
            state: .joining
        )
        controllerReplicas.append(replica)
        controllerReplicas.sort { $0.node < $1.node }
        note(replica.node)
        return [.controllerPlaced(replica)]
    }

    private mutating func renew(_ position: Int, _ placement: ControllerPlacement) -> [Effect] {
        var replica = controllerReplicas[position]
        replica.directoryID = placement.directoryID
        replica.address = placement.address
        guard replica != controllerReplicas[position] else { return [] }
        controllerReplicas[position] = replica
        return [.controllerMoved(replica)]
    }

    /// Removes all replicas of a controller from the group.
    mutating func remove(_ id: ControllerID) -> [Effect] {
        let positions = controllerReplicas.indices.filter {
            controllerReplicas[$0].id == id && controllerReplicas[$0].state != .leaving
        }
        guard !positions.isEmpty else { return [] }
        let stays = controllerReplicas.contains { $0.id != id && $0.state == .voting }
        guard stays else { return [.refused(.lastController(id))] }
        for position in positions { controllerReplicas[position].state = .leaving }
        return [.controllerLeaving(id)]
    }

    /// Takes the members that the group has committed.
    mutating func settle(_ members: ControllerMembers) -> [Effect] {
        var effects: [Effect] = []
        let all = members.voters + members.learners
        for position in controllerReplicas.indices {
            let replica = controllerReplicas[position]
            guard replica.state == .joining, members.voters.contains(replica.node) else { continue }
            controllerReplicas[position].state = .voting
            effects.append(.controllerVotes(controllerReplicas[position]))
        }
        for replica in controllerReplicas
        where replica.state == .leaving && !all.contains(replica.node) {
            effects.append(.controllerRemoved(replica))
        }
        controllerReplicas.removeAll { $0.state == .leaving && !all.contains($0.node) }
        return effects
    }

    private mutating func note(_ node: NodeID) {
        let id = ControllerID(node.owner)
        let position = controllerIncarnations.firstPosition { $0.id >= id }
        let known = ControllerIncarnation(id: id, last: node.incarnation)
        if position < controllerIncarnations.count, controllerIncarnations[position].id == id {
            controllerIncarnations[position] = known
        } else {
            controllerIncarnations.insert(known, at: position)
        }
    }
}
