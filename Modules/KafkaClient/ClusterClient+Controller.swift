import KafkaProtocol
import Model
import Synchronization

/// What the controller has answered to the last try of a request.
struct ControllerAnswer<Response: KafkaMessage> {
    var response: Response
    /// Whether the request was sent more than once, so that an earlier try may have had its effect.
    var isRepeated: Bool
}

extension ClusterClient {
    /// Asks the controller; tries again where all that is wrong is who the controller is.
    ///
    /// - Parameter changes: false if the request only asks.
    func atController<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        changes: Bool = true,
        codes: @escaping @Sendable (Response) -> [Int16]
    ) async throws(KafkaClientError) -> Response {
        try await askController(api, request, changes: changes, codes: codes).response
    }

    /// Like `atController`, for requests that fail when they are carried out a second time.
    func askController<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        changes: Bool = true,
        codes: @escaping @Sendable (Response) -> [Int16]
    ) async throws(KafkaClientError) -> ControllerAnswer<Response> {
        _ = try? await once { core, done in core.describe([], done) }
        let tries = Mutex(0)
        let response: Response
        do {
            response = try await retrying { core, done in
                core.controllerConnection { result in
                    switch result {
                    case .failure(let error): done(.failure(error))
                    case .success(let connection):
                        tries.withLock { $0 += 1 }
                        core.call(api, request, over: connection) {
                            (result: Result<Response, KafkaClientError>) in
                            done(
                                result.flatMap { response in
                                    let wrong = KafkaError.notController.rawValue
                                    guard codes(response).contains(wrong) else {
                                        return .success(response)
                                    }
                                    // The next leader may commit what this one had begun.
                                    core.unanswered.insert(api)
                                    return .failure(.refused(.notController, message: nil))
                                }
                            )
                        }
                    }
                }
            }
        } catch {
            // A try that was sent may still be carried out.
            if changes, error != .unsupported(api), tries.withLock({ $0 }) > 0 {
                await noteChange(codes: [KafkaError.requestTimedOut.rawValue])
            }
            throw error
        }
        if changes { await noteChange(codes: codes(response)) }
        return ControllerAnswer(response: response, isRepeated: tries.withLock { $0 } > 1)
    }
}
