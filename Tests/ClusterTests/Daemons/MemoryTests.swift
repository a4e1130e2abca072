import ClusterHarness
import FoundationEssentials
import Testing

extension ClusterTests {
    /// What hostile clients can make a broker hold, and how an innocent one fares meanwhile.
    @Suite("Memory of clients")
    struct MemoryTests {
        /// What is judged of `hold_memory.py`'s report.
        ///
        /// The waiting times in it are printed only: they depend on what else the machine does.
        private struct Report: Decodable {
            struct Times: Decodable {
                /// How often a record was written and read back.
                let count: Int
            }
            let alone: Times
            let attacked: Times
            let residentBefore: Int
            let residentPeak: Int
        }

        private static let budget = 256 << 20
        /// Room for memory that is free again, but that the heap of each thread keeps.
        ///
        /// How much that is depends on the order of events: the process grows by 185 to 275 MiB.
        /// With a budget that is twice as large, it grows by more than 350 MiB.
        private static let keptBytesMax = budget / 4
        /// Connections that are open and ask nothing; each may cost this much.
        private static let idleCount = Places.count("MARTLET_IDLE_CLIENTS", default: 1_000)
        private static let idleBytesMax = 16 << 10

        @Test func `idle, half and deaf clients stay within the budget, and others are served`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 1
            shape.brokerSettings["client_memory_bytes"] = "\(Self.budget)"
            try await TestCluster.run("memory", shape) { cluster in
                let broker = cluster.broker(1)
                let created = try await cluster.script(
                    script("create_topic.py"),
                    [cluster.bootstrap, "held", "1", "1"]
                )
                try #require(created.isSuccess, "\(created.report)")
                let seconds = Places.count("MARTLET_ATTACK_SECONDS", default: 5)
                let ran = try await cluster.script(
                    script("hold_memory.py"),
                    [
                        cluster.bootstrap, "held", "\(try #require(broker.pid))",
                        "\(Self.idleCount)", "\(seconds)",
                    ],
                    within: .seconds(90 + 3 * seconds)
                )
                try #require(ran.isSuccess, "\(ran.report)")
                print("clients: \(ran.output)", terminator: "")
                let report = try JSONDecoder().decode(Report.self, from: Data(ran.output.utf8))
                let growth = report.residentPeak - report.residentBefore
                let idleBytes = Self.idleCount * Self.idleBytesMax
                #expect(growth <= Self.budget + Self.keptBytesMax + idleBytes, "\(ran.output)")
                #expect(broker.isRunning)
                #expect(report.alone.count > 0 && report.attacked.count > 0, "\(ran.output)")
            }
        }
    }
}
