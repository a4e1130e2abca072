import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("A balance that cannot make what it has shown")
    struct DroppedPlanTests {
        @Test func `a broker that goes away makes the balance fail`() async throws {
            var shape = ClusterShape()
            shape.brokers = 4
            try await TestCluster.run("dropped-plan", shape) { cluster in
                try await cluster.succeed("topic", "create t --partitions 60")
                try await cluster.succeed("cluster", "reassign t --to 1,2,3")
                let log = "\(cluster.directory)/said"
                let tool = try ChildProcess(
                    Places.product("martlet-cluster"),
                    ["balance", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                defer { tool.end() }
                try await eventually("it has begun", within: .seconds(60)) {
                    readFile(log).contains("adding 4")
                }
                tool.send(SIGSTOP)
                #expect(try await cluster.broker(3).stop() == .status(0))
                try await eventually("plans leave the broker out", within: .seconds(60)) {
                    try await cluster.attempt("cluster", "balance --dry-run").output
                        .contains("broker 3 is away")
                }
                tool.send(SIGCONT)
                try await eventually("it gives up", within: .seconds(60)) {
                    readFile(log).contains("were made: broker 3 has gone away")
                }
                // What is left out from the beginning is no failure.
                try await cluster.succeed("cluster", "balance")
            }
        }
    }
}
