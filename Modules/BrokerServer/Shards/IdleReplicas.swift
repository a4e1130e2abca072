import InterBroker
import InterBrokerProtocol
import Logging
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

// While a data directory was missing, its replicas may have been filled again in another one. When
// it is back, the broker has two replicas of one group, and runs one of them. The controllers hear
// of the other one as of a damaged replica: they count on it for nothing, and have it deleted.
extension Shard {
    /// Leaves one log for each group, and remembers the others as idle.
    func takeOnePerGroup(_ logs: [GroupLog]) -> [GroupLog] {
        guard manager.directories.count > 1 else { return logs }
        var chosen: [RaftGroupID: GroupLog] = [:]
        for log in logs {
            let group = log.identity.group
            guard let other = chosen[group] else {
                chosen[group] = log
                continue
            }
            let (better, worse) = isBetter(log, than: other) ? (log, other) : (other, log)
            chosen[group] = better
            idleReplicas.append(worse.identity)
            // Its last reference may be dropped on another thread, which must not change the cache
            // of this event loop.
            worse.separate()
            BrokerLogLines.isIdle(worse, besides: better, logger)
        }
        guard !idleReplicas.isEmpty else { return logs }
        return logs.filter { chosen[$0.identity.group] === $0 }
    }

    /// Which of two replicas of a group is to run.
    ///
    /// A sound replica is better than a damaged one, and one that was removed is worse than any
    /// other. If the metadata know both, the later one was to replace the earlier one, which has
    /// more entries. But it may have taken that place before the controllers heard of it.
    ///
    /// The metadata lie in the first directory. If that has been away or is another one now, they
    /// are old or absent, and the logs decide: the later replica has replaced the earlier one,
    /// unless only the earlier one has a vote.
    private func isBetter(_ one: GroupLog, than other: GroupLog) -> Bool {
        if one.isSuspect != other.isSuspect { return other.isSuspect }
        let nodes = (one: one.identity.node, other: other.identity.node)
        if let info = info(of: one.identity.group) {
            let isOtherRemoved = info.wasRemoved(nodes.other)
            if info.wasRemoved(nodes.one) != isOtherRemoved { return isOtherRemoved }
            if let joins = info.replica(nodes.one)?.joins,
                info.replica(nodes.other)?.joins == !joins
            {
                return joins ? hasSucceeded(one, other) : !hasSucceeded(other, one)
            }
        }
        let hasVote = one.confState.voters.contains(nodes.one)
        if hasVote != other.confState.voters.contains(nodes.other) { return hasVote }
        return nodes.one > nodes.other
    }

    /// Whether a joining replica has got its vote, and the earlier one knows of no later change.
    private func hasSucceeded(_ joining: GroupLog, _ earlier: GroupLog) -> Bool {
        joining.confState.voters.contains(joining.identity.node)
            && joining.confIndex >= earlier.confIndex
    }

    /// Stops replicas that were given up for lost and have come back, until they are deleted.
    ///
    /// Such a replica may be a majority by itself. It would serve old records, and acknowledge new
    /// ones that are deleted with it.
    func stopGivenUpReplicas() {
        // This runs at each change of the metadata. Few partitions have an origin, so it is much
        // cheaper to search for them than to look up each replica.
        for topic in shared.metadata.topics {
            for info in topic.partitions where info.origin != nil {
                guard let identity = table.partition(of: info.group)?.identity,
                    info.wasRemoved(identity.node)
                else { continue }
                makeIdle(identity)
            }
        }
    }

    /// Stops the replicas that the controllers will have deleted, as another broker knows.
    ///
    /// An only copy has no members to tell it, and would go on acknowledging records.
    func stopReplicas(_ removed: RemovedReplicas, toldBy other: BrokerID) {
        for replica in removed.replicas {
            guard let identity = table.partition(of: replica.group)?.identity,
                identity.node == replica.node, identity.topicID == replica.topicID
            else { continue }
            BrokerLogLines.wasRemoved(identity, toldBy: other.rawValue, logger)
            makeIdle(identity)
        }
    }

    /// Stops a replica, and keeps its data until the controllers have them deleted.
    func makeIdle(_ identity: GroupIdentity) {
        idleReplicas.append(identity)
        recentStarts[identity.group] = nil
        unhost(identity.group)
        manager.stopRaftGroup(identity.group, identity.node, purge: false) { _ in }
    }

    /// What the controllers hear of the idle replicas.
    var reportedIdle: [HostedReplica] {
        idleReplicas.map { HostedReplica(group: $0.group, node: $0.node, isSuspect: true) }
    }

    /// Whether an order is for a replica that does not run, while another one of its group may.
    ///
    /// That is also one that was stopped and kept its data before the other one was started.
    func isIdle(_ request: StopPartitionRaftGroupRequest) -> Bool {
        guard let node = request.nodeID else { return false }
        let running = table.partition(of: request.raftGroupID)?.identity.node
        return running.map { $0 != node } ?? false
            || idleReplicas.contains { $0.group == request.raftGroupID && $0.node == node }
    }

    /// Deletes an idle replica, if that is ordered; the one that runs goes on.
    func deleteIdle(
        _ request: StopPartitionRaftGroupRequest,
        completion: @escaping (Result<String, Refusal>) -> Void
    ) {
        guard request.purge else { return completion(.success("not running")) }
        stopGroup(request) { result in
            if case .failure(let error) = result {
                return completion(.failure(Refusal("\(error)")))
            }
            self.idleReplicas.removeAll {
                $0.group == request.raftGroupID && $0.node == request.nodeID
            }
            completion(.success(""))
        }
    }
}

// The controllers delete replicas by the same rule. It can be wrong only while this broker knows
// changes that the controllers have lost: they may give out the same incarnation again.
extension Shard: RemovalKeeper {
    var metadataVersion: MetadataVersion { shared.metadata.version }

    func wasRemoved(_ node: NodeID, from group: RaftGroupID) -> Bool {
        info(of: group)?.wasRemoved(node) ?? false
    }

    func stopRemovedReplica(
        of group: RaftGroupID,
        toldBy owner: Int32,
        at version: MetadataVersion?
    ) {
        // The controllers know better than any broker, and say it themselves.
        guard !hearsControllers, let identity = table.partition(of: group)?.identity else { return }
        // A removal is never taken back. If newer metadata have this replica, the other broker
        // knows a history that was lost when the controllers were recovered.
        let isListed = info(of: group)?.replica(identity.node) != nil
        if isListed, let version, version < metadataVersion { return }
        BrokerLogLines.wasRemoved(identity, toldBy: owner, logger)
        makeIdle(identity)
    }
}

extension BrokerLogLines {
    static func wasRemoved(_ identity: GroupIdentity, toldBy broker: Int32, _ logger: Logger) {
        logger.notice(
            """
            The copy of partition \(identity.topicName)-\(identity.partition) here was given up, \
            moved away or belongs to a deleted topic, as broker \(broker) knows: it is stopped \
            until the controllers delete it
            """,
            metadata: fields(identity.group, identity.topicName, identity.partition)
        )
    }
}
