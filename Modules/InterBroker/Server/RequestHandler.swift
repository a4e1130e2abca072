import InterBrokerProtocol
import NIOCore

/// A connection of a listener: reads requests and answers them one after the other.
///
/// - Thread: the connection's event loop. Checks and handlers run in a task of the connection.
/// - Invariant: at most one task runs, and answers are sent in the order of the requests. After
///   `close` nothing is read, queued or answered any more. The bytes of a request are counted until
///   its task has ended, even if the connection ends before.
final class RequestHandler: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let shared: ListenerShared
    private let peer: String
    /// The names in the peer's certificate; nil without TLS.
    private let names: PeerNames?
    private var decoder: RequestFrameDecoder
    private var waiting = CircularBuffer<RequestFrame>()
    private var running: Task<Void, Never>?
    private var timer: Scheduled<Void>?
    private var isTimingHalfRequest = false
    private var isReadWithheld = false
    private var isClosing = false
    private var countedBytes = 0
    private var context: ChannelHandlerContext?

    init(shared: ListenerShared, peer: String, names: PeerNames? = nil) {
        self.shared = shared
        self.peer = peer
        self.names = names
        self.decoder = RequestFrameDecoder(limit: shared.options.frameBytesMax)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        updateTimer()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        tearDown()
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        if !isClosing, decoder.pendingBytes > 0 {
            refuse(.halfRequest, "connection ended within a request")
        }
        tearDown()
        context.fireChannelInactive()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        startNext()
        updateTimer()
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        close()
    }

    func read(context: ChannelHandlerContext) {
        if waiting.count >= shared.options.waitingRequestsMax {
            isReadWithheld = true
        } else {
            context.read()
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isClosing else { return }
        decoder.append(unwrapInboundIn(data))
        takeRequests()
    }

    /// Cuts the next requests from what has arrived, and goes on with the first one.
    ///
    /// One read may bring thousands; those beyond the limit stay in the decoder.
    private func takeRequests() {
        do {
            while waiting.count <= shared.options.waitingRequestsMax, let frame = try decoder.next()
            {
                waiting.append(frame)
            }
        } catch {
            let refusal = Self.refusal(of: error)
            shared.refusals.record(refusal, from: peer)
            // Earlier requests in the queue are not answered: the peer does not speak this
            // protocol.
            waiting.removeAll()
            write(.refuse(Refusal(refusal.text), "bad_request"))
            return close()
        }
        guard count() else {
            refuse(.memory, "requests hold too much memory")
            return close()
        }
        startNext()
        updateTimer()
    }

    private static func refusal(of error: FrameError) -> PeerRefusal {
        if case .unknownType(let type) = error, type >> 24 == Int32(FirstByteHandler.handshake) {
            return PeerRefusal(.certificate, "a TLS handshake, but peer_tls.mode is off here")
        }
        return PeerRefusal(.badFrame, error.description)
    }

    /// Handles the next request, unless one is being handled or the peer does not read its answers.
    private func startNext() {
        guard running == nil, !isClosing, context?.channel.isWritable == true,
            let frame = waiting.popFirst()
        else { return }
        if isReadWithheld, waiting.count < shared.options.waitingRequestsMax {
            isReadWithheld = false
            context?.read()
        }
        guard let eventLoop = context?.eventLoop else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let shared = shared
        let peer = peer
        let names = names
        InterBrokerLogLines.handling(frame.type, from: peer, shared.logger)
        // From now on the task counts the bytes of the request.
        let bytes = frame.body.readableBytes
        countedBytes -= bytes
        running = Task {
            let reply = await Reply(to: frame, from: peer, names, shared)
            _ = shared.countBuffered(-bytes)
            eventLoop.execute { bound.value.finish(reply) }
        }
    }

    private func finish(_ reply: Reply) {
        running = nil
        // Counted even if the peer has closed the connection.
        if let refusal = reply.refusal { shared.refusals.record(refusal, from: peer) }
        guard !isClosing, context != nil else { return }
        _ = count()
        switch reply.next {
        case .close:
            write(reply.outcome)
            close()
        case .continue:
            write(reply.outcome)
            if !isClosing { takeRequests() }
        case .stream(let acceptor, let hello, let header):
            guard waiting.isEmpty, decoder.pendingBytes == 0 else {
                refuse(.badFrame, "bytes behind a RaftStream request")
                return close()
            }
            if let channel = context?.channel { shared.endsCalls(channel) }
            write(reply.outcome)
            handOver(to: acceptor, hello, header)
        }
    }

    private func handOver(
        to acceptor: any RaftStreamAcceptor,
        _ hello: RaftStreamRequest,
        _ header: RequestHeader
    ) {
        guard let channel = context?.channel else { return }
        tearDown()
        let bound = NIOLoopBound(self, eventLoop: channel.eventLoop)
        channel.pipeline.syncOperations.removeHandler(self).assumeIsolated().whenComplete { _ in
            // This handler may have held back a read, which would be lost when it is removed.
            if bound.value.isReadWithheld { channel.read() }
            acceptor.accept(channel, hello, from: header)
        }
    }

    private func write(_ outcome: RequestConfig.Outcome) {
        var buffer = ByteBuffer()
        do {
            try writeResponseFrame(outcome.json, to: &buffer)
            context?.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
        } catch {
            close()
        }
    }

    private func refuse(_ reason: PeerRefusal.Reason, _ text: String) {
        shared.refusals.record(PeerRefusal(reason, text), from: peer)
    }

    private func close() {
        tearDown()
        context?.close(promise: nil)
    }

    private func tearDown() {
        isClosing = true
        timer?.cancel()
        timer = nil
        running?.cancel()
        running = nil
        waiting.removeAll()
        _ = shared.countBuffered(-countedBytes)
        countedBytes = 0
    }

    /// Tells the listener how many bytes this connection holds; false if all together hold too
    /// many.
    private func count() -> Bool {
        let bytes = waiting.reduce(decoder.pendingBytes) { $0 + $1.body.readableBytes }
        defer { countedBytes = bytes }
        return shared.countBuffered(bytes - countedBytes, own: bytes)
    }
}

// MARK: Time limits

extension RequestHandler {
    /// Limits the time for the rest of a request, or the time until the next request.
    ///
    /// The time for a request begins with its first byte, and further bytes do not extend it.
    private func updateTimer() {
        // Requests that wait while none runs wait for the peer to read.
        let isBusy = running != nil
        let isHalf = decoder.pendingBytes > 0
        if isBusy || isClosing {
            timer?.cancel()
            timer = nil
        } else if timer == nil || isTimingHalfRequest != isHalf {
            timer?.cancel()
            isTimingHalfRequest = isHalf
            let options = shared.options
            schedule(isHalf ? options.requestTimeout : options.idleTimeout)
        }
    }

    private func schedule(_ time: Duration) {
        guard let eventLoop = context?.eventLoop else { return }
        timer = eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(time)) {
            self.expire()
        }
    }

    private func expire() {
        timer = nil
        if isTimingHalfRequest {
            refuse(.halfRequest, "half a request and no more of it in time")
        }
        close()
    }
}
