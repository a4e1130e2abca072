import ClusterHarness
import Testing

extension ClientTests {
    @Suite("Share groups")
    struct Shares {
        private func play(_ scenario: String, _ options: String...) async throws {
            let cluster = try #require(ClusterInUse.current)
            let folder = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")
            let script = "\(folder)/scripts/shares_confluent.py"
            let result = try await runCommand(
                Places.python,
                [script, scenario, cluster.bootstrap, "shares-\(scenario)"] + options,
                in: cluster.directory
            )
            #expect(result.isSuccess, "\(result.report)")
        }

        @Test func `librdkafka's members share the records of a topic`() async throws {
            try await play("queue")
        }

        @Test func `what fails becomes a dead letter, which the verb sends back`() async throws {
            try await play("letters", try Places.product("martlet-dead-letters"))
        }
    }
}
