import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("Sockets that outlive a daemon")
    struct SocketTests {
        @Test func `a client that connects while the broker is dead is answered by the next one`()
            async throws
        {
            try await Self.withStoppedBroker("kept") { cluster, broker in
                try broker.start()
                let kept = try await Self.keptSocket(of: broker)
                defer { close(kept) }
                broker.send(SIGKILL)
                // What systemd would keep is here: the connection waits in its queue.
                let port = try #require(UInt16(cluster.bootstrap.split(separator: ":")[1]))
                let client = try RawConnection(port: port)
                try client.sendApiVersions(correlation: 7)
                try broker.start(passing: ("clients", kept))
                let notify = try await broker.waitUntilReady()
                #expect(notify.kept.isEmpty, "what is kept already is not stored again")
                #expect(try client.answeredCorrelation() == 7)
                try await eventually("the cluster answers") {
                    try await cluster.metadata().brokers.count == 1
                }
            }
        }

        @Test func `the port of a killed broker is closed, also if no test has waited for it`()
            async throws
        {
            try await Self.withStoppedBroker("unread") { cluster, broker in
                try broker.start()
                try await eventually("it answers") {
                    try await cluster.metadata().brokers.count == 1
                }
                broker.send(SIGKILL)
                #expect((try? RawConnection(port: broker.clientPort)) == nil)
            }
        }

        @Test func `a passed socket that listens elsewhere is not taken, and forgotten`()
            async throws
        {
            try await Self.withStoppedBroker("other") { cluster, broker in
                let other = try RawConnection.listener(port: UInt16(try Ports.free()))
                defer { close(other) }
                try broker.start(passing: ("clients", other))
                let notify = try await broker.waitUntilReady()
                #expect(notify.kept.map(\.name) == ["clients"])
                #expect(notify.forgotten == ["clients"])
                try await eventually("the cluster answers") {
                    try await cluster.metadata().brokers.count == 1
                }
            }
        }

        @Test func `the right sockets are taken although others before them were closed`()
            async throws
        {
            try await Self.withStoppedBroker("several") { _, broker in
                let ports = try (0..<4).map { _ in UInt16(try Ports.free()) }
                let sockets = try ports.map { try RawConnection.listener(port: $0) }
                defer { for socket in sockets { close(socket) } }
                try broker.addSetting(Self.listeners(ports[2], ports[3]))
                try broker.start(
                    passing: ("clients-gone", sockets[0]),
                    ("clients-first", sockets[1]),
                    ("clients-first", sockets[2]),
                    ("clients-second", sockets[3])
                )
                let notify = try await broker.waitUntilReady()
                #expect(notify.forgotten == ["clients-gone", "clients-first"])
                #expect(notify.kept.map(\.name) == ["clients-first", "clients"])
            }
        }

        @Test func `a listener gets the port that was kept for a later one`() async throws {
            try await Self.withStoppedBroker("moved") { _, broker in
                let ports = try (0..<2).map { _ in UInt16(try Ports.free()) }
                try broker.addSetting(Self.listeners(ports[0], ports[1]))
                do {
                    let kept = try RawConnection.listener(port: ports[0])
                    // As systemd does when it is told to forget the socket.
                    defer { close(kept) }
                    try broker.start(passing: ("clients-second", kept))
                }
                let notify = try await broker.waitUntilReady()
                #expect(notify.forgotten == ["clients-second"])
                #expect(notify.kept.map(\.name) == ["clients", "clients-first", "clients-second"])
            }
        }

        @Test func `a reload says when it began, and is answered also when it is refused`()
            async throws
        {
            try await Self.withStoppedBroker("reload") { _, broker in
                try broker.start()
                let notify = try await broker.waitUntilReady()
                let since = monotonicMilliseconds()
                try broker.addSetting("nonsense: 1")
                broker.send(SIGHUP)
                try await eventually("READY with the reason") {
                    notify.receive()
                    return notify.messages.last { $0.hasPrefix("READY=1") }?
                        .contains("unknown key \"nonsense\"") ?? false
                }
                let begin = try #require(
                    notify.messages.first { $0.hasPrefix("RELOADING=1\nMONOTONIC_USEC=") }
                )
                let time = try #require(begin.split(separator: "=").last.flatMap { Int64($0) })
                #expect(time / 1_000 >= since && time / 1_000 <= monotonicMilliseconds())
            }
        }

        @Test func `a journal of warnings shows which settings wait for a restart`() async throws {
            try await Self.withStoppedBroker("reload-warns") { _, broker in
                try broker.start()
                try await broker.waitUntilReady()
                try broker.addSetting("log_level: warning\ndefault_partitions: 7")
                broker.send(SIGHUP)
                try await eventually("the journal names the key") {
                    broker.logTail.contains("a restart is needed for default_partitions")
                }
            }
        }

        @Test func `a reload warns when the list of allowed peers is gone`() async throws {
            try await Self.withStoppedBroker("reload-opens") { _, broker in
                let list = "peer_allow_list: [127.0.0.0/8]"
                try broker.addSetting(list)
                try broker.start()
                try await broker.waitUntilReady()
                try broker.changeSetting(list, to: "")
                broker.send(SIGHUP)
                try await eventually("the journal warns") {
                    broker.logTail.contains("peers may connect from every address")
                }
            }
        }

        /// A cluster whose only broker has been stopped, so that the body starts it as it likes.
        private static func withStoppedBroker(
            _ name: String,
            _ body: (TestCluster, ServerProcess) async throws -> Void
        ) async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run(name, shape) { cluster in
                let broker = cluster.broker(1)
                _ = try await broker.stop()
                try await body(cluster, broker)
            }
        }

        /// The setting for two more listeners.
        private static func listeners(_ first: UInt16, _ second: UInt16) -> String {
            """
            client_listeners:
              first:
                address: 127.0.0.1:\(first)
              second:
                address: 127.0.0.1:\(second)
            """
        }

        /// What the broker has given to its service manager, as a descriptor of our own.
        private static func keptSocket(of broker: ServerProcess) async throws -> Int32 {
            let notify = try await broker.waitUntilReady()
            try #require(notify.kept.map(\.name) == ["clients"])
            return dup(notify.kept[0].descriptor)
        }
    }
}
