import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// Verbs say what they cannot see, and what waits for a person.
    @Suite("Warnings of the verbs")
    struct WarningTests {
        private static func run(
            _ line: String,
            _ cluster: TestCluster,
            input: String = ""
        ) async throws -> CommandResult {
            let words = line.split(separator: " ").map(String.init)
            return try await runCommand(
                Places.product("martlet-\(words[0])"),
                words.dropFirst() + ["--bootstrap", cluster.bootstrap],
                input: input,
                in: cluster.directory
            )
        }

        @Test func `a pattern that fits no topic is named`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("typo-there", shape) { there in
                try await there.succeed("topic", "create a b")
                try await there.succeed("backup", "a --to saved")
                try await TestCluster.run("typo-here", shape) { here in
                    let folder = "\(there.directory)/saved"
                    let restored = try await Self.run("restore \(folder) a typo*", here)
                    #expect(restored.errors.contains("fits 'typo*'"), "\(restored.report)")
                    let line = "mirror b typo* --exit --from \(there.bootstrap)"
                    let mirrored = try await Self.run(line, here)
                    #expect(mirrored.errors.contains("fits 'typo*'"), "\(mirrored.report)")
                }
            }
        }

        /// One test, since brokers count dead letters only every ten seconds.
        @Test func `dead letters that wait are told of, and so is a coordinator that is away`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 2
            shape.brokerSettings["offsets_topic_partitions"] = "1"
            shape.brokerSettings["offsets_topic_replication_factor"] = "1"
            try await TestCluster.run("warnings", shape) { cluster in
                @discardableResult func run(_ line: String, input: String = "") async throws
                    -> CommandResult
                {
                    let result = try await Self.run(line, cluster, input: input)
                    try #require(result.isSuccess, "\(line): \(result.report)")
                    return result
                }
                let setting = "--replication-factor 1 --config martlet.dead.letter.topic=dead"
                // A new cluster is ready a moment before it takes this setting.
                try await cluster.controllers[0].untilLogged("uses feature level ")
                let made = try await run("topic create jobs \(setting)")
                #expect(made.errors.contains("topic 'dead' does not exist"), "\(made.report)")
                let advice = "martlet topic create \(cluster.choice) dead\n"
                #expect(made.errors.contains(advice), "\(made.report)")
                #expect(try await run("cluster doctor").output.contains(advice))
                try await run("group reset readers jobs --to earliest --yes")
                let seen = try await run("group describe readers").output
                let coordinator = seen.contains("coordinator  1") ? 1 : 2
                try await run("cluster reassign jobs --to \(3 - coordinator) --yes")
                try await run("produce jobs", input: "a\nb\n")
                try await run("group config q share.auto.offset.reset=earliest")
                try await run("consume jobs --share q --count 2 --ack reject")
                try await Self.loseAndRestart(cluster.broker(coordinator), cluster)

                let letters = "2 dead letters wait in 'jobs' for a topic that does not exist"
                try await eventually("the letters are counted", within: .seconds(60)) {
                    try await Self.run("group describe q", cluster).output.contains(letters)
                }
                #expect(try await run("delayed list jobs").output.contains(letters))
                let log = "\(cluster.directory)/member.out"
                let member = try ChildProcess(
                    Places.product("martlet-consume"),
                    ["jobs", "--share", "q", "--exit", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                defer { member.end() }
                try await eventually("the member says why it waits", within: .seconds(60)) {
                    readFile(log).contains(letters)
                }
            }
        }

        /// Lists groups and makes a backup while the only coordinator is away.
        private static func loseAndRestart(
            _ coordinator: ServerProcess,
            _ cluster: TestCluster
        ) async throws {
            let folder = "\(cluster.directory)/backup"
            let first = try await run("backup jobs --to \(folder)", cluster)
            #expect(first.isSuccess && !first.errors.contains("coordinators"), "\(first.report)")
            #expect(try await run("group list", cluster).errors == "")
            coordinator.send(SIGKILL)
            let list = try await run("group list", cluster)
            #expect(list.errors.contains("groups may be missing"), "\(list.report)")
            #expect(try await run("group list --json", cluster).exit == .status(1))
            let second = try await run("backup jobs --to \(folder)", cluster)
            #expect(second.errors.contains("not all coordinators"), "\(second.report)")
            #expect(readFile("\(folder)/manifest.json").contains("\"readers\""))
            try coordinator.start()
            try await coordinator.waitUntilReady()
        }
    }
}
