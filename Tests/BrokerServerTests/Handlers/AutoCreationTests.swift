import KafkaProtocol
import LogCapture
import Model
import NIOCore
import Synchronization
import Testing

@testable import BrokerServer

@Suite struct AutoCreationTests {
    @Test func `a second's topics can be taken once`() {
        var budget = CreationBudget(perSecond: 2)
        let start = NIODeadline.uptimeNanoseconds(5_000_000_000)
        let times = [start, start + .milliseconds(999), start + .milliseconds(999)]
        let taken = (times + [start + .seconds(1)]).map { budget.take(at: $0) }
        #expect(taken == [true, true, false, true])
    }

    @Test func `a request that names thousands of topics creates a few`() async throws {
        let broker = try await TestBroker.start { $0.autoCreateTopicsPerSecond = 4 }
        // The first topic begins a second that outlasts the test, and leaves three.
        let limits = try await broker.reference.run { $0.shard.shared.limits }
        let later = NIODeadline.now() + .hours(1)
        limits.creations.withLock { _ = $0.budget.take(at: later) }
        let client = try await broker.client()
        var request = MetadataRequest()
        request.allowAutoTopicCreation = true
        request.topics = (0..<5_000).map { number in
            var topic = MetadataRequest.MetadataRequestTopic()
            topic.name = "t\(number / 2)"
            return topic
        }
        let answer = try await client.call(.metadata, 9, request, MetadataResponse.self)
        // Each topic is named twice here, and is created and described once.
        #expect(answer.topics.count == 2_500)
        #expect(answer.topics.count { $0.errorCode == 0 } == 3)
        let rest = Set(answer.topics.map(\.errorCode).filter { $0 != 0 })
        #expect(rest == [KafkaError.leaderNotAvailable.rawValue], "clients ask again after it")
        #expect(broker.log.texts.contains { $0.contains("new topics more than may be created") })
        var all = MetadataRequest()
        all.topics = nil
        let known = try await client.call(.metadata, 9, all, MetadataResponse.self)
        #expect(known.topics.count == 3)
        try await broker.stop()
    }

    @Test func `the name of the controllers' log is not created for a client`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var topic = MetadataRequest.MetadataRequestTopic()
        topic.name = "__cluster_metadata"
        var request = MetadataRequest()
        request.allowAutoTopicCreation = true
        request.topics = [topic]
        let answer = try await client.call(.metadata, 9, request, MetadataResponse.self)
        #expect(answer.topics.map(\.errorCode) == [KafkaError.unknownTopicOrPartition.rawValue])
        try await broker.stop()
    }

    @Test func `a topic that another broker has just created is nothing to warn of`() async throws {
        let broker = try await TestBroker.start()
        let codes = try await broker.reference.run { broker in
            var codes: [Int16] = []
            for _ in 1...2 {
                let topic = broker.topicCreator.describe("new", 1, replicas: 1)
                broker.topicCreator.create(topic) { codes.append($0) }
            }
            return codes
        }
        #expect(codes == [KafkaError.topicAlreadyExists.rawValue])
        #expect(!broker.log.texts.contains { $0.contains("is not created") })
        try await broker.stop()
    }

    @Test func `a new topic whose leaders are late is not logged as refused`() async throws {
        let broker = try await TestBroker.start()
        let errors: [KafkaError] = [.requestTimedOut, .policyViolation]
        for error in errors {
            try await broker.reference.run { broker in
                broker.played.creationError = error.rawValue
                broker.topicCreator.create(broker.topicCreator.describe("new", 1, replicas: 1))
            }
            let isLogged = broker.log.texts.contains { $0.contains("is not created") }
            #expect(isLogged == (error == .policyViolation))
        }
        try await broker.stop()
    }
}
