import Backup
import ClusterHarness
import Disk
import Glibc
import KafkaClient
import Model
import RecordBatch
import Testing

extension TestCluster {
    /// Runs a verb; the shell reads its arguments, which may end with a redirection.
    func attempt(
        _ verb: String,
        _ arguments: String,
        input: String? = nil
    ) async throws -> CommandResult {
        let tool = try Places.product("martlet-\(verb)")
        let line = "exec '\(tool)' \(arguments) --bootstrap \(bootstrap)"
        return try await runCommand("sh", ["-c", line], input: input, in: directory)
    }

    /// Starts a verb that runs beside the test; all that it writes goes to the file `log`.
    func begin(_ verb: String, _ words: [String], log: String) throws -> ChildProcess {
        try ChildProcess(
            Places.product("martlet-\(verb)"),
            words + ["--bootstrap", bootstrap],
            environment: commandEnvironment(),
            output: log,
            errors: log
        )
    }

    /// How advised commands name this cluster.
    var choice: String { "--bootstrap '\(bootstrap)'" }

    /// Runs a verb that has to succeed, and gives its output.
    @discardableResult
    func succeed(_ verb: String, _ arguments: String, input: String? = nil) async throws -> String {
        let result = try await attempt(verb, arguments, input: input)
        try #require(result.isSuccess, "\(result.report)")
        return result.output
    }
}

extension ClusterTests {
    /// Verbs that move data, when something goes wrong on the way.
    @Suite("Verbs under failures")
    struct VerbFailureTests {
        @Test func `verbs that move data report no success that they have not had`() async throws {
            var shape = ClusterShape()
            shape.brokers = 2
            try await TestCluster.run("verb-failures", shape) { cluster in
                try await cluster.succeed("topic", "create orders --partitions 1")
                try await cluster.succeed("produce", "orders", input: "a\nb\nc\n")
                let full = try await cluster.attempt("consume", "orders -e > /dev/full")
                #expect(!full.isSuccess && full.errors.contains("No space"), "\(full.report)")
                let beyond = try await cluster.attempt("consume", "orders --from 99")
                #expect(beyond.errors.contains("orders/0 does not have"), "\(beyond.report)")
                // The # hides the option that would be added behind the name.
                let bare = try await cluster.attempt(
                    "group",
                    "reset \(cluster.choice) --to 0 -- -g #"
                )
                #expect(bare.errors.contains("--to earliest -- -g TOPIC"), "\(bare.report)")
                let unread = try await cluster.attempt("produce", "orders < /")
                #expect(!unread.isSuccess && unread.errors.contains("cannot read"))
                try await Self.listToFullDisk(cluster)
                try await Self.refuseOtherEncodings(cluster)
                try await Self.produceLargeBatch(cluster)
                try await Self.produceWithoutKey(cluster)
                try await Self.produceWithoutAnswers(cluster)
                try await Self.failBackup(cluster)
                try await Self.restoreOldRecords(cluster)
                try await Self.restoreBeyondSizeLimit(cluster)
                try await Self.restoreWithoutGroup(cluster)
                try await Self.retryEmptyLetter(cluster)
                try await Self.trimShortPartition(cluster)
                try await Self.trimWhileWritten(cluster)
                try await Self.backUpWithoutLeader(cluster)
            }
        }

        private static func refuseOtherEncodings(_ cluster: TestCluster) async throws {
            let lines = [
                "martlet": "backup orders --to", "martlet-backup": "orders --to",
                "brokerd": "--config", "controllerd": "--config", "martlet-activatord": "--config",
            ]
            for (program, words) in lines {
                let path = try Places.product(program)
                let line = #"exec '\#(path)' \#(words) "$(printf 'b\344k')""#
                let refused = try await runCommand("sh", ["-c", line], in: cluster.directory)
                #expect(refused.exit == .status(64), "\(refused.report)")
                #expect(refused.errors.contains("is not UTF-8"), "\(refused.report)")
            }
            let tool = try Places.product("martlet-topic")
            let list = #"MARTLET_BOOTSTRAP= XDG_CONFIG_HOME="$(printf 'h\344')" '\#(tool)' list"#
            let lost = try await runCommand("sh", ["-c", list], in: cluster.directory)
            #expect(lost.errors.contains("is not UTF-8"), "\(lost.report)")
        }

        private static func listToFullDisk(_ cluster: TestCluster) async throws {
            for arguments in ["list", "list --json"] {
                let full = try await cluster.attempt("topic", "\(arguments) > /dev/full")
                #expect(!full.isSuccess && full.errors.contains("No space"), "\(full.report)")
            }
            try await cluster.succeed("topic", "create cut --partitions 1")
            try await cluster.succeed("produce", "cut", input: "a\n")
            let trim = try await cluster.attempt("topic", "trim cut --before end --yes > /dev/full")
            #expect(!trim.isSuccess && trim.errors.contains("was carried out"), "\(trim.report)")
            let closed = try await cluster.attempt("topic", "list >&-")
            #expect(closed.errors.contains("cannot write"), "\(closed.report)")
            #expect(!closed.isSuccess, "\(closed.report)")
        }

        /// Short lines are refused because they go together.
        private static func produceLargeBatch(_ cluster: TestCluster) async throws {
            let settings = "--partitions 1 --config max.message.bytes=2000"
            try await cluster.succeed("topic", "create tight \(settings)")
            let lines = String(repeating: "\(String(repeating: "x", count: 100))\n", count: 500)
            let refused = try await cluster.attempt("produce", "tight", input: lines)
            #expect(refused.errors.contains("--batch-size"), "\(refused.report)")
            #expect(refused.errors.contains("(line 1-"), "\(refused.report)")
            try await cluster.succeed("produce", "tight --batch-size 1000", input: lines)
        }

        /// The line that is wrong is named, and not its place in a batch.
        private static func produceWithoutKey(_ cluster: TestCluster) async throws {
            let settings = "--partitions 1 --config cleanup.policy=compact"
            try await cluster.succeed("topic", "create keyed \(settings)")
            let lines = "a:1\nno key\nb:2\n"
            let done = try await cluster.attempt("produce", "keyed --key-separator :", input: lines)
            #expect(done.errors.contains("fails at line 2: "), "\(done.report)")
            // The input stays open, and no further line comes.
            let (input, log) = ("\(cluster.directory)/lines", "\(cluster.directory)/lines.txt")
            try #require(mkfifo(input, 0o600) == 0)
            let pipe = open(input, O_RDWR | O_CLOEXEC)
            defer { close(pipe) }
            let verb = try ChildProcess(
                Places.product("martlet-produce"),
                ["keyed", "--bootstrap", cluster.bootstrap],
                environment: commandEnvironment(),
                input: input,
                output: log,
                errors: log
            )
            defer { verb.end() }
            try #require(write(pipe, "no key\n", 7) == 7)
            try await eventually("it tells of the loss") { readFile(log).contains("; going on") }
        }

        /// The tool does not end while its records still wait to be sent, or to be read.
        private static func produceWithoutAnswers(_ cluster: TestCluster) async throws {
            try await cluster.succeed("topic", "create unasked --partitions 1")
            try await cluster.succeed("produce", "unasked", input: "first\n")
            let lines = String(repeating: "x\n", count: 2_000) + "last\n"
            try await cluster.succeed("produce", "unasked --acks none --batch-size 1", input: lines)
            try await eventually("the last record is there") {
                try await cluster.succeed("consume", "unasked -e --from -1") == "last\n"
            }
            #expect(try await cluster.succeed("consume", "unasked -e --from -0") == "")
        }

        /// A share group has the name of a group of the backup.
        private static func restoreWithoutGroup(_ cluster: TestCluster) async throws {
            try await cluster.succeed("group", "delete at-74")
            try await cluster.succeed("group", "reset at-74 orders --to 0 --share --yes")
            try await cluster.succeed("topic", "delete paid --yes")
            let restored = try await cluster.attempt("restore", "\(cluster.directory)/old")
            #expect(!restored.isSuccess && restored.errors.contains("at-74"), "\(restored.report)")
        }

        private static func retryEmptyLetter(_ cluster: TestCluster) async throws {
            try await cluster.succeed("topic", "create letters --partitions 1")
            let headers = [
                "reason=large\(DeadLetter.withoutContent)", "topic=orders", "partition=0",
                "group=workers",
            ]
            .map { "--header 'martlet-dead-letter-\($0)'" }.joined(separator: " ")
            try await cluster.succeed("produce", "letters \(headers)", input: "\n")
            let sent = try await cluster.attempt("dead-letters", "retry letters 0@0")
            #expect(!sent.isSuccess && sent.errors.contains("has no copy"), "\(sent.report)")
        }

        /// A trim that one partition refuses deletes nothing in the others.
        private static func trimShortPartition(_ cluster: TestCluster) async throws {
            try await cluster.succeed("topic", "create uneven --partitions 2")
            try await cluster.succeed("produce", "uneven --partition 0", input: "a\nb\n")
            #expect(try await !cluster.attempt("topic", "trim uneven --before 1 --yes").isSuccess)
            #expect(try await cluster.succeed("consume", "uneven -e") == "a\nb\n")
        }

        /// A run that fails leaves the offsets of groups as the run before has saved them.
        private static func failBackup(_ cluster: TestCluster) async throws {
            let folder = "\(cluster.directory)/nightly"
            try await cluster.succeed("group", "reset billing orders --to 2 --yes")
            try await cluster.succeed("backup", "orders --to \(folder)")
            let unmade = try await cluster.attempt("backup", "orders --to \(folder)/manifest.json")
            #expect(unmade.exit == .status(1) && unmade.errors.contains("Nothing was copied."))
            try await cluster.succeed("produce", "orders", input: "d\n")
            let obstacle = "\(folder)/topics/orders/0/00000000000000000003.log.part"
            try #require(mkdir(obstacle, 0o700) == 0)
            #expect(try await !cluster.attempt("backup", "orders --to \(folder)").isSuccess)
            #expect(try BackupFolder(folder).manifest().commits.map(\.offset) == [2])
            try #require(rmdir(obstacle) == 0)
            try await cluster.succeed("group", "reset billing orders --to 4 --yes")
            try await cluster.succeed("backup", "orders --to \(folder)")
            #expect(try BackupFolder(folder).manifest().commits.map(\.offset) == [4])
            // Also a partition that had nothing at the backup before can lose records.
            try await cluster.succeed("topic", "create brief --partitions 1")
            try await cluster.succeed("backup", "brief --to \(folder)")
            try await cluster.succeed("produce", "brief", input: "a\nb\n")
            try await cluster.succeed("topic", "trim brief --before end --yes")
            let late = try await cluster.attempt("backup", "brief --to \(folder)")
            #expect(late.errors.contains("offsets 0 to 1 of brief-0 were deleted"))
        }

        @Test func `a producer that gets no id is told what helps`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("no-producer-id", shape) { cluster in
                try await cluster.succeed("topic", "create orders --partitions 1")
                try await cluster.succeed("produce", "orders", input: "a\n")
                _ = try await cluster.broker(1).stop()
                cluster.controllers[0].send(SIGKILL)
                try cluster.broker(1).start()
                try await eventually("the advice is given", within: .seconds(60)) {
                    let done = try await cluster.attempt(
                        "produce",
                        "orders --timeout 2",
                        input: "b"
                    )
                    return done.errors.contains("With --no-idempotence")
                }
                try await cluster.succeed("produce", "orders --no-idempotence", input: "b\n")
            }
        }

        @Test func `a restore heeds the compaction and the limit of its cluster`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("restore-inherited", shape) { cluster in
                try await cluster.succeed("topic", "create plain --partitions 1")
                let words = "--config log.cleanup.policy=compact,delete"
                try await eventually("the cluster takes the settings") {
                    try await cluster.attempt(
                        "cluster",
                        "config \(words) --config log.retention.bytes=1000"
                    ).isSuccess
                }
                try await eventually("the broker knows them") {
                    try await cluster.succeed("topic", "describe plain").contains("compact,delete")
                }
                let tried = try await cluster.attempt("cluster", "config \(words) --dry-run")
                #expect(tried.errors.contains("only the latest record"), "\(tried.report)")
                for (name, own) in ["a": [:], "b": ["cleanup.policy": "compact,delete"]] {
                    let folder = "\(cluster.directory)/\(name)"
                    try Self.makeBackup(folder, settings: own)
                    let restored = try await cluster.attempt("restore", "\(folder) --as \(name)")
                    #expect(restored.isSuccess, "\(restored.report)")
                    #expect(restored.errors.contains("--config retention.bytes=1000"))
                }
            }
        }

        /// A backup of 300 records from 1970 with a gap behind each, as transactions leave it.
        private static func makeBackup(
            _ path: String,
            settings: [String: String] = ["retention.ms": "604800000"]
        ) throws {
            let folder = BackupFolder(path)
            var partition = BackupManifest.Partition(id: 0, first: 0, end: 600)
            var writer = BackupWriter(folder, topic: "paid", partition)
            for offset in stride(from: Int64(0), to: 600, by: 2) {
                let bytes = RecordBatchBuilder.single(key: nil, value: [1], timestamp: 1)
                var header = try #require(RecordBatchHeader(bytes))
                header.baseOffset = Offset(offset)
                let batch = header.batch(of: Array(bytes[RecordBatchHeader.size...]))
                _ = try batch.withUnsafeBytes { try writer.append($0, next: offset + 2) }
            }
            try writer.finish()
            partition.files = writer.takeFiles()
            var manifest = BackupManifest(cluster: "", time: 1)
            manifest.topics = [
                .init(
                    name: "paid",
                    id: "",
                    replicationFactor: 1,
                    settings: settings,
                    partitions: [partition]
                )
            ]
            manifest.topics[0].hasCommits = true
            manifest.commits = [74, 77].map {
                .init(group: "at-\($0)", topic: "paid", partition: 0, offset: $0, note: "")
            }
            try folder.save(manifest)
        }

        private static func restoreOldRecords(_ cluster: TestCluster) async throws {
            let folder = "\(cluster.directory)/old"
            try makeBackup(folder)
            let own = try await cluster.attempt("restore", "\(folder) --as __transaction_state")
            #expect(own.errors.contains("name of an internal topic"), "\(own.report)")
            let typo = try await cluster.attempt("restore", "\(folder) paid ordres --as typo")
            #expect(!typo.isSuccess && typo.errors.contains("ordres"), "\(typo.report)")
            let restored = try await cluster.attempt("restore", folder)
            #expect(restored.isSuccess && restored.errors.contains("300 records older than"))
            #expect(try await cluster.succeed("group", "describe at-74 --export") == "paid,0,37\n")
            #expect(try await cluster.succeed("group", "describe at-77 --export") == "paid,0,39\n")
            let both = try await cluster.attempt("group", "describe at-77 --export --json")
            #expect(both.exit == .status(64), "\(both.report)")
            let kept = try await cluster.attempt("restore", "\(folder) --as kept --no-retention")
            #expect(kept.isSuccess && !kept.errors.contains("older than"), "\(kept.report)")
            guard kept.isSuccess else { return }
            try await eventually("the topic keeps its records") {
                try await cluster.succeed("topic", "describe kept").contains("retention.ms=-1")
            }
        }

        private static func restoreBeyondSizeLimit(_ cluster: TestCluster) async throws {
            let folder = "\(cluster.directory)/large"
            let settings = ["cleanup.policy": "compact,delete", "retention.bytes": "1000"]
            try makeBackup(folder, settings: settings)
            let restored = try await cluster.attempt("restore", "\(folder) --as table")
            let advice = "martlet topic alter table --config retention.bytes=1000 --bootstrap "
            try #require(restored.isSuccess, "\(restored.report)")
            #expect(restored.errors.contains(advice))
            try await eventually("the topic is compacted, and has no limit") {
                let shown = try await cluster.succeed("topic", "describe table")
                return shown.contains("retention.bytes=-1") && shown.contains("compact,delete")
            }
        }

        /// What is written while the question waits was not shown, and stays.
        private static func trimWhileWritten(_ cluster: TestCluster) async throws {
            let (answer, log) = ("\(cluster.directory)/answer", "\(cluster.directory)/trim.log")
            try #require(mkfifo(answer, 0o600) == 0)
            let keyboard = open(answer, O_RDWR | O_CLOEXEC)
            defer { close(keyboard) }
            let trim = try ChildProcess(
                Places.product("martlet-topic"),
                ["trim", "orders", "--before", "end", "--bootstrap", cluster.bootstrap],
                environment: commandEnvironment(),
                input: answer,
                output: log,
                errors: log
            )
            try await eventually("it asks") { readFile(log).contains("[y/N]") }
            try await cluster.succeed("produce", "orders", input: "new\n")
            try #require(write(keyboard, "y\n", 2) == 2)
            #expect(try await trim.waitForExit(within: .seconds(60)) == .status(0))
            #expect(try await cluster.succeed("consume", "orders -e") == "new\n")
        }

        /// The other partitions are saved, and the next run makes the backup whole.
        private static func backUpWithoutLeader(_ cluster: TestCluster) async throws {
            let folder = BackupFolder("\(cluster.directory)/half")
            try await cluster.succeed("topic", "create half --partitions 8 --replication-factor 1")
            for number in 0..<8 {
                try await cluster.succeed("produce", "half --partition \(number)", input: "a\n")
            }
            // This kills broker 2.
            try await listWithoutLeader(cluster)
            let run = try await cluster.attempt("backup", "half --to half --timeout 3")
            #expect(run.exit == .status(1) && run.errors.contains("left out"), "\(run.report)")
            let saved = try folder.manifest().topics[0]
            #expect(!saved.hasCommits && saved.partitions.contains { $0.next == 1 })
            let trim = try await cluster.attempt("topic", "trim half --before 1 --yes --timeout 1")
            #expect(!trim.isSuccess && trim.output.isEmpty, "\(trim.report)")
            try await useWithoutLeader(cluster)
            try cluster.broker(2).start()
            try await cluster.broker(2).waitUntilReady()
            try await cluster.succeed("backup", "half --to half")
            let whole = try folder.manifest()
            #expect(whole.lacks == [] && whole.topics[0].partitions.allSatisfy { $0.next == 1 })
        }

        /// The partitions that have a leader are used.
        private static func useWithoutLeader(_ cluster: TestCluster) async throws {
            let addresses = cluster.bootstrap.split(separator: ",").compactMap { Address($0) }
            let client = ClusterClient(bootstrap: addresses)
            try await eventually("the leader is known to be gone", within: .seconds(60)) {
                try await client.describe(topic: "dead").partitions.contains { $0.leader < 0 }
            }
            let lines = String(repeating: "a\n", count: 8)
            try await cluster.succeed("produce", "dead --batch-size 1", input: lines)
            await client.close()
        }

        /// A partition without a leader is not one without dead letters.
        private static func listWithoutLeader(_ cluster: TestCluster) async throws {
            try await cluster.succeed("topic", "create dead --partitions 8 --replication-factor 1")
            cluster.broker(2).send(SIGKILL)
            let listed = try await cluster.attempt("dead-letters", "list dead --all --timeout 1")
            #expect(!listed.isSuccess, "\(listed.report)")
        }
    }
}
