import Testing

/// Right programs that Swift 6.3 optimises into wrong ones without the flag in `Package.swift`.
///
/// To LLVM an async function ends in `unreachable`, and its search for dead stores ignores paths
/// that end so. If the result is returned in memory, a store to it is dropped as soon as one
/// branch overwrites it. See swiftlang/swift, pull requests 91911 and 92155.
///
/// `Tools/check` optimises this module; in a plain `swift test` it proves nothing.
@Suite struct CompilerTests {
    @Test(arguments: [7101]) func `a task's tuple keeps its first element`(id: Int) async {
        let task = Task { () -> (Int, Int?) in
            do { return (id, try await ask(id)) } catch { return (id, nil) }
        }
        let pair = await task.value
        #expect(pair.0 == id)
    }

    @Test(arguments: [7102]) func `a field that another branch changes is kept`(id: Int) async {
        let found = await answer(id)
        #expect(found.id == id)
    }
}

private struct Refused: Error {}

private struct Answer {
    var id: Int
    /// With this, the whole is returned in memory.
    let detail: any Sendable
}

@inline(never) private func ask(_ id: Int) async throws -> Int {
    guard await isKnown(id) else { throw Refused() }
    return id
}

@inline(never) private func isKnown(_ id: Int) async -> Bool {
    await Task.yield()
    return id > 0
}

@inline(never) private func answer(_ id: Int) async -> Answer {
    var answer = Answer(id: id, detail: 1)
    if await !isKnown(id) {
        _ = await isKnown(1)
        answer.id = 1
    }
    return answer
}
