import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("Verbs while the second of three partitions has no leader")
    struct LeaderlessVerbTests {
        @Test func `the other partitions are done, and what is left is named`() async throws {
            var shape = ClusterShape()
            shape.brokers = 3
            try await TestCluster.run("verbs-no-leader", shape) { cluster in
                let lost = 2
                try await fill(cluster, brokers: [1, lost, 3])
                try await cluster.succeed("group", "reset q a --share --to earliest --yes")
                cluster.broker(lost).send(SIGKILL)
                try await eventually("the leader is known to be gone", within: .seconds(60)) {
                    try await cluster.attempt("delayed", "list a/1 --timeout 1")
                        .errors.contains("no leader")
                }
                try await decide(cluster)
                try await trim(cluster)
                try await consume(cluster)
                try await bench(cluster)
                try await compareStatuses(cluster)
                try cluster.broker(lost).start()
                try await cluster.broker(lost).waitUntilReady()
                #expect(try await cluster.succeed("delayed", "commit a x").contains(" 1 message"))
            }
        }

        /// Makes the topic `a`: a partition on each broker, with the half messages x, y and z.
        private func fill(_ cluster: TestCluster, brokers: [Int]) async throws {
            let create = "create a --partitions 3 --replication-factor 1 --if-not-exists"
            try await eventually("the cluster takes delays", within: .seconds(60)) {
                try await cluster.attempt("topic", "\(create) --config martlet.delay.enable=true")
                    .isSuccess
            }
            for (number, broker) in brokers.enumerated() {
                try await cluster.succeed("cluster", "reassign a/\(number) --to \(broker)")
                for name in ["x", "y", "z"] {
                    let half = "a --partition \(number) --header martlet-prepare=\(name)"
                    try await cluster.succeed("produce", half, input: "\(name)\n")
                }
            }
        }

        /// Each command ends one message in the first partition and one in the last.
        private func decide(_ cluster: TestCluster) async throws {
            for command in ["commit a x", "rollback a y", "cancel a --all --yes"] {
                let run = try await cluster.attempt("delayed", "\(command) --timeout 3")
                #expect(!run.isSuccess && run.output.contains(" 2 messages"), "\(run.report)")
                #expect(run.errors.contains("not finished: a-1\n"), "\(run.report)")
            }
        }

        /// The last partition is trimmed, too.
        private func trim(_ cluster: TestCluster) async throws {
            let run = try await cluster.attempt("topic", "trim a --before end --yes --timeout 3")
            #expect(!run.isSuccess && run.output.contains("partition 2 of"), "\(run.report)")
            #expect(run.errors.contains("not finished: a-1\n"), "\(run.report)")
        }

        /// A reader says what it waits for.
        private func consume(_ cluster: TestCluster) async throws {
            let log = "\(cluster.directory)/said"
            let reader = try ChildProcess(
                Places.product("martlet-consume"),
                ["a", "-p", "1", "--from", "0", "--bootstrap", cluster.bootstrap],
                environment: commandEnvironment(),
                output: log,
                errors: log
            )
            defer { reader.end() }
            try await eventually("it names the partition", within: .seconds(60)) {
                readFile(log).contains("a-1 has no leader")
            }
        }

        /// Every verb that needs the partition ends with the same status.
        private func compareStatuses(_ cluster: TestCluster) async throws {
            for (verb, words) in [
                ("produce", "a --partition 1"), ("consume", "a -p 1 --exit"),
                ("topic", "trim a --before end"), ("group", "reset g a --to latest --yes"),
                ("group", "describe q --export"), ("group", "delete q --topic a"),
                ("group", "delete q"),
            ] {
                // At first the group's coordinator may be missing, or a broker may lag behind.
                try await eventually("\(verb) ends with 1", within: .seconds(60)) {
                    let run = try await cluster.attempt(verb, "\(words) --timeout 3", input: "x\n")
                    return run.exit == .status(1) && run.errors.contains("a-1")
                }
            }
        }

        /// The wait for leaders ends after --timeout.
        private func bench(_ cluster: TestCluster) async throws {
            let run = try await cluster.attempt("bench", "--topic a --timeout 3")
            #expect(run.exit == .status(1) && run.errors.contains("after 3 s"), "\(run.report)")
        }
    }
}
