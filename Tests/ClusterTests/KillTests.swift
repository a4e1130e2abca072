import ClusterHarness
import Glibc
import Testing

/// How often a leader is killed; `MARTLET_CYCLES` changes it.
private let cycles = Places.count("MARTLET_CYCLES", default: 20)
/// How often the whole cluster is killed; `MARTLET_POWER_CUTS` changes it.
private let powerCuts = Places.count("MARTLET_POWER_CUTS", default: 5)
/// Writes must be acknowledged again this soon after a leader was killed.
private let resumeMillisecondsMax: Int64 = 3_000

extension ClusterTests {
    @Suite("kill -9 under load")
    struct KillTests {
        @Test func `leaders are killed and no acknowledged message is lost, doubled or moved`()
            async throws
        {
            try await TestCluster.run("leaders") { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                var pauses: [Int64] = []
                for cycle in 0..<cycles {
                    let partitions = try await cluster.partitionsInSync("orders")
                    let victim = cluster.broker(partitions[cycle % 3].leader)
                    let time = monotonicMilliseconds()
                    victim.send(SIGKILL)
                    let pause = try await load.untilWritten(after: time)
                    pauses.append(pause)
                    try #require(
                        pause <= resumeMillisecondsMax,
                        "cycle \(cycle): writes resumed after \(pause) ms; so far \(pauses)"
                    )
                    try victim.start()
                    try await victim.waitUntilReady()
                }
                _ = try await cluster.partitionsInSync("orders")
                let verdict = try await load.endAndCheck()
                try await cluster.requireEqualReplicas(of: "orders", partitions: 3)
                print("writes resumed after \(pauses.sorted()) ms; \(verdict)", terminator: "")
            }
        }

        @Test func `the whole cluster is killed at once and loses nothing`() async throws {
            try await TestCluster.run("power") { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                for _ in 0..<powerCuts {
                    let before = load.acknowledged
                    try await eventually("load") { load.acknowledged > before + 200 }
                    cluster.killAll()
                    let time = monotonicMilliseconds()
                    try await cluster.startAll()
                    _ = try await load.untilWritten(after: time, within: .seconds(60))
                }
                _ = try await cluster.partitionsInSync("orders")
                let verdict = try await load.endAndCheck()
                try await cluster.requireEqualReplicas(of: "orders", partitions: 3)
                print(verdict, terminator: "")
            }
        }

        @Test func `a leader that stands still is replaced, and its late answers do no harm`()
            async throws
        {
            try await TestCluster.run("stopped") { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                for cycle in 0..<2 {
                    let partitions = try await cluster.partitionsInSync("orders")
                    let victim = cluster.broker(partitions[cycle].leader)
                    victim.send(SIGSTOP)
                    try await eventually("another leader", within: .seconds(30)) {
                        let now = try await cluster.metadata("orders").topics.first?.partitions
                        let leader = now?.first { $0.partition == cycle }?.leader
                        return leader != nil && leader != victim.number && leader != -1
                    }
                    victim.send(SIGCONT)
                    _ = try await load.untilWritten(after: monotonicMilliseconds())
                }
                print(try await load.endAndCheck(), terminator: "")
            }
        }

        @Test func `brokers that start while no controller lives serve what they have`()
            async throws
        {
            try await TestCluster.run("orphans") { cluster in
                try await cluster.create("orders", partitions: 3)
                // A producer gets its id from the controllers, so this one has it before.
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 1)
                // What is known is on disk; not every broker need know it yet.
                for broker in cluster.brokers {
                    try await eventually("broker \(broker.number) keeps what it knows") {
                        let kept = readFile("\(broker.dataDirectory)/metadata.journal")
                        let peers = kept.split(separator: "\"peer_address\":\"").dropFirst()
                        return kept.contains("\"orders\"")
                            && Set(peers.map { $0.prefix { $0 != "\"" } }).count == 3
                    }
                }
                cluster.killAll()
                let time = monotonicMilliseconds()
                for broker in cluster.brokers { try broker.start() }
                for broker in cluster.brokers { try await broker.waitUntilReady() }
                _ = try await load.untilWritten(after: time)
                for controller in cluster.controllers { try controller.start() }
                let before = load.acknowledged
                try await eventually("load") { load.acknowledged > before + 200 }
                print(try await load.endAndCheck(), terminator: "")
            }
        }

        @Test func `without controllers, brokers without a copy learn of new leaders`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 4
            try await TestCluster.run("polled", shape) { cluster in
                // Each broker leads some, and each partition has no copy on one broker.
                try await cluster.create("orders", partitions: 8)
                _ = try await cluster.partitionsInSync("orders")
                func untilNamed(by servers: [Int], _ leaders: Set<Int>) async throws {
                    for server in servers.map(cluster.broker) {
                        try await eventually("\(leaders) lead", every: .milliseconds(200)) {
                            let topics = try await cluster.metadata("orders", from: server).topics
                            let named = topics.flatMap(\.partitions).map { Int($0.leader) }
                            return Set(named) == leaders
                        }
                    }
                }
                try await untilNamed(by: [1, 2, 3], [1, 2, 3, 4])
                for server in cluster.controllers + [cluster.broker(4)] { server.send(SIGKILL) }
                try await untilNamed(by: [1, 2, 3], [1, 2, 3])
            }
        }

        @Test func `a broker without metadata lets the others lead`() async throws {
            try await TestCluster.run("unaware") { cluster in
                try await cluster.create("orders", partitions: 6)
                _ = try await cluster.partitionsInSync("orders")
                let (first, second) = (cluster.broker(1), cluster.broker(2))
                for server in [first] + cluster.controllers { _ = try await server.stop() }
                try #require(unlink("\(first.dataDirectory)/metadata.journal") == 0)
                try first.start()
                try await first.waitUntilReady()
                // A broker that stops hands over to the one that leads fewest.
                _ = try await second.stop()
                try second.start()
                try await second.waitUntilReady()
                try await eventually("brokers 2 and 3 lead", every: .milliseconds(200)) {
                    let topics = try await cluster.metadata("orders", from: second).topics
                    return topics.flatMap(\.partitions).count(where: { $0.leader > 1 }) == 6
                }
                try await first.untilHealth("503", "has no metadata")
            }
        }

        @Test func `daemons that are asked to stop do so with status 0 and lose nothing`()
            async throws
        {
            try await TestCluster.run("stop") { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 1)
                for server in cluster.servers.reversed() {
                    #expect(try await server.stop() == .status(0), "\(server.logTail)")
                    let time = monotonicMilliseconds()
                    try server.start()
                    try await server.waitUntilReady()
                    _ = try await load.untilWritten(after: time)
                }
                print(try await load.endAndCheck(), terminator: "")
            }
        }
    }
}

extension TestCluster {
    /// Ends the brokers and compares what each of them has stored.
    func requireEqualReplicas(of topic: String, partitions: Int) async throws {
        for broker in brokers {
            #expect(try await broker.stop() == .status(0), "\(broker.logTail)")
        }
        let result = try await runCommand(
            Places.product("martlet-log"),
            ["verify"] + brokers.flatMap(\.dataDirectories),
            in: directory
        )
        try #require(result.isSuccess, "\(result.report)")
    }
}
