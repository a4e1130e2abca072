import InterBrokerProtocol
import NIOCore
import TLS

/// Finds out by the first byte whether a peer speaks TLS, and adds the handlers for what it speaks.
///
/// No memory is taken for a handshake before it begins.
/// - Thread: the connection's event loop.
final class FirstByteHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The first byte of every TLS handshake; a request begins with 0, since its type is small.
    static let handshake: UInt8 = 0x16

    private let shared: ListenerShared
    private let peer: String
    private let tls: PeerTLS
    private var timer: Scheduled<Void>?
    private var isOver = false

    init(shared: ListenerShared, peer: String, tls: PeerTLS) {
        self.shared = shared
        self.peer = peer
        self.tls = tls
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel = context.channel
        shared.begins(channel)
        timer = context.eventLoop.scheduleTask(in: TimeAmount(shared.options.requestTimeout)) {
            channel.close(promise: nil)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { timer?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        guard !isOver, let first = bytes.getInteger(at: bytes.readerIndex, as: UInt8.self) else {
            return
        }
        isOver = true
        let isTLS = first == Self.handshake
        guard isTLS || tls.isOptional else { return refuse(context) }
        do {
            try isTLS ? expectHandshake(context) : expectRequests(context)
        } catch {
            shared.refusals.record(PeerRefusal(.certificate, "\(error)"), from: peer)
            return context.close(promise: nil)
        }
        context.fireChannelRead(wrapInboundOut(bytes))
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    private func expectHandshake(_ context: ChannelHandlerContext) throws {
        let handlers = context.pipeline.syncOperations
        try tls.identity.addServer(
            to: handlers,
            clients: .required,
            minimum: .tls13,
            queue: shared.handshakeQueue(for: context.channel)
        )
        try handlers.addHandler(HandshakeHandler(shared: shared, peer: peer, tls: tls))
    }

    private func expectRequests(_ context: ChannelHandlerContext) throws {
        shared.ends(context.channel)
        let host = context.remoteAddress?.ipAddress ?? peer
        if tls.warns(of: host) { InterBrokerLogLines.callsWithoutTLS(host, shared.logger) }
        try context.pipeline.syncOperations.addHandler(RequestHandler(shared: shared, peer: peer))
    }

    /// Says in the words that the peer understands that it has to speak TLS.
    private func refuse(_ context: ChannelHandlerContext) {
        let refusal = Refusal.tlsRequired
        shared.refusals.record(PeerRefusal(.certificate, refusal.description), from: peer)
        let outcome = RequestConfig.Outcome.refuse(refusal, "refused")
        var answer = ByteBuffer()
        if (try? writeResponseFrame(outcome.json, to: &answer)) != nil {
            context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
        }
        context.close(promise: nil)
    }
}

/// Waits until a peer has shown its certificate, and only then lets it ask something.
///
/// - Thread: the connection's event loop.
private final class HandshakeHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private let shared: ListenerShared
    private let peer: String
    private let tls: PeerTLS

    init(shared: ListenerShared, peer: String, tls: PeerTLS) {
        self.shared = shared
        self.peer = peer
        self.tls = tls
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard let established = event as? TLSEstablished else {
            return context.fireUserInboundEventTriggered(event)
        }
        shared.ends(context.channel)
        let names = PeerNames(tls.names, in: established.certificate)
        if SenderRole.allCases.contains(where: { names.complaint(role: $0, id: nil) == nil }) {
            shared.noteDaemon(at: context.remoteAddress)
        }
        let handlers = context.pipeline.syncOperations
        do {
            try handlers.addHandler(RequestHandler(shared: shared, peer: peer, names: names))
            handlers.removeHandler(context: context, promise: nil)
        } catch {
            context.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Whoever had to give way to newer ones has been counted.
        if shared.ends(context.channel) {
            let refusal = PeerRefusal(.certificate, "TLS handshake failed: \(error)")
            shared.refusals.record(refusal, from: peer)
        }
        context.close(promise: nil)
    }
}
