import InterBrokerProtocol
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import Raft
import Telemetry
import Testing

@testable import BrokerServer
@testable import RaftHost
@testable import RaftLog

/// What a broker says of itself, and of others, in the states of a cluster.
@Suite(.timeLimit(.minutes(1))) struct HealthTests {
    /// A broker with a partition `orders-0` whose copies lie on these brokers, of which only the
    /// first runs.
    func started(_ brokers: [BrokerID]) async throws -> TestBroker {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            let controller = broker.played
            for id in brokers.dropFirst() { controller.register(id.rawValue) }
            controller.place("orders", on: brokers)
        }
        try await eventually { try await broker.reference.run { $0.shard.table.all.count == 1 } }
        return broker
    }

    /// Lets the controllers spread who leads the group, or that a broker is silent.
    private func spread(leader: NodeID, _ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            let report = LeaderReport(group: 1001, term: 1, node: leader)
            let version = broker.metadata.version
            let push = MetadataChangedRequest(
                version: version,
                fromVersion: version,
                commands: [],
                leaders: [report]
            )
            broker.take(push)
        }
    }

    func silence(_ id: BrokerID, _ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            let epoch = broker.played.cluster.broker(id)?.registrationEpoch ?? 0
            broker.played.commit(.brokerOffline(BrokerRun(broker: id, registrationEpoch: epoch)))
        }
    }

    private func leader(_ broker: TestBroker) async throws -> BrokerID? {
        try await broker.reference.run { $0.leaders.leader(of: 1001)?.node.broker }
    }

    @Test func `all well`() async throws {
        let broker = try await started([1])
        // A new leader is named once it has committed something.
        try await eventually { try await leader(broker) == 1 }
        try await eventually {
            try await broker.reference.run { $0.lookAtPartitions().isWell }
        }
        let line = try await broker.reference.run { $0.statusLine }
        #expect(line == "serving: 1 partition, leader of 1, 0 under-replicated")
        try await broker.stop()
    }

    @Test func `a stop waits for a broker with a full disk, if a quorum has room now`() async throws
    {
        let broker = try await started([1, 2, 3])
        func obstacle(full id: BrokerID) async throws -> String? {
            try await broker.reference.run { broker in
                let node = NodeID(broker: id, incarnation: 1)
                broker.shard.table.all.first?.replica?.fullMembers.add(node, at: 1 << 40)
                return broker.stopObstacle.text
            }
        }
        try await eventually {
            try await obstacle(full: 3)?.hasSuffix("broker 3 has a full disk: orders-0") == true
        }
        #expect(try await obstacle(full: 2) == nil)
        try await broker.stop()
    }

    @Test func `a survivor is not credited with what it led before`() async throws {
        let broker = try await started([1, 2, 3])
        try await spread(leader: NodeID(broker: 1, incarnation: 1), broker)
        #expect(try await leader(broker) == nil)
        let health = try await broker.reference.run { $0.lookAtPartitions() }
        #expect(!health.isServing)
        #expect(health.withoutLeader == 1 && health.underReplicated == 1)
        try await broker.stop()
    }

    @Test func `nobody leads a partition whose majority is away`() async throws {
        let broker = try await started([1, 2, 3])
        try await spread(leader: NodeID(broker: 2, incarnation: 1), broker)
        // This replica follows nobody: it may be cut off, and the others know better.
        #expect(try await leader(broker) == 2)
        try await silence(3, broker)
        #expect(try await leader(broker) == 2)
        try await silence(2, broker)
        #expect(try await leader(broker) == nil)
        try await broker.stop()
    }

    /// librdkafka asks once when a leader dies, and may keep to the answer for five minutes.
    @Test func `a broker that has just started names no leader that it has not heard`() async throws
    {
        let before = try await started([1, 2, 3])
        try await before.stop()
        let broker = try await TestBroker.start(after: before)
        let reported = NodeID(broker: 2, incarnation: 1)
        try await spread(leader: reported, broker)
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.all.first, partition.unledSince != nil else {
                Issue.record("the replica does not wait for a leader")
                return
            }
            // After a while it may be this broker that is cut off.
            partition.unledSince = .now() - .seconds(4)
            #expect(broker.leaders.leader(of: 1001)?.node == reported)
            partition.unledSince = .now()
            #expect(broker.leaders.leader(of: 1001)?.node == nil)
            #expect(broker.leaders.isElecting("orders"), "Metadata waits")
            partition.leadershipChanged(
                Leadership(role: .follower, term: 1, leader: reported, isConfirmed: false)
            )
            #expect(!partition.awaitsFirstLeader)
        }
        try await broker.stop()
    }

    @Test func `DescribeTopicPartitions waits for the next leader`() async throws {
        let broker = try await started([1, 2, 3])
        let client = try await broker.client()
        try await broker.reference.run { $0.shard.table.all.first?.unledSince = .now() + .hours(1) }
        var request = DescribeTopicPartitionsRequest()
        request.topics = [DescribeTopicPartitionsRequest.TopicRequest()]
        request.topics[0].name = "orders"
        let start = NIODeadline.now()
        typealias Response = DescribeTopicPartitionsResponse
        let answer = try await client.call(.describeTopicPartitions, 0, request, Response.self)
        // None comes here, so the wait runs out.
        #expect(NIODeadline.now() - start >= MetadataHandler.electionWait)
        #expect(answer.topics.first?.partitions.map(\.leaderId) == [-1])
        try await broker.stop()
    }

    @Test func `without controllers a broker serves on, and says so`() async throws {
        let broker = try await started([1])
        for (standing, remark) in [
            (ClusterHealth.Controllers.leaderless, "; no controller leads"),
            (.unreachable, "; no controller answers here"),
        ] {
            try await broker.reference.run { broker in
                broker.played.standing = standing
            }
            try await eventually {
                try await broker.reference.run { broker in
                    let health = broker.lookAtPartitions()
                    return health.isServing && !health.isGoverned
                }
            }
            let line = try await broker.reference.run { $0.statusLine }
            #expect(line.hasPrefix("serving: 1 partition") && line.hasSuffix(remark))
        }
        try await broker.stop()
    }

    @Test func `a damaged copy is harmless while others serve the partition`() async throws {
        for isServed in [true, false] {
            let broker = try await started([1, 2, 3])
            if isServed { try await spread(leader: NodeID(broker: 3, incarnation: 1), broker) }
            let health = try await broker.reference.run { broker in
                broker.shard.table.all.first?.replica?.readFailed(
                    .damaged(path: "0.log", reason: "a bad checksum")
                )
                return broker.lookAtPartitions()
            }
            #expect(health.damaged == 1 && health.isServing == isServed)
            #expect(health.remarks == ["damaged data in 1 copy"])
            // So tools that ask every broker can say it, too.
            let client = try await broker.client()
            let answer = try await client.call(
                .describeCluster,
                0,
                DescribeClusterRequest(),
                DescribeClusterResponse.self
            )
            #expect(answer.damagedCopies == 1 && answer.diskState == 0)
            try await broker.stop()
        }
    }

    @Test func `tools hear which numbers another machine may take`() async throws {
        let broker = try await started([1, 2])
        try await silence(2, broker)
        try await broker.reference.run { broker in
            let epoch = broker.played.cluster.broker(2)?.registrationEpoch ?? 0
            broker.played.commit(.releaseBroker(BrokerRun(broker: 2, registrationEpoch: epoch)))
        }
        try await eventually {
            try await broker.reference.run { !$0.metadata.releasedBrokers.isEmpty }
        }
        let answer = try await broker.client().call(
            .describeCluster,
            0,
            DescribeClusterRequest(),
            DescribeClusterResponse.self
        )
        #expect(answer.releasedBrokers == [2])
        try await broker.stop()
    }

    @Test func `the only copy serves what it can read, and tells of the rest`() async throws {
        let broker = try await started([1])
        try await eventually {
            try await broker.reference.run { $0.lookAtPartitions().isWell }
        }
        let health = try await broker.reference.run { broker in
            let replica = broker.shard.table.all.first?.replica
            if let row = replica?.log.row(at: 1) {
                let entry = DamagedEntry(row, path: "0.log", reason: "a bad checksum")
                replica?.readFailed(.entryDamaged(entry))
            }
            return broker.lookAtPartitions()
        }
        #expect(health.isServing && health.remarks == ["damaged data in 1 copy"])
        try await broker.stop()
    }

    @Test(arguments: [false, true])
    func `a lost entry without records is told of with what helps`(isRowLost: Bool) async throws {
        let broker = try await started([1])
        try await eventually {
            try await broker.reference.run { $0.lookAtPartitions().isWell }
        }
        try await broker.reference.run { broker in
            guard let replica = broker.shard.table.all.first?.replica,
                var row = replica.log.row(at: 1)
            else { return }
            if isRowLost { (row.flags, row.chain) = (.lost, 0) }
            replica.readFailed(.entryDamaged(DamagedEntry(row, path: "0.side", reason: "wrong")))
        }
        let line = try #require(broker.log.texts.first { $0.contains("no records") })
        #expect(line.contains("readers go on, but new copies stop there"))
        // No record lies before it, so a trim would delete nothing.
        #expect(line.contains("No trim is needed") && !line.contains("martlet topic trim"))
        try await broker.stop()
    }

    @Test func `a copy that is only coming is no outage`() async throws {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            broker.played.register(2)
            broker.played.place("orders", on: [2])
            let move = PartitionReassignment(group: 1001, brokers: [2, 1])
            broker.played.commit(.reassignPartition(move))
            let topic = broker.played.cluster.topics[0]
            let members = topic.partitions[0].replicas.map { ("\($0.node)", "127.0.0.1:1") }
            let order = StartPartitionRaftGroupRequest(
                raftGroupID: 1001,
                topicID: topic.topicID,
                topicName: "orders",
                partitionID: 0,
                nodeMembers: Dictionary(uniqueKeysWithValues: members),
                join: true,
                directoryID: broker.manager.directory.directoryID
            )
            broker.shard.start(order, RequestID(UniqueID(high: 1, low: 1))) { _ in }
        }
        try await eventually { try await broker.reference.run { $0.shard.table.all.count == 1 } }
        try await spread(leader: NodeID(broker: 2, incarnation: 1), broker)
        let health = try await broker.reference.run { $0.lookAtPartitions() }
        #expect(health.partitions == 1 && health.isWell)
        try await broker.stop()
    }

    @Test func `a new broker that no controller has taken in serves nobody`() async throws {
        let broker = try await TestBroker.start()
        let health = try await broker.reference.run { broker in
            broker.clusterID = nil
            return broker.lookAtPartitions()
        }
        #expect(!health.isServing && health.remarks == ["belongs to no cluster yet"])
        try await broker.stop()
    }

    @Test func `no room for groups shows in status, metric, journal and to tools`() async throws {
        let broker = try await TestBroker.start { $0.consumerGroups.groupsMax = 0 }
        try await broker.reference.run { $0.played.place("__consumer_offsets", on: [1]) }
        let what = "__consumer_offsets-0 has no room for more or larger groups"
        try await eventually {
            try await broker.reference.run { broker in
                broker.shard.lookForTroubles()
                let health = broker.lookAtPartitions()
                return health.isServing && health.remarks == [what]
                    && broker.metrics.registry.value(.troubles, ["kind": "groups"]) == 1
            }
        }
        try await broker.reference.run { broker in
            broker.played.standing = .unreachable
            broker.lookAtPartitions()
        }
        let answer = try await broker.client().call(
            .describeCluster,
            0,
            DescribeClusterRequest(),
            DescribeClusterResponse.self
        )
        #expect(answer.troubles.map(\.what) == [what] && answer.lacksControllers)
        #expect(broker.log.texts.count { $0.contains(what) } == 1)
        try await broker.stop()
    }

    @Test func `an own certificate that has expired is a trouble`() async throws {
        let reports = [("server", 1), ("server_ca", 1), ("peer", Int64.max)].map {
            CertificateReport(purpose: $0, name: "b1", issuer: "", serial: "1", notAfter: $1)
        }
        let broker = try await TestBroker.start { $0.certificates = { reports } }
        let health = try await broker.reference.run { broker in
            broker.shard.lookForTroubles()
            return broker.lookAtPartitions()
        }
        #expect(health.isServing && health.remarks == ["its server certificate has expired"])
        try await broker.stop()
    }

    @Test func `the trouble of a renewed certificate ends at the next look`() async throws {
        let broker = try await TestBroker.start()
        let health = try await broker.reference.run { broker in
            broker.shard.shared.limits.troubles.note(.certificates(["server"]))
            broker.shard.lookForTroubles()
            return broker.lookAtPartitions()
        }
        #expect(health.remarks.isEmpty)
        try await broker.stop()
    }

    @Test func `reads hang from the tenth look on, until all of them have returned`() {
        var watch = HangWatch()
        let reads = DiskWorkUnderWay(threads: 2)
        reads.endOnThread()
        let hanging = (0..<12).filter { _ in watch.look { reads } }
        #expect(hanging == [10, 11])
        reads.endOnThread()
        let later = (0..<12).filter { _ in watch.look { reads } }
        #expect(later.isEmpty)
    }

    @Test func `reads that hang are a trouble`() async throws {
        let broker = try await TestBroker.start()
        let health = try await broker.reference.run { broker in
            var watch = HangWatch()
            _ = watch.look { DiskWorkUnderWay(threads: 1) }
            broker.shard.readerWatches[broker.shard.manager.directory.path] = watch
            for _ in 0..<HangWatch.looksMax { broker.shard.lookAtReaders() }
            return broker.lookAtPartitions()
        }
        #expect(health.remarks.contains { $0.hasSuffix("do not return in time") })
        try await broker.stop()
    }

    @Test func `a broker serves with a queue of reads, but not while one hangs`() async throws {
        let broker = try await TestBroker.start()
        let serves = try await broker.reference.run { broker in
            [true, false, true].map { (moves: Bool) -> Bool in
                for job in UInt64(1)...11 {
                    broker.shard.leaveStuckReaders { _ in [job, moves ? job : 99] }
                }
                return broker.lookAtPartitions().isServing
            }
        }
        #expect(serves == [true, false, true])
        try await broker.stop()
    }

    @Test func `a broker does not serve while its writes hang`() async throws {
        let broker = try await TestBroker.start()
        let (during, after) = try await broker.reference.run { broker in
            var watch = HangWatch()
            let writes = DiskWorkUnderWay(threads: 1)
            _ = watch.look { writes }
            broker.shard.writerWatches[broker.shard.manager.directory.path] = watch
            for _ in 0..<HangWatch.looksMax { broker.shard.lookAtWriters() }
            let during = broker.lookAtPartitions()
            writes.endOnThread()
            broker.shard.lookAtWriters()
            return (during, broker.lookAtPartitions())
        }
        #expect(!during.isServing && during.remarks.contains { $0.hasPrefix("writes to") })
        #expect(after.isServing && after.remarks.isEmpty)
        try await broker.stop()
    }

    @Test func `tools are told that the writes of a broker hang`() async throws {
        let broker = try await TestBroker.start()
        try await eventually {
            try await broker.reference.run { broker in
                broker.shard.shared.limits.troubles.note(.hangingWrites(directory: "/data"))
                broker.lookAtPartitions()
            }
            return try await broker.client().call(
                .describeCluster,
                0,
                DescribeClusterRequest(),
                DescribeClusterResponse.self
            ).hasHangingWrites
        }
        try await broker.stop()
    }

    @Test func `a copy with other members than the metadata is named`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        try await eventually {
            try await broker.reference.run { broker -> Bool in
                let shard = broker.shard
                guard let replica = shard.table.all.first(where: { $0.topic == "t" })?.replica
                else { return false }
                for _ in 0..<7 { shard.lookForTroubles() }
                guard shard.shared.limits.troubles.current().isEmpty else { return false }
                replica.configuration.learners = [NodeID(owner: 9, incarnation: 9)]
                for _ in 0..<7 { shard.lookForTroubles() }
                replica.configuration.learners = []
                let expected = Trouble.otherMembers(topic: "t", partition: 0)
                return shard.shared.limits.troubles.current() == [expected]
            }
        }
        try await broker.stop()
    }

    @Test func `a topic for groups that is refused is a trouble until it exists`() async throws {
        let broker = try await TestBroker.start()
        func troubles(after error: KafkaError?) async throws -> [Trouble] {
            try await broker.reference.run { broker -> [Trouble] in
                broker.played.creationError = error?.rawValue
                broker.topicCreator.createOffsetsTopic()
                return broker.shard.shared.limits.troubles.current()
            }
        }
        #expect(try await troubles(after: .requestTimedOut).isEmpty)
        let refused = try await troubles(after: .invalidReplicationFactor)
        #expect(refused == [.internalTopic("__consumer_offsets")])
        #expect(try await troubles(after: nil).isEmpty)
        try await broker.stop()
    }

    @Test func `a trouble counts for a minute after it was last seen`() {
        let (troubles, start) = (Troubles(), NIODeadline.uptimeNanoseconds(1))
        troubles.note(.delayedMessages, at: start)
        troubles.note(.groups(1), at: start)
        #expect(troubles.current(at: start) == [.groups(1), .delayedMessages])
        troubles.note(.groups(2), at: start + .seconds(30))
        #expect(troubles.current(at: start + .seconds(60)) == [.groups(2)])
        #expect(troubles.current(at: start + .seconds(90)).isEmpty)
        // Otherwise a person who has made room would cancel more messages.
        #expect(Trouble.delayedMessages.advice.contains("a minute after there is room"))
    }
}

extension Broker {
    /// The controllers that the test plays.
    var played: TestController {
        guard let played = controllers as? TestController else {
            preconditionFailure("other controllers than the test's")
        }
        return played
    }

    func take(_ push: MetadataChangedRequest) {
        do { apply(try MetadataUpdate(push)) } catch { preconditionFailure("\(error)") }
    }
}
