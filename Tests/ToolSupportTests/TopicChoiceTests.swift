import Testing
import ToolSupport

@Suite struct TopicChoiceTests {
    @Test func `only a topic that is named in full and is wanted can be missing`() {
        let choice = TopicChoice(["orders", "ordres", "pay*", "old"], except: ["ol?"])
        #expect(choice.missing(among: ["orders"]) == ["ordres"])
    }

    @Test func `a pattern that fits no topic is known`() {
        let choice = TopicChoice(["orders", "pay*", "stokc-*"])
        #expect(choice.unused(among: ["orders", "payments", "stock-1"]) == ["stokc-*"])
        #expect(TopicChoice([]).unused(among: ["orders"]).isEmpty)
    }
}
