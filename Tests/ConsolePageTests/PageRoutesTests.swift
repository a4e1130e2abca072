import Console
import KafkaClient
import KafkaProtocol
import Model
import NIOCore
import Security
import Synchronization
import Testing

@testable import ConsolePage

/// Who is let in; nothing here reaches a cluster.
@Suite struct PageRoutesTests {
    private var options = PageOptions(
        broker: 7,
        listener: .init(address: Address(host: "127.0.0.1", port: 1))
    ) { HealthReport(isHealthy: false, status: "<script>starting") }

    private func ask(
        _ target: String,
        method: String = "GET",
        from address: String = "127.0.0.1",
        _ headers: [String: String] = [:],
        body: String = "",
        at routes: PageRoutes? = nil
    ) async throws -> ConsoleResponse {
        var request = ConsoleRequest(
            method: method,
            target: target,
            headers: ["host": "localhost:9644"].merging(headers) { $1 },
            peer: try SocketAddress(ipAddress: address, port: 50_000)
        )
        request.body = Array(body.utf8)
        let routes = routes ?? PageRoutes(options)
        return await withCheckedContinuation { done in
            routes.answer(request) { done.resume(returning: $0) }
        }
    }

    @Test func `the first page tells the broker's health as text, under a strict policy`()
        async throws
    {
        let page = try await ask("/")
        let text = String(buffer: page.body)
        #expect(text.contains("<h1>Broker 7 does not serve</h1><p>&#60;script&#62;starting</p>"))
        #expect(text.hasSuffix("</html>\n"))
        let policy = try #require(page.headers["content-security-policy"])
        #expect(policy.hasPrefix("default-src 'none'") && !policy.contains("unsafe"))
    }

    @Test(arguments: [
        ("localhost", 200), ("127.0.0.1:1", 200), ("[::1]:9644", 200), ("[::1]", 200),
        ("B1.example:9644", 200), ("evil.example:9644", 421), ("localhost.evil.example", 421),
        ("127.0.0.1.evil.example", 421), ("localhost,evil.example", 421), ("", 421),
    ])
    mutating func `only known names are answered`(host: String, status: Int) async throws {
        options.hosts = ["b1.example"]
        for path in ["/", "/api/v1/session"] {
            #expect(try await ask(path, ["host": host]).status == status)
        }
    }

    @Test mutating func `headers that are not ASCII match nothing`() async throws {
        let name = "a\u{301}\u{316}"
        options.hosts = [name]
        #expect(try await ask("/", ["host": name]).status == 421)
        #expect(try await ask("/api/v1/session", ["origin": name]).status == 403)
        #expect(try await ask("/api/v1/session", ["cookie": name]).status == 200)
    }

    @Test mutating func `other machines need to be named, also behind a proxy`() async throws {
        #expect(try await ask("/", from: "10.0.0.1").status == 403)
        #expect(try await ask("/", ["x-forwarded-for": "10.0.0.1"]).status == 403)
        options.networks = [try #require(IPNetwork("10.0.0.0/24"))]
        #expect(try await ask("/", from: "10.0.0.1").status == 200)
        #expect(try await ask("/", from: "10.0.1.1").status == 403)
    }

    @Test mutating func `a rule with a host keeps visitors of other machines out`() async throws {
        options.networks = [try #require(IPNetwork("10.0.0.0/24"))]
        options.rules = { _ in
            [AccessRule(.deny, "User:*", .read, .topic("t"), pattern: .literal, host: "10.0.0.1")]
        }
        let answer = try await ask("/api/v1/messages?topic=t", from: "10.0.0.1")
        #expect(answer.status == 403)
        #expect(String(buffer: answer.body).contains("names a host"))
    }

    @Test(arguments: [
        ["sec-fetch-site": "cross-site"], ["sec-fetch-site": "same-site"],
        ["origin": "http://localhost:8080"], ["origin": "null"],
    ])
    func `pages of other sites get nothing of the API`(headers: [String: String]) async throws {
        #expect(try await ask("/api/v1/session", headers).status == 403)
    }

    @Test mutating func `writing needs the setting and the page's token`() async throws {
        for (writers, isShown, status) in [
            (PageOptions.Writers.nobody, true, 403), (.everybody, false, 403),
            (.entitled, false, 403),
            // It is let in, and has no body.
            (.everybody, true, 400),
        ] {
            options.writers = writers
            let routes = PageRoutes(options)
            let headers = ["authorization": "Bearer \(isShown ? routes.token : "other")"]
            let answer = try await ask("/api/v1/messages", method: "POST", headers, at: routes)
            #expect(answer.status == status)
        }
    }

    @Test mutating func `a login with a long name in its JSON is not decoded`() async throws {
        options.listener?.mechanisms = [.scramSHA512]
        let routes = PageRoutes(options)
        let headers = ["authorization": "Bearer \(routes.token)"]
        let body = "{\"a" + String(repeating: "\u{301}\u{316}", count: 100) + "\":1}"
        let answer = try await ask(
            "/api/v1/session",
            method: "POST",
            headers,
            body: body,
            at: routes
        )
        #expect(answer.status == 400 && String(buffer: answer.body).contains("more than 256 bytes"))
    }

    @Test mutating func `where clients log in, the page's token opens nothing`() async throws {
        options.listener?.mechanisms = [.scramSHA512]
        options.writers = .entitled
        let routes = PageRoutes(options)
        for row in ApiRoute.all where !["/status", "/api/v1/session"].contains(row.path) {
            let query = row.parameters.filter(["topic", "partition", "offset"].contains)
            let target = "\(row.path)?" + query.map { "\($0)=0" }.joined(separator: "&")
            let headers = ["authorization": "Bearer \(routes.token)"]
            let answer = try await ask(target, method: row.method, headers, at: routes)
            #expect(answer.status == 401, "\(target)")
        }
    }

    @Test(arguments: [
        "topics?colour=red", "topics?order=age", "topics?offset=-1", "topic", "topic?name=%f",
        "history?topic=a&group=b", "messages?topic=t&cursor=0:-1", "messages?topic=t&cursor=::",
        "messages?topic=t&offset=1&time=1", "messages?topic=t&offset=9223372036854775808",
        "group?name=a\(String(repeating: "%CC%81", count: 31))", "group?name=a%FF",
    ])
    func `wrong parameters are refused`(target: String) async throws {
        #expect(try await ask("/api/v1/\(target)").status == 400)
    }

    @Test func `a password for only one kind of SCRAM finds its way`() {
        let bytes = SecretBytes([1])
        let stored = ScramCredential(
            mechanism: .scramSHA256,
            iterations: 4_096,
            salt: bytes,
            storedKey: bytes,
            serverKey: bytes
        )
        func fitting(_ offered: SaslMechanism...) -> [SaslMechanism] {
            Sessions.passwordMechanisms(among: offered).filter { Sessions.fits($0, [stored]) }
        }
        #expect(fitting(.plain, .scramSHA512) == [.plain])
        #expect(fitting(.plain, .scramSHA256, .scramSHA512) == [.scramSHA256])
    }

    @Test func `a refused right is told in words`() {
        let failure = PageFailure(KafkaClientError.refused(.groupAuthorizationFailed, message: nil))
        let text = "this needs a right on the group that you do not have"
        #expect(failure == PageFailure(403, text))
    }

    @Test mutating func `unreadable authorities count as no wrong guess`() async throws {
        let failure = PageFailure(503, "console.ca")
        options.listener?.mechanisms = [.plain]
        options.listener?.tls = { throw failure }
        let sessions = Sessions(options)
        let address = try #require(IPAddressBits("127.0.0.1"))
        for _ in 0...LoginAttempts.countMax {
            await #expect(throws: failure) {
                try await sessions.logIn(.init(user: "bob", password: "right"), from: address)
            }
        }
    }

    @Test func `guesses are limited for each address, and a right one does not clear them`() throws
    {
        var attempts = LoginAttempts()
        let now = ContinuousClock.now
        func begin(_ text: String, after seconds: Int = 0) throws -> Bool {
            let address = try #require(IPAddressBits(text))
            return attempts.begin(from: address, at: now + .seconds(seconds))
        }
        for number in 1...5 { #expect(try begin("2001:db8::\(number)")) }
        #expect(try !begin("2001:db8::6"))
        #expect(try begin("10.0.0.1"))
        attempts.forgive(try #require(IPAddressBits("2001:db8::1")))
        #expect(try begin("2001:db8::1"))
        #expect(try !begin("2001:db8::1", after: 59))
        #expect(try begin("2001:db8::1", after: 60))
    }

    @Test func `a user with many ways to write her name pushes out nobody else`() async throws {
        var options = options
        options.listener?.mechanisms = [.plain]
        let sessions = Sessions(options)
        func begin(_ user: String) async -> String {
            await sessions.begin(.password(user: user, password: "", mechanism: .plain), link: nil)
        }
        let tokens = [await begin("bob"), await begin("bob")]
        for number in 0..<Sessions.countMax {
            let letters: [String] = (0..<5).map { (number >> $0) & 1 == 0 ? "K" : "\u{212A}" }
            _ = await begin(letters.joined())
        }
        for token in tokens { _ = try await sessions.visitor(token) }
    }

    @Test func `the sessions of a user with a password share one link`() async throws {
        var options = options
        options.listener?.mechanisms = [.plain]
        let sessions = Sessions(options)
        func logIn(_ login: ClientLogin) async throws -> Sessions.Visitor {
            try await sessions.visitor(sessions.begin(login, link: nil))
        }
        func logIn(_ user: String) async throws -> Sessions.Visitor {
            try await logIn(.password(user: user, password: "", mechanism: .plain))
        }
        let (first, second) = (try await logIn("K"), try await logIn("K"))
        let shared = try await sessions.link(of: first).client
        await sessions.end(first)
        #expect(try await sessions.link(of: second).client === shared)
        // The Kelvin sign is another principal, and {"sub":"K"} is a token.
        let token = try await logIn(.token { "e30.eyJzdWIiOiJLIn0.AA" })
        for other in [try await logIn("bob"), try await logIn("\u{212A}"), token] {
            #expect(try await sessions.link(of: other).client !== shared)
        }
        await sessions.end(second)
        #expect(try await sessions.link(of: logIn("K")).client !== shared)
    }

    @Test func `a user with many tokens pushes out nobody else`() async throws {
        var options = options
        options.listener?.mechanisms = [.oauthBearer]
        options.principalClaim = "name"
        let sessions = Sessions(options)
        // The claims are {"name":"bob"} and {"name":"eve"}.
        let bob = await sessions.begin(.token { "e30.eyJuYW1lIjoiYm9iIn0.AA" }, link: nil)
        for number in 0..<Sessions.countMax {
            _ = await sessions.begin(.token { "e30.eyJuYW1lIjoiZXZlIn0.\(number)" }, link: nil)
        }
        _ = try await sessions.visitor(bob)
    }

    @Test func `requests with a token count for its user, not for their address`() async throws {
        var options = options
        options.listener?.mechanisms = [.oauthBearer]
        options.principalClaim = "name"
        let sessions = Sessions(options)
        let token = await sessions.begin(.token { "e30.eyJuYW1lIjoiYm9iIn0.AA" }, link: nil)
        let raw = ConsoleRequest(
            method: "GET",
            target: "/api/v1/topics",
            headers: ["host": "localhost", "authorization": "Bearer \(token)"],
            peer: try SocketAddress(ipAddress: "127.0.0.1", port: 50_000)
        )
        let holder = sessions.holder(of: try PageRequest(raw, options))
        #expect(holder == .user("bob"))
    }

    @Test func `a user with many sessions and slow requests keeps nobody else out`() async throws {
        let (stream, opener) = AsyncStream<Void>.makeStream()
        let gate = Task { for await _ in stream {} }
        defer { opener.finish() }
        var options = options
        options.listener?.mechanisms = [.plain]
        options.credentials = { user in
            if user == "eve" { await gate.value }
            return []
        }
        let routes = PageRoutes(options)
        func logIn(_ user: String) async -> [String: String] {
            let login = ClientLogin.password(user: user, password: "", mechanism: .plain)
            let token = await routes.sessions.begin(login, link: nil)
            return ["host": "localhost", "authorization": "Bearer \(token)"]
        }
        let path = "/api/v1/session"
        let peer = try SocketAddress(ipAddress: "127.0.0.1", port: 50_000)
        for _ in 0..<RequestPlaces.openCount {
            let headers = await logIn("eve")
            let request = ConsoleRequest(method: "GET", target: path, headers: headers, peer: peer)
            routes.answer(request) { _ in }
        }
        let (eve, bob) = (await logIn("eve"), await logIn("bob"))
        #expect(try await ask("/api/v1/topics", eve, at: routes).status == 503)
        #expect(try await ask(path, at: routes).status == 200)
        for _ in 0..<RequestPlaces.countMax {
            #expect(try await ask(path, bob, at: routes).status == 200)
        }
    }

    @Test func `a turn to read goes to another visitor first`() async {
        let turns = Turns(count: 1)
        let order = Mutex<[String]>([])
        await withTaskGroup(of: Void.self) { group in
            await turns.take(for: .user("eve")) {
                for (before, user) in ["eve", "eve", "bob"].enumerated() {
                    group.addTask { @Sendable in
                        await turns.take(for: .user(user)) { order.withLock { $0.append(user) } }
                    }
                    while turns.waitingCount == before { await Task.yield() }
                }
            }
        }
        let served = order.withLock { $0 }
        #expect(served == ["bob", "eve", "eve"])
    }

    @Test func `nothing is left of a visitor who has gone`() async throws {
        let sessions = Sessions(options)
        _ = try await sessions.link(of: sessions.visitor(nil))
        #expect(await sessions.sweep(at: .now))
        #expect(await !sessions.sweep(at: .now + .seconds(31)))
    }

    @Test func `a new password ends the sessions that began before it`() async throws {
        func stored(_ byte: UInt8) -> ScramCredential {
            let bytes = SecretBytes([byte])
            return ScramCredential(
                mechanism: .scramSHA256,
                iterations: 4_096,
                salt: bytes,
                storedKey: bytes,
                serverKey: bytes
            )
        }
        var options = options
        options.listener?.mechanisms = [.plain]
        options.credentials = { [now = stored(2)] _ in [now] }
        let sessions = Sessions(options)
        let login = ClientLogin.password(user: "bob", password: "", mechanism: .plain)
        let old = await sessions.begin(login, link: nil, stored: [stored(1)])
        let new = await sessions.begin(login, link: nil, stored: [stored(2)])
        await #expect(throws: PageFailure.self) { try await sessions.visitor(old) }
        let link = try await sessions.link(of: sessions.visitor(new))
        // A link that logs in with another password is not shared.
        var links = ClusterLinks()
        var madeCount = 0
        for byte: UInt8 in [1, 1, 2] {
            _ = links.use(of: .user(Principal("bob")), stored: [stored(byte)]) {
                madeCount += 1
                return link
            }
        }
        #expect(madeCount == 2)
    }
}
