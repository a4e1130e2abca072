import Glibc
import KafkaClient
import KafkaProtocol
import Model
import NIOCore
import Testing

/// Work that goes on slowly is not given up.
///
/// The pauses here are the slow link.
@Suite(.timeLimit(.minutes(1))) struct SlowLinkTests {
    private static let values = (0..<40).map { "value \($0)" }

    @Test func `records that have long waited for their turn are tried again`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.mischief = { api, number in
                api == .produce && number == 20 ? .refuse(.notLeaderOrFollower) : .none
            }
        }
        var options = ProducerTests.oneByOne
        options.deliveryTimeout = .seconds(2)
        let producer = await Producer(client, options: options) { _, report in
            if report.baseOffset == 0 { _ = usleep(2_100_000) }
        }
        try await producer.send(Self.values.map { ClusterClientTests.record($0) })
        await producer.flush()
        #expect(await broker.values("orders") == Self.values)
        await producer.close()
        await client.close()
        await broker.stop()
    }

    @Test func `a range is not given up while its records arrive`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .seconds(2))
        try await ClusterClientTests.send(["a"], over: client)
        await broker.with { state in
            state.bytesBeforeHold = 10
            state.mischief = { [unowned state] api, number in
                state.holdsAnswers = api == .fetch && number == 1
                return .none
            }
        }
        let reading = Task { try await client.read([PartitionName("orders", 0): 0..<1]) { _ in } }
        try await Task.sleep(for: .seconds(3))
        await broker.with { state in
            state.mischief = { _, _ in .none }
            state.releaseAnswers()
        }
        #expect(try await reading.value.isEmpty)
        await client.close()
        await broker.stop()
    }

    @Test func `a connection is kept as long as answers come`() async throws {
        // A produce request gets two seconds more; all answers together take four.
        let (broker, client) = try await ClusterClientTests.setUp(requestTimeout: .seconds(1))
        await broker.with { state in
            state.mischief = { [unowned state] api, _ in
                state.holdsAnswers = api == .produce
                return .none
            }
        }
        var options = ProducerTests.oneByOne
        // So a batch that is sent again shows in the partition.
        options.isIdempotent = false
        options.inFlightPerPartitionMax = Self.values.count
        let reports = Reports()
        let producer = await Producer(client, options: options) { reports.add($1) }
        try await producer.send(Self.values.map { ClusterClientTests.record($0) })
        while reports.count < Self.values.count {
            try await Task.sleep(for: .milliseconds(100))
            await broker.with { if !$0.heldAnswers.isEmpty { $0.heldAnswers.removeFirst()() } }
        }
        #expect(await broker.values("orders") == Self.values)
        await producer.close()
        await client.close()
        await broker.stop()
    }
}
