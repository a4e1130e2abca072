public import Console
import Cryptography
import KafkaClient
import Model
import NIOCore
import Synchronization

/// The web page of a broker, and its API.
///
/// Nothing runs, and nothing is connected, until somebody asks.
/// - Thread: any.
public final class PageRoutes: ConsoleRoutes {
    /// Scripts, styles and pictures come from the broker only, and no text ever becomes HTML.
    static let policy = """
        default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
        connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
        require-trusted-types-for 'script'; trusted-types 'none'
        """

    let options: PageOptions
    let sessions: Sessions
    /// What a request has to show that changes something, unless it shows that of a session.
    let token = Sessions.makeToken()
    /// Reading records takes the most memory.
    let readers = Turns(count: 2)
    private let places = Mutex(RequestPlaces())

    /// Describes the page.
    public init(_ options: PageOptions) {
        self.options = options
        sessions = Sessions(options)
    }

    /// Answers files at once, and hands all other work to the page's thread.
    public func answer(_ raw: ConsoleRequest, done: @escaping @Sendable (ConsoleResponse) -> Void) {
        do throws(PageFailure) {
            let request = try PageRequest(raw, options)
            if request.method == "GET", let file = file(for: request) {
                return done(Self.protected(file))
            }
            let route = try ApiRoute.find(request)
            let holder = sessions.holder(of: request)
            guard places.withLock({ $0.take(for: holder) }) else {
                throw PageFailure(503, "the console is busy: ask again")
            }
            Task(executorPreference: sessions.thread) { [self] in
                let response: ConsoleResponse
                do { response = try await route.answer(self, request) } catch {
                    response = PageFailure(error).response
                }
                places.withLock { $0.release(of: holder) }
                done(Self.protected(response))
            }
        } catch {
            done(Self.protected(error.response))
        }
    }

    private static func protected(_ response: ConsoleResponse) -> ConsoleResponse {
        var response = response
        response.headers["content-security-policy"] = policy
        response.headers["x-content-type-options"] = "nosniff"
        response.headers["referrer-policy"] = "same-origin"
        response.headers["cross-origin-resource-policy"] = "same-origin"
        response.headers["cross-origin-opener-policy"] = "same-origin"
        return response
    }

    private func file(for request: PageRequest) -> ConsoleResponse? {
        if request.path == "/" { return StatusPage.first(options) }
        return PageFiles.answer(request.path, known: request.headers["if-none-match"])
    }

    // MARK: Visitors

    /// Refuses a request that does not show the page's token.
    func checkToken(_ request: PageRequest) throws(PageFailure) {
        guard Array((request.token ?? "").utf8).equalsSecretly(Array(token.utf8)) else {
            throw PageFailure(403, "the token of GET /api/v1/session is missing, or old")
        }
    }

    /// Does something with the cluster in a visitor's name.
    func asVisitor<Value>(
        _ request: PageRequest,
        _ body: (ClusterLink) async throws -> Value
    ) async throws -> Value {
        let visitor = try await sessions.visitor(request.token)
        // Brokers see this machine's address, and would judge a visitor from elsewhere by it.
        if !request.isLocal,
            try await options.rules(visitor.principal).contains(where: {
                $0.host != AccessRule.wildcard
            })
        {
            throw PageFailure(
                403,
                "an access rule for this user names a host, so the console only serves this user "
                    + "at the broker's own machine"
            )
        }
        do {
            return try await body(try await sessions.link(of: visitor))
        } catch KafkaClientError.login(_, let reason) {
            await sessions.end(visitor)
            throw PageFailure(401, reason)
        }
    }
}
