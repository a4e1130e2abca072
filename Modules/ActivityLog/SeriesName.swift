import Cryptography

/// What a series counts; the raw values are sent to clients and never changed.
public enum Measure: String, CaseIterable, Sendable {
    /// Records that are written in a second.
    case recordsIn = "records_in"
    /// Bytes that are written in a second.
    case bytesIn = "bytes_in"
    /// Bytes that are fetched in a second.
    case bytesOut = "bytes_out"
    /// The milliseconds within which half of the produce requests were answered.
    case latencyMedian = "latency_median"
    /// The same for 99 of 100.
    case latencyP99 = "latency_p99"
    /// Bytes of records: of a broker in all its replicas, of a topic in those that lead.
    case logBytes = "log_bytes"
    /// The free bytes of the fullest disk.
    case diskFree = "disk_free"
    /// The size of that disk.
    case diskTotal = "disk_total"
    /// Connections of clients.
    case connections
    /// Partitions that are led here and lack a replica.
    case underReplicated = "under_replicated"
    /// Where a partition ends, or what a group has committed there; of a topic, the sum.
    case offset
    /// How many partitions that sum is of.
    case partitions
}

/// Names a series of a broker, of a topic, of a partition, or of a group in one of these.
public struct SeriesName: Hashable, Sendable {
    /// What is counted.
    public var measure: Measure
    /// The topic; empty for the whole broker.
    public var topic: String
    /// The group; empty if it is about none.
    public var group: String
    /// The partition; -1 for the whole topic.
    public var partition: Int32

    /// Names a series.
    public init(_ measure: Measure, topic: String = "", group: String = "", partition: Int32 = -1) {
        (self.measure, self.topic, self.group, self.partition) = (measure, topic, group, partition)
    }

    /// Stands for the name in memory and on disk, so that long names take no room.
    ///
    /// Clients choose names. With a weaker hash they could choose one that reads another's series.
    var id: UInt64 {
        let text = "\(measure.rawValue) \(partition) \(topic.utf8.count) \(topic)\(group)"
        return DigestAlgorithm.sha256.digest(of: Array(text.utf8)).prefix(8)
            .reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// How far apart the values of a series are.
public enum Resolution: Sendable {
    /// Two seconds, for the last ten minutes.
    case seconds
    /// A minute, for the last day.
    case minutes

    /// The milliseconds from one value to the next.
    public var step: Int64 { self == .seconds ? 2_000 : 60_000 }
    /// How many values are kept.
    public var count: Int { self == .seconds ? 300 : 1_440 }
}
