import KafkaProtocol
import Model
import NIOCore

// Who the client is, and what the broker says to that.
extension BrokerConnection {
    /// Shows the broker who this client is, if it is to say so.
    func logIn(_ completion: @escaping (KafkaClientError?) -> Void) {
        guard let login = options.login else {
            return asksForLogin ? checkForLogin(completion) : completion(nil)
        }
        let mechanism = login.mechanism.rawValue
        guard version(of: .saslHandshake) ?? 0 >= 1 else {
            return completion(refusal("it knows no users"))
        }
        var request = SaslHandshakeRequest()
        request.mechanism = mechanism
        ask(.saslHandshake, request) { [self] (result: Result<SaslHandshakeResponse, _>) in
            do throws(KafkaClientError) {
                let answer = try result.get()
                switch KafkaClientError(code: answer.errorCode) {
                case nil: break
                case .refused(.unsupportedSaslMechanism, _):
                    let known = answer.mechanisms.joined(separator: ", ")
                    throw refusal("it takes \(known), not \(mechanism)")
                case .refused(.illegalSaslState, _): throw refusal("nobody logs in at this port")
                case let error?: throw error
                }
                let exchange: LoginExchange
                do { exchange = try LoginExchange(login) } catch { throw refusal("\(error)") }
                authenticate(exchange.first, exchange, completion)
            } catch {
                completion(error)
            }
        }
    }

    /// Finds out whether the broker wants a login: then it refuses a mechanism without a name, and
    /// says which it knows.
    private func checkForLogin(_ completion: @escaping (KafkaClientError?) -> Void) {
        guard version(of: .saslHandshake) ?? 0 >= 1 else { return completion(nil) }
        ask(.saslHandshake, SaslHandshakeRequest()) {
            [self] (result: Result<SaslHandshakeResponse, _>) in
            guard case .success(let answer) = result,
                answer.errorCode == KafkaError.unsupportedSaslMechanism.rawValue
            else { return completion(nil) }
            let known = answer.mechanisms.joined(separator: ", ")
            completion(refusal("it wants a user (\(known)), and this client has none"))
        }
    }

    /// Sends one message of the login, and what has to follow.
    private func authenticate(
        _ message: [UInt8],
        _ exchange: LoginExchange,
        _ completion: @escaping (KafkaClientError?) -> Void
    ) {
        var request = SaslAuthenticateRequest()
        request.authBytes = ByteBuffer(bytes: message)
        ask(.saslAuthenticate, request) { [self] (result: Result<SaslAuthenticateResponse, _>) in
            do throws(KafkaClientError) {
                let answer = try result.get()
                if answer.errorCode == KafkaError.saslAuthenticationFailed.rawValue {
                    throw refusal(exchange.refusal(answer.errorMessage))
                }
                if let error = KafkaClientError(
                    code: answer.errorCode,
                    message: answer.errorMessage
                ) {
                    throw error
                }
                var exchange = exchange
                let next: [UInt8]?
                do {
                    next = try exchange.next(after: Array(answer.authBytes.readableBytesView))
                } catch {
                    throw refusal("\(error)")
                }
                if let next { return authenticate(next, exchange, completion) }
                if answer.sessionLifetimeMs > 0 {
                    // Some time before the end, so that no request comes too late.
                    let lifetime = min(answer.sessionLifetimeMs, Self.sessionMillisecondsMax)
                    loginEnd = .now() + .milliseconds(lifetime / 10 * 8)
                }
                completion(nil)
            } catch {
                completion(error)
            }
        }
    }

    /// A year: a longer session would only overflow.
    private static let sessionMillisecondsMax: Int64 = 365 * 86_400_000

    private func ask<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        _ completion: @escaping (Result<Response, KafkaClientError>) -> Void
    ) {
        let version = version(of: api) ?? 0
        // A broker that says nothing is no better than one that refuses connections.
        send(api, version: version, timeout: options.connectTimeout) { writer, version in
            request.write(to: &writer, version: version)
        } completion: { [self] result in
            completion(ClientCore.read(api, version, result, self))
        }
    }

    private func refusal(_ reason: String) -> KafkaClientError {
        .login(address: address.description, reason: reason)
    }
}
