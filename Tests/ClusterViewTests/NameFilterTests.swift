import Testing

@testable import ClusterView

@Suite struct NameFilterTests {
    @Test func `a name is found by a part, in any case`() {
        #expect(NameFilter("").takes("") && NameFilter("").takes("billing"))
        #expect(NameFilter("LLi").takes("BILLING") && NameFilter("ÄR").takes("bären"))
        #expect(!NameFilter("bills").takes("billing") && !NameFilter("b").takes(""))
    }

    /// A search that begins anew at each place would need hours for this.
    @Test func `a long part that almost fits everywhere in a long name is searched in one pass`() {
        let name = String(repeating: "a", count: 1_000_000)
        let half = String(repeating: "A", count: 250_000)
        let filter = NameFilter(half + "b" + half)
        let found = [name, name + "B" + name].map(filter.takes)
        #expect(found == [false, true])
    }
}
