import Synchronization
import Testing

/// The failures of the running test, which would otherwise make it fail.
private let failures = Mutex<[Issue]>([])

private func keepFailure(_ issue: Issue) -> Issue? {
    guard case .expectationFailed = issue.kind else { return issue }
    failures.withLock { $0.append(issue) }
    return nil
}

/// The plain check calls functions in place of the macros (`.ci/expectations`): they must fail too.
@Suite struct ExpectationTests {
    private struct Mismatch: Error {
        let lines: [Int?]
    }

    private func attempt(_ body: () throws -> Void) { try? body() }

    @Test(.compactMapIssues { keepFailure($0) })
    func `each kind of expectation fails in its own line, and only if it is false`() throws {
        let (one, none, word): (Int, Int?, String) = (1, nil, "a == b, (c")
        let first = #line + 1
        #expect(one > 1)
        #expect(one == 2, "with a comment")
        #expect(one == UInt8(2))
        #expect(word == word.dropLast())
        #expect(one == 1 && one == 2)
        #expect([one].contains { $0 == 2 })
        #expect(word == "a == b, \(one == 1)")
        attempt { _ = try #require(none) }
        attempt { try #require(one == 2) }
        let last = #line - 1
        #expect(one == 2 || one == 1)
        #expect(word == "a == b, (c")
        #expect(none ?? 1 == one)
        #expect(try #require([one].first) == 1)

        let lines = failures.withLock { $0.map(\.sourceLocation?.line) }
        guard lines == Array(first...last) else { throw Mismatch(lines: lines) }
    }
}
