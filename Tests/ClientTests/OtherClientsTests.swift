import ClusterHarness
import Testing

/// Whether the tests are wanted that need what only `.ci/install --all` brings.
let areOtherClientsWanted = Places.isSlowWanted && Places.setting("MARTLET_ALL") == "1"

/// Clients that are too large to be installed for each change: `.ci/install --all` brings them.
@Suite(
    "Unmodified clients in Java, Go and C",
    .serialized,
    .enabled(if: areOtherClientsWanted, "needs MARTLET_SLOW=1, MARTLET_ALL=1"),
    .runningCluster
)
struct OtherClientsTests {
    private static var folder: String {
        "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")
    }

    @Test(arguments: [
        "transactions",
        "produce", "group", "topics", "configs", "offsets", "groups", "cluster", "quotas",
        "members", "mutations", "unregister",
    ])
    func `the official Java client finds a Kafka cluster, and nothing to warn of`(
        scenario: String
    ) async throws {
        let cluster = try #require(ClusterInUse.current)
        // Here the client is refused, and calls that an error.
        let level = scenario == "unregister" ? "OFF" : "WARN"
        let jars = "\(Self.folder)/../../.build/clients/java/*"
        let result = try await runCommand(
            "java",
            [
                "-Dorg.apache.logging.log4j.level=\(level)", "-cp", jars,
                "\(Self.folder)/java/KafkaJavaClient.java", scenario, cluster.bootstrap,
                "java-\(scenario)",
            ],
            in: cluster.directory
        )
        #expect(result.isSuccess, "\(result.report)")
        #expect(!result.output.contains(" WARN ") && !result.output.contains(" ERROR "))
    }

    @Test func `the official Java client reads as a share group`() async throws {
        let cluster = try #require(ClusterInUse.current)
        let result = try await runCommand(
            "java",
            [
                "-Dorg.apache.logging.log4j.level=WARN", "-cp",
                "\(Self.folder)/../../.build/clients/java/*",
                "\(Self.folder)/java/ShareJavaClient.java", cluster.bootstrap, "java-shares",
            ],
            in: cluster.directory
        )
        #expect(result.isSuccess, "\(result.report)")
        #expect(!result.output.contains(" ERROR "))
    }

    @Test func `Go's sarama writes, and reads as a group`() async throws {
        let cluster = try #require(ClusterInUse.current)
        let settings = ["GO111MODULE=off", "GOPATH=/usr/share/gocode"]
        let cache = "GOCACHE=\(cluster.directory)/go"
        let program = "\(cluster.directory)/sarama_client"
        let build = try await runCommand(
            "env",
            settings + [cache, "go", "build", "-o", program, "\(Self.folder)/go/sarama_client.go"],
            in: cluster.directory
        )
        #expect(build.isSuccess, "\(build.report)")
        let result = try await runCommand(
            program,
            ["group", cluster.bootstrap, "go-group"],
            in: cluster.directory
        )
        #expect(result.isSuccess, "\(result.report)")
    }

    @Test func `rsyslog sends lines of the journal, and a group's lag counts them`() async throws {
        let cluster = try #require(ClusterInUse.current)
        let result = try await runCommand(
            Places.python,
            [
                "\(Self.folder)/scripts/with_rsyslog.py", cluster.bootstrap, cluster.directory,
                try Places.product("martlet-group"),
            ],
            in: cluster.directory
        )
        #expect(result.isSuccess, "\(result.report)")
    }
}
