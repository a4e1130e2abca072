import InterBrokerProtocol
import Metadata
import Model

/// Until when missing data directories may come back before their replicas are replaced.
///
/// - Invariant: it holds exactly the directories that brokers miss.
struct AwaitedDirectories: Equatable {
    private var ends: [DirectoryID: Duration] = [:]
    /// The directories whose replicas are not replaced yet.
    private(set) var ids: Set<DirectoryID> = []

    /// Looks for directories that are missing now, and for those whose time is over.
    ///
    /// - Parameter wait: how long each may stay away.
    /// - Returns: whether the replicas of other directories are replaced from now on.
    mutating func update(
        from metadata: ClusterMetadata,
        at now: Duration,
        wait: Duration
    ) -> Bool {
        let missing = metadata.brokers.flatMap { $0.missingDirectories ?? [] }
        guard !missing.isEmpty || !ends.isEmpty else { return false }
        var ends: [DirectoryID: Duration] = [:]
        for directory in missing { ends[directory] = self.ends[directory] ?? now + wait }
        self.ends = ends
        let before = ids
        ids = Set(missing.filter { ends[$0, default: now] > now })
        return ids != before
    }
}

// A replica in a missing directory is replaced and then forgotten. If its topic is deleted before
// the directory is back, only the tombstone of its successor proves that its data may be deleted.
extension ClusterMetadata {
    /// Whether the tombstone of a replica has to stay even after its data are deleted, because its
    /// broker may still have an earlier replica of the group.
    ///
    /// - Parameter report: what that broker runs, if it has told.
    func keepsTombstone(of replica: ReplicaReference, _ report: HostedReport?) -> Bool {
        guard mayBeSuccessor(replica.node, in: replica.group) else { return false }
        guard broker(replica.node.broker)?.missingDirectories == nil, let hosted = report?.hosted
        else { return true }
        let first = hosted.firstPosition { $0.group >= replica.group }
        return first < hosted.count && hosted[first] < replica
    }

    /// Whether a tombstone stays until this broker has listed its replicas.
    func awaitsList(of broker: BrokerID) -> Bool {
        tombstones.contains { tombstone in
            tombstone.unconfirmed.contains {
                $0.broker == broker && mayBeSuccessor($0, in: tombstone.group)
            }
        }
    }

    /// Whether a deleted partition's replica may have replaced one in another directory.
    ///
    /// A broker that is decommissioned does not wait for that directory.
    private func mayBeSuccessor(_ node: NodeID, in group: RaftGroupID) -> Bool {
        guard node.incarnation > 1, partition(group) == nil, !isLeaving(node.broker),
            let broker = broker(node.broker)
        else { return false }
        return broker.moreDirectories != nil || broker.missingDirectories != nil
    }
}

extension BrokerRegistration {
    /// What a broker says of itself, as far as all daemons can read it at this feature level.
    init(_ request: RegisterBrokerRequest, of id: BrokerID, featureLevel: Int) {
        self.init(
            id: id,
            session: request.session,
            directoryID: request.directoryID,
            clientHost: request.clientHost,
            clientPort: request.clientPort,
            peerAddress: request.peerAddress,
            rack: request.rack,
            logReached: featureLevel >= FeatureLevel.logAges ? request.logAge?.reached : nil
        )
        guard featureLevel >= FeatureLevel.dataDirectories else { return }
        let more = request.moreDirectories ?? []
        let missing = request.missingDirectories ?? []
        moreDirectories = more.isEmpty ? nil : more.map { DirectoryLog($0.directoryID, $0.logAge) }
        missingDirectories = missing.isEmpty ? nil : missing
        listeners = featureLevel >= FeatureLevel.clientListeners ? request.listeners : nil
    }
}

extension RegisterBrokerRequest {
    /// How far the logs of the broker's data directories have come, as far as it says so.
    var logs: [DirectoryLog] { logAges.map { DirectoryLog($0.directory, $0.age) } }
}

extension BrokerHeartbeatRequest {
    /// How far the logs of a broker's data directories have come.
    ///
    /// A heartbeat does not repeat the id of the first directory.
    func logs(of broker: BrokerInfo) -> [DirectoryLog] {
        let first = logReached.map { DirectoryLog(directoryID: broker.directoryID, reached: $0) }
        return (first.map { [$0] } ?? [])
            + (moreDirectories ?? []).map { DirectoryLog($0.directoryID, $0.logAge) }
    }

    /// Whether the metadata contain all listeners of a broker that its heartbeat names.
    func hasListeners(of broker: BrokerInfo) -> Bool { listeners == broker.listeners }

    /// Whether the metadata contain the same data directories of a broker as its heartbeat.
    func hasDirectories(of broker: BrokerInfo) -> Bool {
        (moreDirectories ?? []).map(\.directoryID)
            == (broker.moreDirectories ?? []).map(\.directoryID)
    }
}

extension DirectoryLog {
    fileprivate init(_ directory: DirectoryID, _ age: LogAge) {
        self.init(directoryID: directory, reached: age.reached)
    }
}
