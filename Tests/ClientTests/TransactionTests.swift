import ClusterHarness
import Testing

/// What two libraries say in their documentation that transactions do.
private struct TransactionScript {
    let name: String

    /// - Parameter paths: follow the options, and are no part of the topic's name.
    func play(_ scenario: String, _ options: String..., paths: [String] = []) async throws {
        let cluster = try #require(ClusterInUse.current)
        let folder = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")
        let topic = (["transactions", name, scenario] + options).joined(separator: "-")
        let result = try await runCommand(
            Places.python,
            ["\(folder)/scripts/transactions_\(name).py", scenario, cluster.bootstrap, topic]
                + options + paths,
            in: cluster.directory
        )
        #expect(result.isSuccess, "\(result.report)")
    }
}

extension ClientTests {
    @Suite("Transactions")
    struct Transactions {
        @Test(arguments: codecs)
        func `only what is committed is read, whatever the codec`(codec: String) async throws {
            try await TransactionScript(name: "confluent").play("outcomes", codec)
            try await TransactionScript(name: "aiokafka").play("outcomes", codec)
        }

        @Test(arguments: [
            "misuse", "fencing", "recovery", "empty", "timeout", "watermarks", "offsets",
        ])
        func `librdkafka finds what it is used to`(scenario: String) async throws {
            try await TransactionScript(name: "confluent").play(scenario)
        }

        @Test func `a backup does not wait for a transaction that stays open`() async throws {
            let tools = try Places.product("martlet")
            try await TransactionScript(name: "confluent").play("backup", paths: [tools])
        }

        @Test(arguments: ["context", "misuse", "fencing", "timeout", "offsets"])
        func `aiokafka finds what it is used to`(scenario: String) async throws {
            try await TransactionScript(name: "aiokafka").play(scenario)
        }
    }
}
