import InterBroker
import Logging
public import Model
public import NIOCore
import NIOPosix
import TLS

/// The listener for Kafka clients: accepts, counts and sets up their connections.
public enum KafkaListener {
    /// Binds to an address and serves clients until the returned channel is closed.
    ///
    /// The connections are spread over the broker's event loops; each of them stays where it is.
    ///
    /// - Parameters:
    ///   - loops: the event loops of the broker; nil if there is one.
    ///   - listener: what the connections are to know of it.
    /// - Thread: the broker's first event loop, which accepts all connections.
    public static func bind(
        _ address: Address,
        broker: Broker,
        on loops: (any EventLoopGroup)? = nil,
        as listener: ClientListener = .usual
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = bootstrap(broker, loops, listener)
        return listening(bootstrap.bind(host: address.host, port: address.port), broker)
    }

    /// Serves clients on a socket that was passed in, bound and listening; else like `bind`.
    public static func adopt(
        _ socket: NIOBSDSocket.Handle,
        broker: Broker,
        on loops: (any EventLoopGroup)? = nil,
        as listener: ClientListener = .usual
    ) -> EventLoopFuture<any Channel> {
        let channel = bootstrap(broker, loops, listener).withBoundSocket(socket).map { channel in
            ListeningSocket.restoreBacklog(of: socket)
            return channel
        }
        return listening(channel, broker)
    }

    private static func listening(
        _ channel: EventLoopFuture<any Channel>,
        _ broker: Broker
    ) -> EventLoopFuture<any Channel> {
        let logger = broker.logger
        return channel.map { channel in
            let bound = channel.localAddress
            let address = bound?.ipAddress.map { Address(host: $0, port: bound?.port ?? 0) }
            BrokerLogLines.serving(address?.description ?? "a passed socket", logger)
            return channel
        }
    }

    private static func bootstrap(
        _ broker: Broker,
        _ loops: (any EventLoopGroup)?,
        _ listener: ClientListener
    ) -> ServerBootstrap {
        let only = NIOLoopBound(broker, eventLoop: broker.eventLoop)
        let brokers = broker.others.areNone ? [only] : broker.others.brokers
        let limits = broker.shard.shared.limits
        return ServerBootstrap(group: broker.eventLoop, childGroup: loops ?? broker.eventLoop)
            .serverChannelOption(.backlog, value: 1024)
            // So many connections are accepted in a turn of the loop. With NIO's four, a full queue
            // takes 256 turns: where turns are long, clients give up before that and queue again.
            .serverChannelOption(.maxMessagesPerRead, value: limits.acceptsPerTurn)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            // Connections inherit these. A quiet one is probed each minute, so that no firewall
            // forgets it. It ends a minute later if its client has vanished.
            .serverChannelOption(.socketOption(.so_keepalive), value: 1)
            .serverChannelOption(.tcpOption(TCPOption.keepIdle), value: 60)
            .serverChannelOption(.tcpOption(TCPOption.keepInterval), value: 10)
            .serverChannelOption(.tcpOption(TCPOption.keepCount), value: 6)
            .serverChannelInitializer { $0.pipeline.addHandlers(AcceptPause(), limits.sockets) }
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            // The kernel would take some MiB for each client that reads nothing, which count as
            // this process's in the end. What is on its way is not limited.
            .childChannelOption(.tcpOption(TCPOption.unsentBytesMax), value: 256 << 10)
            // NIO keeps as many receive buffers for each connection as it may read at a time. With
            // one it keeps the first, which `ReceiveBuffers` does not let grow large.
            .childChannelOption(.maxMessagesPerRead, value: 1)
            // Writable says whether all answers are gone: `KafkaConnection` counts the others.
            .childChannelOption(
                .writeBufferWaterMark,
                value: ChannelOptions.Types.WriteBufferWaterMark(low: 4 << 10, high: 4 << 10)
            )
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let own = brokers.first { $0.eventLoop === channel.eventLoop }
                    // Clients are served only where the broker is.
                    guard let broker = own?.value else { throw ChannelError.operationUnsupported }
                    let connection = try broker.clients.accept(channel, for: broker, at: listener)
                    let buffers = ReceiveBuffers(for: connection)
                    try channel.syncOptions?.setOption(.recvAllocator, value: buffers)
                }
            }
    }
}

extension Channel {
    /// The number of the connection's socket; 0 where there is none, as in tests.
    var descriptor: Int {
        get throws {
            let descriptor = try pipeline.syncOperations.withUnsafeTransportIfAvailable(
                of: NIOBSDSocket.Handle.self
            ) { Int($0) }
            return descriptor ?? 0
        }
    }
}
