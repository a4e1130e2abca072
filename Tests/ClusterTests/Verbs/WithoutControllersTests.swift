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
    }
}
