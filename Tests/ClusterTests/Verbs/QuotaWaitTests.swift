import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("Verbs that wait for controller_mutation_rate")
    struct QuotaWaitTests {
        private static var oneBroker: ClusterShape {
            var shape = ClusterShape()
            shape.brokers = 1
            return shape
        }

        /// Sets the quota; a new cluster takes it only once it has raised its feature level.
        private func limit(_ client: String, to rate: String, in cluster: TestCluster) async throws
        {
            let words = "quota --client-id \(client) --limit controller_mutation_rate=\(rate)"
            try await eventually("the quota is set") {
                try await cluster.attempt("cluster", words).isSuccess
            }
        }

        @Test func `a creation waits for the quota`() async throws {
            try await TestCluster.run("create-quota", Self.oneBroker) { cluster in
                try await limit("martlet-topic", to: "1", in: cluster)
                let created = try await cluster.succeed("topic", "create a b c --partitions 7")
                #expect(created.split(separator: "\n").count == 3, "\(created)")
            }
        }

        @Test func `more partitions wait for the quota`() async throws {
            try await TestCluster.run("alter-quota", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create x y --partitions 1")
                let quota = "quota --client-id martlet-topic --limit controller_mutation_rate=1"
                try await cluster.succeed("cluster", quota)
                let grown = try await cluster.succeed("topic", "alter x y --partitions 14")
                #expect(grown == "topic 'x' has 14 partitions\ntopic 'y' has 14 partitions\n")
            }
        }

        @Test func `a deletion waits for the quota, but no longer than its timeout`() async throws {
            try await TestCluster.run("delete-quota", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create wide --partitions 15")
                try await cluster.succeed("topic", "create x y z --partitions 1")
                try await limit("martlet-topic", to: "1", in: cluster)
                let deleted = try await cluster.succeed("topic", "delete wide x --yes")
                #expect(deleted == "deleted topic 'wide'\ndeleted topic 'x'\n")
                try await limit("martlet-topic", to: "0.001", in: cluster)
                let late = try await cluster.attempt("topic", "delete y z --yes --timeout 5")
                #expect(late.errors.contains("waiting for the quota"), "\(late.report)")
                #expect(late.errors.contains("cannot delete 'z'"), "\(late.report)")
            }
        }

        @Test func `a bench waits for the quota`() async throws {
            try await TestCluster.run("bench-quota", Self.oneBroker) { cluster in
                try await limit("martlet-bench", to: "1", in: cluster)
                try await cluster.succeed("topic", "create other --partitions 1")
                let run = try await cluster.attempt("bench", "--partitions 15 --records 1 --clean")
                #expect(run.isSuccess && !run.errors.contains("cannot delete"), "\(run.report)")
            }
        }

        @Test func `a mirror that is to end waits for the quota`() async throws {
            try await TestCluster.run("quota-from", Self.oneBroker) { old in
                try await TestCluster.run("quota-to", Self.oneBroker) { new in
                    try await old.succeed("topic", "create wide --partitions 15")
                    try await old.succeed("topic", "create z --partitions 1")
                    try await old.succeed("produce", "z", input: "x\n")
                    try await new.succeed("topic", "create other --partitions 1")
                    try await limit("martlet-mirror", to: "1", in: new)
                    try await new.succeed("mirror", "--exit --from \(old.bootstrap)")
                    #expect(try await new.succeed("consume", "z -e") == "x\n")
                }
            }
        }
    }
}
