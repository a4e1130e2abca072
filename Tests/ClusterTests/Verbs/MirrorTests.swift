import ClusterHarness
import Glibc
import Testing

extension TestCluster {
    /// Starts a mirror that copies topics to this cluster until it is ended.
    func startMirror(of topics: String, from old: TestCluster, log: String) throws -> ChildProcess {
        try ChildProcess(
            Places.product("martlet-mirror"),
            [topics, "--from", old.bootstrap, "--bootstrap", bootstrap],
            environment: commandEnvironment(),
            output: log,
            errors: log
        )
    }
}

extension ClusterTests {
    /// Topics that go over to another cluster, or to files and back.
    @Suite("Topics that are copied")
    struct MirrorTests {
        private static var oneBroker: ClusterShape {
            var shape = ClusterShape()
            shape.brokers = 1
            return shape
        }

        /// Runs a verb as a person would; a failure is one of the test.
        @discardableResult
        private static func run(
            _ verb: String,
            _ arguments: [String],
            _ cluster: TestCluster,
            input: String = "",
            isRefused: Bool = false
        ) async throws -> String {
            let result = try await runCommand(
                Places.product("martlet-\(verb)"),
                arguments + ["--bootstrap", cluster.bootstrap],
                input: input,
                in: cluster.directory
            )
            #expect(result.isSuccess != isRefused, "\(result.report)")
            return result.output + (isRefused ? result.errors : "")
        }

        /// Everything that a consumer sees of a topic, in the order of its partitions.
        private static func content(_ topic: String, _ cluster: TestCluster) async throws
            -> [String]
        {
            let format = #"%p:%o:%T:%k:%h:%s\n"#
            let text = try await run("consume", [topic, "-e", "--format", format], cluster)
            return text.split(separator: "\n").map(String.init).sorted()
        }

        private static func lines(_ numbers: Range<Int>) -> String {
            numbers.map { "line \($0)\n" }.joined()
        }

        // MARK: Mirror

        @Test func `a topic that one broker there lacks is not missed in silence`() async throws {
            var shape = ClusterShape()
            shape.brokers = 2
            try await TestCluster.run("mirror-stale", shape) { old in
                let (stale, controller) = (old.broker(2), old.controllers[0])
                try await old.succeed("topic", "create old --replication-factor 2")
                try await eventually("both have it") {
                    try await old.partitionsInSync("old").first?.isrs.count == 2
                }
                _ = try await stale.stop()
                try await old.succeed("topic", "create new --replication-factor 1")
                controller.send(SIGKILL)
                _ = try await controller.untilEnded(within: .seconds(20))
                try stale.start()
                try await stale.waitUntilReady()
                let address = String(old.bootstrap.split(separator: ",")[1])
                try await TestCluster.run("mirror-stale-to", Self.oneBroker) { new in
                    let run = try await new.attempt("mirror", "--from \(address) --exit")
                    // The client may have asked the other broker.
                    let isCopied = run.isSuccess && run.errors.contains("'new' has")
                    let isNamed = !run.isSuccess && run.errors.contains("disagree on 'new'")
                    #expect(isCopied || isNamed, "\(run.report)")
                }
            }
        }

        @Test func `a mirror that is killed again and again copies every record once`() async throws
        {
            try await TestCluster.run("mirror-from", Self.oneBroker) { old in
                try await TestCluster.run("mirror-to", Self.oneBroker) { new in
                    try await Self.killMirrors(from: old, to: new)
                }
            }
        }

        private static func killMirrors(from old: TestCluster, to new: TestCluster) async throws {
            let settings = ["--partitions", "3", "--config", "retention.ms=7d"]
            try await run("topic", ["create", "orders"] + settings, old)
            try await run("topic", ["create", "private"], old)
            let log = "\(new.directory)/mirror.log"
            var copied = 0
            for round in 0..<4 {
                let mirror = try new.startMirror(of: "o*", from: old, log: log)
                defer { mirror.end() }
                let input = lines(round * 20_000..<(round + 1) * 20_000)
                try await run("produce", ["orders"], old, input: input)
                // It is ended in the middle, whatever it is doing.
                copied = try await eventually("the mirror copies: \(readFile(log))") {
                    let topics = try await run("topic", ["list"], new)
                    guard topics.contains("orders") else { return nil }
                    let count = try await content("orders", new).count
                    return count > copied ? count : nil
                }
                mirror.send(SIGKILL)
            }
            try await run("mirror", ["o*", "--exit", "--from", old.bootstrap], new)
            let expected = try await content("orders", old)
            #expect(expected.count == 80_000)
            let found = try await content("orders", new)
            #expect(found == expected, "\(found.count) records; \(readFile(log))")
            let described = try await run("topic", ["describe", "orders"], new)
            #expect(described.contains("retention.ms=604800000"), "\(described)")
            #expect(try await !run("topic", ["list"], new).contains("private"))
            try await hearOfTheEnd(from: old, to: new)
        }

        /// A mirror that goes on says once that it has copied everything.
        private static func hearOfTheEnd(
            from old: TestCluster,
            to new: TestCluster
        ) async throws {
            let log = "\(new.directory)/mirror-end.log"
            let mirror = try new.startMirror(of: "o*", from: old, log: log)
            defer { mirror.end() }
            try await eventually("the mirror has caught up", within: .seconds(60)) {
                readFile(log).contains("everything is copied")
            }
        }

        @Test func `groups go on with the same record where offsets differ`() async throws {
            try await TestCluster.run("groups-from", Self.oneBroker) { old in
                try await TestCluster.run("groups-to", Self.oneBroker) { new in
                    try await Self.moveGroup(from: old, to: new)
                }
            }
        }

        private static func moveGroup(from old: TestCluster, to new: TestCluster) async throws {
            try await run("topic", ["create", "orders", "--partitions", "1"], old)
            try await run("produce", ["orders"], old, input: lines(0..<10))
            try await run("topic", ["trim", "orders", "--before", "4", "--yes"], old)
            try await run("group", ["reset", "billing", "orders", "--to", "7", "--yes"], old)
            let mirror = ["--exit", "--from", old.bootstrap]
            try await run("mirror", mirror, new)
            func committed() async throws -> String {
                try await run("group", ["describe", "billing", "--export"], new)
            }
            #expect(try await committed().contains("orders,0,3"))
            // What grows there grows here, also for partitions that are new.
            try await run("topic", ["alter", "orders", "--partitions", "2"], old)
            try await run("produce", ["orders", "--partition", "1"], old, input: "new\n")
            try await run("group", ["reset", "billing", "orders/0", "--to", "9", "--yes"], old)
            try await run("mirror", mirror, new)
            #expect(try await committed().contains("orders,0,5"))
            let values = try await run("consume", ["orders", "-e", "--format", #"%p%s\n"#], new)
            #expect(Set(values.split(separator: "\n")).count == 7, "\(values)")
            #expect(values.contains("1new\n"))
            let itself = try await run("mirror", ["--from", new.bootstrap], new, isRefused: true)
            #expect(itself.contains("the same cluster"), "\(itself)")
        }

        // MARK: Backup

        @Test func `a topic that was deleted comes back from its backup`() async throws {
            try await TestCluster.run("backup", Self.oneBroker) { cluster in
                let folder = "\(cluster.directory)/files"
                let backup = ["ord*", "--to", folder]
                let settings = ["--partitions", "2", "--config", "retention.ms=7d"]
                try await Self.run("topic", ["create", "orders"] + settings, cluster)
                try await Self.run("produce", ["orders"], cluster, input: Self.lines(0..<5_000))
                try await Self.run("backup", backup, cluster)
                // The second run adds what has come since.
                try await Self.run("produce", ["orders"], cluster, input: Self.lines(0..<5_000))
                let reset = ["reset", "billing", "orders/1", "--to", "7", "--yes"]
                try await Self.run("group", reset, cluster)
                try await Self.run("backup", backup, cluster)
                let content = try await Self.content("orders", cluster)
                #expect(content.count == 10_000)

                let exists = try await Self.run("restore", [folder], cluster, isRefused: true)
                #expect(exists.contains("'orders' exists already"), "\(exists)")
                try await Self.run("topic", ["delete", "orders", "--yes"], cluster)
                try await Self.run("restore", [folder], cluster)
                #expect(try await Self.content("orders", cluster) == content)
                let described = try await Self.run("topic", ["describe", "orders"], cluster)
                #expect(described.contains("retention.ms=604800000"), "\(described)")
                let group = ["describe", "billing", "--export"]
                #expect(try await Self.run("group", group, cluster).contains("orders,1,7"))
                // Groups that live do not read a copy under another name.
                try await Self.run("restore", [folder, "--as", "second"], cluster)
                #expect(try await !Self.run("group", group, cluster).contains("second"))

                try await Self.damage(folder, cluster)
            }
        }

        @Test func `backup and mirror name the waiting messages and share groups that they lack`()
            async throws
        {
            try await TestCluster.run("lacks-from", Self.oneBroker) { old in
                try await TestCluster.run("lacks-to", Self.oneBroker) { new in
                    try await Self.copyQueue(from: old, to: new)
                }
            }
        }

        private static func copyQueue(from old: TestCluster, to new: TestCluster) async throws {
            try await run("topic", ["create", "plain"], old)
            try await run(
                "topic",
                ["create", "jobs", "--config", "martlet.delay.enable=true"],
                old
            )
            try await run(
                "produce",
                ["jobs", "--header", "martlet-delay=1h"],
                old,
                input: "a\nb\n"
            )
            let reset = ["reset", "workers", "jobs", "--to", "latest", "--share", "--yes"]
            try await run("group", reset, old)
            for topic in ["jobs", "plain"] {
                let copies = [
                    ("backup", ["--to", "\(old.directory)/files", "--bootstrap", old.bootstrap]),
                    ("mirror", ["--exit", "--from", old.bootstrap, "--bootstrap", new.bootstrap]),
                ]
                for (verb, options) in copies {
                    let tool = try Places.product("martlet-\(verb)")
                    let result = try await runCommand(tool, [topic] + options, in: old.directory)
                    let said = ["2 waiting messages of 'jobs'", #"group "workers" is in 'jobs'"#]
                        .count { result.errors.contains($0) }
                    #expect(
                        result.isSuccess && said == (topic == "jobs" ? 2 : 0),
                        "\(result.report)"
                    )
                }
            }
        }

        @Test func `a restore obeys no header from before delays were allowed`() async throws {
            try await TestCluster.run("backup-delays", Self.oneBroker) { cluster in
                let (folder, setting) = ("\(cluster.directory)/files", "martlet.delay.enable=true")
                try await Self.run("topic", ["create", "jobs"], cluster)
                let produce = ["jobs", "--header", "martlet-delay=1h"]
                try await Self.run("produce", produce, cluster, input: "old\n")
                try await Self.run("topic", ["alter", "jobs", "--config", setting], cluster)
                try await Self.run("backup", ["jobs", "--to", folder], cluster)
                try await Self.run("restore", [folder, "--as", "copy"], cluster)
                #expect(try await Self.content("copy", cluster).count == 1)
                #expect(
                    try await Self.run("topic", ["describe", "copy"], cluster).contains(setting)
                )
            }
        }

        @Test func `a restore writes what the topic would not take any more`() async throws {
            try await TestCluster.run("backup-limits", Self.oneBroker) { cluster in
                let folder = "\(cluster.directory)/files"
                let large = String(repeating: "x", count: 3_000) + "\n"
                try await Self.run("topic", ["create", "jobs"], cluster)
                try await Self.run("produce", ["jobs"], cluster, input: large)
                let settings = ["max.message.bytes=2000", "cleanup.policy=compact"]
                let alter = ["alter", "jobs"] + settings.flatMap { ["--config", $0] }
                try await Self.run("topic", alter, cluster)
                try await Self.waitForSettings(settings, of: "jobs", cluster)
                try await Self.run("backup", ["jobs", "--to", folder], cluster)
                try await Self.run("restore", [folder, "--as", "copy"], cluster)
                #expect(try await Self.content("copy", cluster).count == 1)
                try await Self.waitForSettings(settings, of: "copy", cluster)
            }
        }

        @Test func `a restore fails if a setting is refused`() async throws {
            try await TestCluster.run("backup-refused", Self.oneBroker) { cluster in
                let folder = "\(cluster.directory)/files"
                let setting = "martlet.dead.letter.topic=dead"
                // A new cluster is ready a moment before it takes this setting.
                try await cluster.controllers[0].untilLogged("uses feature level ")
                try await Self.run("topic", ["create", "jobs", "--config", setting], cluster)
                try await Self.run("produce", ["jobs"], cluster, input: "one\n")
                try await Self.run("backup", ["jobs", "--to", folder], cluster)
                // No topic takes its own dead letters.
                let restore = [folder, "--as", "dead"]
                let said = try await Self.run("restore", restore, cluster, isRefused: true)
                #expect(said.contains("is without \(setting)"), "\(said)")
                #expect(try await Self.content("dead", cluster).count == 1)
            }
        }

        /// Waits until a topic has these settings, and none of retention.
        private static func waitForSettings(
            _ settings: [String],
            of topic: String,
            _ cluster: TestCluster
        ) async throws {
            try await eventually("\(topic) has \(settings)") {
                let text = try await run("topic", ["describe", topic], cluster)
                return settings.allSatisfy { text.contains($0) } && !text.contains("retention.")
            }
        }

        /// A backup with a wrong byte is refused, and nothing is created.
        private static func damage(_ folder: String, _ cluster: TestCluster) async throws {
            func verify() async throws -> CommandResult {
                let verify = ["verify", folder]
                return try await runCommand(Places.product("martlet-log"), verify, in: "/tmp")
            }
            let sound = try await verify()
            #expect(sound.isSuccess && sound.output.contains("sound"), "\(sound.report)")
            let json = try await runCommand(
                Places.product("martlet-log"),
                ["verify", folder, "--json"],
                in: "/tmp"
            )
            #expect(json.output.contains("\"problems\" : 0"), "\(json.report)")
            let name = "\(folder)/topics/orders/0/00000000000000000000.log"
            let file = open(name, O_RDWR)
            try #require(file >= 0)
            var byte: UInt8 = 0
            pread(file, &byte, 1, 500)
            byte ^= 1
            pwrite(file, &byte, 1, 500)
            close(file)
            let found = try await verify()
            #expect(found.exit == .status(1) && found.output.contains(name), "\(found.report)")
            let copy = [folder, "--as", "copy"]
            let refused = try await run("restore", copy, cluster, isRefused: true)
            #expect(refused.contains("\(name) is damaged"), "\(refused)")
            #expect(try await !run("topic", ["list"], cluster).contains("copy"))
        }
    }
}
