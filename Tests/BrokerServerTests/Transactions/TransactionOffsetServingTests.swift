import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// Offsets in transactions, from a client's socket to its group and back.
@Suite(.timeLimit(.minutes(1))) struct TransactionOffsetServingTests {
    private func commit(
        _ offset: Int64,
        _ producer: InitProducerIdResponse,
        _ client: TestClient,
        version: Int16 = 5
    ) async throws -> Int16? {
        typealias Topic = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
        var partition = Topic.TxnOffsetCommitRequestPartition()
        partition.committedOffset = offset
        var topic = Topic()
        (topic.name, topic.partitions) = ("t", [partition])
        var request = TxnOffsetCommitRequest()
        (request.transactionalId, request.groupId, request.topics) = ("copy", "g", [topic])
        (request.producerId, request.producerEpoch) = (producer.producerId, producer.producerEpoch)
        let answer = try await client.call(
            .txnOffsetCommit,
            version,
            request,
            TxnOffsetCommitResponse.self
        )
        return answer.topics.first?.partitions.first?.errorCode
    }

    /// What the group has committed: the offset, or the error of a client that wants it stable.
    private func fetch(_ client: TestClient) async throws -> (offset: Int64, error: Int16) {
        typealias Group = OffsetFetchRequest.OffsetFetchRequestGroup
        var topic = Group.OffsetFetchRequestTopics()
        (topic.name, topic.partitionIndexes) = ("t", [0])
        var group = Group()
        (group.groupId, group.topics) = ("g", [topic])
        var request = OffsetFetchRequest()
        (request.groups, request.requireStable) = ([group], true)
        let answer = try await client.call(.offsetFetch, 8, request, OffsetFetchResponse.self)
        let found = try #require(answer.groups.first?.topics.first?.partitions.first)
        return (found.committedOffset, found.errorCode)
    }

    private func initialize(_ client: TestClient) async throws -> InitProducerIdResponse {
        var request = InitProducerIdRequest()
        (request.transactionalId, request.transactionTimeoutMs) = ("copy", 60_000)
        while true {
            let answer = try await client.call(
                .initProducerID,
                4,
                request,
                InitProducerIdResponse.self
            )
            if answer.errorCode == 0 { return answer }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    private func find(_ name: String, _ kind: Int8, _ client: TestClient) async throws {
        var request = FindCoordinatorRequest()
        (request.keyType, request.coordinatorKeys) = (kind, [name])
        _ = try await client.call(.findCoordinator, 4, request, FindCoordinatorResponse.self)
    }

    @Test(arguments: [7, 9] as [Int16], [true, false])
    func `a broker that is not the coordinator calls the offsets unstable`(
        version: Int16,
        requireStable: Bool
    ) async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var topic = OffsetFetchRequest.OffsetFetchRequestTopic()
        (topic.name, topic.partitionIndexes) = ("t", [0, 4])
        var request = OffsetFetchRequest()
        (request.groupId, request.topics, request.requireStable) = ("g", [topic], requireStable)
        request.groups = request.groups(in: 7)
        let answer = try await client.call(.offsetFetch, version, request, OffsetFetchResponse.self)
        #expect(answer.groups.first?.errorCode ?? answer.errorCode != 0)
        let old = answer.topics.flatMap(\.partitions).map { ($0.errorCode, $0.committedOffset) }
        let new = answer.groups.flatMap(\.topics).flatMap(\.partitions)
        let found = old + new.map { ($0.errorCode, $0.committedOffset) }
        #expect(found.count == (requireStable ? 2 : 0))
        #expect(found.allSatisfy { $0 == (KafkaError.unstableOffsetCommit.rawValue, -1_000) })
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a group goes on where the transaction has committed`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.transactions))
        }
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await find("copy", 1, client)
        try await find("g", 0, client)
        for (offset, isCommit) in [(7, true), (9, false)] as [(Int64, Bool)] {
            let producer = try await initialize(client)
            while try await commit(offset, producer, client) != 0 {
                try await Task.sleep(for: .milliseconds(5))
            }
            #expect(try await fetch(client).error == KafkaError.unstableOffsetCommit.rawValue)
            var end = EndTxnRequest()
            (end.transactionalId, end.committed) = ("copy", isCommit)
            (end.producerId, end.producerEpoch) = (producer.producerId, producer.producerEpoch)
            let ended = try await client.call(.endTxn, 5, end, EndTxnResponse.self)
            #expect(ended.errorCode == 0)
            while try await fetch(client).error != 0 {
                try await Task.sleep(for: .milliseconds(5))
            }
            #expect(try await fetch(client).offset == 7)
        }
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `offsets from an older connection count only if repeated`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.transactions))
        }
        try await broker.createTopic("t")
        let old = try await broker.client()
        try await find("copy", 1, old)
        try await find("g", 0, old)
        let producer = try await initialize(old)
        // Version 5 adds the group to the transaction.
        while try await commit(1, producer, old) != 0 {
            try await Task.sleep(for: .milliseconds(5))
        }
        let new = try await broker.client()
        #expect(try await commit(3, producer, new, version: 3) == 0)
        let late = try await commit(2, producer, old, version: 3)
        #expect(late == KafkaError.coordinatorLoadInProgress.rawValue)
        #expect(try await commit(2, producer, old, version: 3) == 0)
        await old.close()
        await new.close()
        try await broker.stop()
    }

    @Test func `before all daemons know transactions, their offsets are refused`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        try await find("g", 0, client)
        let refused = try await commit(1, InitProducerIdResponse(), client)
        #expect(refused == KafkaError.transactionalIDAuthorizationFailed.rawValue)
        await client.close()
        try await broker.stop()
    }
}
