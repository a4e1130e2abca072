import KafkaProtocol
import LogCapture
import Model
import Security
import Testing

@testable import BrokerServer

/// A broker that has heard no controller since its start may lack the newest passwords.
@Suite("Logins at a broker that was away")
struct OldUsersTests {
    private static let refused = KafkaError.saslAuthenticationFailed.rawValue

    private static func restartAlone() async throws -> LoginScene {
        let first = try await LoginScene.start()
        try await first.stop()
        let broker = try await TestBroker.start(after: first.broker, answers: false)
        return try await LoginScene.listen(at: broker, LoginScene.mechanisms)
    }

    @Test(arguments: [SaslMechanism.scramSHA256, .plain])
    func `no password is called wrong before a controller was heard`(
        mechanism: SaslMechanism
    ) async throws {
        let scene = try await Self.restartAlone()
        let known = try await scene.client().logIn("alice", nil, mechanism)
        #expect(known.errorCode == 0)
        for user in ["alice", "carol"] {
            let client = try await scene.client()
            let answer = try? await client.logIn(user, "newer", mechanism)
            #expect(answer?.errorCode == nil)
            try await client.waitForClose()
            #expect(scene.broker.log.texts.contains { $0.contains("login of User:\(user)") })
        }
        try await scene.broker.reference.run { $0.metadata.confirm() }
        let later = try await scene.client().logIn("carol", "newer", mechanism)
        #expect(later.errorCode == Self.refused)
        try await scene.stop()
    }

    @Test func `the console and the tools still hear of a wrong password`() async throws {
        let scene = try await Self.restartAlone()
        let client = try await scene.client()
        var request = ApiVersionsRequest()
        request.clientSoftwareName = "martlet"
        request.clientSoftwareVersion = "0.1"
        _ = try await client.call(.apiVersions, 3, request, ApiVersionsResponse.self)
        let answer = try await client.logIn("alice", "a guess")
        #expect(answer.errorCode == Self.refused)
        try await scene.stop()
    }
}
