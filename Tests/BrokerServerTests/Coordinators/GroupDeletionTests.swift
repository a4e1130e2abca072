import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// What administrators delete, what Kafka 4.0 answers to them, and what goes by itself.
@Suite("Deletion of groups and offsets")
struct GroupDeletionTests {
    private typealias Place = OffsetsPartition.OffsetPlace

    private func delete(_ id: String, _ driver: OffsetsPartitionDriver) -> Answer<KafkaError?> {
        let answer = Answer<KafkaError?>()
        driver.table.delete(id) { answer.value = .some($0) }
        return answer
    }

    private func deleteOffsets(
        _ topics: [String],
        in id: String = "g",
        _ driver: OffsetsPartitionDriver
    ) -> Result<[KafkaError?], KafkaError>? {
        let answer = Answer<Result<[KafkaError?], KafkaError>>()
        let places = topics.map { Place(topic: $0, partition: 0) }
        driver.table.deleteOffsets(id, places) { answer.value = $0 }
        return answer.value
    }

    /// What a consumer of these topics sends with its JoinGroup.
    private func subscription(_ topics: [String]) -> [UInt8] {
        var subscription = ConsumerProtocolSubscription()
        subscription.topics = topics
        var writer = KafkaWriter()
        writer.writeInteger(Int16(0))
        subscription.write(to: &writer, version: 0)
        return Array(writer.buffer.readableBytesView)
    }

    /// A stable consumer of a topic; its id.
    private func consumer(of topic: String, _ driver: OffsetsPartitionDriver) throws -> String {
        var requests = ClassicGroupDriver()
        var request = requests.request(version: 3)
        request.sessionTimeout = .minutes(30)
        request.protocols = [MemberProtocol(name: "range", metadata: subscription([topic]))]
        let joined = Answer<JoinAnswer>()
        driver.table.join("g", request) { joined.value = $0 }
        let id = try #require(joined.value).memberID
        #expect(driver.sync(id, generation: 1).value?.error == nil)
        return id
    }

    @Test func `a group without members is deleted with all that it has committed`() throws {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        let member = driver.stableMember()
        #expect(driver.commit(7, member: member, generation: 1).value == [nil])
        #expect(delete("g", driver).value == .some(.nonEmptyGroup))
        #expect(delete("absent", driver).value == .some(.groupIDNotFound))
        _ = try driver.table.leave("g", [LeavingMember(memberID: member)]).get()
        // One more is on its way into the log.
        driver.log.commitsAtOnce = false
        let late = driver.commit(9, topic: "late")
        let deleted = delete("g", driver)
        #expect(deleted.value == nil)
        driver.log.commit()
        #expect(late.value == [nil])
        #expect(deleted.value == .some(nil))
        #expect(driver.table.store == StoredGroups())
        #expect(driver.table.describe("g") == nil)
        #expect(delete("g", driver).value == .some(.groupIDNotFound))
        let next = OffsetsPartitionDriver(replaying: driver.log.committed)
        #expect(next.table.store == StoredGroups())
    }

    @Test func `who joins while a group is being deleted stays`() throws {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        #expect(driver.commit(7).value == [nil])
        driver.log.commitsAtOnce = false
        let deleted = delete("g", driver)
        let joined = driver.join()
        driver.log.commitsAtOnce = true
        driver.log.commit()
        #expect(deleted.value == .some(nil))
        let member = try #require(joined.value).memberID
        #expect(driver.sync(member, generation: 1).value?.error == nil)
        #expect(driver.table.describe("g")?.state == .stable)
        #expect(try driver.fetch()?.get()?.offsetCount == 0)
    }

    @Test func `nobody but the coordinator deletes`() {
        let driver = OffsetsPartitionDriver()
        #expect(delete("g", driver).value == .some(.notCoordinator))
        #expect(deleteOffsets(["t"], driver) == .failure(.notCoordinator))
        driver.log.lead(term: 1, confirmed: false)
        #expect(delete("g", driver).value == .some(.coordinatorLoadInProgress))
        driver.log.lead(term: 1)
        _ = driver.commit(1)
        driver.log.refuses = true
        #expect(delete("g", driver).value == .some(.coordinatorNotAvailable))
        #expect(deleteOffsets(["t"], driver) == .failure(.coordinatorNotAvailable))
        #expect(driver.table.describe("g")?.state == .empty)
    }

    @Test func `offsets are deleted but for topics that members read`() throws {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        let member = try consumer(of: "read", driver)
        for topic in ["read", "left"] {
            #expect(driver.commit(1, topic: topic, member: member, generation: 1).value == [nil])
        }
        let results = deleteOffsets(["read", "left", "never"], driver)
        #expect(results == .success([.groupSubscribedToTopic, nil, nil]))
        #expect(try driver.fetch()?.get()?.offsets.keys.sorted() == ["read"])
        _ = try driver.table.leave("g", [LeavingMember(memberID: member)]).get()
        #expect(deleteOffsets(["read"], driver) == .success([nil]))
        #expect(deleteOffsets(["read"], in: "absent", driver) == .failure(.groupIDNotFound))
    }

    @Test func `offsets of topics that members read no more expire`() throws {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        let member = try consumer(of: "read", driver)
        for topic in ["read", "left"] {
            _ = driver.commit(1, topic: topic, member: member, generation: 1)
        }
        func wait(days: Int) {
            for _ in 0..<days * 72 {
                driver.wait(seconds: 1_200)
                _ = driver.table.heartbeat("g", memberID: member, instanceID: nil, generation: 1)
            }
        }
        wait(days: 6)
        driver.table.expireOffsets()
        #expect(try driver.fetch()?.get()?.offsetCount == 2)
        wait(days: 1)
        driver.table.expireOffsets()
        #expect(try driver.fetch()?.get()?.offsets.keys.sorted() == ["read"])
        #expect(driver.table.describe("g")?.state == .stable)
    }

    @Test func `how far dead letters were sent back never expires`() throws {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        for group in ["g", "martlet-dead-letters"] { _ = driver.commit(5, in: group) }
        driver.wait(seconds: 8 * 24 * 3_600)
        driver.table.expireOffsets()
        #expect(try driver.fetch()?.get() == nil)
        #expect(try driver.fetch("martlet-dead-letters")?.get()?.offsetCount == 1)
    }

    @Test func `a commit to a group that never was is refused as its client understands it`() {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        func refusal(_ understands: Bool, in id: String) -> KafkaError? {
            let committer = Committer(
                memberID: "m",
                instanceID: nil,
                generation: 4,
                understandsMissingGroup: understands
            )
            return driver.table.refusal(of: committer, in: id)
        }
        #expect(refusal(false, in: "absent") == .illegalGeneration)
        #expect(refusal(true, in: "absent") == .groupIDNotFound)
        _ = driver.commit(1, in: "simple")
        #expect(refusal(true, in: "simple") == .unknownMemberID)
    }

    @Test func `the answers are those of Kafka 4`() throws {
        let driver = GroupCoordinatorDriver()
        _ = driver.commit([("t", 0), ("t", 1)])
        var request = OffsetDeleteRequest()
        request.groupId = "g"
        var topic = OffsetDeleteRequest.OffsetDeleteRequestTopic()
        topic.name = "t"
        topic.partitions = [Int32(0), 7].map {
            var partition = OffsetDeleteRequest.OffsetDeleteRequestTopic
                .OffsetDeleteRequestPartition()
            partition.partitionIndex = $0
            return partition
        }
        request.topics = [topic]
        var answer: OffsetDeleteResponse?
        driver.service.offsetDelete(request, driver.client(0)) { answer = $0 }
        #expect(answer?.errorCode == 0)
        #expect(answer?.topics.first?.partitions.map(\.errorCode) == [0, 3])
        #expect(driver.fetch(nil)?.topics.first?.partitions.map(\.partitionIndex) == [1])
        request.groupId = ""
        driver.service.offsetDelete(request, driver.client(0)) { answer = $0 }
        #expect(answer?.errorCode == KafkaError.invalidGroupID.rawValue)

        var code: Int16?
        driver.service.deleteGroup("g") { code = $0 }
        #expect(code == 0)
        driver.service.deleteGroup("g") { code = $0 }
        #expect(code == 69)
        var question = DescribeGroupsRequest()
        question.groups = ["g"]
        var described: DescribeGroupsResponse?
        driver.service.describeGroups(question, driver.client(5)) { described = $0 }
        #expect(described?.groups.map(\.errorCode) == [0])
        driver.service.describeGroups(question, driver.client(6)) { described = $0 }
        #expect(described?.groups.map(\.errorCode) == [69])
        #expect(described?.groups.map(\.errorMessage) == ["Group g not found."])
        #expect(described?.groups.map(\.groupState) == ["Dead"])
    }

    @Test func `groups are listed by their type, too`() throws {
        let driver = GroupCoordinatorDriver()
        _ = driver.commit([("t", 0)])
        func list(_ types: [String]) -> [String]? {
            var request = ListGroupsRequest()
            request.typesFilter = types
            var listed: ListGroupsResponse?
            driver.service.listGroups(request, driver.client(5)) { listed = $0 }
            return listed?.groups.map(\.groupType)
        }
        #expect(list([]) == ["classic"])
        #expect(list(["Classic", "share"]) == ["classic"])
        #expect(list(["consumer"]) == [])
    }
}
