import ClusterHarness
import Glibc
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

        @Test func `a topic that one broker lacks is not missed in silence`() async throws {
            var shape = ClusterShape()
            shape.brokers = 2
            try await TestCluster.run("backup-stale", shape) { cluster in
                let (stale, controller) = (cluster.broker(2), cluster.controllers[0])
                try await cluster.succeed("topic", "create old --replication-factor 2")
                try await eventually("both have it") {
                    try await cluster.partitionsInSync("old").first?.isrs.count == 2
                }
                _ = try await stale.stop()
                try await cluster.succeed("topic", "create new --replication-factor 1")
                controller.send(SIGKILL)
                _ = try await controller.untilEnded(within: .seconds(20))
                try stale.start()
                try await stale.waitUntilReady()
                let address = String(cluster.bootstrap.split(separator: ",")[1])
                let run = try await runCommand(
                    Places.product("martlet-backup"),
                    ["*", "--to", "files", "--bootstrap", address],
                    in: cluster.directory
                )
                // The client may have asked the other broker.
                let isCopied = run.isSuccess && run.output.contains("2 topics")
                let isNamed = !run.isSuccess && run.errors.contains("disagree on 'new'")
                #expect(isCopied || isNamed, "\(run.report)")
            }
        }

        @Test func `a limit that the user may not read deletes no restored keys`() async throws {
            try await TestCluster.run("restore-hidden", Self.oneBroker) { cluster in
                for (name, policy) in ["table": "compact,delete", "events": "delete"] {
                    let setting = "--config cleanup.policy=\(policy)"
                    try await eventually("the cluster takes the policy") {
                        try await cluster.attempt("topic", "create \(name) \(setting)").isSuccess
                    }
                    try await cluster.succeed(
                        "produce",
                        "\(name) --key-separator =",
                        input: "k=x\n"
                    )
                }
                try await cluster.succeed("topic", "create small --config retention.bytes=10")
                try await cluster.succeed("produce", "small", input: "x\n")
                try await cluster.succeed("backup", "table events small --to files")
                try await eventually("the cluster takes rules") {
                    let rule = "ANONYMOUS --operation all --on '*' cluster"
                    return try await cluster.attempt("acl", "allow \(rule)").isSuccess
                }
                let hiding = "ANONYMOUS --operation describe-configs --on '*'"
                try await cluster.succeed("acl", "deny \(hiding)")
                let broker = cluster.broker(1)
                #expect(try await broker.stop() == .status(0))
                try broker.addSetting("authorization: true\nsuper_users: [\"User:admin\"]")
                try broker.start()
                try await broker.waitUntilReady()

                try await cluster.succeed("restore", "files events --as log")
                try await cluster.succeed("restore", "files table --as all --no-retention")
                let plain = try await cluster.attempt("restore", "files small --as plain")
                #expect(plain.exit == .status(1), "\(plain.report)")
                #expect(plain.errors.contains("plain --config retention.bytes=10"))
                let copy = try await cluster.attempt("restore", "files table --as copy")
                #expect(copy.exit == .status(1), "\(copy.report)")
                try #require(copy.errors.contains("copy --reset retention.bytes"), "\(copy.report)")
                #expect(try await cluster.succeed("consume", "copy -e") == "x\n")
                try await cluster.succeed("acl", "remove \(hiding)")
                try await eventually("the copy has no limit of its cluster") {
                    let shown = try await cluster.attempt("topic", "describe copy")
                    return shown.output.contains("retention.bytes=-1")
                }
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
