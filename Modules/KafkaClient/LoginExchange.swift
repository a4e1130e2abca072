import Model
import Security

/// What a client sends to log in, one message after the other.
struct LoginExchange {
    private enum Stage {
        /// The server's first message comes next, or its last one.
        case proof(ScramClient)
        case signature(ScramClient)
        /// Nothing follows, unless the server says why it does not believe the token.
        case token
        case done
    }

    /// The first message.
    let first: [UInt8]
    private let user: String?
    private var stage: Stage
    /// What the server has said of a token that it does not believe.
    private var complaint: String?

    /// Begins; throws if there is no token.
    init(_ login: ClientLogin) throws {
        switch login {
        case .password(let user, let password, let mechanism):
            self.init(user: user, password: password, mechanism)
        case .changingPassword(let user, let read, let mechanism):
            self.init(user: user, password: read(), mechanism)
        case .token(let read):
            let token = try read()
            self.init(token: token)
        }
    }

    private init(user: String, password: String, _ mechanism: SaslMechanism) {
        self.user = user
        if mechanism == .plain {
            first = [0] + Array(user.utf8) + [0] + Array(password.utf8)
            stage = .done
        } else {
            let client = ScramClient(mechanism, user: user, password: password)
            first = client.firstMessage
            stage = .proof(client)
        }
    }

    private init(token: String) {
        first = Array("n,,\u{1}auth=Bearer \(token)\u{1}\u{1}".utf8)
        user = nil
        stage = .token
    }

    /// Takes the server's answer and gives the next message; nil once the client is logged in.
    ///
    /// SCRAM hashes the password some thousand times: the client's event loop waits for that, and
    /// no other.
    mutating func next(after message: [UInt8]) throws -> [UInt8]? {
        switch stage {
        case .proof(var client):
            let answer = try client.answer(message)
            stage = .signature(client)
            return answer
        case .signature(let client): try client.verify(message)
        case .token:
            if !message.isEmpty {
                complaint = String(decoding: message.prefix(256), as: UTF8.self)
                stage = .done
                return BearerLogin.acknowledgement
            }
        case .done: break
        }
        stage = .done
        return nil
    }

    /// Why the server does not let the client in, in our words.
    ///
    /// Kafka's say no more than that it was refused.
    func refusal(_ message: String?) -> String {
        if let user { return "the user \(user) or the password is wrong" }
        return "the token is not accepted: \(complaint ?? message ?? "no reason is given")"
    }
}
