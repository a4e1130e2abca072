import NIOCore
import Synchronization

/// The open listeners for Kafka clients; it notices when one of them closes by itself.
///
/// NIO closes a listener without a word when accept fails for another reason than a shortage, or
/// when the kernel takes the socket away.
///
/// - Thread: any.
final class OpenListeners: Sendable {
    private let channels = Mutex<[any Channel]>([])

    /// Remembers a listener; `lost` is called if it closes before ``close()``.
    func add(_ listener: any Channel, lost: @escaping @Sendable () -> Void) {
        channels.withLock { $0.append(listener) }
        listener.closeFuture.whenComplete { [self] _ in
            let isWanted = channels.withLock { !$0.isEmpty }
            if isWanted { lost() }
        }
    }

    /// Closes all of them.
    func close() async {
        let all = channels.withLock { channels in
            defer { channels = [] }
            return channels
        }
        for listener in all { try? await listener.close().get() }
    }
}
