import ClusterHarness
import Glibc
import KafkaClient
import Model
import Testing

extension ClusterTests {
    @Suite("When verbs end, and what they say then")
    struct VerbEndingTests {
        /// Runs a cluster of one broker, whose topic `a` has the records 1 to 200, a batch each.
        private func run(_ name: String, _ body: (TestCluster) async throws -> Void) async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run(name, shape) { cluster in
                try await cluster.succeed("topic", "create a --partitions 1")
                let lines = (1...200).map { "\($0)\n" }.joined()
                try await cluster.succeed("produce", "a --batch-size 1", input: lines)
                try await body(cluster)
            }
        }

        @Test func `a backup into a damaged folder is no success`() async throws {
            try await run("backup-damaged") { cluster in
                try await cluster.succeed("backup", "a --to files")
                let file = "files/topics/a/0/00000000000000000000.log"
                try writeFile("\(cluster.directory)/\(file)", "cut")
                let cut = try await cluster.attempt("backup", "a --to files")
                #expect(cut.exit == .status(1) && cut.errors.contains(file), "\(cut.report)")
                try #require(unlink("\(cluster.directory)/\(file)") == 0)
                let gone = try await cluster.attempt("backup", "a --to files")
                #expect(gone.exit == .status(1) && gone.errors.contains(file), "\(gone.report)")
                try writeFile("\(cluster.directory)/files/manifest.json", "")
                let empty = try await cluster.attempt("backup", "a --to files")
                #expect(empty.errors.contains("choose another folder"), "\(empty.report)")
            }
        }

        @Test func `a dead letter whose topic is gone does not hold up the others`() async throws {
            try await run("letters-gone") { cluster in
                try await cluster.succeed("topic", "create letters --partitions 1")
                for topic in ["gone", "no/name", "two\nlines", "__consumer_offsets", "a"] {
                    let headers = ["reason=x", "topic='\(topic)'", "partition=0"]
                        .map { "--header martlet-dead-letter-\($0)" }.joined(separator: " ")
                    let value = "\(topic.prefix(1))\n"
                    try await cluster.succeed("produce", "letters \(headers)", input: value)
                }
                // No letter says when its message was given up.
                let shown = try await cluster.succeed("dead-letters", "show letters 0@0")
                #expect(shown.contains("\narrived   2") && !shown.contains("given up"), "\(shown)")
                // A wrong --to uses up no letters.
                let typo = try await cluster.attempt("dead-letters", "retry letters --all --to b")
                #expect(!typo.isSuccess, "\(typo.report)")
                let sent = try await cluster.attempt("dead-letters", "retry letters --all")
                #expect(sent.exit == .status(1), "\(sent.report)")
                #expect(sent.errors.contains("0@0 is left out: topic 'gone'"), "\(sent.report)")
                #expect(sent.errors.contains(#"'two\nlines'"#), "\(sent.report)")
                try await cluster.succeed("dead-letters", "retry letters --all")
                #expect(try await cluster.succeed("consume", "a -e --from 200") == "a\n")
            }
        }

        @Test func `a topic that takes nothing doubles no other dead letters`() async throws {
            try await run("letters-closed") { cluster in
                try await cluster.succeed("topic", "create letters closed --partitions 1")
                try await cluster.succeed("topic", "alter closed --config min.insync.replicas=2")
                for topic in ["a", "closed", "a"] {
                    let headers = ["reason=x", "topic=\(topic)", "partition=0"]
                        .map { "--header martlet-dead-letter-\($0)" }.joined(separator: " ")
                    try await cluster.succeed("produce", "letters \(headers)", input: "\(topic)\n")
                }
                let retry = "retry letters --all"
                let failed = try await cluster.attempt("dead-letters", "\(retry) --timeout 3")
                #expect(!failed.isSuccess, "\(failed.report)")
                try await cluster.succeed("topic", "alter closed --reset min.insync.replicas")
                try await cluster.succeed("dead-letters", retry)
                #expect(try await cluster.succeed("consume", "a -e --from 200") == "a\na\n")
            }
        }

        @Test func `runs at the same time send each dead letter once`() async throws {
            try await run("letters-together") { cluster in
                try await cluster.succeed("topic", "create letters --partitions 1")
                let headers = ["reason=x", "topic=a", "partition=0"]
                    .map { "--header martlet-dead-letter-\($0)" }.joined(separator: " ")
                let values = (1...50).map { "\($0)\n" }.joined()
                try await cluster.succeed("produce", "letters \(headers)", input: values)
                let tool = try Places.product("martlet-dead-letters")
                let retry = "'\(tool)' retry letters --all --bootstrap \(cluster.bootstrap)"
                let line = "seq 4 | xargs -P 4 -I {} \(retry)"
                let sent = try await runCommand("sh", ["-c", line], in: cluster.directory)
                #expect(sent.isSuccess, "\(sent.report)")
                #expect(try await cluster.succeed("consume", "a -e --from 200") == values)
            }
        }

        @Test func `an interrupted retry frees its topic and doubles nothing`() async throws {
            try await run("letters-interrupted") { cluster in
                try await cluster.succeed("topic", "create letters closed --partitions 1")
                // The run cannot end while this topic takes nothing.
                try await cluster.succeed("topic", "alter closed --config min.insync.replicas=2")
                for topic in ["a", "closed", "a"] {
                    let headers = ["reason=x", "topic=\(topic)", "partition=0"]
                        .map { "--header martlet-dead-letter-\($0)" }.joined(separator: " ")
                    try await cluster.succeed("produce", "letters \(headers)", input: "\(topic)\n")
                }
                let log = "\(cluster.directory)/said"
                let options = ["--timeout", "120", "--bootstrap", cluster.bootstrap]
                let retry = try ChildProcess(
                    Places.product("martlet-dead-letters"),
                    ["retry", "letters", "--all"] + options,
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                defer { retry.end() }
                try await eventually("the first letter is back", within: .seconds(60)) {
                    try await cluster.succeed("consume", "a -e --from 200") == "a\n"
                }
                retry.send(SIGINT)
                try await eventually("it has the signal") { readFile(log).contains("interrupted") }
                try await cluster.succeed("topic", "alter closed --reset min.insync.replicas")
                #expect(try await retry.waitForExit(within: .seconds(60)) == .signal(SIGINT))
                #expect(try await cluster.succeed("consume", "a -e --from 200") == "a\n")
                let next = try await cluster.attempt("dead-letters", "retry letters --all")
                #expect(next.isSuccess && !next.errors.contains("waiting"), "\(next.report)")
                #expect(try await cluster.succeed("consume", "a -e --from 200") == "a\na\n")
                #expect(try await cluster.succeed("consume", "closed -e --from 0") == "closed\n")
            }
        }

        @Test(arguments: [SIGINT, SIGHUP])
        func `a retry puts a signal off while it asks for its lock`(number: Int32) async throws {
            try await run("letters-asking-\(number)") { cluster in
                try await cluster.succeed("topic", "create letters --partitions 1")
                let headers = ["reason=x", "topic=a", "partition=0"]
                    .map { "--header martlet-dead-letter-\($0)" }.joined(separator: " ")
                try await cluster.succeed("produce", "letters \(headers)", input: "a\n")
                let client = ClusterClient(bootstrap: [try #require(Address(cluster.bootstrap))])
                let lock = GroupLock("letters", inGroup: RetriedLetters.group, of: client)
                #expect(try await lock.tryToAcquire())
                let log = "\(cluster.directory)/said"
                let retry = try ChildProcess(
                    Places.product("martlet-dead-letters"),
                    ["retry", "letters", "--all", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                defer { retry.end() }
                try await eventually("it waits", within: .seconds(60)) {
                    readFile(log).contains("waiting")
                }
                retry.send(number)
                #expect(try await retry.waitForExit(within: .seconds(30)) == .signal(number))
                #expect(readFile(log).contains("interrupted"))
                await lock.release()
                await client.close()
            }
        }

        @Test func `only the holder of a lock commits`() async throws {
            try await run("group-lock") { cluster in
                let client = ClusterClient(bootstrap: [try #require(Address(cluster.bootstrap))])
                let locks = ["x", "x", "y"].map { GroupLock($0, inGroup: "g", of: client) }
                let (offset, place) = (GroupOffset(offset: 1, note: ""), PartitionName("a", 0))
                #expect(try await locks[0].tryToAcquire())
                #expect(try await !locks[1].tryToAcquire())
                #expect(try await locks[2].tryToAcquire())
                #expect(try await locks[0].commit(offset, for: place))
                await locks[0].release()
                #expect(try await locks[1].tryToAcquire())
                #expect(try await !locks[0].commit(offset, for: place))
                for lock in locks { await lock.release() }
                await client.close()
            }
        }

        @Test func `a retry keeps others only from the offsets of its own topic`() async throws {
            try await run("lock-of-topic") { cluster in
                let client = ClusterClient(bootstrap: [try #require(Address(cluster.bootstrap))])
                let group = RetriedLetters.group
                let locks = ["other", "a"].map { GroupLock($0, inGroup: group, of: client) }
                let offsets = [PartitionName("a", 0): GroupOffset(offset: 1, note: "")]
                #expect(try await locks[0].tryToAcquire())
                #expect(try await client.commit(offsets, toGroup: group).isEmpty)
                #expect(try await locks[1].tryToAcquire())
                await #expect(throws: KafkaClientError.self) {
                    try await client.commit(offsets, toGroup: group)
                }
                for lock in locks { await lock.release() }
                await client.close()
            }
        }

        @Test func `delayed names the partition whose messages it would drop`() async throws {
            try await run("delayed-place") { cluster in
                let asked = try await cluster.attempt("delayed", "cancel a/0 --all")
                #expect((asked.output + asked.errors).contains("wait in a/0?"), "\(asked.report)")
            }
        }

        @Test func `consume ends when its reader has gone, also on an idle topic`() async throws {
            try await run("consume-head") { cluster in
                let tool = try Places.product("martlet-consume")
                let line = "'\(tool)' a --from -1 --bootstrap \(cluster.bootstrap) | head -1"
                let read = try await runCommand("sh", ["-c", line], in: cluster.directory)
                #expect(read.isSuccess && read.output == "200\n", "\(read.report)")
            }
        }

        @Test func `txn does not wait for a partition that does not exist`() async throws {
            try await run("txn-no-partition") { cluster in
                for command in ["describe", "abort --yes"] {
                    let topic = try await cluster.attempt("txn", "\(command) --partition b/0")
                    #expect(topic.errors.contains("'b' does not exist"), "\(topic.report)")
                    let number = try await cluster.attempt("txn", "\(command) --partition a/1")
                    #expect(number.errors.contains("has no partition 1"), "\(number.report)")
                }
            }
        }

        @Test func `bench sends all its records without acknowledgements`() async throws {
            try await run("bench-no-acks") { cluster in
                for size in [1, 65_536] {
                    let load = "--acks none --records 300 --in-flight 2 --batch-size \(size)"
                    let said = try await cluster.succeed("bench", "\(load) --duration 600 --json")
                    #expect(said.contains("\"records\": 300, \"failed\": 0"), "\(said)")
                    #expect(said.contains("\"records\": 300, \"bytes\""), "all are read: \(said)")
                }
                let idle = try await cluster.attempt("bench", "--acks none --idempotence -d 1")
                #expect(idle.exit == .status(64), "\(idle.report)")
            }
        }

        @Test func `a bench of which nothing arrives ends with 1`() async throws {
            try await run("bench-unanswered") { cluster in
                try await cluster.succeed("topic", "create b --config max.message.bytes=20000")
                let load = "--topic b --acks none --records 1 --timeout 5"
                for mode in ["both", "produce"] {
                    let words = "\(load) --mode \(mode) --record-size 30000"
                    let lost = try await cluster.attempt("bench", words)
                    #expect(lost.exit == .status(1), "\(lost.report)")
                    #expect(lost.errors.contains("no record has arrived"), "\(lost.report)")
                }
                try await cluster.succeed("bench", "\(load) --mode produce")
            }
        }

        @Test func `a bench whose records fail prints its report and ends with 1`() async throws {
            try await run("bench-failed") { cluster in
                try await cluster.succeed("topic", "create b --config max.message.bytes=20000")
                // The full batch is too large, and the rest is not.
                let load = try await cluster.attempt("bench", "--topic b --records 70")
                #expect(load.exit == .status(1) && load.output.contains("FAILED"), "\(load.report)")
            }
        }

        @Test func `bench --clean deletes its topic after a failure, too`() async throws {
            try await run("bench-clean") { cluster in
                let large = "--record-size 10000 --records 200 --batch-size 2000000"
                let load = try await cluster.attempt("bench", "\(large) --clean")
                #expect(load.errors.contains("messageTooLarge"), "\(load.report)")
                try await eventually("the topic is gone") {
                    try await cluster.succeed("topic", "list") == "a\n"
                }
            }
        }

        @Test func `an interrupted bench --clean says that its topic stays`() async throws {
            try await run("bench-interrupted") { cluster in
                let line = """
                    "$1" bench --clean --topic b --rate 10 --duration 600 --bootstrap "$2" &
                    bench=$!
                    until "$1" consume b --exit --bootstrap "$2" 2> /dev/null | grep -qa ''; do
                        sleep 0.1
                    done
                    kill $bench; wait $bench
                    """
                let ended = try await runCommand(
                    "sh",
                    ["-c", line, "sh", try Places.product("martlet"), cluster.bootstrap],
                    in: cluster.directory
                )
                let advice = "martlet topic delete \(cluster.choice) b"
                #expect(ended.errors.contains(advice), "\(ended.report)")
            }
        }

        @Test func `a bench that is killed leaves no file`() async throws {
            let folder = try Places.makeDirectory("bench-disk")
            defer { Places.remove(folder) }
            let tool = try Places.product("martlet-bench")
            let line = """
                mkdir disk; '\(tool)' --disk disk --bootstrap 127.0.0.1:1 &
                writes() { find -L /proc/$!/fd -maxdepth 1 -size +1M | grep -q .; }
                while [ -e /proc/$!/exe ] && ! writes; do :; done
                kill -9 $!; wait $!; [ $? = 137 ] && rmdir disk
                """
            let ended = try await runCommand("sh", ["-c", line], in: folder)
            #expect(access("\(folder)/disk", F_OK) != 0, "\(ended.report)")
        }

        @Test func `a member with --exit gives up a partition without a leader`() async throws {
            var shape = ClusterShape()
            shape.brokers = 3
            try await TestCluster.run("share-no-leader", shape) { cluster in
                try await cluster.succeed("topic", "create a --partitions 6 --replication-factor 1")
                try await cluster.succeed("group", "reset q a --share --to earliest --yes")
                cluster.broker(2).send(SIGKILL)
                // At first the coordinator may be away, too.
                try await eventually("it names a partition", within: .seconds(120)) {
                    let read = try await cluster.attempt("consume", "a --share q -e --timeout 3")
                    return read.exit == .status(1) && read.errors.contains("what is left")
                }
            }
        }

        @Test func `a member that is interrupted before its end has no success`() async throws {
            try await run("share-interrupted") { cluster in
                try await cluster.succeed("group", "reset q a --share --to earliest --yes")
                let log = "\(cluster.directory)/said"
                let member = try ChildProcess(
                    Places.product("martlet-consume"),
                    ["a", "--share", "q", "--count", "201", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                defer { member.end() }
                try await eventually("it prints", within: .seconds(60)) {
                    readFile(log).contains("200\n")
                }
                member.send(SIGTERM)
                #expect(try await member.waitForExit(within: .seconds(60)) == .status(1))
            }
        }

        @Test func `an interrupted restore names the topic that is not whole`() async throws {
            try await run("restore-interrupted") { cluster in
                try await cluster.succeed("backup", "a --to files")
                // With this quota the restore cannot end.
                let quota = "quota --client-id martlet-restore --limit producer_byte_rate=1"
                try await eventually("the cluster takes a quota") {
                    try await cluster.attempt("cluster", quota).isSuccess
                }
                try await eventually("the broker knows it") {
                    try await cluster.succeed("cluster", "quota").contains("martlet-restore")
                }
                let (folder, log) = ("\(cluster.directory)/files", "\(cluster.directory)/said")
                let restore = try ChildProcess(
                    Places.product("martlet-restore"),
                    [folder, "--as", "copy", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: log,
                    errors: log
                )
                try await eventually("the topic is there", within: .seconds(60)) {
                    try await cluster.succeed("topic", "list").contains("copy")
                }
                restore.send(SIGINT)
                #expect(try await restore.waitForExit(within: .seconds(60)) == .signal(SIGINT))
                #expect(readFile(log).contains("interrupted: topic 'copy'"))
            }
        }
    }
}
