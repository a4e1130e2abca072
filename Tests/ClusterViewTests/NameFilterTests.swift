import Testing

@testable import ClusterView

@Suite struct NameFilterTests {
    @Test func `a name is found by a part, in any case`() {
        #expect(NameFilter("").takes("") && NameFilter("").takes("billing"))
        #expect(NameFilter("LLi").takes("BILLING") && NameFilter("ÄR").takes("bären"))
        #expect(!NameFilter("bills").takes("billing") && !NameFilter("b").takes(""))
    }

    @Test func `a long part that almost fits everywhere in a long name takes little time`() {
        let name = String(repeating: "a", count: 32_000)
        let filter = NameFilter("b" + String(repeating: "A", count: 15_000))
        let time = ContinuousClock().measure {
            #expect(!filter.takes(name) && filter.takes("B" + name))
        }
        #expect(time < .seconds(2))
    }
}
