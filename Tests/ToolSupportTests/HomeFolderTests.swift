import Glibc
import Testing

@testable import ToolSupport

@Suite struct HomeFolderTests {
    @Test func `without HOME the folder of the account counts`() {
        let hasAccount = getpwuid(geteuid()) != nil
        let isFound = Terminal.home(named: nil)?.hasPrefix("/") ?? false
        #expect(isFound == hasAccount)
        #expect(Terminal.home(named: "/elsewhere") == "/elsewhere")
    }
}
