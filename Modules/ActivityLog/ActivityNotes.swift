/// What was written and read in some time.
public struct Traffic: Equatable, Sendable {
    /// Records that were written.
    public var recordsIn: Int64 = 0
    /// Bytes that were written.
    public var bytesIn: Int64 = 0
    /// Bytes that were fetched.
    public var bytesOut: Int64 = 0

    /// Nothing.
    public init() {}

    /// Adds other traffic.
    public mutating func add(_ other: Traffic) {
        recordsIn &+= other.recordsIn
        bytesIn &+= other.bytesIn
        bytesOut &+= other.bytesOut
    }
}

/// Offsets in the partitions of one topic: their sum, and the first ones by themselves.
public struct OffsetNotes: Sendable {
    /// Partitions with lower numbers have series of their own.
    public static let partitionsMax: Int32 = 32

    private(set) var sum: Int64 = 0
    private(set) var count = 0
    private(set) var single: [(partition: Int32, offset: Int64)] = []

    /// No offsets.
    public init() {}

    /// Whether an offset was noted.
    public var hasAny: Bool { count > 0 }

    /// Notes the offset of a partition.
    public mutating func add(_ offset: Int64, of partition: Int32) {
        sum &+= offset
        count += 1
        if partition < Self.partitionsMax { single.append((partition, offset)) }
    }

    fileprivate mutating func add(_ other: OffsetNotes) {
        sum &+= other.sum
        count += other.count
        single += other.single
    }
}

/// What a broker, or one of its shards, has found at one look.
public struct ActivityNotes: Sendable {
    /// What is known of a topic.
    public struct Topic: Sendable {
        /// What was written and read since the last look.
        public var traffic = Traffic()
        /// The bytes of the partitions that are led here.
        public var bytes: Int64 = 0
        /// Where these partitions end.
        public var ends = OffsetNotes()

        /// Nothing.
        public init() {}
    }

    /// A group and a topic that it reads.
    public struct Reader: Hashable, Sendable {
        let group: String
        let topic: String

        /// Joins the names.
        public init(group: String, topic: String) { (self.group, self.topic) = (group, topic) }
    }

    /// The topics by name.
    public var topics: [String: Topic] = [:]
    /// What the groups have committed that are coordinated here.
    ///
    /// For a share group: the ends of the partitions that are led here, less its lag.
    public var commits: [Reader: OffsetNotes] = [:]
    /// What is counted of the whole broker, beside its traffic and latency.
    public var levels: [Measure: Double] = [:]
    /// The produce requests since the last look.
    public var latencies = Latencies()

    /// Nothing.
    public init() {}

    /// Adds what another shard has found, except for the latencies: those are of the whole broker.
    public mutating func add(_ other: ActivityNotes) {
        topics.merge(other.topics) { own, other in
            var sum = own
            sum.traffic.add(other.traffic)
            sum.bytes &+= other.bytes
            sum.ends.add(other.ends)
            return sum
        }
        for (reader, offsets) in other.commits { commits[reader, default: .init()].add(offsets) }
        levels.merge(other.levels, uniquingKeysWith: +)
    }
}

/// How long requests took, in the buckets of a histogram.
public struct Latencies: Sendable {
    /// How many took at most so many seconds; the last bound may be infinite.
    private var buckets: [(bound: Double, count: UInt64)]

    /// Takes buckets of which each one includes those before it.
    public init(_ buckets: [(bound: Double, count: UInt64)] = []) { self.buckets = buckets }

    /// The requests that came after an earlier look at the same histogram.
    public func since(_ earlier: Latencies) -> Latencies { combined(earlier, &-) }

    mutating func add(_ other: Latencies) { self = other.combined(self, &+) }

    private func combined(_ other: Latencies, _ combine: (UInt64, UInt64) -> UInt64) -> Latencies {
        guard other.buckets.count == buckets.count else { return self }
        return Latencies(
            zip(buckets, other.buckets).map { ($0.bound, combine($0.count, $1.count)) }
        )
    }

    /// The milliseconds within which a share of the requests ended; nil without requests.
    ///
    /// Inside a bucket they count as evenly spread, as in Prometheus.
    func milliseconds(of share: Double) -> Double? {
        guard let total = buckets.last?.count, total > 0 else { return nil }
        let rank = Double(total) * share
        var below: (bound: Double, count: Double) = (0, 0)
        for (bound, count) in buckets {
            if Double(count) >= rank, bound.isFinite {
                let part = (rank - below.count) / (Double(count) - below.count)
                return (below.bound + (bound - below.bound) * part) * 1_000
            }
            if bound.isFinite { below = (bound, Double(count)) }
        }
        return below.bound * 1_000
    }
}
