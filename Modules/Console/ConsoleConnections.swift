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
    func admit(_ channel: any Channel) {
        let address = channel.remoteAddress?.ipAddress ?? ""
        open.withLock { $0.add(channel, from: address) }?.close(promise: nil)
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
