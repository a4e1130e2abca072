import KafkaProtocol
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// What fetches of newer clients want: topics by id, parted logs, the way to the leader, and
/// records from the replica of their own rack.
@Suite struct FetchVersionTests {
    typealias Answer = FetchResponse.FetchableTopicResponse.PartitionData

    static func topicID(_ broker: TestBroker, _ name: String) async throws -> UniqueID {
        let id = try await broker.reference.run { $0.metadata.topic(named: name)?.topicID.id }
        return try #require(id)
    }

    @Test(arguments: [1, 3])
    func `a topic is found by its id`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", testBatch(["a"]))
        var request = ServingTests.fetchRequest("", 0, wait: 5_000)
        request.topics[0].topicId = try await Self.topicID(broker, "t")
        for version in Int16(13)...17 {
            let response = try await client.call(.fetch, version, request, FetchResponse.self)
            #expect(response.responses.first?.topicId == request.topics[0].topicId)
            #expect(testValues(response.responses.first?.partitions.first?.records) == ["a"])
        }
        request.topics[0].topicId = UniqueID(high: 1, low: 1)
        let unknown = try await ServingTests.fetch(client, request, version: 17)
        #expect(unknown.errorCode == KafkaError.unknownTopicID.rawValue)
        try await broker.stop()
    }

    /// Has another broker lead the topic `t`, which this one follows from now on.
    private static func follow(_ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            if broker.metadata.cluster.broker(2) == nil {
                (broker.controllers as? TestController)?.register(2)
            }
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            let news = Message(
                type: .heartbeat,
                to: partition.identity.node,
                from: NodeID(owner: 2, incarnation: 1),
                term: partition.leadership.term + 1
            )
            broker.manager.receive([
                ReceivedMessage(group: partition.identity.group, message: news, chain: nil)
            ])
        }
    }

    /// Asks this broker while it follows, again if it has begun to lead meanwhile.
    private static func fetchFromFollower(
        _ broker: TestBroker,
        _ client: TestClient,
        _ request: FetchRequest,
        version: Int16
    ) async throws -> FetchResponse {
        var attempt = 0
        while true {
            attempt += 1
            try #require(attempt <= 1_000, "the broker never follows")
            try await follow(broker)
            let response = try await client.call(.fetch, version, request, FetchResponse.self)
            let isFollower = try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.isFollowing ?? false
            }
            if isFollower { return response }
        }
    }

    private static func fetchFromFollower(
        _ broker: TestBroker,
        _ client: TestClient,
        _ request: FetchRequest
    ) async throws -> Answer {
        let response = try await fetchFromFollower(broker, client, request, version: 12)
        return try #require(response.responses.first?.partitions.first)
    }

    @Test func `a follower serves clients of a rack what it has applied, and sends others on`()
        async throws
    {
        // A slow clock, so that the leader, which says no more, is not missed at once.
        let broker = try await TestBroker.start(host: { $0.tick = .milliseconds(50) })
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", testBatch(["a", "b"]))
        var request = ServingTests.fetchRequest("t", 0)
        request.rackId = "r"
        let near = try await Self.fetchFromFollower(broker, client, request)
        #expect(near.errorCode == 0 && near.highWatermark == 2)
        #expect(testValues(near.records) == ["a", "b"])
        // The leader may have committed more.
        request.topics[0].partitions[0].fetchOffset = 3
        let early = try await Self.fetchFromFollower(broker, client, request)
        #expect(early.errorCode == KafkaError.offsetNotAvailable.rawValue)

        request = ServingTests.fetchRequest("", 0)
        request.topics[0].topicId = try await Self.topicID(broker, "t")
        let response = try await Self.fetchFromFollower(broker, client, request, version: 16)
        let refused = try #require(response.responses.first?.partitions.first)
        #expect(refused.errorCode == KafkaError.notLeaderOrFollower.rawValue)
        #expect(refused.currentLeader.leaderId == 2 && refused.currentLeader.leaderEpoch > 0)
        #expect(response.nodeEndpoints.map(\.nodeId) == [2])
        #expect(response.nodeEndpoints.map(\.port) == [9094])
        try await broker.stop()
    }

    @Test func `the replica in the client's rack is named only if it has what is asked for`() {
        func copy(_ broker: BrokerID, _ rack: String?, _ end: Offset) -> FollowerCopy {
            FollowerCopy(broker: broker, rack: rack, end: end)
        }
        let copies = [copy(2, "a", 5), copy(3, "b", 9), copy(4, "a", 7), copy(5, nil, 9)]
        #expect(FollowerCopy.nearest(copies, to: "a", from: 0) == 4)
        #expect(FollowerCopy.nearest(copies, to: "a", from: 7) == 4)
        #expect(FollowerCopy.nearest(copies, to: "a", from: 8) == nil)
        #expect(FollowerCopy.nearest(copies, to: "c", from: 0) == nil)
        #expect(FollowerCopy.nearest([copy(7, "a", 5), copy(6, "a", 5)], to: "a", from: 0) == 6)
    }

    @Test func `a client that comes back from the replica in its rack is served by the leader`() {
        final class Client {}
        let (client, other) = (Client(), Client())
        let now = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        func item(_ offset: Int64, nearer: BrokerID? = nil) -> FetchItem {
            var wanted = FetchRequest.FetchTopic.FetchPartition()
            wanted.fetchOffset = offset
            var item = FetchItem(FetchedTopic(name: "t"), wanted)
            item.nearer = nearer
            return item
        }
        var returned = ReturnedClients()
        returned.send(ObjectIdentifier(client), [item(5, nearer: 2)])
        returned.send(ObjectIdentifier(other), [item(5)])
        func isBack(_ client: Client, _ offset: Int64, _ time: NIODeadline) -> Bool {
            returned.hasReturned(ObjectIdentifier(client), item(offset), at: time)
        }
        #expect(!isBack(other, 5, now), "it was never sent away")
        #expect(isBack(client, 5, now))
        #expect(isBack(client, 9, now + .seconds(59)), "it stays for a while")
        #expect(!isBack(client, 12, now + .seconds(61)))
        // Who has read something there, may read there again.
        returned.send(ObjectIdentifier(client), [item(12, nearer: 2)])
        #expect(!isBack(client, 13, now))
    }

    @Test func `where an epoch ends is known from where the next one begins`() {
        func run(_ term: Term, _ offset: Offset) -> TermRun {
            TermRun(term: term, firstIndex: 1, firstOffset: offset)
        }
        let runs = [run(2, 10), run(5, 20), run(7, 30)]
        let cases: [(Int32, Int32, Int64)] = [
            (1, 1, 10), (2, 2, 20), (3, 2, 20), (5, 5, 30), (6, 5, 30), (7, 7, 35), (8, 7, 35),
        ]
        for (epoch, found, offset) in cases {
            let end = EpochEnd(of: epoch, in: runs, upTo: 35)
            #expect(end == EpochEnd(epoch: found, offset: offset), "of \(epoch)")
        }
        // Nothing beyond the end that is given.
        #expect(EpochEnd(of: 5, in: runs, upTo: 25).offset == 25)
        #expect(EpochEnd(of: 4, in: [], upTo: 3) == EpochEnd(epoch: 4, offset: 3))
    }

    @Test func `a client that has read what was never committed hears where to go on`()
        async throws
    {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        _ = try await ServingTests.produce(client, "t", testBatch(["a"]))
        func epoch() async throws -> Int32 {
            try await broker.reference.run { $0.shard.table.partition("t", 0)?.leaderEpoch ?? -1 }
        }
        let old = try await epoch()
        // An election in a newer term, which this broker wins.
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            let news = Message(
                type: .timeoutNow,
                to: partition.identity.node,
                from: NodeID(owner: 2, incarnation: 1),
                term: partition.leadership.term + 1
            )
            broker.manager.receive([
                ReceivedMessage(group: partition.identity.group, message: news, chain: nil)
            ])
        }
        let next = try await ServingTests.untilLeader {
            try await ServingTests.produce(client, "t", testBatch(["b"]))
        }
        #expect(next.baseOffset == 1)
        #expect(try await epoch() > old)
        let stale = ServingTests.fetchRequest("t", 0, epoch: old)
        let late = try await ServingTests.fetch(client, stale)
        #expect(late.errorCode == KafkaError.fencedLeaderEpoch.rawValue)

        var request = ServingTests.fetchRequest("t", 1)
        request.topics[0].partitions[0].lastFetchedEpoch = old
        #expect(testValues(try await ServingTests.fetch(client, request).records) == ["b"])
        request.topics[0].partitions[0].fetchOffset = 2
        let parted = try await ServingTests.fetch(client, request)
        #expect(parted.errorCode == 0 && parted.records?.readableBytes == 0)
        #expect(parted.divergingEpoch.epoch == old && parted.divergingEpoch.endOffset == 1)

        var wanted = OffsetForLeaderEpochRequest.OffsetForLeaderTopic.OffsetForLeaderPartition()
        var topic = OffsetForLeaderEpochRequest.OffsetForLeaderTopic()
        topic.topic = "t"
        let ends: [(Int32, Int32, Int64)] = [(old, old, 1), (0, 0, 2), (99, -1, -1)]
        for (epoch, found, end) in ends {
            wanted.leaderEpoch = epoch
            topic.partitions = [wanted]
            var ask = OffsetForLeaderEpochRequest()
            ask.topics = [topic]
            for version in OffsetForLeaderEpochRequest.versions {
                let answer = try await client.call(
                    .offsetForLeaderEpoch,
                    version,
                    ask,
                    OffsetForLeaderEpochResponse.self
                )
                let partition = try #require(answer.topics.first?.partitions.first)
                #expect(partition.errorCode == 0)
                #expect(partition.leaderEpoch == found && partition.endOffset == end)
            }
        }
        try await broker.stop()
    }
}
