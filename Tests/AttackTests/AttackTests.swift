import ClusterHarness
import InterBrokerProtocol
import Model
import NIOCore
import TestBuild
import Testing

/// Bytes from outside never end a daemon, never fill its memory, and never shut others out.
@Suite(
    "Daemons that are sent malformed frames",
    .serialized,
    .enabled(if: Places.isSlowWanted, "needs MARTLET_SLOW=1")
)
struct AttackTests {
    /// All frames depend on it and on their numbers.
    static let seed = UInt64(Places.count("MARTLET_SEED", default: 1))

    /// The numbers of the frames for each port.
    static let frames: Range<Int> = {
        if let one = Places.setting("MARTLET_FRAME").flatMap({ Int($0) }) { return one..<one + 1 }
        let count = TestSize.pick(quick: 5_000, usual: 20_000, all: 1_000_000)
        return 0..<Places.count("MARTLET_FRAMES", default: count)
    }()

    @Test func `to the port of Kafka clients`() async throws {
        try await Self.attack("brokerd's Kafka port", brokers: 1) { cluster, _ in
            (cluster.broker(1), \.clientPort, try KafkaFrames(seed: Self.seed, topic: "victim"))
        }
    }

    @Test func `to the port of a broker's peers`() async throws {
        // In the second one's name streams are opened; no partition of these has two replicas.
        try await Self.attack("brokerd's peer port", brokers: 2) { cluster, id in
            let source = try PeerFrames(
                seed: Self.seed,
                receiver: (.broker, 1),
                cluster: id,
                streamSender: 2,
                member: 2
            )
            return (cluster.broker(1), \.peerPort, source)
        }
    }

    @Test func `to the port of a controller's peers`() async throws {
        try await Self.attack("controllerd's peer port", brokers: 1) { cluster, id in
            let source = try PeerFrames(
                seed: Self.seed,
                receiver: (.controller, 1),
                cluster: id,
                streamSender: 2,
                member: 1
            )
            return (cluster.controllers[0], \.peerPort, source)
        }
    }

    @Test func `to the HTTP port`() async throws {
        try await Self.attack("brokerd's HTTP port", brokers: 1) { cluster, _ in
            (cluster.broker(1), \.consolePort, HTTPFrames(seed: Self.seed, topic: "victim"))
        }
    }

    private typealias Target = (
        server: ServerProcess, port: KeyPath<ServerProcess, UInt16>, source: any FrameSource
    )

    private static func attack(
        _ name: String,
        brokers: Int,
        _ target: (TestCluster, ClusterID) throws -> Target
    ) async throws {
        var shape = ClusterShape()
        shape.brokers = brokers
        shape.brokerSettings["default_replication_factor"] = "1"
        shape.brokerSettings["offsets_topic_replication_factor"] = "1"
        // It is full soon, and what grows afterwards is none of it.
        shape.brokerSettings["tail_cache_bytes"] = "1MiB"
        // Some of the frames are right enough to create topics.
        shape.controllerSettings["partitions_per_broker_max"] = "100"
        try await TestCluster.run("attack", shape) { cluster in
            // One partition for each broker.
            for topic in ["victim", "innocent"] {
                let created = try await runCommand(
                    Places.product("martlet-topic"),
                    ["create", topic, "--partitions", "\(brokers)"]
                        + ["--bootstrap", cluster.bootstrap],
                    in: cluster.directory
                )
                try #require(created.isSuccess, "\(created.report)")
            }
            let partition = try #require(
                try await cluster.partitionsInSync("innocent").first { $0.leader == 1 }
            )
            let broker = cluster.broker(1)
            let (server, port, source) = try target(cluster, try clusterID(cluster))
            let attack = Attack(
                name: name,
                server: server,
                port: server[keyPath: port],
                source: source
            )
            let innocents = [
                InnocentClient.writer(
                    to: "innocent",
                    Int32(partition.partition),
                    port: broker.clientPort
                ),
                try InnocentClient.peer(of: 1, port: server.peerPort),
            ]
            print(try await attack.run(frames, beside: innocents))
            for server in cluster.servers {
                #expect(server.isRunning, "\(server.program)\(server.number): \(server.logTail)")
            }
        }
    }

    /// The cluster's id, as a controller tells whoever looks for one.
    private static func clusterID(_ cluster: TestCluster) throws -> ClusterID {
        let connection = try RawConnection(port: cluster.controllers[0].peerPort)
        let answer = try connection.exchange(PeerFrames.discovery(of: 1))
        let found = try InterBrokerJSON.decode(
            Answer<ControllerDiscoverResponse>.self,
            from: ByteBuffer(bytes: answer)
        )
        guard case .success(let response) = found, let id = response.clusterID else {
            throw HarnessError("no cluster id in \(String(decoding: answer, as: UTF8.self))")
        }
        return id
    }
}

extension ServerProcess {
    fileprivate var consolePort: UInt16 { UInt16(httpPort ?? 0) }
}
