import ClusterHarness
import Testing

/// The folder of these tests.
private let folder = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")

extension ClientTests {
    @Suite("Consumer groups of the new protocol")
    struct NewGroups {
        private func play(_ scenario: String, _ options: String...) async throws {
            let cluster = try #require(ClusterInUse.current)
            let topic = (["new", scenario] + options).joined(separator: "-")
            let result = try await runCommand(
                Places.python,
                ["\(folder)/scripts/new_groups.py", scenario, cluster.bootstrap, topic] + options,
                in: cluster.directory
            )
            #expect(result.isSuccess, "\(result.report)")
        }

        @Test func `members come and go, and a static one disturbs nobody`() async throws {
            try await play("members")
        }

        @Test func `a pattern finds a new topic, and a transaction commits for its member`()
            async throws
        {
            try await play("patterns")
        }

        @Test(arguments: ["cooperative-sticky"] + (areOtherClientsWanted ? ["range"] : []))
        func `a classic group is upgraded and downgraded while it reads`(strategy: String)
            async throws
        {
            try await play("mixed", strategy)
        }

        @Test(
            .enabled(if: areOtherClientsWanted, "needs MARTLET_ALL=1"),
            arguments: ["consumers", "eager", "cooperative"]
        )
        func `the official Java client does the same`(scenario: String) async throws {
            let cluster = try #require(ClusterInUse.current)
            let result = try await runCommand(
                "java",
                [
                    "-cp", "\(folder)/../../.build/clients/java/*",
                    "\(folder)/java/NewGroupsJavaClient.java", scenario, cluster.bootstrap,
                    "java-new-\(scenario)",
                ],
                in: cluster.directory
            )
            #expect(result.isSuccess, "\(result.report)")
        }
    }
}
