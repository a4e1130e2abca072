import Dispatch
import KafkaProtocol
import LogCapture
import Model
import Security
import Testing

@testable import BrokerServer

/// Clients give up after a refused login, so a lack of room must not look like one.
@Suite("Logins at a busy broker")
struct BusyLoginTests {
    @Test func `the last places go only to clients that log in`() async throws {
        let scene = try await LoginScene.start { $0.limits.connectionsMax = 12 }
        var clients: [TestClient] = []
        for _ in 0..<10 { clients.append(try await scene.client()) }
        try await clients[9].waitForClose()
        #expect(scene.broker.log.texts.contains { $0.contains("have not logged in yet") })
        for client in clients.prefix(2) { _ = try await client.logIn("alice", nil, .plain) }
        let answer = try await scene.client().logIn("bob", nil, .plain)
        #expect(answer.errorCode == 0)
        try await scene.stop()
    }

    @Test func `a password that finds no room to wait is not refused`() async throws {
        let scene = try await LoginScene.start()
        let gate = DispatchSemaphore(value: 0)
        try await scene.broker.reference.run { broker in
            // The first check holds the thread, and the others take all places.
            for number in 0...LoginChecks.waitingMax {
                _ = broker.logins.checks.make(
                    for: "address \(number % 10)",
                    isWanted: { number == 0 },
                    check: { gate.wait() },
                    then: { _ in }
                )
            }
        }
        let answer = try? await scene.client().logIn("alice", nil, .plain)
        gate.signal()
        #expect(answer?.errorCode == nil)
        try await scene.stop()
    }
}
