public import CoreMetrics
import NIOCore
import Security

/// The limits of a listener.
public struct ListenerOptions: Sendable {
    /// How long a request may take to arrive after its first byte; 10 s.
    public var requestTimeout: Duration = .seconds(10)
    /// How long a connection may wait for its next request; 30 s.
    public var idleTimeout: Duration = .seconds(30)
    /// How many connections may be open, besides Raft streams; 1,024.
    ///
    /// A further one takes the place of the oldest one of the address that has the most.
    public var connectionsMax = 1024
    /// What a refusal adds to say why `connectionsMax` is lower than usual.
    private(set) var limitRemark = ""
    /// For how many Raft streams there is room beside those; 1,024.
    var streamsMax = 1024
    /// How many accepted connections may wait for an event loop; 1,024.
    var arrivingMax = 1024
    /// How many requests of one connection may wait before the connection is not read; 16.
    public var waitingRequestsMax = 16
    /// The most bytes of one request's JSON; 16 MiB.
    public var frameBytesMax = 16 << 20
    /// How many bytes the requests of all connections may use in memory; 256 MiB.
    public var bufferedBytesMax = 256 << 20
    /// How many connections may be on the way to the end of a TLS handshake; 256.
    ///
    /// The addresses of daemons have so many places, and strangers have their own.
    public var handshakesMax = 256
    /// The places of strangers: as many, but at most half of all connections.
    ///
    /// If strangers with one connection each could reach `connectionsMax`, a daemon with two would
    /// have the most, and would have to give way.
    var strangersMax: Int { min(handshakesMax, max(1, connectionsMax / 2)) }
    /// How often one stranger's address may connect where TLS is a must; 20 times a second.
    var eachStranger = PeerAddresses.Rate(burst: 64, pause: .milliseconds(50))
    /// The same for all strangers together; 100 times a second.
    var allStrangers = PeerAddresses.Rate(burst: 256, pause: .milliseconds(10))
    /// Whether peers on other machines are served without TLS.
    public var insecurePeers = false
    /// How peers speak TLS; nil if they do not.
    public var tls: PeerTLS?
    /// Called once, on any thread, if the socket does not listen any more; must not block.
    public var lost: @Sendable () -> Void = {}
    /// Where requests are counted.
    public var metrics: any MetricsFactory = MetricsSystem.factory
    /// Reads this machine's addresses; the start logs a warning if that fails.
    var ownAddresses: @Sendable () throws -> Set<IPAddressBits> = OwnAddresses.read

    /// Options with default values.
    public init() {}

    /// Lowers the limits to the listener's share of the files that the process may have open.
    ///
    /// A daemon ends if its log cannot open a file.
    public mutating func fit(sockets: Int, of openFiles: Int) {
        streamsMax = min(streamsMax, sockets / 4)
        arrivingMax = min(arrivingMax, sockets / 4)
        guard sockets / 2 < connectionsMax else { return }
        connectionsMax = sockets / 2
        limitRemark = ": the process may have \(openFiles) files open (LimitNOFILE= of the unit)"
    }

    /// Whether the listener may be reached from other machines.
    var servesOthers: Bool { insecurePeers || tls?.isOptional == false }
}
