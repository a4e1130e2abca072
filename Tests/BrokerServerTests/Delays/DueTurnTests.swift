import NIOCore
import NIOEmbedded
import Synchronization
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct DueTurnTests {
    @Test func `room for due messages goes to those who have waited longest`() async throws {
        final class Turns: Sendable { let taken = Mutex<[Int]>([]) }
        let turns = Turns()
        let broker = try await TestBroker.start()
        let mayPass = try await broker.reference.run { broker in
            let service = broker.shard.delays
            withExtendedLifetime(DelayService.Reservation(1 << 30, service)) {
                for number in 0..<3 {
                    service.waitToRead { turns.taken.withLock { $0.append(number) } }
                }
            }
            return service.mayRead
        }
        #expect(!mayPass)
        try await eventually { turns.taken.withLock { $0 } == [0, 1, 2] }
        #expect(try await broker.reference.run { $0.shard.delays.mayRead })
        try await broker.stop()
    }

    @Test func `after many short messages the next ones wait for another turn`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let service = manual.broker.shard.delays
        _ = service.reserve(lengths: Array(repeating: 1, count: 10_000))
        manual.settle()
        #expect(!service.mayRead)
        manual.loop.advanceTime(by: .milliseconds(1))
        #expect(service.mayRead)
    }
}
