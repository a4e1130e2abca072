import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

// Clients that ask a broker for leaders that it cannot know.
extension HealthTests {
    @Test(arguments: [false, true])
    func `a broker that is cut off does not keep clients that look for a leader`(fetches: Bool)
        async throws
    {
        let broker = try await started([1, 2, 3])
        try await broker.reference.run { $0.played.standing = .unreachable }
        let client = try await broker.client()
        var request = MetadataRequest()
        request.topics = nil
        for _ in 0..<KafkaRequest.vainSearchesMax {
            _ = try await client.call(.metadata, 12, request, MetadataResponse.self)
            guard fetches else { continue }
            _ = try await ServingTests.fetch(client, ServingTests.fetchRequest("orders", 0))
        }
        let last = try? await client.call(.metadata, 12, request, MetadataResponse.self)
        #expect(last?.topics.count == nil)
        try await broker.stop()
    }

    /// With many unknown topics, the two without a leader lie in different parts of the request.
    @Test(arguments: [0, RequestDivider.metadataTopicsMax])
    func `a broker that is cut off with the controller names the others, and closes`(unknown: Int)
        async throws
    {
        let broker = try await started([1, 2, 3])
        try await broker.reference.run { $0.played.place("bills", on: [1, 2, 3]) }
        try await eventually { try await broker.reference.run { $0.shard.table.all.count == 2 } }
        for id: BrokerID in [2, 3] { try await silence(id, broker) }
        try await eventually { try await broker.reference.run { $0.metadata.missesHalfOfBrokers } }
        let client = try await broker.client()
        var request = MetadataRequest()
        request.allowAutoTopicCreation = false
        let names: [String] = ["orders"] + (0..<unknown).map { "t\($0)" } + ["bills"]
        request.topics = names.map { name in
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = name
            return topic
        }
        var counts: [Int?] = []
        for _ in 0...KafkaRequest.vainSearchesMax {
            let answer = try? await client.call(.metadata, 12, request, MetadataResponse.self)
            counts.append(answer?.brokers.count)
        }
        #expect(counts == [1, 1, 1, 3, 3, 3, 3, 3, nil])
        try await broker.stop()
    }
}
