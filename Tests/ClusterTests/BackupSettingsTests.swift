import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("What a backup takes and what it names")
    struct BackupSettingsTests {
        private static var oneBroker: ClusterShape {
            var shape = ClusterShape()
            shape.brokers = 1
            return shape
        }

        @Test func `a topic of a user may begin with two underscores`() async throws {
            try await TestCluster.run("backup-underscores", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create __beats --partitions 1")
                try await cluster.succeed("produce", "__beats", input: "x\n")
                try await cluster.succeed("backup", "'*' --to files")
                try await cluster.succeed("restore", "files --as copy")
                #expect(try await cluster.succeed("consume", "copy -e") == "x\n")
            }
        }

        @Test func `the settings of the cluster are not passed over in silence`() async throws {
            try await TestCluster.run("backup-settings", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create full empty --partitions 1")
                try await cluster.succeed("produce", "full", input: "x\n")
                let before = try await cluster.attempt("backup", "full --to first")
                #expect(before.isSuccess && !before.errors.contains("settings"), "\(before.report)")
                try await eventually("the cluster takes a setting") {
                    try await cluster.attempt("cluster", "config --config log.retention.ms=1")
                        .isSuccess
                }
                try await eventually("the broker knows it") {
                    try await cluster.succeed("topic", "describe empty").contains(
                        "retention.ms=1\n"
                    )
                }
                let after = try await cluster.attempt("backup", "empty --to second")
                #expect(after.errors.contains("cluster, retention.ms=1 "), "\(after.report)")
                let copy = try await cluster.attempt("restore", "first --as copy")
                #expect(copy.errors.contains("1 record older than"), "\(copy.report)")
            }
        }
    }
}
