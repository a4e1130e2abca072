import Cryptography
import Glibc
import NIOCore
import NIOSSL
import NIOTLS

/// Stands between TLS and the handlers of a protocol, which then work as without TLS.
///
/// - It ends handshakes that are late, and refuses certificates that are on a list.
/// - It hands on a copy of what arrives: the TLS library goes on writing into its own buffer, and
///   would have to copy all of that if somebody kept a part.
/// - It gathers short writes, since each becomes a TLS record of its own, and divides long ones,
///   since the library keeps a buffer as large as the longest.
///
/// - Thread: the connection's event loop.
final class TLSStreamHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The longest TLS record.
    private static let recordMax = 16 << 10
    /// Writes up to this length are gathered.
    private static let shortMax = 4 << 10
    /// What is encrypted at a time: three records, which fit into a buffer of 64 KiB.
    private static let partMax = 3 * recordMax

    /// Whom a client calls.
    struct Server {
        /// Its name; nil if only its address is known, which the library compares itself.
        let name: String?
        /// Whether its certificate must be for that.
        let isChecked: Bool

        init(host: String?, isChecked: Bool) {
            // The library takes no addresses for names.
            name = host.flatMap { (try? SocketAddress(ipAddress: $0, port: 0)) == nil ? $0 : nil }
            self.isChecked = isChecked
        }
    }

    /// What the other side's certificates are held to.
    struct Rules {
        var revoked: Set<String> = []
        /// Who checks their chain; nil for the library.
        var verifier: ChainVerifier?
        /// Is told when the first authority of an accepted chain ends, in seconds since 1970.
        var trustedUntil: (Int) -> Void = { _ in }

        fileprivate func check(ofServer: Bool) -> ChainCheck? {
            verifier.map {
                ChainCheck($0, revoked: revoked, isOfServer: ofServer, trustedUntil: trustedUntil)
            }
        }
    }

    private enum State {
        case handshaking
        case open
        case failed
    }

    private let tls: NIOSSLHandler
    private let revoked: Set<String>
    private let handshakeMax: TimeAmount
    /// Seconds since 1970.
    private let now: () -> Int
    private var check: ChainCheck?
    private var turn: TLSTurnHandler?
    /// The name that the other side's certificate must have; nil if that does not matter.
    private var host: String?
    private var state = State.handshaking
    private var patience: Scheduled<Void>?
    /// Whether anything has arrived behind the handshake.
    private var hasRead = false
    /// Short writes that are not handed on yet, and whom to tell of them.
    private var gathered = ByteBuffer()
    private var promises: [EventLoopPromise<Void>] = []

    init(
        _ tls: NIOSSLHandler,
        revoked: Set<String>,
        handshakeMax: TimeAmount = .seconds(10),
        now: @escaping () -> Int
    ) {
        self.tls = tls
        self.revoked = revoked
        self.handshakeMax = handshakeMax
        self.now = now
    }

    static func addServer(
        _ context: NIOSSLContext,
        _ rules: Rules,
        _ queue: TLSHandshakeQueue?,
        to pipeline: ChannelPipeline.SynchronousOperations,
        now: @escaping () -> Int = { time(nil) }
    ) throws(TLSError) {
        let turn = queue.map(TLSTurnHandler.init)
        let check = rules.check(ofServer: false)
        let tls = NIOSSLServerHandler(
            context: context,
            customVerificationCallback: check?.judge,
            configuration: .init()
        )
        try add(tls, rules.revoked, check, after: turn, to: pipeline, now)
    }

    static func addClient(
        _ context: NIOSSLContext,
        _ rules: Rules,
        _ server: Server,
        to pipeline: ChannelPipeline.SynchronousOperations
    ) throws(TLSError) {
        let name = server.name
        let check = rules.check(ofServer: true)
        let tls = try? NIOSSLClientHandler(
            context: context,
            serverHostname: name,
            customVerificationCallback: check?.judge,
            configuration: .init()
        )
        guard let tls else { throw .noHostName(name ?? "") }
        try add(tls, rules.revoked, check, host: server.isChecked ? name : nil, to: pipeline)
    }

    private static func add(
        _ tls: NIOSSLHandler,
        _ revoked: Set<String>,
        _ check: ChainCheck?,
        host: String? = nil,
        after turn: TLSTurnHandler? = nil,
        to pipeline: ChannelPipeline.SynchronousOperations,
        _ now: @escaping () -> Int = { time(nil) }
    ) throws(TLSError) {
        let stream = TLSStreamHandler(tls, revoked: revoked, now: now)
        stream.check = check
        stream.host = host
        stream.turn = turn
        do {
            try pipeline.addHandler(ShortRecordCopier())
            if let turn { try pipeline.addHandler(turn) }
            try pipeline.addHandler(tls)
            try pipeline.addHandler(stream)
        } catch {
            throw .refused("\(error)")
        }
    }

    /// The other side's certificate; nil if it has shown none, or before the handshake is done.
    var peerCertificate: CertificateSummary? {
        state == .open ? tls.peerCertificate.map(CertificateSummary.init) : nil
    }
}

// MARK: The handshake

extension TLSStreamHandler {
    func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { wait(context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { end(ChannelError.ioOnClosedChannel) }

    func channelActive(context: ChannelHandlerContext) {
        wait(context)
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(ChannelError.ioOnClosedChannel)
        context.fireChannelInactive()
    }

    private func wait(_ context: ChannelHandlerContext) {
        guard patience == nil, state == .handshaking else { return }
        patience = context.eventLoop.assumeIsolated().scheduleTask(in: handshakeMax) {
            self.refuse(TLSHandshakeError(.timeout), context)
        }
    }

    private func end(_ error: any Error) {
        patience?.cancel()
        patience = nil
        let waiting = promises
        promises = []
        gathered = ByteBuffer()
        for promise in waiting { promise.fail(error) }
    }

    /// Ends a handshake that the library would have gone on with.
    private func refuse(_ error: TLSHandshakeError, _ context: ChannelHandlerContext) {
        guard state == .handshaking else { return }
        fail(error, context)
        context.close(promise: nil)
    }

    private func fail(_ error: TLSHandshakeError, _ context: ChannelHandlerContext) {
        state = .failed
        patience?.cancel()
        context.fireErrorCaught(error)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent, state == .handshaking {
            if let certificate = tls.peerCertificate, let reason = objection(to: certificate) {
                let subject = CertificateSummary(certificate).subject
                return refuse(TLSHandshakeError(reason, detail: subject), context)
            }
            // The library is content with the address that the name led to.
            if let host, let certificate = tls.peerCertificate.map(CertificateSummary.init),
                !certificate.isFor(host: host)
            {
                return refuse(TLSHandshakeError(wrongHost: certificate), context)
            }
            patience?.cancel()
            state = .open
            turn?.isOver = true
            turn = nil
            context.fireUserInboundEventTriggered(TLSEstablished(certificate: peerCertificate))
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// What speaks against a certificate that the library accepts.
    ///
    /// A client may go on with a session that it had before. For days the library then takes its
    /// certificate as it was, without a look at the time.
    private func objection(to certificate: NIOSSLCertificate) -> TLSHandshakeError.Reason? {
        if certificate.notValidAfter < now() { return .certificateExpired }
        if certificate.hasShortKey { return .certificateWeak }
        let isRevoked =
            !revoked.isEmpty && revoked.contains(SerialNumber.text(certificate.serialNumber))
        return isRevoked ? .certificateRevoked : nil
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Most close without a last word. Where a message ends, its protocol says.
        let isUsual =
            error is NIOSSLCloseTimedOutError || error as? NIOSSLError == .uncleanShutdown
        guard state != .failed, !(state == .open && isUsual) else { return }
        // A client with TLS 1.3 learns only afterwards that its certificate was refused.
        let isOfTLS = error is NIOSSLError || error is BoringSSLError
        guard state == .handshaking || isOfTLS && !hasRead else {
            return context.fireErrorCaught(error)
        }
        if let objection = check?.objection { return fail(objection, context) }
        let certificate = tls.peerCertificate.map(CertificateSummary.init)
        fail(TLSHandshakeError(error, certificate: certificate, now: now()), context)
    }
}

// MARK: Bytes

extension TLSStreamHandler {
    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state == .open else { return }
        hasRead = true
        let bytes = unwrapInboundIn(data)
        var copy = context.channel.allocator.buffer(capacity: bytes.readableBytes)
        copy.writeImmutableBuffer(bytes)
        context.fireChannelRead(wrapInboundOut(copy))
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        var bytes = unwrapOutboundIn(data)
        if bytes.readableBytes <= Self.shortMax {
            if gathered.readableBytes + bytes.readableBytes > Self.recordMax { handOn(context) }
            gathered.writeBuffer(&bytes)
            if let promise { promises.append(promise) }
            return
        }
        handOn(context)
        while bytes.readableBytes > Self.partMax, let part = bytes.readSlice(length: Self.partMax) {
            context.writeAndFlush(wrapOutboundOut(part), promise: nil)
        }
        context.write(wrapOutboundOut(bytes), promise: promise)
    }

    func flush(context: ChannelHandlerContext) {
        handOn(context)
        context.flush()
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        handOn(context)
        context.close(mode: mode, promise: promise)
    }

    /// Hands on the short writes as one.
    private func handOn(_ context: ChannelHandlerContext) {
        guard gathered.readableBytes > 0 || !promises.isEmpty else { return }
        let waiting = promises
        promises = []
        var all: EventLoopPromise<Void>?
        if let first = waiting.first {
            for other in waiting.dropFirst() { first.futureResult.cascade(to: other) }
            all = first
        }
        context.write(wrapOutboundOut(gathered), promise: all)
        // What was handed on is encrypted at the flush, and until then needs its bytes.
        gathered = ByteBuffer()
    }
}

/// The event that a connection speaks TLS from now on.
public struct TLSEstablished: Sendable {
    /// The certificate that the other side has shown; nil without one.
    public let certificate: CertificateSummary?
}

extension Channel {
    /// The certificate that the other side of a TLS connection has shown; nil without one, without
    /// TLS, and before the handshake is done.
    ///
    /// - Thread: the connection's event loop.
    public func peerCertificate() -> CertificateSummary? {
        try? pipeline.syncOperations.handler(type: TLSStreamHandler.self).peerCertificate
    }
}
