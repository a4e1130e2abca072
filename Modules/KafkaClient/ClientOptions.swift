public import NIOCore

/// How a client behaves towards a cluster.
public struct ClientOptions: Sendable {
    /// The name that brokers see in each request.
    public var clientID = "martlet"
    /// How long a connection may take to come up, and then the first answer on it; 5 s.
    public var connectTimeout: TimeAmount = .seconds(5)
    /// How long a broker that owes an answer may be silent before its connection is given up; 15 s.
    public var requestTimeout: TimeAmount = .seconds(15)
    /// How long a whole operation with its retries may take; 30 s.
    public var deadline: TimeAmount = .seconds(30)
    /// The pause before another try; 50 ms.
    public var retryPause: TimeAmount = .milliseconds(50)
    /// Called once for an operation that still fails after a second and is tried again, with the
    /// reason; on any thread.
    public var onDelay: (@Sendable (KafkaClientError) -> Void)?
    /// How connections are encrypted; nil if they are not.
    public var tls: ClientTLS?
    /// Who the client is; nil if it does not say.
    public var login: ClientLogin?
    /// Whether brokers count as unreachable that are not of the cluster of the first metadata.
    ///
    /// It costs one request for each connection. A daemon leaves it off, to outlive its cluster.
    public var staysInOneCluster = false
    /// Whether a change is sent again until the deadline while the controllers do not answer.
    ///
    /// Otherwise the timeout that the broker reports, after about ten seconds, is its outcome.
    public var waitsForControllers = false
    /// The largest answer that is taken; 128 MiB.
    public var answerBytesMax = 128 << 20
    /// The clock by which a producer's records and the reading of ranges are given up.
    ///
    /// Tests set it. Connections go by the clock of their event loop, where their timers run.
    var now: @Sendable () -> NIODeadline = { .now() }

    /// The defaults.
    public init() {}
}
