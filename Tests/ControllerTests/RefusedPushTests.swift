import InterBrokerProtocol
import Model
import Telemetry
import Testing

@testable import Controller

@Suite struct RefusedPushTests {
    @Test func `the network is not blamed when a broker cannot store the epoch`() async throws {
        let world = await World()
        func waitForAdvice(with word: String) async throws {
            try await world.settle(step: .milliseconds(250)) {
                try await world.heartbeat(3)
                let troubles = await world.controller.reachTroubles
                return troubles.count == 1 && troubles[0].advice.contains(word)
            }
        }
        world.brokers.change(3) { $0.refusal = .epochNotStored(1) }
        try await world.registerAll()
        try await waitForAdvice(with: "inodes")
        world.brokers.change(3) { $0.refusal = Refusal("IP address not allowed") }
        try await waitForAdvice(with: "peer_allow_list")
        let gauge = await world.controller.metrics.unreachedBroker
        try await world.settle { gauge.value == 1 }
        world.brokers.change(3) { $0.refusal = nil }
        try await world.settle { await world.controller.reachTroubles.isEmpty }
        try await world.settle { gauge.value == 0 }
    }
}
