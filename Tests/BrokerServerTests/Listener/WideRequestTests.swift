import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// Requests that are not divided, and name all topics that a broker may hold.
@Suite struct WideRequestTests {
    /// A request that names these topics, each without a partition.
    static func request(_ api: ApiKey, _ names: [String]) -> any KafkaMessage {
        switch api {
        case .addPartitionsToTxn:
            var request = AddPartitionsToTxnRequest()
            request.v3AndBelowTransactionalId = "payments"
            request.v3AndBelowTopics = topics(names, .init(), \.name)
            // Only one of the two lists is sent, by the version.
            request.transactions = [.init()]
            request.transactions[0].topics = topics(names, .init(), \.name)
            return request
        case .describeLogDirs:
            var request = DescribeLogDirsRequest()
            request.topics = topics(names, .init(), \.topic)
            return request
        case .electLeaders:
            var request = ElectLeadersRequest()
            // An unclean election of no partition is refused at once.
            request.electionType = 1
            request.topicPartitions = topics(names, .init(), \.topic)
            return request
        case .describeShareGroupOffsets:
            var request = ShareRequests.describe("g", nil)
            request.groups[0].topics = topics(names, .init(), \.topicName)
            return request
        case .alterShareGroupOffsets:
            var request = ShareRequests.alter("g", "t", [])
            request.topics = topics(names, .init(), \.topicName)
            return request
        default:
            var request = ShareRequests.delete("g", "t")
            request.topics = topics(names, .init(), \.topicName)
            return request
        }
    }

    private static func topics<Topic>(
        _ names: [String],
        _ empty: Topic,
        _ name: WritableKeyPath<Topic, String>
    ) -> [Topic] {
        names.map { text in
            var topic = empty
            topic[keyPath: name] = text
            return topic
        }
    }

    /// A request that is too long gets no answer: the call fails, as its connection is closed.
    @Test func `they may name 4,000 topics with the longest names`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let beginning = String(repeating: "n", count: 245)
        let names = (1_000..<5_000).map { "\(beginning)\($0)" }
        func call<Response: KafkaMessage>(
            _ api: ApiKey,
            _ version: Int16,
            _ type: Response.Type
        ) async throws -> Response {
            try await client.call(api, version, Self.request(api, names), type)
        }
        let added = try await call(.addPartitionsToTxn, 3, AddPartitionsToTxnResponse.self)
        #expect(added.resultsByTopicV3AndBelow.count == 4_000)
        let directories = try await call(.describeLogDirs, 2, DescribeLogDirsResponse.self)
        #expect(directories.results.allSatisfy { $0.topics.isEmpty })
        let elected = try await call(.electLeaders, 2, ElectLeadersResponse.self)
        #expect(elected.errorCode == KafkaError.invalidRequest.rawValue)
        typealias Described = DescribeShareGroupOffsetsResponse
        #expect(try await call(.describeShareGroupOffsets, 0, Described.self).groups.count == 1)
        _ = try await call(.alterShareGroupOffsets, 0, AlterShareGroupOffsetsResponse.self)
        _ = try await call(.deleteShareGroupOffsets, 0, DeleteShareGroupOffsetsResponse.self)
        await client.close()
        try await broker.stop()
    }
}
