import Testing

@testable import ToolSupport

@Suite struct PrintableTests {
    @Test func `a name neither steers the terminal nor begins a line`() {
        #expect(printable("a\u{1b}[2J\r\n\u{9b}\u{202e}") == #"a\u{1B}[2J\r\n\u{009B}\u{202E}"#)
        let plain = "Köln \\ \"猫\" 👩\u{200d}🔧"
        #expect(printable(plain) == plain)
        #expect(printable(lines: "\na\r\nb") == "\na\\r\nb")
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
