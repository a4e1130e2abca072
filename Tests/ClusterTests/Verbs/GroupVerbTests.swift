import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// What an operator does with consumer groups on a normal day.
    @Suite("The verbs of martlet group")
    struct GroupVerbTests {
        @Test func `the name of a group does not steer the terminal`() async throws {
            try await TestCluster.run("group-names") { cluster in
                try await cluster.create("orders", partitions: 1)
                let name = "a\u{1b}[2J\nb"
                var shown = ""
                for arguments in [
                    ["reset", name, "orders", "--to", "earliest", "--yes"], ["list"],
                    ["describe", name],
                ] {
                    let result = try await runCommand(
                        Places.product("martlet-group"),
                        arguments + ["--bootstrap", cluster.bootstrap],
                        in: cluster.directory
                    )
                    #expect(result.isSuccess, "\(result.report)")
                    shown += result.output
                }
                #expect(shown.contains("\na\\u{1B}[2J\\nb\n") && !shown.utf8.contains(0x1b))
            }
        }

        @Test func `groups show their lag, and are reset and deleted`() async throws {
            try await TestCluster.run("group-verbs") { cluster in
                func run(_ arguments: String...) async throws -> CommandResult {
                    try await runCommand(
                        Places.product("martlet-group"),
                        arguments + ["--bootstrap", cluster.bootstrap],
                        in: cluster.directory
                    )
                }
                try await cluster.create("orders", partitions: 2)
                for partition in 0..<2 {
                    let sent = try await runCommand(
                        Places.product("martlet-produce"),
                        [
                            "orders", "--partition", "\(partition)", "--bootstrap",
                            cluster.bootstrap,
                        ],
                        input: (0..<10).map { "\($0)\n" }.joined(),
                        in: cluster.directory
                    )
                    #expect(sent.isSuccess, "\(sent.report)")
                }
                let absent = try await run("describe", "readers")
                #expect(absent.errors.contains("'readers' does not exist"), "\(absent.report)")
                let asked = try await run("reset", "readers", "orders", "--to", "earliest")
                #expect(asked.exit == .status(1), "nobody has said yes")
                #expect(asked.errors.contains("--yes does it"), "\(asked.report)")
                #expect(try await run("list").output == "")
                let set = try await run("reset", "readers", "orders", "--to", "3", "--yes")
                #expect(set.output.hasSuffix("set 2 offsets of group 'readers'\n"), "\(set.report)")
                let shifted = try await run(
                    "reset",
                    "readers",
                    "orders/1",
                    "--shift",
                    "-9",
                    "--yes"
                )
                #expect(shifted.output.contains("the nearest offset"), "\(shifted.report)")
                let export = try await run("describe", "readers", "--export")
                #expect(export.output == "orders,0,3\norders,1,0\n", "\(export.report)")
                let described = try await run("describe", "readers", "--json")
                #expect(described.output.contains("\"lag\" : 17"), "\(described.report)")
                let path = "\(cluster.directory)/offsets.csv"
                // As a spreadsheet saves it.
                try writeFile(path, "\u{FEFF}\"orders\",1,10\r\n")
                let read = try await run("reset", "readers", "--file", path, "--yes")
                #expect(read.isSuccess, "\(read.report)")
                #expect(try await run("describe", "readers").output.contains("lag          7\n"))

                try await Self.tryWithMember(cluster, run)
                #expect(try await run("delete", "readers").output == "deleted group 'readers'\n")
                let gone = try await run("delete", "readers", "--if-exists")
                #expect(gone.output == "group 'readers' does not exist\n", "\(gone.report)")
                #expect(try await run("list").output == "")
                try await Self.showUnknownLag(cluster, run)
            }
        }

        @Test func `a queue is configured, read, reset and deleted`() async throws {
            try await TestCluster.run("share-verbs") { cluster in
                @discardableResult func run(_ line: String, input: String = "") async throws
                    -> String
                {
                    let words = line.split(separator: " ").map(String.init)
                    let result = try await runCommand(
                        Places.product("martlet-\(words[0])"),
                        words.dropFirst() + ["--bootstrap", cluster.bootstrap],
                        input: input,
                        in: cluster.directory
                    )
                    return result.isSuccess ? result.output : "failed: \(result.errors)"
                }
                try await cluster.create("jobs", partitions: 2)
                try await run("produce jobs --partition 0", input: "a\nb\nc\n")
                #expect(try await run("group config q retention.ms=1").contains("no setting"))
                #expect(try await run("group config share.a=1").contains("name before the setting"))
                try await run("group config q share.auto.offset.reset=earliest")
                try await run("group config q share.record.lock.duration.ms=2min")
                #expect(try await run("group config q").contains(/duration.ms +120000 +set/))
                #expect(try await run("group config") == "q\n", "nobody has joined it yet")
                let one = "consume jobs --share q --count 1 --format %v%d"
                #expect(try await run("\(one) --ack release") == "a1")
                #expect(try await run(one) == "a2")
                #expect(try await run("group list --kind share") == "q\n")
                #expect(try await run("group list --kind classic") == "")
                let seen = try await run("group describe q")
                #expect(seen.contains("kind         share\nstate        Empty\n"), "\(seen)")
                #expect(seen.contains("lag          2\n"), "\(seen)")
                #expect(try await run("consume jobs --share q --exit") == "b\nc\n")
                try await run("group reset q jobs/0 --to 1 --yes")
                #expect(try await run(one) == "b1")
                #expect(try await run("group delete q --topic jobs").hasPrefix("deleted the"))
                #expect(try await run(one) == "a1")
                #expect(try await run("group delete q") == "deleted group 'q'\n")
                try await run("group reset new jobs --to latest --share --yes")
                #expect(try await run("group list --kind share") == "new\n")
                // Partitions in which a group has not begun.
                try await run("produce jobs --partition 1", input: "d\n")
                try await run("group reset part jobs/0 --to 1 --share --yes")
                try await run("group config part share.auto.offset.reset=earliest")
                #expect(try await run("group describe part").contains("lag          3\n"))
                try await run("group config part share.auto.offset.reset=latest")
                #expect(try await run("group reset part --to earliest --yes").contains("set 2 "))
            }
        }

        @Test func `a share group that only a partition knows is deleted there`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("share-unlisted", shape) { cluster in
                try await cluster.succeed("topic", "create jobs --partitions 1")
                let reset = "reset q jobs --to 0 --share --yes"
                try await eventually("the cluster takes share groups") {
                    try await cluster.attempt("group", reset).isSuccess
                }
                // What is left is what a fetch leaves whose client has not joined.
                try await cluster.succeed("topic", "delete __consumer_offsets --force --yes")
                let said = try await cluster.succeed("group", "delete q --topic jobs")
                #expect(said == "deleted the offsets of group 'q' in topic 'jobs'\n")
                for words in ["q --topic jobs", "q --topic jobs/0", "\u{E9} --topic jobs"] {
                    let again = try await cluster.succeed("group", "delete \(words) --if-exists")
                    #expect(again.hasSuffix("' does not exist\n"), "\(again)")
                }
            }
        }

        /// Where a member has committed nothing, nobody knows how far it lags behind.
        private static func showUnknownLag(
            _ cluster: TestCluster,
            _ run: (String...) async throws -> CommandResult
        ) async throws {
            try await cluster.create("quiet", partitions: 1)
            let log = "\(cluster.directory)/quiet"
            let member = try ChildProcess(
                Places.python,
                [script("keep_consuming.py"), cluster.bootstrap, "quiet", "waiting", log],
                environment: commandEnvironment(),
                output: "\(log).out",
                errors: "\(log).out"
            )
            defer { member.end() }
            try await eventually("the member has its partition", within: .seconds(40)) {
                try await run("describe", "waiting").output.contains("Stable")
            }
            let seen = try await run("describe", "waiting")
            #expect(seen.output.contains("lag          -\n"), "\(seen.report)")
            #expect(seen.output.contains("\nquiet "), "\(seen.report)")
            let json = try await run("describe", "waiting", "--json")
            #expect(json.isSuccess && !json.output.contains("\"lag\""), "\(json.report)")
        }

        /// What may be done to a group while a consumer belongs to it.
        private static func tryWithMember(
            _ cluster: TestCluster,
            _ run: (String...) async throws -> CommandResult
        ) async throws {
            let member = try ChildProcess(
                Places.python,
                [
                    script("keep_consuming.py"), cluster.bootstrap, "orders", "readers",
                    "\(cluster.directory)/commits.log",
                ],
                environment: commandEnvironment(),
                output: "\(cluster.directory)/member.out",
                errors: "\(cluster.directory)/member.out"
            )
            try await eventually("the member has read everything", within: .seconds(40)) {
                let seen = try await run("describe", "readers").output
                return seen.contains("Stable") && seen.contains("lag          0\n")
            }
            let seen = try await run("describe", "readers")
            #expect(seen.output.contains("127.0.0.1"), "\(seen.report)")
            #expect(try await run("list", "--state", "stable").output == "readers\n")
            for arguments in [["reset", "--to", "latest", "--yes"], ["delete"]] {
                let refused = try await runCommand(
                    Places.product("martlet-group"),
                    arguments + ["readers", "--bootstrap", cluster.bootstrap],
                    in: cluster.directory
                )
                #expect(refused.errors.contains("'readers' has members"), "\(refused.report)")
            }
            let read = try await run("delete", "readers", "--topic", "orders")
            #expect(read.errors.contains("read this topic"), "\(read.report)")
            member.send(SIGTERM)
            _ = try await member.waitForExit(within: .seconds(60))
        }
    }
}
