import ArgumentParser
import Testing
import ToolSupport

@Suite("Settings as they are typed")
struct NamedValueTests {
    /// Why the values are refused; nil if they are taken.
    private func refusal(_ texts: String..., reset: [String] = []) -> String? {
        do {
            try NamedValue.check(texts.compactMap { NamedValue(argument: $0) }, reset: reset)
            return nil
        } catch {
            return (error as? ValidationError)?.message ?? "\(error)"
        }
    }

    @Test func `two values for one name are refused`() {
        #expect(
            refusal("cleanup.policy=compact", "retention.ms=7d", "cleanup.policy=delete")
                == "cleanup.policy is given twice, with different values: give it once"
        )
        #expect(refusal("retention.ms=7d", "retention.ms=604800000") == nil)
        #expect(refusal("retention.ms=7d", "cleanup.policy=compact,delete") == nil)
    }

    @Test func `a name is not both set and reset`() {
        #expect(
            refusal("retention.ms=7d", reset: ["retention.ms"])
                == "retention.ms is both set and reset: leave out one of the two"
        )
        #expect(refusal("retention.ms=7d", reset: ["retention.bytes"]) == nil)
    }

    @Test func `a retention that looks like days is refused`() {
        #expect(refusal("retention.ms=7") != nil)
    }
}
