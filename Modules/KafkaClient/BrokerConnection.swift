import HostNames
import KafkaProtocol
import Model
import NIOCore
import NIOPosix
import TLS

/// One connection to a broker: requests go out without waiting, answers come back in order.
///
/// - Thread: the client's event loop.
/// - Invariant: every `completion` is called once; after a failure the connection is closed.
final class BrokerConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer
    typealias Completion = (Result<KafkaReader, KafkaClientError>) -> Void

    private struct Awaited {
        let correlationID: Int32
        let api: ApiKey
        let version: Int16
        let timeout: TimeAmount
        var deadline: NIODeadline
        let completion: Completion
    }

    /// Whether other requests wait, since a broker has to hear again who asks.
    private enum Renewal {
        case none
        /// Until everything that was asked is answered.
        case due
        case underWay
    }

    let address: Address
    /// Called once when the connection has ended.
    var onClose: (() -> Void)?
    let options: ClientOptions
    private var context: ChannelHandlerContext?
    private var received = ByteBuffer()
    /// When the last bytes have come, or the broker has taken some that had to wait.
    private var lastProgress = NIODeadline.distantPast
    /// How far the kernel was with the requests at the last look.
    private var sent = SendProgress()
    /// Takes that look; tests set it.
    var lookAtKernel: (any Channel) -> SendProgress = { SendProgress(of: $0) }
    private var awaited = CircularBuffer<Awaited>()
    private var renewal = Renewal.none
    /// What waits for the next login.
    private var held: [(frame: ByteBuffer, awaited: Awaited?)] = []
    /// From when on the broker wants to hear again who this is; nil for never.
    var loginEnd: NIODeadline?
    /// Whether the connection ended before both sides had agreed on an encryption.
    var hasLostHandshake = false
    /// Whether the broker has answered anything but ApiVersions.
    private var hasAnswered = false
    /// Whether to find out if the broker wants a login, although there is none.
    var asksForLogin = false
    private var lastCorrelationID: Int32 = 0
    private var versions: [Int16: ClosedRange<Int16>] = [:]
    /// The feature levels that the broker knows and the cluster uses; nil if it has not told.
    private(set) var features: FeatureDescription?
    private var isFlushPlanned = false
    private var isWatching = false
    private var dropsUnsent = false
    private(set) var isClosed = false

    init(address: Address, options: ClientOptions) {
        self.address = address
        self.options = options
    }

    /// Whether the broker has told its versions and then nothing: so it treats who has to log in
    /// and does not.
    var wasLeftAlone: Bool { !versions.isEmpty && !hasAnswered && options.login == nil }

    /// The correlation id of a fetch whose answer has come in part.
    var arrivingFetch: Int32? {
        guard received.readableBytes > 0, let first = awaited.first else { return nil }
        return first.api == .fetch ? first.correlationID : nil
    }

    /// Whether an answer has come in part; that stays so when the connection ends.
    var hasPartOfAnswer: Bool { received.readableBytes > 0 }

    // MARK: Sending

    /// The version to speak for an API; nil if there is none that both sides know.
    func version(of api: ApiKey) -> Int16? {
        if api == .apiVersions { return KafkaVersions.served(api)?.upperBound }
        guard let own = KafkaVersions.served(api), let oldest = KafkaVersions.oldestSent(api),
            let theirs = versions[api.rawValue]
        else { return nil }
        // Later fetches name topics by their ids.
        let newest = api == .fetch ? 12 : own.upperBound
        let best = min(newest, theirs.upperBound)
        return best >= max(oldest, theirs.lowerBound) ? best : nil
    }

    /// The version of a fetch that names topics by their ids; nil if the broker does not speak it.
    var versionOfFetchByID: Int16? {
        versions[ApiKey.fetch.rawValue]?.contains(13) == true ? 13 : nil
    }

    /// Sends a request; `body` writes it in the version that it is given.
    ///
    /// `expectsAnswer` is false only for a produce with acks=0, which is then complete once sent.
    func send(
        _ api: ApiKey,
        version fixed: Int16? = nil,
        capacity: Int = 256,
        timeout: TimeAmount? = nil,
        expectsAnswer: Bool = true,
        body: (inout KafkaWriter, Int16) -> Void,
        completion: @escaping Completion
    ) {
        guard let context, !isClosed else {
            return completion(.failure(closedError("it is closed")))
        }
        guard let version = fixed ?? version(of: api) else {
            return completion(.failure(.unsupported(api)))
        }
        // Such a request counts as done, so it has to arrive.
        if !expectsAnswer { setDropsUnsent(false) }
        lastCorrelationID &+= 1
        var writer = KafkaWriter(capacity: capacity + 64)
        writer.writeInteger(Int32(0))
        RequestHeader(
            apiKey: api.rawValue,
            apiVersion: version,
            correlationID: lastCorrelationID,
            clientID: options.clientID
        ).write(to: &writer)
        body(&writer, version)
        writer.setInteger(Int32(clamping: writer.count - 4), at: 0)
        let now = context.eventLoop.now
        let timeout = timeout ?? options.requestTimeout
        let request = Awaited(
            correlationID: lastCorrelationID,
            api: api,
            version: version,
            timeout: timeout,
            deadline: now + timeout,
            completion: completion
        )
        if let loginEnd, loginEnd <= now {
            holdRequests()
            guard !isClosed else { return completion(.failure(closedError("it is closed"))) }
        }
        if renewal != .none, api != .saslHandshake, api != .saslAuthenticate {
            held.append((writer.buffer, expectsAnswer ? request : nil))
        } else {
            transmit(writer.buffer, expectsAnswer ? request : nil, context)
        }
        if !expectsAnswer { completion(.success(KafkaReader(ByteBuffer()))) }
    }

    private func transmit(
        _ frame: ByteBuffer,
        _ request: Awaited?,
        _ context: ChannelHandlerContext
    ) {
        if let request {
            awaited.append(request)
            watch()
        }
        context.write(wrapOutboundOut(frame), promise: nil)
        planFlush(context)
    }

    /// Lets requests wait until the client has logged in again, which comes after all answers.
    private func holdRequests() {
        loginEnd = nil
        renewal = .due
        renewLogin()
    }

    private func renewLogin() {
        guard renewal == .due, awaited.isEmpty else { return }
        renewal = .underWay
        logIn { [self] error in
            if let error { return fail(error) }
            renewal = .none
            let waiting = held
            held = []
            guard let context else { return }
            for (frame, request) in waiting { transmit(frame, request, context) }
        }
    }

    /// Flushes once per turn of the loop, whatever the number of requests.
    private func planFlush(_ context: ChannelHandlerContext) {
        guard !isFlushPlanned else { return }
        isFlushPlanned = true
        context.eventLoop.assumeIsolated().execute { [self] in
            isFlushPlanned = false
            self.context?.flush()
        }
    }

    func closedError(_ reason: String) -> KafkaClientError {
        .disconnected(address: address.description, reason: reason)
    }

    // MARK: Deadlines

    /// Looks after the oldest request every half second as long as there is one.
    private func watch() {
        guard !isWatching, let context else { return }
        isWatching = true
        let loop = context.eventLoop
        let due = loop.now + .milliseconds(500)
        loop.assumeIsolated().scheduleTask(deadline: due) { [self] in
            isWatching = false
            // After Ctrl-Z, or a handler that has blocked the loop, requests may be unsent and
            // answers unread. That time is not the broker's.
            let delay = loop.now - due
            if delay > .seconds(1) {
                lastProgress = min(lastProgress + delay, loop.now)
                for index in awaited.indices {
                    awaited[index].deadline = awaited[index].deadline + delay
                }
            }
            guard let first = awaited.first, let channel = self.context?.channel else { return }
            let earlier = sent
            sent = lookAtKernel(channel)
            if sent.hasMoved(since: earlier) { lastProgress = loop.now }
            // On a slow link a long request or answer takes its time, and so does a long queue of
            // requests. Another try would be no faster.
            guard max(first.deadline, lastProgress + first.timeout) > loop.now else {
                return fail(.timedOut("\(address) has not answered \(first.api)"))
            }
            watch()
        }
    }

    // MARK: Receiving

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        fail(closedError("it was torn down"))
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        // A broker refuses a revoked certificate after the handshake, without a word.
        let mayBeRefused = versions.isEmpty && options.tls?.hasOwnCertificate == true
        let hint = mayBeRefused ? " at once (this client's certificate may be revoked)" : ""
        fail(closedError("the broker closed it\(hint)"))
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(handshakeError(error) ?? closedError(SystemErrors.reason(error)))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastProgress = context.eventLoop.now
        var bytes = unwrapInboundIn(data)
        if received.readableBytes == 0 { received = bytes } else { received.writeBuffer(&bytes) }
        takeFrames()
    }

    private func takeFrames() {
        while !isClosed {
            guard let size: Int32 = received.getInteger(at: received.readerIndex) else { return }
            guard size >= 4, Int(size) <= options.answerBytesMax else {
                return fail(strange(size))
            }
            guard received.readableBytes >= 4 + Int(size) else {
                let missing = 4 + Int(size) - received.readableBytes
                received.reserveCapacity(minimumWritableBytes: missing)
                return
            }
            received.moveReaderIndex(forwardBy: 4)
            guard let frame = received.readSlice(length: Int(size)) else { return }
            if received.readableBytes == 0 { received = ByteBuffer() }
            take(frame)
        }
    }

    private func take(_ frame: ByteBuffer) {
        guard let first = awaited.popFirst() else {
            return fail(bad("an answer that nothing was asked for"))
        }
        if first.api != .apiVersions { hasAnswered = true }
        var reader = KafkaReader(frame)
        do {
            let header = try ResponseHeader(
                reading: &reader,
                api: first.api,
                version: first.version
            )
            guard header.correlationID == first.correlationID else {
                let error = bad("answer \(header.correlationID) to \(first.correlationID)")
                first.completion(.failure(error))
                return fail(error)
            }
            first.completion(.success(reader))
            renewLogin()
        } catch {
            let error = bad("\(first.api) header: \(error)")
            first.completion(.failure(error))
            fail(error)
        }
    }

    func bad(_ reason: String) -> KafkaClientError {
        .badAnswer(address: address.description, reason: reason)
    }

    // MARK: Ending

    /// Chooses whether the kernel drops what has not arrived when the socket or the process ends.
    ///
    /// Otherwise it goes on sending for minutes, and a request that was given up during a break in
    /// the network may undo what was done after it.
    private func setDropsUnsent(_ drops: Bool) {
        guard drops != dropsUnsent, let socket = context?.channel as? any SocketOptionProvider
        else { return }
        dropsUnsent = drops
        // C's `struct linger`: whether it is on, and for how many seconds.
        let value: (CInt, CInt) = (drops ? 1 : 0, 0)
        _ = socket.unsafeSetSocketOption(level: .socket, name: .so_linger, value: value)
    }

    /// Closes the connection; what is awaited fails with the reason.
    func fail(_ error: KafkaClientError) {
        guard !isClosed else { return }
        isClosed = true
        switch error {
        case .timedOut: break
        // Records that arrive after a tool has ended would be doubled by its next run.
        default: if !awaited.contains(where: { $0.api == .produce }) { setDropsUnsent(false) }
        }
        context?.close(promise: nil)
        let unanswered = Array(awaited) + held.compactMap(\.awaited)
        awaited = CircularBuffer()
        held = []
        onClose?()
        onClose = nil
        for request in unanswered { request.completion(.failure(error)) }
    }
}

// MARK: Opening

extension BrokerConnection {
    /// Connects, asks which versions the broker speaks, and logs in.
    ///
    /// - Parameter asksForLogin: whether to find out first if the broker wants one.
    static func open(
        _ address: Address,
        on loop: any EventLoop,
        options: ClientOptions,
        lookUps: HostLookUps = .ofClients,
        asksForLogin: Bool = false,
        connected: @escaping () -> Void = {},
        completion: @escaping (Result<BrokerConnection, KafkaClientError>) -> Void
    ) {
        let future = ClientBootstrap(group: loop)
            .connectTimeout(options.connectTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(
                .recvAllocator,
                value: AdaptiveRecvByteBufferAllocator(
                    minimum: 4 << 10,
                    initial: 64 << 10,
                    maximum: 1 << 20
                )
            )
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try options.tls?.add(to: pipeline, for: address)
                    try pipeline.addHandler(BrokerConnection(address: address, options: options))
                }
            }
            .connect(to: address, on: loop, options: options, lookUps: lookUps)
        future.assumeIsolated().whenComplete { result in
            do {
                let channel = try result.get()
                connected()
                let connection = try channel.pipeline.syncOperations.handler(
                    type: BrokerConnection.self
                )
                connection.asksForLogin = asksForLogin
                connection.setDropsUnsent(true)
                connection.negotiate { error in
                    guard let error else { return completion(.success(connection)) }
                    connection.explain(error, on: loop) { completion(.failure($0)) }
                }
            } catch {
                let (name, reason) = (address.description, SystemErrors.reason(error))
                let cause = (error as? NIOConnectionError)?.connectionErrors.last?.error ?? error
                completion(
                    .failure(
                        cause is TLSError
                            ? .encryption(address: name, reason: reason)
                            : .unreachable(addresses: [name], reason: reason)
                    )
                )
            }
        }
    }

    /// Asks for the broker's versions, once more in the version that it offers if it must be.
    private func negotiate(
        version: Int16? = nil,
        completion: @escaping (KafkaClientError?) -> Void
    ) {
        let request = ApiVersionsRequest.own
        // A broker that accepts the connection and stays silent counts as unreachable.
        let timeout = options.connectTimeout
        send(.apiVersions, version: version, timeout: timeout) { writer, version in
            request.write(to: &writer, version: version)
        } completion: { [self] result in
            do throws(KafkaClientError) {
                let answer = try read(versions: try result.get(), version)
                if answer.errorCode == KafkaError.unsupportedVersion.rawValue, version == nil {
                    let offered = answer.apiKeys.first { $0.apiKey == ApiKey.apiVersions.rawValue }
                    return negotiate(
                        version: max(0, min(2, offered?.maxVersion ?? 0)),
                        completion: completion
                    )
                }
                if let error = KafkaClientError(code: answer.errorCode) { throw error }
                for range in answer.apiKeys where range.minVersion <= range.maxVersion {
                    versions[range.apiKey] = range.minVersion...range.maxVersion
                }
                features = FeatureDescription(answer)
                logIn { [self] error in
                    if let error { fail(error) }
                    completion(error)
                }
            } catch {
                fail(error)
                completion(error)
            }
        }
    }

    /// Reads the answer, which is in version 0 if the version was not understood.
    private func read(
        versions reader: KafkaReader,
        _ version: Int16?
    ) throws(KafkaClientError) -> ApiVersionsResponse {
        let asked = version ?? self.version(of: .apiVersions) ?? 0
        do {
            var peek = reader
            let code: Int16 = try peek.readInteger()
            var reader = reader
            let isRefused = code == KafkaError.unsupportedVersion.rawValue
            return try ApiVersionsResponse(reading: &reader, version: isRefused ? 0 : asked)
        } catch {
            throw bad("apiVersions: \(error)")
        }
    }
}

/// Words for what the system reports.
enum SystemErrors {
    /// The system's own words out of NIO's `what failed: Connection refused) (errno: 111)`.
    private static func words(of error: IOError) -> String {
        let text = "\(error)"
        let parts = text.split(separator: ": ")
        let end = ") (errno"
        guard parts.count == 3, parts[1].hasSuffix(end) else { return text }
        return String(parts[1].dropLast(end.count))
    }

    static func reason(_ error: any Error) -> String {
        switch error {
        case let error as IOError: words(of: error)
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { reason($0.error) }
                ?? (error.dnsAError ?? error.dnsAAAAError).map { "\($0)" }
                ?? "cannot connect"
        case let error as ChannelError:
            if case .connectTimeout = error { "the connection timed out" } else { "\(error)" }
        default: "\(error)"
        }
    }
}
