import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("The cluster changes while a question waits")
    struct LateAnswerTests {
        @Test func `a yes does not count for a new topic of the same name`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("late-topic", shape) { cluster in
                try await cluster.succeed("topic", "create t --partitions 1")
                try await cluster.succeed("produce", "t", input: "old\n")
                for command in [
                    "topic trim t --before 1", "topic delete t", "group reset g t --to latest",
                ] {
                    let said = try await Self.refusal(of: command, cluster) {
                        try await cluster.succeed("topic", "delete t --yes")
                        try await cluster.succeed("topic", "create t --partitions 1")
                        try await cluster.succeed("produce", "t", input: "new\n")
                    }
                    #expect(said.contains("was created while the question waited"))
                    #expect(try await cluster.succeed("consume", "t -e") == "new\n")
                }
            }
        }

        @Test func `a yes does not count for other copies than those shown`() async throws {
            try await TestCluster.run("late-copies") { cluster in
                try await cluster.succeed("topic", "create t --partitions 1 --replication-factor 3")
                _ = try await cluster.partitionsInSync("t")
                for number in [2, 3] { cluster.broker(number).send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 1
                }
                let said = try await Self.refusal(of: "topic recover t/0", cluster) {
                    cluster.broker(1).send(SIGKILL)
                    try cluster.broker(2).start()
                    try await cluster.broker(2).waitUntilReady()
                }
                #expect(said.contains("no longer as shown"))
            }
        }

        @Test func `a yes does not count for a transaction that has ended`() async throws {
            try await TestCluster.run("late-abort") { cluster in
                try await cluster.create("orders", partitions: 1)
                let producer = try await cluster.openTransaction()
                defer { producer.end() }
                try await eventually("the transaction is open", within: .seconds(60)) {
                    try await cluster.attempt("txn", "list").output.contains("copy-1")
                }
                let said = try await Self.refusal(of: "txn abort copy-1", cluster) {
                    try await cluster.succeed("txn", "abort copy-1 --yes")
                }
                #expect(said.contains("has ended meanwhile"))
            }
        }

        @Test(arguments: ["seems to run", "is not empty", "no longer as shown"])
        func `a yes does not count after a controller has come back`(_ why: String) async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("late-controller", shape) { cluster in
                try await cluster.succeed("topic", "create t --partitions 1")
                try await cluster.succeed("produce", "t", input: "old\n")
                let controller = cluster.controllers[0]
                let (data, copy) = (controller.dataDirectory, cluster.broker(1).dataDirectory)
                controller.send(SIGKILL)
                _ = try await controller.untilEnded()
                try #require(rename(data, "\(data).away") == 0)
                let command = "cluster recover-controllers"
                let options = [copy, "--config", controller.settingsFile]
                let said = try await Self.refusal(of: command, options: options, cluster) {
                    try #require(rename("\(data).away", data) == 0)
                    try controller.start()
                    try await controller.waitUntilReady()
                    try await cluster.succeed("topic", "create u --partitions 1")
                    try await cluster.succeed("produce", "u", input: "new\n")
                    guard why != "seems to run" else { return }
                    controller.send(SIGKILL)
                    _ = try await controller.untilEnded()
                    if why != "is not empty" { Places.remove(data) }
                }
                #expect(said.contains(why))
            }
        }

        @Test func `a yes does not give up the copies of a new topic`() async throws {
            try await TestCluster.run("late-reassign") { cluster in
                let create = "create t --partitions 1 --replication-factor 3"
                try await cluster.succeed("topic", create)
                _ = try await cluster.partitionsInSync("t")
                let said = try await Self.refusal(of: "cluster reassign t --to 1", cluster) {
                    try await cluster.succeed("topic", "delete t --yes")
                    try await cluster.succeed("topic", create)
                    _ = try await cluster.partitionsInSync("t")
                }
                #expect(said.contains("was created while the question waited"))
            }
        }

        /// Answers a verb with yes after a change, expects status 1, and gives what it has said.
        private static func refusal(
            of command: String,
            options: [String]? = nil,
            _ cluster: TestCluster,
            after change: () async throws -> Void
        ) async throws -> String {
            let words = command.split(separator: " ").map(String.init)
            let answer = "\(cluster.directory)/\(words[1])"
            let log = "\(answer).txt"
            try #require(mkfifo(answer, 0o600) == 0)
            let keyboard = open(answer, O_RDWR | O_CLOEXEC)
            defer { close(keyboard) }
            let verb = try ChildProcess(
                Places.product("martlet-\(words[0])"),
                words.dropFirst() + (options ?? ["--bootstrap", cluster.bootstrap]),
                environment: commandEnvironment(),
                input: answer,
                output: log,
                errors: log
            )
            try await eventually("it asks") { readFile(log).contains("[y/N]") }
            try await change()
            try #require(write(keyboard, "y\n", 2) == 2)
            #expect(try await verb.waitForExit(within: .seconds(60)) == .status(1))
            return readFile(log)
        }
    }
}
