import Testing

@testable import ToolSupport

@Suite struct PrintableTests {
    @Test func `a name neither steers the terminal nor begins a line`() {
        #expect(printable("a\u{1b}[2J\r\n\u{9b}\u{202e}") == #"a\u{1B}[2J\r\n\u{009B}\u{202E}"#)
        let plain = "Köln \\ \"猫\" 👩\u{200d}🔧"
        #expect(printable(plain) == plain)
        #expect(printable(lines: "\na\r\nb") == "\na\\r\nb")
    }

    @Test func `a long row of combining marks is divided`() {
        let row = String(repeating: "\u{301}", count: 30)
        #expect(printable("a\(row)b\(row)") == "a\(row)b\(row)")
        let divided = printable("a\(row)\u{316}\(row)")
        #expect(divided == "a" + row + #"\u{0316}"# + row)
        #expect(printable(divided) == divided)
    }

    @Test func `the cells of a table are escaped before they are aligned`() {
        var table = TextTable(["id", "state"])
        table.add(["a\nb", "open"])
        #expect(table.text == "id    state\na\\nb  open\n")
    }

    @Test func `one very long cell does not widen the other lines`() {
        let long = String(repeating: "x", count: 1_000)
        var table = TextTable(["id", "state"])
        table.add([long, "open"])
        table.add(["a", "open"])
        #expect(table.text == "id  state\n\(long)  open\na   open\n")
    }
}
