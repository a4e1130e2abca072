import Model
import Testing

@Suite struct ArgumentBytesTests {
    @Test func `an argument that is not UTF-8 is named`() {
        let sentence = ArgumentBytes.refusal(of: [0x62, 0xE4, 0x6B, 0x0A])
        #expect(sentence == #"the argument 'b\xe4k\x0a' is not UTF-8"#)
    }

    /// What an earlier release has made of such an argument can still be named.
    @Test(arguments: ["", "bäk", "b\u{FFFD}k"])
    func `all UTF-8 is accepted`(text: String) {
        #expect(ArgumentBytes.refusal(of: Array(text.utf8)) == nil)
    }
}
