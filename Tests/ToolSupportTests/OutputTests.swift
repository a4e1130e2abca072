import Glibc
import Testing

@testable import ToolSupport

@Suite struct OutputTests {
    @Test func `a reader that has gone is no failure`() throws {
        // As in every verb that has made a connection.
        signal(SIGPIPE, SIG_IGN)
        var ends: [Int32] = [0, 0]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &ends) == 0)
        defer { for end in ends { close(end) } }
        #expect(try Terminal.deliver([1], to: ends[0]))
        try #require(shutdown(ends[1], Int32(SHUT_RD)) == 0)
        #expect(try !Terminal.deliver([2], to: ends[0]))
    }

    @Test func `only a non-blocking output that is still read may lose lines`() throws {
        var ends: [Int32] = [0, 0]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &ends) == 0)
        defer { for end in ends { close(end) } }
        #expect(!Terminal.mayDropOutput(ends[0]))
        try #require(fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0)
        #expect(Terminal.mayDropOutput(ends[0]))
        try #require(shutdown(ends[1], Int32(SHUT_RDWR)) == 0)
        #expect(!Terminal.mayDropOutput(ends[0]))
    }

    @Test func `a full disk is a failure`() throws {
        let full = open("/dev/full", O_WRONLY | O_CLOEXEC)
        try #require(full >= 0)
        defer { close(full) }
        let failure = #expect(throws: ToolFailure.self) { try Terminal.deliver([1], to: full) }
        #expect(failure?.message == "cannot write: No space left on device")
    }
}
