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

    @Test func `names of groups are looked up by their bytes, and are not normalized`() {
        var table = NameTable<[Int]>()
        table["caf\u{E9}", default: []].append(1)
        table["cafe\u{301}", default: []].append(2)
        table["caf\u{E9}"]?.append(3)
        #expect(table.sortedByKeyBytes().map(\.value) == [[2], [1, 3]])
        // Swift does not know of a part of such a text that it is ASCII.
        table[String("a name of more than 15 bytes\u{E9}".dropLast())] = [4]
        #expect(table.removeValue(forKey: "a name of more than 15 bytes") == [4])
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
