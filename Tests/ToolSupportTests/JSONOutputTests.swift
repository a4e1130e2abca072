import Testing

@testable import ToolSupport

@Suite struct JSONOutputTests {
    @Test func `letters that steer a terminal are escaped, and others stay`() {
        let bytes = Terminal.escapingControls(inJSON: Array("[\n\"ä\u{9b}\u{202e}\"]".utf8))
        #expect(String(decoding: bytes, as: UTF8.self) == "[\n" + #""ä\u009b\u202e"]"#)
    }
}
