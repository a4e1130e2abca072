public import InterBrokerProtocol
public import Model
import NIOCore

/// Sends one request on a new connection and returns the answer.
///
/// Connect, send, receive, close: nothing is kept for a later call, and nothing is tried twice.
///
/// - Parameter requestID: the id of a request that is sent again; nil draws a new one.
/// - Throws: `refused` if the peer refused the request; other errors if there is no answer.
public func sendRequest<Request: InterBrokerRequest>(
    _ request: Request,
    to target: InterBrokerTarget,
    from caller: InterBrokerCaller,
    requestID: RequestID? = nil,
    options: CallOptions = CallOptions()
) async throws(InterBrokerError) -> Request.Response {
    let results = await sendRequests(
        [request],
        to: target,
        from: caller,
        requestIDs: requestID.map { [$0] },
        options: options
    )
    guard let result = results.first else {
        preconditionFailure("one request gave \(results.count) results")
    }
    return try result.get()
}

/// Sends several requests of one type on one connection; they are answered in order.
///
/// Returns one result per request, in the same order. If the connection fails, all requests without
/// an answer fail. A refused request does not affect the others.
///
/// - Parameter requestIDs: the ids of requests that are sent again; nil draws new ones.
public func sendRequests<Request: InterBrokerRequest>(
    _ requests: [Request],
    to target: InterBrokerTarget,
    from caller: InterBrokerCaller,
    requestIDs: [RequestID]? = nil,
    options: CallOptions = CallOptions()
) async -> [Result<Request.Response, InterBrokerError>] {
    precondition(
        requestIDs == nil || requestIDs?.count == requests.count,
        "\(requests.count) requests, \(requestIDs?.count ?? 0) ids"
    )
    guard !requests.isEmpty else { return [] }
    let clock = ContinuousClock()
    let start = clock.now
    for request in requests { logSending(request, to: target.address, options) }
    let ids = requestIDs ?? requests.map { _ in newRequestID() }
    var frames: [Result<ByteBuffer, InterBrokerError>] = []
    for (request, id) in zip(requests, ids) {
        frames.append(frame(request, caller.header(target: target.id, requestID: id)))
    }
    let results = await exchange(frames, Request.self, target, caller, options)
    let metrics = CallMetrics(factory: options.metrics, side: "client")
    for result in results {
        var label = "ok"
        if case .failure(let error) = result {
            label = error.result
            InterBrokerLogLines.callFailed(
                Request.type,
                to: target.address,
                error,
                options.logger
            )
        }
        metrics.record(Request.type, result: label, duration: clock.now - start)
    }
    return results
}

private func logSending(
    _ request: some InterBrokerRequest,
    to address: String,
    _ options: CallOptions
) {
    switch request {
    case let request as StartPartitionRaftGroupRequest:
        InterBrokerLogLines.sending(request, to: address, options.logger)
    case let request as StopPartitionRaftGroupRequest:
        InterBrokerLogLines.sending(request, to: address, options.logger)
    default: break
    }
}

func newRequestID() -> RequestID {
    var generator = SystemRandomNumberGenerator()
    return RequestID(using: &generator)
}

func frame<Request: InterBrokerRequest>(
    _ request: Request,
    _ header: RequestHeader
) -> Result<ByteBuffer, InterBrokerError> {
    if let refusal = request.validate() { return .failure(.badRequest(refusal.description)) }
    do {
        let body = try InterBrokerJSON.encode(RequestEnvelope(header: header, body: request))
        var buffer = ByteBuffer()
        buffer.reserveCapacity(body.readableBytes + InterBrokerLimits.requestHeaderBytes)
        try RequestFrame(type: Request.type, body: body).write(to: &buffer)
        return .success(buffer)
    } catch {
        return .failure(.badRequest("\(error)"))
    }
}

/// Opens a connection that closes at the call's deadline.
///
/// The time counts from the caller's turn: a wait on this side does not show that a peer is silent.
private func connectInTurn(
    to target: InterBrokerTarget,
    for type: InterBrokerRequestType,
    as caller: InterBrokerCaller,
    _ options: CallOptions
) async throws(InterBrokerError) -> BrokerConnection {
    func open() async throws(InterBrokerError) -> BrokerConnection {
        let deadline = NIODeadline.now() + TimeAmount(options.deadline)
        let connection = try await connect(to: target, for: type, as: caller.role, options)
        connection.expire(at: deadline)
        connection.limitResending(to: max(options.connectTimeout, .seconds(3)))
        return connection
    }
    guard options.tls != nil, let turns = caller.turns else { return try await open() }
    return try await turns.run(to: target, open)
}

/// Connects, sends all valid requests at once, and reads the answers in order.
private func exchange<Request: InterBrokerRequest>(
    _ frames: [Result<ByteBuffer, InterBrokerError>],
    _ type: Request.Type,
    _ target: InterBrokerTarget,
    _ caller: InterBrokerCaller,
    _ options: CallOptions
) async -> [Result<Request.Response, InterBrokerError>] {
    let address = target.address
    let connection: BrokerConnection
    let deadline = NIODeadline.now() + TimeAmount(options.deadline)
    let key = KeptConnections.Key(target: target, role: type.type.receiver(from: caller.role))
    if let kept = await options.connections?.take(key, until: deadline) {
        connection = kept
    } else {
        do {
            connection = try await connectInTurn(to: target, for: type.type, as: caller, options)
        } catch {
            return frames.map { _ in .failure(error) }
        }
    }
    InterBrokerLogLines.connected(to: address, for: type.type, options.logger)
    let results = await withTaskCancellationHandler {
        let answers = frames.map { frame in frame.map { connection.send($0) } }
        var results: [Result<Request.Response, InterBrokerError>] = []
        for answer in answers {
            switch answer {
            case .success(let future):
                results.append(await response(future, type, address, options))
            case .failure(let error): results.append(.failure(error))
            }
        }
        return results
    } onCancel: {
        connection.close()
    }
    let isWhole = results.allSatisfy { (try? $0.get()) != nil }
    if isWhole, !Task.isCancelled, let connections = options.connections {
        connections.keep(connection, key)
    } else {
        connection.close()
    }
    return results
}

func response<Request: InterBrokerRequest>(
    _ future: EventLoopFuture<ByteBuffer>,
    _ type: Request.Type,
    _ address: String,
    _ options: CallOptions
) async -> Result<Request.Response, InterBrokerError> {
    do {
        let bytes = try await future.get()
        switch try InterBrokerJSON.decode(Answer<Request.Response>.self, from: bytes) {
        case .success(let response): return .success(response)
        case .refused(let refusal) where refusal.isTLSRequired:
            // The request was not even read; the next one goes by TLS, if it is spoken here.
            options.tls?.isRequired(at: address)
            return .failure(.connectFailed(address: address, reason: refusal.description))
        case .refused(let refusal): return .failure(.refused(refusal))
        }
    } catch let error as InterBrokerError {
        return .failure(error)
    } catch {
        return .failure(.badAnswer(address: address, reason: "\(error)"))
    }
}
