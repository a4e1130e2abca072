import KafkaProtocol
import Model
import NIOCore
import Raft
import Testing

@testable import BrokerServer

/// Topics that a test makes up.
struct FakeCatalog: TopicCatalog {
    var version: MetadataVersion = 1
    private(set) var all: [GroupTopic] = []

    var matchableNames: [String] { all.map(\.name).sorted() }
    func groupTopic(named name: String) -> GroupTopic? { all.first { $0.name == name } }
    func groupTopic(_ id: TopicID) -> GroupTopic? { all.first { $0.id == id } }

    /// Creates a topic or gives it more partitions; with none it is deleted.
    mutating func set(_ name: String, partitions: Int32) {
        version = version + 1
        let id = groupTopic(named: name)?.id ?? TopicID(UniqueID(high: 1, low: version.rawValue))
        all.removeAll { $0.name == name }
        if partitions > 0 { all.append(GroupTopic(id: id, name: name, partitionCount: partitions)) }
    }

    /// Partitions of a topic; all of them if none is named.
    func partitions(_ name: String, _ numbers: [Int32]? = nil) -> Set<GroupPartition> {
        guard let topic = groupTopic(named: name) else { return [] }
        return Set(byTopic: [(topic.id.id, numbers ?? Array(0..<topic.partitionCount))])
    }

    /// Partitions as classic consumers list them.
    func named(_ partitions: Set<GroupPartition>) -> [(String, [Int32])] {
        partitions.byTopic.compactMap { id, list in groupTopic(id).map { ($0.name, list) } }
    }

    func subscription(_ topics: [String], owned: Set<GroupPartition>) -> [UInt8] {
        var message = ConsumerProtocolSubscription()
        message.topics = topics
        message.ownedPartitions = named(owned).map { name, list in
            var one = ConsumerProtocolSubscription.TopicPartitions()
            (one.topic, one.partitions) = (name, list)
            return one
        }
        return OffsetsRecordCodec.bytes(of: message, version: 1)
    }

    func assignment(_ partitions: Set<GroupPartition>) -> [UInt8] {
        var message = ConsumerProtocolAssignment()
        message.assignedPartitions = named(partitions).map { name, list in
            var one = ConsumerProtocolAssignment.TopicPartitions()
            (one.topic, one.partitions) = (name, list)
            return one
        }
        return OffsetsRecordCodec.bytes(of: message, version: 0)
    }

    func partitions(inAssignment bytes: [UInt8]) -> Set<GroupPartition> {
        let message: ConsumerProtocolAssignment? = OffsetsRecordCodec.message(bytes)
        return Set(
            (message?.assignedPartitions ?? []).flatMap { partitions($0.topic, $0.partitions) }
        )
    }
}

/// The group "g" on a fake log, with topics and a clock that the test changes.
final class ModernGroupDriver {
    final class World {
        var milliseconds: UInt64 = 1_000_000_000
        var topics = FakeCatalog()
    }

    let log = FakeOffsetsLog()
    let world: World
    let table: OffsetsPartition
    private var term: Term = 1
    private var lastID = 0

    var topics: FakeCatalog { world.topics }
    var group: ModernGroup? { table.modern["g"]?.group }

    /// Begins with a topic "t".
    init(partitions: Int32 = 4, _ change: (inout ConsumerGroupSettings) -> Void = { _ in }) {
        var settings = ConsumerGroupSettings.quick
        settings.assignmentInterval = .zero
        change(&settings)
        let world = World()
        self.world = world
        world.topics.set("t", partitions: partitions)
        table = OffsetsPartition(partition: 0, log: log, settings: settings) {
            CoordinatorTime(
                uptime: .uptimeNanoseconds(world.milliseconds * 1_000_000),
                unixMilliseconds: Int64(world.milliseconds)
            )
        }
        table.surroundings.topics = { world.topics }
        log.table = table
        log.lead(term: term)
    }

    func wait(milliseconds: UInt64) {
        world.milliseconds += milliseconds
        table.tick()
    }

    /// Another coordinator takes over, from a saved state; what was not committed is lost.
    func failOver() {
        term = term + 1
        log.follow(term: term)
        let before = table.store
        table.restore(table.captureRecords()())
        #expect(table.store == before && table.unreadableRecords == 0)
        term = term + 1
        log.lead(term: term)
    }

    /// Sends a heartbeat; nil while its answer waits for the log.
    @discardableResult
    func send(_ beat: MemberHeartbeat, _ kind: ModernGroupKind = .consumer)
        -> Result<MemberAnswer, GroupRefusal>?
    {
        var answer: Result<MemberAnswer, GroupRefusal>?
        table.heartbeat("g", kind, beat) { answer = $0 }
        return answer
    }

    func error(_ beat: MemberHeartbeat, _ kind: ModernGroupKind = .consumer) -> KafkaError? {
        guard case .failure(let refusal) = send(beat, kind) else { return nil }
        return refusal.error
    }

    static func joining(_ id: String, instance: String? = nil, topics: [String] = ["t"])
        -> MemberHeartbeat
    {
        MemberHeartbeat(
            memberID: id,
            epoch: 0,
            instanceID: instance,
            rebalanceTimeoutMilliseconds: 30_000,
            topics: topics,
            owned: []
        )
    }

    @discardableResult
    func answer(_ beat: MemberHeartbeat, _ kind: ModernGroupKind = .consumer) throws -> MemberAnswer
    {
        try #require(send(beat, kind)).get()
    }

    /// A heartbeat with the member's present epoch.
    @discardableResult
    func beat(_ id: String, owned: Set<GroupPartition>? = nil) throws -> MemberAnswer {
        let epoch = try #require(group?.members[id]).assignment.epoch
        return try answer(MemberHeartbeat(memberID: id, epoch: epoch, owned: owned))
    }

    /// What a member may read.
    func assigned(_ id: String) -> Set<GroupPartition> {
        Set(group?.members[id]?.assignment.assigned.keys.map(\.self) ?? [])
    }

    /// Lets members do at once what they are told, until nothing changes.
    func settle(_ ids: String...) throws {
        for _ in 0..<4 { for id in ids { try beat(id, owned: assigned(id)) } }
    }

    func joinRequest(_ id: String, topics names: [String] = ["t"], owned: Set<GroupPartition> = [])
        -> JoinRequest
    {
        lastID += 1
        return JoinRequest(
            memberID: id,
            clientID: "client",
            clientHost: "/127.0.0.1",
            sessionTimeout: .seconds(45),
            rebalanceTimeout: .seconds(30),
            protocolType: "consumer",
            protocols: [
                MemberProtocol(name: "range", metadata: topics.subscription(names, owned: owned))
            ],
            freshMemberID: "classic-\(lastID)",
            mustReturnWithID: false,
            understandsSkip: false
        )
    }

    func join(_ request: JoinRequest) -> JoinAnswer? {
        var answer: JoinAnswer?
        table.join("g", request) { answer = $0 }
        return answer
    }

    /// Sends a SyncGroup, and gives the partitions in its answer.
    func sync(_ joined: JoinAnswer, gives: Set<GroupPartition> = []) -> Set<GroupPartition>? {
        var answer: SyncAnswer?
        let request = SyncRequest(
            memberID: joined.memberID,
            generation: joined.generation,
            assignments: [(joined.memberID, topics.assignment(gives))]
        )
        table.sync("g", request) { answer = $0 }
        guard let answer, answer.error == nil else { return nil }
        return topics.partitions(inAssignment: answer.assignment)
    }

    func heartbeat(_ joined: JoinAnswer) -> KafkaError? {
        table.heartbeat(
            "g",
            memberID: joined.memberID,
            instanceID: nil,
            generation: joined.generation
        )
    }

    func commit(
        _ partitions: Set<GroupPartition>,
        by member: String,
        epoch: Int32,
        isTransactional: Bool = false
    ) -> KafkaError? {
        let offsets = partitions.map { one in
            OffsetToCommit(
                topic: topics.groupTopic(one.topic)?.name ?? "",
                partition: one.partition,
                offset: CommittedOffset(
                    offset: 7,
                    leaderEpoch: -1,
                    metadata: "",
                    commitTimestamp: Int64(world.milliseconds),
                    topic: TopicStamp(id: one.topic, version: 1)
                )
            )
        }
        let committer = Committer(
            memberID: member,
            instanceID: nil,
            generation: epoch,
            understandsMissingGroup: !isTransactional,
            isTransactional: isTransactional
        )
        var error: KafkaError? = .requestTimedOut
        table.commit("g", offsets, by: committer) { error = $0.compactMap(\.self).first }
        return error
    }
}
