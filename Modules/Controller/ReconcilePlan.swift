import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// An order for one replica: the request, and the broker that gets it.
struct ReplicaOrder<Request: InterBrokerRequest>: Equatable {
    let replica: ReplicaReference
    let target: InterBrokerTarget
    let request: Request
}

/// What brokers have to start and stop so that they run what the metadata say.
///
/// The plan follows from the metadata and the brokers' reports alone. All lists are sorted by group
/// and node. Brokers that are offline get no orders until they are back.
struct ReconcilePlan: Equatable {
    /// Replicas that the metadata do not know to be started.
    private(set) var starts: [ReplicaOrder<StartPartitionRaftGroupRequest>] = []
    /// Replicas to delete: they were removed from their groups, and have not confirmed or run
    /// again.
    private(set) var purges: [ReplicaOrder<StopPartitionRaftGroupRequest>] = []
    /// Replicas that the metadata do not know: they are stopped, and their data are kept.
    private(set) var unknown: [ReplicaOrder<StopPartitionRaftGroupRequest>] = []
    /// Replicas that run, which is not committed yet.
    private(set) var running: [ReplicaReference] = []
    /// Replicas that were started and do not run now: an operator or a later reassignment has to
    /// help.
    private(set) var missing: [ReplicaReference] = []
    /// Replicas that are damaged, or whose data directory is gone: they have to be replaced.
    private(set) var lost: [ReplicaReference] = []

    private var purging: Set<ReplicaReference> = []
    /// For each broker, how many of the replicas in its report were found in the metadata.
    private var foundCounts: [BrokerID: Int] = [:]
    private let acceptedCopies: [DirectoryID: SessionID]
    private let awaited: Set<DirectoryID>
    private let formerTerms: FormerTerms
    private let leaders: LeaderTable

    /// Compares the brokers' reports with the metadata.
    ///
    /// - Parameters:
    ///   - acceptedCopies: data directories that are older copies which an operator has accepted,
    ///     with the sessions of the brokers that run on them.
    ///   - awaited: missing data directories whose replicas are not replaced yet.
    ///   - formerTerms: how far the terms of deleted topics have come.
    ///   - leaders: what the leaders of partitions have reported.
    init(
        _ metadata: ClusterMetadata,
        acceptedCopies: [DirectoryID: SessionID] = [:],
        awaited: Set<DirectoryID> = [],
        formerTerms: FormerTerms = FormerTerms(),
        leaders: LeaderTable = LeaderTable(),
        report: (BrokerID) -> HostedReport?
    ) {
        self.acceptedCopies = acceptedCopies
        self.awaited = awaited
        self.formerTerms = formerTerms
        self.leaders = leaders
        var reports: [BrokerID: HostedReport] = [:]
        for broker in metadata.onlineBrokers { reports[broker.id] = report(broker.id) }
        for topic in metadata.topics {
            for info in topic.partitions { plan(topic, info, metadata, reports) }
        }
        for tombstone in metadata.tombstones {
            for node in tombstone.unconfirmed
            where !mayReturn(node, tombstone.group, metadata, reports) {
                purge(node, Place(tombstone), metadata)
            }
        }
        for broker in metadata.onlineBrokers {
            guard let report = reports[broker.id],
                report.hosted.count != foundCounts[broker.id, default: 0]
            else { continue }
            planUnexpected(broker, report, metadata)
        }
        starts.sort { $0.replica < $1.replica }
        purges.sort { $0.replica < $1.replica }
        unknown.sort { $0.replica < $1.replica }
        running.sort()
        missing.sort()
        lost.sort()
    }

    private mutating func plan(
        _ topic: TopicInfo,
        _ info: PartitionInfo,
        _ metadata: ClusterMetadata,
        _ reports: [BrokerID: HostedReport]
    ) {
        let desired = info.desired
        for replica in info.replicas {
            // A replica that leaves its group gets no order before the group has removed it. An
            // exception is a replica of a new group that has not started yet: the group may need
            // all its first members to remove one of them.
            let isDesired = desired.contains { $0.node == replica.node }
            guard isDesired || (!replica.isStarted && !replica.joins) else { continue }
            guard let broker = metadata.broker(replica.broker), broker.isOnline else { continue }
            let reference = ReplicaReference(group: info.group, node: replica.node)
            let report = reports[broker.id]
            let isHosted = report?.hosted.holds(reference) ?? false
            if isHosted { foundCounts[broker.id, default: 0] += 1 }
            let isDamaged = isHosted && report?.suspects.holds(reference) == true
            // A successor that its broker may run does not give way, whatever a leader reports:
            // one with old metadata names no voters.
            let mayRun = isHosted || (report == nil && replica.isStarted)
            let isKept = mayRun && broker.has(replica.directoryID)
            if isDamaged || (!isKept && isLost(replica, info, on: broker, metadata)) {
                if isDesired { lost.append(reference) }
            } else if !broker.has(replica.directoryID) {
                continue
            } else if replica.isStarted {
                // It must be absent from two lists: one may have been sent before the start.
                guard let before = report?.before, !isHosted, !before.holds(reference) else {
                    continue
                }
                // A partition that an accepted older copy does not know, and that has no other
                // replica, starts empty. Others fill it as soon as they can: they may have been
                // away when the copy was accepted.
                let isForgotten = acceptedCopies[replica.directoryID] == broker.session
                if isForgotten, info.replicas.count == 1, !replica.joins {
                    starts.append(start(replica, topic, info, metadata, broker))
                } else if isForgotten, othersCanFill(replica, info, metadata, reports) {
                    lost.append(reference)
                } else {
                    missing.append(reference)
                }
            } else if isHosted {
                running.append(reference)
            } else if !isBlocked(replica, info, metadata) {
                starts.append(start(replica, topic, info, metadata, broker))
            }
        }
    }

    /// Whether a majority of the voters runs on other brokers than that of a replica.
    private func othersCanFill(
        _ replica: ReplicaInfo,
        _ info: PartitionInfo,
        _ metadata: ClusterMetadata,
        _ reports: [BrokerID: HostedReport]
    ) -> Bool {
        leaders.canHaveLeader(info) { other in
            guard other.broker != replica.broker, metadata.isAt(other) else { return false }
            // A broker that runs what it should sends no list.
            guard let report = reports[other.broker] else { return true }
            return report.hosted.holds(ReplicaReference(group: info.group, node: other.node))
        }
    }

    /// Whether a replica has to be replaced because of where it lies.
    ///
    /// If its data directory is missing, it is waited for: for a time, and as long as the other
    /// replicas could not fill a new one. If the replica is itself the successor of one whose
    /// directory has come back, the earlier one stays, unless the successor votes already.
    private func isLost(
        _ replica: ReplicaInfo,
        _ info: PartitionInfo,
        on broker: BrokerInfo,
        _ metadata: ClusterMetadata
    ) -> Bool {
        let directory = replica.directoryID
        if broker.has(directory) { return leaders.givesWay(replica, in: info, on: broker) }
        guard broker.misses(directory) else { return true }
        guard !awaited.contains(directory) else { return false }
        if info.reassignment != nil {
            // The group may have dropped its old replicas without the controllers hearing of it.
            guard let node = leaders.leader(of: info.group)?.node, let leader = info.replica(node),
                metadata.isAt(leader)
            else { return false }
        }
        return leaders.canHaveLeader(info) { metadata.isAt($0) }
    }

    /// Whether the data of a deleted partition may lie in a directory that its broker misses.
    ///
    /// The broker would confirm the deletion, and have the data again when the directory is back.
    /// A broker that is decommissioned does not wait for that: it could never be removed.
    /// What the broker runs is deleted at once, even if its tombstone has to stay.
    private func mayReturn(
        _ node: NodeID,
        _ group: RaftGroupID,
        _ metadata: ClusterMetadata,
        _ reports: [BrokerID: HostedReport]
    ) -> Bool {
        let reference = ReplicaReference(group: group, node: node)
        let report = reports[node.broker]
        if report?.hosted.holds(reference) == true { return false }
        if metadata.keepsTombstone(of: reference, report) { return true }
        return metadata.broker(node.broker)?.missingDirectories != nil
            && metadata.partition(group) == nil && !metadata.isLeaving(node.broker)
    }

    /// Whether the broker still has another replica of the group.
    ///
    /// A broker runs one replica of a group at a time.
    private func isBlocked(
        _ replica: ReplicaInfo,
        _ info: PartitionInfo,
        _ metadata: ClusterMetadata
    ) -> Bool {
        let isSucceeding = info.replicas(on: replica.broker).contains {
            $0.node != replica.node && metadata.isAt($0)
        }
        let undeleted = metadata.tombstone(info.group)?.unconfirmed ?? []
        return isSucceeding || undeleted.contains { $0.broker == replica.broker }
    }

    private func start(
        _ replica: ReplicaInfo,
        _ topic: TopicInfo,
        _ info: PartitionInfo,
        _ metadata: ClusterMetadata,
        _ broker: BrokerInfo
    ) -> ReplicaOrder<StartPartitionRaftGroupRequest> {
        // All first members must get the same list: only each other, without replicas that join
        // later. A broker takes its newest member for the one to start, so none may be newer than
        // this replica: a successor may lie in a data directory that is gone again.
        let replicas = info.replicas.filter { member in
            let isNewer = member.broker == replica.broker && member.node > replica.node
            return !isNewer && (replica.joins || !member.joins)
        }
        let members = replicas.map { member in
            (node: member.node, address: metadata.broker(member.broker)?.peerAddress ?? "")
        }
        let origin = replica.joins ? nil : info.origin
        return ReplicaOrder(
            replica: ReplicaReference(group: info.group, node: replica.node),
            target: InterBrokerTarget(id: broker.id.rawValue, address: broker.peerAddress),
            request: StartPartitionRaftGroupRequest(
                raftGroupID: info.group,
                topicID: topic.topicID,
                topicName: topic.name.text,
                partitionID: info.partition,
                nodeMembers: StartPartitionRaftGroupRequest.nodeMembers(members),
                join: replica.joins,
                directoryID: replica.directoryID,
                origin: origin.map { .init(offset: $0.offset, term: $0.term) },
                formerTerm: replica.joins ? nil : formerTerms[topic.name]
            )
        )
    }

    /// The names of a partition, which may be deleted already.
    private struct Place {
        let group: RaftGroupID
        let topicID: TopicID
        let topic: TopicName
        let partition: PartitionID

        init(_ tombstone: Tombstone) {
            group = tombstone.group
            topicID = tombstone.topicID
            topic = tombstone.topic
            partition = tombstone.partition
        }

        init(_ hosted: HostedPartition) {
            group = hosted.info.group
            topicID = hosted.topicID
            topic = hosted.topic
            partition = hosted.info.partition
        }
    }

    private mutating func purge(_ node: NodeID, _ place: Place, _ metadata: ClusterMetadata) {
        guard let broker = metadata.broker(node.broker), broker.isOnline else { return }
        let reference = ReplicaReference(group: place.group, node: node)
        guard purging.insert(reference).inserted else { return }
        purges.append(
            ReplicaOrder(
                replica: reference,
                target: InterBrokerTarget(id: broker.id.rawValue, address: broker.peerAddress),
                request: StopPartitionRaftGroupRequest(
                    raftGroupID: place.group,
                    topicID: place.topicID,
                    topicName: place.topic.text,
                    partitionID: place.partition,
                    purge: true,
                    nodeID: node
                )
            )
        )
    }

    /// Looks for replicas that a broker runs and that the metadata do not place there.
    private mutating func planUnexpected(
        _ broker: BrokerInfo,
        _ report: HostedReport,
        _ metadata: ClusterMetadata
    ) {
        for reference in report.hosted {
            let partition = metadata.partition(reference.group)
            if partition?.info.replica(reference.node) != nil { continue }
            // A replica that was removed is deleted even if it has confirmed before: its disk may
            // have been away and come back.
            if let partition, partition.info.wasRemoved(reference.node) {
                purge(reference.node, Place(partition), metadata)
                continue
            }
            if partition == nil, let tombstone = metadata.tombstone(reference.group) {
                purge(reference.node, Place(tombstone), metadata)
                continue
            }
            // It must be in two lists: one may have been sent before the deletion.
            guard let before = report.before, before.holds(reference) else { continue }
            stopUnknown(reference, broker, partition)
        }
    }

    private mutating func stopUnknown(
        _ reference: ReplicaReference,
        _ broker: BrokerInfo,
        _ partition: HostedPartition?
    ) {
        unknown.append(
            ReplicaOrder(
                replica: reference,
                target: InterBrokerTarget(id: broker.id.rawValue, address: broker.peerAddress),
                request: StopPartitionRaftGroupRequest(
                    raftGroupID: reference.group,
                    topicID: partition?.topicID ?? TopicID(.zero),
                    topicName: partition?.topic.text ?? Self.unknownTopicName,
                    partitionID: partition?.info.partition ?? 0,
                    purge: false,
                    nodeID: reference.node
                )
            )
        )
    }

    /// The topic name in a request about a group of which only the number is known.
    static let unknownTopicName = "unknown"
}

extension [ReplicaReference] {
    /// Whether a sorted list contains a reference.
    fileprivate func holds(_ reference: ReplicaReference) -> Bool {
        let position = firstPosition { $0 >= reference }
        return position < count && self[position] == reference
    }
}
