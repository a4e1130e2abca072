import ClusterHarness
import FoundationEssentials
import Glibc
import Testing

extension ClusterTests {
    @Suite("martlet top, and the history and events behind it")
    struct TopTests {
        /// What the tests read of `martlet top --json`.
        private struct Picture: Decodable {
            struct Overview: Decodable {
                struct Judgement: Decodable { let verdict: String }
                let judgement: Judgement
            }
            struct History: Decodable {
                struct Series: Decodable {
                    let name: String
                    let values: [Double?]
                }
                let series: [Series]
            }
            struct Timeline: Decodable {
                struct Event: Decodable {
                    let kind: String
                    let sources: [String]
                    let cause: String?
                }
                let events: [Event]
            }
            let overview: Overview
            let history: History?
            let timeline: Timeline?
        }

        private func run(
            _ verb: String,
            _ arguments: [String],
            _ cluster: TestCluster,
            input: String = ""
        )
            async throws -> String
        {
            let result = try await runCommand(
                Places.product("martlet-\(verb)"),
                arguments + ["--bootstrap", cluster.bootstrap],
                input: input,
                in: cluster.directory
            )
            return result.output + result.errors
        }

        private func until(_ what: String, _ cluster: TestCluster, _ holds: (Picture) -> Bool)
            async throws
        {
            try await eventually(what, within: .seconds(60), every: .milliseconds(250)) {
                let json = try await run("top", ["--json", "--view", "events"], cluster)
                return (try? JSONDecoder().decode(Picture.self, from: Data(json.utf8))).map(holds)
                    ?? false
            }
        }

        @Test func `the first picture is waited for as long as --timeout says`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("top-waits", shape) { cluster in
                let log = "\(cluster.directory)/top.log"
                cluster.broker(1).send(SIGSTOP)
                defer { cluster.broker(1).send(SIGCONT) }
                let top = try cluster.begin("top", ["--once", "--timeout", "300"], log: log)
                try await eventually("the first try has failed", within: .seconds(60)) {
                    readFile(log).contains("trying again")
                }
                cluster.broker(1).send(SIGCONT)
                let ending = try await top.waitForExit(within: .seconds(60))
                #expect(ending == .status(0), "\(readFile(log))")
            }
        }

        @Test func `it shows traffic and lag, and why a broker went`() async throws {
            try await TestCluster.run("top") { cluster in
                try await cluster.create("orders", partitions: 3)
                let lines = String(repeating: "m\n", count: 100)
                _ = try await run("produce", ["orders", "--partition", "0"], cluster, input: lines)
                let commit = """
                    import sys, confluent_kafka as k
                    c = k.Consumer({"bootstrap.servers": sys.argv[1], "group.id": "billing"})
                    c.commit(offsets=[k.TopicPartition("orders", 0, 7)], asynchronous=False)
                    """
                let committed = try await cluster.script("-c", [commit, cluster.bootstrap])
                try #require(committed.isSuccess, "\(committed.report)")
                try await until("the records are in the history", cluster) { picture in
                    let rates = picture.history?.series.first { $0.name == "records_in" }?.values
                    return rates?.contains { $0 ?? 0 > 0 } == true
                }
                let watched = try await cluster.script(
                    script("watch_top.py"),
                    [Places.product("martlet-top"), cluster.bootstrap],
                    within: .seconds(200)
                )
                #expect(watched.isSuccess, "\(watched.report)")

                _ = try await cluster.broker(3).stop()
                try await until("the controller's event", cluster) {
                    $0.timeline?.events.contains { $0.kind == "brokerStopped" } == true
                }
                // Leaders learn of the stop one after the other, so both are asked again.
                try await eventually("the doctor's judgement", within: .seconds(60)) {
                    let doctor = try await run("cluster", ["doctor"], cluster)
                    let json = try await run("top", ["--json", "--view", "events"], cluster)
                    let picture = try? JSONDecoder().decode(Picture.self, from: Data(json.utf8))
                    let verdict = picture?.overview.judgement.verdict ?? ""
                    return verdict.hasPrefix("degraded") && doctor.hasPrefix(verdict + "\n")
                }
                try await cluster.startAll()
                // Only broker 3's file can tell this.
                try await until("the stop is given as the cause", cluster) { picture in
                    let events = picture.timeline?.events ?? []
                    return events.contains { $0.cause?.hasPrefix("broker 3 was stopped") == true }
                        && events.contains {
                            $0.kind == "daemonStopped" && $0.sources == ["broker 3"]
                        }
                        && events.contains { $0.kind == "topicCreated" }
                }
            }
        }
    }
}
