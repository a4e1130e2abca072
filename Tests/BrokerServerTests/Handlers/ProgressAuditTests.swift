import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import Systemd
import Testing

@testable import BrokerServer

extension TestBroker {
    /// What clients have done, by the lines of the audit about one event.
    func audited(_ event: MessageID) -> [String] {
        let start = "\(Principal.anonymous) at 127.0.0.1 has "
        return log.lines.filter { $0.metadata["message-id"] == "\(event)" }
            .map { $0.text.hasPrefix(start) ? String($0.text.dropFirst(start.count)) : $0.text }
    }

    /// Returns once groups have a coordinator.
    fileprivate func awaitCoordinator(_ client: TestClient) async throws {
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        await waitForLeaders(of: TopicName.consumerOffsets.text)
    }
}

/// The audit tells who has made consumers skip or repeat messages.
@Suite struct ProgressAuditTests {
    private func commit(_ offset: Int64, _ client: TestClient) async throws {
        let request = OffsetCommitRequest.sample(offset)
        try await eventually {
            let answer = try await client.call(.offsetCommit, 8, request, OffsetCommitResponse.self)
            return answer.topics.first?.partitions.first?.errorCode == 0
        }
    }

    @Test(arguments: [1, 3])
    func `resets and deletions are told, but not each commit of a consumer`(shards: Int)
        async throws
    {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.createTopic("t")
        let consumer = try await broker.client()
        try await broker.awaitCoordinator(consumer)
        for offset: Int64 in 1...20 { try await commit(offset, consumer) }
        let admin = try await broker.client()
        try await commit(90, admin)
        try await commit(5, admin)

        var topic = OffsetDeleteRequest.OffsetDeleteRequestTopic()
        topic.name = "t"
        topic.partitions = [
            OffsetDeleteRequest.OffsetDeleteRequestTopic.OffsetDeleteRequestPartition()
        ]
        var offsets = OffsetDeleteRequest()
        (offsets.groupId, offsets.topics) = ("g", [topic])
        _ = try await admin.call(.offsetDelete, 0, offsets, OffsetDeleteResponse.self)
        try await commit(6, admin)
        var groups = DeleteGroupsRequest()
        groups.groupsNames = ["g", "absent"]
        _ = try await admin.call(.deleteGroups, 2, groups, DeleteGroupsResponse.self)

        let expected = [
            #"set offsets of group "g": t-0 to 1"#,
            #"set offsets of group "g": t-0 from 20 to 90"#,
            #"set offsets of group "g": t-0 from 90 to 5"#,
            #"deleted offsets of group "g": t-0"#,
            #"deleted group "g""#,
        ]
        #expect(broker.audited(.offsetsChanged) == expected)
        let rewinds = broker.log.lines.filter { $0.metadata["MARTLET_OPERATION"] == "OffsetRewind" }
        #expect(rewinds.map { $0.text.hasSuffix("from 90 to 5") } == [true])
        await consumer.close()
        await admin.close()
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `deleted records are told, with user and address`(shards: Int) async throws {
        let broker = try await TestBroker.start(shards: shards)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        try await broker.createTopic("t")
        let client = try await broker.client()
        #expect(try await ServingTests.produce(client, "t", testBatch(["a", "b"])).errorCode == 0)
        try await eventually { try await RetentionTests.delete(client, "t", before: 1).error == 0 }
        try await eventually { !broker.audited(.recordsDeleted).isEmpty }
        let text = "deleted the records of partition t-0 before offset 1"
        #expect(broker.audited(.recordsDeleted) == [text])
        let line = try #require(broker.log.lines.last { $0.text.hasSuffix(text) })
        #expect(line.metadata["MARTLET_PRINCIPAL"] == "User:ANONYMOUS")
        #expect(line.metadata["MARTLET_ADDRESS"] == "127.0.0.1")
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: ["t", "app-x-repartition"])
    func `purges of Kafka Streams are another operation than trims`(topic: String) async throws {
        let broker = try await TestBroker.start(shards: 1)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        try await broker.createTopic(topic)
        let client = try await broker.client()
        let batch = testBatch(["a", "b"])
        #expect(try await ServingTests.produce(client, topic, batch).errorCode == 0)
        try await eventually {
            try await RetentionTests.delete(client, topic, before: 1).error == 0
        }
        try await eventually { !broker.audited(.recordsDeleted).isEmpty }
        let line = try #require(broker.log.lines.last { $0.text.hasSuffix("before offset 1") })
        if topic == "t" {
            #expect(line.metadata["MARTLET_OPERATION"] == "DeleteRecords")
            #expect(line.metadata["MARTLET_PARTITION"] == "0")
        } else {
            #expect(line.metadata["MARTLET_OPERATION"] == "RepartitionPurge")
            #expect(line.metadata["MARTLET_PARTITION"] == nil)
        }
        await client.close()
        try await broker.stop()
    }

    @Test func `a connection that stays is told of again after another one has committed`() {
        var commits = OutsideCommits()
        var stored: CommittedOffset?
        var time: Int64 = 0
        func isTold(_ offset: Int64, on connection: UInt64) -> Bool {
            time += 1
            let new = CommittedOffset(
                offset: offset,
                leaderEpoch: -1,
                metadata: "",
                commitTimestamp: time
            )
            defer { stored = new }
            let since = NIODeadline.uptimeNanoseconds(connection)
            let sender = OutsideCommits.Sender(group: "g", trustedSince: since)
            return commits.isReset([(old: stored, new: new)], by: sender)
        }
        let first = [isTold(1, on: 1), isTold(2, on: 1), isTold(2, on: 1)]
        #expect(first == [true, false, false])
        let second = [isTold(2, on: 2), isTold(3, on: 2), isTold(4, on: 2)]
        #expect(second == [false, true, false], "what changes nothing hides nothing")
        let again = [isTold(9, on: 1), isTold(10, on: 1)]
        #expect(again == [true, false])
    }
}

extension ShareServingTests {
    @Test func `the audit tells of offsets that were set and deleted`() async throws {
        let (broker, client) = try await start(partitions: 2)
        try await broker.awaitCoordinator(client)
        try await produce(client, testBatch(["a", "b", "c"]))
        // The second partition has no such offset.
        _ = try await client.call(
            .alterShareGroupOffsets,
            0,
            ShareRequests.alter("g", "t", [(0, 1), (1, 1)]),
            AlterShareGroupOffsetsResponse.self
        )
        _ = try await client.call(
            .alterShareGroupOffsets,
            0,
            ShareRequests.alter("g", "t", [(0, 3)]),
            AlterShareGroupOffsetsResponse.self
        )
        _ = try await client.call(
            .deleteShareGroupOffsets,
            0,
            ShareRequests.delete("g", "t"),
            DeleteShareGroupOffsetsResponse.self
        )
        let expected = [
            #"set offsets of group "g": t-0 to 1"#,
            #"set offsets of group "g": t-0 from 1 to 3"#, #"deleted offsets of group "g": t"#,
        ]
        #expect(broker.audited(.offsetsChanged) == expected)
        try await broker.stop()
    }
}
