import Glibc
import HostNames
import InterBrokerProtocol
import Logging
import Model
public import NIOCore
import NIOPosix
import Synchronization
import TLS

/// Opens a connection to a daemon's peer listener; no other function opens one.
///
/// The caller has to close the connection. If the task is cancelled, the attempt ends at once.
///
/// - Parameters:
///   - server: the daemon that must answer there with TLS; nil connects without TLS.
///   - source: the address of this machine from which to call; the kernel chooses if it cannot be
///     used.
/// - Throws: `missingAddress` or `connectFailed`, with fixed descriptions: "failed to connect to
///   broker: missing address" and "failed to connect to broker ADDRESS: REASON".
public func connectToSpecificBroker(
    _ address: String,
    timeout: Duration = .seconds(10),
    expecting server: ExpectedPeer? = nil,
    from source: SocketAddress? = nil,
    on group: any EventLoopGroup = SharedThreads.loops
) async throws(InterBrokerError) -> BrokerConnection {
    guard !address.isEmpty else { throw .missingAddress }
    guard let parsed = Address(address) else {
        throw .connectFailed(address: address, reason: "not of the form host:port")
    }
    guard timeout > .zero else {
        throw .connectFailed(address: address, reason: "deadline exceeded")
    }
    let dial = Dial()
    let end = NIODeadline.now() + TimeAmount(timeout)
    let loop = group.next()
    let bootstrap = ClientBootstrap(group: loop)
        .connectTimeout(TimeAmount(timeout))
        .channelOption(.tcpOption(.tcp_nodelay), value: 1)
        .channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let handlers = channel.pipeline.syncOperations
                if let source { try handlers.addHandler(SourceHandler(source)) }
                try server?.tls.identity.addClient(
                    to: handlers,
                    host: nil,
                    checksHost: false,
                    minimum: .tls13
                )
                let answers = AnswerHandler(address: address, server: server)
                try handlers.addHandler(answers)
                dial.tries(channel, proof: answers.proven(until: end, on: channel.eventLoop))
            }
        }
    do {
        return try await withTaskCancellationHandler {
            let channel = try await bootstrap.connect(to: parsed, on: loop).get()
            // Nothing may be sent before it is certain who gets it.
            if server != nil { try await dial.proof(of: channel).get() }
            return BrokerConnection(channel: channel, address: address)
        } onCancel: {
            dial.cancel()
        }
    } catch {
        if Task.isCancelled { throw .connectFailed(address: address, reason: "cancelled") }
        if let error = error as? InterBrokerError { throw error }
        let words = connectFailure(error, after: timeout, hasAddress: dial.hasTried)
        throw .connectFailed(address: address, reason: words)
    }
}

/// Connects for a request, with TLS if the options say so.
///
/// While TLS is optional, a daemon with which it fails is called again without TLS.
func connect(
    to target: InterBrokerTarget,
    for type: InterBrokerRequestType,
    as sender: SenderRole,
    _ options: CallOptions
) async throws(InterBrokerError) -> BrokerConnection {
    let address = target.address
    let timeout = min(options.connectTimeout, options.deadline)
    if let tls = options.tls, tls.isTried(at: address) {
        let server = ExpectedPeer(
            tls: tls,
            role: type.receiver(from: sender),
            id: target.id == RequestHeader.anyTarget ? nil : target.id
        )
        do throws(InterBrokerError) {
            return try await connectToSpecificBroker(
                address,
                timeout: timeout,
                expecting: server,
                from: options.source,
                on: options.group
            )
        } catch {
            // Otherwise TLS is a must, or the address could not be reached at all.
            guard !tls.isTried(at: address), !Task.isCancelled else { throw error }
            if tls.warns(of: address) {
                InterBrokerLogLines.calledWithoutTLS(address, error, options.logger)
            }
        }
    }
    return try await connectToSpecificBroker(
        address,
        timeout: timeout,
        from: options.source,
        on: options.group
    )
}

/// The connections of one attempt, so that they can be closed before one of them is open.
private final class Dial: Sendable {
    private struct State {
        var attempts: [(channel: any Channel, proof: EventLoopFuture<Void>)] = []
        var isCancelled = false
    }
    private let state = Mutex(State())

    /// Whether any address was tried; none is while the name of the host is looked up.
    var hasTried: Bool { state.withLock { !$0.attempts.isEmpty } }

    /// Notes a connection that is about to be opened, and the end of its TLS handshake.
    func tries(_ channel: any Channel, proof: EventLoopFuture<Void>) {
        let isLate = state.withLock { state in
            state.attempts.append((channel, proof))
            return state.isCancelled
        }
        if isLate { channel.close(promise: nil) }
    }

    /// Succeeds when the server at the other end of a connection has proved who it is.
    func proof(of channel: any Channel) -> EventLoopFuture<Void> {
        guard let attempt = state.withLock({ $0.attempts.first { $0.channel === channel } }) else {
            preconditionFailure("a connection was opened that nobody has tried")
        }
        return attempt.proof
    }

    func cancel() {
        let channels = state.withLock { state in
            state.isCancelled = true
            return state.attempts.map(\.channel)
        }
        for channel in channels { channel.close(promise: nil) }
    }
}

extension ClientBootstrap {
    /// Connects; the name of a host is looked up first, an IP address is not.
    fileprivate func connect(
        to address: Address,
        on loop: any EventLoop
    ) -> EventLoopFuture<any Channel> {
        if let number = address.numeric { return connect(to: number) }
        return resolver(HostLookUps.shared.resolver(of: address, on: loop))
            .connect(host: address.host, port: address.port)
    }
}

/// Why no connection was opened; the time may have run out before the host had an address.
func connectFailure(_ error: any Error, after timeout: Duration, hasAddress: Bool) -> String {
    if !hasAddress, case .connectTimeout? = error as? ChannelError {
        return "no name server has answered within \(timeout)"
    }
    return reason(of: error, timeout)
}

/// The reason of a failed attempt, as one phrase even if several addresses were tried.
private func reason(of error: any Error, _ timeout: Duration) -> String {
    switch error {
    case let error as NIOConnectionError:
        if let attempt = error.connectionErrors.first { return reason(of: attempt.error, timeout) }
        if error.dnsAError != nil || error.dnsAAAAError != nil { return "cannot resolve host name" }
        return "no address to connect to"
    case let error as IOError: return String(cString: strerror(error.errnoCode)).lowercasedFirst
    case ChannelError.connectTimeout: return "no connection within \(timeout)"
    default: return "\(error)"
    }
}

extension String {
    fileprivate var lowercasedFirst: String { prefix(1).lowercased() + dropFirst() }
}

/// An open connection to a daemon, for one call.
public struct BrokerConnection: Sendable {
    /// The connection; its last handler is an `AnswerHandler`.
    public let channel: any Channel
    /// The address that was called.
    public let address: String
    /// When it was opened.
    let openedAt = NIODeadline.now()

    /// Closes the connection at this time.
    func expire(at time: NIODeadline) {
        let channel = channel
        channel.eventLoop.execute {
            let handler = try? channel.pipeline.syncOperations.handler(type: AnswerHandler.self)
            handler?.expire(at: time, channel: channel)
        }
    }

    /// Lets the kernel end the connection when bytes are not acknowledged for so long.
    ///
    /// Otherwise it sends them again and again, even after a close. A request could then take
    /// effect long after its client has given up, and undo what that has done since.
    func limitResending(to time: Duration) {
        let channel = channel
        let milliseconds = SocketOptionValue(clamping: TimeAmount(time).nanoseconds / 1_000_000)
        channel.eventLoop.execute {
            guard let options = channel.syncOptions else { return }
            // Linux's `TCP_USER_TIMEOUT`.
            let name = NIOBSDSocket.Option(rawValue: 18)
            try? options.setOption(.tcpOption(name), value: milliseconds)
        }
    }

    /// Sends a request; the future gets the JSON of its answer.
    ///
    /// Answers come in the order of the requests.
    func send(_ frame: ByteBuffer) -> EventLoopFuture<ByteBuffer> {
        let channel = channel
        let address = address
        let promise = channel.eventLoop.makePromise(of: ByteBuffer.self)
        channel.eventLoop.execute {
            do {
                let handler = try channel.pipeline.syncOperations.handler(
                    type: AnswerHandler.self
                )
                handler.send(frame, promise, channel: channel)
            } catch {
                promise.fail(InterBrokerError.connectionClosed(address: address))
            }
        }
        return promise.futureResult
    }

    /// Begins to close the connection.
    public func close() {
        channel.close(promise: nil)
    }
}
