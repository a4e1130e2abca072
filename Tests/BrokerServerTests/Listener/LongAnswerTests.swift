import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import TestBuild
import Testing

@testable import BrokerServer

/// Short requests that ask for a lot.
@Suite struct LongAnswerTests {
    private static func call<Response: KafkaMessage>(
        _ client: TestClient,
        _ api: ApiKey,
        _ request: some KafkaMessage
    ) async throws -> Response {
        let version = KafkaVersions.served(api)?.upperBound ?? 0
        return try await client.call(api, version, request, Response.self)
    }

    /// Makes this broker the coordinator of all groups.
    private static func makeCoordinator(_ broker: TestBroker, _ client: TestClient) async throws {
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
    }

    /// Makes a group of one member, whose description has this many bytes and a few more.
    ///
    /// - Returns: a short request for the member's assignment.
    @discardableResult
    private static func makeGroup(
        _ name: String,
        bytes: Int,
        _ client: TestClient
    ) async throws -> SyncGroupRequest {
        var offered = JoinGroupRequest.JoinGroupRequestProtocol()
        offered.name = "range"
        offered.metadata = ByteBuffer(string: "topics")
        var join = JoinGroupRequest()
        join.groupId = name
        join.sessionTimeoutMs = 30_000
        join.rebalanceTimeoutMs = 30_000
        join.protocolType = "consumer"
        join.protocols = [offered]
        let joined = try await client.call(.joinGroup, 3, join, JoinGroupResponse.self)
        try #require(joined.errorCode == 0)
        var share = SyncGroupRequest.SyncGroupRequestAssignment()
        share.memberId = joined.memberId
        share.assignment = ByteBuffer(repeating: 1, count: bytes)
        var sync = SyncGroupRequest()
        sync.groupId = name
        sync.memberId = joined.memberId
        sync.generationId = joined.generationId
        sync.assignments = [share]
        let synced = try await client.call(.syncGroup, 2, sync, SyncGroupResponse.self)
        try #require(synced.errorCode == 0)
        sync.assignments = []
        return sync
    }

    private static func describeGroups(_ names: [String]) -> DescribeGroupsRequest {
        var request = DescribeGroupsRequest()
        request.groups = names
        return request
    }

    private static func waitUntilNothingIsHeld(_ broker: TestBroker) async throws {
        while try await broker.reference.run({ $0.memory.held }) > 0 {
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Each name 3 times, which one turn can look at, and 2,000 times, which is answered in parts.
    @Test(arguments: [3, 2_000])
    func `what is named many times is described once`(count: Int) async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        try await Self.makeGroup("g", bytes: 50_000, client)

        let names = Array(repeating: "g", count: count)
        let groups: DescribeGroupsResponse = try await Self.call(
            client,
            .describeGroups,
            Self.describeGroups(names)
        )
        #expect(groups.groups.map(\.members.count) == [1])

        var topic = MetadataRequest.MetadataRequestTopic()
        topic.name = "t"
        var ofTopics = MetadataRequest()
        ofTopics.topics = Array(repeating: topic, count: count)
        let metadata: MetadataResponse = try await Self.call(client, .metadata, ofTopics)
        #expect(metadata.topics.map(\.name) == ["t"])

        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = 2
        resource.resourceName = "t"
        var ofConfigs = DescribeConfigsRequest()
        ofConfigs.resources = Array(repeating: resource, count: count)
        let configs: DescribeConfigsResponse = try await Self.call(
            client,
            .describeConfigs,
            ofConfigs
        )
        #expect(configs.results.map(\.resourceName) == ["t"])
        await client.close()
        try await broker.stop()
    }

    @Test func `an answer that grows too long is refused by name`() async throws {
        let broker = try await TestBroker.start { $0.limits.joinedAnswerBytesMax = 1 << 20 }
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        let names = (0..<30).map { "g\($0)" }
        for name in names { try await Self.makeGroup(name, bytes: 50_000, client) }
        let some: DescribeGroupsResponse = try await Self.call(
            client,
            .describeGroups,
            Self.describeGroups(Array(names.prefix(15)))
        )
        #expect(some.groups.map(\.members.count) == Array(repeating: 1, count: 15))
        try await client.push(TestClient.frame(.describeGroups, 5, Self.describeGroups(names)))
        try await client.waitForClose()
        let words = "describeGroups request that asks for an answer of more than 1048576 bytes"
        #expect(broker.log.texts.contains { $0.contains(words) }, "\(broker.log.texts)")
        try await Self.waitUntilNothingIsHeld(broker)
        try await broker.stop()
    }

    @Test func `a join that waits holds none of the clients' memory`() async throws {
        let broker = try await TestBroker.start()
        let (first, second) = (try await broker.client(), try await broker.client())
        try await Self.makeCoordinator(broker, first)
        var offered = JoinGroupRequest.JoinGroupRequestProtocol()
        offered.name = "range"
        offered.metadata = ByteBuffer(repeating: 1, count: 20_000)
        var join = JoinGroupRequest()
        (join.groupId, join.protocolType, join.protocols) = ("g", "consumer", [offered])
        (join.sessionTimeoutMs, join.rebalanceTimeoutMs) = (600_000, 600_000)
        let joined = try await first.call(.joinGroup, 3, join, JoinGroupResponse.self)
        try #require(joined.errorCode == 0)
        try await second.push(TestClient.frame(.joinGroup, 3, join))
        try await eventually("the second member waits") {
            let request = Self.describeGroups(["g"])
            let told: DescribeGroupsResponse = try await Self.call(first, .describeGroups, request)
            return told.groups.first?.members.count == 2
        }
        await second.close()
        try await eventually { try await broker.reference.run { $0.memory.held == 0 } }

        // Its answer gives nothing back a second time.
        join.memberId = joined.memberId
        let again = try await first.call(.joinGroup, 3, join, JoinGroupResponse.self)
        #expect(again.members.count == 2)
        try await eventually { try await broker.reference.run { $0.memory.held == 0 } }
        try await broker.stop()
    }

    @Test func `far over the budget only short answers are kept`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        let long = try await Self.makeGroup("long", bytes: 50_000, client)
        let short = try await Self.makeGroup("short", bytes: 50, client)
        try await broker.reference.run { $0.memory.change(by: 1 << 30) }
        let other = try await broker.client()
        let synced = try await other.call(.syncGroup, 2, short, SyncGroupResponse.self)
        #expect(synced.errorCode == 0)
        try await other.push(TestClient.frame(.syncGroup, 2, long))
        try await other.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("no room for a long answer to syncGroup") })
        try await broker.reference.run { $0.memory.change(by: -(1 << 30)) }
        await client.close()
        try await Self.waitUntilNothingIsHeld(broker)
        try await broker.stop()
    }

    @Test func `far over the budget the long answer to a part is not kept`() async throws {
        // A part that is kept closes the connection for another reason.
        let broker = try await TestBroker.start { $0.limits.joinedAnswerBytesMax = 10_000 }
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        try await Self.makeGroup("g0", bytes: 50_000, client)
        let names = (0..<30).map { "g\($0)" }
        var frame = TestClient.frame(.describeGroups, 5, Self.describeGroups(names))
        frame.moveReaderIndex(forwardBy: 4)
        try await broker.reference.run { [frame] broker in
            for connection in broker.clients.connections.values { connection.dispatch(frame) }
            broker.memory.change(by: 1 << 30)
        }
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("no room for a long answer") })
        try await broker.reference.run { $0.memory.change(by: -(1 << 30)) }
        try await Self.waitUntilNothingIsHeld(broker)
        try await broker.stop()
    }

    /// All answers together are many times the budget.
    @Test func `long answers wait for memory, and all of them come`() async throws {
        let broker = try await TestBroker.start {
            $0.limits.memoryMax = 4 << 20
            $0.limits.frameBytesMax = 1 << 20
        }
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        let names = (0..<30).map { "g\($0)" }
        for name in names { try await Self.makeGroup(name, bytes: 20_000, client) }
        let frame = TestClient.frame(.describeGroups, 5, Self.describeGroups(names))
        var clients: [TestClient] = []
        for _ in 0..<40 { clients.append(try await broker.client()) }
        for answer in clients.map({ $0.send(frame) }) {
            let described = try TestClient.decode(
                try await answer.get(),
                .describeGroups,
                5,
                DescribeGroupsResponse.self
            )
            #expect(described.groups.map(\.groupId) == names)
            let held = try await broker.reference.run { $0.memory.held }
            #expect(held <= 4 << 20)
        }
        for client in clients + [client] { await client.close() }
        try await Self.waitUntilNothingIsHeld(broker)
        try await broker.stop()
    }

    @Test func `a request with more elements than can be decoded at once is refused`()
        async throws
    {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var topic = OffsetFetchRequest.OffsetFetchRequestTopic()
        topic.name = "t"
        topic.partitionIndexes = Array(0..<Int32(LongRequests.wholeItemsMax))
        var request = OffsetFetchRequest()
        request.topics = [topic]
        try await client.push(TestClient.frame(.offsetFetch, 7, request))
        try await client.waitForClose()
        let words = "offsetFetch request with more than \(LongRequests.wholeItemsMax) elements"
        #expect(broker.log.texts.contains { $0.contains(words) }, "\(broker.log.texts)")
        try await broker.stop()
    }

    /// The first request is read by its handler; the second one would be cut into parts.
    @Test(arguments: [500, 5_000] as [Int32])
    func `a very long name with many partitions is refused`(partitions: Int32) async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var topic = OffsetFetchRequest.OffsetFetchRequestTopic()
        topic.name = String(repeating: "t", count: 30_000)
        topic.partitionIndexes = Array(0..<partitions)
        var request = OffsetFetchRequest()
        request.topics = [topic]
        try await client.push(TestClient.frame(.offsetFetch, 7, request))
        try await client.waitForClose()
        #expect(broker.log.texts.contains { $0.contains("names and notes") }, "\(broker.log.texts)")
        try await broker.stop()
    }
}

// MARK: Pipelined requests

extension LongAnswerTests {
    /// Sends a request many times as one piece; gives the longest turn of the loop in milliseconds.
    private static func longestTurn(
        _ broker: TestBroker,
        _ client: TestClient,
        _ frame: ByteBuffer,
        count: Int
    ) async throws -> Double {
        var frames = ByteBuffer()
        for _ in 0..<count { frames.writeImmutableBuffer(frame) }
        let watch = try await broker.reference.run { TurnWatch($0.eventLoop) }
        for answer in client.send(frames, answers: count) { _ = try await answer.get() }
        return watch.takeLongest()
    }

    private static func commit(
        _ partitions: Range<Int32>,
        of topic: String,
        in group: String
    ) -> ByteBuffer {
        typealias Topic = OffsetCommitRequest.OffsetCommitRequestTopic
        var committed = Topic()
        committed.name = topic
        committed.partitions = partitions.map { place in
            var partition = Topic.OffsetCommitRequestPartition()
            partition.partitionIndex = place
            partition.committedOffset = 1
            return partition
        }
        var request = OffsetCommitRequest()
        request.groupId = group
        request.topics = [committed]
        return TestClient.frame(.offsetCommit, 8, request)
    }

    @Test(.disabled(if: TestSize.isQuick, "is slow without the optimiser"))
    func `pipelined lists of groups do not keep the loop from others`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        let count = 2_000
        var frames = ByteBuffer()
        for place in 0..<count {
            frames.writeImmutableBuffer(Self.commit(0..<1, of: "t", in: "group-\(place)"))
        }
        for answer in client.send(frames, answers: count) { _ = try await answer.get() }
        let listed: ListGroupsResponse = try await Self.call(
            client,
            .listGroups,
            ListGroupsRequest()
        )
        #expect(listed.groups.count == count)
        let frame = TestClient.frame(.listGroups, 4, ListGroupsRequest())
        let longest = try await Self.longestTurn(broker, client, frame, count: 500)
        print("ListGroups: the longest turn took \(longest) ms")
        #expect(longest < 200)
        await client.close()
        try await broker.stop()
    }

    @Test func `pipelined fetches of one offset among many do not keep the loop from others`()
        async throws
    {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        try await Self.makeCoordinator(broker, client)
        let count = 5_000
        let name = try #require(TopicName("wide"))
        // Only the metadata know of it.
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.register(2)
            let creation = TopicCreation(
                name: name,
                topicID: TopicID(UniqueID(high: 7, low: 7)),
                assignments: Array(repeating: [2], count: count)
            )
            controller?.commit(.createTopic(creation))
        }
        for start in stride(from: Int32(0), to: Int32(count), by: 500) {
            let frame = Self.commit(start..<start + 500, of: "wide", in: "g")
            _ = try await client.send(frame).get()
        }
        var topic = OffsetFetchRequest.OffsetFetchRequestTopic()
        topic.name = "wide"
        topic.partitionIndexes = [4_999, 4_999, 5_000]
        var request = OffsetFetchRequest()
        request.groupId = "g"
        request.topics = [topic]
        let found = try await client.call(.offsetFetch, 7, request, OffsetFetchResponse.self)
        #expect(found.topics.first?.partitions.map(\.committedOffset) == [1, -1])
        let frame = TestClient.frame(.offsetFetch, 7, request)
        let longest = try await Self.longestTurn(broker, client, frame, count: 500)
        print("OffsetFetch: the longest turn took \(longest) ms")
        #expect(longest < 200)
        await client.close()
        try await broker.stop()
    }
}
