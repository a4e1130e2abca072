import KafkaClient
import KafkaProtocol
import Model
import NIOCore
import Synchronization
import Testing

@Suite struct LoginTests {
    /// A broker that knows alice, and a client that logs in.
    private func setUp(_ login: ClientLogin?) async throws -> (FakeBroker, ClusterClient) {
        let broker = try await FakeBroker.start()
        await broker.create("orders")
        await broker.with { $0.passwords = ["alice": "secret"] }
        var options = ClientOptions()
        options.deadline = .seconds(20)
        options.retryPause = .milliseconds(5)
        options.login = login
        return (broker, ClusterClient(bootstrap: [broker.address], options: options))
    }

    /// What a client is told that is not let in.
    private func refusal(_ login: ClientLogin) async throws -> String {
        let (broker, client) = try await setUp(login)
        var text = "it was let in"
        do throws(KafkaClientError) {
            _ = try await client.describe(topics: nil)
        } catch {
            text = error.description
        }
        // What is wrong stays wrong: to try again would look like an attack.
        #expect(await broker.with { $0.requests[.saslHandshake] } == 1)
        await client.close()
        await broker.stop()
        return text
    }

    @Test(arguments: [SaslMechanism.plain, .scramSHA256, .scramSHA512])
    func `a user with the right password is let in`(mechanism: SaslMechanism) async throws {
        let login = ClientLogin.password(user: "alice", password: "secret", mechanism: mechanism)
        let (broker, client) = try await setUp(login)
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["orders"])
        await client.close()
        await broker.stop()
    }

    private final class Secret: Sendable {
        let text = Mutex("old")
    }

    @Test func `a password that changes is asked for at each login`() async throws {
        let secret = Secret()
        let login = ClientLogin.changingPassword(
            user: "alice",
            read: { secret.text.withLock { $0 } },
            mechanism: .plain
        )
        let (broker, client) = try await setUp(login)
        await #expect(throws: KafkaClientError.self) { try await client.describe(topics: nil) }
        secret.text.withLock { $0 = "secret" }
        #expect(try await client.describe(topics: nil).topics.map(\.name) == ["orders"])
        await client.close()
        await broker.stop()
    }

    @Test func `who is refused learns why, and does not try again`() async throws {
        for mechanism in [SaslMechanism.plain, .scramSHA256] {
            for (user, password) in [("alice", "wrong"), ("bob", "secret")] {
                let text = try await refusal(
                    .password(user: user, password: password, mechanism: mechanism)
                )
                #expect(text.hasSuffix("the user \(user) or the password is wrong"), "\(text)")
            }
        }
        let token = try await refusal(.token { "x" })
        #expect(token.contains("it takes PLAIN, SCRAM-SHA-256, SCRAM-SHA-512"), "\(token)")
    }

    @Test(.timeLimit(.minutes(1)))
    func `who does not say who it is learns that the broker wants it`() async throws {
        let (broker, client) = try await setUp(nil)
        do throws(KafkaClientError) {
            _ = try await client.describe(topics: nil)
            Issue.record("nobody is let in without a password")
        } catch {
            #expect(error.description.contains("it wants a user (PLAIN"), "\(error)")
        }
        await client.close()
        await broker.stop()
    }

    @Test func `where nobody logs in, a user is told so`() async throws {
        let login = ClientLogin.password(user: "a", password: "b", mechanism: .plain)
        let (broker, client) = try await setUp(login)
        await broker.with { $0.passwords = [:] }
        await #expect(
            throws: KafkaClientError.login(
                address: broker.address.description,
                reason: "nobody logs in at this port"
            )
        ) {
            try await client.describe(topics: nil)
        }
        await client.close()
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a client logs in again before its time is over, and others wait`() async throws {
        let login = ClientLogin.password(
            user: "alice",
            password: "secret",
            mechanism: .scramSHA256
        )
        let (broker, client) = try await setUp(login)
        // It is over at once: each request comes after another login.
        await broker.with { $0.loginMilliseconds = 1 }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<20 {
                group.addTask {
                    let cluster = try await client.describe(topics: nil)
                    #expect(cluster.topics.map(\.name) == ["orders"])
                }
            }
            try await group.waitForAll()
        }
        _ = try await client.describe(topics: nil)
        #expect(await broker.with { $0.requests[.saslHandshake] ?? 0 } > 1)
        // All on one connection.
        #expect(await broker.with { $0.requests[.apiVersions] } == 1)
        // Whose password has changed meanwhile learns it, and so does everybody who waits.
        await broker.with { $0.passwords = ["alice": "other"] }
        await #expect(throws: KafkaClientError.self) { try await client.describe(topics: nil) }
        await client.close()
        await broker.stop()
    }
}
