import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// Requests that name several groups, each of which may belong to another shard.
@Suite struct ManyGroupsTests {
    private typealias Asked = OffsetFetchRequest.OffsetFetchRequestGroup

    private func find(_ groups: [String], _ client: TestClient) async throws -> [Int16] {
        var request = FindCoordinatorRequest()
        request.coordinatorKeys = groups
        let version = FindCoordinatorRequest.versions.upperBound
        let found = try await client.call(
            .findCoordinator,
            version,
            request,
            FindCoordinatorResponse.self
        )
        #expect(found.coordinators.allSatisfy { ($0.nodeId == 1) == ($0.errorCode == 0) })
        return found.coordinators.map(\.errorCode)
    }

    private func commit(_ offset: Int64, in group: String, _ client: TestClient) async throws {
        let request = OffsetCommitRequest.sample(offset, group: group)
        let answer = try await client.call(.offsetCommit, 9, request, OffsetCommitResponse.self)
        #expect(answer.topics.first?.partitions.first?.errorCode == 0)
    }

    private func asked(_ group: String, _ partitions: [Int32]? = nil) -> Asked {
        var asked = Asked()
        asked.groupId = group
        asked.topics = partitions.map { partitions in
            var topic = Asked.OffsetFetchRequestTopics()
            topic.name = "t"
            topic.partitionIndexes = partitions
            return [topic]
        }
        return asked
    }

    /// Each answer as the group's name and its offsets.
    private func fetch(_ groups: [Asked], _ client: TestClient) async throws -> [String] {
        var request = OffsetFetchRequest()
        request.groups = groups
        let answer = try await client.call(.offsetFetch, 9, request, OffsetFetchResponse.self)
        #expect(answer.groups.allSatisfy { $0.errorCode == 0 })
        return answer.groups.map { group in
            "\(group.groupId) \(group.topics.flatMap(\.partitions).map(\.committedOffset))"
        }
    }

    @Test func `the group without a name has a coordinator, and keeps offsets`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try #require(try await find([""], client) == [0])
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        try await commit(5, in: "", client)
        #expect(try await fetch([asked("")], client) == [" [5]"])
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `each of many groups gets its own answer, in its place`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        // What is named twice is answered once.
        #expect(try await find(["a", "b", "a"], client) == [0, 0])
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        for (offset, group) in ["a", "b", "c"].enumerated() {
            try await commit(Int64(offset), in: group, client)
        }
        let named = [asked("c", [0, 9]), asked("a", [0]), asked("absent", [0])]
        #expect(try await fetch(named, client) == ["c [2, -1]", "a [0]", "absent [-1]"])
        let whole = [asked("b"), asked("a"), asked("b"), asked("absent"), asked("c", [0])]
        #expect(try await fetch(whole, client) == ["b [1]", "a [0]", "absent []", "c [2]"])
        #expect(try await fetch([], client) == [])

        var request = DeleteGroupsRequest()
        request.groupsNames = ["b", "absent", "a", "b"]
        let deleted = try await client.call(.deleteGroups, 2, request, DeleteGroupsResponse.self)
        #expect(deleted.results.map(\.groupId) == ["b", "absent", "a"])
        #expect(deleted.results.map(\.errorCode) == [0, 69, 0])
        #expect(try await fetch([asked("a"), asked("c")], client) == ["a []", "c [2]"])
        await client.close()
        try await broker.stop()
    }
}
