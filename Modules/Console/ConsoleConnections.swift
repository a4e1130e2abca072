import NIOCore
import Synchronization
import TLS

/// The open connections of the HTTP listener.
///
/// - Thread: any.
/// - Invariant: there are never more than `countMax`. A new connection takes the place of the one
///   that was answered longest ago, among those of the address that has the most. So clients that
///   only hold connections open, or send requests byte by byte, cannot keep out others.
final class ConsoleConnections: Sendable {
    private let open: Mutex<ConnectionPlaces>
    private let unsentBytes = Mutex(0)

    init(countMax: Int) { open = Mutex(ConnectionPlaces(countMax: countMax)) }

    /// Takes a new connection in, and closes another one if there are too many.
    ///
    /// - Thread: the connection's event loop.
    func admit(_ channel: any Channel) {
        try? channel.pipeline.syncOperations.addHandler(SocketEnd(), position: .first)
        let address = channel.remoteAddress?.ipAddress ?? ""
        let oldest = open.withLock { $0.add(channel, from: address) }
        if let oldest { SocketEnd.close(oldest) }
        channel.closeFuture.whenComplete { [self] _ in _ = open.withLock { $0.remove(channel) } }
    }

    /// Notes that a connection was answered: it is now the last one to lose its place.
    func answered(_ channel: any Channel) { open.withLock { $0.renew(channel) } }

    /// Counts an answer that is about to be written; false if all would be more than `limit` bytes.
    func holdUnsent(_ bytes: Int, limit: Int) -> Bool {
        unsentBytes.withLock { held in
            guard held + bytes <= limit else { return false }
            held += bytes
            return true
        }
    }

    /// Notes that a socket has taken an answer, or is closed.
    func releaseUnsent(_ bytes: Int) { unsentBytes.withLock { $0 -= bytes } }
}

/// Marks the place in a pipeline between the socket and TLS.
private final class SocketEnd: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    /// Closes a connection without waiting for the client.
    ///
    /// TLS would wait a second for its last word. Silent clients could so use up the listener's
    /// sockets, and all others would wait behind them.
    static func close(_ channel: any Channel) {
        channel.close(promise: nil)
        channel.eventLoop.execute {
            let end = try? channel.pipeline.syncOperations.context(handlerType: SocketEnd.self)
            end?.close(promise: nil)
        }
    }
}
