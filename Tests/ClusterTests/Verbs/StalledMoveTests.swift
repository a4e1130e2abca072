import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("What reassign says of moves that cannot end")
    struct StalledMoveTests {
        @Test func `a lost leader and a replaced topic end the wait`() async throws {
            var shape = ClusterShape()
            shape.brokers = 3
            try await TestCluster.run("stalled-moves", shape) { cluster in
                for (topic, brokers) in [("a", "1,3"), ("b", "1")] {
                    let create = "create \(topic) --partitions 2 --replication-factor 1"
                    try await cluster.succeed("topic", create)
                    try await cluster.succeed("cluster", "reassign \(topic) --to \(brokers)")
                }
                try await cluster.succeed("topic", "create c --config min.insync.replicas=2")
                let run = try await cluster.attempt("cluster", "reassign c --to 1 --yes")
                #expect(run.errors.contains("'c' is not writable with acks=all"), "\(run.report)")
                cluster.broker(3).send(SIGKILL)
                try await cancelWithoutLeader(cluster)
                try await replaceTopic(cluster)
            }
        }

        private func cancelWithoutLeader(_ cluster: TestCluster) async throws {
            try await cluster.succeed("cluster", "reassign a/0 --to 1,2 --no-wait")
            let run = try await cluster.attempt("cluster", "reassign a --cancel")
            let lines = run.output.split(separator: "\n").drop { !$0.contains("in sync -") }
            let isSteady = !lines.isEmpty && lines.allSatisfy { $0.contains("in sync -") }
            #expect(isSteady, "\(run.report)")
            #expect(run.errors.contains("Bring back broker 3."), "\(run.report)")
        }

        /// The tool never sees that the name is unknown, and the new topic lacks its partition.
        private func replaceTopic(_ cluster: TestCluster) async throws {
            let log = "\(cluster.directory)/said"
            let tool = try ChildProcess(
                Places.product("martlet-cluster"),
                ["reassign", "b/1", "--to", "1,3", "--bootstrap", cluster.bootstrap],
                environment: commandEnvironment(),
                output: log,
                errors: log
            )
            defer { tool.end() }
            try await eventually("it waits", within: .seconds(60)) {
                readFile(log).contains("adding 3")
            }
            tool.send(SIGSTOP)
            try await cluster.succeed("topic", "delete b --yes")
            try await cluster.succeed("topic", "create b --partitions 1 --replication-factor 1")
            tool.send(SIGCONT)
            try await eventually("it gives up", within: .seconds(60)) {
                readFile(log).contains("b-1 was deleted")
            }
        }
    }
}
