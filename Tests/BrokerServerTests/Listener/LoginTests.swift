import Disk
import Dispatch
import InterBrokerProtocol
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import NIOPosix
import Security
import Synchronization
import Testing

@testable import BrokerServer

/// A broker with the users alice and bob, and a listener where clients log in.
struct LoginScene {
    let broker: TestBroker
    private let listener: any Channel

    static let mechanisms = SaslMechanism.allCases

    static func start(
        _ mechanisms: [SaslMechanism] = mechanisms,
        change: @Sendable (inout BrokerOptions) -> Void = { _ in }
    ) async throws -> LoginScene {
        let broker = try await TestBroker.start(change: change)
        let scene = try await listen(at: broker, mechanisms)
        try await scene.commit(.setFeatureLevel(FeatureLevel.newest))
        for name in ["alice", "bob"] { try await scene.setPassword(of: name, "secret of \(name)") }
        return scene
    }

    static func listen(
        at broker: TestBroker,
        _ mechanisms: [SaslMechanism]
    ) async throws -> LoginScene {
        let listener = try await broker.reference.run { broker in
            let address = Address(host: "127.0.0.1", port: 0)
            let listener = ClientListener(name: "client", mechanisms: mechanisms)
            return KafkaListener.bind(address, broker: broker, as: listener)
        }.get()
        return LoginScene(broker: broker, listener: listener)
    }

    func commit(_ command: MetadataCommand) async throws {
        try await broker.reference.run { broker in
            _ = (broker.controllers as? TestController)?.commit(command)
        }
    }

    func setPassword(of name: String, _ password: String) async throws {
        let credentials = [SaslMechanism.scramSHA256, .scramSHA512].map { mechanism in
            let salt: [UInt8] = [1, 2, 3]
            return ScramCredential(
                mechanism,
                saltedPassword: ScramCredential.saltedPassword(
                    password,
                    mechanism,
                    salt: salt,
                    iterations: 4_096
                ),
                salt: salt,
                iterations: 4_096
            )
        }
        try await commit(.changeUser(UserChange(name: name, set: credentials)))
    }

    func client() async throws -> TestClient {
        try await TestClient.connect(port: listener.localAddress?.port ?? 0)
    }

    func stop() async throws {
        try await listener.close()
        try await broker.stop()
    }
}

extension TestClient {
    /// Chooses how to log in.
    func choose(_ mechanism: String) async throws -> SaslHandshakeResponse {
        var request = SaslHandshakeRequest()
        request.mechanism = mechanism
        return try await call(.saslHandshake, 1, request, SaslHandshakeResponse.self)
    }

    /// Sends one message of a login.
    func authenticate(_ message: [UInt8]) async throws -> SaslAuthenticateResponse {
        var request = SaslAuthenticateRequest()
        request.authBytes = ByteBuffer(bytes: message)
        return try await call(.saslAuthenticate, 2, request, SaslAuthenticateResponse.self)
    }

    /// Logs in with a password; gives the last answer.
    func logIn(
        _ user: String,
        _ password: String? = nil,
        _ mechanism: SaslMechanism = .scramSHA256
    ) async throws -> SaslAuthenticateResponse {
        let password = password ?? "secret of \(user)"
        #expect(try await choose(mechanism.rawValue).errorCode == 0)
        guard mechanism != .plain else {
            return try await authenticate(Array("\0\(user)\0\(password)".utf8))
        }
        var scram = ScramClient(mechanism, user: user, password: password)
        let first = try await authenticate(scram.firstMessage)
        #expect(first.errorCode == 0)
        let proof = try scram.answer(Array(first.authBytes.readableBytesView))
        let last = try await authenticate(proof)
        if last.errorCode == 0 { try scram.verify(Array(last.authBytes.readableBytesView)) }
        return last
    }

    /// Whether it is served.
    func isServed() async throws -> Bool {
        try await call(.metadata, 9, MetadataRequest(), MetadataResponse.self).brokers.count == 1
    }
}

/// Logins over real sockets.
@Suite("Logins of clients")
struct LoginTests {
    @Test(arguments: [SaslMechanism.scramSHA256, .scramSHA512, .plain])
    func `who knows the password is served, and who does not is disconnected`(
        mechanism: SaslMechanism
    ) async throws {
        let scene = try await LoginScene.start()
        let alice = try await scene.client()
        _ = try await alice.call(.apiVersions, 0, ApiVersionsRequest(), ApiVersionsResponse.self)
        let answer = try await alice.logIn("alice", nil, mechanism)
        #expect(answer.errorCode == 0 && answer.sessionLifetimeMs == 0)
        #expect(try await alice.isServed())
        for (user, password) in [("alice", "secret of bob"), ("nobody", "x")] {
            let other = try await scene.client()
            let answer = try await other.logIn(user, password, mechanism)
            #expect(answer.errorCode == KafkaError.saslAuthenticationFailed.rawValue)
            #expect(answer.errorMessage?.contains("user name or the password") == true)
            try await other.waitForClose()
            let words = "login of User:\(user) at 127.0.0.1 with \(mechanism.rawValue)"
            #expect(scene.broker.log.texts.contains { $0.contains(words) })
        }
        #expect(try await alice.isServed())
        try await scene.stop()
    }

    @Test func `a broker without metadata calls no password wrong`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        first.files.replaceContents(of: "\(TestBroker.path)/\(MetadataJournal.name)", with: [0])
        let broker = try await TestBroker.start(after: first, answers: false)
        let listener = try await broker.reference.run { broker in
            let address = Address(host: "127.0.0.1", port: 0)
            let listener = ClientListener(name: "client", mechanisms: [.plain])
            return KafkaListener.bind(address, broker: broker, as: listener)
        }.get()
        let client = try await TestClient.connect(port: listener.localAddress?.port ?? 0)
        var request = SaslHandshakeRequest()
        request.mechanism = "PLAIN"
        try await client.push(TestClient.frame(.saslHandshake, 1, request))
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("has to ask another") })
        try await listener.close()
        try await broker.stop()
    }

    @Test func `a broker without metadata denies no right`() async throws {
        let first = try await TestBroker.start()
        try await first.createTopic("t")
        try await first.stop()
        first.files.replaceContents(of: "\(TestBroker.path)/\(MetadataJournal.name)", with: [0])
        let broker = try await TestBroker.start(
            after: first,
            answers: false,
            change: { $0.superUsers = [] }
        )
        let client = try await broker.client()
        try await client.push(TestClient.frame(.fetch, 11, ServingTests.fetchRequest("t", 0)))
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("has to ask another") })
        try await broker.stop()
    }

    @Test func `a broker without metadata does not say that there are no rules`() async throws {
        let broker = try await TestBroker.start(answers: false)
        let client = try await broker.client()
        try await client.push(TestClient.frame(.describeAcls, 1, DescribeAclsRequest()))
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("has to ask another") })
        try await broker.stop()
    }

    @Test func `nothing else is answered before the login, and little is read`() async throws {
        let scene = try await LoginScene.start([.scramSHA256])
        let client = try await scene.client()
        try await client.push(TestClient.frame(.metadata, 9, MetadataRequest()))
        try await client.waitForClose()
        #expect(
            scene.broker.log.texts.contains { $0.contains("metadata request before the login") }
        )

        // Not even after the first half of it.
        let half = try await scene.client()
        _ = try await half.choose("SCRAM-SHA-256")
        try await half.push(TestClient.frame(.apiVersions, 0, ApiVersionsRequest()))
        try await half.waitForClose()

        let large = try await scene.client()
        var head = ByteBuffer()
        head.writeInteger(Int32(70_000))
        head.writeInteger(ApiKey.produce.rawValue)
        try await large.push(head)
        try await large.waitForClose()
        #expect(scene.broker.log.texts.contains { $0.contains("exceeds its limit") })
        try await scene.stop()
    }

    @Test func `a mechanism that the listener has not is refused, and another can be chosen`()
        async throws
    {
        let scene = try await LoginScene.start([.scramSHA512])
        let client = try await scene.client()
        for name in ["PLAIN", "GSSAPI", ""] {
            let answer = try await client.choose(name)
            #expect(answer.errorCode == KafkaError.unsupportedSaslMechanism.rawValue)
            #expect(answer.mechanisms == ["SCRAM-SHA-512"])
        }
        #expect(try await client.logIn("bob", nil, .scramSHA512).errorCode == 0)
        // Where nobody logs in, that is said.
        let open = try await scene.broker.client()
        let state = KafkaError.illegalSaslState.rawValue
        #expect(try await open.choose("PLAIN").errorCode == state)
        #expect(try await open.authenticate([1]).errorCode == state)
        #expect(try await open.isServed())
        try await scene.stop()
    }

    @Test func `requests that come with the login wait for its end`() async throws {
        let scene = try await LoginScene.start([.plain])
        let client = try await scene.client()
        _ = try await client.choose("PLAIN")
        var login = SaslAuthenticateRequest()
        login.authBytes = ByteBuffer(bytes: Array("\0alice\0secret of alice".utf8))
        var both = TestClient.frame(.saslAuthenticate, 2, login)
        both.writeImmutableBuffer(TestClient.frame(.metadata, 9, MetadataRequest()))
        let answers = client.send(both, answers: 2)
        let first = try TestClient.decode(
            try await answers[0].get(),
            .saslAuthenticate,
            2,
            SaslAuthenticateResponse.self
        )
        #expect(first.errorCode == 0)
        #expect(try await answers[1].get().readableBytes > 0)
        try await scene.stop()
    }

    @Test func `a deleted user is disconnected at once, one with a new password stays`()
        async throws
    {
        let scene = try await LoginScene.start()
        let (alice, bob) = (try await scene.client(), try await scene.client())
        #expect(try await alice.logIn("alice").errorCode == 0)
        #expect(try await bob.logIn("bob").errorCode == 0)
        try await scene.setPassword(of: "alice", "new")
        let removed: [SaslMechanism] = [.scramSHA256, .scramSHA512]
        try await scene.commit(.changeUser(UserChange(name: "bob", removed: removed)))
        try await bob.waitForClose()
        #expect(scene.broker.log.texts.contains { $0.contains("user bob was deleted") })
        #expect(try await alice.isServed())
        // Logging in again needs the new one.
        #expect(try await alice.logIn("alice", "new").errorCode == 0)
        #expect(try await alice.isServed())
        #expect(try await alice.logIn("alice").errorCode != 0)
        try await alice.waitForClose()
        try await scene.stop()
    }

    @Test func `a deleted user is disconnected also if the same news make it again`() async throws {
        let scene = try await LoginScene.start()
        let (alice, bob) = (try await scene.client(), try await scene.client())
        #expect(try await alice.logIn("alice").errorCode == 0)
        #expect(try await bob.logIn("bob").errorCode == 0)
        try await scene.broker.reference.run { broker in
            let from = broker.metadata.version
            let other = broker.metadata.cluster.user("alice")?.credentials ?? []
            let changes = [
                UserChange(name: "bob", removed: [.scramSHA256, .scramSHA512]),
                UserChange(name: "bob", set: other),
            ]
            let commands = zip([from + 1, from + 2], changes).map { version, change in
                let text = String(decoding: MetadataCommand.changeUser(change).json, as: UTF8.self)
                return VersionedCommand(version: version, command: text)
            }
            let push = MetadataChangedRequest(
                version: from + 2,
                fromVersion: from,
                commands: commands
            )
            if let update = try? MetadataUpdate(push) { broker.apply(update) }
        }
        try await bob.waitForClose()
        #expect(try await alice.isServed())
        #expect(try await scene.client().logIn("bob", "secret of alice").errorCode == 0)
        try await scene.stop()
    }

    @Test func `a password that changes during a login is worth nothing at its end`() async throws {
        let scene = try await LoginScene.start()
        let client = try await scene.client()
        _ = try await client.choose("SCRAM-SHA-256")
        var scram = ScramClient(.scramSHA256, user: "alice", password: "secret of alice")
        let first = try await client.authenticate(scram.firstMessage)
        let proof = try scram.answer(Array(first.authBytes.readableBytesView))
        try await scene.setPassword(of: "alice", "new")
        let last = try await client.authenticate(proof)
        #expect(last.errorCode == KafkaError.saslAuthenticationFailed.rawValue)
        try await client.waitForClose()
        try await scene.stop()
    }

    @Test func `a connection stays with its user, and its session has an end`() async throws {
        let scene = try await LoginScene.start { $0.loginLifetime = .hours(1) }
        let client = try await scene.client()
        let lifetime = try await client.logIn("alice").sessionLifetimeMs
        #expect(lifetime == 3_600_000)
        #expect(try await client.logIn("bob").errorCode != 0)
        try await client.waitForClose()
        try await scene.stop()

        let short = try await LoginScene.start { $0.loginLifetime = .nanoseconds(1) }
        let late = try await short.client()
        #expect(try await late.logIn("alice").errorCode == 0)
        // In time or not: who logs in again goes on.
        #expect(try await late.logIn("alice").errorCode == 0)
        try await late.push(TestClient.frame(.metadata, 9, MetadataRequest()))
        try await late.waitForClose()
        #expect(short.broker.log.texts.contains { $0.contains("has not logged in again") })
        try await short.stop()
    }

    @Test func `a request that was sent ahead does not outlast its session for long`() {
        let (login, start) = (ConnectionLogin(), NIODeadline.uptimeNanoseconds(0))
        login.succeed(user: nil, until: start + .seconds(1))
        let (soon, late) = (start + .seconds(2), start + ConnectionLogin.queueTimeMax)
        #expect(login.refusal(of: .fetch, from: start, at: soon) == nil)
        #expect(login.refusal(of: .fetch, from: start, at: late) != nil)
    }

    @Test func `a token logs its holder in, and another one is refused in two steps`() async throws
    {
        let keys = try TokenKeys(json: Array(Self.keys.utf8))
        let scene = try await LoginScene.start()
        let rules = TokenRules(
            issuer: "https://a.example",
            audience: "martlet",
            principalClaim: "sub",
            keys: keys
        )
        #expect(try await scene.broker.reference.believe(rules))
        #expect(try await !scene.broker.reference.believe(rules))
        func message(_ token: String) -> [UInt8] {
            Array("n,,\u{1}auth=Bearer \(token)\u{1}\u{1}".utf8)
        }
        let carol = try await scene.client()
        _ = try await carol.choose("OAUTHBEARER")
        let answer = try await carol.authenticate(message(Self.token))
        #expect(answer.errorCode == 0 && answer.authBytes.readableBytes == 0)
        #expect(answer.sessionLifetimeMs > 0)
        #expect(try await carol.isServed())

        let other = try await scene.client()
        _ = try await other.choose("OAUTHBEARER")
        let refusal = try await other.authenticate(message(Self.token.lowercased()))
        #expect(refusal.errorCode == 0)
        #expect(String(buffer: refusal.authBytes).contains("invalid_token"))
        let end = try await other.authenticate([1])
        #expect(end.errorCode == KafkaError.saslAuthenticationFailed.rawValue)
        try await other.waitForClose()

        // The audit hears of it also if the second step never comes.
        let hasty = try await scene.client()
        _ = try await hasty.choose("OAUTHBEARER")
        _ = try await hasty.authenticate(message("x"))
        try await hasty.push(TestClient.frame(.metadata, 9, MetadataRequest()))
        try await hasty.waitForClose()
        try await scene.stop()
        #expect(scene.broker.log.texts.contains { $0.contains("it has no three parts") })
    }

    private static let keys = """
        {"keys":[{"kty":"EC","kid":"e","crv":"P-256","use":"sig","x":"lYuNRwwYzxAWQ5\
        8mIG-W4WzmcNkfNjzccD9ByIRmKro","y":"FQya7qLDSgqAR_jAdtjXml8gLZrE93okAhwnNRGK\
        r24"}]}
        """
    /// Good until 2100.
    private static let token = """
        eyJhbGciOiJFUzI1NiIsImtpZCI6ImUifQ.eyJpc3MiOiJodHRwczovL2EuZXhhbXBsZSIsImF1Z\
        CI6Im1hcnRsZXQiLCJzdWIiOiJjYXJvbCIsImV4cCI6NDEwMjQ0NDgwMH0.PUXdQAQlXwEhoGDnF\
        nWoLptCpZqGUIyx5MO_1qO2wh7viBBQk5tRhg811qbJkODDkwbrlk6szB1dD4hAbs-8oQ
        """
}

/// The parts that need no socket.
@Suite struct LoginStateTests {
    @Test func `each step lets only the next one through`() {
        let start = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        let login = ConnectionLogin(connectedAt: start)
        func allowed(at now: NIODeadline) -> [ApiKey] {
            ApiKey.allCases.filter { login.refusal(of: $0, at: now) == nil }
        }
        #expect(allowed(at: start) == [.saslHandshake, .apiVersions])
        #expect(!login.isLate(at: start + .seconds(9)) && login.isLate(at: start + .seconds(10)))
        login.step = .begun(.plain)
        #expect(allowed(at: start) == [.saslAuthenticate])
        login.step = .refused(reason: "")
        #expect(allowed(at: start) == [.saslAuthenticate])
        login.succeed(user: "a", until: start + .seconds(60))
        #expect(allowed(at: start) == ApiKey.allCases)
        #expect(!login.isLate(at: start + .hours(1)))
        #expect(allowed(at: start + .seconds(60)) == [.saslHandshake])
        #expect(login.refusal(of: .fetch, at: start + .seconds(60)) == .loginExpired)
        login.step = .begun(.plain)
        #expect(allowed(at: start) == [.saslAuthenticate], "nothing else in between")
    }

    @Test func `addresses take turns, and who has left costs nothing`() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let order = Mutex<[String]>([])
        let gate = DispatchSemaphore(value: 0)
        let done = loop.makePromise(of: Void.self)
        try await loop.submit {
            let checks = LoginChecks(eventLoop: loop)
            var answers = 0
            func add(_ name: String, isWanted: Bool = true) {
                let isTaken = checks.make(
                    for: String(name.prefix(1)),
                    isWanted: { isWanted },
                    check: { () -> Bool in
                        if name == "a1" { gate.wait() }
                        order.withLock { $0.append(name) }
                        return true
                    },
                    then: { result in
                        #expect((result != nil) == isWanted)
                        answers += 1
                        if answers == 6 { done.succeed() }
                    }
                )
                #expect(isTaken)
            }
            for name in ["a1", "a2", "a3"] { add(name) }
            add("b1")
            add("b2", isWanted: false)
            add("c1")
            #expect(checks.count == 5)
            gate.signal()
        }.get()
        try await done.futureResult.get()
        #expect(order.withLock { $0 } == ["a1", "a2", "b1", "c1", "a3"])
    }

    @Test func `there is an end to what waits, and one address leaves room for others`()
        async throws
    {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        try await loop.submit {
            let checks = LoginChecks(eventLoop: loop)
            // The first check ends only after this turn of the loop; all others wait behind it.
            var isWanted = true
            func taken(of address: String) -> Int {
                (0..<3_000).count { _ in
                    checks.make(for: address, isWanted: { isWanted }, check: {}, then: { _ in })
                }
            }
            let most = LoginChecks.waitingPerAddressMax
            #expect(
                ["a", "b", "c", "d", "e", "f"].map(taken) == [most + 1, most, most, most, most, 0]
            )
            isWanted = false
        }.get()
    }
}
