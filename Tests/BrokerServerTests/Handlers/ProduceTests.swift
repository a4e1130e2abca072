import AllocationCounter
import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import TestBuild
import Testing

@testable import BrokerServer

/// The way of produce requests through the table that holds them.
@Suite struct ProduceTests {
    private typealias TopicData = ProduceRequest.TopicProduceData

    private func topic(_ name: String, _ partitions: [(Int32, ByteBuffer?)]) -> TopicData {
        var topic = TopicData()
        topic.name = name
        topic.partitionData = partitions.map { partition, records in
            var data = TopicData.PartitionProduceData()
            data.index = partition
            data.records = records
            return data
        }
        return topic
    }

    private func request(_ topics: [TopicData], acks: Int16 = -1) -> ProduceRequest {
        var request = ProduceRequest()
        request.acks = acks
        request.timeoutMs = 60_000
        request.topicData = topics
        return request
    }

    @Test(arguments: Int16(3)...9)
    func `every topic and partition is answered in its place`(version: Int16) throws {
        let manual = try ManualBroker()
        manual.createTopic("a")
        manual.createTopic("b")
        let client = try manual.connect()
        let request = request([
            topic("a", [(0, testBatch(["1"])), (7, testBatch(["2"]))]), topic("none", []),
            topic("b", [(0, nil)]), topic("unknown", [(3, testBatch(["3"]))]),
            topic("a", [(0, testBatch(["4"]))]),
        ])
        manual.receive(TestClient.frame(.produce, version, request), on: client)
        manual.settle()
        let response = try #require(try manual.produced(on: client, version: version).first)
        #expect(response.responses.map(\.name) == ["a", "none", "b", "unknown", "a"])
        let parts = response.responses.map(\.partitionResponses)
        #expect(parts.map { $0.map(\.index) } == [[0, 7], [], [0], [3], [0]])
        #expect(parts.map { $0.map(\.errorCode) } == [[0, 3], [], [87], [3], [0]])
        #expect(parts.map { $0.map(\.baseOffset) } == [[0, -1], [], [-1], [-1], [1]])
        #expect(manual.broker.shard.produces.count == 0)
    }

    @Test func `of a request that ends too early nothing is appended`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let client = try manual.connect()
        let batch = testBatch(["a"])
        let whole = request([topic("t", [(0, batch)]), topic("t", [(0, batch)])])
        var frame = TestClient.frame(.produce, 3, whole)
        frame.moveWriterIndex(to: frame.writerIndex - 1)
        frame.setInteger(Int32(frame.readableBytes - 4), at: frame.readerIndex)
        manual.receive(frame, on: client)
        manual.settle()
        #expect(!manual.broker.hasClients)
        #expect(manual.broker.shard.table.partition("t", 0)?.highWatermark == 0)
        #expect(manual.broker.shard.produces.count == 0)
    }

    @Test func `a produce that takes too long is answered, and what it began ends later`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let client = try manual.connect()
        let frame = TestClient.frame(.produce, 9, request([topic("t", [(0, testBatch(["a"]))])]))
        manual.receive(frame, on: client)
        // The disk does nothing.
        manual.loop.run()
        #expect(try manual.produced(on: client).isEmpty)
        manual.broker.shard.produces.expire(at: .now())
        manual.loop.run()
        #expect(try manual.produced(on: client).isEmpty, "its time is not over")
        manual.broker.shard.produces.expire(at: .now() + .seconds(61))
        manual.loop.run()
        let late = try manual.produced(on: client).flatMap(\.responses)
        #expect(late.flatMap(\.partitionResponses).map(\.errorCode) == [7])
        #expect(manual.broker.shard.produces.count == 1, "its batch is on its way")
        manual.settle()
        #expect(manual.broker.shard.produces.count == 0)
        #expect(manual.broker.shard.table.partition("t", 0)?.highWatermark == 1)
        #expect(try manual.produced(on: client).isEmpty)
    }

    @Test(arguments: [false, true])
    func `a short timeout does not free the memory of a batch`(isStuck: Bool) throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let client = try manual.connect()
        var hasty = request([topic("t", [(0, testBatch([String(repeating: "a", count: 50_000)]))])])
        hasty.timeoutMs = 1
        manual.receive(TestClient.frame(.produce, 9, hasty), on: client)
        manual.broker.shard.produces.expire(at: .now() + .seconds(1))
        manual.loop.run()
        #expect(try manual.produced(on: client).count == 1)
        #expect(manual.broker.memory.held > 50_000)
        if isStuck {
            manual.broker.shard.produces.expire(at: .now() + .seconds(1) + WorkTurns.waitMax)
            #expect(manual.broker.memory.held == 0)
        }
        manual.settle()
        #expect(manual.broker.memory.held == 0 && manual.broker.shard.produces.count == 0)
    }

    @Test func `what a request takes in the table counts as its client's`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let client = try manual.connect()
        let empty = (Int32(1)...900).map { ($0, ByteBuffer?.none) }
        let topics = [topic("t", [(0, testBatch(["a"]))] + empty)]
        let frame = TestClient.frame(.produce, 9, request(topics))
        manual.receive(frame, on: client)
        #expect(manual.broker.shard.produces.count == 1)
        #expect(manual.broker.memory.held > 900 * MemoryLayout<ProduceTable.Part>.stride)
        manual.settle()
        #expect(
            try manual.produced(on: client).first?.responses.first?.partitionResponses.count == 901
        )
        #expect(manual.broker.shard.produces.count == 0)
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `nothing is left of the produces of a client that has gone`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let client = try manual.connect()
        let good = TestClient.frame(.produce, 9, request([topic("t", [(0, testBatch(["a"]))])]))
        let bad = TestClient.frame(.produce, 9, request([topic("u", [(0, testBatch(["a"]))])]))
        manual.receive(good, on: client)
        // Its answer is ready, and waits behind that of the first one.
        manual.receive(bad, on: client)
        #expect(manual.broker.shard.produces.count == 2)
        client.close(promise: nil)
        manual.settle()
        #expect(manual.broker.shard.produces.count == 0)
        #expect(manual.broker.memory.held == 0)
    }
}

/// What a produce costs in which nothing goes wrong.
@Suite struct ProduceAllocationTests {
    /// A receive buffer as NIO hands it over: much larger than what is in it.
    private func read(_ frames: ByteBuffer, times count: Int = 1) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: 16 << 10)
        for _ in 0..<count { buffer.writeImmutableBuffer(frames) }
        return buffer
    }

    private func median(_ counts: [Int]) -> Int { counts.sorted()[counts.count / 2] }

    @Test(.enabled(if: TestBuild.isBrokerOptimised))
    func `a steady produce asks at most three times for heap memory`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        let client = try manual.connect()
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        let frame = TestClient.frame(.produce, 9, request)
        var counts: [Int] = []
        for round in 0..<200 {
            for place in 0..<10 {
                let bytes = read(frame)
                let before = allocation_count()
                manual.receive(bytes, on: client)
                let count = Int(allocation_count() - before)
                // Tables grow in the first rounds; the first of a turn asks for the turn's end.
                if round >= 100, place > 0 { counts.append(count) }
            }
            manual.settle()
            #expect(try manual.produced(on: client).count == 10)
        }
        // Its own copy of the bytes takes two of them, the entry of the log the third.
        #expect(median(counts) <= 3)
        #expect(counts.reduce(0, +) <= 3 * counts.count + counts.count / 10)
    }

    @Test(.enabled(if: TestBuild.isBrokerOptimised))
    func `an answer to a produce asks for none`() throws {
        let manual = try ManualBroker()
        let client = try manual.connect()
        // Answered at once: there is no such acks.
        let request = ServingTests.produceRequest("t", 0, testBatch(["a"]), acks: 9)
        let frame = TestClient.frame(.produce, 9, request)
        /// What it takes to answer so many; nil if they were not answered in one turn.
        func count(_ answers: Int) throws -> Int? {
            let bytes = read(frame, times: answers)
            let before = allocation_count()
            manual.receive(bytes, on: client)
            let count = Int(allocation_count() - before)
            manual.settle()
            var found = try manual.produced(on: client).count
            if found == answers { return count }
            // On a busy machine a turn's millisecond is over sooner: the rest comes in later ones.
            for _ in 0..<answers where found < answers {
                manual.loop.advanceTime(by: .milliseconds(1))
                manual.settle()
                found += try manual.produced(on: client).count
            }
            #expect(found == answers)
            return nil
        }
        var counts: [Int] = []
        for round in 0..<10_000 where counts.count < 100 {
            // Whatever a read costs, and whatever a write does, is in both.
            guard let ten = try count(10), let one = try count(1), round >= 100 else { continue }
            counts.append(ten - one)
        }
        #expect(median(try #require(counts.isEmpty ? nil : counts)) <= 0)
    }
}

@Suite struct ProduceTimeoutsTests {
    private let start = NIODeadline.now()

    private func expired(_ timeouts: inout ProduceTimeouts, after seconds: Int64) -> [Int] {
        var numbers: [Int] = []
        while let number = timeouts.takeExpired(at: start + .seconds(seconds)) {
            numbers.append(number)
        }
        return numbers
    }

    @Test func `requests expire by their own timeouts, and answered ones never`() {
        var timeouts = ProduceTimeouts()
        for number in 0..<6 {
            timeouts.add(number, after: .seconds(number % 2 == 0 ? 10 : 5), at: start)
        }
        for answered in [0, 3, 4, 4, 99] { timeouts.remove(answered) }
        #expect(expired(&timeouts, after: 4).isEmpty)
        #expect(expired(&timeouts, after: 5) == [1, 5])
        timeouts.add(1, after: .seconds(10), at: start)
        #expect(expired(&timeouts, after: 10) == [2, 1])
        #expect(expired(&timeouts, after: 99_999).isEmpty)
    }

    @Test func `many different timeouts are rounded up, and a long one is an hour`() {
        var timeouts = ProduceTimeouts()
        for number in 0..<1_000 {
            timeouts.add(number, after: .milliseconds(Int64(number) + 1), at: start)
        }
        #expect(expired(&timeouts, after: 1).count == 1_000)
        timeouts.add(7, after: .hours(99), at: start)
        #expect(expired(&timeouts, after: 3_599).isEmpty)
        #expect(expired(&timeouts, after: 3_600) == [7])
    }
}
