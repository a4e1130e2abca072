import Disk
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import RaftHost
import Testing

@testable import BrokerServer

/// What a broker takes depends on its disk and on what the log carries.
@Suite struct StorageTests {
    /// Runs jobs at once, on the caller's thread.
    private struct AtOnce: DiskExecutor {
        func run(_ job: @escaping @Sendable () -> Void) { job() }
    }

    private func create(
        _ name: String,
        _ configs: [String: String],
        on broker: TestBroker
    ) async {
        _ = await broker.reference.wait { (broker, done: @escaping @Sendable (Bool) -> Void) in
            broker.topicCreator.create(
                NewTopic(name: name, partitions: 1, replicationFactor: 1, configs: configs)
            )
            done(true)
        }
        await broker.waitForLeaders(of: name)
    }

    /// Produces until the answer is another one than `code`.
    private func produce(
        _ client: TestClient,
        _ text: String,
        whileCode code: Int16
    ) async throws -> Int16 {
        for _ in 0..<1_000 {
            let answer = try await ServingTests.produce(client, "t", testBatch([text]))
            if answer.errorCode != code { return answer.errorCode }
            try await Task.sleep(for: .milliseconds(5))
        }
        return code
    }

    @Test func `a full disk refuses records by name, and nothing else`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        try await broker.createTopic("unused")
        let client = try await broker.client()
        #expect(try await produce(client, "before", whileCode: -1) == 0)
        let files = broker.files
        files.setCapacity(files.usedBytes)
        try await broker.reference.run { broker in
            broker.manager.watchDisk(
                DiskLimits(),
                reserve: DiskReserve(in: TestBroker.path, bytes: 0, files),
                on: AtOnce()
            )
        }
        let refused = try await ServingTests.produce(client, "t", testBatch(["refused"]))
        #expect(refused.errorCode == 56)
        #expect(refused.errorMessage == "too little room on the disks")
        let old = try await ServingTests.produce(client, "t", testBatch(["refused"]), version: 3)
        #expect(old.errorCode == KafkaError.notLeaderOrFollower.rawValue)
        let line = try await broker.reference.run { broker in
            broker.lookAtPartitions()
            return broker.statusLine
        }
        #expect(line.hasSuffix("the disk is full: records are refused"))
        // Reading and deleting go on, and what is deleted makes room.
        let read = try await ServingTests.fetch(client, ServingTests.fetchRequest("t", 0))
        #expect(testValues(read.records) == ["before"])
        var request = DeleteTopicsRequest()
        request.topicNames = ["unused"]
        request.timeoutMs = 10_000
        let deleted = try await client.call(
            .deleteTopics,
            5,
            request,
            DeleteTopicsResponse.self
        )
        #expect(deleted.responses.map(\.errorCode) == [0])
        files.setCapacity(nil)
        #expect(try await produce(client, "after", whileCode: 56) == 0)
        try await broker.stop()
    }

    @Test func `a message is as large as its topic allows, whatever the log's files carry`()
        async throws
    {
        let broker = try await TestBroker.start { $0.limits.memoryMax = 128 << 20 }
        // As a release did that took any size.
        await create("t", ["max.message.bytes": "100000000"], on: broker)
        let client = try await broker.client()
        // `String(repeating:count:)` would take seconds for these sizes.
        func text(bytes: Int) -> String {
            String(decoding: [UInt8](repeating: 0x6d, count: bytes), as: UTF8.self)
        }
        // Three times as long as a file of the write-ahead log.
        let long = text(bytes: 3 << 20)
        let taken = try await ServingTests.produce(client, "t", testBatch([long]))
        #expect(taken.errorCode == 0)
        let longer = text(bytes: 40 << 20)
        #expect(try await ServingTests.produce(client, "t", testBatch([longer])).errorCode == 0)
        let tooLong = text(bytes: MessageSize.bytesMax)
        let refused = try await ServingTests.produce(client, "t", testBatch([tooLong]))
        #expect(refused.errorCode == 10)
        let next = try await ServingTests.produce(client, "t", testBatch(["next"]))
        #expect(next.errorCode == 0 && next.baseOffset == 2)
        try await broker.stop()
    }

    @Test func `a topic's limit is no more than a request carries, and clients are told`()
        async throws
    {
        let broker = try await TestBroker.start { $0.limits.memoryMax = 4 << 20 }
        await create("t", ["max.message.bytes": "50000000"], on: broker)
        let client = try await broker.client()
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = 2
        resource.resourceName = "t"
        resource.configurationKeys = ["max.message.bytes"]
        var request = DescribeConfigsRequest()
        request.resources = [resource]
        let answer = try await client.call(
            .describeConfigs,
            4,
            request,
            DescribeConfigsResponse.self
        )
        #expect(answer.results.first?.configs.map(\.value) == ["1048576"])
        // What is above the limit by its headers only gets an answer, not a closed connection.
        let long = String(repeating: "m", count: 1 << 20)
        let refused = try await ServingTests.produce(client, "t", testBatch([long]))
        #expect(refused.errorCode == 10)
        let fits = String(repeating: "m", count: 1_000_000)
        #expect(try await ServingTests.produce(client, "t", testBatch([fits])).errorCode == 0)
        try await broker.stop()
    }

    @Test func `acks=all needs as many replicas as the topic says`() async throws {
        let broker = try await TestBroker.start()
        await create("t", ["min.insync.replicas": "2"], on: broker)
        let client = try await broker.client()
        #expect(try await ServingTests.produce(client, "t", testBatch(["a"])).errorCode == 19)
        let one = try await ServingTests.produce(client, "t", testBatch(["a"]), acks: 1)
        #expect(one.errorCode == 0 && one.baseOffset == 0)
        // It has one, and no state of the cluster changes that.
        let health = try await broker.reference.run { $0.lookAtPartitions() }
        #expect(health.refusingAcksAll == 1 && health.isServing && !health.isWell)
        try await broker.stop()
    }
}
