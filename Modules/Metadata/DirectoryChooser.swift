import Model

/// Chooses the data directory of a new replica: of the broker's, the one with the fewest replicas.
///
/// A full one is taken only if all are full. If several have equally few, the first one in the
/// broker's settings is taken. Every daemon that applies a command has to choose the same one, so
/// another rule needs a new feature level. ClusterView's `RoomShortage` foresees the choice.
struct DirectoryChooser {
    /// How many replicas lie in each directory; empty if no broker has more than one directory.
    private var replicaCounts: [DirectoryID: Int] = [:]

    init(_ metadata: ClusterMetadata) {
        guard metadata.brokers.contains(where: { $0.moreDirectories != nil }) else { return }
        for topic in metadata.topics {
            for info in topic.partitions {
                for replica in info.replicas { replicaCounts[replica.directoryID, default: 0] += 1 }
            }
        }
    }

    /// The directory of the next replica on a broker; the replica counts from now on.
    mutating func next(on broker: BrokerInfo) -> DirectoryID {
        guard let more = broker.moreDirectories else { return broker.directoryID }
        let full: [DirectoryID] = broker.fullDirectories ?? []
        func rank(_ id: DirectoryID) -> (Int, Int) {
            (full.contains(id) ? 1 : 0, replicaCounts[id, default: 0])
        }
        var directory = broker.directoryID
        for other in more.map(\.directoryID) where rank(other) < rank(directory) {
            directory = other
        }
        replicaCounts[directory, default: 0] += 1
        return directory
    }
}
