import KafkaProtocol
import Metadata
import Model
import NIOCore
import Security

/// SaslHandshake and SaslAuthenticate: how clients log in.
///
/// - Source: KIP-43 for bare messages, KIP-152, and KIP-368 for logging in again.
enum SaslHandlers {
    /// SaslHandshake: the client chooses how it logs in.
    static func handshake(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try SaslHandshakeRequest(reading: &reader, version: request.version)
        let connection = request.connection
        var response = SaslHandshakeResponse()
        response.mechanisms = connection.listener.mechanisms.map(\.rawValue)
        let chosen = SaslMechanism(rawValue: body.mechanism)
        if let login = connection.login {
            if request.version == 0, login.hasLoggedIn {
                // A client that logs in again needs version 1 (KIP-368).
                response.errorCode = KafkaError.unsupportedVersion.rawValue
            } else if let chosen, connection.listener.mechanisms.contains(chosen) {
                // Without metadata each password would be called wrong, and clients give up then.
                if chosen != .oauthBearer, broker.metadata.version == 0 {
                    return request.close(.noCluster)
                }
                login.step = .begun(chosen)
                login.isBare = request.version == 0
                login.mayHaveOldUsers = !broker.metadata.isConfirmed
            } else {
                response.errorCode = KafkaError.unsupportedSaslMechanism.rawValue
            }
        } else {
            response.errorCode = KafkaError.illegalSaslState.rawValue
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    /// SaslAuthenticate: one message of the login, and its answer.
    static func authenticate(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try SaslAuthenticateRequest(reading: &reader, version: request.version)
        let message = Array(body.authBytes.readableBytesView)
        guard let login = request.connection.login else { return answerOutOfTurn(request) }
        func attempt(_ mechanism: SaslMechanism) -> LoginAttempt {
            LoginAttempt(mechanism, broker, request, login)
        }
        switch login.step {
        case .waiting, .done: answerOutOfTurn(request)
        case .begun(.plain): attempt(.plain).checkPassword(message)
        case .begun(.oauthBearer): attempt(.oauthBearer).checkToken(message)
        case .begun(let mechanism): attempt(mechanism).challenge(message)
        case .challenged(let server, let mechanism, let user):
            attempt(mechanism).checkProof(message, server, of: user)
        case .refused(let reason):
            // Else the end of the connection would report it a second time.
            login.step = .waiting
            attempt(.oauthBearer).fail(reason, told: reason)
        }
    }

    private static func answerOutOfTurn(_ request: KafkaRequest) {
        var response = SaslAuthenticateResponse()
        response.errorCode = KafkaError.illegalSaslState.rawValue
        response.errorMessage = "SaslHandshake has to come before, at a listener with logins"
        request.answer { response.write(to: &$0, version: request.version) }
    }
}

/// One step of a login, until it is answered.
///
/// - Thread: the event loop of the connection.
private struct LoginAttempt {
    private let mechanism: SaslMechanism
    private let broker: Broker
    private let request: KafkaRequest
    private let login: ConnectionLogin

    /// How long the answer to a failed login is held back, as in Kafka: it slows down guessing.
    private static let failureDelay = TimeAmount.milliseconds(100)
    /// A token that ends later is asked for again after a year.
    private static let sessionSecondsMax = 365.0 * 86_400
    /// What clients are told whose name or password is wrong: not which of them.
    private static let wrong = "the user name or the password is wrong"

    init(
        _ mechanism: SaslMechanism,
        _ broker: Broker,
        _ request: KafkaRequest,
        _ login: ConnectionLogin
    ) {
        self.mechanism = mechanism
        self.broker = broker
        self.request = request
        self.login = login
    }

    // MARK: SCRAM

    func challenge(_ message: [UInt8]) {
        do throws(ScramError) {
            let first = try ScramClientFirst(message)
            let credential = broker.logins.users.credential(of: first.user, mechanism)
            let server = ScramServer(first, credential)
            login.step = .challenged(server, mechanism, user: first.user)
            answer(server.firstMessage)
        } catch {
            fail("\(error)", told: "\(error)")
        }
    }

    func checkProof(_ message: [UInt8], _ server: ScramServer, of user: String) {
        do throws(ScramError) {
            let answer = try server.finish(message)
            // The user may be gone since the first message, or have another password.
            let known = broker.logins.users.credential(of: user, mechanism)
            guard known == server.credential else { throw .wrongProof }
            succeed(user, isKnownHere: true, answer: answer)
        } catch {
            fail("\(error)", of: user, told: error == .wrongProof ? Self.wrong : "\(error)")
        }
    }

    // MARK: PLAIN

    func checkPassword(_ message: [UInt8]) {
        guard let plain = PlainLogin(message) else {
            let reason = "malformed PLAIN message"
            return fail(reason, told: reason)
        }
        let credential = broker.logins.users.credential(of: plain.user)
        check(
            { credential.accepts(plain.password) },
            then: { isRight in
                if isRight, broker.logins.users.credential(of: plain.user) == credential {
                    succeed(plain.user, isKnownHere: true, answer: [])
                } else {
                    fail("wrong password", of: plain.user, told: Self.wrong)
                }
            }
        )
    }

    // MARK: OAUTHBEARER

    func checkToken(_ message: [UInt8]) {
        guard let bearer = BearerLogin(message) else {
            let reason = "malformed OAUTHBEARER message"
            return fail(reason, told: reason)
        }
        guard let rules = broker.logins.tokenRules else {
            return fail("no tokens are believed here", told: "no tokens are believed here")
        }
        let now = Double(broker.unixMilliseconds) / 1_000
        check(
            { () -> Result<TokenRules.Holder, TokenError> in
                do throws(TokenError) {
                    return .success(try rules.judge(bearer.token, at: now))
                } catch {
                    return .failure(error)
                }
            },
            then: { take($0, at: now) }
        )
    }

    private func take(_ result: Result<TokenRules.Holder, TokenError>, at now: Double) {
        switch result {
        case .success(let holder):
            let seconds = min(max(0, holder.end - now), Self.sessionSecondsMax)
            let left = TimeAmount.milliseconds(Int64(seconds * 1_000))
            succeed(holder.principal.name, isKnownHere: false, lifetime: left, answer: [])
        case .failure(let error):
            // The client has to take note before it is told of the failure (RFC 7628).
            login.step = .refused(reason: "\(error)")
            answer(BearerLogin.refusal)
        }
    }

    /// Has something checked on the thread for logins; later requests wait for it.
    private func check<Result: Sendable>(
        _ body: @escaping @Sendable () -> Result,
        then take: @escaping (Result) -> Void
    ) {
        let request = request
        request.connection.holdBack(behind: request)
        let isTaken = broker.logins.checks.make(
            for: request.connection.peer,
            isWanted: { !request.connection.isClosed },
            check: body,
            then: { result in
                guard let result, !request.connection.isClosed else {
                    return request.answerNothing()
                }
                take(result)
            }
        )
        // Clients give up after a refusal, but ask again after a closed connection.
        if !isTaken { fail("too many logins at the same time", told: nil) }
    }

    // MARK: Answers

    private func answer(_ message: [UInt8], lifetime: Int64 = 0) {
        if login.isBare {
            var bytes = ByteBuffer(integer: Int32(clamping: message.count))
            bytes.writeBytes(message)
            return request.answer(KafkaResponse(head: bytes))
        }
        var response = SaslAuthenticateResponse()
        response.authBytes = ByteBuffer(bytes: message)
        response.sessionLifetimeMs = lifetime
        request.answer { response.write(to: &$0, version: request.version) }
    }

    /// - Parameters:
    ///   - isKnownHere: whether the user is one of the cluster's.
    ///   - lifetime: how long what has shown who the client is counts; nil for ever.
    private func succeed(
        _ user: String,
        isKnownHere: Bool,
        lifetime: TimeAmount? = nil,
        answer message: [UInt8]
    ) {
        let connection = request.connection
        let known = isKnownHere ? broker.logins.users.name(of: user) : nil
        let principal = Principal(known ?? user)
        if login.hasLoggedIn, connection.principal != principal {
            let reason = "the client was \(connection.principal.name) before"
            return fail(reason, of: user, told: "another user cannot take over a connection")
        }
        let longest = broker.options.loginLifetime
        let session = [lifetime, longest > .zero ? longest : nil].compactMap(\.self).min()
        login.succeed(user: isKnownHere ? user : nil, until: session.map { .now() + $0 })
        connection.principal = principal
        broker.clients.forgetStranger(connection)
        broker.metrics.login(mechanism, .ok)
        answer(message, lifetime: session.map { max(1, $0.nanoseconds / 1_000_000) } ?? 0)
    }

    /// Whether a password that seems wrong only closes the connection, without an answer.
    ///
    /// It may have been set while this broker was away. Clients give up after a refusal, but ask
    /// again after a closed connection. Martlet's own are told: the console counts wrong guesses.
    private var doubtsWrongPassword: Bool {
        login.mayHaveOldUsers && request.connection.softwareName != "martlet"
    }

    /// Answers after a while, and closes the connection.
    ///
    /// - Parameters:
    ///   - reason: for the journal.
    ///   - told: for the client; with nil it gets no answer.
    func fail(_ reason: String, of user: String? = nil, told: String?) {
        let request = request
        broker.metrics.login(mechanism, .error)
        let name = user.flatMap { User.refusal(ofName: $0) == nil ? $0 : nil }
        let failure = KafkaCloseReason.loginFailed(
            FailedLogin(mechanism: mechanism, user: name, reason: reason)
        )
        request.connection.holdBack(behind: request)
        // A bare message cannot carry an error.
        let isSilent = login.isBare || (told == Self.wrong && doubtsWrongPassword)
        let bound = NIOLoopBound((request, broker), eventLoop: broker.eventLoop)
        broker.eventLoop.scheduleTask(in: Self.failureDelay) {
            let (request, broker) = bound.value
            let hasLeft = request.connection.isClosed
            if let told, !isSilent {
                var response = SaslAuthenticateResponse()
                response.errorCode = KafkaError.saslAuthenticationFailed.rawValue
                response.errorMessage = "Authentication failed: \(told)"
                request.answer { response.write(to: &$0, version: request.version) }
                request.connection.close(failure)
            } else {
                request.close(failure)
            }
            // The failure is logged even if the client has not waited for the answer.
            if hasLeft { broker.tellClosed(request.connection.peer, failure) }
        }
    }
}
