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

        @Test func `a time without its sign is not taken for an offset`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("slip-offset", shape) { cluster in
                try await cluster.succeed("topic", "create t --partitions 1")
                try await cluster.succeed("produce", "t", input: "a\nb\n")
                for time in ["$(date +%s)", "$(date +%s)000", "$(date +%s%6N)", "$(date +%s%N)"] {
                    let run = try await cluster.attempt("group", "reset g t --to \(time) --yes")
                    #expect(run.exit == .status(1), "\(run.report)")
                    #expect(run.errors.contains("looks like a time"), "\(run.report)")
                }
                let date = try await cluster.attempt("group", "reset g t --to 20250105 --yes")
                #expect(date.exit == .status(1), "\(date.report)")
                #expect(date.errors.contains("--to @2025-01-05 for"), "\(date.report)")
                try await cluster.succeed("group", "reset g t --to 9999999999 --yes")
                let read = try await cluster.attempt("consume", "t -e --from 20250105")
                #expect(read.exit == .status(1), "\(read.report)")
                #expect(read.errors.contains("--from @2025-01-05 for"), "\(read.report)")
                try await cluster.succeed("consume", "t -e --from 3")
            }
        }

        @Test func `a retention of seven is not taken for milliseconds`() async throws {
            for words in ["create t", "alter t"] {
                let line = "\(words) --config retention.ms=7"
                try await Self.expectRefusal("topic", line, saying: "7d")
            }
            let all = "config --config log.retention.ms=168"
            try await Self.expectRefusal("cluster", all, saying: "168h")
        }

        @Test(arguments: [
            ("acl", "deny app --read t --host 10.0.0.1 --host 10.0.0.2"),
            ("topic", "trim t -p 0 --partition 1 --before end --yes"),
            ("cluster", "reassign t --to 1 --to 2 --to 3 --yes"),
            ("topic", "delete t --yes --bootstrap 127.0.0.1:1 --bootstrap 127.0.0.1:2"),
        ])
        func `of two values the last is not taken alone`(verb: String, words: String) async throws {
            try await Self.expectRefusal(verb, words, saying: "is given twice")
        }

        @Test func `a mirror does not copy what a list was to leave out`() async throws {
            let words = "--from 127.0.0.1:2 --except a,b"
            try await Self.expectRefusal("mirror", words, saying: "can fit no topic")
        }

        // Not with init, which would write to the machine's root if it took the option.
        @Test(arguments: [
            "revoke b1 --out ''", "install m --etc ''", "install m --units ''", "status --etc ''",
        ])
        func `certificates go to no folder without a name`(words: String) async throws {
            try await Self.expectRefusal("cert", words, saying: "needs a folder")
        }

        @Test func `a context that loses against a variable is named`() async throws {
            let folder = try Places.makeDirectory("slip")
            defer { Places.remove(folder) }
            let tool = try Places.product("martlet-topic")
            let variables = "MARTLET_BOOTSTRAP=127.0.0.1:1 MARTLET_CONTEXT=test"
            let line = "\(variables) '\(tool)' list --timeout 0.2"
            let run = try await runCommand("sh", ["-c", line], in: folder)
            #expect(run.errors.contains("MARTLET_CONTEXT=test does not count"), "\(run.report)")
        }

        @Test func `a list of groups in one word is warned of`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("slip-groups", shape) { cluster in
                let run = try await cluster.attempt("acl", "deny app --group a,b '*-x' 'c*' '*'")
                let lines = run.errors.split(separator: "\n")
                let warnings = lines.filter { $0.contains("letter by letter") }
                #expect(warnings.count == 2, "\(run.report)")
            }
        }
    }
}
