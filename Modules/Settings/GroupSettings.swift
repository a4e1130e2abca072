/// What brokerd reads about consumer groups; the defaults are Kafka's.
public struct GroupSettings: Equatable, Sendable {
    /// `group_initial_rebalance_delay_ms`: a new group waits for members; 0 to 60 s, default 3 s.
    public var initialRebalanceDelay: Duration
    /// `group_min_session_timeout_ms`: the shortest that a member may ask for; 1 ms to a day,
    /// default 6 s.
    public var sessionTimeoutMin: Duration
    /// `group_max_session_timeout_ms`: the longest that a member may ask for, not below the
    /// shortest; 1 ms to a day, default 30 min.
    public var sessionTimeoutMax: Duration
    /// `group_max_size`: the members of one group; 1 to 10,000, which is the default.
    public var membersMax: Int
    /// `offsets_retention_minutes`: how long a group without members keeps its offsets; 1 min to 10
    /// years, default a week.
    public var offsetsRetention: Duration
    /// `offsets_partition_memory_bytes`: for the members and offsets of the groups in one partition
    /// of `__consumer_offsets`; 1 MiB to 64 GiB, default 32 MiB.
    public var partitionMemoryBytes: Int
}

extension SettingsReader {
    /// The settings of consumer groups.
    func groupSettings() -> GroupSettings {
        let day = 24 * 3_600_000
        let settings = GroupSettings(
            initialRebalanceDelay: milliseconds(
                "group_initial_rebalance_delay_ms",
                default: 3_000,
                in: 0...60_000
            ),
            sessionTimeoutMin: milliseconds(
                "group_min_session_timeout_ms",
                default: 6_000,
                in: 1...day
            ),
            sessionTimeoutMax: milliseconds(
                "group_max_session_timeout_ms",
                default: 1_800_000,
                in: 1...day
            ),
            membersMax: integer("group_max_size", default: 10_000, in: 1...10_000),
            offsetsRetention: .seconds(
                60 * integer("offsets_retention_minutes", default: 7 * 1_440, in: 1...5_256_000)
            ),
            partitionMemoryBytes: bytes(
                "offsets_partition_memory_bytes",
                default: 32 << 20,
                in: (1 << 20)...(64 << 30)
            )
        )
        if settings.sessionTimeoutMax < settings.sessionTimeoutMin {
            problems.add(
                line("group_max_session_timeout_ms") ?? line("group_min_session_timeout_ms"),
                "group_max_session_timeout_ms must not be less than group_min_session_timeout_ms"
            )
        }
        return settings
    }
}
