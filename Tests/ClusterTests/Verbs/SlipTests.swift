import ClusterHarness
import Testing

extension ClusterTests {
    /// What a script easily gets wrong, and what would cost records or rights.
    @Suite("Slips on the command line")
    struct SlipTests {
        /// Expects that a verb refuses these shell words before it asks a cluster.
        private static func expectRefusal(
            _ verb: String,
            _ words: String,
            saying reason: String
        ) async throws {
            let folder = try Places.makeDirectory("slip")
            defer { Places.remove(folder) }
            let tool = try Places.product("martlet-\(verb)")
            // Nobody listens at port 1.
            let line = "MARTLET_BOOTSTRAP=127.0.0.1:1 '\(tool)' \(words)"
            let run = try await runCommand("sh", ["-c", line], in: folder)
            #expect(run.exit == .status(64), "\(run.report)")
            #expect(run.errors.contains(reason), "\(run.report)")
        }

        @Test func `a trim does not guess between minutes and months`() async throws {
            try await Self.expectRefusal("topic", "trim t --before -6m --yes", saying: "-6min")
        }

        @Test func `a time in the future neither deletes nor skips all records`() async throws {
            let words = "@2262-01-01 --yes"
            try await Self.expectRefusal("topic", "trim t --before \(words)", saying: "future")
            try await Self.expectRefusal("group", "reset g --to \(words)", saying: "future")
        }
    }
}
