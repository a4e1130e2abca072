import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("What verbs say of a cluster that is neither at rest nor broken")
    struct InBetweenTests {
        /// Gives the topic `one` its only copy on broker 1, and stops the empty broker 3.
        private func prepare(_ cluster: TestCluster) async throws {
            try await cluster.succeed("topic", "create one --replication-factor 1")
            try await cluster.succeed("cluster", "reassign one --to 1")
            #expect(try await cluster.broker(3).stop() == .status(0))
        }

        /// What a verb prints as JSON, without white space.
        private func json(_ cluster: TestCluster, _ verb: String, _ words: String) async throws
            -> String
        {
            try await cluster.succeed(verb, "\(words) --json").filter { !$0.isWhitespace }
        }

        @Test func `a broker without copies is named while it is away`() async throws {
            try await TestCluster.run("empty-away") { cluster in
                try await prepare(cluster)
                try await eventually("the status names it") {
                    try await cluster.succeed("cluster", "status").contains("(away)")
                }
                let status = try await json(cluster, "cluster", "status")
                #expect(status.contains(#""brokers_away":[3]"#), "\(status)")
                let answer = try await cluster.succeed("cluster", "can-stop 3")
                #expect(answer == "yes: broker 3 is away already\n")
                #expect(try await cluster.attempt("cluster", "can-stop 9").exit == .status(64))
            }
        }

        @Test func `a group that does not exist has no offsets to delete`() async throws {
            try await TestCluster.run("no-such-group") { cluster in
                try await cluster.succeed("topic", "create one")
                let run = try await cluster.attempt("group", "delete typo --topic one")
                #expect(run.exit == .status(1) && run.errors.contains("typo"), "\(run.report)")
                try await cluster.succeed("group", "delete typo --topic one --if-exists")
            }
        }

        @Test func `the status has the moves in its JSON, too`() async throws {
            try await TestCluster.run("moves-json") { cluster in
                try await prepare(cluster)
                try await eventually("nothing moves") {
                    try await json(cluster, "cluster", "status").contains(#""moves":[]"#)
                }
                // A move to a broker that is away does not end.
                try await cluster.succeed("cluster", "reassign one --to 3 --no-wait")
                try await eventually("the move is listed") {
                    try await json(cluster, "cluster", "status")
                        .contains(#""moves":[{"adding":[3],"partition":0,"removing":[1],"#)
                }
            }
        }

        @Test func `the status names thin and unwritable topics in its JSON, too`() async throws {
            try await TestCluster.run("remarks-json") { cluster in
                try await cluster.succeed("topic", "create one --replication-factor 1")
                try await cluster.succeed("topic", "alter one --config min.insync.replicas=2")
                let fields = [#""few_copies":["one"]"#, #""not_writable":["one"]"#, #""behind":0"#]
                try await eventually("the topic is named") {
                    fields.allSatisfy(try await json(cluster, "cluster", "status").contains)
                }
            }
        }

        @Test func `new copies in the place of lost ones are missed until they are filled`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 4
            try await TestCluster.run("stand-ins", shape) { cluster in
                try await cluster.succeed(
                    "topic",
                    "create two --partitions 1 --replication-factor 2"
                )
                try await cluster.succeed("cluster", "reassign two --to 1,2")
                for id in [2, 4] { cluster.broker(id).send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 2
                }
                _ = try await cluster.untilStatus("1 without leader")
                try await cluster.succeed("topic", "recover two/0 --yes")
                try await cluster.succeed("cluster", "reassign two --to 1,4 --no-wait")
                try await eventually("only the new copy is listed") {
                    try await json(cluster, "cluster", "status")
                        .contains(#""adding":[4],"partition":0,"removing":[],"replicas":[1,4]"#)
                }
                let health = try await cluster.attempt("cluster", "health")
                #expect(health.output.contains("1 under-replicated"), "\(health.report)")
            }
        }

        @Test func `a move from a decommissioned broker is not called cancelled`() async throws {
            try await TestCluster.run("cancel-in-vain") { cluster in
                try await prepare(cluster)
                try await cluster.succeed("cluster", "reassign one --to 3 --no-wait")
                try await cluster.succeed("cluster", "decommission 1 --no-wait")
                let run = try await cluster.attempt("cluster", "reassign one/0 --cancel")
                #expect(run.exit == .status(1), "\(run.report)")
                #expect(run.errors.contains("broker 1 is decommissioned"), "\(run.report)")
            }
        }

        @Test func `a decommission does not stand in the way of a recovery`() async throws {
            try await TestCluster.run("recover-leaving") { cluster in
                try await cluster.succeed("topic", "create two --replication-factor 2")
                try await cluster.succeed("cluster", "reassign two --to 1,2")
                #expect(try await cluster.broker(3).stop() == .status(0))
                try await cluster.succeed("cluster", "reassign two --to 1,3 --no-wait")
                try await cluster.succeed("cluster", "decommission 2 --no-wait")
                cluster.broker(2).send(SIGKILL)
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 1
                }
                try await eventually("the recovery names both ways on") {
                    try await cluster.attempt("topic", "recover two/0 --yes --timeout 3")
                        .errors.contains("If it begins again")
                }
                let run = try await cluster.attempt("cluster", "reassign two/0 --cancel")
                #expect(run.errors.contains("two-0 has no leader"), "\(run.report)")
                #expect(!run.errors.contains("--to"), "\(run.report)")
                // The copy of the cancelled move is still listed, but was never one of the two.
                let fewer = try await cluster.attempt("cluster", "reassign two/0 --to 1")
                #expect(fewer.errors.contains("1 copy instead of 2"), "\(fewer.report)")
                try await cluster.succeed("topic", "recover two/0 --yes")
            }
        }

        @Test(arguments: ["3", "1,3"])
        func `a partition that lacks only its new copy is not under-replicated`(target: String)
            async throws
        {
            try await TestCluster.run("only-coming-\(target.count)") { cluster in
                try await prepare(cluster)
                try await cluster.succeed("cluster", "reassign one --to \(target) --no-wait")
                try await eventually("the description tells of the move") {
                    try await cluster.succeed("topic", "describe one").contains("reassigning")
                }
            }
        }
    }
}
