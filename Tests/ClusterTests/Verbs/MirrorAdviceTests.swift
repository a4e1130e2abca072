import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("Which cluster the advice of a mirror names")
    struct MirrorAdviceTests {
        @Test func `commands about what is not copied name the source`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            let oneBroker = shape
            try await TestCluster.run("advice-from", oneBroker) { old in
                try await TestCluster.run("advice-to", oneBroker) { new in
                    let from = "--from \(old.bootstrap)"
                    let named = "--bootstrap '\(old.bootstrap)'"
                    try await old.controllers[0].untilLogged("uses feature level ")
                    try await old.succeed("topic", "create a --config martlet.delay.enable=true")
                    try await old.succeed("produce", "a --header martlet-delay=1h", input: "x\n")
                    let run = try await new.attempt("mirror", "--exit \(from)")
                    #expect(run.errors.contains("delayed list \(named) a)"), "\(run.report)")
                    let none = try await new.attempt("mirror", "--exit --except a \(from)")
                    #expect(none.errors.contains("topic list \(named) shows"), "\(none.report)")
                }
            }
        }
    }
}
