import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("What daemons and verbs say of the cluster's state")
    struct HealthTests {
        @Test func `health, metrics and verbs agree while brokers and the controller go`()
            async throws
        {
            try await TestCluster.run("health") { cluster in
                try await cluster.create("orders", partitions: 3)
                let survivor = cluster.broker(1)
                try await cluster.untilStatus("healthy: 1 topic, 3 partitions, 0 under-replicated")
                try await survivor.untilHealth("200", #""partitions_under_replicated":0"#)

                cluster.broker(3).send(SIGKILL)
                try await cluster.untilStatus("degraded: 1 topic, 3 partitions, 3 under-replicated")
                #expect(try await cluster.canStop(2).exit == .status(1))

                cluster.broker(2).send(SIGKILL)
                let status = try await cluster.untilStatus(
                    "down: 1 topic, 3 partitions, 3 under-replicated, 3 without leader"
                )
                #expect(status.contains("no leader         orders: partitions 0-2"))
                let port = cluster.broker(2).clientPort
                try await eventually("the cluster misses broker 2") {
                    let answer = try await cluster.attempt("cluster", "status")
                    return answer.output.contains(":\(port) (away)")
                }
                try await survivor.untilHealth("503", #""partitions_without_leader":3"#)
                #expect(try await survivor.metric("martlet_partitions_without_leader") == 3)
                #expect(try await survivor.metric("martlet_partitions_under_replicated") == 3)
                let answer = try await cluster.canStop(1, asking: 1)
                #expect(answer.exit == .status(1))
                #expect(answer.output.contains("no: 3 partitions of broker 1 have no leader now"))
                let controller = cluster.controllers[0]
                try await controller.untilHealth("200", "3 under-replicated, 3 without a leader")

                try await cluster.startAll()
                try await cluster.untilStatus("healthy: 1 topic")
                controller.send(SIGKILL)
                try await survivor.untilHealth("200", "; no controller answers here")
                try await cluster.untilStatus("0 without leader; no controller leads")

                // Nobody tells the others of the dead one: only the leaders know.
                cluster.broker(3).send(SIGKILL)
                try await eventually("every partition is said to lack broker 3's copy") {
                    let answer = try await runCommand(
                        Places.product("martlet-topic"),
                        ["describe", "orders", "--bootstrap", cluster.bootstrap],
                        in: cluster.directory
                    )
                    return answer.output.split(separator: "under-replicated").count == 4
                }
            }
        }

        @Test func `a refused reload is named until the file is corrected`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("refused-reload", shape) { cluster in
                for daemon in [cluster.broker(1), cluster.controllers[0]] {
                    func reload(isRefused: Bool) async throws {
                        daemon.send(SIGHUP)
                        try await eventually("the doctor and the metric agree") {
                            let doctor = try await cluster.attempt("cluster", "doctor").output
                            let name = #"martlet_troubles{kind="refused_settings"}"#
                            let value = try await daemon.metric(name)
                            return doctor.contains("refused at the last reload") == isRefused
                                && value == (isRefused ? 1 : 0)
                        }
                        try await eventually("can-stop agrees") {
                            let options = daemon === cluster.broker(1) ? [] : ["--controller"]
                            let answer = try await cluster.canStop(1, options)
                            return isRefused
                                ? answer.output.contains("would not start again") : answer.isSuccess
                        }
                    }
                    try daemon.addSetting("nonsense: 1")
                    try await reload(isRefused: true)
                    try daemon.changeSetting("nonsense: 1", to: "")
                    try await reload(isRefused: false)
                    // Only a start would need this certificate.
                    let lacking = "http_tls: true\ntls: {certificate: /missing.crt}"
                    try daemon.addSetting(lacking)
                    try await reload(isRefused: true)
                    try daemon.changeSetting(lacking, to: "")
                    try await reload(isRefused: false)
                }
            }
        }

        @Test func `a topic that wants more copies than there are is named`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("strict", shape) { cluster in
                let created = try await runCommand(
                    Places.product("martlet-topic"),
                    [
                        "create", "strict", "--partitions", "1", "--config",
                        "min.insync.replicas=2", "--bootstrap", cluster.bootstrap,
                    ],
                    in: cluster.directory
                )
                #expect(created.isSuccess, "\(created.report)")
                let reason = "with acks=all: min.insync.replicas is 2, and there is 1 copy"
                #expect(created.errors.contains("'strict' is not writable \(reason)"))
                let status = try await cluster.untilStatus(
                    "degraded: 1 topic, 1 partition, 0 under"
                )
                #expect(status.contains("not writable      strict (\(reason))"), "\(status)")
                try await cluster.broker(1).untilHealth("200", "not writable with acks=all")
            }
        }
    }
}

extension TestCluster {
    /// Waits until `martlet cluster status` says this, and returns all that it says.
    @discardableResult
    func untilStatus(_ text: String) async throws -> String {
        try await eventually("martlet cluster status says '\(text)'") {
            let answer = try await runCommand(
                Places.product("martlet-cluster"),
                ["status", "--check", "--bootstrap", bootstrap],
                // What it prints is kept where a full disk of the brokers does not matter.
                in: "/tmp"
            )
            guard answer.output.contains(text) else { return nil }
            #expect(answer.exit == .status(text.hasPrefix("healthy") ? 0 : 1))
            return answer.output
        }
    }
}
