import InterBrokerProtocol
import Model
import NIOCore
import Security
import Synchronization
import Testing

@testable import InterBroker

/// Connections that stay open between calls.
@Suite(.timeLimit(.minutes(1))) struct PooledCallTests {
    /// From where requests have come: one address for each connection.
    private final class Callers: Sendable {
        private let seen = Mutex<[String]>([])
        var count: Int { Set(seen.withLock { $0 }).count }

        /// A row that refuses stops of group 1.
        var table: [RequestConfig] {
            [
                RequestConfig(
                    .stopPartitionRaftGroup,
                    .interBroker,
                    ClosureHandler<StopPartitionRaftGroupRequest> { request, context in
                        self.seen.withLock { $0.append(context.peer) }
                        if request.raftGroupID == 1 { return .failure(Refusal("not this one")) }
                        return .success(.init(message: "not running"))
                    }
                )
            ]
        }
    }

    private func communicator(
        _ peers: Peers,
        _ connections: KeptConnections
    ) -> PooledBrokerCommunicator {
        PooledBrokerCommunicator(
            caller: Peers.controller,
            options: peers.call,
            connections: connections
        )
    }

    @Test func `the kernel sends a request again only for a limited time`() async throws {
        try await Peers.with { peers in
            let connections = KeptConnections()
            _ = try await communicator(peers, connections).send(Peers.stop(7), to: peers.target)
            try await eventually("it waits") { connections.count == 1 }
            let key = KeptConnections.Key(target: peers.target, role: .broker)
            let used = try #require(await connections.take(key, until: .now() + .seconds(60)))
            defer { used.close() }
            let userTimeout = NIOBSDSocket.Option(rawValue: 18)
            let milliseconds = try await used.channel.getOption(.tcpOption(userTimeout)).get()
            #expect(milliseconds >= 3_000)
        }
    }

    @Test func `calls one after the other share a connection, and calls at once do not`()
        async throws
    {
        let callers = Callers()
        try await Peers.with(callers.table) { peers in
            let connections = KeptConnections()
            let communicator = communicator(peers, connections)
            for _ in 0..<5 {
                _ = try await communicator.send(Peers.stop(1001), to: peers.target)
                try await eventually("it waits") { connections.count == 1 }
            }
            #expect(callers.count == 1)
            let first = try #require(
                await connections.take(
                    KeptConnections.Key(target: peers.target, role: .broker),
                    until: .now() + .seconds(10)
                )
            )
            _ = try await communicator.send(Peers.stop(1001), to: peers.target)
            #expect(callers.count == 2)
            try await eventually("the second one waits") { connections.count == 1 }
            first.close()
            connections.close()
            #expect(connections.count == 0)
        }
    }

    @Test func `a connection that was closed or refused is never used again`() async throws {
        let callers = Callers()
        let others = try IPAllowList(texts: ["10.0.0.0/8"])
        try await Peers.with(callers.table) { peers in
            let connections = KeptConnections()
            let communicator = communicator(peers, connections)
            _ = try await communicator.send(Peers.stop(1001), to: peers.target)
            try await eventually("it waits") { connections.count == 1 }
            peers.listener.use(others)
            try await eventually("the listener closes it") {
                peers.listener.connectionCount == 0 && connections.count == 0
            }
            peers.listener.use(IPAllowList.everyone)
            _ = try await communicator.send(Peers.stop(1001), to: peers.target)
            #expect(callers.count == 2)
            try await eventually("the second one waits") { connections.count == 1 }
            connections.close()
            await #expect(throws: InterBrokerError.refused(Refusal("not this one"))) {
                try await communicator.send(Peers.stop(1), to: peers.target)
            }
            #expect(connections.count == 0)
        }
    }

    @Test func `an old connection is not kept, so that new certificates come to count`()
        async throws
    {
        try await Peers.with { peers in
            let connections = KeptConnections()
            let key = KeptConnections.Key(target: peers.target, role: .broker)
            let connection = try await connectToSpecificBroker(peers.address.description)
            connections.keep(connection, key, now: .now() + KeptConnections.ageMax)
            try await eventually("it is closed") { !connection.channel.isActive }
            #expect(connections.count == 0)
        }
    }
}
