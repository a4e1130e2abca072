/// How far a history goes back.
public enum HistorySpan: String, CaseIterable, Sendable {
    /// Ten minutes in steps of 2 s.
    case minutes
    /// An hour by the minute.
    case hour
    /// A day by the minute.
    case day
}

/// What a history is about.
public enum HistorySubject: Equatable, Sendable {
    /// All brokers together.
    ///
    /// Series: `records_in`, `bytes_in`, `bytes_out`, `latency_median`, `latency_p99`,
    /// `log_bytes`, `disk_free`, `connections`, `under_replicated`.
    case cluster
    /// One broker, with the same series.
    case broker(Int32)
    /// A topic, with the series `records_in`, `bytes_in`, `bytes_out` and `log_bytes`.
    case topic(String)
    /// A group, with the series `lag`: first of the whole group, then of at most 32 partitions.
    case group(String)
}

/// Numbers over time, for charts.
public struct History: Encodable, Equatable, Sendable {
    /// The time of the first value of every series.
    public var start: Int64
    /// The milliseconds from one value to the next.
    public var step: Int64
    /// The series, which all have the same length.
    public var series: [Series] = []
}

/// One line of a chart.
public struct Series: Encodable, Equatable, Sendable {
    /// What is counted: see ``HistorySubject``.
    public var name: String
    /// `records/s`, `bytes/s`, `ms`, `bytes`, `records` or `count`.
    public var unit: String
    /// The topic, for the lag in one partition.
    public var topic: String?
    /// The number of that partition.
    public var partition: Int32?
    /// The values, the oldest first; nil where nothing is known.
    public var values: [Double?]
}
