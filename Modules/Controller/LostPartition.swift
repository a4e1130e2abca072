import InterBrokerProtocol
import Metadata
import Model

/// Decides whether all copies of a partition are lost, and how it begins again.
enum LostPartition {
    /// Why a replica may still be used, and what to do about it; nil if it is lost.
    ///
    /// Silence is never enough. A replica is lost if its broker has come back without its data
    /// directory, says itself that it has nothing, or is away and was decommissioned by a person.
    ///
    /// - Parameter copy: what its broker has answered.
    static func hope(
        for replica: ReplicaInfo,
        _ copy: PartitionCopy?,
        in metadata: ClusterMetadata
    ) -> String? {
        let id = replica.broker
        if let state = copy?.state {
            // One that has waited to be filled has nothing, and no vote.
            guard state.isVoter != false || state.lastIndex > 0 else { return nil }
            return "broker \(id) has a copy that the partition can go on with"
        }
        guard let broker = metadata.broker(id) else { return nil }
        guard broker.isOnline else {
            guard !metadata.isLeaving(id) else { return nil }
            return """
                broker \(id) is away, and may have a copy: start it, with an empty disk if its own \
                is lost, or give it up with martlet cluster decommission \(id) --no-wait
                """
        }
        guard !broker.misses(replica.directoryID) else {
            return """
                broker \(id) waits for a data directory with a copy: martlet cluster doctor says \
                how to bring it back or to replace it
                """
        }
        guard broker.has(replica.directoryID) else { return nil }
        guard replica.isStarted || replica.joins else {
            return "broker \(id) is about to start a copy"
        }
        let losses = [Refusal.replicaNotRunning, .replicaDamaged, .replicaIdle].map(\.description)
        if let refusal = copy?.refusal, losses.contains(refusal) { return nil }
        return "broker \(id) does not say what its copy holds: try again"
    }

    /// The brokers of the new replicas: the same as before, as far as they run and stay.
    ///
    /// There are fewer than before only if the cluster has too few.
    /// - Parameter full: brokers with full disks, the last choice in place of a lost one.
    static func brokers(
        for info: PartitionInfo,
        avoiding full: [BrokerID],
        in metadata: ClusterMetadata
    ) throws(RequestFailure) -> [BrokerID] {
        let loads = metadata.loads().filter { $0.isOnline && !$0.isLeaving }
        let kept = info.desired.map(\.broker).filter { id in loads.contains { $0.broker == id } }
        let count = min(info.desired.count, loads.count)
        var assigner = PartitionAssigner(loads)
        assigner.avoid(full: full)
        let brokers: [BrokerID]?
        if kept.isEmpty {
            brokers = (try? assigner.assign(partitions: 1, replicationFactor: count))?.first
        } else {
            brokers = kept.count == count ? kept : assigner.extend(kept, to: count)
        }
        guard let brokers else {
            throw RequestFailure(.invalidReplicaAssignment, "no broker can take a new copy")
        }
        return brokers
    }

    /// A term that the lost copies have not reached.
    ///
    /// A controller that began to lead after the loss knows none of their terms. So the seconds
    /// since 2020 are taken, as for older copies that are accepted: no group elects a leader every
    /// second.
    static func term(after known: Term, at unixMilliseconds: Int64) -> Term {
        let seconds = min(max(0, unixMilliseconds / 1_000 - 1_577_836_800), 1 << 30)
        return Term(max(known.rawValue + 1, UInt64(seconds)))
    }
}
