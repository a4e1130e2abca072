import Glibc
import InterBrokerProtocol
import NIOCore
import TLS

/// Matches answers to requests: they arrive in the order in which the requests were sent.
///
/// With TLS it first sees to it that the right daemon has been reached.
///
/// - Thread: the connection's event loop.
/// - Invariant: when `failure` is set, no request waits for an answer.
final class AnswerHandler: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let address: String
    /// Who has to prove itself by its certificate; nil without TLS.
    private let server: ExpectedPeer?
    private var isProven: Bool
    private var proof: EventLoopPromise<Void>?
    private var proofEnd = NIODeadline.distantFuture
    private var hasAnswered = false
    /// Whether this side closes the connection.
    private var isClosing = false
    private var decoder = ResponseFrameDecoder()
    private var waiting = CircularBuffer<EventLoopPromise<ByteBuffer>>()
    private var failure: InterBrokerError?
    private var deadline: Scheduled<Void>?
    /// Told when the connection ends while it waits for another call.
    private var ended: (() -> Void)?

    init(address: String, server: ExpectedPeer? = nil) {
        self.address = address
        self.server = server
        self.isProven = server == nil
    }

    /// Succeeds once the server has proved who it is; without TLS at once.
    ///
    /// It has to be asked before the connection is open: a handshake may fail, and this handler be
    /// gone with the reason, before the caller hears of the connection.
    ///
    /// - Parameter end: when it is too late for that, and the connection closes.
    func proven(until end: NIODeadline, on loop: any EventLoop) -> EventLoopFuture<Void> {
        if isProven { return loop.makeSucceededVoidFuture() }
        let promise = loop.makePromise(of: Void.self)
        (proof, proofEnd) = (promise, end)
        return promise.futureResult
    }

    func channelActive(context: ChannelHandlerContext) {
        if proof != nil {
            let error = InterBrokerError.connectFailed(
                address: address,
                reason: "no TLS handshake in time"
            )
            expire(at: proofEnd, error, channel: context.channel)
        }
        context.fireChannelActive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let server, !isProven, failure == nil, let tls = event as? TLSEstablished {
            if let complaint = server.complaint(of: tls.certificate) {
                server.tls.failed(at: address)
                fail(.connectFailed(address: address, reason: complaint))
                context.close(promise: nil)
            } else {
                isProven = true
                deadline?.cancel()
                deadline = nil
                proof?.succeed()
                proof = nil
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Sends a request; the promise gets its answer's JSON.
    func send(
        _ frame: ByteBuffer,
        _ promise: EventLoopPromise<ByteBuffer>,
        channel: any Channel
    ) {
        if let failure { return promise.fail(failure) }
        waiting.append(promise)
        channel.writeAndFlush(frame, promise: nil)
    }

    /// Closes the connection at this time; requests without an answer fail.
    func expire(at time: NIODeadline, channel: any Channel) {
        expire(at: time, .deadlineExceeded(address: address), channel: channel)
    }

    /// Lets the connection wait for another call; false if nothing more can be sent on it.
    func rest(
        until end: NIODeadline,
        channel: any Channel,
        ended: @escaping () -> Void
    ) -> Bool {
        guard failure == nil, waiting.isEmpty, channel.isActive else { return false }
        self.ended = ended
        expire(at: end, .connectionClosed(address: address), channel: channel)
        return true
    }

    /// Begins another call, which ends at the given time; false if the connection has ended.
    func resume(until end: NIODeadline, channel: any Channel) -> Bool {
        guard failure == nil, channel.isActive else { return false }
        ended = nil
        expire(at: end, channel: channel)
        return true
    }

    private func expire(
        at time: NIODeadline,
        _ error: InterBrokerError,
        channel: any Channel
    ) {
        deadline?.cancel()
        deadline = channel.eventLoop.assumeIsolated().scheduleTask(deadline: time) {
            self.fail(error)
            channel.close(promise: nil)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard failure == nil else { return }
        decoder.append(unwrapInboundIn(data))
        do {
            while let answer = try decoder.next() {
                guard let promise = waiting.popFirst() else {
                    throw UnexpectedAnswer()
                }
                if !hasAnswered { server?.tls.answered(at: address) }
                hasAnswered = true
                promise.succeed(answer)
            }
        } catch {
            fail(.badAnswer(address: address, reason: "\(error)"))
            context.close(promise: nil)
        }
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        isClosing = true
        context.close(mode: mode, promise: promise)
    }

    func channelInactive(context: ChannelHandlerContext) {
        noteEnd(nil)
        if isProven {
            fail(.connectionClosed(address: address))
        } else {
            let reason = "the connection ended within the TLS handshake"
            fail(.connectFailed(address: address, reason: reason))
        }
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if isProven, (error as? IOError)?.errnoCode == ETIMEDOUT {
            // The peer is silent, which says nothing about its TLS.
            fail(.deadlineExceeded(address: address))
            return context.close(promise: nil)
        }
        let handshake = error as? TLSHandshakeError
        noteEnd(handshake)
        if !isProven {
            fail(.connectFailed(address: address, reason: "TLS handshake failed: \(error)"))
        } else if let handshake {
            // A server judges the caller's certificate when the caller is ready to send.
            fail(.badAnswer(address: address, reason: "TLS handshake failed: \(handshake)"))
        } else {
            fail(.connectionClosed(address: address))
        }
        context.close(promise: nil)
    }

    /// Notes that there may be no TLS with this address, if there was no answer by it.
    private func noteEnd(_ error: TLSHandshakeError?) {
        guard let server, failure == nil, !hasAnswered, !isClosing else { return }
        switch error?.reason {
        case nil, .closed, .timeout: server.tls.ended(at: address)
        default: server.tls.failed(at: address)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        fail(.connectionClosed(address: address))
    }

    private func fail(_ error: InterBrokerError) {
        deadline?.cancel()
        guard failure == nil else { return }
        failure = error
        proof?.fail(error)
        proof = nil
        ended?()
        ended = nil
        while let promise = waiting.popFirst() { promise.fail(error) }
    }
}

private struct UnexpectedAnswer: Error, CustomStringConvertible {
    var description: String { "an answer that nobody asked for" }
}
