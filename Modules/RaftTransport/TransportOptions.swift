public import CoreMetrics
public import InterBroker
public import NIOCore
import RaftHost

/// The limits of a transport.
public struct TransportOptions: Sendable {
    /// How many bytes may wait for one peer; over it messages to it are dropped; 64 MiB.
    public var queueBytesMax = 64 << 20
    /// How many of them on the lane for catching up before no more old entries are read; 16 MiB.
    public var catchUpBytesMax = 16 << 20
    /// How many of them while its stream is being opened; 4 MiB.
    public var connectingBytesMax = 4 << 20
    /// With so many bytes that the kernel has not taken, a stream is congested; 1 MiB.
    public var congestionBytes = 1 << 20
    /// How long it counts as congested after that; 10 s.
    public var congestionTime: TimeAmount = .seconds(10)
    /// After so long without an acknowledgement it is stuck, and no heartbeat passes it; 2 s.
    ///
    /// What is left until ``silenceMax`` must do for an election to begin.
    public var stuckTime: TimeAmount = .seconds(2)
    /// How long opening a stream may take; 3 s.
    public var openTimeout: Duration = .seconds(3)
    /// The pause after the first failure to open a stream; it doubles with each further one.
    public var backoffMin: TimeAmount = .milliseconds(20)
    /// The longest such pause; 1 s.
    public var backoffMax: TimeAmount = .seconds(1)
    /// How long a peer may leave sent bytes unacknowledged before its stream is given up; 5 s.
    public var silenceMax: TimeAmount = .seconds(5)
    /// From which of this machine's addresses peers are called; nil lets the kernel choose.
    public var source: SocketAddress?
    /// How TLS is spoken with peers; nil if it is not.
    public var tls: PeerTLS?
    /// Where messages are counted.
    public var metrics: any MetricsFactory = MetricsSystem.factory

    /// The defaults.
    public init() {}

    /// How many bytes may wait on a lane.
    ///
    /// Reading must stop well before messages are dropped, or old entries are read again and again.
    func queueBytesMax(on lane: RaftLane) -> Int {
        guard lane == .catchUp else { return queueBytesMax }
        return max(queueBytesMax, catchUpBytesMax + queueBytesMax / 4 * 3)
    }
}
