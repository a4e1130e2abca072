import ArgumentParser
import Testing

@testable import ToolSupport

@Suite struct JournalOptionsTests {
    @Test func `the cluster's other machines are read unless journals are named`() throws {
        let machines = ["127.0.0.1", "192.0.2.7", "192.0.2.7", "-oProxyCommand=x", "a;b", ""]
        #expect(
            try JournalOptions.parse([]).sources(or: machines).map(\.description) == [
                "this machine's journal", "the journal of 192.0.2.7",
            ]
        )
        let named = try JournalOptions.parse(["--host", "c1"])
        #expect(named.sources(or: machines).map(\.description) == ["the journal of c1"])
    }

    @Test func `who reads the local journal is told that the cluster is elsewhere`() throws {
        let local = try JournalOptions.parse([])
        #expect(local.warning(ofClusterOn: ["192.0.2.7"]) != nil)
        #expect(local.warning(ofClusterOn: ["192.0.2.7", "127.0.0.1"]) == nil)
        let named = try JournalOptions.parse(["--host", "c1"])
        #expect(named.warning(ofClusterOn: ["192.0.2.7"]) == nil)
    }

    @Test func `a quote with an accent does not end an argument`() {
        #expect(JournalSource.quoted(["a'\u{301}", ""]) == "'a'\\''\u{301}' ''")
    }

    @Test(arguments: ["@1781000000", "@1781000000000", "@2026-06-09T10:13:20Z"])
    func `journalctl and the verb mean the same time`(_ text: String) {
        #expect(JournalSource.journalTime(text) == "@1781000000")
        #expect(JournalSource.milliseconds(text, now: 0) == 1_781_000_000_000)
        #expect(JournalSource.milliseconds("@\(Int64.max)", now: 0) == nil)
    }

    @Test func `ssh gives up a machine that does not answer`() {
        let options: [String] = Array(JournalSource.ssh("b2", since: "-1d").prefix { $0 != "b2" })
        #expect(options.contains("-oConnectTimeout=10"))
        #expect(options.contains("-oServerAliveInterval=10"))
    }

    @Test func `daemons outside of the units are read only on request, and that is said`() throws {
        let byUnit = try #require(JournalSource.ssh("b2", since: "-1d").last)
        #expect(byUnit.contains("--unit=brokerd") && !byUnit.contains("--identifier"))
        let byName = try #require(JournalSource.ssh("b2", since: "-1d", anyUnit: true).last)
        #expect(byName.contains("--identifier=brokerd") && !byName.contains("--unit"))
        let source = JournalSource.local(since: "-1d")
        let plain = try JournalOptions.parse([])
        #expect(plain.absence(in: source).contains("--any-unit"))
        #expect(!plain.absence(in: .file("x")).contains("--any-unit"))
        let wide = try JournalOptions.parse(["--any-unit"])
        #expect(!wide.absence(in: source).contains("--any-unit"))
    }
}
