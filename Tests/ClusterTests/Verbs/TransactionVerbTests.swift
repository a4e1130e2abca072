import ClusterHarness
import Glibc
import Testing

extension TestCluster {
    /// Starts the producer `copy-1`, and waits until its open transaction has a record in `orders`.
    func openTransaction() async throws -> ChildProcess {
        let output = "\(directory)/producer.out"
        let producer = try ChildProcess(
            Places.python,
            [ClusterTests.path("open_transaction.py"), bootstrap, "orders", "copy-1"],
            environment: commandEnvironment(),
            output: output,
            errors: "\(directory)/producer.err"
        )
        do {
            try await eventually("its record is acknowledged", within: .seconds(60)) {
                readFile(output) == "open\n"
            }
        } catch {
            producer.end()
            throw error
        }
        return producer
    }
}

extension ClusterTests {
    /// What an operator does with transactions.
    @Suite("The verbs of martlet txn")
    struct TransactionVerbTests {
        @Test func `martlet why tells of a transaction that nobody ends`() async throws {
            let folder = try Places.makeDirectory("why-txn")
            defer { Places.remove(folder) }
            let journal = """
                __REALTIME_TIMESTAMP=\(time(nil))000000
                _HOSTNAME=one
                SYSLOG_IDENTIFIER=brokerd
                _SYSTEMD_UNIT=brokerd.service
                MESSAGE_ID=cbcc754fb3824d789f7da9eed4ff7626
                MARTLET_TOPIC=orders
                MARTLET_PARTITION=0
                MESSAGE=nobody ends the transaction of producer 7


                """
            try writeFile("\(folder)/journal", journal)
            let result = try await runCommand(
                Places.product("martlet-why"),
                ["orders/0", "--file", "\(folder)/journal"],
                in: folder
            )
            #expect(result.isSuccess, "\(result.report)")
            #expect(result.output.contains("nobody ends the transaction of producer 7"))
            #expect(result.output.contains("martlet txn describe --partition orders/0"))
        }

        @Test func `a recovery warns only where a transaction is open`() async throws {
            var shape = ClusterShape()
            shape.brokerSettings["transaction_topic_partitions"] = "1"
            try await TestCluster.run("txn-recover", shape) { cluster in
                try await cluster.create("orders", partitions: 2)
                for number in 0..<2 {
                    try await cluster.succeed(
                        "produce",
                        "orders --partition \(number)",
                        input: "x\n"
                    )
                }
                let producer = try await cluster.openTransaction()
                defer { producer.end() }
                // Only the leader is sure to have that record.
                let last = try #require(try await cluster.partitionsInSync("orders").first).leader
                for id in 1...3 where id != last { cluster.broker(id).send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 1
                }
                _ = try await cluster.untilStatus("3 without leader")
                let done = try await cluster.attempt("topic", "recover orders/0 orders/1 --yes")
                try #require(done.isSuccess, "\(done.report)")
                #expect(done.errors.contains("open in orders-0 from offset 1 on"), "\(done.report)")
                #expect(done.errors.contains("txn describe \(cluster.choice) --partition orders/0"))
                #expect(!done.errors.contains("open in orders-1"), "\(done.report)")
                let asked = try await cluster.attempt("topic", "recover __transaction_state/0")
                #expect(asked.output.contains("Coordinators may forget"), "\(asked.report)")
                let own = try await cluster.attempt("topic", "recover __transaction_state/0 --yes")
                try #require(own.isSuccess, "\(own.report)")
                #expect(!own.errors.contains("orders-1"), "\(own.report)")
                // On a slow machine its time is over, and the coordinator ends it at once.
                let open = try await cluster.attempt("txn", "describe --partition orders/0")
                if open.output.contains("copy-1") {
                    #expect(own.errors.contains("at offset 1 of orders-0"), "\(own.report)")
                }
            }
        }

        @Test func `a transaction that no coordinator knows is aborted in place`() async throws {
            var shape = ClusterShape()
            shape.brokerSettings["transaction_topic_partitions"] = "1"
            shape.brokerSettings["transaction_topic_replication_factor"] = "1"
            try await TestCluster.run("txn-forgotten", shape) { cluster in
                try await cluster.controllers[0].untilLogged("uses feature level ")
                try await cluster.create("orders", partitions: 1)
                let producer = try await cluster.openTransaction()
                defer { producer.end() }
                try await cluster.succeed("produce", "orders", input: "later\n")
                _ = try await cluster.partitionsInSync("orders")
                let states = try await cluster.partitionsInSync("__transaction_state")
                let broker = cluster.broker(try #require(states.first).leader)
                #expect(try await broker.stop() == .status(0))
                let abort = "abort --partition orders/0 --yes"
                let early = try await cluster.attempt("txn", "\(abort) --timeout 3")
                #expect(!early.isSuccess, "the coordinator may come back: \(early.report)")
                Places.remove(broker.dataDirectory)
                try broker.start()
                try await broker.waitUntilReady()
                try await eventually("the coordinator begins again", within: .seconds(60)) {
                    let order = "recover __transaction_state/0 --empty --yes"
                    let emptied = try await cluster.attempt("topic", order)
                    return emptied.isSuccess
                }
                #expect(try await cluster.succeed("consume", "orders -e") == "")
                let done = try await cluster.succeed("txn", abort)
                #expect(done == "aborted the transaction from offset 0 of orders/0 on\n")
                try await eventually("readers go on", within: .seconds(30)) {
                    let read = try await cluster.succeed("consume", "orders -e")
                    return read == "later\n"
                }
            }
        }

        @Test func `an abort that waits for a partition is not called refused`() async throws {
            var shape = ClusterShape()
            shape.brokerSettings["transaction_topic_partitions"] = "1"
            try await TestCluster.run("txn-waits", shape) { cluster in
                try await cluster.succeed("topic", "create orders --replication-factor 1")
                let producer = try await cluster.openTransaction()
                defer { producer.end() }
                _ = try await cluster.partitionsInSync("__transaction_state")
                let only = try #require(try await cluster.partitionsInSync("orders").first).leader
                cluster.broker(only).send(SIGKILL)
                try await eventually("the tool says what it has done", within: .seconds(60)) {
                    let abort = try await cluster.attempt("txn", "abort copy-1 --yes --timeout 3")
                    return abort.errors.contains("is aborted, but not yet in all partitions")
                }
            }
        }

        @Test func `an open transaction is found, described and aborted`() async throws {
            try await TestCluster.run("txn-verbs") { cluster in
                func run(_ arguments: String...) async throws -> CommandResult {
                    try await runCommand(
                        Places.product("martlet-txn"),
                        arguments + ["--bootstrap", cluster.bootstrap],
                        in: cluster.directory
                    )
                }
                try await cluster.create("orders", partitions: 1)
                let producer = try await cluster.openTransaction()
                defer { producer.end() }
                try await eventually("the transaction is open", within: .seconds(60)) {
                    let listed = try await run("list")
                    return listed.isSuccess && listed.output.contains("copy-1")
                }
                let described = try await run("describe", "copy-1")
                #expect(described.output.contains("state             Ongoing\n"))
                #expect(described.output.contains("orders/0\n"), "\(described.report)")
                try await eventually("its record is there", within: .seconds(30)) {
                    let open = try await run("describe", "--partition", "orders/0", "--json")
                    return open.output.contains("\"transactional_id\" : \"copy-1\"")
                }
                let table = try await run("describe", "--partition", "orders/0")
                #expect(table.isSuccess && table.output.contains("copy-1"), "\(table.report)")
                func consume(_ options: String...) async throws -> CommandResult {
                    try await runCommand(
                        Places.product("martlet-consume"),
                        ["orders", "-e", "--bootstrap", cluster.bootstrap] + options,
                        in: cluster.directory
                    )
                }
                let held = try await consume()
                #expect(held.isSuccess && held.output == "", "\(held.report)")
                #expect(try await run("list", "--state", "ongoing").output.contains("copy-1"))
                #expect(try await run("list", "--state", "foo").exit == .status(64))
                let part = try await run("abort", "--partition", "orders/0", "--yes")
                #expect(part.errors.contains("abort \(cluster.choice) copy-1"), "\(part.report)")
                let asked = try await run("abort", "copy-1")
                #expect(asked.exit == .status(1), "nobody has said yes")
                let aborted = try await run("abort", "copy-1", "--yes")
                #expect(
                    aborted.output == "aborted the transaction of 'copy-1'\n",
                    "\(aborted.report)"
                )
                let committed = try await consume()
                #expect(committed.isSuccess && committed.output == "", "\(committed.report)")
                #expect(try await consume("--uncommitted").output == "never committed\n")
                // Whoever aborts takes the id over, and begins nothing with it.
                #expect(try await run("list", "--all").output.contains("Empty"))
                #expect(try await run("list").output == "")
                let again = try await run("abort", "copy-1", "--yes")
                #expect(again.errors.contains("has no open transaction"), "\(again.report)")
                let none = try await run("describe", "nobody")
                #expect(none.errors.contains("nobody has used"), "\(none.report)")
                producer.send(SIGTERM)
                let exit = try await producer.waitForExit(within: .seconds(60))
                #expect(exit == .status(0), "its producer is shut out")
            }
        }
    }
}
