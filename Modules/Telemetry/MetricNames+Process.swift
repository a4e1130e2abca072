// The process itself.
extension MetricName {
    /// Log entries lost because the logger thread's ring was full.
    public static let logEntriesDropped = MetricName(
        "martlet_log_entries_dropped_total",
        .counter,
        "Log entries dropped because the logger's ring was full."
    )
    /// Series that the registry refused because a family was full.
    public static let seriesDropped = MetricName(
        "martlet_metric_series_dropped_total",
        .counter,
        "Series refused because their family already had its largest number."
    )
    /// The release that runs.
    ///
    /// Labels: daemon, version.
    public static let buildInfo = MetricName(
        "martlet_build_info",
        .gauge,
        "Always 1; its labels say which daemon this is and its version."
    )
    /// Resident memory.
    public static let processResidentMemory = MetricName(
        "process_resident_memory_bytes",
        .gauge,
        "Resident memory of the process."
    )
    /// CPU time.
    public static let processCPU = MetricName(
        "process_cpu_seconds_total",
        .counter,
        "User and system CPU time of the process."
    )
    /// Open files.
    public static let processOpenFiles = MetricName(
        "process_open_fds",
        .gauge,
        "Open file descriptors of the process."
    )
    /// The machine's clock.
    public static let clock = MetricName(
        "martlet_clock_timestamp_seconds",
        .gauge,
        "Unix time as the clock of this machine shows it."
    )
    /// Start time.
    public static let processStartTime = MetricName(
        "process_start_time_seconds",
        .gauge,
        "Unix time at which the process started to count."
    )
}
