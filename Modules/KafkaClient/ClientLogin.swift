public import Model

/// Who a client is, and what shows it.
public enum ClientLogin: Sendable {
    /// A user with a password, by `SCRAM-SHA-512`, `SCRAM-SHA-256` or `PLAIN`.
    case password(user: String, password: String, mechanism: SaslMechanism)
    /// The same with a password that may change while the client runs.
    ///
    /// It is asked for at each login, on the client's event loop.
    case changingPassword(user: String, read: @Sendable () -> String, mechanism: SaslMechanism)
    /// Whoever a token names, by `OAUTHBEARER`.
    ///
    /// It is asked for at each login, on the client's event loop: tokens live for minutes.
    case token(@Sendable () throws -> String)

    /// How the client logs in.
    var mechanism: SaslMechanism {
        switch self {
        case .password(_, _, let mechanism): mechanism
        case .changingPassword(_, _, let mechanism): mechanism
        case .token: .oauthBearer
        }
    }
}
