import ClusterHarness
import Testing

/// The tests that kafka-python's authors run against Kafka; `.ci/install --all` brings them.
@Suite(
    "kafka-python's own integration tests",
    .enabled(if: areOtherClientsWanted, "needs MARTLET_SLOW=1, MARTLET_ALL=1")
)
struct KafkaPythonSuiteTests {
    @Test func `all are green but those that are listed with their reasons`() async throws {
        let folder = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")
        // What its authors set for their Kafka, too. One test places partitions on broker 0.
        var shape = ClusterShape()
        shape.firstBroker = 0
        shape.brokerSettings["auto_create_topics"] = "true"
        shape.brokerSettings["default_partitions"] = "4"
        shape.brokerSettings["group_min_session_timeout_ms"] = "1000"
        try await TestCluster.run("kafka-python", shape) { cluster in
            let result = try await cluster.script(
                "\(folder)/scripts/kafka_python_suite.py",
                [
                    cluster.bootstrap, cluster.directory,
                    "\(folder)/../../.build/clients/kafka-python",
                ],
                within: .seconds(600)
            )
            #expect(result.isSuccess, "\(result.report)")
            print(result.output, terminator: "")
        }
    }
}
