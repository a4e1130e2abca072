import Glibc
import Testing
import Wording

@Suite struct WordsTests {
    @Test func `numbers in a row are a range`() {
        #expect(Words.ranges([]) == "-")
        #expect(Words.ranges([3]) == "3")
        #expect(Words.ranges([0, 1, 2, 5, 7, 8]) == "0-2,5,7-8")
        #expect(Words.ranges([.max - 1, .max, .min]) == "2147483646-2147483647,-2147483648")
    }

    @Test func `a span is told in its largest unit`() {
        let spans = [604_800_000, 5_400_000, 60_000, 250].map { Words.span(milliseconds: $0) }
        #expect(spans == ["7 days", "1.5 hours", "1 minute", "250 ms"])
    }

    @Test func `seconds have a digit behind the point only if they need one`() {
        #expect(Words.seconds(5) == "5 s")
        #expect(Words.seconds(0.5) == "0.5 s")
    }
}
