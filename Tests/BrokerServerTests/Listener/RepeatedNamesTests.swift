import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// Requests that name the same thing again and again, so that it would be looked up each time.
@Suite struct RepeatedNamesTests {
    /// The larger count is answered in parts.
    @Test(arguments: [3, 3_000])
    func `a partition is searched and described once`(count: Int) async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t", partitions: 2)
        let client = try await broker.client()
        let numbers = Array(repeating: Int32(0), count: count) + [1]

        var topic = ListOffsetsRequest.ListOffsetsTopic()
        topic.name = "t"
        topic.partitions = numbers.map { number in
            var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
            (partition.partitionIndex, partition.timestamp) = (number, 5)
            return partition
        }
        var list = ListOffsetsRequest()
        list.topics = [topic, topic]
        let listed = try await client.call(.listOffsets, 7, list, ListOffsetsResponse.self)
        let answers = listed.topics.flatMap(\.partitions)
        #expect(answers.filter { $0.errorCode == 0 }.map(\.partitionIndex) == [0, 1])
        #expect(
            answers.allSatisfy { [0, KafkaError.invalidRequest.rawValue].contains($0.errorCode) }
        )

        var asked = DescribeProducersRequest.TopicRequest()
        (asked.name, asked.partitionIndexes) = ("t", numbers)
        var describe = DescribeProducersRequest()
        describe.topics = [asked, asked]
        typealias Described = DescribeProducersResponse
        let described = try await client.call(.describeProducers, 0, describe, Described.self)
        #expect(described.topics.flatMap(\.partitions).map(\.partitionIndex) == [0, 1])
        await client.close()
        try await broker.stop()
    }

    @Test func `all offsets of a share group are described once`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var request = DescribeShareGroupOffsetsRequest()
        request.groups = ["a", "b", "a"].flatMap { ShareRequests.describe($0, nil).groups }
        request.groups += ShareRequests.describe("a", "t", [0]).groups
        typealias Described = DescribeShareGroupOffsetsResponse
        let answer = try await client.call(.describeShareGroupOffsets, 0, request, Described.self)
        #expect(answer.groups.map(\.groupId) == ["a", "b", "a"])
        await client.close()
        try await broker.stop()
    }
}
