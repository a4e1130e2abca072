public import NIOCore
import Synchronization

/// Open listeners; it notices when one of them closes by itself.
///
/// NIO closes a listener without a word when accept fails for another reason than a shortage, or
/// when the kernel takes the socket away.
///
/// - Thread: any.
public final class OpenListeners: Sendable {
    private let channels = Mutex<[any Channel]>([])

    /// Makes one that has no listener yet.
    public init() {}

    /// Remembers a listener; `lost` is called if it closes before ``close()``.
    public func add(_ listener: any Channel, lost: @escaping @Sendable () -> Void) {
        channels.withLock { $0.append(listener) }
        listener.closeFuture.whenComplete { [self] _ in
            let isWanted = channels.withLock { !$0.isEmpty }
            if isWanted { lost() }
        }
    }

    /// Closes all of them.
    public func close() async {
        let all = channels.withLock { channels in
            defer { channels = [] }
            return channels
        }
        for listener in all { try? await listener.close().get() }
    }
}
