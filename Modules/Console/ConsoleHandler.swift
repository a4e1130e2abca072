import NIOCore
import NIOHTTP1
import TLS
import Telemetry

/// Answers the requests of one connection.
///
/// - Invariant: an answer is written only after the request has arrived whole, or when it breaks a
///   bound; in that case the connection is closed after the answer.
final class ConsoleHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let metrics: MetricsRegistry
    private let metricsAnswers: MetricsAnswers
    private let limits: ConsoleServer.Limits
    private let connections: ConsoleConnections
    private let health: @Sendable () -> HealthReport
    private let routes: (any ConsoleRoutes)?
    private var head: HTTPRequestHead?
    private var body: [UInt8] = []
    /// How many answers of `routes` the socket has not taken yet.
    private var unsentCount = 0
    private var isClosing = false
    /// How many requests were answered since the socket was read last.
    private var answerCount = 0
    /// Whether `routes` owes an answer; the socket is not read meanwhile.
    private var awaitsRoutes = false
    /// Thousands that come together would keep the event loop from everybody else.
    private static let answersPerReadMax = 4
    /// About what the head of an answer takes in memory.
    private static let headBytes = 2048
    /// The paths that the listener answers by itself.
    private static let ownPaths = ["/metrics", "/health"]
    private var deadline: Scheduled<Void>?

    init(
        metrics: MetricsRegistry,
        metricsAnswers: MetricsAnswers,
        limits: ConsoleServer.Limits,
        connections: ConsoleConnections,
        routes: (any ConsoleRoutes)?,
        health: @escaping @Sendable () -> HealthReport
    ) {
        self.metrics = metrics
        self.metricsAnswers = metricsAnswers
        self.limits = limits
        self.connections = connections
        self.routes = routes
        self.health = health
    }

    func handlerAdded(context: ChannelHandlerContext) { setDeadline(context) }

    func handlerRemoved(context: ChannelHandlerContext) { deadline?.cancel() }

    private func setDeadline(_ context: ChannelHandlerContext) {
        deadline?.cancel()
        let channel = context.channel
        deadline = context.eventLoop.scheduleTask(in: limits.requestTimeout) {
            channel.close(promise: nil)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isClosing else { return }
        switch unwrapInboundIn(data) {
        case .head(let head):
            self.head = head
            let length = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
            if length > bodyBytesMax { refuseBody(context) }
        case .body(let part):
            guard body.count + part.readableBytes <= bodyBytesMax else {
                return refuseBody(context)
            }
            body += part.readableBytesView
        case .end:
            guard let head else { return }
            let body = body
            (self.head, self.body) = (nil, [])
            // Answers that are not read must not pile up.
            guard answerCount < Self.answersPerReadMax, context.channel.isWritable else {
                let text = "too many requests at once\n"
                return refuse(context, ConsoleResponse(status: 429, text: text))
            }
            answerCount += 1
            connections.answered(context.channel)
            // A client that reads nothing does not get more time by asking again.
            if unsentCount == 0 { setDeadline(context) }
            if let routes, !Self.ownPaths.contains(head.path) {
                ask(routes, head, body, context)
            } else {
                write(answer(head, on: context.eventLoop), to: head, context)
            }
        }
    }

    private var bodyBytesMax: Int {
        let isRouted = routes != nil && head.map { !Self.ownPaths.contains($0.path) } == true
        return isRouted ? limits.routedBodyBytesMax : limits.bodyBytesMax
    }

    /// Hands a request over; NIO holds the next one back until this one is answered.
    private func ask(
        _ routes: any ConsoleRoutes,
        _ head: HTTPRequestHead,
        _ body: [UInt8],
        _ context: ChannelHandlerContext
    ) {
        let request = ConsoleRequest(
            method: head.method.rawValue,
            target: head.uri,
            headers: Dictionary(head.headers.map { ($0.name.lowercased(), $0.value) }) {
                "\($0),\($1)"
            },
            body: body,
            peer: context.channel.remoteAddress
        )
        let loop = context.eventLoop
        let bound = NIOLoopBound((self, context), eventLoop: loop)
        awaitsRoutes = true
        routes.answer(request) { response in
            loop.execute { bound.value.0.send(response, to: head, bound.value.1) }
        }
    }

    /// Writes an answer of `routes`, unless too much waits for slow readers already.
    private func send(
        _ response: ConsoleResponse,
        to head: HTTPRequestHead,
        _ context: ChannelHandlerContext
    ) {
        guard !isClosing, context.channel.isActive else { return }
        let bytes = response.body.readableBytes + Self.headBytes
        // Downloads that one visitor does not read must not take the page from all others.
        let isShort = unsentCount == 0 && bytes <= limits.shortAnswerBytesMax
        let reserve = isShort ? limits.connectionsMax * limits.shortAnswerBytesMax : 0
        guard connections.holdUnsent(bytes, limit: limits.unsentBytesMax + reserve) else {
            let text = "too many answers wait for their readers\n"
            return refuse(context, ConsoleResponse(status: 503, text: text))
        }
        unsentCount += 1
        let sent = context.eventLoop.makePromise(of: Void.self)
        sent.futureResult.assumeIsolated().whenComplete { [self] _ in
            unsentCount -= 1
            connections.releaseUnsent(bytes)
        }
        awaitsRoutes = false
        // Within this call NIO delivers the next request, if it has held one back.
        write(response, to: head, context, sent: sent)
        if !awaitsRoutes { answerCount = 0 }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        // NIO also calls this after each request that it has held back.
        if !awaitsRoutes { answerCount = 0 }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard !isClosing else { return }
        if let error = error as? TLSHandshakeError {
            let labels: KeyValuePairs = ["listener": "http", "reason": error.reason.rawValue]
            metrics.counter(.tlsHandshakeFailures, labels).add()
        }
        switch error as? HTTPParserError {
        case .headerOverflow:
            let text = "headers too large, or more than \(limits.linesMax) lines\n"
            refuse(context, ConsoleResponse(status: 431, text: text))
        case nil: context.close(promise: nil)
        default: refuse(context, ConsoleResponse(status: 400, text: "not HTTP\n"))
        }
    }

    private func refuseBody(_ context: ChannelHandlerContext) {
        refuse(context, ConsoleResponse(status: 413, text: "the body is too large\n"))
    }

    /// Answers and closes: what follows in the stream is not read.
    private func refuse(_ context: ChannelHandlerContext, _ answer: ConsoleResponse) {
        isClosing = true
        write(answer, to: nil, context)
    }

    private func answer(_ head: HTTPRequestHead, on loop: any EventLoop) -> ConsoleResponse {
        guard head.path == "/" || Self.ownPaths.contains(head.path) else {
            return ConsoleResponse(status: 404, text: "there are /metrics and /health\n")
        }
        guard head.method == .GET || head.method == .HEAD else {
            return ConsoleResponse(status: 405, text: "only GET\n")
        }
        switch head.path {
        case "/metrics": return metricsAnswers.answer(on: loop)
        case "/health":
            let report = health()
            let status = report.isHealthy ? 200 : 503
            return ConsoleResponse(status: status, type: "application/json", text: report.json)
        default:
            return ConsoleResponse(text: "martlet\n/metrics\n/health\n")
        }
    }

    /// Writes an answer; without a request head the connection closes after it.
    private func write(
        _ answer: ConsoleResponse,
        to head: HTTPRequestHead?,
        _ context: ChannelHandlerContext,
        sent: EventLoopPromise<Void>? = nil
    ) {
        let path = head?.path ?? ""
        metrics.counter(
            .httpRequests,
            ["path": Self.ownPaths.contains(path) ? path : "other", "status": "\(answer.status)"]
        ).add()
        let keepsAlive = head.map { $0.isKeepAlive && !$0.asksForOtherProtocol } ?? false
        var headers = HTTPHeaders(answer.headers.sorted { $0.key < $1.key }.map { ($0, $1) })
        headers.add(name: "content-length", value: "\(answer.body.readableBytes)")
        if !keepsAlive {
            headers.add(name: "connection", value: "close")
            isClosing = true
        }
        let response = HTTPResponseHead(
            version: head?.version ?? .http1_1,
            status: HTTPResponseStatus(statusCode: answer.status),
            headers: headers
        )
        context.write(wrapOutboundOut(.head(response)), promise: nil)
        if head?.method != .HEAD {
            context.write(wrapOutboundOut(.body(.byteBuffer(answer.body))), promise: nil)
        }
        let end = context.writeAndFlush(wrapOutboundOut(.end(nil)))
        end.cascade(to: sent)
        if !keepsAlive {
            let channel = context.channel
            end.whenComplete { _ in channel.close(promise: nil) }
        }
    }
}

extension HTTPRequestHead {
    fileprivate var path: String { String(uri.prefix { $0 != "?" }) }

    /// The decoder reads nothing behind such a request, so no further one would be answered.
    fileprivate var asksForOtherProtocol: Bool {
        method == .CONNECT || headers.contains(name: "upgrade")
    }
}
