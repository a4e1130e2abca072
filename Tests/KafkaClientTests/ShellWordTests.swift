import KafkaClient
import Testing

@Suite struct ShellWordTests {
    @Test func `a name at the end of a command is neither a command nor an option`() {
        #expect(ShellWord.last("copy-1") == "copy-1")
        #expect(ShellWord.last("a;$(b)") == "'a;$(b)'")
        #expect(ShellWord.last("a\nb") == #"$'a\x0ab'"#)
        #expect(ShellWord.last("--yes") == "-- --yes")
    }

    @Test func `a topic that begins with a dash does not pass for an option`() {
        #expect(ShellWord.topic("a/0") == "a/0")
        #expect(ShellWord.topic("-a/0") == "-- -a/0")
        #expect(ShellWord.topic("a", with: "--to 1") == "a --to 1")
        #expect(ShellWord.topic("--yes", with: "--to 1") == "--to 1 -- --yes")
        #expect(ShellWord.partitionOption("a/0") == "--partition a/0")
        #expect(ShellWord.partitionOption("-a/0") == "--partition=-a/0")
    }

    @Test func `no backslash stands between quotes, where fish would obey it`() {
        #expect(ShellWord.of(#"a\';b"#) == #"'a'\\''\'';b'"#)
    }
}
