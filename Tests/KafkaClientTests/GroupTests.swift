import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import KafkaClient

/// Consumer groups as `martlet group` sees them.
@Suite struct GroupTests {
    private static let first = PartitionName("orders", 0)
    private static let second = PartitionName("orders", 1)

    @Test func `a lock is given back although the first try is lost`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        let lock = GroupLock("x", inGroup: "g", of: client)
        #expect(try await lock.tryToAcquire())
        await broker.with { state in
            state.mischief = { api, number in
                api == .consumerGroupHeartbeat && number == 2 ? .drop : .none
            }
        }
        await lock.release()
        let beats = await broker.with { $0.requests[.consumerGroupHeartbeat] ?? 0 }
        #expect(beats >= 3)
        await client.close()
        await broker.stop()
    }

    /// Brokers of before and after requests could name many groups.
    @Test(arguments: [false, true])
    func `offsets are committed and read back`(isOld: Bool) async throws {
        let (broker, client) = try await ClusterClientTests.setUp(partitions: 2)
        await broker.with { state in
            state.range = { api in
                switch api {
                case .findCoordinator where isOld: 0...3
                case .offsetFetch where isOld: 1...7
                default: KafkaVersions.advertised(api)
                }
            }
        }
        let offsets = [Self.first: GroupOffset(offset: 5), Self.second: GroupOffset(offset: 6)]
        #expect(try await client.commit(offsets, toGroup: "g") == [:])
        #expect(
            try await client.offsets(ofGroup: "g").mapValues(\.offset) == [
                Self.first: 5, Self.second: 6,
            ]
        )
        #expect(try await client.offsets(ofGroup: "other") == [:])
        #expect(try await client.groups().map(\.name) == ["g"])
        let absent = PartitionName("absent", 0)
        let refused = try await client.commit([absent: GroupOffset(offset: 1)], toGroup: "g")
        #expect(refused == [absent: .refused(.unknownTopicOrPartition, message: nil)])
        await client.close()
        await broker.stop()
    }

    @Test func `notes that are too long for one request are committed in several`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(partitions: 64)
        let note = "\u{926}\u{93F}" + String(repeating: "x", count: 2_100)
        var offsets: [PartitionName: GroupOffset] = [:]
        for id in Int32(0)..<64 {
            offsets[PartitionName("orders", id)] = GroupOffset(offset: 5, note: note)
        }
        #expect(try await client.commit(offsets, toGroup: "g") == [:])
        #expect(try await client.offsets(ofGroup: "g").count == 64)
        await client.close()
        await broker.stop()
    }

    @Test func `ends are asked of all leaders at once, and one that is away is left out`()
        async throws
    {
        let (broker, client) = try await ClusterClientTests.setUp(partitions: 2)
        let other = try await FakeBroker.start(id: 1, joining: broker)
        await broker.with { state in
            state.leaders[.init(topic: "orders", partition: 1)] = 1
            state.topics["orders"]?[0].nextOffset = 7
            state.topics["orders"]?[1].nextOffset = 9
        }
        let names = [Self.first, Self.second]
        #expect(
            try await client.offsets(of: names, at: .latest) == [Self.first: 7, Self.second: 9]
        )
        // No record is as young: behind the last one.
        #expect(
            try await client.offsets(of: names, at: .timestamp(5)) == [
                Self.first: 7, Self.second: 9,
            ]
        )
        await broker.with { $0.clusterBrokers[1] = Address(host: "127.0.0.1", port: 1) }
        #expect(try await client.offsets(of: names, at: .latest) == [Self.first: 7])
        await client.close()
        await broker.stop()
        await other.stop()
    }

    private func plan(
        wanted: [Int64] = [],
        shift: Int64? = nil,
        committed: [Int64] = [],
        ends: [Int64] = [10, 20]
    ) -> OffsetResetPlan {
        func places(_ offsets: [Int64]) -> [PartitionName: Int64] {
            Dictionary(uniqueKeysWithValues: zip([Self.first, Self.second], offsets))
        }
        return OffsetResetPlan(
            for: [Self.second, Self.first],
            wanted: places(wanted),
            shift: shift,
            committed: places(committed).mapValues { GroupOffset(offset: $0) },
            starts: places([2, 4]),
            ends: places(ends)
        )
    }

    @Test func `a plan stays within what the partitions hold`() {
        let direct = plan(wanted: [1, 8], committed: [5])
        #expect(direct.changes.map(\.partition) == [Self.first, Self.second])
        #expect(direct.changes.map(\.committed) == [5, nil])
        #expect(direct.changes.map(\.target) == [2, 8])
        #expect(direct.adjusted == [Self.first])
        let further = plan(shift: 6, committed: [5, 5])
        #expect(further.changes.map(\.target) == [10, 11])
        #expect(further.adjusted == [Self.first])
        #expect(plan(shift: .min, committed: [5, 5]).changes.map(\.target) == [2, 4])
        #expect(plan(shift: .max, committed: [5, 5]).changes.map(\.target) == [10, 20])
    }

    @Test func `what is not known is not planned`() {
        #expect(plan(shift: -1, committed: [5]).uncommitted == [Self.second])
        #expect(plan(wanted: [5, 5], ends: [10]).unknown == [Self.second])
        #expect(plan(wanted: [5]).unknown == [Self.second])
    }

    @Test func `of a huge assignment only what exists is kept`() {
        var assignment = ConsumerProtocolAssignment()
        let lists: [(String, [Int32])] = [
            ("hidden", [0]), ("orders", Array(0..<220_000)), ("orders", [1, 7]), ("last", [0]),
        ]
        assignment.assignedPartitions = lists.map { name, numbers in
            var topic = ConsumerProtocolAssignment.TopicPartitions()
            (topic.topic, topic.partitions) = (name, numbers)
            return topic
        }
        var writer = KafkaWriter()
        writer.writeInteger(Int16(0))
        assignment.write(to: &writer, version: 0)
        var member = DescribeGroupsResponse.DescribedGroup.DescribedGroupMember()
        member.memberAssignment = writer.buffer
        var group = DescribeGroupsResponse.DescribedGroup()
        (group.protocolType, group.members) = ("consumer", [member])
        let known = GroupDescription(group, coordinator: 1) { $0 == "hidden" ? 0 : 2 }
        #expect(known.members[0].partitions == [PartitionName("last", 0), Self.first, Self.second])
        let count = GroupDescription(group, coordinator: 1).members[0].partitions.count
        #expect(count == 99_998)
    }

    @Test func `an assignment is read as far as it is one`() {
        var assignment = ConsumerProtocolAssignment()
        var topic = ConsumerProtocolAssignment.TopicPartitions()
        topic.topic = "orders"
        topic.partitions = [1, 0]
        assignment.assignedPartitions = [topic]
        func partitions(_ bytes: ByteBuffer, of type: String = "consumer") -> [PartitionName]? {
            var member = DescribeGroupsResponse.DescribedGroup.DescribedGroupMember()
            member.memberAssignment = bytes
            var group = DescribeGroupsResponse.DescribedGroup()
            group.protocolType = type
            group.members = [member]
            return GroupDescription(group, coordinator: 1).members.first?.partitions
        }
        func bytes(_ version: Int16) -> ByteBuffer {
            var writer = KafkaWriter()
            writer.writeInteger(version)
            assignment.write(to: &writer, version: 0)
            return writer.buffer
        }
        // A later version has more behind this.
        for version in [0, 3, 9] as [Int16] {
            #expect(partitions(bytes(version)) == [Self.first, Self.second])
        }
        #expect(partitions(bytes(0), of: "connect") == [])
        #expect(partitions(bytes(-1)) == [])
        #expect(partitions(ByteBuffer(bytes: [0, 0, 0, 0, 0, 9])) == [])
        #expect(partitions(ByteBuffer()) == [])
        // What no topic can be called is left out.
        for name in ["", "e\u{301}", String(repeating: "x", count: 250)] {
            topic.topic = name
            assignment.assignedPartitions.insert(topic, at: 0)
        }
        #expect(partitions(bytes(0)) == [Self.first, Self.second])
    }
}
