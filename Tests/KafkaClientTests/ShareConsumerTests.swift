import KafkaProtocol
import Model
import NIOCore
import RecordBatch
import Testing

@testable import KafkaClient

/// A member of a share group, against brokers that follow a script.
@Suite(.timeLimit(.minutes(1))) struct ShareConsumerTests {
    /// Two brokers that lead one partition each, and a member.
    private struct Scene {
        let brokers: [FakeBroker]
        let client: ClusterClient
        let consumer: ShareConsumer
        var events: AsyncStream<ShareEvent>.Iterator
        var broker: FakeBroker { brokers[0] }

        init(records: [Int], lockMs: Int32 = 60_000, limits: RecordLimits = RecordLimits())
            async throws
        {
            let (first, client) = try await ClusterClientTests.setUp(
                partitions: records.count,
                requestTimeout: .hours(1)
            )
            brokers = [first, try await FakeBroker.start(id: 1, joining: first)]
            self.client = client
            await first.with { state in
                state.share.lockMs = lockMs
                state.leaders[.init(topic: "orders", partition: 1)] = 1
                for (partition, count) in records.enumerated() where count > 0 {
                    state.topics["orders"]?[partition].batches = [batch(of: count)]
                    state.topics["orders"]?[partition].nextOffset = Int64(count)
                }
            }
            let (stream, input) = AsyncStream.makeStream(of: ShareEvent.self)
            events = stream.makeAsyncIterator()
            consumer = await ShareConsumer(client, group: "g", topics: ["orders"], limits: limits) {
                input.yield($0)
            }
        }

        /// Asks for records, and waits for them.
        mutating func take(_ count: Int) async -> [SharedRecord] {
            consumer.request(count)
            var taken: [SharedRecord] = []
            while taken.count < count, let event = await events.next() {
                if case .records(let records) = event { taken += records }
            }
            return taken
        }

        mutating func nextLost() async -> UInt64? {
            while let event = await events.next() {
                if case .lost(let ticket) = event { return ticket }
            }
            return nil
        }

        func wait(_ holds: @escaping @Sendable (FakeBroker.State) -> Bool) async throws {
            while await !broker.with(holds) { try await Task.sleep(for: .milliseconds(5)) }
        }

        func end() async {
            await consumer.close()
            await client.close()
            for broker in brokers { await broker.stop() }
        }
    }

    private static func batch(of count: Int) -> [UInt8] {
        var builder = RecordBatchBuilder()
        for number in 0..<count { builder.append(key: nil, value: [UInt8(number)], timestamp: 1) }
        return builder.build()
    }

    @Test func `no more is held than was asked for, and each outcome arrives`() async throws {
        var scene = try await Scene(records: [10])
        let records = await scene.take(3)
        #expect(records.map(\.record.value) == [[0], [1], [2]])
        for (record, outcome) in zip(records, Acknowledgement.allCases) {
            try await scene.consumer.acknowledge([record.ticket], as: outcome)
        }
        let states = await scene.broker.with { $0.share.records[0] }
        #expect(states == [0: .done(type: 1), 2: .done(type: 3)])
        let again = await scene.take(1)
        #expect(again.map(\.record.offset) == [1] && again.map(\.deliveryCount) == [2])
        let consumer = scene.consumer
        await #expect(throws: KafkaClientError.self, "the first delivery is over") {
            try await consumer.acknowledge([records[1].ticket], as: .accept)
        }
        await scene.end()
        #expect(await scene.broker.with { $0.share.heldCount == 0 && $0.share.epochs.isEmpty })
    }

    @Test func `one record at a time, every leader has its turn`() async throws {
        var scene = try await Scene(records: [50, 2])
        var seen: [Int32] = []
        while seen.count(where: { $0 == 1 }) < 2 || !seen.contains(0) {
            seen += await scene.take(1).map(\.partition.partition)
        }
        #expect(seen.count < 52, "the short partition has not waited for the long one")
        #expect(await scene.broker.with { $0.share.heldCount } == seen.count)
        await scene.end()
    }

    @Test func `an acknowledgement follows a leader that moves, over a lost connection`()
        async throws
    {
        var scene = try await Scene(records: [2])
        let first = await scene.take(1)
        await scene.broker.with { state in
            state.leaders[.init(topic: "orders", partition: 0)] = 1
            state.mischief = { api, count in api == .shareAcknowledge && count == 2 ? .drop : .none
            }
        }
        try await scene.consumer.acknowledge(first.map(\.ticket), as: .accept)
        #expect(await scene.broker.with { $0.share.records[0] } == [0: .done(type: 1)])
        #expect(await scene.take(1).map(\.record.offset) == [1])
        await scene.end()
    }

    @Test(arguments: [false, true])
    func `a former leader that is silent is not waited for`(acknowledges: Bool) async throws {
        var scene = try await Scene(records: [2])
        let first = await scene.take(1)
        await scene.broker.with { state in
            state.leaders[.init(topic: "orders", partition: 0)] = 1
            state.silentBroker = 0
        }
        if acknowledges { try await scene.consumer.acknowledge(first.map(\.ticket), as: .accept) }
        #expect(await scene.take(1).map(\.record.offset) == [1])
        await scene.broker.with { $0.silentBroker = nil }
        await scene.end()
    }

    @Test func `a record that is not held any more does not take the others with it`() async throws
    {
        var scene = try await Scene(records: [3])
        let tickets = await scene.take(3).map(\.ticket)
        await scene.broker.with { $0.share.records[0]?[1] = .held(by: "another") }
        let consumer = scene.consumer
        await #expect(throws: KafkaClientError.refused(.invalidRecordState, message: nil)) {
            try await consumer.acknowledge(tickets, as: .accept)
        }
        let states = await scene.broker.with { $0.share.records[0] }
        #expect(states == [0: .done(type: 1), 1: .held(by: "another"), 2: .done(type: 1)])
        await scene.end()
    }

    @Test func `locks are renewed, and one that was taken away is told`() async throws {
        var scene = try await Scene(records: [1], lockMs: 3_000)
        let ticket = await scene.take(1).first?.ticket
        // Also by a member that has left its partitions to the others.
        scene.consumer.stopFetching()
        try await scene.wait { $0.share.renewals >= 2 && $0.share.epochs.isEmpty }
        await scene.broker.with { $0.share.records[0]?[0] = .held(by: "another") }
        #expect(await scene.nextLost() == ticket)
        await scene.end()
    }

    @Test func `a lock ends by the member's own clock while the leader is silent`() async throws {
        var scene = try await Scene(records: [1], lockMs: 300)
        await scene.broker.with {
            $0.mischief = { api, _ in api == .shareAcknowledge ? .drop : .none }
        }
        let ticket = await scene.take(1).first?.ticket
        #expect(await scene.nextLost() == ticket)
        await scene.end()
    }

    @Test func `a member that was forgotten joins again, and a refusal is told`() async throws {
        var scene = try await Scene(records: [1])
        try await scene.wait { $0.share.joins == 1 }
        await scene.broker.with { $0.share.epochs = [:] }
        try await scene.wait { $0.share.joins == 2 }
        await scene.broker.with { $0.share.refusal = .groupAuthorizationFailed }
        let refusal = KafkaClientError.refused(.groupAuthorizationFailed, message: nil)
        while let event = await scene.events.next(), event != .trouble(refusal, isLasting: true) {}
        #expect(await scene.take(1).count == 1)
        await scene.end()
    }

    @Test func `a record beyond the limits is held like any other`() async throws {
        var limits = RecordLimits()
        limits.valueBytesMax = 0
        var scene = try await Scene(records: [1], limits: limits)
        let records = await scene.take(1)
        #expect(records.map(\.excess) == [.value(bytes: 1)])
        try await scene.consumer.acknowledge(records.map(\.ticket), as: .reject)
        #expect(await scene.broker.with { $0.share.records[0] } == [0: .done(type: 3)])
        await scene.end()
    }

    /// Millions of headers fit into a small compressed batch, and would take gigabytes when read.
    @Test func `the content of a record beyond the limits is not read`() throws {
        let header = Record.Header(key: [1], value: nil)
        let long = [UInt8](repeating: 7, count: 200)
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: [0], timestamp: 10)
        builder.append(key: [1], value: long, headers: [header, header], timestamp: 11)
        builder.append(key: nil, value: long + [7], timestamp: 12)
        builder.append(key: nil, value: nil, headers: [header, header, header], timestamp: 13)
        builder.append(key: long, value: [4], timestamp: 14)
        builder.append(key: nil, value: [5], headers: [.init(key: [], value: long)], timestamp: 15)
        builder.append(key: nil, value: [6], timestamp: 16)
        var limits = RecordLimits()
        (limits.valueBytesMax, limits.keyAndHeadersBytesMax, limits.headersMax) = (200, 100, 2)
        var acquired = AcquiredRecords(limits: limits)
        var range = AcquiredRecords.Range()
        (range.firstOffset, range.lastOffset) = (1, 5)

        let bytes = ByteBuffer(bytes: builder.build())
        let found = try acquired.pick([range], from: bytes, of: .init("t", 0))

        let excesses: [RecordLimits.Excess?] = [
            nil, .value(bytes: 201), .keyAndHeaders, .keyAndHeaders, .keyAndHeaders,
        ]
        #expect(found.records.map(\.excess) == excesses)
        #expect(found.gaps.isEmpty)
        let whole = FetchedRecord(
            offset: 1,
            timestamp: 11,
            key: [1],
            value: long,
            packedHeaders: PackedHeaders([header, header])
        )
        let empty = (Int64(2)...5).map {
            FetchedRecord(
                offset: $0,
                timestamp: $0 + 10,
                key: nil,
                value: nil,
                packedHeaders: PackedHeaders()
            )
        }
        #expect(found.records.map(\.record) == [whole] + empty)
    }

    @Test func `bytes behind the last record do no harm`() throws {
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: [1], timestamp: 1)
        let bytes = builder.build(codec: 0) { (records: [UInt8]) -> [UInt8] in records + [0] }
        var acquired = AcquiredRecords()
        var range = AcquiredRecords.Range()
        (range.firstOffset, range.lastOffset) = (0, 0)
        let found = try acquired.pick([range], from: ByteBuffer(bytes: bytes), of: .init("t", 0))
        #expect(found.records.map(\.record.value) == [[1]])
    }

    @Test func `acquired offsets without a record are gaps, and nonsense is refused`() throws {
        var bytes = Self.batch(of: 2)
        bytes += Self.batch(of: 2)
        // The second batch begins at offset 5.
        bytes[bytes.count / 2 + 7] = 5
        func pick(_ offsets: (Int64, Int64)...) throws -> AcquiredRecords.Found {
            var acquired = AcquiredRecords()
            let ranges = offsets.map { first, last in
                var range = AcquiredRecords.Range()
                (range.firstOffset, range.lastOffset) = (first, last)
                return range
            }
            return try acquired.pick(ranges, from: ByteBuffer(bytes: bytes), of: .init("t", 0))
        }
        let found = try pick((1, 5))
        #expect(found.records.map(\.record.offset) == [1, 5] && found.gaps == [2...4])
        #expect(throws: KafkaClientError.self) { try pick((6, 7)) }
        #expect(throws: KafkaClientError.self) { try pick((1, 0)) }
        #expect(throws: KafkaClientError.self) { try pick((0, 1), (1, 5)) }
        #expect(throws: KafkaClientError.self) { try pick((0, .max)) }
    }
}
