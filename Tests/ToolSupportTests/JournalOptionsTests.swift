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
}
