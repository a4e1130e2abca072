/// The features that all daemons of a cluster know, as a number that only rises.
///
/// A cluster begins at level 1. What an older release cannot read is written only at the level that
/// introduced it, and the level rises only when every daemon knows the next one. So daemons can be
/// upgraded one after the other.
public enum FeatureLevel {
    /// The first release that knows each level, beginning with level 1; new levels are added at the
    /// end.
    private static let releases = [
        "0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0",
        "0.11.0",
    ]

    /// From this level on, the logs of partitions contain commands: where a segment ends, and which
    /// records are deleted.
    public static let logCommands = 3

    /// From this level on, logs are compacted: records may be older than the first entry.
    public static let cleanedLogs = 4

    /// From this level on, leaders set time stamps and compress batches as the topic's settings
    /// say.
    public static let recordSettings = 4

    /// From this level on, the metadata contain released brokers.
    public static let releasedBrokers = 4

    /// From this level on, the metadata contain how far the logs of brokers have come.
    ///
    /// Older copies of data directories are recognised by that.
    public static let logAges = 5

    /// From this level on, write-ahead logs may refer to batches that are only in segments.
    public static let batchReferences = 5

    /// From this level on, the metadata contain all data directories of a broker, not only the
    /// first.
    public static let dataDirectories = 6

    /// From this level on, the metadata contain quotas of clients.
    public static let clientQuotas = 7

    /// From this level on, the metadata contain settings of all brokers.
    public static let brokerConfigs = 7

    /// From this level on, brokers can be decommissioned and removed from the metadata.
    public static let decommissions = 7

    /// From this level on, quotas may be for an address.
    public static let addressQuotas = 8

    /// From this level on, a broker ends when it was decommissioned and is removed.
    public static let endingBrokers = 8

    /// From this level on, the metadata contain users.
    public static let users = 8

    /// From this level on, the metadata contain the addresses of all listeners for clients.
    public static let clientListeners = 8

    /// From this level on, the metadata contain the rules that say who may do what.
    public static let accessRules = 8

    /// From this level on, the controllers' log says which user wanted a command.
    public static let requesters = 8

    /// From this level on, the logs of partitions contain transactions and their markers.
    public static let transactions = 8

    /// From this level on, the metadata contain settings of groups.
    public static let groupConfigs = 9

    /// From this level on, there are consumer groups whose coordinator assigns the partitions.
    public static let consumerProtocol = 9

    /// From this level on, there are share groups, and the logs of partitions contain their state.
    public static let shareGroups = 9

    /// From this level on, messages may be delayed, tried again, and become dead letters.
    public static let delays = 9

    /// From this level on, a partition whose copies are all lost can begin again, empty.
    public static let emptiedPartitions = 10

    /// From this level on, the metadata say which data directories are full.
    public static let fullDirectories = 11

    /// The highest level that this release knows.
    public static var newest: Int { releases.count }

    /// The feature's name in Kafka's tools.
    public static let featureName = "martlet.version"

    /// The first release that knows a level; nil if this release does not know the level.
    public static func release(of level: Int) -> String? {
        releases.indices.contains(level - 1) ? releases[level - 1] : nil
    }

    /// What a level takes, as the end of a sentence: `Martlet 0.8.0 or later on every daemon …`.
    public static func requirement(of level: Int) -> String {
        "Martlet \(release(of: level) ?? "\(level)") or later on every daemon of the cluster "
            + "(and `martlet cluster upgrade`, if auto_upgrade_features is false)"
    }
}
