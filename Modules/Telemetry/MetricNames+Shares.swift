// Share groups, as the leaders of partitions count them.
extension MetricName {
    /// What has happened to records that share groups read.
    public static let shareRecords = MetricName(
        "martlet_share_records_total",
        .counter,
        "Share groups: delivered, accepted, released, rejected, expired, dead_letter, "
            + "dead_letter_failed, dropped."
    )
}
