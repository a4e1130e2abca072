public import Systemd

/// A kind of event that a time line shows.
///
/// Not among them: what strangers can cause as often as they like, such as refused logins, and what
/// people have changed, which the controllers keep.
public struct EventKind: Sendable {
    /// What events are about.
    public enum Subject: Sendable {
        /// Leaders and replicas.
        case partitions
        /// Brokers and controllers.
        case daemons
        /// Settings and features.
        case changes
        /// Certificates.
        case security
        /// Disks and data.
        case storage
    }

    /// Its id in the journal.
    public let id: MessageID
    /// Its name, as in `MessageID`.
    public let name: String
    /// What it is about.
    public let subject: Subject
    /// Whether many that come close together are one line; else their order matters.
    public let isCounted: Bool

    /// Events that are further apart get lines of their own; milliseconds.
    public static let pauseMax: Int64 = 10_000

    /// The kind with a `MESSAGE_ID`; nil if no time line shows it.
    public static func of(_ messageID: String) -> EventKind? { byID[messageID] }

    private static let byID = Dictionary(uniqueKeysWithValues: all.map { ("\($0.id)", $0) })

    /// All kinds.
    public static let all: [EventKind] =
        kinds(
            .daemons,
            isCounted: false,
            [
                .daemonReady: "daemonReady", .daemonStopping: "daemonStopping",
                .daemonWaitsToStop: "daemonWaitsToStop", .daemonStopped: "daemonStopped",
                .daemonFailed: "daemonFailed", .progressStalled: "progressStalled",
                .progressResumed: "progressResumed", .clusterCreated: "clusterCreated",
                .controllerElected: "controllerElected", .controllerAdded: "controllerAdded",
                .controllerRemoved: "controllerRemoved", .brokerOnline: "brokerOnline",
                .brokerOffline: "brokerOffline", .brokerStopped: "brokerStopped",
            ]
        )
        + kinds(
            .daemons,
            [
                .clusterMismatch: "clusterMismatch", .brokerRefused: "brokerRefused",
                .linkSlow: "linkSlow",
            ]
        )
        + kinds(
            .changes,
            [
                .settingsReloaded: "settingsReloaded", .settingsRefused: "settingsRefused",
                .featureLevelRaised: "featureLevelRaised", .topicGrows: "topicGrows",
            ]
        )
        + kinds(
            .partitions,
            [
                .leaderElected: "leaderElected", .leaderLost: "leaderLost",
                .quorumLost: "quorumLost", .reassignmentStarted: "reassignmentStarted",
                .reassignmentFinished: "reassignmentFinished", .replicaReplaced: "replicaReplaced",
                .partitionRecovered: "partitionRecovered", .transactionHangs: "transactionHangs",
                .transactionEnded: "transactionEnded",
            ]
        )
        + kinds(
            .storage,
            [
                .storageFailed: "storageFailed", .logTruncated: "logTruncated",
                .replicaSuspect: "replicaSuspect", .logFileDamaged: "logFileDamaged",
                .entryDamaged: "entryDamaged", .entryRepaired: "entryRepaired",
                .entryMended: "entryMended", .entryLost: "entryLost", .diskSlow: "diskSlow",
                .directoryMissing: "directoryMissing",
            ]
        )
        + kinds(
            .storage,
            isCounted: false,
            [.diskLow: "diskLow", .diskFull: "diskFull", .diskHasRoom: "diskHasRoom"]
        )
        + kinds(
            .security,
            isCounted: false,
            [
                .certificateTaken: "certificateTaken", .certificateRefused: "certificateRefused",
                .certificateExpires: "certificateExpires",
                .certificateOfAnother: "certificateOfAnother",
            ]
        )

    private static func kinds(
        _ subject: Subject,
        isCounted: Bool = true,
        _ names: KeyValuePairs<MessageID, String>
    ) -> [EventKind] {
        names.map { EventKind(id: $0.key, name: $0.value, subject: subject, isCounted: isCounted) }
    }
}
