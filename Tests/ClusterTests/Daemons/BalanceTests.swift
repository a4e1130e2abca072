import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// Leaders and copies that are spread while clients write.
    @Suite("An even cluster")
    struct BalanceTests {
        @Test func `after a rolling restart each of three brokers leads a third`() async throws {
            try await TestCluster.run("rolling") { cluster in
                try await cluster.create("orders", partitions: 12)
                let load = try await Load(on: cluster, topic: "orders", partitions: 12, writers: 2)
                try await cluster.untilEachLeads(4)
                for broker in cluster.brokers {
                    let led = try await cluster.leaders()
                    #expect(try await broker.stop() == .status(0))
                    let others = cluster.brokers.map(\.number).filter { $0 != broker.number }
                    let now = try await eventually("the others lead") { () -> [Int]? in
                        let found = try await cluster.leaders()
                        let areOthers = found.allSatisfy { others.contains($0) }
                        return found.count == led.count && areOthers ? found : nil
                    }
                    let growth = others.map { id in
                        now.count { $0 == id } - led.count { $0 == id }
                    }
                    print("broker \(broker.number) has stopped; the others lead \(growth) more")
                    if broker.number == 1 {
                        #expect(growth.allSatisfy { $0 >= 1 }, "one broker gets everything")
                    }
                    try broker.start()
                    try await broker.waitUntilReady()
                    _ = try await load.untilWritten(after: monotonicMilliseconds())
                    _ = try await cluster.partitionsInSync("orders")
                }
                let time = monotonicMilliseconds()
                try await cluster.untilEachLeads(4)
                print("each broker leads a third after \(monotonicMilliseconds() - time) ms")
                print(try await load.endAndCheck(), terminator: "")
                try await cluster.requireEqualReplicas(of: "orders", partitions: 12)
            }
        }

        @Test func `a plan says that it leaves out partitions that are getting copies`()
            async throws
        {
            try await TestCluster.run("left-out") { cluster in
                let remark = "were left out: run this again later\n"
                try await cluster.succeed("topic", "create one --replication-factor 1")
                try await cluster.succeed("cluster", "reassign one --to 1")
                let calm = try await cluster.succeed("cluster", "balance --dry-run")
                #expect(calm == "the cluster is balanced\n")
                #expect(try await cluster.broker(3).stop() == .status(0))
                try await eventually("a plan names the broker that is away") {
                    try await cluster.succeed("cluster", "balance --dry-run")
                        .hasPrefix("broker 3 is away, and was left out")
                }
                // A move to a broker that is away does not end.
                try await cluster.succeed("cluster", "reassign one --to 1,3 --no-wait")
                try await eventually("an empty plan says it") {
                    let text = try await cluster.succeed("cluster", "balance --dry-run")
                    return text.hasSuffix(remark) && !text.contains("to move")
                }
                try await eventually("JSON says both") {
                    let json = try await cluster.succeed("cluster", "balance --dry-run --json")
                        .filter { !$0.isWhitespace }
                    return json.contains(#""away_brokers":[3]"#)
                        && json.contains(#""copying":true"#)
                }
                try await eventually("the doctor names the move") {
                    try await cluster.attempt("cluster", "doctor").output
                        .contains("A move waits while broker 3 is away: one: partition 0.")
                }
                try await cluster.succeed("topic", "create b --partitions 4 --replication-factor 1")
                try await cluster.succeed("cluster", "reassign b --to 1")
                try await eventually("a plan with moves says it") {
                    let text = try await cluster.succeed("cluster", "balance --dry-run")
                    return text.hasSuffix(remark) && text.contains("to move")
                }
            }
        }

        @Test func `a decommission names a move whose target has no majority`() async throws {
            try await TestCluster.run("no-majority") { cluster in
                try await cluster.succeed("topic", "create three --replication-factor 3")
                #expect(try await cluster.broker(3).stop() == .status(0))
                try await cluster.succeed("cluster", "reassign three --to 2,3 --yes --no-wait")
                try await eventually("the reason for the wait is named") {
                    try await cluster.ask(["decommission", "1", "--dry-run"]).errors
                        .contains("three-0: the move waits while broker 3 is away")
                }
            }
        }

        @Test func `a decommission names a move without a leader, though all brokers run`()
            async throws
        {
            try await TestCluster.run("no-leader") { cluster in
                try await cluster.succeed("topic", "create three --replication-factor 3")
                try await cluster.succeed("produce", "three", input: "one\n")
                _ = try await cluster.partitionsInSync("three")
                let lost = [cluster.broker(2), cluster.broker(3)]
                for broker in lost { broker.send(SIGKILL) }
                for broker in lost {
                    _ = try await broker.untilEnded()
                    Places.remove(broker.dataDirectory)
                    try broker.start()
                }
                for broker in lost { try await broker.waitUntilReady() }
                try await cluster.succeed("cluster", "reassign three --to 2,3 --yes --no-wait")
                try await eventually("the reason for the wait is named") {
                    try await cluster.ask(["decommission", "1", "--dry-run"]).errors
                        .contains("the move waits for a leader; martlet cluster doctor")
                }
            }
        }

        @Test func `like a decommission, a move names a target that is away`() async throws {
            try await TestCluster.run("target-away") { cluster in
                try await cluster.succeed("topic", "create one --replication-factor 1")
                try await cluster.succeed("cluster", "reassign one --to 1")
                #expect(try await cluster.broker(3).stop() == .status(0))
                let log = "\(cluster.directory)/said"
                let tool = try ChildProcess(
                    Places.product("martlet-cluster"),
                    ["reassign", "one", "--to", "3", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                defer { tool.end() }
                try await eventually("it is named") { readFile(log).contains("broker 3 is away") }
            }
        }

        @Test func `a decommission that is cancelled elsewhere ends`() async throws {
            try await TestCluster.run("cancelled") { cluster in
                try await cluster.succeed("topic", "create one --replication-factor 1")
                try await cluster.succeed("cluster", "reassign one --to 1")
                // A move to a broker that is away does not end.
                #expect(try await cluster.broker(3).stop() == .status(0))
                try await cluster.succeed("cluster", "reassign one --to 3 --no-wait")
                try await eventually("the reason for the wait is named") {
                    try await cluster.ask(["decommission", "1", "--dry-run"]).errors
                        .contains("the move waits while broker 3 is away")
                }
                let tool = try Places.product("martlet-cluster")
                let arguments = ["decommission", "1", "--bootstrap", cluster.bootstrap]
                let directory = cluster.directory
                async let waiting = runCommand(tool, arguments, in: directory)
                try await eventually("broker 1 is leaving") {
                    try await cluster.succeed("cluster", "status").contains("decommissioned")
                }
                try await cluster.succeed("cluster", "decommission 1 --cancel")
                let result = try await waiting
                #expect(result.exit == .status(1), "\(result.report)")
                #expect(result.errors.contains("broker 1 stays"), "\(result.report)")
            }
        }

        @Test func `a new broker gets its share, and a decommissioned one goes, under load`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 4
            try await TestCluster.run("share", shape) { cluster in
                try await cluster.create("orders", partitions: 8)
                let load = try await Load(on: cluster, topic: "orders", partitions: 8, writers: 2)
                _ = try await cluster.ask(["upgrade"])
                // Nothing is to be on broker 1, as if it were new.
                print(try await cluster.decommission(1), terminator: "")
                #expect(try await cluster.copies(on: 1) == 0)
                #expect(try await cluster.broker(1).untilEnded() == .status(0))
                _ = try await cluster.ask(["decommission", "1", "--cancel"])
                try cluster.broker(1).start()
                try await cluster.broker(1).waitUntilReady()
                let plan = try await cluster.ask(["balance", "--dry-run"])
                #expect(plan.isSuccess && plan.output.contains("to move"), "\(plan.report)")
                #expect(try await cluster.copies(on: 1) == 0, "it was only a plan")
                let balance = try await cluster.ask(["balance", "--timeout", "60"])
                #expect(balance.output.hasSuffix("the cluster is balanced\n"), "\(balance.report)")
                // 24 copies of this topic on four brokers, and those of the cluster's own topic.
                #expect((4...8).contains(try await cluster.copies(on: 1)))
                print(try await cluster.decommission(2), terminator: "")
                #expect(try await cluster.copies(on: 2) == 0)
                #expect(try await cluster.broker(2).untilEnded() == .status(0))
                #expect(
                    try await cluster.ask(["decommission", "2"]).output
                        .contains("is removed from the cluster")
                )
                let alone = try await cluster.ask(["reassign", "orders/0", "--to", "1"])
                #expect(!alone.isSuccess, "nobody is there to agree")
                #expect(alone.errors.contains("lost with its disk"), "\(alone.report)")
                // Three brokers are left for three copies.
                let refused = try await cluster.ask(["decommission", "3", "--dry-run"])
                #expect(!refused.isSuccess)
                #expect(refused.errors.contains("only 2 brokers stay"), "\(refused.report)")
                print(try await load.endAndCheck(), terminator: "")
            }
        }
    }
}

extension TestCluster {
    /// Runs `martlet cluster`.
    fileprivate func ask(_ arguments: [String]) async throws -> CommandResult {
        try await runCommand(
            Places.product("martlet-cluster"),
            arguments + ["--bootstrap", bootstrap],
            in: directory
        )
    }

    /// The leader of each partition of `orders`; 0 or less for none.
    fileprivate func leaders() async throws -> [Int] {
        try await metadata("orders").topics.flatMap { $0.partitions.map(\.leader) }
    }

    fileprivate func untilEachLeads(_ count: Int) async throws {
        try await eventually("each broker leads \(count) partitions", within: .seconds(90)) {
            let leaders = try await leaders()
            return brokers.allSatisfy { broker in leaders.count { $0 == broker.number } == count }
        }
    }

    fileprivate func copies(on broker: Int) async throws -> Int {
        try await partitionsInSync("orders").count { $0.replicas.contains { $0.id == broker } }
    }

    /// Moves everything away from a broker, and returns what the tool has said about it.
    fileprivate func decommission(_ broker: Int) async throws -> String {
        let result = try await ask(["decommission", "\(broker)"])
        try #require(result.isSuccess, "\(result.report)")
        return result.output
    }
}
