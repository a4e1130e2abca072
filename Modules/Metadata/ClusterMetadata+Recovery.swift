public import Model

extension ClusterMetadata {
    /// How far versions, group ids and producer ids jump.
    ///
    /// A broker's copy may lack the newest ones, and none may be used twice.
    /// The incarnations of partitions must not jump: replicas that the copy has not heard of would
    /// count as removed and be deleted, though they may be the only ones with the records.
    private static let versionGap: UInt64 = 1 << 20
    private static let groupGap: UInt64 = 1 << 16
    private static let producerIDGap: Int64 = 1 << 30

    /// Whether another copy of the metadata is the better one to recover from.
    ///
    /// Controllers on older data count versions anew, so a copy that has forgotten partitions may
    /// have the highest version. It has given out fewer group ids, though.
    public func isBehind(_ other: ClusterMetadata) -> Bool {
        (nextGroupID, version) < (other.nextGroupID, other.version)
    }

    /// The metadata with which a single new controller continues when all others are lost.
    ///
    /// - Returns: the metadata, and the controller's replica in its group.
    public func recovered(
        by controller: ControllerID,
        at address: String,
        in directory: DirectoryID
    ) -> (metadata: ClusterMetadata, node: NodeID) {
        let last = controllerIncarnations.first { $0.id == controller }?.last ?? 1
        let node = NodeID(owner: controller.rawValue, incarnation: last + 1)
        var metadata = self
        metadata.version += Self.versionGap
        metadata.nextGroupID = RaftGroupID(nextGroupID.rawValue + Self.groupGap)
        metadata.nextProducerID += Self.producerIDGap
        metadata.controllers = [controller]
        metadata.controllerReplicas = []
        let replica = ControllerReplica(
            node: node,
            directoryID: directory,
            address: address,
            state: .voting
        )
        _ = metadata.recordFounders([replica])
        return (metadata, node)
    }
}
