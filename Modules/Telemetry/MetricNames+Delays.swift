/// The metrics of delayed messages, retries and half messages.
extension MetricName {
    /// Messages that partitions which are led here hold back.
    public static let delayedMessages = MetricName(
        "martlet_delayed_messages",
        .gauge,
        "Messages that wait in partitions that are led here, by state: delayed, prepared or dead."
    )
    /// Messages that wait no longer.
    public static let delayedMessagesEnded = MetricName(
        "martlet_delayed_messages_ended_total",
        .counter,
        "Messages that wait no longer, by result: delivered, dead-letter, cancelled or lost."
    )
    /// How late delayed messages are.
    public static let delayLateness = MetricName(
        "martlet_delay_lateness_seconds",
        .seconds,
        "Time from when the first message of a batch was due until consumers could get it."
    )
    /// Half messages that were decided.
    public static let halfMessages = MetricName(
        "martlet_half_messages_total",
        .counter,
        "Half messages that were decided, by outcome: commit, rollback, dead-letter or not-found."
    )
    /// Questions to check-backs.
    public static let halfChecks = MetricName(
        "martlet_half_checks_total",
        .counter,
        "Questions to check-backs about half messages, by answer: commit, rollback or unknown."
    )
}
