import Model
import NIOEmbedded
import Testing

@testable import BrokerServer

/// What the groups of one partition of `__consumer_offsets` may hold together.
@Suite struct GroupRoomTests {
    private static let limit = 100_000
    private let note = String(repeating: "n", count: 4_000)

    private func start() -> OffsetsPartitionDriver {
        var settings = ConsumerGroupSettings.quick
        settings.partitionBytesMax = Self.limit
        let driver = OffsetsPartitionDriver(settings)
        driver.log.lead(term: 1)
        return driver
    }

    /// Commits for new groups until not even the smallest one has room.
    private func fill(_ driver: OffsetsPartitionDriver) {
        for number in 0..<200 {
            _ = driver.commit(1, in: "other-\(number)", metadata: number < 50 ? note : "")
        }
    }

    /// Lets the groups of `fill` use up the reserve for offsets, too.
    private func fillReserve(_ driver: OffsetsPartitionDriver) {
        for id in driver.table.store.groups.keys where id.hasPrefix("other") {
            for number in 0..<20 { _ = driver.commit(1, in: id, topic: "v\(number)") }
        }
    }

    private func transaction(of producer: Int64) -> OffsetsTransaction {
        OffsetsTransaction(
            transactionalID: "x\(producer)",
            producerID: producer,
            producerEpoch: 0,
            usesTransactionsV2: false
        )
    }

    private func join(
        _ id: String,
        bytes: Int,
        as memberID: String = "",
        _ driver: OffsetsPartitionDriver
    ) -> JoinAnswer? {
        var classic = ClassicGroupDriver()
        let protocols = [("range", String(repeating: "x", count: bytes))]
        let answer = Answer<JoinAnswer>()
        driver.table.join(id, classic.request(memberID, protocols: protocols, version: 3)) {
            answer.value = $0
        }
        return answer.value
    }

    @Test func `offsets are refused when the room is full, until groups are deleted`() {
        let driver = start()
        var warnings = 0
        driver.table.lackedRoom = { _, _ in warnings += 1 }
        fill(driver)
        let notes = driver.table.store.groups.keys.reduce(0) {
            $0 + (driver.table.store.offset($1, "t", 0)?.metadata.utf8.count ?? 0)
        }
        #expect((Self.limit * 3 / 4...Self.limit).contains(notes) && warnings == 1)
        #expect(driver.commit(1, in: "new").value == [.invalidCommitOffsetSize])
        #expect(driver.table.isFull && driver.table.largestGroups(1).first?.bytes ?? 0 > 4_000)
        driver.table.delete("other-0") { #expect($0 == nil) }
        driver.wait(seconds: 1)
        #expect(driver.commit(1, in: "new").value == [nil] && !driver.table.isFull)
    }

    @Test func `a group goes on committing and rebalancing when the room is full`() {
        let driver = start()
        #expect(driver.commit(1, in: "old").value == [nil])
        let member = driver.stableMember()
        fill(driver)
        fillReserve(driver)
        #expect(driver.commit(2, in: "old", metadata: "a short note").value == [nil])
        #expect(driver.commit(3, in: "old", metadata: note).value == [.invalidCommitOffsetSize])
        func transaction(_ producer: Int64) -> OffsetsTransaction {
            .init(
                transactionalID: "x",
                producerID: producer,
                producerEpoch: 0,
                usesTransactionsV2: false
            )
        }
        for (producer, error) in [(7, nil), (7, nil), (8, KafkaError.invalidCommitOffsetSize)] {
            let answer = driver.commit(4, in: "old", transaction: transaction(Int64(producer)))
            #expect(answer.value == [error])
        }
        #expect(join("g", bytes: 50_000, as: member, driver)?.error == .groupMaxSizeReached)
        #expect(join("g", bytes: 500, as: member, driver)?.generation == 2)
        let large = [(member, [UInt8](repeating: 0, count: 50_000))]
        let request = SyncRequest(memberID: member, generation: 2, assignments: large)
        let synced = Answer<SyncAnswer>()
        driver.table.sync("g", request) { synced.value = $0 }
        #expect(synced.value?.error == .groupMaxSizeReached)
        #expect(driver.sync(member, generation: 2).value?.assignment == Array("all".utf8))
    }

    @Test func `a rebalance does not wait for a client that the partition has no room for`() {
        let driver = start()
        let member = driver.stableMember()
        var classic = ClassicGroupDriver()
        // The id of the first request is that of the member.
        _ = classic.request()
        let asked = Answer<JoinAnswer>()
        driver.table.join("g", classic.request()) { asked.value = $0 }
        #expect(asked.value?.error == .memberIDRequired)
        let id = asked.value?.memberID ?? ""
        #expect(join("g", bytes: 3 * Self.limit, as: id, driver)?.error == .groupMaxSizeReached)
        #expect(join("g", bytes: 500, as: member, driver)?.generation == 2)
    }

    @Test func `transactions that commit at the same time need room together`() {
        let driver = start()
        #expect(driver.commit(1, metadata: note).value == [nil])
        driver.log.commitsAtOnce = false
        let answers = (Int64(0)..<50).map { producer in
            let transaction = OffsetsTransaction(
                transactionalID: "x\(producer)",
                producerID: producer,
                producerEpoch: 0,
                usesTransactionsV2: false
            )
            return driver.commit(2, metadata: note, transaction: transaction)
        }
        driver.log.commit()
        driver.log.commitsAtOnce = true
        let taken = answers.count { $0.value == [nil] }
        #expect(taken == Self.limit / 2 / 4_064 && driver.table.committingBytes.isEmpty)
        driver.wait(seconds: 1)
        #expect(driver.commit(1, in: "other", metadata: note).value == [nil])
    }

    @Test func `one transaction renews an offset in a full room, also behind other commits`() {
        let driver = start()
        #expect(driver.commit(1).value == [nil])
        fill(driver)
        fillReserve(driver)
        driver.log.commitsAtOnce = false
        let producers: [Int64?] = [nil, 7, 7, nil, 7, 8]
        let answers = producers.map { driver.commit(2, transaction: $0.map(transaction(of:))) }
        driver.log.commit()
        let taken = answers.map { $0.value == [nil] }
        #expect(taken == [true, true, true, true, true, false] && driver.table.committing.isEmpty)
    }

    @Test(arguments: [1, 50])
    func `plain commits under way take room, once for each partition`(topics: Int) {
        let driver = start()
        driver.log.commitsAtOnce = false
        let answers = (0..<50).map { driver.commit(1, topic: "t\($0 % topics)", metadata: note) }
        driver.log.commit()
        let taken = answers.count { $0.value == [nil] }
        let expected = topics == 1 ? 50 : Self.limit / 2 / 4_064
        #expect(taken == expected && driver.table.committingBytes.isEmpty)
    }

    @Test func `a transaction that renews all offsets takes no room from other groups`() {
        let driver = start()
        for inside in [nil, transaction(of: 7)] {
            for number in 0..<Self.limit / 2 / 4_064 {
                let one = driver.commit(1, topic: "t\(number)", metadata: note, transaction: inside)
                #expect(one.value == [nil])
            }
        }
        driver.wait(seconds: 1)
        #expect(driver.commit(1, in: "other", metadata: note).value == [nil])
    }

    @Test func `one group takes half of the room at most`() {
        let driver = start()
        let taken = (0..<50).count {
            driver.commit(1, topic: "t\($0)", metadata: note).value == [nil]
        }
        #expect(taken == Self.limit / 2 / 4_064)
        #expect(driver.commit(1, in: "other", metadata: note).value == [nil])
    }

    @Test(arguments: [false, true])
    func `long names do not make a saved state larger than the room`(hasMembers: Bool) {
        let driver = ModernGroupDriver { $0.partitionBytesMax = Self.limit }
        let anybody = Committer(memberID: "", instanceID: nil, generation: -1)
        let offset = CommittedOffset(offset: 1, leaderEpoch: -1, metadata: "", commitTimestamp: 0)
        for number in 0..<300 {
            let id = "\(number / 30)" + String(repeating: "g", count: 2_000)
            if hasMembers {
                let beat = ModernGroupDriver.joining("m\(number)")
                driver.table.heartbeat(id, .consumer, beat) { _ in }
            } else {
                let one = OffsetToCommit(topic: "t\(number)", partition: 0, offset: offset)
                driver.table.commit(id, [one], by: anybody) { _ in }
            }
        }
        let bytes = driver.table.captureRecords()().joined().count
        #expect((Self.limit / 2...2 * Self.limit).contains(bytes))
    }

    @Test func `members of classic groups need room, and give it back`() {
        let driver = start()
        let errors = (0..<20).map { join("g\($0)", bytes: 10_000, driver)?.error }
        #expect(errors.prefix(8).allSatisfy { $0 == nil })
        #expect(errors.dropFirst(8).allSatisfy { $0 == .groupMaxSizeReached })
        driver.wait(seconds: 60)
        #expect(join("late", bytes: 10_000, driver)?.generation == 1)
    }

    @Test(arguments: [ModernGroupKind.consumer, .share])
    func `subscriptions need room`(kind: ModernGroupKind) {
        let driver = ModernGroupDriver { $0.partitionBytesMax = Self.limit }
        let topics = (0..<100).map { "\($0)" + String(repeating: "t", count: 180) }
        let errors = ["a", "b", "c", "a"].map {
            driver.error(ModernGroupDriver.joining($0, topics: topics), kind)
        }
        #expect(errors == [nil, nil, .groupMaxSizeReached, nil])
    }

    @Test(arguments: [ModernGroupKind.consumer, .share])
    func `a member needs room for a longer client id`(kind: ModernGroupKind) throws {
        let driver = ModernGroupDriver { $0.partitionBytesMax = 20_000 }
        let epoch = try driver.answer(ModernGroupDriver.joining("a"), kind).epoch
        var beat = MemberHeartbeat(memberID: "a", epoch: epoch)
        beat.clientID = String(repeating: "c", count: 30_000)
        #expect(driver.error(beat, kind) == .groupMaxSizeReached)
        beat.clientID = "another"
        #expect(driver.error(beat, kind) == nil)
    }

    @Test func `new groups do not lock out those that are there`() {
        let driver = start()
        for id in ["large", "small", "g"] { #expect(driver.commit(1, in: id).value == [nil]) }
        fill(driver)
        #expect(join("new", bytes: 100, driver)?.error == .groupMaxSizeReached)
        #expect(driver.commit(1, in: "small", topic: "another").value == [nil])
        fillReserve(driver)
        #expect(join("large", bytes: 10_000, driver)?.generation == 1)
        // Now the others take all that members can get, and one group's own part is left.
        for id in driver.table.store.groups.keys where id.hasPrefix("other") {
            for bytes in [3_000, 300, 1] { _ = join(id, bytes: bytes, driver) }
        }
        #expect(join("g", bytes: 3_000, driver)?.error == .groupMaxSizeReached)
        #expect(join("small", bytes: 300, driver)?.generation == 1)
    }

    @Test func `a group with offsets can be joined when there are too many groups`() {
        var settings = ConsumerGroupSettings.quick
        settings.groupsMax = 1
        let driver = OffsetsPartitionDriver(settings)
        driver.log.lead(term: 1)
        var refused: [String] = []
        driver.table.lackedRoom = { refused.append($1) }
        #expect(driver.commit(1, in: "old").value == [nil])
        #expect(join("other", bytes: 1, driver)?.generation == 1)
        #expect(join("new", bytes: 1, driver)?.error == .groupMaxSizeReached && refused == ["new"])
        #expect(join("old", bytes: 1, driver)?.generation == 1)
    }

    @Test(arguments: [ModernGroupKind.consumer, .share])
    func `partitions are assigned only when there is room for them`(kind: ModernGroupKind) {
        let driver = ModernGroupDriver(partitions: 2_000) { $0.partitionBytesMax = Self.limit / 2 }
        #expect(driver.error(ModernGroupDriver.joining("a"), kind) == nil)
        #expect(driver.group?.targetCount == 0)
        driver.world.topics.set("t", partitions: 100)
        driver.wait(milliseconds: 10_000)
        #expect(driver.group?.members["a"]?.target.count == 100)
    }

    @Test(arguments: [false, true])
    func `without room for more, the partitions of a leaver go to others`(failsOver: Bool) throws {
        let driver = ModernGroupDriver(partitions: 100) { $0.partitionBytesMax = Self.limit / 2 }
        for id in ["a", "b"] { try driver.answer(ModernGroupDriver.joining(id)) }
        driver.wait(milliseconds: 2_000)
        #expect(driver.group?.members["a"]?.target.count == 50)
        if failsOver { driver.failOver() }
        driver.world.topics.set("t", partitions: 20_000)
        try driver.answer(MemberHeartbeat(memberID: "b", epoch: -1))
        driver.wait(milliseconds: 12_000)
        #expect(driver.group?.members["a"]?.target.count == 100)
    }

    @Test(arguments: [[], ["t"]])
    func `the topics that a share group has read take room`(always: [String]) throws {
        let driver = ModernGroupDriver(partitions: 1) { $0.partitionBytesMax = 4_000 }
        try driver.answer(ModernGroupDriver.joining("a"), .share)
        for number in 0..<100 {
            driver.world.topics.set("t\(number)", partitions: 1)
            driver.send(ModernGroupDriver.joining("a", topics: always + ["t\(number)"]), .share)
            driver.wait(milliseconds: 11_000)
        }
        let count = try #require(driver.group?.shareTopics.count)
        #expect((20...4_000 / 2 / GroupRoom.topicBytes).contains(count))
    }

    @Test func `partitions that members do not give back take room`() {
        let driver = ModernGroupDriver(partitions: 1_000) { $0.partitionBytesMax = Self.limit }
        var held = 0
        for number in 0..<20 {
            let id = "g\(number)"
            driver.table.heartbeat(id, .consumer, ModernGroupDriver.joining("a")) { _ in }
            guard let member = driver.table.modern[id]?.group.members["a"] else { continue }
            held += member.assignment.assigned.count
            let beat = MemberHeartbeat(memberID: "a", epoch: member.assignment.epoch, topics: [])
            driver.table.heartbeat(id, .consumer, beat) { _ in }
            driver.wait(milliseconds: 1_000)
        }
        #expect((1_000...6_000).contains(held))
    }

    @Test func `the names in the record of a classic group take room`() throws {
        let driver = ModernGroupDriver()
        var request = driver.joinRequest("")
        (request.clientID, request.instanceID) = (note, note)
        let joined = try #require(driver.join(request))
        #expect(driver.sync(joined) != nil)
        let largest = try #require(driver.table.largestGroups(1).first)
        #expect(largest.bytes > 8_000)
    }

    @Test func `a group keeps no memory for members that have left`() throws {
        let driver = ModernGroupDriver()
        let names = (0..<50).map { "m\($0)" }
        for name in names { try driver.answer(ModernGroupDriver.joining(name)) }
        for name in names { try driver.answer(MemberHeartbeat(memberID: name, epoch: -1)) }
        let group = try #require(driver.group)
        let stored = try #require(driver.table.store.groups["g"]?.modern)
        #expect(group.members.capacity <= 16 && stored.subscriptions.capacity <= 16)
    }

    @Test func `a group keeps no memory for topics and offsets that have gone`() throws {
        let driver = ModernGroupDriver(partitions: 1_000)
        let names = (0..<1_000).map { "t\($0)" }
        try driver.answer(ModernGroupDriver.joining("a", topics: names))
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -1))
        let group = try #require(driver.group)
        #expect(group.namedTopics.capacity <= 16)
        #expect(driver.commit(driver.topics.partitions("t"), by: "", epoch: -1) == nil)
        let places = (Int32(1)..<1_000).map { StoredGroups.Place(topic: "t", partition: $0) }
        driver.table.deleteOffsets("g", places) { _ in }
        let offsets = try #require(driver.table.store.groups["g"]?.offsets["t"])
        #expect(offsets.count == 1 && offsets.capacity <= 16)
    }

    @Test(arguments: [(100, true), (5_000, false)])
    func `a classic group is converted only if it fits afterwards`(count: Int, fits: Bool) throws {
        let driver = ModernGroupDriver { $0.partitionBytesMax = Self.limit }
        let joined = try #require(driver.join(driver.joinRequest("")))
        let partitions = driver.topics.partitions("t", Array(0..<Int32(count)))
        #expect(driver.sync(joined, gives: partitions) != nil)
        #expect(driver.error(ModernGroupDriver.joining("a")) == (fits ? nil : .groupMaxSizeReached))
        #expect((driver.table.groups["g"] == nil) == fits)
    }

    @Test func `the topics that patterns match take room`() {
        let driver = ModernGroupDriver { $0.partitionBytesMax = 10_000 }
        for number in 0..<100 { driver.world.topics.set("t\(number)", partitions: 1) }
        let errors = (0..<6).map { number -> KafkaError? in
            var beat = ModernGroupDriver.joining("m\(number)", topics: [])
            beat.pattern = "t.*|\(number)"
            driver.wait(milliseconds: 1_000)
            return driver.error(beat)
        }
        #expect(errors[0] == nil && errors[5] == .groupMaxSizeReached)
    }

    @Test func `a pattern waits for the turn of its client's address`() {
        let driver = ModernGroupDriver()
        let turns = WorkTurns(eventLoop: EmbeddedEventLoop(), underWayMax: 1)
        driver.table.surroundings.matchingTurns = turns
        var end = {}
        turns.run(for: "other", { end = $0 }, refused: {})
        var beat = ModernGroupDriver.joining("a", topics: [])
        beat.pattern = "t.*"
        driver.send(beat)
        #expect(driver.group?.knowsTopicsInUse == false)
        let done = end
        done()
        #expect(driver.group?.topicsInUse == ["t"])
    }

    @Test(arguments: [false, true])
    func `a large assignment waits for its turn, and asks again if that is late`(isLate: Bool) {
        let driver = ModernGroupDriver(partitions: 600)
        let loop = EmbeddedEventLoop()
        let turns = WorkTurns(eventLoop: loop, underWayMax: 1)
        driver.table.surroundings.assigningTurns = turns
        var end = {}
        turns.run(for: "other", { end = $0 }, refused: {})
        driver.send(ModernGroupDriver.joining("a"))
        #expect(driver.group?.members["a"]?.target.isEmpty == true)
        if isLate { loop.advanceTime(by: WorkTurns.waitMax) }
        let done = end
        done()
        #expect(driver.group?.members["a"]?.target.isEmpty == isLate)
        driver.wait(milliseconds: 1_000)
        #expect(driver.group?.members["a"]?.target.count == 600)
    }

    @Test func `names that a group's record cannot hold are refused`() {
        var classic = ClassicGroupDriver()
        let request = classic.request(instance: String(repeating: "i", count: 1 << 15))
        let answer = Answer<JoinAnswer>()
        let driver = start()
        driver.table.join("g", request) { answer.value = $0 }
        #expect(answer.value?.error == .invalidRequest)
    }
}
