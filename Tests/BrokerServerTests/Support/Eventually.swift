import Testing

/// Waits until a condition holds; the test fails if it does not within a minute.
func eventually(
    _ what: String = "the condition holds",
    sourceLocation: SourceLocation = #_sourceLocation,
    _ condition: () async throws -> Bool
) async throws {
    let end = ContinuousClock.now + .seconds(60)
    while try await !condition() {
        try #require(
            ContinuousClock.now < end,
            "not within 60 s: \(what)",
            sourceLocation: sourceLocation
        )
        try await Task.sleep(for: .milliseconds(2))
    }
}
