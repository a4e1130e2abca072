import Testing
import ToolSupport

@Suite struct TopicChoiceTests {
    @Test func `only a topic that is named in full and is wanted can be missing`() {
        let choice = TopicChoice(["orders", "ordres", "pay*", "old"], except: ["ol?"])
        #expect(choice.missing(among: ["orders"]) == ["ordres"])
    }
}
