import Glibc
import InterBrokerProtocol
public import Logging
public import Model
public import NIOCore
import NIOPosix
public import Security
import Synchronization
import TLS

/// Answers the requests of other daemons on one address.
///
/// - Invariant: it answers only types in its table, only for peers that pass the checks, and within
///   the limits of its options.
public final class InterBrokerListener: Sendable {
    private let address: Address
    private let group: any EventLoopGroup
    private let shared: ListenerShared
    private let server = Mutex<(any Channel)?>(nil)

    /// Makes a listener; `start` opens it.
    ///
    /// - Precondition: each type occurs in `requestConfigs` only once.
    public init(
        address: Address,
        requestConfigs: [RequestConfig],
        checks: PeerChecks,
        options: ListenerOptions = ListenerOptions(),
        group: any EventLoopGroup,
        logger: Logger
    ) {
        self.address = address
        self.group = group
        self.shared = ListenerShared(
            table: requestConfigs,
            checks: checks,
            options: options,
            logger: logger
        )
    }

    /// Opens the listener; returns its address, with the port that the kernel chose for port 0.
    ///
    /// - Throws: `cannotListen`, also if other machines can reach the address without TLS and
    ///   `insecurePeers` is not set.
    @discardableResult
    public func start() async throws(InterBrokerError) -> Address {
        do {
            let resolved = try SocketAddress.makeAddressResolvingHost(
                address.host,
                port: address.port
            )
            try ListenerPolicy.validate(resolved, insecurePeers: shared.options.servesOthers)
            return try await started(bootstrap().bind(to: resolved).get())
        } catch {
            throw .cannotListen(address: address.description, reason: reason(of: error))
        }
    }

    /// Opens the listener on a socket that was passed in, for example by systemd.
    @discardableResult
    public func start(
        onListeningSocket descriptor: NIOBSDSocket.Handle
    ) async throws(InterBrokerError) -> Address {
        do {
            let channel = try await bootstrap().withBoundSocket(descriptor).get()
            if let bound = channel.localAddress {
                do {
                    try ListenerPolicy.validate(
                        bound,
                        insecurePeers: shared.options.servesOthers
                    )
                } catch {
                    try? await channel.close()
                    throw error
                }
            }
            return try started(channel)
        } catch {
            throw .cannotListen(address: address.description, reason: "\(error)")
        }
    }

    private func started(_ channel: any Channel) throws -> Address {
        server.withLock { $0 = channel }
        let bound = Address(
            host: channel.localAddress?.ipAddress ?? address.host,
            port: channel.localAddress?.port ?? address.port
        )
        InterBrokerLogLines.listening(on: bound.description, shared.logger)
        let tls = shared.options.tls
        if tls?.isOptional == true {
            InterBrokerLogLines.optionalTLS(bound.description, shared.logger)
        } else if tls == nil, IPAddressBits(bound.host)?.isLoopback == false {
            InterBrokerLogLines.insecure(bound.description, shared.logger)
        }
        do {
            _ = try shared.options.ownAddresses()
        } catch {
            InterBrokerLogLines.ownAddressesUnknown(reason(of: error), shared.logger)
        }
        return bound
    }

    /// Closes the listener and all connections, including Raft streams.
    public func shutdown() async {
        let channel = server.withLock { server in
            defer { server = nil }
            return server
        }
        try? await channel?.close()
        // All at once: with TLS each waits for the other side's last word.
        let closed = shared.stop().map { $0.close() }
        for connection in closed { try? await connection.get() }
    }

    /// Changes which addresses may connect, and closes connections that are not allowed any more.
    ///
    /// - Thread: any.
    public func use(_ allowList: IPAllowList) {
        for connection in shared.use(allowList) {
            shared.refusals.record(.notAllowed, from: peerName(connection.remoteAddress))
            connection.close(promise: nil)
        }
    }

    /// Changes from which other addresses peers may call.
    ///
    /// The change applies to new requests; open Raft streams stay open.
    ///
    /// - Thread: any.
    public func use(_ networks: PeerNetworks) { shared.checks.use(networks) }

    /// How many connections are open.
    public var connectionCount: Int { shared.connectionCount }

    private func bootstrap() -> ServerBootstrap {
        let shared = shared
        return ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 256)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        AcceptErrorHandler(logger: shared.logger)
                    )
                }
            }
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let peer = peerName(channel.remoteAddress)
                    do throws(PeerRefusal) {
                        try shared.admit(channel)
                    } catch {
                        shared.refusals.record(error, from: peer)
                        throw error
                    }
                    let handlers = channel.pipeline.syncOperations
                    if let tls = shared.options.tls {
                        try handlers.addHandler(
                            FirstByteHandler(shared: shared, peer: peer, tls: tls)
                        )
                    } else {
                        try handlers.addHandler(RequestHandler(shared: shared, peer: peer))
                    }
                }
            }
    }
}

/// The system's text for an error, without NIO's additions.
private func reason(of error: any Error) -> String {
    guard let error = error as? IOError else { return "\(error)" }
    return String(cString: strerror(error.errnoCode))
}

/// The address of a peer in log lines, for example `10.0.0.1:40212`.
private func peerName(_ address: SocketAddress?) -> String {
    guard let address, let host = address.ipAddress, let port = address.port else {
        return "unknown"
    }
    return Address(host: host, port: port).description
}

/// Keeps a listener open after a failed accept, for example for lack of file descriptors.
private final class AcceptErrorHandler: ChannelInboundHandler {
    typealias InboundIn = any Channel
    private let logger: Logger

    init(logger: Logger) {
        self.logger = logger
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Refused connections are logged elsewhere.
        if error is PeerRefusal { return }
        InterBrokerLogLines.acceptFailed(error, logger)
    }
}

/// What the connections of a listener share.
final class ListenerShared: Sendable {
    let checks: PeerChecks
    let options: ListenerOptions
    let logger: Logger
    let metrics: CallMetrics
    let refusals: RefusalLog
    /// Let an event loop do something else between two handshakes.
    let handshakes = TLSHandshakeQueues()
    private let table: [InterBrokerRequestType: RequestConfig]
    private let longRequests = LongRequestReader()
    private let state: Mutex<State>

    private struct State {
        var isStopped = false
        var allowList: IPAllowList
        var connections: [ObjectIdentifier: any Channel] = [:]
        /// Those that have not shown a certificate yet.
        var newcomers: ConnectionPlaces
        var bufferedBytes = 0
    }

    init(
        table: [RequestConfig],
        checks: PeerChecks,
        options: ListenerOptions,
        logger: Logger
    ) {
        self.table = Dictionary(
            table.map { ($0.type, $0) },
            uniquingKeysWith: { row, _ in
                preconditionFailure("\(row.name) stands in the request table twice")
            }
        )
        self.state = Mutex(
            State(
                allowList: checks.allowList,
                newcomers: ConnectionPlaces(countMax: options.handshakesMax)
            )
        )
        self.checks = checks
        self.options = options
        self.logger = logger
        self.metrics = CallMetrics(factory: options.metrics, side: "server")
        self.refusals = RefusalLog(metrics: metrics, logger: logger)
    }

    func row(_ type: InterBrokerRequestType) -> RequestConfig? { table[type] }

    /// Reads the common fields of a request, before its sender is known.
    func readHeader(of frame: RequestFrame) async throws(InterBrokerCodingError) -> RequestHeader {
        guard frame.body.readableBytes > Self.shortBytesMax else {
            return try InterBrokerJSON.decode(RequestHeader.self, from: frame.body)
        }
        return try await longRequests.readHeader(of: frame)
    }

    /// Requests up to this size are read at once; longer ones wait for each other; 64 KiB.
    private static let shortBytesMax = 64 << 10

    var connectionCount: Int { state.withLock { $0.connections.count } }

    /// Adds a connection until it closes; throws if it must not stay open.
    func admit(_ channel: any Channel) throws(PeerRefusal) {
        let key = ObjectIdentifier(channel)
        let limit = options.connectionsMax
        let address = channel.remoteAddress
        // Under one lock, so that a change of the list applies to every connection.
        let refusal = state.withLock { state -> PeerRefusal? in
            guard state.allowList.allows(address) else { return .notAllowed }
            guard !state.isStopped, state.connections.count < limit else {
                return PeerRefusal(.tooManyConnections, "more than \(limit) connections")
            }
            state.connections[key] = channel
            return nil
        }
        if let refusal { throw refusal }
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { $0.connections[key] = nil }
            self.ends(channel)
        }
    }

    /// Counts a connection that is to show a certificate; above the limit another one closes.
    ///
    /// So strangers cannot take the places of peers, however long they hold up their handshakes,
    /// and however often they connect.
    func begins(_ channel: any Channel) {
        let limit = options.handshakesMax
        let address = channel.remoteAddress?.ipAddress ?? ""
        guard let oldest = state.withLock({ $0.newcomers.add(channel, from: address) }) else {
            return
        }
        refusals.record(
            PeerRefusal(.tooManyConnections, "more than \(limit) TLS handshakes under way"),
            from: peerName(oldest.remoteAddress)
        )
        oldest.close(promise: nil)
    }

    /// Counts a connection no longer that has shown a certificate, needs none, or has closed.
    ///
    /// - Returns: whether it was counted until now.
    @discardableResult
    func ends(_ channel: any Channel) -> Bool {
        state.withLock { $0.newcomers.remove(channel) }
    }

    /// Counts the bytes of requests in memory; false if all connections together hold too many.
    func countBuffered(_ change: Int) -> Bool {
        state.withLock { state in
            state.bufferedBytes += change
            return change <= 0 || state.bufferedBytes <= options.bufferedBytesMax
        }
    }

    /// Changes which addresses may connect; returns connections that are not allowed any more.
    func use(_ allowList: IPAllowList) -> [any Channel] {
        state.withLock { state in
            state.allowList = allowList
            return state.connections.values.filter { !allowList.allows($0.remoteAddress) }
        }
    }

    func stop() -> [any Channel] {
        state.withLock { state in
            state.isStopped = true
            return Array(state.connections.values)
        }
    }
}

/// Reads long requests one after the other, so that strangers can keep only one thread busy.
private actor LongRequestReader {
    func readHeader(of frame: RequestFrame) throws(InterBrokerCodingError) -> RequestHeader {
        try InterBrokerJSON.decode(RequestHeader.self, from: frame.body)
    }
}
