import Model
import Testing

@testable import BrokerServer

/// The member "a" reads the topic "t", was given "u", and is to hand that over to "b".
@Suite struct ModernGroupSecondOfferTests {
    let driver = ModernGroupDriver()

    private func begin(isTaken: Bool) throws {
        try driver.answer(ModernGroupDriver.joining("a", topics: ["t", "u"]))
        try driver.settle("a")
        driver.world.topics.set("u", partitions: 1)
        #expect(try driver.beat("a").assignment?.count == 5)
        if isTaken { try driver.settle("a") }
        try driver.answer(ModernGroupDriver.joining("b", topics: ["u"]))
        try driver.beat("a")
        #expect(try driver.beat("a").assignment == driver.topics.partitions("t"))
        driver.wait(milliseconds: 2_000)
    }

    @Test func `a member that has missed a partition takes it again and gives it up`() throws {
        try begin(isTaken: false)
        let (kept, missed) = (driver.topics.partitions("t"), driver.topics.partitions("u"))
        let both = kept.union(missed)
        #expect(try driver.beat("a").assignment == both)
        #expect(try driver.beat("a", owned: both).assignment == kept)
        #expect(try driver.beat("a").assignment == kept)
        try driver.beat("b")
        #expect(driver.assigned("b").isEmpty)
        try driver.beat("a", owned: kept)
        #expect(try driver.beat("b").assignment == missed)
    }

    @Test func `a member does not get a topic again that it has unsubscribed from`() throws {
        try begin(isTaken: false)
        let epoch = try #require(driver.group?.members["a"]).assignment.epoch
        var beat = MemberHeartbeat(memberID: "a", epoch: epoch, owned: nil)
        beat.topics = ["t"]
        #expect(try driver.answer(beat).assignment == driver.topics.partitions("t"))
    }

    @Test func `a member that is slow to give a partition up does not get it again`() throws {
        try begin(isTaken: true)
        #expect(try driver.beat("a").assignment == driver.topics.partitions("t"))
    }
}
