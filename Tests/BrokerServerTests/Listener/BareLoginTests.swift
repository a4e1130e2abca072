import KafkaProtocol
import LogCapture
import Model
import NIOCore
import Security
import Testing

@testable import BrokerServer

extension TestClient {
    /// Chooses how to log in, with version 0.
    fileprivate func chooseBare(_ mechanism: SaslMechanism) async throws -> Int16 {
        var request = SaslHandshakeRequest()
        request.mechanism = mechanism.rawValue
        return try await call(.saslHandshake, 0, request, SaslHandshakeResponse.self).errorCode
    }

    /// Sends one message with only its size before it, and gives the answer.
    fileprivate func exchange(_ message: [UInt8]) async throws -> [UInt8] {
        var bytes = ByteBuffer(integer: Int32(message.count))
        bytes.writeBytes(message)
        return Array(try await send(bytes).get().readableBytesView)
    }

    fileprivate func logInBare(
        _ user: String,
        _ password: String,
        _ mechanism: SaslMechanism
    ) async throws {
        #expect(try await chooseBare(mechanism) == 0)
        if mechanism == .plain {
            let answer = try await exchange(Array("\0\(user)\0\(password)".utf8))
            #expect(answer.isEmpty)
        } else {
            var scram = ScramClient(mechanism, user: user, password: password)
            let proof = try scram.answer(try await exchange(scram.firstMessage))
            try scram.verify(try await exchange(proof))
        }
    }
}

/// Logins after version 0 of SaslHandshake, which kafka-python 2.0 sends to every broker.
@Suite("Logins with bare messages")
struct BareLoginTests {
    @Test(arguments: [SaslMechanism.scramSHA256, .scramSHA512, .plain])
    func `the right password is taken, and a wrong one ends the connection`(
        mechanism: SaslMechanism
    ) async throws {
        let scene = try await LoginScene.start()
        let alice = try await scene.client()
        try await alice.logInBare("alice", "secret of alice", mechanism)
        #expect(try await alice.isServed())
        let other = try await scene.client()
        await #expect(throws: (any Error).self) {
            try await other.logInBare("alice", "secret of bob", mechanism)
        }
        try await other.waitForClose()
        let words = "login of User:alice at 127.0.0.1 with \(mechanism.rawValue)"
        #expect(scene.broker.log.texts.contains { $0.contains(words) })
        try await scene.stop()
    }

    @Test func `a message may be shorter than a header`() async throws {
        let scene = try await LoginScene.start([.plain])
        try await scene.setPassword(of: "al", "pw")
        let client = try await scene.client()
        try await client.logInBare("al", "pw", .plain)
        #expect(try await client.isServed())
        try await scene.stop()
    }

    @Test func `a request in place of a message is not served, and little is read`() async throws {
        let scene = try await LoginScene.start([.scramSHA256])
        let client = try await scene.client()
        #expect(try await client.chooseBare(.scramSHA256) == 0)
        await #expect(throws: (any Error).self) { try await client.isServed() }

        let large = try await scene.client()
        #expect(try await large.chooseBare(.scramSHA256) == 0)
        var head = ByteBuffer(integer: Int32(70_000))
        head.writeInteger(ApiKey.produce.rawValue)
        try await large.push(head)
        try await large.waitForClose()
        #expect(scene.broker.log.texts.contains { $0.contains("exceeds its limit") })
        try await scene.stop()
    }

    @Test func `logging in again needs version 1`() async throws {
        let scene = try await LoginScene.start([.plain])
        let client = try await scene.client()
        try await client.logInBare("bob", "secret of bob", .plain)
        #expect(try await client.chooseBare(.plain) == KafkaError.unsupportedVersion.rawValue)
        #expect(try await client.logIn("bob", nil, .plain).errorCode == 0)
        #expect(try await client.isServed())
        try await scene.stop()
    }
}
