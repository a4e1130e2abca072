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

        @Test func `a creation waits for the quota`() async throws {
            try await TestCluster.run("create-quota", Self.oneBroker) { cluster in
                try await cluster.controllers[0].untilLogged("uses feature level ")
                let quota = "quota --client-id martlet-topic --limit controller_mutation_rate=1"
                try await cluster.succeed("cluster", quota)
                let created = try await cluster.succeed("topic", "create a b c --partitions 7")
                #expect(created.split(separator: "\n").count == 3, "\(created)")
            }
        }

        @Test func `a deletion waits for the quota, but no longer than its timeout`() async throws {
            try await TestCluster.run("delete-quota", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create wide --partitions 15")
                try await cluster.succeed("topic", "create x y z --partitions 1")
                try await cluster.controllers[0].untilLogged("uses feature level ")
                let quota = "quota --client-id martlet-topic --limit controller_mutation_rate="
                try await cluster.succeed("cluster", quota + "1")
                let deleted = try await cluster.succeed("topic", "delete wide x --yes")
                #expect(deleted == "deleted topic 'wide'\ndeleted topic 'x'\n")
                try await cluster.succeed("cluster", quota + "0.001")
                let late = try await cluster.attempt("topic", "delete y z --yes --timeout 5")
                #expect(late.errors.contains("waiting for the quota"), "\(late.report)")
                #expect(late.errors.contains("cannot delete 'z'"), "\(late.report)")
            }
        }

        @Test func `a mirror that is to end waits for the quota`() async throws {
            try await TestCluster.run("quota-from", Self.oneBroker) { old in
                try await TestCluster.run("quota-to", Self.oneBroker) { new in
                    try await old.succeed("topic", "create wide --partitions 15")
                    try await old.succeed("topic", "create z --partitions 1")
                    try await old.succeed("produce", "z", input: "x\n")
                    try await new.succeed("topic", "create other --partitions 1")
                    let limit = "--limit controller_mutation_rate=1"
                    try await new.controllers[0].untilLogged("uses feature level ")
                    try await new.succeed("cluster", "quota --client-id martlet-mirror \(limit)")
                    try await new.succeed("mirror", "--exit --from \(old.bootstrap)")
                    #expect(try await new.succeed("consume", "z -e") == "x\n")
                }
            }
        }
    }
}
