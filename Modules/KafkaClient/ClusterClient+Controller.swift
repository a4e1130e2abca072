import KafkaProtocol
import Model
import NIOCore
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
        let end = NIODeadline.now() + options.deadline
        var isDelayTold = false
        while true {
            // A try that has timed out does not count for `isRepeated`: after a long wait, a topic
            // that exists may well be somebody else's.
            let answer = try await askUntilAnswered(api, request, changes: changes, codes: codes)
            let isSilent = Set(codes(answer.response)) == [KafkaError.requestTimedOut.rawValue]
            guard options.waitsForControllers, isSilent, .now() + options.retryPause < end else {
                return answer
            }
            if !isDelayTold {
                let message = "the controllers did not answer"
                options.onDelay?(.refused(.requestTimedOut, message: message))
            }
            isDelayTold = true
            if changes { await noteUnanswered(api) }
            try? await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds))
            if Task.isCancelled { return answer }
        }
    }

    /// Remembers that a request may have been carried out before it is sent again.
    private func noteUnanswered(_ api: ApiKey) async {
        await onLoop { core, done in
            core.unanswered.insert(api)
            done(())
        }
    }

    /// Sends a request until a broker gives an answer, which may be that its time is over.
    private func askUntilAnswered<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        changes: Bool,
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
