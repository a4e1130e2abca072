import ClusterView
import Cryptography
import KafkaClient
import Model
import NIOCore
import Security
import Synchronization

/// Who is logged in, and their connections to the cluster.
///
/// - Invariant: a timer runs only while there are sessions.
actor Sessions {
    /// Who a visitor is.
    struct Visitor: Sendable {
        /// Names the session.
        fileprivate let key: [UInt8]
        fileprivate let login: ClientLogin?

        /// Nil if only the brokers know, since a token says it.
        var principal: Principal? {
            switch login {
            case nil: .anonymous
            case .password(let user, _, _): Principal(user)
            case .changingPassword(let user, _, _): Principal(user)
            case .token: nil
            }
        }

        fileprivate var linkOwner: ClusterLinks.Owner {
            principal.map { .user($0) } ?? .session(key)
        }
    }

    private struct Session {
        let visitor: Visitor
        /// For whom it counts when there are too many; this grants no right.
        var owner: String?
        /// What the cluster kept of the user's password at the login.
        var stored: [ScramCredential] = []
        let start = ContinuousClock.now
        var lastUse = ContinuousClock.now
    }

    /// The most sessions; a further one takes the place of one of the user who has the most.
    static let countMax = 32
    /// After so long without a request, the session ends and its password is forgotten.
    private static let idleTime = Duration.seconds(30 * 60)
    private static let lifetime = Duration.seconds(12 * 3_600)

    /// Where all work for visitors runs.
    let thread = PageThread()
    private let options: PageOptions
    /// By the digests of their tokens, so that the time of a search tells nothing of a token.
    private var sessions: [[UInt8]: Session] = [:]
    /// The owners of the sessions, for callers that cannot wait.
    private let users = Mutex<[[UInt8]: String]>([:])
    private var links = ClusterLinks()
    private var attempts = LoginAttempts()
    private var isSweeping = false

    init(_ options: PageOptions) { self.options = options }

    /// A text that nobody can guess.
    static func makeToken() -> String { Base64.url.encode([UInt8](randomCount: 32)) }

    private static func key(_ token: String) -> [UInt8] {
        DigestAlgorithm.sha256.digest(of: Array(token.utf8))
    }

    private var listener: PageOptions.Listener {
        get throws(PageFailure) {
            guard let listener = options.listener else {
                throw PageFailure(
                    503,
                    "all listeners of this broker want a client's certificate, which the console "
                        + "cannot show for you: add one with sasl to client_listeners"
                )
            }
            return listener
        }
    }

    /// For whom a request counts; this grants no right.
    nonisolated func holder(of request: PageRequest) -> RequestPlaces.Holder {
        if let key = request.token.map(Self.key), let user = users.withLock({ $0[key] }) {
            return .user(user)
        }
        return .address(LoginAttempts.key(request.address))
    }

    /// Who shows a token; where nobody logs in, all visitors are one.
    func visitor(_ token: String?) async throws -> Visitor {
        guard try !listener.mechanisms.isEmpty else { return Visitor(key: [], login: nil) }
        guard let token, let session = sessions[Self.key(token)] else {
            throw PageFailure(401, "log in first")
        }
        // A new password closes no connection to a broker, so the change is looked for here.
        guard try await stored(for: session.visitor.login) == session.stored else {
            end(session.visitor)
            throw PageFailure(401, "the password has changed, or the user is gone: log in again")
        }
        return session.visitor
    }

    private func stored(for login: ClientLogin?) async throws -> [ScramCredential] {
        guard case .password(let user, _, _) = login else { return [] }
        return try await options.credentials(user)
    }

    /// A visitor's connections.
    func link(of visitor: Visitor) throws -> ClusterLink {
        if visitor.login == nil, sessions[visitor.key] == nil { add(Session(visitor: visitor)) }
        guard let session = sessions[visitor.key] else { throw PageFailure(401, "log in first") }
        sessions[visitor.key]?.lastUse = .now
        let make = { try self.makeLink(visitor.login) }
        return try links.use(of: visitor.linkOwner, stored: session.stored, make: make)
    }

    private func makeLink(_ login: ClientLogin?) throws -> ClusterLink {
        let listener = try listener
        var client = ClusterViewer.options()
        client.clientID = "martlet-console"
        client.tls = try listener.tls()
        client.login = login
        client.answerBytesMax = 40 << 20
        let made = ClusterClient(bootstrap: [listener.address], options: client)
        return ClusterLink(client: made, viewer: ClusterViewer(made, on: thread))
    }

    // MARK: Logins

    /// What a visitor types in.
    struct Credentials: Decodable {
        var user: String?
        var password: String?
        var token: String?
    }

    /// Lets a broker check who a visitor is; returns the token of a new session.
    func logIn(_ credentials: Credentials, from address: IPAddressBits) async throws -> String {
        let logins = try logins(credentials)
        guard attempts.begin(from: address, at: .now) else {
            throw PageFailure(429, "too many logins have failed: wait for a minute")
        }
        // Read before the login, so that a password that is set meanwhile ends this session, too.
        let before: [ScramCredential]
        do { before = try await stored(for: logins[0].0) } catch {
            attempts.forgive(address)
            throw error
        }
        // The broker audits each refusal, so the ways that cannot succeed come last.
        let likely = logins.filter { Self.fits($0.1, before) }
        for (login, _) in likely + logins.filter({ !Self.fits($0.1, before) }) {
            let link: ClusterLink
            do { link = try makeLink(login) } catch {
                attempts.forgive(address)
                throw error
            }
            do {
                _ = try await link.client.describe(topics: [])
            } catch {
                await link.client.close()
                if case .login = error { continue }
                attempts.forgive(address)
                throw error
            }
            attempts.forgive(address)
            return begin(login, link: link, stored: before)
        }
        options.loginRefused(credentials.user, logins[0].1, address.description)
        let isToken = credentials.token != nil
        throw PageFailure(401, isToken ? "the token is refused" : "the name or password is wrong")
    }

    /// The ways to try, at least one: a user may have a password for only one kind of SCRAM.
    private func logins(_ given: Credentials) throws(PageFailure) -> [(ClientLogin, SaslMechanism)]
    {
        let offered = try listener.mechanisms
        if let token = given.token, given.user == nil, offered.contains(.oauthBearer) {
            guard token.utf8.count <= 16 << 10 else { throw PageFailure(400, "too long a token") }
            return [(.token { token }, .oauthBearer)]
        }
        let usable = Self.passwordMechanisms(among: offered)
        guard let user = given.user, let password = given.password, !usable.isEmpty else {
            throw PageFailure(400, "nobody logs in at this broker in that way")
        }
        guard (1...255).contains(user.utf8.count), password.utf8.count <= 1_024,
            user.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
        else { throw PageFailure(400, "no user has such a name or such a password") }
        return usable.map { (.password(user: user, password: password, mechanism: $0), $0) }
    }

    /// The fewest mechanisms with which every user can log in; PLAIN takes any stored password.
    static func passwordMechanisms(among offered: [SaslMechanism]) -> [SaslMechanism] {
        Array([SaslMechanism.scramSHA512, .scramSHA256, .plain].filter(offered.contains).prefix(2))
    }

    /// Whether a mechanism can succeed for a user of whom the cluster keeps this.
    static func fits(_ mechanism: SaslMechanism, _ stored: [ScramCredential]) -> Bool {
        mechanism == .plain || stored.contains { $0.mechanism == mechanism }
    }

    /// Begins a session for a login that a broker has taken; returns its token.
    func begin(_ login: ClientLogin, link: ClusterLink?, stored: [ScramCredential] = []) -> String {
        let token = Self.makeToken()
        let visitor = Visitor(key: Self.key(token), login: login)
        var owner = visitor.principal?.name
        if case .token(let read) = login, let shown = try? read() {
            owner = TokenRules.user(ofBelieved: shown, claim: options.principalClaim)
        }
        add(Session(visitor: visitor, owner: owner, stored: stored))
        if let link {
            let kept = links.use(of: visitor.linkOwner, stored: stored) { link }
            if kept.client !== link.client { link.close() }
        }
        users.withLock { [owner] in $0[visitor.key] = owner }
        return token
    }

    /// Ends a session.
    func end(_ visitor: Visitor) {
        users.withLock { $0[visitor.key] = nil }
        sessions[visitor.key] = nil
        let owner = visitor.linkOwner
        if !sessions.values.contains(where: { $0.visitor.linkOwner == owner }) {
            links.close(of: owner)
        }
    }

    // MARK: Limits

    private func add(_ session: Session) {
        if sessions.count >= Self.countMax {
            // As texts, not as bytes: a login takes every way to write a user's name.
            let byUser = Dictionary(grouping: sessions.values) { $0.owner }.values
            let most = byUser.max { $0.count < $1.count }
            if let oldest = most?.min(by: { $0.lastUse < $1.lastUse }) { end(oldest.visitor) }
        }
        sessions[session.visitor.key] = session
        guard !isSweeping else { return }
        isSweeping = true
        Task {
            repeat { try? await Task.sleep(for: ClusterLinks.idleTime) } while sweep(at: .now)
        }
    }

    /// Closes what was not used for a while; returns whether any session is left.
    func sweep(at now: ContinuousClock.Instant) -> Bool {
        for session in sessions.values {
            let isUnused = now > session.lastUse + ClusterLinks.idleTime
            let isOver = now > min(session.lastUse + Self.idleTime, session.start + Self.lifetime)
            if isOver || (isUnused && session.visitor.login == nil) { end(session.visitor) }
        }
        links.closeUnused(at: now)
        isSweeping = !sessions.isEmpty
        return isSweeping
    }
}
