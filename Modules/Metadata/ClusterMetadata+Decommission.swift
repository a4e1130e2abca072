public import Model

/// A broker that is being decommissioned, or that was and may come back.
public struct LeavingBroker: Codable, Equatable, Sendable {
    /// The broker.
    public var broker: BrokerID
    /// Its first data directory: a broker with another one is a new machine, which may stay.
    public var directoryID: DirectoryID

    private enum CodingKeys: String, CodingKey {
        case broker
        case directoryID = "directory_id"
    }
}

extension PartitionInfo {
    /// Whether it has a replica on a broker, or would return there if its move were cancelled.
    public func uses(_ id: BrokerID) -> Bool {
        !replicas(on: id).isEmpty || reassignment?.original.contains(id) == true
    }
}

// Brokers that leave the cluster: their replicas move away, and at the end they are removed.
extension ClusterMetadata {
    /// Whether a broker is being decommissioned, or was: it gets no new replicas.
    public func isLeaving(_ id: BrokerID) -> Bool {
        leavingBrokers.contains { $0.broker == id }
    }

    /// Whether a broker is one that was decommissioned and removed, and not a new machine.
    public func isRemoved(_ id: BrokerID, on directories: [DirectoryID]) -> Bool {
        broker(id) == nil
            && leavingBrokers.contains { $0.broker == id && directories.contains($0.directoryID) }
    }

    /// Whether nothing of the cluster's data is on a broker, or could return to it.
    public func isFree(_ id: BrokerID) -> Bool {
        topics.allSatisfy { topic in topic.partitions.allSatisfy { !$0.uses(id) } }
    }

    /// How many replicas a broker has, including removed ones whose data it has not deleted yet.
    public func replicaCount(on id: BrokerID) -> Int {
        let present = topics.reduce(0) { sum, topic in
            sum + topic.partitions.reduce(0) { $0 + $1.replicas.count { $0.broker == id } }
        }
        return tombstones.reduce(present) { sum, tombstone in
            sum + tombstone.unconfirmed.count { $0.broker == id }
        }
    }

    mutating func decommission(_ id: BrokerID) -> [Effect] {
        guard let broker = broker(id) else { return [.refused(.unknownBroker(id))] }
        guard !isLeaving(id) else { return [] }
        let position = leavingBrokers.firstPosition { $0.broker >= id }
        let leaving = LeavingBroker(broker: id, directoryID: broker.directoryID)
        leavingBrokers.insert(leaving, at: position)
        return [.brokerLeaving(id)]
    }

    mutating func recommission(_ id: BrokerID) -> [Effect] {
        guard isLeaving(id) else { return [] }
        leavingBrokers.removeAll { $0.broker == id }
        return [.brokerStays(id)]
    }

    /// Notes the new data directory of a leaving broker.
    ///
    /// A removed broker with other directories is a new machine, which may get replicas.
    mutating func updateLeaving(_ new: BrokerRegistration, isKnown: Bool) {
        guard let position = leavingBrokers.firstIndex(where: { $0.broker == new.id }) else {
            return
        }
        if isKnown || new.directories.contains(leavingBrokers[position].directoryID) {
            leavingBrokers[position].directoryID = new.directoryID
        } else {
            leavingBrokers.remove(at: position)
        }
    }

    /// Removes a broker.
    ///
    /// It stays among the leaving ones: if its daemon is started again, it gets no replicas.
    mutating func remove(_ run: BrokerRun) -> [Effect] {
        guard let broker = broker(run.broker) else {
            return [.refused(.unknownBroker(run.broker))]
        }
        guard broker.registrationEpoch == run.registrationEpoch, !broker.isOnline else {
            return [.refused(.staleBrokerRun(run.broker))]
        }
        guard isFree(run.broker) else { return [.refused(.brokerInUse(run.broker))] }
        brokers.removeAll { $0.id == run.broker }
        releasedBrokers.removeAll { $0 == run.broker }
        // If its directories ever come back, replicas that have moved away are deleted then. Those
        // of deleted topics are unknown without a tombstone: they are stopped and kept.
        for position in tombstones.indices {
            tombstones[position].unconfirmed.removeAll { $0.broker == run.broker }
        }
        tombstones.removeAll(where: \.unconfirmed.isEmpty)
        return [.brokerRemoved(run.broker)]
    }
}
