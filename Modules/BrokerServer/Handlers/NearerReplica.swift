import Metadata
import Model
import RaftHost
import RaftLog

/// A follower that keeps up, as its leader sees it.
struct FollowerCopy: Equatable {
    let broker: BrokerID
    let rack: String?
    /// The offset after the last record that it is known to have.
    let end: Offset

    /// Of the followers in a rack that have reached an offset, the one with the longest log.
    static func nearest(_ copies: [FollowerCopy], to rack: String, from offset: Offset) -> BrokerID?
    {
        let near = copies.filter { $0.rack == rack && $0.end >= offset }
        return near.min { ($1.end, $0.broker) < ($0.end, $1.broker) }?.broker
    }
}

extension Broker {
    /// The follower that a client reads from because both are in one rack (KIP-392).
    ///
    /// Nil if this broker, which leads, is in that rack, too, or if no such follower has everything
    /// before the offset. A follower serves what it has applied; it hears of a commit with the next
    /// entries or a heartbeat.
    func nearerReplica(
        of partition: Partition,
        _ limits: FetchLimits,
        _ offset: Offset
    ) -> BrokerID? {
        let rack = limits.rack
        guard !rack.isEmpty, options.rack != rack, partition.isConfirmedLeader,
            let replica = partition.replica
        else { return nil }
        let brokers = BrokersAtListener(metadata: metadata, listener: limits.listener)
        let copies = partition.inSyncNodes.compactMap { node -> FollowerCopy? in
            guard node != replica.nodeID, brokers.canReach(node.broker),
                let match = replica.progress(of: node)?.match
            else { return nil }
            return FollowerCopy(
                broker: node.broker,
                rack: metadata.cluster.broker(node.broker)?.rack,
                end: replica.log.offset(after: match)
            )
        }
        return FollowerCopy.nearest(copies, to: rack, from: offset)
    }
}
