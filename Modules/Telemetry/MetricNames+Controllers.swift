// Metadata and controllers.
extension MetricName {
    /// The applied metadata version.
    public static let metadataVersion = MetricName(
        "martlet_metadata_version",
        .gauge,
        "Version of the cluster metadata applied here."
    )
    /// 1 on the controller leader.
    public static let controllerLeader = MetricName(
        "martlet_controller_leader",
        .gauge,
        "1 on the controller that leads, 0 elsewhere."
    )
    /// Brokers known.
    ///
    /// Label: state (online, offline).
    public static let brokers = MetricName(
        "martlet_brokers",
        .gauge,
        "Registered brokers by state."
    )
    /// Topics known.
    public static let topics = MetricName(
        "martlet_topics",
        .gauge,
        "Topics in the cluster metadata."
    )
    /// Differences that the reconciler has still to close.
    public static let reconcilerPending = MetricName(
        "martlet_reconciler_pending",
        .gauge,
        "Starts and stops of Raft groups that are still to be done."
    )
    /// Pushes of metadata.
    ///
    /// Label: result.
    public static let metadataPushes = MetricName(
        "martlet_metadata_pushes_total",
        .counter,
        "MetadataChanged pushes to brokers, by result."
    )
}
