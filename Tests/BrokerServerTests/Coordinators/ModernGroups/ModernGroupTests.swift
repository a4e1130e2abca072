import Model
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct ModernGroupTests {
    private typealias Driver = ModernGroupDriver
    let driver = ModernGroupDriver()
    var all: Set<GroupPartition> { driver.topics.partitions("t") }

    @Test func `a partition goes to the next member only when its reader has given it up`() throws {
        let first = try driver.answer(Driver.joining("a"))
        #expect(first.assignment == all && first.interval == .seconds(5))
        let second = try driver.answer(Driver.joining("b"))
        #expect(second.assignment == [] && second.interval == .milliseconds(100))
        let told = try driver.beat("a", owned: all)
        let kept = try #require(told.assignment)
        #expect(kept.count == 2 && told.epoch == first.epoch)
        try driver.beat("a")
        try driver.beat("b")
        #expect(driver.assigned("b") == [] && driver.group?.state == .reconciling)
        #expect(try driver.beat("a", owned: kept).epoch == second.epoch)
        #expect(try driver.beat("b").assignment == all.subtracting(kept))
        #expect(driver.group?.state == .stable)
    }

    @Test func `a heartbeat that changes nothing writes nothing`() throws {
        try driver.answer(Driver.joining("a"))
        try driver.settle("a")
        let written = driver.log.committed.count
        #expect(try driver.beat("a").assignment == nil)
        driver.failOver()
        #expect(try driver.beat("a").assignment == all)
        #expect(driver.log.committed.count == written)
    }

    @Test func `a partition is read on until its next reader has heard of the change`() throws {
        driver.world.topics.set("u", partitions: 4)
        try driver.answer(Driver.joining("a"))
        try driver.answer(Driver.joining("b", topics: ["t", "u"]))
        try driver.settle("a", "b")
        #expect(driver.assigned("a") == all)
        driver.world.topics.set("u", partitions: 0)
        #expect(try driver.beat("a").interval == .milliseconds(100))
        try driver.beat("a")
        #expect(driver.assigned("a") == all)
        try driver.beat("b")
        #expect(try driver.beat("a").assignment?.count == 2)
    }

    @Test func `members that are silent or keep what they should give up are taken out`() throws {
        var late: [String: LateMember.Reason] = [:]
        driver.table.removedLate = { members, _ in late[members[0].id] = members[0].reason }
        try driver.answer(Driver.joining("slow"))
        try driver.answer(Driver.joining("b"))
        try driver.beat("slow", owned: all)
        driver.wait(milliseconds: 29_000)
        try driver.beat("slow", owned: all)
        try driver.beat("b")
        driver.wait(milliseconds: 1_000)
        #expect(driver.error(MemberHeartbeat(memberID: "slow", epoch: 1)) == .unknownMemberID)
        #expect(try driver.beat("b").assignment == all)
        driver.wait(milliseconds: 44_999)
        #expect(driver.group?.state == .stable)
        driver.wait(milliseconds: 1)
        #expect(driver.group?.state == .empty)
        #expect(late == ["slow": .rebalance, "b": .heartbeat])
    }

    @Test func `the epoch before a lost answer is accepted, and no other`() throws {
        try driver.answer(Driver.joining("a"))
        try driver.answer(Driver.joining("b", topics: ["absent"]))
        #expect(try driver.beat("a").epoch == 2)
        let again = try driver.answer(MemberHeartbeat(memberID: "a", epoch: 1, owned: all))
        #expect(again.epoch == 2 && again.assignment == all)
        let more = all.union(driver.topics.partitions("t", [9]))
        for (epoch, owned) in [(Int32(1), more), (1, nil), (3, all)] {
            let beat = MemberHeartbeat(memberID: "a", epoch: epoch, owned: owned)
            #expect(driver.error(beat) == .fencedMemberEpoch)
        }
    }

    @Test func `a static member gets its partitions back, and nobody else is disturbed`() throws {
        try driver.answer(Driver.joining("a", instance: "one"))
        try driver.answer(Driver.joining("b"))
        try driver.settle("a", "b")
        let (held, epoch) = (driver.assigned("a"), driver.group?.epoch)
        #expect(driver.error(Driver.joining("c", instance: "one")) == .unreleasedInstanceID)
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -2, instanceID: "one"))
        driver.failOver()
        try driver.settle("b")
        #expect(try driver.answer(Driver.joining("c", instance: "one")).assignment == held)
        #expect(driver.group?.epoch == epoch && driver.group?.members.count == 2)
        let old = MemberHeartbeat(memberID: "a", epoch: 2, instanceID: "one")
        #expect(driver.error(old) == .fencedInstanceID)
        #expect(driver.group?.validate("", instanceID: "one", generation: nil) == .unknownMemberID)
        let leaving = [LeavingMember(memberID: "", instanceID: "one")]
        #expect(try driver.table.leave("g", leaving).get() == [nil])
        #expect(try driver.beat("b").assignment == all)
    }

    @Test func `a member that comes back gets nothing of a topic that it has left`() throws {
        let driver = Driver { $0.assignmentInterval = .milliseconds(500) }
        driver.world.topics.set("u", partitions: 1)
        try driver.answer(Driver.joining("a", instance: "one", topics: ["t", "u"]))
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -2, instanceID: "one"))
        let back = try driver.answer(Driver.joining("b", instance: "one"))
        #expect(back.assignment == driver.topics.partitions("t"))
    }

    @Test func `an answer waits for the log, and what the log refuses has not happened`() throws {
        driver.log.commitsAtOnce = false
        var answers: [Result<MemberAnswer, GroupRefusal>] = []
        driver.table.heartbeat("g", .consumer, Driver.joining("a")) { answers.append($0) }
        driver.table.heartbeat("g", .consumer, Driver.joining("a")) { answers.append($0) }
        #expect(answers.isEmpty)
        driver.log.commit()
        #expect(try answers.map { try $0.get().assignment } == [all, all])
        driver.log.refuses = true
        #expect(driver.error(Driver.joining("b")) == .coordinatorNotAvailable)
        #expect(driver.group?.members.keys.sorted() == ["a"] && driver.group?.epoch == 1)
    }

    @Test func `limits hold, and a refused member leaves no group behind`() throws {
        let driver = Driver { ($0.membersMax, $0.modernGroupBytesMax) = (2, 1_000) }
        let long = Driver.joining("a", topics: [String(repeating: "x", count: 1_000)])
        #expect(driver.error(long) == .groupMaxSizeReached && driver.group == nil)
        try driver.answer(Driver.joining("a"))
        try driver.answer(Driver.joining("b"))
        #expect(driver.error(Driver.joining("c")) == .groupMaxSizeReached)
        #expect(Driver { $0.groupsMax = 0 }.error(Driver.joining("a")) == .groupMaxSizeReached)
    }

    @Test func `a classic member does not take the place of a static one that may still read`()
        throws
    {
        try driver.answer(Driver.joining("a", instance: "one"))
        var request = driver.joinRequest("")
        request.instanceID = "one"
        #expect(driver.join(request)?.error == .coordinatorLoadInProgress)
        #expect(driver.assigned("a") == all)
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -2, instanceID: "one"))
        #expect(try #require(driver.join(request)).error == nil)
    }

    @Test func `an instance id is free when its member comes back without it`() throws {
        try driver.answer(Driver.joining("a", instance: "one"))
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -2, instanceID: "one"))
        try driver.answer(Driver.joining("a"))
        #expect(driver.error(Driver.joining("b", instance: "one")) == nil)
    }

    @Test func `the names of topics that do not exist are limited, too`() throws {
        let driver = Driver { $0.groupTopicsMax = 3 }
        try driver.answer(Driver.joining("a", topics: ["t", "x"]))
        #expect(driver.error(Driver.joining("b", topics: ["y", "z"])) == .groupMaxSizeReached)
        #expect(driver.error(Driver.joining("b", topics: ["t", "x", "y"])) == nil)
    }

    @Test func `names of topics that are not ASCII, or far too long, are not kept`() throws {
        let driver = Driver()
        let long = String(repeating: "a", count: 1 << 15)
        try driver.answer(Driver.joining("a", topics: ["x", "caf\u{E9}", long, "t"]))
        #expect(driver.group?.members["a"]?.subscription.topics == ["t", "x"])
    }

    @Test func `share groups leave room for other groups`() {
        let driver = Driver { $0.groupsMax = 2 }
        driver.table.heartbeat("first", .share, Driver.joining("a")) { _ in }
        #expect(driver.error(Driver.joining("a"), .share) == .groupMaxSizeReached)
        #expect(driver.error(Driver.joining("a")) == nil)
    }

    @Test func `members that start together cause few changes`() throws {
        let driver = Driver { $0.assignmentInterval = .milliseconds(500) }
        for name in ["a", "b", "c", "d"] { try driver.answer(Driver.joining(name)) }
        #expect(driver.group?.stamp.epoch == 1 && driver.group?.state == .assigning)
        driver.wait(milliseconds: 500)
        #expect(driver.group?.members.values.map(\.target.count) == [1, 1, 1, 1])
    }

    @Test(arguments: [false, true])
    func `a new member gets its partitions at once, unless a reader is slow`(isSlow: Bool) throws {
        let driver = Driver(partitions: 6)
        for name in ["a", "b"] { try driver.answer(Driver.joining(name)) }
        try driver.settle("a", "b")
        try driver.answer(Driver.joining("c"))
        func giveUp(_ name: String) throws {
            let kept = try driver.beat(name, owned: driver.assigned(name)).assignment
            try driver.beat(name, owned: kept)
        }
        try giveUp("a")
        try driver.beat("c")
        #expect(driver.assigned("c") == [])
        if isSlow { driver.wait(milliseconds: 400) } else { try giveUp("b") }
        #expect(try driver.beat("c").assignment?.count == (isSlow ? 1 : 2))
    }

    @Test func `the partitions of a member that leaves wait for no earlier change`() throws {
        let driver = Driver { $0.assignmentInterval = .milliseconds(500) }
        for name in ["a", "b"] { try driver.answer(Driver.joining(name)) }
        driver.wait(milliseconds: 500)
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -1))
        driver.wait(milliseconds: 100)
        #expect(driver.group?.members["b"]?.target.count == 4)
    }

    @Test(arguments: [(2, 200), (200, 200), (201, 400), (1_000, 1_600), (10_000, 12_800)])
    func `members at rest send 1,000 heartbeats a second at most`(count: Int, interval: Int64) {
        #expect(GroupTiming.quickInterval(forMembers: count) == .milliseconds(interval))
    }

    @Test(arguments: [false, true])
    func `a member that keeps connecting again gets more time, for an hour`(joins: Bool) throws {
        try driver.answer(Driver.joining("a"))
        let epoch = try driver.answer(Driver.joining("b")).epoch
        var beat = MemberHeartbeat(memberID: "b", epoch: epoch)
        let almostAnHourAgo = (driver.world.milliseconds - 3_599_999) * 1_000_000
        let intervals: [Int64] = [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]
        for (connection, interval) in intervals.enumerated() {
            beat.trustedSince = .uptimeNanoseconds(almostAnHourAgo + UInt64(connection))
            for _ in 0..<2 { #expect(try driver.answer(beat).interval == .milliseconds(interval)) }
        }
        var next = joins ? Driver.joining("b") : beat
        next.trustedSince = beat.trustedSince
        if !joins { driver.wait(milliseconds: 2) }
        #expect(try driver.answer(next).interval == .milliseconds(100))
    }

    // MARK: Patterns

    @Test func `a pattern finds new topics, but only those that its member may see`() throws {
        var beat = Driver.joining("a", topics: [])
        beat.pattern = "t.*"
        beat.visibility = TopicVisibility(key: "limited") { $0 != "top-secret" }
        for name in ["top-secret", "not"] { driver.world.topics.set(name, partitions: 1) }
        #expect(try driver.answer(beat).assignment == all)
        driver.failOver()
        driver.world.topics.set("two", partitions: 1)
        (beat.epoch, beat.owned) = (1, all)
        let visible = all.union(driver.topics.partitions("two"))
        #expect(try driver.answer(beat).assignment == visible)
        (beat.epoch, beat.owned, beat.visibility) = (2, visible, TopicVisibility())
        #expect(try driver.answer(beat).assignment?.count == 6)
        // A join without the pattern ends it.
        #expect(try driver.answer(Driver.joining("a")).assignment == all)
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -1))
        #expect(driver.table.store.groups["g"]?.modern?.patterns == [:])
    }

    @Test func `no refusal of a pattern tells of a topic that its member may not see`() throws {
        driver.world.topics.set("secret", partitions: 1)
        var beat = Driver.joining("a", topics: [])
        // The comparison fails when it comes to the last two characters.
        beat.pattern = #"t|sec\K"#
        beat.visibility = TopicVisibility(key: "limited") { $0 != "secret" }
        #expect(try driver.answer(beat).assignment == all)
        (beat.epoch, beat.owned) = (1, all)
        try driver.answer(beat)
        driver.failOver()
        driver.wait(milliseconds: 1_000)
        for _ in 0..<2 { try driver.answer(beat) }
        #expect(driver.group?.topicsInUse == ["t"])
    }

    @Test func `a pattern that costs too much is refused by name`() throws {
        var beat = Driver.joining("a", topics: [])
        beat.pattern = "(t?){3000}"
        try driver.answer(beat)
        #expect(driver.error(MemberHeartbeat(memberID: "a", epoch: 1)) == .invalidRegularExpression)
        #expect(driver.group?.state == .empty)
    }

    // MARK: Offsets

    @Test func `an older epoch commits only for partitions that were held since then`() throws {
        try driver.answer(Driver.joining("a"))
        try driver.answer(Driver.joining("b"))
        try driver.settle("a", "b")
        let (kept, given) = (driver.assigned("a"), driver.assigned("b"))
        driver.failOver()
        #expect(driver.commit(kept, by: "a", epoch: 1) == nil)
        #expect(driver.commit(given, by: "a", epoch: 1) == .staleMemberEpoch)
        #expect(driver.commit(given, by: "b", epoch: 1) == .staleMemberEpoch)
        #expect(
            driver.commit(given, by: "a", epoch: 1, isTransactional: true) == .illegalGeneration
        )
        #expect(driver.commit(kept, by: "a", epoch: 3) == .staleMemberEpoch)
        #expect(driver.commit(given, by: "b", epoch: 2) == nil)
        #expect(driver.commit(kept, by: "", epoch: -1) == .unknownMemberID)
        #expect(driver.group?.refusal(ofFetchBy: "a", epoch: 1) == .staleMemberEpoch)
        #expect(driver.group?.refusal(ofFetchBy: nil, epoch: -1) == nil)
    }

    @Test func `offsets stay while they are read, and grow old from when the group is empty`()
        throws
    {
        let week: UInt64 = 7 * 24 * 3_600_000
        try driver.answer(Driver.joining("a"))
        #expect(driver.commit(all, by: "a", epoch: 1) == nil)
        var results: [KafkaError?] = []
        driver.table.deleteOffsets("g", [.init(topic: "t", partition: 0)]) {
            results += (try? $0.get()) ?? []
        }
        driver.table.delete("g") { results.append($0) }
        #expect(results == [.groupSubscribedToTopic, .nonEmptyGroup])
        driver.world.milliseconds += week
        driver.table.expireOffsets()
        driver.wait(milliseconds: 0)
        driver.failOver()
        driver.wait(milliseconds: week - 1)
        driver.table.expireOffsets()
        #expect(driver.table.store.groups["g"]?.offsetCount == 4)
        driver.wait(milliseconds: 1)
        driver.table.expireOffsets()
        #expect(driver.table.store.groups.isEmpty && driver.group == nil)
    }

    @Test func `an empty group is deleted with its offsets`() throws {
        try driver.answer(Driver.joining("a"))
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -1))
        #expect(driver.commit(all, by: "", epoch: -1) == nil)
        var result: KafkaError? = .requestTimedOut
        driver.table.delete("g") { result = $0 }
        #expect(result == nil && driver.table.store.groups.isEmpty && driver.group == nil)
    }

    // MARK: Other kinds

    @Test func `a running classic group is upgraded, and downgraded again`() throws {
        var classic = try #require(driver.join(driver.joinRequest("")))
        #expect(driver.error(Driver.joining("new")) == .coordinatorLoadInProgress)
        #expect(driver.sync(classic, gives: all) == all)
        #expect(try driver.answer(Driver.joining("new")).assignment == [])
        driver.failOver()
        #expect(driver.table.listing.list().map(\.type) == ["consumer"])
        #expect(driver.heartbeat(classic) == .rebalanceInProgress)
        #expect(driver.commit(all, by: classic.memberID, epoch: classic.generation) == nil)
        classic = try #require(driver.join(driver.joinRequest(classic.memberID)))
        #expect(driver.sync(classic)?.count == 2 && driver.heartbeat(classic) == nil)
        #expect(try driver.beat("new").assignment?.count == 2)

        try driver.answer(MemberHeartbeat(memberID: "new", epoch: -1))
        #expect(driver.heartbeat(classic) == .rebalanceInProgress)
        classic = try #require(driver.join(driver.joinRequest(classic.memberID)))
        #expect(driver.sync(classic) == all)
        #expect(driver.group == nil && driver.table.store.groups["g"]?.modern == nil)
        #expect(driver.heartbeat(classic) == .rebalanceInProgress)
        #expect(driver.join(driver.joinRequest(classic.memberID))?.leader == classic.memberID)
    }

    @Test func `only a join that is taken makes an empty group classic`() throws {
        try driver.answer(Driver.joining("a"))
        try driver.answer(MemberHeartbeat(memberID: "a", epoch: -1))
        var request = driver.joinRequest("")
        request.sessionTimeout = .zero
        #expect(driver.join(request)?.error == .invalidSessionTimeout)
        #expect(driver.join(driver.joinRequest("former"))?.error == .unknownMemberID)
        #expect(driver.table.listing.list().map(\.type) == ["consumer"])
        #expect(try #require(driver.join(driver.joinRequest(""))).error == nil)
        #expect(driver.table.listing.list().map(\.type) == ["classic"])
    }

    @Test func `a rebalance does not wait for a static member that has changed its protocol`()
        throws
    {
        var request = driver.joinRequest("")
        request.instanceID = "one"
        let former = try #require(driver.join(request))
        #expect(driver.sync(former, gives: all) == all)
        var answer: JoinAnswer?
        request = driver.joinRequest("")
        request.instanceID = "two"
        driver.table.join("g", request) { answer = $0 }
        #expect(driver.error(Driver.joining("twin", instance: "two")) == .coordinatorLoadInProgress)
        #expect(answer == nil)
        #expect(driver.error(Driver.joining("new", instance: "one")) == .coordinatorLoadInProgress)
        let other = try #require(answer)
        #expect(other.members.map(\.memberID) == [other.memberID])
        #expect(driver.sync(other, gives: all) == all)
        try driver.answer(Driver.joining("new", instance: "one"))
        #expect(driver.group?.members.keys.sorted() == [other.memberID, "new"])
    }

    @Test func `a late join does not fence a static member of a converted group`() throws {
        func join(connection: UInt64) throws -> JoinAnswer {
            var request = driver.joinRequest("")
            request.instanceID = "one"
            request.trustedSince = .uptimeNanoseconds(connection)
            return try #require(driver.join(request))
        }
        let first = try join(connection: 2)
        #expect(driver.sync(first, gives: all) == all)
        try driver.answer(Driver.joining("new"))
        #expect(try join(connection: 1).error == .coordinatorLoadInProgress)
        let restarted = try join(connection: 4)
        #expect(try join(connection: 3).error == .coordinatorLoadInProgress)
        #expect(driver.group?.instances["one"] == restarted.memberID)
    }

    @Test(arguments: [false, true], 0...2)
    func `a new id that was not stored yet is not fenced after a conversion`(
        isReplaced: Bool,
        laterCoordinators: Int
    ) throws {
        func join(_ id: String) throws -> JoinAnswer {
            var request = driver.joinRequest(id)
            request.instanceID = "one"
            request.partitionCount = { _ in 4 }
            return try #require(driver.join(request))
        }
        func heartbeat(_ id: String, _ generation: Int32) -> KafkaError? {
            driver.table.heartbeat("g", memberID: id, instanceID: "one", generation: generation)
        }
        let stored = try join("")
        // The partitions have no reader, so the next join begins a rebalance.
        #expect(driver.sync(stored) == [])
        let unstored = try join("")
        driver.failOver()
        try driver.answer(Driver.joining("new"))
        for _ in 0..<laterCoordinators { driver.failOver() }
        #expect(driver.group?.instances["one"] == stored.memberID)

        #expect(heartbeat("older", stored.generation) == .fencedInstanceID)
        #expect(heartbeat(unstored.memberID, unstored.generation) == .unknownMemberID)
        #expect(try join(unstored.memberID).error == .unknownMemberID)

        // Once the holder of the place is heard, with either protocol, everybody else is fenced.
        if isReplaced {
            try driver.answer(Driver.joining("successor", instance: "one"))
        } else {
            #expect(try join("").error == nil)
        }
        #expect(heartbeat(unstored.memberID, unstored.generation) == .fencedInstanceID)
    }

    @Test func `a converted group is loaded whatever partitions its leader has named`() throws {
        let driver = Driver { $0.partitionBytesMax = 100_000 }
        driver.world.topics.set("large", partitions: 10_000)
        let classic = try #require(driver.join(driver.joinRequest("")))
        let named = driver.topics.partitions("t", [0, -1, Int32.max])
        #expect(driver.sync(classic, gives: named) == named)
        // There is no room for new targets, so those of the leader stay in the log.
        try driver.answer(Driver.joining("new", topics: ["large"]))
        driver.failOver()
        #expect(driver.group?.members[classic.memberID]?.target == named)
        try driver.beat("new")
        #expect(driver.group?.members[classic.memberID]?.target == driver.topics.partitions("t"))
    }

    @Test func `groups that are no consumers are not converted`() throws {
        var request = driver.joinRequest("")
        request.protocolType = "connect"
        _ = driver.sync(try #require(driver.join(request)))
        #expect(driver.error(Driver.joining("new")) == .groupIDNotFound)
        #expect(driver.error(Driver.joining("new"), .share) == .groupIDNotFound)
        #expect(driver.table.describe("g")?.state == .stable)
    }

    @Test func `members of a share group read together, and its name is its own`() throws {
        let driver = Driver(partitions: 1)
        let only = driver.topics.partitions("t")
        for name in ["a", "b"] {
            let beat = MemberHeartbeat(memberID: name, epoch: 0, topics: ["t"])
            #expect(try driver.answer(beat, .share).assignment == only)
        }
        driver.failOver()
        let beat = MemberHeartbeat(memberID: "b", epoch: 2)
        #expect(try driver.answer(beat, .share).assignment == only)
        #expect(try driver.answer(beat, .share).assignment == nil)
        #expect(driver.group?.shareTopics.map(\.name) == ["t"])
        #expect(driver.error(Driver.joining("c")) == .groupIDNotFound)
        #expect(driver.join(driver.joinRequest(""))?.error == .inconsistentGroupProtocol)
        #expect(driver.commit(only, by: "", epoch: -1) == .groupIDNotFound)
    }
}
