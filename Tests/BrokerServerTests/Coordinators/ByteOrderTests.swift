import Testing

@testable import BrokerServer

/// The order of names that clients choose.
@Suite struct ByteOrderTests {
    @Test func `members are sorted without being normalized`() throws {
        // In its normal form the Kelvin sign is a K, and would come first.
        let names = ["L", "t", "\u{212A}"]
        let driver = ModernGroupDriver(partitions: 3)
        for id in names { try driver.answer(ModernGroupDriver.joining(id, topics: names)) }
        let group = try #require(driver.group)
        #expect(group.members["L"]?.subscription.topics == ["L", "t"])
        #expect(group.tombstones.first == ModernRecord.assignment(member: "L", nil))
        #expect(group.members.sortedByKeyBytes().map(\.key) == names)
    }
}
