import Model
import Testing

@Suite struct FormerTermsTests {
    @Test func `the highest term of a name is kept, but not that of a recovery`() throws {
        let orders = try #require(TopicName("orders"))
        var terms = FormerTerms()
        terms.note(0, of: orders)
        #expect(terms[orders] == nil)
        for term: Term in [3, 9, 4, 200_000_000] { terms.note(term, of: orders) }
        #expect(terms[orders] == 9)
    }

    @Test func `only the last names are kept`() throws {
        let names = try (0..<2 * FormerTerms.namesMin + 1).map { try #require(TopicName("t\($0)")) }
        var terms = FormerTerms()
        for one in names { terms.note(5, of: one) }
        #expect(terms[names[0]] == nil)
        #expect(names.suffix(FormerTerms.namesMin).allSatisfy { terms[$0] == 5 })
    }
}
