import Model
import Testing

@testable import BrokerServer

/// A member was given the topic "t", and its next heartbeats do not say what it reads.
@Suite struct ModernGroupDeletedTopicTests {
    let driver = ModernGroupDriver()

    @Test func `a deleted topic that a member has never taken holds up no other`() throws {
        try driver.answer(ModernGroupDriver.joining("a", topics: ["t", "u"]))
        driver.world.topics.set("t", partitions: 0)
        try driver.beat("a")
        driver.world.topics.set("u", partitions: 2)
        #expect(try driver.beat("a").assignment == driver.topics.partitions("u"))
        #expect(driver.group?.state == .stable)
    }

    @Test(arguments: [false, true])
    func `a member gives up a deleted topic that it reads before it gets the next one`(
        hasNewCoordinator: Bool
    ) throws {
        try driver.answer(ModernGroupDriver.joining("a"))
        try driver.settle("a")
        if hasNewCoordinator { driver.failOver() }
        driver.world.topics.set("t", partitions: 0)
        driver.world.topics.set("t", partitions: 2)
        for _ in 0..<2 { try driver.beat("a") }
        #expect(driver.assigned("a").isEmpty)
        #expect(try driver.beat("a", owned: []).assignment == driver.topics.partitions("t"))
    }

    @Test func `a member may be reading a topic that exists before it says so`() throws {
        for name in ["a", "b"] { try driver.answer(ModernGroupDriver.joining(name)) }
        for name in ["a", "a", "b"] { try driver.beat(name) }
        #expect(driver.assigned("a").count == 2 && driver.assigned("b").isEmpty)
    }
}
