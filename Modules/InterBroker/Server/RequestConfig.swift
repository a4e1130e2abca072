public import InterBrokerProtocol
public import Logging
import Model
public import NIOCore

/// The purpose of a type of request: a column of the request table.
public enum RequestKind: String, Sendable {
    /// Find controllers.
    case controller
    /// Read the cluster's metadata.
    case metadataRead
    /// Do something for another daemon.
    case interBroker
    /// Change the cluster's metadata, which only the controller leader does.
    case metadataWrite
}

/// What a handler knows about a request besides its body.
public struct RequestContext: Sendable {
    /// The common fields, which have passed the checks.
    public var header: RequestHeader
    /// Where the request came from, `address:port`.
    public var peer: String
    /// A logger that names the peer.
    public var logger: Logger
    /// Whether the request may come from the host of a peer address, `host:port`; nil if too many
    /// strangers ask at the moment.
    public var comesFrom: @Sendable (String) async -> Bool?

    /// Describes a request's origin.
    public init(
        header: RequestHeader,
        peer: String,
        logger: Logger,
        comesFrom: @escaping @Sendable (String) async -> Bool? = { _ in true }
    ) {
        self.header = header
        self.peer = peer
        self.logger = logger
        self.comesFrom = comesFrom
    }
}

/// Answers one type of request.
///
/// - Thread: any. Requests of one connection are handled one after the other, those of different
///   connections at the same time. The task is cancelled when the connection ends.
public protocol InterBrokerRequestHandler<Request>: Sendable {
    /// The type of request.
    associatedtype Request: InterBrokerRequest

    /// Handles a request; throws the refusal.
    func handle(
        _ request: Request,
        _ context: RequestContext
    ) async throws(Refusal) -> Request.Response
}

/// Accepts connections that become Raft streams.
public protocol RaftStreamAcceptor: Sendable {
    /// Returns the answer before the stream begins; throws if the stream must not begin.
    func admit(
        _ hello: RaftStreamRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> RaftStreamResponse

    /// Takes the connection, which has no handlers but those of TLS.
    ///
    /// - Thread: the connection's event loop. No byte of the stream has been read yet.
    func accept(_ channel: any Channel, _ hello: RaftStreamRequest, from header: RequestHeader)
}

/// A row of a listener's request table.
public struct RequestConfig: Sendable {
    /// The type of request.
    public let type: InterBrokerRequestType
    /// Its name in logs.
    public let name: String
    /// Its purpose.
    public let kind: RequestKind

    let action: Action

    /// What happens to a request that has passed the checks.
    enum Action: Sendable {
        case answer(@Sendable (ByteBuffer, RequestContext) async -> Outcome)
        case stream(any RaftStreamAcceptor)
    }

    /// An answer as JSON, and its label in the metrics.
    struct Outcome: Sendable {
        var json: ByteBuffer
        var result: String
        /// Set if the request cannot be read; the connection is closed then.
        var refusal: PeerRefusal?
    }

    /// A row with a handler.
    public init<Handler: InterBrokerRequestHandler>(
        _ type: InterBrokerRequestType,
        _ kind: RequestKind,
        _ handler: Handler
    ) {
        self.init(type, kind) {
            (request: Handler.Request, context) async throws(Refusal) -> Handler.Request.Response in
            try await handler.handle(request, context)
        }
    }

    /// A row with a function that needs only the request.
    public init<Request: InterBrokerRequest>(
        _ type: InterBrokerRequestType,
        _ kind: RequestKind,
        _ answer: @escaping @Sendable (Request) async throws(Refusal) -> Request.Response
    ) {
        self.init(type, kind) {
            (request: Request, _) async throws(Refusal) -> Request.Response in
            try await answer(request)
        }
    }

    /// A row with a function.
    ///
    /// - Thread: as for `InterBrokerRequestHandler`.
    public init<Request: InterBrokerRequest>(
        _ type: InterBrokerRequestType,
        _ kind: RequestKind,
        _ answer:
            @escaping @Sendable (Request, RequestContext) async throws(Refusal) -> Request.Response
    ) {
        precondition(type == Request.type, "\(Request.self) is not \(type.name)")
        self.type = type
        self.name = type.name
        self.kind = kind
        self.action = .answer { json, context in
            // Whatever is committed for this request is noted as that user's.
            await Requester.$current.withValue(context.header.requester) {
                await Self.answer(json, context, answer)
            }
        }
    }

    /// The row of Raft streams.
    public init(raftStream acceptor: any RaftStreamAcceptor) {
        self.type = .raftStream
        self.name = type.name
        self.kind = .interBroker
        self.action = .stream(acceptor)
    }

    private static func answer<Request: InterBrokerRequest>(
        _ json: ByteBuffer,
        _ context: RequestContext,
        _ answer: (Request, RequestContext) async throws(Refusal) -> Request.Response
    ) async -> Outcome {
        let request: Request
        do {
            request = try InterBrokerJSON.decode(Request.self, from: json)
        } catch {
            return .bad(PeerRefusal(.badRequest, error.description))
        }
        if let refusal = request.validate() {
            return .encode(Answer<Request.Response>.refused(refusal), "refused")
        }
        do {
            let response = try await answer(request, context)
            return .encode(Answer.success(response), "ok")
        } catch {
            return .encode(Answer<Request.Response>.refused(error), "refused")
        }
    }
}

extension RequestConfig.Outcome {
    /// Encodes an answer; one that is too long for a frame becomes a refusal.
    static func encode(_ answer: Answer<some Any>, _ result: String) -> Self {
        do {
            let json = try InterBrokerJSON.encode(answer)
            if json.readableBytes <= InterBrokerLimits.frameBytesMax {
                return Self(json: json, result: result, refusal: nil)
            }
            return .refuse(Refusal("answer exceeds the frame limit"), "failed")
        } catch {
            return .refuse(Refusal("answer is not encodable"), "failed")
        }
    }

    /// The answer to bytes that cannot be read; the connection is closed after it.
    static func bad(_ refusal: PeerRefusal) -> Self {
        var outcome = refuse(Refusal(refusal.text), "bad_request")
        outcome.refusal = refusal
        return outcome
    }

    static func refuse(_ refusal: Refusal, _ result: String) -> Self {
        let json = try? InterBrokerJSON.encode(Answer<NoResponse>.refused(refusal))
        return Self(json: json ?? ByteBuffer(), result: result, refusal: nil)
    }
}

/// The response type of an answer that is always a refusal.
private struct NoResponse: Codable, Equatable, Sendable {}
