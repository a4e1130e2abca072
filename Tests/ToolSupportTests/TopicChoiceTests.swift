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

    @Test func `a list or a regular expression is no pattern`() {
        for text in ["a,b", "a b", "a\r", "^a", "a|b"] { #expect(!TopicChoice.canFit(text)) }
        for text in ["", "a.b_c-1", "a*", "a?", "[!a]*"] { #expect(TopicChoice.canFit(text)) }
        let choice = TopicChoice([], except: ["tmp.*", "logs.*", "none.*", "other"])
        #expect(choice.exceptionsMeantAsExpressions(among: ["tmp-1", "logs.a"]) == ["tmp.*"])
    }
}
