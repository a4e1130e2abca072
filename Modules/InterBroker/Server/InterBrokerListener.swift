import Glibc
import HostNames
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
    let shared: ListenerShared
    private let server = Mutex<ConnectionAcceptor?>(nil)
    private let preparing = Mutex<Task<Void, Never>?>(nil)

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
            let resolved = try address.forListening()
            try ListenerPolicy.validate(resolved, insecurePeers: shared.options.servesOthers)
        } catch {
            throw .cannotListen(address: address.description, reason: reason(of: error))
        }
        return try await start(onListeningSocket: ListeningSocket.bind(address))
    }

    /// Opens the listener on a socket that was passed in, for example by systemd.
    ///
    /// The socket is closed with the listener, and if this throws.
    @discardableResult
    public func start(
        onListeningSocket descriptor: NIOBSDSocket.Handle
    ) async throws(InterBrokerError) -> Address {
        let bound = ListeningSocket.name(of: descriptor)
        do {
            if let bound {
                try ListenerPolicy.validate(bound, insecurePeers: shared.options.servesOthers)
            }
            let acceptor = try ConnectionAcceptor(
                descriptor,
                take: { [shared, group] in Self.take($0, from: $1, shared, group) },
                failed: { [shared] in
                    InterBrokerLogLines.acceptFailed(reason(of: $0), shared.logger)
                },
                lost: shared.options.lost
            )
            server.withLock { $0 = acceptor }
        } catch {
            close(descriptor)
            throw .cannotListen(address: address.description, reason: reason(of: error))
        }
        let task = Task { [checks = shared.checks] in await checks.prepareHosts() }
        preparing.withLock { $0 = task }
        return started(at: bound)
    }

    private func started(at socket: SocketAddress?) -> Address {
        let bound = Address(
            host: socket?.ipAddress ?? address.host,
            port: socket?.port ?? address.port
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
        preparing.withLock { $0.take() }?.cancel()
        await server.withLock { $0.take() }?.stop()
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

    /// Closes a new connection at once, or hands it to an event loop.
    ///
    /// - Thread: the acceptor's.
    private static func take(
        _ descriptor: NIOBSDSocket.Handle,
        from address: SocketAddress?,
        _ shared: ListenerShared,
        _ group: any EventLoopGroup
    ) {
        if let refusal = shared.arrives(from: address) {
            shared.refusals.record(refusal, from: peerName(address))
            close(descriptor)
            return
        }
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        ClientBootstrap(group: group)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try serve(channel, shared) }
            }
            .withConnectedSocket(descriptor)
            .whenComplete { _ in shared.arrived(from: address) }
    }

    private static func serve(_ channel: any Channel, _ shared: ListenerShared) throws {
        // It has gone already, and the kernel does not tell from where it came.
        guard let address = channel.remoteAddress else { throw ChannelError.alreadyClosed }
        let peer = peerName(address)
        do throws(PeerRefusal) {
            try shared.admit(channel)
        } catch {
            // A listener that stops takes nobody, which is no fault of the peer.
            if !shared.isStopped { shared.refusals.record(error, from: peer) }
            throw error
        }
        let handlers = channel.pipeline.syncOperations
        if let tls = shared.options.tls {
            try handlers.addHandler(FirstByteHandler(shared: shared, peer: peer, tls: tls))
        } else {
            try handlers.addHandler(RequestHandler(shared: shared, peer: peer))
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

/// What the connections of a listener share.
final class ListenerShared: Sendable {
    let checks: PeerChecks
    let options: ListenerOptions
    let logger: Logger
    let metrics: CallMetrics
    let refusals: RefusalLog
    /// Let an event loop do something else between two handshakes.
    private let strangersHandshakes = TLSHandshakeQueues()
    /// Heartbeats wait here, so these get their share of a busy loop, too.
    private let daemonsHandshakes = TLSHandshakeQueues(catchUpMax: .milliseconds(50))
    private let table: [InterBrokerRequestType: RequestConfig]
    private let longRequests = LongRequestReader()
    private let state: Mutex<State>

    private struct State {
        var isStopped = false
        var allowList: IPAllowList
        var connections: [ObjectIdentifier: any Channel] = [:]
        /// Connections that are accepted, and that no event loop has taken yet.
        var arriving = ArrivingConnections()
        /// Connections that are no Raft streams.
        var ofCalls: ConnectionPlaces
        var addresses: PeerAddresses
        /// The cluster is not asked for its addresses before this time.
        var nextLookUp = NIODeadline.distantPast
        /// Connections that have not shown a certificate yet, by the kind of their address.
        var ofDaemons: ConnectionPlaces
        var ofStrangers: ConnectionPlaces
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
                ofCalls: ConnectionPlaces(countMax: options.connectionsMax),
                addresses: PeerAddresses(
                    eachStranger: options.eachStranger,
                    allStrangers: options.allStrangers
                ),
                ofDaemons: ConnectionPlaces(countMax: options.handshakesMax),
                ofStrangers: ConnectionPlaces(countMax: options.strangersMax)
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
            return try InterBrokerJSON.header(of: frame.body)
        }
        return try await longRequests.readHeader(of: frame)
    }

    /// Requests up to this size are read at once; longer ones wait for each other; 64 KiB.
    private static let shortBytesMax = 64 << 10

    var isStopped: Bool { state.withLock { $0.isStopped } }
    var connectionCount: Int { state.withLock { $0.connections.count } }

    /// Why a connection that was just accepted is closed; else `arrived` has to follow.
    ///
    /// Where TLS is no must, daemons cannot be told from strangers, and both may connect as often
    /// as an event loop takes them.
    func arrives(from address: SocketAddress?) -> PeerRefusal? {
        let bits = address.flatMap(IPAddressBits.init)
        let limited = options.tls?.isOptional == false ? bits : nil
        let (now, limit) = (NIODeadline.now(), options.arrivingMax)
        let refusal = state.withLock { state -> PeerRefusal? in
            guard state.allowList.allows(address) else { return .notAllowed }
            if let limited, !state.addresses.admits(limited, now: now) { return .tooOften }
            guard state.arriving.add(from: bits, limit: limit) else {
                return PeerRefusal(.tooManyConnections, "too many new connections at once")
            }
            return nil
        }
        if refusal == .tooOften { lookUpMembers(at: now) }
        return refusal
    }

    /// An event loop has taken a connection, or could not.
    func arrived(from address: SocketAddress?) {
        let bits = address.flatMap(IPAddressBits.init)
        state.withLock { $0.arriving.remove(from: bits) }
    }

    /// Notes that a daemon has shown its certificate from an address.
    func noteDaemon(at address: SocketAddress?) {
        guard let bits = address.flatMap(IPAddressBits.init) else { return }
        state.withLock { $0.addresses.addDaemon(at: bits, now: .now()) }
    }

    /// Learns where the cluster's daemons are, at most once a second.
    ///
    /// A daemon that has just started, or just begun to lead, has seen no certificates yet.
    private func lookUpMembers(at now: NIODeadline) {
        let isDue = state.withLock { state in
            guard now >= state.nextLookUp else { return false }
            state.nextLookUp = .distantFuture
            return true
        }
        guard isDue else { return }
        Task {
            let found = await checks.memberAddresses()
            state.withLock { state in
                for address in found { state.addresses.addDaemon(at: address, now: .now()) }
                state.nextLookUp = .now() + .seconds(1)
            }
        }
    }

    func isOfDaemon(_ channel: any Channel) -> Bool {
        guard let bits = channel.remoteAddress.flatMap(IPAddressBits.init) else { return false }
        return state.withLock { $0.addresses.isOfDaemon(bits) }
    }

    /// Where a connection's handshake waits for its turn.
    ///
    /// - Thread: the connection's event loop.
    func handshakeQueue(for channel: any Channel) -> TLSHandshakeQueue {
        (isOfDaemon(channel) ? daemonsHandshakes : strangersHandshakes).queue(on: channel.eventLoop)
    }

    /// Adds a connection until it closes; throws if it must not stay open.
    ///
    /// Above the limit, the address that has the most loses its oldest one. So neither a stranger
    /// nor a busy daemon keeps the others out.
    func admit(_ channel: any Channel) throws(PeerRefusal) {
        let key = ObjectIdentifier(channel)
        let limit = options.connectionsMax
        let address = channel.remoteAddress
        let reason = "more than \(limit) connections\(options.limitRemark)"
        let tooMany = PeerRefusal(.tooManyConnections, reason)
        // Under one lock, so that a change of the list applies to every connection.
        let (refusal, oldest) = state.withLock { state -> (PeerRefusal?, (any Channel)?) in
            guard state.allowList.allows(address) else { return (.notAllowed, nil) }
            guard !state.isStopped, state.connections.count < limit + options.streamsMax else {
                return (tooMany, nil)
            }
            state.connections[key] = channel
            return (nil, state.ofCalls.add(channel, from: address?.ipAddress ?? ""))
        }
        if let refusal { throw refusal }
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { $0.connections[key] = nil }
            self.endsCalls(channel)
            self.ends(channel)
        }
        guard let oldest else { return }
        refusals.record(tooMany, from: peerName(oldest.remoteAddress))
        ends(oldest)
        oldest.close(promise: nil)
    }

    /// Notes that a connection has closed, or has become a Raft stream, which gives way to nobody.
    func endsCalls(_ channel: any Channel) { _ = state.withLock { $0.ofCalls.remove(channel) } }

    /// Counts a connection that is to show a certificate; above the limit another one closes.
    ///
    /// So strangers cannot take the places of peers, however long they hold up their handshakes,
    /// and however often they connect.
    func begins(_ channel: any Channel) {
        let address = channel.remoteAddress?.ipAddress ?? ""
        let isOfDaemon = isOfDaemon(channel)
        let limit = isOfDaemon ? options.handshakesMax : options.strangersMax
        let oldest = state.withLock { state in
            isOfDaemon
                ? state.ofDaemons.add(channel, from: address)
                : state.ofStrangers.add(channel, from: address)
        }
        // Strangers who keep to their rate can still keep out a daemon that counts as one of them.
        if state.withLock({ $0.ofStrangers.count }) >= Self.crowdMin { lookUpMembers(at: .now()) }
        guard let oldest else { return }
        refusals.record(
            PeerRefusal(.tooManyConnections, "more than \(limit) TLS handshakes under way"),
            from: peerName(oldest.remoteAddress)
        )
        oldest.close(promise: nil)
    }

    /// So many handshakes of strangers are a reason to ask where the daemons are; 16.
    ///
    /// Asking may need the name server, so it is not done for every new address.
    static let crowdMin = 16

    /// Counts a connection no longer that has shown a certificate, needs none, or has closed.
    ///
    /// - Returns: whether it was counted until now.
    @discardableResult
    func ends(_ channel: any Channel) -> Bool {
        state.withLock { $0.ofDaemons.remove(channel) || $0.ofStrangers.remove(channel) }
    }

    /// Counts the bytes of requests in memory; false if all connections together hold too many.
    ///
    /// - Parameter own: what the connection holds now. If that is little, it may go a quarter above
    ///   the limit: so long requests of others do not keep heartbeats out.
    func countBuffered(_ change: Int, own: Int = 0) -> Bool {
        let limit = options.bufferedBytesMax
        let extra = own <= Self.littleBytesMax ? limit / 4 : 0
        return state.withLock { state in
            state.bufferedBytes += change
            return change <= 0 || state.bufferedBytes - extra <= limit
        }
    }

    /// More than a heartbeat has; 16 KiB.
    private static let littleBytesMax = 16 << 10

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
        try InterBrokerJSON.header(of: frame.body)
    }
}
