import Synchronization
import Testing

@testable import InterBroker

/// Calls that leave room for heartbeats.
@Suite(.timeLimit(.minutes(1))) struct HandshakeTurnsTests {
    private final class Daemon: Sendable {
        let turns = HandshakeTurns()
        let begun = Atomic(0)
        let answers = Atomic(false)

        func call(fails: Bool) async -> Bool {
            let target = InterBrokerTarget(id: 1, address: "c1:9192")
            let isOpen = try? await turns.run(to: target) { () throws(InterBrokerError) -> Bool in
                begun.add(1, ordering: .relaxed)
                while !answers.load(ordering: .relaxed) { await Task.yield() }
                if fails { throw .missingAddress }
                return true
            }
            return isOpen == true
        }
    }

    @Test(arguments: [false, true])
    func `two shake hands, and the others follow them or fail with them`(fails: Bool) async throws {
        let daemon = Daemon()
        defer { daemon.answers.store(true, ordering: .relaxed) }
        let calls = (0..<9).map { _ in Task { await daemon.call(fails: fails) } }
        try await eventually("all have come") {
            daemon.turns.count == 9 && daemon.begun.load(ordering: .relaxed) == 2
        }
        let impatient = Task { await daemon.call(fails: fails) }
        impatient.cancel()
        #expect(await impatient.value == false)
        daemon.answers.store(true, ordering: .relaxed)
        for call in calls { #expect(await call.value == !fails) }
        let (begun, left) = (daemon.begun.load(ordering: .relaxed), daemon.turns.count)
        #expect(begun == (fails ? 2 : 9))
        #expect(left == 0)
    }
}
