import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import KafkaClient

/// Work that goes on slowly is not given up.
@Suite(.timeLimit(.minutes(1))) struct SlowLinkTests {
    private static let values = (0..<40).map { "value \($0)" }
    private let clock = ManualClock()

    @Test func `records that have long waited for their turn are tried again`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(clock: clock)
        await broker.with { state in
            state.mischief = { api, number in
                api == .produce && number == 20 ? .refuse(.notLeaderOrFollower) : .none
            }
        }
        var options = ProducerTests.oneByOne
        options.deliveryTimeout = .seconds(2)
        let producer = await Producer(client, options: options) { _, report in
            if report.baseOffset == 0 { clock.advance(by: .seconds(3)) }
        }
        try await producer.send(Self.values.map { ClusterClientTests.record($0) })
        await producer.flush()
        #expect(await broker.values("orders") == Self.values)
        await producer.close()
        await client.close()
        await broker.stop()
    }

    @Test func `a range is not given up while its records arrive`() async throws {
        // A step of more than a second would count as time in which the process was stopped.
        let deadline = TimeAmount.milliseconds(400)
        let (broker, client) = try await ClusterClientTests.setUp(deadline: deadline, clock: clock)
        try await ClusterClientTests.send(["a"], over: client)
        await broker.with { state in
            state.bytesBeforeHold = 10
            state.mischief = { [unowned state] api, number in
                state.holdsAnswers = api == .fetch && number == 1
                return .none
            }
        }
        let reading = Task { try await client.read([PartitionName("orders", 0): 0..<1]) { _ in } }
        try await Reports().until("a part of the answer has come") {
            await client.onLoop { core, done in done(!core.arrivingFetches.isEmpty) }
        }
        clock.advance(by: deadline * 2)
        try await Reports().until("the reader has seen that it is late") { clock.wasRead }
        await broker.with { state in
            state.mischief = { _, _ in .none }
            state.releaseAnswers()
        }
        #expect(try await reading.value.isEmpty)
        await client.close()
        await broker.stop()
    }

    /// A connection on a clock that the test moves; its requests have three seconds.
    private func connect() -> (BrokerConnection, EmbeddedEventLoop, EmbeddedChannel) {
        var options = ClientOptions()
        options.requestTimeout = .seconds(3)
        let address = Address(host: "127.0.0.1", port: 9092)
        let connection = BrokerConnection(address: address, options: options)
        let loop = EmbeddedEventLoop()
        return (connection, loop, EmbeddedChannel(handler: connection, loop: loop))
    }

    @Test func `a connection is kept as long as answers come`() throws {
        let (connection, loop, channel) = connect()
        var answerCount = 0
        for _ in 1...5 {
            connection.send(.produce, version: 3) { _, _ in
            } completion: { result in
                if case .success = result { answerCount += 1 }
            }
        }
        for correlationID: Int32 in 1...4 {
            loop.advanceTime(by: .seconds(2))
            var answer = ByteBuffer(integer: Int32(4))
            answer.writeInteger(correlationID)
            try channel.writeInbound(answer)
        }
        #expect(answerCount == 4)
        #expect(!connection.isClosed)
        // The last answer never comes.
        loop.advanceTime(by: .seconds(4))
        #expect(connection.isClosed)
        _ = try channel.finish(acceptAlreadyClosed: true)
    }

    @Test(arguments: [true, false])
    func `a connection is kept while a long request goes out`(hasBacklog: Bool) throws {
        let (connection, loop, channel) = connect()
        // The broker takes bytes for ten seconds, and never answers.
        var looks = 0
        connection.lookAtKernel = { _ in
            looks += 1
            return SendProgress(acknowledged: min(looks, 20) * 1000, unsent: hasBacklog ? 1000 : 0)
        }
        connection.send(.produce, version: 3) { _, _ in
        } completion: { _ in
        }
        for _ in 0..<20 { loop.advanceTime(by: .milliseconds(500)) }
        #expect(connection.isClosed == !hasBacklog)
        for _ in 0..<8 { loop.advanceTime(by: .milliseconds(500)) }
        #expect(connection.isClosed)
        _ = try channel.finish(acceptAlreadyClosed: true)
    }

    @Test func `less is asked for after an answer that was cut off`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        try await ClusterClientTests.send(["a"], over: client)
        await broker.with { state in
            state.bytesBeforeHold = 10
            state.mischief = { [unowned state] api, number in
                state.holdsAnswers = api == .fetch && number == 1
                return .none
            }
        }
        let consumer = await Consumer(client, from: [(PartitionName("orders", 0), 0)]) { _ in }
        try await Reports().until("a part of the answer has come") {
            await client.onLoop { core, done in done(!core.arrivingFetches.isEmpty) }
        }
        await client.onLoop { core, done in
            for address in core.arrivingFetches.keys {
                core.openConnection(to: address)?.fail(.timedOut("the link is down"))
            }
            done(())
        }
        #expect(await consumer.reductionCount() == 1)
        await broker.with { $0.mischief = { _, _ in .none } }
        await consumer.stop()
        await client.close()
        await broker.stop()
    }
}
