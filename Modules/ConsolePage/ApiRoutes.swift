import ClusterView
import Console
import KafkaClient
import Model

/// One row of the table of what is answered, besides files.
struct ApiRoute: Sendable {
    typealias Answer = @Sendable (PageRoutes, PageRequest) async throws -> ConsoleResponse

    let method: String
    let path: String
    /// The parameters that it takes.
    let parameters: [String]
    let answer: Answer

    /// `Page/openapi.json` describes the same, and a test compares the two.
    static let all: [ApiRoute] = [
        ApiRoute("GET", "/status") { await StatusPage.judged($0, $1) },
        ApiRoute("GET", "/api/v1/session") { try await $0.session($1.token) },
        ApiRoute("POST", "/api/v1/session") { page, request in
            try page.checkToken(request)
            let token = try await page.sessions.logIn(request.json(), from: request.address)
            return try await page.session(token)
        },
        ApiRoute("DELETE", "/api/v1/session") { page, request in
            guard page.asksForLogin else { throw PageFailure(400, "nobody logs in here") }
            await page.sessions.end(try await page.sessions.visitor(request.token))
            return try await page.session(nil)
        },
        view("overview") { viewer, _ in try await viewer.overview() },
        view("topics", ["matching", "order", "internal", "offset", "limit"]) { viewer, request in
            try await viewer.topics(
                matching: request.text("matching") ?? "",
                order: request.choice("order", default: .name),
                includesInternal: request.choice("internal", default: Flag.false) == .true,
                rows: request.rows
            )
        },
        view("topic", ["name", "offset", "limit"]) { viewer, request in
            try await viewer.topic(request.topic("name"), rows: request.rows)
        },
        view("groups", ["matching", "order", "offset", "limit"]) { viewer, request in
            try await viewer.groups(
                matching: request.text("matching") ?? "",
                order: request.choice("order", default: .name),
                rows: request.rows
            )
        },
        view("group", ["name", "offset", "limit"]) { viewer, request in
            try await viewer.group(request.required("name"), rows: request.rows)
        },
        view("history", ["broker", "topic", "group", "span"]) { viewer, request in
            try await viewer.history(
                of: request.subject,
                span: request.choice("span", default: .minutes)
            )
        },
        view("timeline", ["since", "limit"]) { viewer, request in
            try await viewer.timeline(
                since: request.number("since") ?? 0,
                limit: min(max(1, request.number("limit") ?? 200), 1_000)
            )
        },
        ApiRoute("GET", "/api/v1/messages", MessageQuery.parameters) { page, request in
            let query = try MessageQuery(request)
            return try await page.read(request) {
                ConsoleResponse(json: try await query.answer(from: $0))
            }
        },
        ApiRoute("GET", "/api/v1/download", MessageDownload.parameters) { page, request in
            try await page.read(request, try MessageDownload(request).answer)
        },
        ApiRoute("POST", "/api/v1/messages") { page, request in
            guard page.options.writers != .nobody else {
                throw PageFailure(403, "writing needs console.produce: true, or authorization")
            }
            if !page.asksForLogin { try page.checkToken(request) }
            return try await page.asVisitor(request) { link in
                let message: NewMessage = try request.json()
                return ConsoleResponse(json: try await message.write(with: link.client))
            }
        },
    ]

    private enum Flag: String, CaseIterable {
        case `false`, `true`
    }

    private init(_ method: String, _ path: String, _ known: [String] = [], answer: @escaping Answer)
    {
        self.method = method
        self.path = path
        self.parameters = known
        self.answer = answer
    }

    /// A row that answers with a value of ClusterView.
    private static func view<Value: Encodable & Sendable>(
        _ name: String,
        _ parameters: [String] = [],
        _ ask: @escaping @Sendable (ClusterViewer, PageRequest) async throws -> Value
    ) -> ApiRoute {
        ApiRoute("GET", "/api/v1/\(name)", parameters) { page, request in
            ConsoleResponse(
                json: try await page.asVisitor(request) { try await ask($0.viewer, request) }
            )
        }
    }

    /// The row for a request.
    static func find(_ request: PageRequest) throws(PageFailure) -> ApiRoute {
        let rows = all.filter { $0.path == request.path }
        guard !rows.isEmpty else {
            throw PageFailure(404, "there are /, /health, /metrics and /api/v1/openapi.json")
        }
        guard let row = rows.first(where: { $0.method == request.method }) else {
            throw PageFailure(405, "only \(rows.map(\.method).joined(separator: ", "))")
        }
        // Other sites may link to the page.
        let isLink = row.path == "/status" && request.headers["sec-fetch-dest"] == "document"
        if !isLink { try request.checkOrigin() }
        try request.checkParameters(row.parameters)
        return row
    }
}

extension PageRoutes {
    /// What the page has to know before anything else.
    private struct SessionState: Encodable {
        let broker: Int32
        /// `password` and `token`, as far as visitors log in with them.
        let logins: [String]
        let isLoggedIn: Bool
        let user: String?
        let token: String
        let writers: PageOptions.Writers
    }

    var asksForLogin: Bool { options.listener?.mechanisms.isEmpty == false }

    fileprivate func session(_ shown: String?) async throws -> ConsoleResponse {
        let mechanisms = options.listener?.mechanisms ?? []
        let visitor = asksForLogin ? try? await sessions.visitor(shown) : nil
        let state = SessionState(
            broker: options.broker,
            logins: (mechanisms.contains { $0 != .oauthBearer } ? ["password"] : [])
                + (mechanisms.contains(.oauthBearer) ? ["token"] : []),
            isLoggedIn: visitor != nil,
            user: visitor?.principal?.name,
            token: visitor == nil ? token : shown ?? token,
            writers: options.writers
        )
        return ConsoleResponse(json: state)
    }

    fileprivate func read(
        _ request: PageRequest,
        _ body: (ClusterClient) async throws -> ConsoleResponse
    ) async throws -> ConsoleResponse {
        try await asVisitor(request) { link in
            try await readers.take(for: sessions.holder(of: request)) {
                try await body(link.client)
            }
        }
    }
}

extension PageRequest {
    fileprivate var rows: RowRange {
        get throws { try RowRange(offset: number("offset") ?? 0, limit: number("limit") ?? 50) }
    }

    fileprivate var subject: HistorySubject {
        get throws {
            let named = [
                try number("broker").map(HistorySubject.broker),
                text("topic").map(HistorySubject.topic), text("group").map(HistorySubject.group),
            ].compactMap { $0 }
            guard named.count <= 1 else {
                throw PageFailure(400, "a history is of one broker, topic or group")
            }
            return named.first ?? .cluster
        }
    }
}
