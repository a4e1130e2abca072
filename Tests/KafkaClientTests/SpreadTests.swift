import KafkaClient
import KafkaProtocol
import Model
import NIOCore
import Synchronization
import Testing

@Suite struct SpreadTests {
    @Test func `short inputs go to all partitions, and long ones fill a batch of each in turn`() {
        var random = SystemRandomNumberGenerator()
        var first: Set<Int32> = []
        for _ in 0..<1_000 {
            var spread = PartitionSpread(partitions: 4, batchSize: 100, using: &random)
            let start = spread.next(90)
            first.insert(start)
            #expect(spread.next(1) == (start + 1) % 4)
            #expect(spread.next(1) == (start + 1) % 4)
        }
        #expect(first == [0, 1, 2, 3])
    }

    @Test func `who waits for a broker is told so once`() async throws {
        let told = Mutex<[KafkaClientError]>([])
        var options = ClientOptions()
        options.deadline = .seconds(60)
        options.onDelay = { error in told.withLock { $0.append(error) } }
        let broker = try await FakeBroker.start()
        // It answers only some tries after the client has told of its wait.
        await broker.with { state in
            var laterTries = 0
            state.mischief = { api, _ in
                guard api == .metadata else { return .none }
                if told.withLock({ !$0.isEmpty }) { laterTries += 1 }
                return laterTries > 6 ? .none : .drop
            }
        }
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        _ = try await client.describe(topics: nil)
        await client.close()
        await broker.stop()
        #expect(told.withLock { $0 }.map(\.isUnreachable) == [true])
    }
}
