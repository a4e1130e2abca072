import ClusterHarness
import Testing

extension ClusterTests {
    /// What README, help and manual say of the verbs that people type.
    @Suite("The verbs of martlet")
    struct VerbTests {
        private static var oneBroker: ClusterShape {
            var shape = ClusterShape()
            shape.brokers = 1
            return shape
        }

        @Test func `topics are created, written, read from any place and deleted`() async throws {
            try await TestCluster.run("verbs", Self.oneBroker) { cluster in
                func run(_ verb: String, _ arguments: String..., input: String = "") async throws
                    -> CommandResult
                {
                    try await runCommand(
                        Places.product("martlet-\(verb)"),
                        arguments + ["--bootstrap", cluster.bootstrap],
                        input: input,
                        in: cluster.directory
                    )
                }
                let created = try await run("topic", "create", "orders", "--partitions", "4")
                #expect(created.isSuccess, "\(created.report)")
                let limit = "max.message.bytes=2000000"
                let altered = try await run("topic", "alter", "orders", "--config", limit)
                #expect(altered.output == "topic 'orders' is changed\n", "\(altered.report)")
                let week = try await run("topic", "alter", "orders", "--config", "retention.ms=7d")
                #expect(week.isSuccess, "\(week.report)")
                let refused = [
                    (["--config", "retention.ms=soon"], "such as 604800000 for 7 days"),
                    (["--reset", "foo"], "Unknown topic config name: foo"),
                    (["--config", "retention=5"], "--defaults` lists all"),
                    (["--partitions", "2"], "the number can only grow"),
                ]
                for (options, reason) in refused {
                    let answer = try await runCommand(
                        Places.product("martlet-topic"),
                        ["alter", "orders", "--bootstrap", cluster.bootstrap] + options,
                        in: cluster.directory
                    )
                    #expect(!answer.isSuccess && answer.errors.contains(reason), "\(answer.report)")
                }
                let meant = try await run("cluster", "reassign", "orders-0", "--to", "1")
                #expect(meant.errors.contains("orders/0 meant?"), "\(meant.report)")
                #expect(try await run("cluster", "reassign", "a-0", "--cancel").exit == .status(1))
                let described = try await run("topic", "describe", "orders")
                #expect(described.output.contains(limit), "\(described.report)")
                #expect(described.output.contains("setting      retention.ms=604800000\n"))
                // One line at a time, as a shell's loop sends them: all partitions get some.
                for number in 0..<24 {
                    let sent = try await run("produce", "orders", "-q", input: "line \(number)\n")
                    #expect(sent.isSuccess, "\(sent.report)")
                }
                let places = try await run("consume", "orders", "-e", "--format", "%p\\n")
                #expect(Set(places.output.split(separator: "\n")).count > 1, "\(places.report)")
                let lines = (0..<9).map { "\($0)\n" }.joined()
                let sent = try await run("produce", "orders", "--partition", "2", input: lines)
                #expect(sent.isSuccess, "\(sent.report)")
                let last = try await run(
                    "consume",
                    "orders",
                    "-p",
                    "2",
                    "--from",
                    "-3",
                    "-e",
                    "--format",
                    "-%s\\n"
                )
                #expect(last.output == "-6\n-7\n-8\n", "\(last.report)")
                let deleted = try await run("topic", "delete", "absent", "orders", "lost", "--yes")
                #expect(deleted.exit == .status(1))
                #expect(deleted.output == "deleted topic 'orders'\n")
                for name in ["absent", "lost"] { #expect(deleted.errors.contains("'\(name)'")) }
                #expect(try await run("topic", "list").output == "")
                let unknown = try await run("cluster", "can-stop", "9")
                #expect(unknown.exit == .status(64), "neither yes nor no")
            }
        }

        @Test func `what lies where is shown, and nothing goes without a question`() async throws {
            try await TestCluster.run("places", Self.oneBroker) { cluster in
                func run(_ verb: String, _ arguments: String..., input: String = "") async throws
                    -> CommandResult
                {
                    try await runCommand(
                        Places.product("martlet-\(verb)"),
                        arguments + ["--bootstrap", cluster.bootstrap],
                        input: input,
                        in: cluster.directory
                    )
                }
                let data = cluster.broker(1).dataDirectory
                _ = try await run("topic", "create", "orders", "--partitions", "4")
                let sent = try await run("produce", "orders", input: "one line\n")
                try #require(sent.isSuccess, "\(sent.report)")
                let placed = try await run("topic", "describe", "orders", "--disks")
                #expect(placed.output.split(separator: data).count == 5, "\(placed.report)")
                let disks = try await run("cluster", "status", "--disks")
                #expect(disks.output.contains(data), "\(disks.report)")
                let dump = try await runCommand(
                    Places.product("martlet-log"),
                    ["dump", data, "--values", "--json"],
                    in: cluster.directory
                )
                #expect(dump.isSuccess, "\(dump.errors)")
                #expect(dump.output.contains(#""value":"one line""#), "a line for each entry")
                let asked = try await run("topic", "delete", "orders")
                #expect(asked.exit == .status(1) && asked.errors.contains("--yes"))
                #expect(asked.output.contains("partitions"), "what would go: \(asked.report)")
                let listed = try await run("topic", "list")
                #expect(listed.output == "orders\n", "\(listed.report)")
                let agreed = try await run("topic", "delete", "orders", input: "y\n")
                #expect(agreed.output.hasSuffix("deleted topic 'orders'\n"), "\(agreed.report)")
            }
        }

        @Test func `topics grow, and settings and quotas hold for all brokers`() async throws {
            try await TestCluster.run("limits", Self.oneBroker) { cluster in
                func run(_ arguments: String..., input: String = "") async throws -> CommandResult {
                    try await runCommand(
                        Places.product("martlet-\(arguments[0])"),
                        Array(arguments.dropFirst()) + ["--bootstrap", cluster.bootstrap],
                        input: input,
                        in: cluster.directory
                    )
                }
                /// Asks until the cluster has found out that all of its daemons can do this.
                func change(_ arguments: String...) async throws {
                    for _ in 0..<100 {
                        let answer = try await runCommand(
                            Places.product("martlet-cluster"),
                            arguments + ["--bootstrap", cluster.bootstrap],
                            in: cluster.directory
                        )
                        if answer.isSuccess { return }
                        #expect(answer.errors.contains("Martlet 0.7.0"), "\(answer.report)")
                        try await Task.sleep(for: .milliseconds(200))
                    }
                    Issue.record("the cluster does not use level 7")
                }
                _ = try await run("topic", "create", "orders")
                let quiet = try await run("cluster", "config", "--reset=log.retention.ms", "--json")
                #expect(quiet.isSuccess && quiet.output.isEmpty, "\(quiet.report)")
                let typo = "--config=retention.ms=x"
                let refused = try await run("topic", "alter", "orders", "--partitions", "3", typo)
                #expect(!refused.isSuccess && refused.output.isEmpty, "\(refused.report)")
                let both = try await run("topic", "alter", "orders", "none", "--partitions", "3")
                #expect(!both.isSuccess && both.output.isEmpty, "\(both.report)")
                let grown = try await run("topic", "alter", "orders", "--partitions", "3")
                #expect(grown.output == "topic 'orders' has 3 partitions\n", "\(grown.report)")
                let last = try await run("produce", "orders", "--partition", "2", input: "x\n")
                #expect(last.isSuccess, "\(last.report)")
                try await change("config", "--config", "log.retention.ms=7d")
                let settings = try await run("cluster", "config")
                #expect(settings.output == "log.retention.ms=604800000\n", "\(settings.report)")
                let described = try await run("topic", "describe", "orders")
                #expect(described.output.contains("inherited    retention.ms=604800000\n"))
                let fixed = try await run("cluster", "config", "--config", "log.dirs=/x")
                #expect(!fixed.isSuccess && fixed.errors.contains("log.dirs"), "\(fixed.report)")
                try await change("quota", "--client-id", "*", "--limit", "producer_byte_rate=1MiB")
                for user in ["User:app", "user:app", "team-*"] {
                    let limit = "--limit=producer_byte_rate=1"
                    let idle = try await run("cluster", "quota", "--user", user, limit)
                    #expect(idle.exit == .status(64), "\(idle.report)")
                }
                let stop = try await run("cluster", "can-stop", "1", "--controller")
                #expect(stop.output.hasPrefix("yes: with fewer than three"), "\(stop.report)")
                let unset = try await run(
                    "cluster",
                    "quota",
                    "--user=x",
                    "--reset=producer_byte_rate"
                )
                #expect(unset.report.contains("no quota is listed"), "\(unset.report)")
                let quotas = try await run("cluster", "quota")
                #expect(quotas.output.contains("producer_byte_rate=1048576"), "\(quotas.report)")
                let wrong = "--reset=consumer_byte_rate"
                let other = try await run("cluster", "quota", "--client-id=*", wrong)
                #expect(other.errors.contains("no consumer_byte_rate is"), "\(other.report)")
                let (ip, rate) = ("--ip=2001:0DB8::1", "connection_creation_rate")
                try await change("quota", ip, "--limit=\(rate)=100")
                let spelled = try await run("cluster", "quota", ip, "--reset=\(rate)")
                #expect(spelled.isSuccess && spelled.errors.isEmpty, "\(spelled.report)")
            }
        }

        @Test func `the audit knows a change of which no journal has a line`() async throws {
            try await TestCluster.run("audit", Self.oneBroker) { cluster in
                func run(_ verb: String, _ arguments: String...) async throws -> CommandResult {
                    try await runCommand(
                        Places.product("martlet-\(verb)"),
                        arguments + ["--bootstrap", cluster.bootstrap],
                        in: cluster.directory
                    )
                }
                // The controllers begin to note it once they know that all daemons can.
                for number in 0..<100 {
                    let created = try await run("topic", "create", "topic-\(number)")
                    #expect(created.isSuccess, "\(created.report)")
                    // These daemons write to no journal.
                    let audit = try await run("audit", "--file", "/dev/null")
                    if audit.isSuccess {
                        try await Task.sleep(for: .milliseconds(200))
                        continue
                    }
                    #expect(audit.exit == .status(1), "\(audit.report)")
                    let line = "Created topic topic-\(number) with 1 partition and"
                    #expect(audit.output.contains(line), "\(audit.report)")
                    #expect(audit.output.contains("(User:ANONYMOUS at 127.0.0.1)"))
                    #expect(audit.output.contains("MISSING"))
                    let other = try await run("audit", "--file", "/dev/null", "--user", "alice")
                    #expect(other.isSuccess && !other.output.contains("Created"), "\(other.report)")
                    // The lines of a file are compared, however long before --since they lie.
                    let path = "\(cluster.directory)/forged"
                    let lines = (1...500).map { "__REALTIME_TIMESTAMP=1\nMARTLET_CHANGE=\($0)\n\n" }
                    try writeFile(path, lines.joined())
                    let old = try await run("audit", "--file", path, "--since", "@9999999999")
                    #expect(old.output.contains("ALTERED"), "\(old.report)")
                    return
                }
                Issue.record("the controllers keep no changes")
            }
        }
    }
}
