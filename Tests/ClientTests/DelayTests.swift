import ClusterHarness
import Testing

extension ClientTests {
    @Suite("Delays, retries and half messages")
    struct Delays {
        @Test(arguments: [
            "mixed confluent zstd", "mixed kafka-python gzip", "refused", "retries", "halves",
            "manual",
        ])
        func `libraries that know nothing of them can use them`(scenario: String) async throws {
            try await play(scenario)
        }

        @Test func `half messages and letters that are too large are not sent back`() async throws {
            let verbs = try ["dead-letters", "delayed"].map { try Places.product("martlet-\($0)") }
            try await play("letters", verbs: verbs)
        }

        private func play(_ scenario: String, verbs: [String] = []) async throws {
            let cluster = try #require(ClusterInUse.current)
            let folder = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")
            let words = scenario.split(separator: " ").map(String.init)
            let topic = (["delays"] + words).joined(separator: "-")
            let rest = Array(words[1...]) + verbs
            let result = try await runCommand(
                Places.python,
                ["\(folder)/scripts/delays.py", words[0], cluster.bootstrap, topic] + rest,
                in: cluster.directory
            )
            #expect(result.isSuccess, "\(result.report)")
        }

        private func martlet(_ verb: String, _ words: String...) async throws -> CommandResult {
            let cluster = try #require(ClusterInUse.current)
            return try await runCommand(
                Places.product("martlet-\(verb)"),
                words + ["--bootstrap", cluster.bootstrap],
                in: cluster.directory
            )
        }

        @Test func `what kcat has put off is listed, cancelled and decided`() async throws {
            let (kcat, topic) = (try Kcat(), "delays-kcat")
            let made = try await martlet(
                "topic",
                "create",
                topic,
                "--config",
                "martlet.delay.enable=true"
            )
            try #require(made.isSuccess, "\(made.report)")
            try await kcat.write(["a:1", "b:2", "c:3"], to: topic, "-K:", "-H", "martlet-delay=1d")
            try await kcat.write(["half"], to: topic, "-H", "martlet-prepare=order-7")
            let list = try await martlet("delayed", "list", topic).output
            #expect(list.contains("order-7") && list.hasSuffix("3 delayed, 1 prepared, 0 dead\n"))
            let id = String(try #require(list.firstMatch(of: /(\d+) +delayed\s/)).1)
            let json = try await martlet("delayed", "list", topic, "--json").output
            #expect(json.filter { !$0.isWhitespace }.contains(#""id_text":"\#(id)""#))
            #expect(try await martlet("delayed", "cancel", "\(topic)/0", id).isSuccess)
            #expect(try await !martlet("delayed", "cancel", "\(topic)/0", id).isSuccess)
            let byKey = try await martlet("delayed", "cancel", topic, "--key", "b")
            #expect(byKey.output == "cancelled 1 message\n")
            #expect(try await martlet("delayed", "commit", topic, "order-7").isSuccess)
            #expect(try await !martlet("delayed", "rollback", topic, "order-7").isSuccess)
            try await kcat.write(["soon"], to: topic, "-H", "martlet-delay=50")
            #expect(try await kcat.run("-C", "-q", "-t", topic, "-c", "2").output == "half\nsoon\n")
            let rest = try await martlet("delayed", "cancel", topic, "--all", "--yes")
            #expect(rest.output == "cancelled 1 message\n")
        }
    }
}
