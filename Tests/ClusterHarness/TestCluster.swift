import FoundationEssentials
import Glibc

/// What a test's cluster looks like.
package struct ClusterShape: Sendable {
    /// 1, 3 or 5.
    package var controllers = 1
    /// How many brokers.
    package var brokers = 3
    /// The first broker's number; the others follow it.
    package var firstBroker = 1
    /// Lines for each controller's settings file that differ from the tests' usual ones.
    package var controllerSettings: [String: String] = [:]
    /// Lines for each broker's settings file that differ from the tests' usual ones.
    ///
    /// `%N` in a value stands for the broker's number.
    package var brokerSettings: [String: String] = [:]
    /// How many data directories each broker has.
    package var brokerDirectories = 1
    /// How many of the brokers, the last ones, join only with the next `startAll`.
    package var brokersLater = 0
    /// Whether everybody needs a certificate or a password, and rights.
    package var isSecure = false
    /// A file with the keys (JWKS) that sign the tokens of a secure cluster's users; nil: none has
    /// one.
    package var tokenKeys: String?

    /// One controller and three brokers.
    package init() {}
}

/// A cluster of real daemons on the loopback interface, in a directory of its own.
package final class TestCluster {
    /// Holds the data, settings and logs of every daemon.
    package let directory: String
    /// In the order of their numbers.
    package private(set) var controllers: [ServerProcess]
    /// In the order of their numbers.
    package let brokers: [ServerProcess]
    /// The brokers' client listeners, as Kafka clients want them; in a secure cluster those that
    /// ask for certificates.
    package let bootstrap: String
    /// Those that ask for a name and a password; empty unless the cluster is secure.
    package let loginBootstrap: String
    /// Nil unless the cluster is secure.
    package let certificates: ClusterCertificates?
    /// What stands in every broker's settings.
    private let common: String

    private init(_ name: String, _ shape: ClusterShape) throws {
        directory = try Places.makeDirectory(name)
        let home = directory
        let certificates = shape.isSecure ? try ClusterCertificates(in: home) : nil
        self.certificates = certificates
        let endpoints = try (1...shape.controllers).map { "\($0)@127.0.0.1:\(try Ports.free())" }
        controllers = try (1...shape.controllers).map {
            try Self.controller($0, endpoints, in: home, shape.controllerSettings, certificates)
        }
        let common = "\(Self.list(endpoints))\n\(Self.lines(shape))"
        var clients: [String] = []
        var logins: [String] = []
        brokers = try (0..<shape.brokers).map { index in
            let number = shape.firstBroker + index
            let client = try Ports.free()
            clients.append("127.0.0.1:\(client)")
            var secure = ""
            if let certificates {
                let login = try Ports.free()
                logins.append("127.0.0.1:\(login)")
                try certificates.writeDaemon("broker", number)
                let clients = certificates.brokerSettings(
                    number,
                    login: login,
                    mutual: client,
                    shape.tokenKeys
                )
                secure = "\n\(certificates.peerSettings("broker", number))\n\(clients)"
            }
            return try Self.broker(
                number,
                clientPort: client,
                in: home,
                directories: shape.brokerDirectories,
                isPlain: certificates == nil,
                common + secure
            )
        }
        bootstrap = clients.joined(separator: ",")
        loginBootstrap = logins.joined(separator: ",")
        self.common = common
    }

    private static func broker(
        _ number: Int,
        clientPort: Int,
        in home: String,
        directories: Int = 1,
        isPlain: Bool = true,
        _ common: String
    ) throws -> ServerProcess {
        let peer = try Ports.free()
        let http = try Ports.free()
        // Real brokers have several shards, but "auto" gives only one on a small test machine.
        let shards = [1, 3, 2][number % 3]
        let server = try ServerProcess(
            program: "brokerd",
            number: number,
            in: home,
            httpPort: http,
            directories: directories
        ) { paths in
            """
            broker_id: \(number)
            \(paths.count == 1 ? "data_directory: " + paths[0] : "data_directories: \(paths)")
            listeners:
              client: \(isPlain ? "127.0.0.1:\(clientPort)" : "off")
              peer: 127.0.0.1:\(peer)
              http: 127.0.0.1:\(http)
            \(common.replacing("%N", with: "\(number)").replacing("%S", with: "\(shards)"))

            """
        }
        server.clientPort = UInt16(clientPort)
        server.peerPort = UInt16(peer)
        return server
    }

    /// Makes another daemon with a broker's number, and ports and an empty directory of its own.
    package func makeImpostor(of number: Int) throws -> ServerProcess {
        let home = "\(directory)/other"
        _ = mkdir(home, 0o755)
        return try Self.broker(number, clientPort: try Ports.free(), in: home, common)
    }

    private static func list(_ endpoints: [String]) -> String {
        "controllers: [\(endpoints.map { "\"\($0)\"" }.joined(separator: ", "))]"
    }

    /// One of the controllers that are listed, each as `ID@HOST:PORT`.
    private static func controller(
        _ number: Int,
        _ endpoints: [String],
        in home: String,
        _ settings: [String: String] = [:],
        _ certificates: ClusterCertificates? = nil
    ) throws -> ServerProcess {
        guard let own = endpoints.first(where: { $0.hasPrefix("\(number)@") }) else {
            throw HarnessError("no controller \(number) among \(endpoints)")
        }
        let http = try Ports.free()
        // A stop waits for no others: tests end whole clusters.
        let usual = ["wal_file_bytes": "1048576", "wal_files": "2", "stop_wait_ms": "0"]
        let more = usual.merging(settings) { _, own in own }.sorted { $0.key < $1.key }
        try certificates?.writeDaemon("controller", number)
        let secure = certificates?.peerSettings("controller", number) ?? ""
        let server = try ServerProcess(
            program: "controllerd",
            number: number,
            in: home,
            httpPort: http
        ) { paths in
            """
            controller_id: \(number)
            data_directory: \(paths[0])
            listeners:
              peer: \(own.drop { $0 != "@" }.dropFirst())
              http: 127.0.0.1:\(http)
            \(list(endpoints))
            \(more.map { "\($0.key): \($0.value)" }.joined(separator: "\n"))
            \(secure)

            """
        }
        server.endpoint = own
        server.peerPort = own.split(separator: ":").last.flatMap { UInt16($0) } ?? 0
        return server
    }

    /// Makes further controllers, whose settings name all; those of the others stay as they are.
    package func makeControllers(_ numbers: [Int]) throws -> [ServerProcess] {
        let own = try numbers.map { "\($0)@127.0.0.1:\(try Ports.free())" }
        let listed = controllers.map(\.endpoint) + own
        let made = try numbers.map {
            try Self.controller($0, listed, in: directory, [:], certificates)
        }
        controllers += made
        return made
    }

    private static func lines(_ shape: ClusterShape) -> String {
        var settings = [
            "auto_create_topics": "false",
            "group_initial_rebalance_delay_ms": "0",
            "offsets_topic_partitions": "4",
            "offsets_topic_replication_factor": "\(min(3, shape.brokers))",
            "transaction_topic_partitions": "4",
            "transaction_topic_replication_factor": "\(min(3, shape.brokers))",
            "default_replication_factor": "\(min(3, shape.brokers))",
            "wal_file_bytes": "4194304",
            "wal_files": "4",
            // Tests end whole clusters, one daemon after the other.
            "stop_wait_ms": "0",
            "shards": Places.setting("MARTLET_SHARDS") ?? "%S",
        ]
        settings.merge(shape.brokerSettings) { _, own in own }
        return settings.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
            .joined(separator: "\n")
    }

    /// Starts a cluster, waits until it is ready, runs `body`, and ends every process.
    ///
    /// The directory is deleted, unless something was thrown: then the error names it.
    package static func run<Result>(
        _ name: String,
        _ shape: ClusterShape = ClusterShape(),
        _ body: (TestCluster) async throws -> Result
    ) async throws -> Result {
        let cluster = try TestCluster(name, shape)
        defer { cluster.killAll() }
        do {
            try await cluster.startAll(but: shape.brokersLater)
            let result = try await body(cluster)
            cluster.killAll()
            Places.remove(cluster.directory)
            return result
        } catch {
            throw HarnessError("\(error)\n(data and logs: \(cluster.directory))")
        }
    }

    /// Every daemon.
    package var servers: [ServerProcess] { controllers + brokers }

    /// A broker by its number.
    package func broker(_ number: Int) -> ServerProcess { brokers[number - brokers[0].number] }

    /// Starts whatever does not run, and waits until all are ready and know each other.
    ///
    /// - Parameter later: how many of the brokers, the last ones, are left out.
    package func startAll(but later: Int = 0) async throws {
        let count = brokers.count - later
        let stopped = (controllers + brokers.prefix(count)).filter { !$0.isRunning }
        for server in stopped { try server.start() }
        for server in stopped { try await server.waitUntilReady() }
        try await eventually("the cluster knows \(count) brokers") {
            try await metadata().brokers.count == count
        }
    }

    /// Ends every process at the same time, as a power cut would.
    package func killAll() {
        for server in servers { server.send(SIGSTOP) }
        for server in servers { server.send(SIGKILL) }
    }

    // MARK: What clients see

    /// The answer of `kcat -L -J`.
    package struct Metadata: Decodable, Sendable {
        /// A broker.
        package struct Broker: Decodable, Sendable {
            /// Its number.
            package let id: Int
        }
        /// A partition.
        package struct Partition: Decodable, Sendable {
            /// Its number in the topic.
            package let partition: Int
            /// The leader's number, or -1.
            package let leader: Int
            /// The brokers that hold it.
            package let replicas: [Broker]
            /// Those among them that are up to date.
            package let isrs: [Broker]

            fileprivate var isInSync: Bool { leader >= 0 && isrs.count == replicas.count }
        }
        /// A topic.
        package struct Topic: Decodable, Sendable {
            /// Its name.
            package let topic: String
            /// Its partitions.
            package let partitions: [Partition]
        }
        /// The brokers that are up.
        package let brokers: [Broker]
        /// The topics that were asked for.
        package let topics: [Topic]
    }

    /// Asks the cluster for its metadata, of one topic or of all.
    ///
    /// - Parameter broker: the one to ask; by default kcat chooses one, and asks no other if that
    ///   one takes the connection and cannot answer.
    package func metadata(
        _ topic: String? = nil,
        from broker: ServerProcess? = nil
    ) async throws -> Metadata {
        let addresses = broker.map { "127.0.0.1:\($0.clientPort)" } ?? bootstrap
        var arguments = ["-b", addresses, "-L", "-J", "-m", "5"]
        if let certificates { arguments += ["-F", "\(certificates.folder)/admin.properties"] }
        if let topic { arguments += ["-t", topic] }
        let answer = try await runCommand("kcat", arguments, in: "/tmp")
        guard answer.isSuccess else { return Metadata(brokers: [], topics: []) }
        return try JSONDecoder().decode(Metadata.self, from: Data(answer.output.utf8))
    }

    /// The partitions of a topic, once each has a leader and all replicas are up to date.
    ///
    /// The leaders are asked, too: other brokers presume a replica in sync until they are told.
    package func partitionsInSync(_ topic: String) async throws -> [Metadata.Partition] {
        try await eventually("all replicas of \(topic) are up to date", every: .milliseconds(100)) {
            let found = try await partitions(topic, from: nil)
            guard !found.isEmpty, found.allSatisfy(\.isInSync) else { return nil }
            for (leader, led) in Dictionary(grouping: found, by: \.leader) {
                let confirmed = try await partitions(topic, from: broker(leader))
                    .filter { $0.leader == leader && $0.isInSync }
                guard Set(confirmed.map(\.partition)).isSuperset(of: led.map(\.partition))
                else { return nil }
            }
            return found
        }
    }

    private func partitions(
        _ topic: String,
        from broker: ServerProcess?
    ) async throws -> [Metadata.Partition] {
        try await metadata(topic, from: broker).topics.first { $0.topic == topic }?.partitions ?? []
    }

    /// Runs one of the Python scripts that lie beside a test's source.
    package func script(
        _ path: String,
        _ arguments: [String],
        within patience: Duration = .seconds(90)
    ) async throws -> CommandResult {
        try await runCommand(Places.python, [path] + arguments, in: "/tmp", within: patience)
    }
}
