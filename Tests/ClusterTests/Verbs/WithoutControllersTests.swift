import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("Verbs through a broker that hears no controllers")
    struct WithoutControllersTests {
        @Test func `nothing is deleted without a question, and lists warn`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("verbs-unled", shape) { cluster in
                try await cluster.succeed("topic", "create t --partitions 1")
                let absent = try await cluster.succeed("topic", "delete absent --if-exists")
                #expect(absent == "topic 'absent' does not exist\n")
                cluster.controllers[0].send(SIGKILL)
                // The broker may not have noticed yet. An order that was sent would time out, and
                // that has another status.
                let early = try await cluster.attempt("topic", "delete absent --if-exists")
                #expect(early.exit == .status(1), "\(early.report)")
                #expect(early.errors.contains("nothing was deleted"), "\(early.report)")
                try await eventually("the list warns", within: .seconds(60)) {
                    try await cluster.attempt("topic", "list").errors.contains("may be old")
                }
                let late = try await cluster.attempt("topic", "delete absent")
                #expect(late.errors.contains("nothing was deleted"), "\(late.report)")
                // The broker may lack a user, or one of the user's passwords.
                let user = try await cluster.attempt("user", "delete absent --timeout 5")
                #expect(user.exit == .status(1), "\(user.report)")
                #expect(user.errors.contains("knows its last change"), "\(user.report)")
            }
        }

        @Test func `a deletion waits as --timeout says, and spares a new topic`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("delete-waits", shape) { cluster in
                try await cluster.succeed("topic", "create a b --partitions 1")
                cluster.controllers[0].send(SIGKILL)
                let (logA, logB) = ("\(cluster.directory)/a.log", "\(cluster.directory)/b.log")
                let words = ["--yes", "--timeout", "300"]
                let first = try cluster.begin("topic", ["delete", "a"] + words, log: logA)
                let second = try cluster.begin("topic", ["delete", "b"] + words, log: logB)
                for log in [logA, logB] {
                    try await eventually("the verb waits", within: .seconds(60)) {
                        readFile(log).contains("waiting for the controllers")
                    }
                }
                second.send(SIGSTOP)
                try await cluster.startAll()
                let deleted = try await first.waitForExit(within: .seconds(60))
                #expect(deleted == .status(0), "\(readFile(logA))")
                try await cluster.succeed("topic", "delete b --yes --if-exists")
                try await cluster.succeed("topic", "create b --partitions 1")
                second.send(SIGCONT)
                let spared = try await second.waitForExit(within: .seconds(60))
                #expect(spared == .status(1))
                #expect(readFile(logB).contains("created anew"), "\(readFile(logB))")
                #expect(try await cluster.succeed("topic", "list") == "b\n")
            }
        }
    }
}
