import Testing

/// What the compiler in use makes of some right programs is wrong; they are not written here.
@Suite struct CompilerTests {
    let repository = Repository.here

    /// Swift 6.3 with -O loses the first element of a tuple that a child task makes so.
    ///
    /// After `do { return (id, try await ask()) } catch { return (id, nil) }`, what a task group
    /// yields holds whatever was in memory before. A struct, or a value that is awaited
    /// beforehand, comes through.
    @Test func `no tuple is made around an await`() {
        for path in repository.handwritten {
            for (line, text) in Self.joiningTuples(repository.scan(path).code)
            where Self.makesTupleAroundAwait(text) {
                Issue.record("\(path):\(line): await first, then make the tuple")
            }
        }
    }

    /// The same code, in which a tuple that is returned stands on one line.
    private static func joiningTuples(
        _ code: [(line: Int, text: String)]
    ) -> [(line: Int, text: String)] {
        var joined: [(line: Int, text: String)] = []
        var depth = 0
        for (line, text) in code {
            if depth > 0 {
                joined[joined.count - 1].text += text
                for letter in text where letter == "(" { depth += 1 }
                for letter in text where letter == ")" { depth -= 1 }
            } else {
                joined.append((line, text))
                depth = text.hasSuffix("return (") ? 1 : 0
            }
        }
        return joined
    }

    private static func makesTupleAroundAwait(_ text: String) -> Bool {
        guard text.containsBytes("await") else { return false }
        guard let start = text.firstRange(of: "return (") ?? text.firstRange(of: "{ (")
        else { return false }
        return text[start.upperBound...].contains(/,.*\bawait\b/)
    }

    @Test func `a tuple of several lines is read as a whole`() {
        let scan = SourceScanner(["return (", "id,", "await ask(id)", ")", "}"])
        #expect(Self.joiningTuples(scan.code).map(\.text) == ["return (id,await ask(id))", "}"])
    }

    @Test func `a tuple around an await is found`() {
        #expect(Self.makesTupleAroundAwait("    return (id, try await ask(id))"))
        #expect(Self.makesTupleAroundAwait("    group.addTask { (id, await ask(id)) }"))
        #expect(!Self.makesTupleAroundAwait("    return (id, answer)"))
        #expect(!Self.makesTupleAroundAwait("    return try await ask(id, (1, 2))"))
    }
}
