import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// Which leader epoch OffsetFetch tells with an offset.
@Suite(.timeLimit(.minutes(1))) struct CommittedEpochTests {
    /// Commits an offset of `t-0` with an epoch; returns the epoch that comes back with it.
    private func told(_ epoch: Int32, _ client: TestClient) async throws -> Int32 {
        var commit = OffsetCommitRequest.sample(7)
        commit.topics[0].partitions[0].committedLeaderEpoch = epoch
        _ = try await client.call(.offsetCommit, 8, commit, OffsetCommitResponse.self)
        var fetch = OffsetFetchRequest()
        (fetch.groupId, fetch.topics) = ("g", nil)
        let found = try await client.call(.offsetFetch, 7, fetch, OffsetFetchResponse.self)
        let partition = try #require(found.topics.first?.partitions.first)
        #expect(partition.committedOffset == 7)
        return partition.committedLeaderEpoch
    }

    /// A client of a broker that coordinates the group.
    private func connect(to broker: TestBroker) async throws -> TestClient {
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 2, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        return client
    }

    @Test(arguments: [1, 3])
    func `an epoch that the partition has not reached is left out`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await connect(to: broker)
        #expect(try await told(1, client) == 1)
        #expect(try await told(99, client) == -1)
        await client.close()
        try await broker.stop()
    }

    @Test func `of a partition elsewhere the reports count, unless it may be lost`() async throws {
        let broker = try await TestBroker.start()
        let client = try await connect(to: broker)
        try await broker.reference.run { broker in
            broker.played.register(2)
            broker.played.place("t", on: [2])
        }
        #expect(try await told(2, client) == -1, "its first leader is not known yet")
        try await broker.reference.run { broker in
            guard let info = broker.metadata.partition("t", 0) else { return }
            let version = broker.metadata.version
            let push = MetadataChangedRequest(
                version: version,
                fromVersion: version,
                commands: [],
                leaders: [LeaderReport(group: info.group, term: 2, node: info.replicas[0].node)]
            )
            broker.take(push)
        }
        #expect(try await told(2, client) == 2)
        #expect(try await told(3, client) == -1)
        try await broker.reference.run { broker in
            let epoch = broker.played.cluster.broker(2)?.registrationEpoch ?? 0
            broker.played.commit(.brokerOffline(BrokerRun(broker: 2, registrationEpoch: epoch)))
        }
        #expect(try await told(3, client) == 3, "by it a consumer notices what a recovery loses")
        await client.close()
        try await broker.stop()
    }
}
