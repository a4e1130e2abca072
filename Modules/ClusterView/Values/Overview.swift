/// How a cluster is, at one look.
///
/// In all values of this module times are milliseconds since 1970, and nil means "not known":
/// a broker does not answer, is of an older release, or the user may not see it.
public struct Overview: Encodable, Equatable, Sendable {
    /// When it was put together.
    public var time: Int64
    /// The cluster's identity.
    public var clusterID: String?
    /// Whether all is well, and what to do if not.
    public var judgement: Judgement
    /// What all brokers together do now.
    public var rates: Rates?
    /// How long producers wait at the slowest broker.
    public var latency: Latency?
    /// The brokers by number, also those that are away.
    public var brokers: [BrokerSummary] = []
    /// The controllers, voters first; empty if none leads.
    public var controllers: [ControllerSummary] = []
    /// The first 100 partitions whose replicas move.
    public var moves: [Move] = []
    /// How many partitions move.
    public var moveCount = 0
    /// How many topics there are, without the cluster's own.
    public var topicCount = 0
    /// How many partitions there are, with the cluster's own.
    public var partitionCount = 0
}

/// The judgement of `martlet cluster doctor`.
public struct Judgement: Encodable, Equatable, Sendable {
    /// `healthy`, `degraded`, `partly down` or `down`; `unknown` if the client does not see enough.
    public var state: String
    /// The judgement in one line.
    public var verdict: String
    /// What is wrong, the worst first; at most 50.
    public var findings: [Finding] = []
    /// How many findings there are in all.
    public var findingCount = 0
}

/// What flows in and out in a second.
public struct Rates: Encodable, Equatable, Sendable {
    /// Records that are produced.
    public var recordsIn = 0.0
    /// Bytes that are produced.
    public var bytesIn = 0.0
    /// Bytes that are fetched.
    public var bytesOut = 0.0
}

/// How long a broker takes to answer a produce request.
public struct Latency: Encodable, Equatable, Sendable {
    /// The time within which half of the requests were answered.
    public var medianMilliseconds: Double
    /// The time within which 99 of 100 were answered.
    public var p99Milliseconds: Double
}

/// One broker.
public struct BrokerSummary: Encodable, Equatable, Sendable {
    /// Its number.
    public var id: Int32
    /// Where clients reach it.
    public var address: String?
    /// Its rack.
    public var rack: String?
    /// Whether it answers.
    public var isUp: Bool
    /// Whether it is decommissioned.
    public var isLeaving = false
    /// How many replicas it holds.
    public var replicas = 0
    /// How many partitions it leads.
    public var leaders = 0
    /// How many of its replicas are not in sync.
    public var replicasBehind = 0
    /// How many replicas are on their way to it.
    public var replicasComing = 0
    /// How many replicas are on their way from it.
    public var replicasGoing = 0
    /// What is wrong with it, such as its disks or data; one that is not up may have some, too.
    public var remarks: [String] = []
    /// What it does now.
    public var rates: Rates?
    /// How long its producers wait; nil while nobody produces.
    public var latency: Latency?
    /// How many clients are connected.
    public var connections: Int64?
    /// The bytes of records in its replicas.
    public var logBytes: Int64?
    /// The free bytes of its fullest disk.
    public var diskFreeBytes: Int64?
    /// The size of that disk.
    public var diskTotalBytes: Int64?
}

/// One controller.
public struct ControllerSummary: Encodable, Equatable, Sendable {
    /// Its number.
    public var id: Int32
    /// Where brokers reach it.
    public var address: String?
    /// Whether it leads.
    public var isLeader: Bool
    /// Whether it votes.
    public var isVoter: Bool
    /// Whether the leader hears it.
    public var isUp: Bool
    /// How many entries of the metadata log it lacks.
    public var entriesBehind: Int64
}

/// A partition whose replicas move.
public struct Move: Encodable, Equatable, Sendable {
    /// Its topic.
    public var topic: String
    /// Its number.
    public var partition: Int32
    /// The brokers that get a replica.
    public var adding: [Int32]
    /// The brokers that lose theirs.
    public var removing: [Int32]
}
