import Glibc
import KafkaProtocol
import NIOCore
import Synchronization
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(1))) struct SlowPartTests {
    private final class Times: Sendable {
        let all = Mutex<[NIODeadline]>([])
    }

    /// A slow machine only makes the pause longer, so this cannot fail there.
    @Test func `after a slow part of a long request the loop is left to others for as long`()
        async throws
    {
        let broker = try await TestBroker.start(change: { $0.superUsers = [] })
        let times = Times()
        // Each name is refused, and the first refusal makes its part slow.
        try await broker.reference.run { broker in
            broker.rights.denied = { _ in
                if times.all.withLock({ $0.isEmpty }) { usleep(300_000) }
                times.all.withLock { $0.append(.now()) }
            }
        }
        let client = try await broker.client()
        var request = FindCoordinatorRequest()
        request.coordinatorKeys = (0...LongRequests.itemsMax).map { "group-\($0)" }
        let found = try await client.call(
            .findCoordinator,
            4,
            request,
            FindCoordinatorResponse.self
        )
        #expect(found.coordinators.count == request.coordinatorKeys.count)
        let all = times.all.withLock { $0 }
        let longest = zip(all.dropFirst(), all).map { $0 - $1 }.max()
        #expect(longest ?? .zero >= .milliseconds(300))
        await client.close()
        try await broker.stop()
    }
}
