import Model

/// Counts the preferred leaders in each data directory while new partitions are placed.
///
/// Brokers take turns in leading, and directories take turns in getting replicas. With three of
/// each, all that a broker leads would lie on one of its disks, and clients would read only that.
/// ``DirectoryChooser`` cannot change within a feature level, but the choice of leaders can.
struct DirectoryLeaders: Sendable {
    private let brokers: [BrokerInfo]
    private var chooser: DirectoryChooser
    private var leaderCounts: [DirectoryID: Int] = [:]

    /// Nil if no broker has more than one directory.
    init?(_ metadata: ClusterMetadata) {
        guard metadata.brokers.contains(where: { $0.moreDirectories != nil }) else { return nil }
        brokers = metadata.brokers
        chooser = DirectoryChooser(metadata)
        for topic in metadata.topics {
            for info in topic.partitions {
                leaderCounts[info.desired[0].directoryID, default: 0] += 1
            }
        }
    }

    /// The directory in which a broker's next replica will lie, and how many leaders are there.
    ///
    /// The count is multiplied by the number of the broker's directories, so that brokers with
    /// different numbers can be compared. The replica counts from now on.
    /// - Parameter position: the broker's place among all, in order of ids.
    mutating func next(on position: Int) -> (directory: DirectoryID, load: Int) {
        let broker = brokers[position]
        let directory = chooser.next(on: broker)
        return (directory, leaderCounts[directory, default: 0] * broker.directories.count)
    }

    /// Notes that a new replica in this directory is the preferred leader.
    mutating func addLeader(in directory: DirectoryID) { leaderCounts[directory, default: 0] += 1 }
}
