import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// A real file system that is really full: needs the right to mount one.
    @Suite("A full disk", .enabled(if: geteuid() == 0, "needs root"))
    struct FullDiskTests {
        /// Runs a body with a small file system for everything that a cluster writes.
        private func withDisk(_ size: String, _ body: () async throws -> Void) async throws {
            let home = try Places.makeDirectory("disk")
            let mounted = try await runCommand(
                "mount",
                ["-t", "tmpfs", "-o", "size=\(size)", "none", home],
                in: "/tmp"
            )
            try #require(mounted.isSuccess, "\(mounted.report)")
            setenv("MARTLET_TEST_DIRECTORY", home, 1)
            let result: Result<Void, any Error>
            do { result = .success(try await body()) } catch { result = .failure(error) }
            unsetenv("MARTLET_TEST_DIRECTORY")
            _ = try await runCommand("umount", ["--lazy", home], in: "/tmp")
            rmdir(home)
            try result.get()
        }

        /// Sends lines of 1,000 bytes and says whether all were acknowledged.
        private func produce(
            _ lines: Int,
            to topic: String,
            _ cluster: TestCluster
        ) async throws -> Bool {
            let line = String(repeating: "m", count: 999) + "\n"
            let sent = try await runCommand(
                "kcat",
                [
                    "-P", "-b", cluster.bootstrap, "-t", topic, "-X", "message.timeout.ms=4000",
                    "-X", "acks=all",
                ],
                input: String(repeating: line, count: lines),
                in: "/tmp"
            )
            return sent.isSuccess && !sent.errors.contains("Delivery failed")
        }

        private func count(_ topic: String, _ cluster: TestCluster) async throws -> Int {
            let read = try await runCommand(
                "kcat",
                ["-C", "-b", cluster.bootstrap, "-t", topic, "-o", "beginning", "-e", "-q"],
                in: "/tmp"
            )
            return read.output.split(separator: "\n").count
        }

        private func topic(_ words: [String], _ cluster: TestCluster) async throws {
            let result = try await runCommand(
                Places.product("martlet-topic"),
                words + ["--bootstrap", cluster.bootstrap],
                in: "/tmp"
            )
            try #require(result.isSuccess, "\(result.report)")
        }

        @Test func `no balance and no decommission moves a copy to a full disk`() async throws {
            var limits = ClusterShape()
            // What deleted copies and reserves give back must not end the full state.
            limits.brokerSettings = ["disk_low_percent": "30", "disk_full_percent": "30"]
            try await withDisk("400m") {
                try await TestCluster.run("no-room", limits) { cluster in
                    func ask(_ words: String...) async throws -> CommandResult {
                        try await runCommand(
                            Places.product("martlet-cluster"),
                            words + ["--bootstrap", cluster.bootstrap],
                            in: "/tmp"
                        )
                    }
                    let shape = ["--partitions", "3", "--replication-factor", "1"]
                    try await topic(["create", "logs"] + shape, cluster)
                    let moved = try await ask("reassign", "logs", "--to", "1", "--yes")
                    try #require(moved.isSuccess, "\(moved.report)")
                    let fill = "fallocate -l $(($(df -m --output=avail . | tail -1) - 60))M other"
                    _ = try await runCommand("sh", ["-c", fill], in: cluster.directory)
                    try await eventually("the plan of a decommission is blocked") {
                        let said = try await ask("decommission", "1", "--dry-run").errors
                        return said.contains("has a full disk")
                    }
                    // The controller hears of a full disk up to a second before clients do.
                    try await eventually("the plan of a balance is refused") {
                        try await ask("balance", "--dry-run").errors.contains("to the full disk")
                    }
                    let balance = try await ask("balance")
                    #expect(!balance.isSuccess)
                    #expect(balance.errors.contains("to the full disk"), "\(balance.report)")
                    let json = try await ask("balance", "--dry-run", "--json")
                    #expect(!json.isSuccess)
                    #expect(json.output.contains("has a full disk"), "\(json.report)")
                }
            }
        }

        @Test func `a copy that does not fit is not moved`() async throws {
            try await withDisk("400m") {
                try await TestCluster.run("no-fit") { cluster in
                    let create = "create logs --partitions 1 --replication-factor 1"
                    try await cluster.succeed("topic", create)
                    try await cluster.succeed("cluster", "reassign logs --to 1")
                    #expect(try await produce(40_000, to: "logs", cluster))
                    let fill = "fallocate -l $(($(df -m --output=avail . | tail -1) - 20))M other"
                    _ = try await runCommand("sh", ["-c", fill], in: cluster.directory)
                    let words = "reassign logs --to 2 --no-wait"
                    let move = try await cluster.attempt("cluster", words)
                    #expect(!move.isSuccess)
                    #expect(move.errors.contains("would not fit: logs-0 needs"), "\(move.report)")
                    let plan = try await cluster.attempt("cluster", "decommission 1 --dry-run")
                    #expect(!plan.isSuccess)
                    #expect(plan.errors.contains("would not fit: logs-0 needs"), "\(plan.report)")
                }
            }
        }

        @Test func `a decommission names a move that waits for room`() async throws {
            var shape = ClusterShape()
            // Clients' records are refused while the controller still has room.
            shape.brokerSettings = ["disk_low_percent": "30", "disk_full_percent": "30"]
            try await withDisk("400m") {
                try await TestCluster.run("filled-up", shape) { cluster in
                    try await cluster.succeed("topic", "create logs --replication-factor 1")
                    try await cluster.succeed("topic", "create more --replication-factor 1")
                    try await cluster.succeed("cluster", "reassign logs more --to 1")
                    // Broker 3 holds the move up, however little there is to copy.
                    #expect(try await cluster.broker(3).stop() == .status(0))
                    try await cluster.succeed("cluster", "reassign logs --to 1,2,3 --no-wait")
                    let fill = "fallocate -l $(($(df -m --output=avail . | tail -1) - 80))M other"
                    _ = try await runCommand("sh", ["-c", fill], in: cluster.directory)
                    try await eventually("the full disk is named") {
                        try await cluster.attempt("cluster", "decommission 1 --dry-run").errors
                            .contains("logs-0: the move waits while the disk of broker 2 is full")
                    }
                    let move = try await cluster.attempt(
                        "cluster",
                        "reassign more --to 1,2,3 --no-wait"
                    )
                    #expect(move.errors.contains("is full. The move takes"), "\(move.report)")
                }
            }
        }

        @Test func `deleting records makes room after segments have taken all that they could`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 1
            // Records are taken until some find no room in their segment.
            shape.brokerSettings = [
                "disk_full_percent": "0", "wal_file_bytes": "8MiB", "wal_files": "2",
            ]
            try await withDisk("64m") {
                try await TestCluster.run("trim", shape) { cluster in
                    let broker = cluster.broker(1)
                    try await topic(["create", "logs"], cluster)
                    #expect(try await produce(10_000, to: "logs", cluster))
                    try await eventually("the broker has its reserve") {
                        access("\(broker.dataDirectory)/reserve", F_OK) == 0
                    }
                    _ = try await runCommand(
                        "dd",
                        ["if=/dev/zero", "of=\(cluster.directory)/other", "bs=64k"],
                        in: "/tmp"
                    )
                    try await eventually("the disk is full") {
                        if try await broker.metric("martlet_disk_state") == 2 { return true }
                        _ = try await produce(500, to: "logs", cluster)
                        return false
                    }
                    try await topic(["trim", "logs", "--before", "end", "--yes"], cluster)
                    try await eventually("records are taken again") {
                        try await produce(1, to: "logs", cluster)
                    }
                }
            }
        }

        @Test
        func `brokers serve, restart and delete on a full disk, and write when there is room`()
            async throws
        {
            try await withDisk("160m") {
                try await TestCluster.run("full") { cluster in
                    try await cluster.create("kept", partitions: 1)
                    try await cluster.create("waste", partitions: 1)
                    #expect(try await produce(1_000, to: "kept", cluster))
                    #expect(try await produce(12_000, to: "waste", cluster))
                    // With the reserves made, somebody else fills the disk.
                    try await eventually("every broker has its reserve") {
                        cluster.brokers.allSatisfy {
                            access("\($0.dataDirectory)/reserve", F_OK) == 0
                        }
                    }
                    _ = try await runCommand(
                        "dd",
                        ["if=/dev/zero", "of=\(cluster.directory)/other", "bs=64k"],
                        in: "/tmp"
                    )
                    try await eventually("every broker says that its disk is full") {
                        for broker in cluster.brokers {
                            if try await broker.metric("martlet_disk_state") != 2 { return false }
                        }
                        return true
                    }
                    // The status can lag behind the metrics.
                    let status: String = try await eventually("the status names full disks") {
                        let status = try await cluster.untilStatus("3 brokers need attention")
                        return status.contains("the disk is nearly full") ? nil : status
                    }
                    #expect(status.contains("broker 2: the disk is full: records are refused"))
                    #expect(status.contains("partly down: 2 topics"), "\(status)")
                    #expect(try await !produce(1, to: "kept", cluster))
                    #expect(try await count("kept", cluster) == 1_000)
                    for broker in cluster.brokers { broker.send(SIGKILL) }
                    for broker in cluster.brokers { try broker.start() }
                    for broker in cluster.brokers { try await broker.waitUntilReady() }
                    _ = try await cluster.partitionsInSync("kept")
                    #expect(try await count("kept", cluster) == 1_000)
                    let deleted = try await cluster.script(
                        ClusterTests.path("delete_topic.py"),
                        [cluster.bootstrap, "waste"]
                    )
                    try #require(deleted.isSuccess, "\(deleted.report)")
                    // The space of 3 × 12 MB is free, and clients write again.
                    try await eventually("records are taken again", within: .seconds(10)) {
                        try await produce(1, to: "kept", cluster)
                    }
                    #expect(try await count("kept", cluster) == 1_001)
                    for server in cluster.servers { #expect(server.isRunning) }
                }
            }
        }
    }
}
