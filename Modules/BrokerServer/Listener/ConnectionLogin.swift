import KafkaProtocol
import Model
import NIOCore
import Security

/// How far the client of one connection has come with its login; only where the listener wants one.
///
/// - Thread: the event loop of the connection.
/// - Invariant: no request is dispatched that `refusal(of:at:)` does not let through.
final class ConnectionLogin {
    /// What is expected of the client.
    enum Step {
        /// It has to choose how it logs in.
        case waiting
        /// It has chosen, and has to begin.
        case begun(SaslMechanism)
        /// It has to show that it knows its password.
        case challenged(ScramServer, SaslMechanism, user: String)
        /// It has heard that its token is not believed, and has to take note.
        case refused(reason: String)
        /// It has logged in, and may do so again.
        case done
    }

    var step = Step.waiting
    /// Whether the messages of this login have only a size before them, and no header.
    ///
    /// A client asks for that with version 0 of SaslHandshake.
    var isBare = false
    /// Whether the broker had not yet heard a controller when this login began.
    var mayHaveOldUsers = false
    /// Whether the client has logged in before; it may be doing so again.
    private(set) var hasLoggedIn = false
    /// When its session ends; nil for never.
    private(set) var sessionEnd: NIODeadline?
    /// The user whose password it knew; nil if something else has shown who it is.
    private(set) var user: String?
    /// Until then it has to log in for the first time.
    private let deadline: NIODeadline

    /// The time for a login, from the connection on; TLS included.
    static let timeMax = TimeAmount.seconds(10)
    /// For so long a request counts that has arrived before the end of its session.
    static let queueTimeMax = TimeAmount.seconds(30)

    init(connectedAt now: NIODeadline = .now()) { deadline = now + Self.timeMax }

    /// The largest request before the login, whatever its API.
    static func requestBytesMax(_ key: Int16) -> Int { KafkaFrameSplitter.smallBytesMax }

    /// The next request of a client that has not logged in yet, or nil until more bytes arrive.
    ///
    /// A bare message becomes a SaslAuthenticate request, so that the same limits hold for it.
    func nextRequest(
        from splitter: inout KafkaFrameSplitter
    ) throws(KafkaFrameError) -> ByteBuffer? {
        let frame = try splitter.next(hasHeader: !isBare, requestBytesMax: Self.requestBytesMax)
        guard isBare, let frame else { return frame }
        var writer = KafkaWriter()
        let key = ApiKey.saslAuthenticate.rawValue
        RequestHeader(apiKey: key, apiVersion: 0, correlationID: 0, clientID: "").write(to: &writer)
        var request = SaslAuthenticateRequest()
        request.authBytes = frame
        request.write(to: &writer, version: 0)
        return writer.buffer
    }

    /// Why a request is not answered now; nil if it is.
    func refusal(of api: ApiKey, at now: NIODeadline) -> KafkaCloseReason? {
        switch step {
        case .waiting:
            return api == .apiVersions || api == .saslHandshake ? nil : .notLoggedIn(api)
        case .begun, .challenged, .refused:
            return api == .saslAuthenticate ? nil : .notLoggedIn(api)
        case .done:
            guard let sessionEnd, sessionEnd <= now, api != .saslHandshake else { return nil }
            return .loginExpired
        }
    }

    /// The same for a request that may have waited behind others.
    ///
    /// Its arrival counts, but not for long: else a client could send ahead what it wants to do
    /// after its session.
    func refusal(of api: ApiKey, from arrival: NIODeadline, at now: NIODeadline)
        -> KafkaCloseReason?
    {
        refusal(of: api, at: now < arrival + Self.queueTimeMax ? arrival : now)
    }

    /// Whether the client has taken too long.
    func isLate(at now: NIODeadline) -> Bool { !hasLoggedIn && deadline <= now }

    /// The client is who it says.
    func succeed(user: String?, until end: NIODeadline?) {
        step = .done
        hasLoggedIn = true
        sessionEnd = end
        self.user = user
    }
}

extension KafkaConnection {
    /// No fetch waits beyond this time: its client may not read what comes later.
    var sessionEnd: NIODeadline { login?.sessionEnd ?? .distantFuture }
}

/// A login that has failed, for the journal.
struct FailedLogin: Error, Equatable, CustomStringConvertible {
    var mechanism: SaslMechanism
    /// The name that the client gave, if it can be one.
    var user: String?
    var reason: String

    var description: String {
        let name = user.map { " as \($0)" } ?? ""
        return "login\(name) with \(mechanism.rawValue) failed: \(reason)"
    }
}
