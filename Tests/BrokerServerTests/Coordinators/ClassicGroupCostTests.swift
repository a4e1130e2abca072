import Model
import Testing

@testable import BrokerServer

/// What keeps short requests to a large classic group cheap.
@Suite struct ClassicGroupCostTests {
    @Test func `names are compared by their bytes`() {
        var driver = ClassicGroupDriver()
        driver.join(driver.request(instance: "\u{e9}", protocols: [("\u{e9}", "")]))
        let other = driver.join(driver.request(protocols: [("e\u{301}", "")]))
        #expect(driver.joins[other]?.error == .inconsistentGroupProtocol)
        #expect(driver.group.index(ofInstance: "\u{e9}") == 0)
        #expect(driver.group.index(ofInstance: "e\u{301}") == nil)
        #expect("".hasBytes(of: "") && !"ab".hasBytes(of: "bb") && !"b".hasBytes(of: "ab"))
    }

    @Test func `only the topics that are asked about are looked for`() throws {
        let driver = ModernGroupDriver()
        let request = driver.joinRequest("", topics: ["zz", "", "b", "é", "ab", "b"])
        #expect(driver.join(request)?.generation == 1)
        var group = try #require(driver.table.groups["g"])
        #expect(group.topicsInUse(among: ["a", "ab", "abc", "b", "z"]) == ["ab", "b"])
        #expect(group.topicsInUse(among: []) == [])
        group.members[0].protocols = [
            MemberProtocol(name: "range", metadata: [0, 0, 0, 0, 0, 1, 0])
        ]
        #expect(group.topicsInUse(among: ["b"]) == nil)
    }

    @Test(arguments: [("g", 0), ("\u{1f82}", 50)])
    func `a tick looks up only some of the names that are slow to hash`(name: String, rest: Int) {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        var client = ClassicGroupDriver()
        // Each client is given a member id, and never comes back with it.
        for number in 0..<150 { driver.table.join("\(name)\(number)", client.request()) { _ in } }
        #expect(driver.table.states.count == 150)
        driver.wait(seconds: 60)
        #expect(driver.table.states.count == rest)
        driver.wait(seconds: 0)
        #expect(driver.table.states.isEmpty)
    }

    @Test func `a large group that cannot be converted is not tried again at once`() throws {
        let driver = ModernGroupDriver()
        var request = driver.joinRequest("")
        let noSubscription = [UInt8](repeating: 0xff, count: 100_000)
        request.protocols = [MemberProtocol(name: "range", metadata: noSubscription)]
        let joined = try #require(driver.join(request))
        #expect(driver.sync(joined) != nil)
        let beat = ModernGroupDriver.joining("a")
        #expect(driver.error(beat) == .groupIDNotFound)
        #expect(driver.error(beat) == .coordinatorLoadInProgress)
        driver.wait(milliseconds: 10_000)
        #expect(driver.error(beat) == .groupIDNotFound)
    }
}
