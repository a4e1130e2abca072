import Disk
import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// What the broker answers to the controllers' orders, 1003 and 1004.
@Suite struct PeerRequestTests {
    private static let topic = TopicID(UniqueID(high: 1, low: 2))
    private static let requestID = RequestID(UniqueID(high: 9, low: 9))

    private func order(
        _ broker: TestBroker,
        group: RaftGroupID = 1001,
        members: [String: String] = ["\(NodeID(owner: 1, incarnation: 1))": "127.0.0.1:9192"],
        directory: DirectoryID? = nil
    ) async throws -> StartPartitionRaftGroupRequest {
        let own = try await broker.reference.run { $0.manager.directory.directoryID }
        return StartPartitionRaftGroupRequest(
            raftGroupID: group,
            topicID: Self.topic,
            topicName: "test-topic",
            partitionID: 0,
            nodeMembers: members,
            join: false,
            directoryID: directory ?? own
        )
    }

    private func start(
        _ broker: TestBroker,
        _ request: StartPartitionRaftGroupRequest,
        id: RequestID = requestID
    ) async -> Result<String, Refusal> {
        await broker.reference.wait { broker, done in
            broker.shard.start(request, id, completion: done)
        }
    }

    private func stop(
        _ broker: TestBroker,
        group: RaftGroupID = 1001,
        topic: TopicID = topic,
        purge: Bool = false
    ) async -> Result<String, Refusal> {
        let request = StopPartitionRaftGroupRequest(
            raftGroupID: group,
            topicID: topic,
            topicName: "test-topic",
            partitionID: 0,
            purge: purge
        )
        return await broker.reference.wait { broker, done in
            broker.shard.stop(request, completion: done)
        }
    }

    private func error(_ result: Result<String, Refusal>) -> String? {
        if case .failure(let refusal) = result { return refusal.error }
        return nil
    }

    @Test func `an order that cannot be is refused for its first fault`() async throws {
        let broker = try await TestBroker.start()
        let elsewhere = ["\(NodeID(owner: 2, incarnation: 1))": "127.0.0.1:9292"]
        let foreign = DirectoryID(UniqueID(high: 7, low: 7))
        let cases: [(StartPartitionRaftGroupRequest, String)] = [
            (try await order(broker, group: 0, members: [:]), "invalid raft group ID"),
            (try await order(broker, members: [:]), "invalid field: node_members"),
            (try await order(broker, members: ["x": "a:1"]), "invalid field: node_members"),
            (try await order(broker, directory: foreign), "wrong directory ID"),
            (try await order(broker, members: elsewhere), "wrong broker ID"),
        ]
        for (request, reason) in cases {
            #expect(error(await start(broker, request)) == reason)
        }
        #expect(try await broker.reference.run { $0.shard.table.count } == 0)
        try await broker.stop()
    }

    @Test func `a group that runs is started again only as a replay`() async throws {
        let broker = try await TestBroker.start()
        let request = try await order(broker)
        #expect(error(await start(broker, request)) == nil)
        // The same request, and the same members under another request: both are replays.
        let other = RequestID(UniqueID(high: 8, low: 8))
        #expect(error(await start(broker, request)) == nil)
        #expect(error(await start(broker, request, id: other)) == nil)
        var changed = request
        changed.nodeMembers["\(NodeID(owner: 2, incarnation: 1))"] = "127.0.0.1:9292"
        #expect(error(await start(broker, changed, id: other)) == "Raft group already running")
        #expect(try await broker.reference.run { $0.shard.table.count } == 1)
        try await broker.stop()
    }

    @Test func `the first leader takes a term after that of a former topic`() throws {
        // With a real clock, a slow disk makes it stand again in a later term.
        let manual = try ManualBroker()
        defer { manual.close() }
        let manager = manual.broker.manager
        var request = StartPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: Self.topic,
            topicName: "test-topic",
            partitionID: 0,
            nodeMembers: ["\(NodeID(owner: 1, incarnation: 1))": "127.0.0.1:9192"],
            join: false,
            directoryID: manager.directory.directoryID
        )
        var errors: [String?] = []
        request.formerTerm = 200_000_000
        manual.broker.shard.start(request, Self.requestID) { errors.append(self.error($0)) }
        request.formerTerm = 7
        manual.broker.shard.start(request, Self.requestID) { errors.append(self.error($0)) }
        for _ in 0..<100 where manager.replica(1001)?.leadership.isLeader != true {
            manual.settle()
            manual.loop.advanceTime(by: .milliseconds(100))
        }
        #expect(errors == ["invalid field: former_term", nil])
        let own = try #require(manager.replica(1001)).leadership
        #expect(own.isLeader && own.term == 8)
    }

    @Test func `a broker knows the terms of a former topic when the controllers do not`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let name = try #require(TopicName("orders"))
        let creation = TopicCreation(name: name, topicID: Self.topic, assignments: [[1]])
        manual.controller.commit(.createTopic(creation))
        let info = try #require(manual.broker.metadata.partition("orders", 0))
        let version = manual.broker.metadata.version
        let push = MetadataChangedRequest(
            version: version,
            fromVersion: version,
            leaders: [LeaderReport(group: info.group, term: 7, node: info.replicas[0].node)]
        )
        manual.broker.apply(try MetadataUpdate(push))
        manual.controller.commit(.deleteTopic(Self.topic))
        // The orders of this controller name no former term, like those of a new leader.
        manual.createTopic("orders")
        manual.createTopic("others")
        let terms: [Term?] = ["orders", "others"].map {
            manual.broker.shard.table.partition($0, 0)?.leadership.term
        }
        #expect(terms == [8, 1])
    }

    @Test func `a group that is given to a second topic shows older controllers`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let (group, troubles) = try await broker.reference.run {
            ($0.metadata.partition("orders", 0)?.group, $0.shard.shared.limits.troubles)
        }
        #expect(troubles.current().isEmpty)
        var request = try await order(broker, group: try #require(group))
        request.topicID = TopicID(UniqueID(high: 77, low: 77))
        _ = await start(broker, request)
        #expect(troubles.current() == [.olderControllers])
        try await broker.stop()
    }

    /// Gives the order of controllers that do not know the first replica of group 1001.
    private func stopUnknown(_ broker: TestBroker) async -> String? {
        let request = StopPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: TopicID(.zero),
            topicName: "unknown",
            partitionID: 0,
            nodeID: NodeID(owner: 1, incarnation: 1)
        )
        let result: Result<String, Refusal> = await broker.reference.wait(on: 1001) {
            $0.stopReplica(request, completion: $1)
        }
        return error(result)
    }

    @Test func `a replica that only the controllers have forgotten keeps running`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let troubles = try await broker.reference.run { $0.shard.shared.limits.troubles }
        #expect(await stopUnknown(broker) == "the replica is in use")
        #expect(troubles.current().isEmpty, "the broker may be the one that is behind")
        try await broker.reference.all { $0.metadata.lastCurrent = .now() + .hours(1) }
        #expect(await stopUnknown(broker) == "the replica is in use")
        #expect(troubles.current() == [.olderControllers])
        // Controllers that were recovered send all their metadata.
        try await broker.reference.run { broker in
            let answer = GetTopicMetadataResponse(version: broker.metadata.version, full: true)
            let json = String(decoding: broker.metadata.cluster.json, as: UTF8.self)
            broker.apply(try MetadataUpdate(answer, snapshot: json))
        }
        #expect(troubles.current().isEmpty)
        #expect(try await broker.reference.all { $0.manager.isRunning(1001) }.contains(true))
        try await broker.stop()
    }

    @Test func `a replica that nobody knows is stopped, and not called lost`() async throws {
        let broker = try await TestBroker.start()
        _ = await start(broker, try await order(broker))
        #expect(await stopUnknown(broker) == nil)
        let question = RecoverReplicaRequest(group: 1001, node: NodeID(owner: 1, incarnation: 1))
        let stopped = try await broker.reference.run { $0.shard.recover(question) }
        #expect(stopped == .failure(.replicaStopped))
        #expect(error(await stop(broker, purge: true)) == nil)
        let deleted = try await broker.reference.run { $0.shard.recover(question) }
        #expect(deleted == .failure(.replicaNotRunning))
        try await broker.stop()
    }

    @Test func `a replica is scrubbed before it calls itself verified`() async throws {
        let broker = try await TestBroker.start()
        _ = await start(broker, try await order(broker))
        let node = NodeID(owner: 1, incarnation: 1)
        let question = RecoverReplicaRequest(group: 1001, node: node, verifies: true)
        let first = try await broker.reference.run { $0.shard.recover(question) }
        #expect(try first.get().isVerified == false)
        try await eventually("it is verified") {
            try await broker.reference.run { $0.shard.recover(question) }.get().isVerified == true
        }
        try await broker.stop()
    }

    @Test func `a replica without a vote does not count a leader that is gone`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let (own, other) = (NodeID(owner: 1, incarnation: 1), NodeID(owner: 2, incarnation: 1))
        let order = StartPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: Self.topic,
            topicName: "test-topic",
            partitionID: 0,
            nodeMembers: ["\(own)": "127.0.0.1:9192", "\(other)": "127.0.0.1:9193"],
            join: true,
            directoryID: manual.broker.manager.directory.directoryID
        )
        func pass(ticks: Int) {
            for _ in 0..<ticks {
                manual.loop.advanceTime(by: .milliseconds(100))
                manual.settle()
            }
        }
        manual.broker.shard.start(order, Self.requestID) { _ in }
        pass(ticks: 3)
        let news = Message(type: .heartbeat, to: own, from: other, term: 5)
        manual.broker.manager.receive([ReceivedMessage(group: 1001, message: news, chain: nil)])
        pass(ticks: 3)
        let question = RecoverReplicaRequest(group: 1001, node: own)
        #expect(try manual.broker.shard.recover(question).get().hasLeader)
        pass(ticks: 50)
        #expect(try !manual.broker.shard.recover(question).get().hasLeader)
    }

    @Test func `stopping keeps the data and purging deletes it`() async throws {
        let broker = try await TestBroker.start()
        _ = await start(broker, try await order(broker))
        #expect(error(await stop(broker, topic: TopicID(UniqueID(high: 6, low: 6)))) != nil)
        #expect(error(await stop(broker)) == nil)
        #expect(try await broker.reference.run { $0.manager.directory.holds(1001) })
        #expect(try await broker.reference.run { $0.shard.table.count } == 0)
        guard case .success(let message) = await stop(broker) else {
            Issue.record("stopping what does not run is a success")
            return
        }
        #expect(message == "not running")
        #expect(error(await stop(broker, purge: true)) == nil)
        #expect(try await broker.reference.run { !$0.manager.directory.holds(1001) })
        try await broker.stop()
    }

    @Test func `a deletion that has failed is not confirmed when it is ordered again`() async throws
    {
        let broker = try await TestBroker.start()
        #expect(error(await start(broker, try await order(broker))) == nil)
        #expect(error(await stop(broker)) == nil)
        // What the replica has written is stored first, so that the fault hits the deletion.
        let log = try await broker.reference.run { $0.manager.directory }
        await withCheckedContinuation { done in log.submit([]) { _ in done.resume() } }
        // The housekeeper may meet one of the faults while it prepares the next file.
        for _ in 0..<3 { broker.files.fail(.write, path: ".wal") }
        #expect(error(await stop(broker, purge: true)) != nil)
        #expect(error(await stop(broker, purge: true)) != nil)
        try await broker.stop()
    }

    @Test func `only the replica that is named is purged`() async throws {
        let broker = try await TestBroker.start()
        _ = await start(broker, try await order(broker))
        func purge(_ incarnation: UInt32) async -> String? {
            let request = StopPartitionRaftGroupRequest(
                raftGroupID: 1001,
                topicID: Self.topic,
                topicName: "test-topic",
                partitionID: 0,
                purge: true,
                nodeID: NodeID(owner: 1, incarnation: incarnation)
            )
            return try? await broker.reference.wait {
                (
                    broker,
                    done: @escaping @Sendable (Result<String, Refusal>) -> Void
                ) in broker.shard.stop(request, completion: done)
            }.get()
        }
        #expect(await purge(2) == "not running")
        #expect(try await broker.reference.run { $0.manager.isRunning(1001) })
        #expect(await purge(1) == "")
        #expect(try await broker.reference.run { !$0.manager.directory.holds(1001) })
        #expect(await purge(1) == "not running")
        try await broker.stop()
    }

    @Test func `a replica that joins is a replay whatever members the order names`() async throws {
        let broker = try await TestBroker.start()
        let own = NodeID(owner: 1, incarnation: 3)
        var request = try await order(
            broker,
            members: ["\(own)": "a:1", "\(NodeID(owner: 2, incarnation: 1))": "b:1"]
        )
        request.join = true
        #expect(error(await start(broker, request)) == nil)
        let replica = try await broker.reference.run { broker in
            broker.manager.replica(1001).map { ($0.nodeID, $0.configuration.voters) }
        }
        #expect(replica?.0 == own && replica?.1 == [])
        request.nodeMembers["\(NodeID(owner: 3, incarnation: 1))"] = "c:1"
        let other = RequestID(UniqueID(high: 8, low: 8))
        #expect(error(await start(broker, request, id: other)) == nil)
        request.nodeMembers["\(NodeID(owner: 1, incarnation: 4))"] = "a:1"
        #expect(error(await start(broker, request, id: other)) == "Raft group already running")
        try await broker.stop()
    }

    @Test func `the handlers log the fixed lines`() async throws {
        let broker = try await TestBroker.start()
        let logger = broker.log.logger
        let header = RequestHeader(
            clusterID: TestController.cluster,
            senderRole: .controller,
            senderID: 1,
            targetID: 1,
            requestID: Self.requestID,
            controllerEpoch: 1
        )
        let context = RequestContext(header: header, peer: "127.0.0.1:1", logger: logger)
        let starter = StartPartitionRaftGroupHandler(broker: broker.reference)
        _ = try await starter.handle(try await order(broker), context)
        let stopper = StopPartitionRaftGroupHandler(broker: broker.reference)
        let request = StopPartitionRaftGroupRequest(
            raftGroupID: 1001,
            topicID: Self.topic,
            topicName: "test-topic",
            partitionID: 0
        )
        _ = try await stopper.handle(request, context)
        for line in [
            "Successfully started Raft group 1001 for partition test-topic-0 (join=false)",
            "Successfully stopped Raft group 1001 for partition test-topic-0",
        ] { #expect(broker.log.texts.contains(line)) }
        try await broker.stop()
    }

    @Test func `a started group survives a restart without an order`() async throws {
        let first = try await TestBroker.start()
        _ = await start(first, try await order(first))
        try await first.stop()
        let second = try await TestBroker.start(after: first)
        #expect(try await second.reference.run { $0.manager.isRunning(1001) })
        #expect(
            try await second.reference.run { $0.shard.table.partition(of: 1001)?.topic }
                == "test-topic"
        )
        // It has to be elected first.
        while try await !second.reference.run({ broker in
            broker.lookAtPartitions()
            return broker.statusLine.hasPrefix("serving: 1 partition, leader of ")
        }) { try await Task.sleep(for: .milliseconds(5)) }
        try await second.stop()
    }

    @Test func `the status line counts partitions that nobody leads`() async throws {
        let broker = try await TestBroker.start()
        let members = (Int32(1)...3).map { ("\(NodeID(owner: $0, incarnation: 1))", "127.0.0.1:1") }
        let request = try await order(broker, members: Dictionary(uniqueKeysWithValues: members))
        _ = await start(broker, request)
        let status = try await broker.reference.run { broker in
            broker.lookAtPartitions()
            return broker.statusLine
        }
        #expect(
            status == "serving only 0 of 1 partition, leader of 0, 1 under-replicated, "
                + "1 without a leader"
        )
        try await broker.stop()
    }
}
