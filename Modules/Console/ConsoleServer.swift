import HostNames
public import Model
public import NIOCore
import NIOHTTP1
import NIOPosix
public import TLS
public import Telemetry

/// The HTTP listener: `GET /metrics` (Prometheus text) and `GET /health` (JSON, 200 or 503).
///
/// The metrics name topics and groups. So it belongs on loopback or a management network, unless it
/// asks for certificates. All other paths belong to its ``ConsoleRoutes``, if it has any.
///
/// - Thread: any. Requests are answered on the loops of `group`.
public final class ConsoleServer: Sendable {
    /// Bounds of one connection and of all of them.
    public struct Limits: Sendable {
        /// The largest request body, in bytes; metrics and health need none.
        public var bodyBytesMax = 4 * 1024
        /// The largest body of a request for the routes, in bytes.
        public var routedBodyBytesMax = 256 * 1024
        /// The bytes of all answers of the routes that wait for their readers.
        public var unsentBytesMax = 48 << 20
        /// Beyond that, each connection has room for one answer of up to so many bytes.
        public var shortAnswerBytesMax = 256 << 10
        /// The largest sum of header names and values, in bytes.
        public var headerBytesMax = 16 * 1024
        /// The lines of a request with its body, or of all requests that come together.
        public var linesMax = 512
        /// The bytes of those lines; more than the largest request has.
        public var unansweredBytesMax = 1 << 20
        /// Connections open at once; a further one takes the place of the one that was answered
        /// longest ago.
        public var connectionsMax = 64
        /// Sockets open at once, with those that are just accepted or being closed.
        public var socketsMax = Int.max
        /// Time for a request to arrive whole, and the longest pause between two.
        public var requestTimeout = TimeAmount.seconds(30)

        /// The defaults.
        public init() {}
    }

    private let group: any EventLoopGroup
    private let metrics: MetricsRegistry
    private let limits: Limits
    private let health: @Sendable () -> HealthReport
    private let routes: (any ConsoleRoutes)?
    private let listener = OpenListeners()
    private let connections: GaugeMetric

    /// Describes the listener; ``bind(_:)`` opens it.
    ///
    /// - Parameters:
    ///   - group: The loops that answer.
    ///   - metrics: What `/metrics` shows.
    ///   - limits: Bounds against clients that send too much or too slowly.
    ///   - routes: What answers all other paths.
    ///   - health: Called for each `/health` on the loop that answers; must not block.
    public init(
        group: any EventLoopGroup,
        metrics: MetricsRegistry = .process,
        limits: Limits = Limits(),
        routes: (any ConsoleRoutes)? = nil,
        health: @escaping @Sendable () -> HealthReport
    ) {
        self.group = group
        self.metrics = metrics
        self.limits = limits
        self.routes = routes
        self.health = health
        connections = metrics.gauge(.connections, ["listener": "http"])
    }

    /// Listens on an address and returns the one that was bound (port 0 asks for any).
    ///
    /// - Parameters:
    ///   - address: where to listen.
    ///   - tls: the certificate that clients are shown; nil for HTTP without TLS.
    ///   - clients: whether clients have to show a certificate, too.
    ///   - lost: called if the listener closes before ``close()``.
    public func bind(
        _ address: Address,
        tls: TLSIdentity? = nil,
        clients: ClientCertificates = .none,
        lost: @escaping @Sendable () -> Void = {}
    ) async throws -> Address {
        let socket = try address.forListening()
        let channel = try await bootstrap(tls, clients).bind(to: socket).get()
        listener.add(channel, lost: lost)
        return Address(host: address.host, port: channel.localAddress?.port ?? address.port)
    }

    /// Stops listening; open connections end with their request.
    public func close() async { await listener.close() }

    private func bootstrap(_ tls: TLSIdentity?, _ clients: ClientCertificates) -> ServerBootstrap {
        let (metrics, limits, routes, health) = (metrics, limits, routes, health)
        let gauge = connections
        let open = ConsoleConnections(countMax: limits.connectionsMax)
        let metricsAnswers = MetricsAnswers(metrics)
        // The event loops are those of Raft.
        let handshakes = TLSHandshakeQueues()
        // NIO accepts four in a turn.
        let sockets = AcceptLimit(socketsMax: limits.socketsMax - 4)
        return ServerBootstrap(group: group)
            .serverChannelOption(ChannelOptions.backlog, value: 64)
            .serverChannelOption(ChannelOptions.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { $0.pipeline.addHandlers(AcceptPause(), sockets) }
            .childChannelInitializer { channel in
                gauge.add(1)
                channel.closeFuture.whenComplete { _ in gauge.add(-1) }
                open.admit(channel)
                var decoder = NIOHTTPDecoderLimitConfiguration()
                decoder.maxHeaderFieldSize = limits.headerBytesMax
                decoder.maxHeaderListSize = limits.headerBytesMax
                do {
                    try tls?.addServer(
                        to: channel.pipeline.syncOperations,
                        clients: clients,
                        minimum: .tls12,
                        queue: handshakes.queue(on: channel.eventLoop)
                    )
                    try channel.pipeline.syncOperations.addHandler(
                        LineLimit(linesMax: limits.linesMax, bytesMax: limits.unansweredBytesMax)
                    )
                } catch {
                    return channel.eventLoop.makeFailedFuture(error)
                }
                return channel.pipeline.configureHTTPServerPipeline(
                    withErrorHandling: false,
                    withDecoderLimitConfiguration: decoder
                ).flatMapThrowing {
                    try channel.pipeline.syncOperations.addHandler(
                        ConsoleHandler(
                            metrics: metrics,
                            metricsAnswers: metricsAnswers,
                            limits: limits,
                            connections: open,
                            routes: routes,
                            health: health
                        )
                    )
                }
            }
    }
}
