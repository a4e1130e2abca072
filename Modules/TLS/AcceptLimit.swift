public import NIOCore
import Synchronization

/// Stops listeners from accepting while too many of their sockets are open.
///
/// A limit of connections is not enough: a socket also has a descriptor while it waits for a busy
/// event loop, and while TLS closes it. Further callers wait in the kernel's queue.
///
/// - Thread: any; several listeners may share one.
/// - Invariant: each listener passes the limit by no more than it accepts in one turn.
public final class AcceptLimit: ChannelDuplexHandler, Sendable {
    /// The connections that are accepted.
    public typealias InboundIn = any Channel
    /// Nothing is written to a listener.
    public typealias OutboundIn = Never

    private let socketsMax: Int
    private let sockets = Atomic(0)

    /// Makes a handler for the pipelines of listening channels.
    public init(socketsMax: Int) { self.socketsMax = socketsMax }

    /// Counts a socket until it is closed.
    public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        sockets.add(1, ordering: .relaxed)
        unwrapInboundIn(data).closeFuture.whenComplete { [self] _ in
            _ = sockets.subtract(1, ordering: .relaxed)
        }
        context.fireChannelRead(data)
    }

    /// Lets the listener accept, or looks again a moment later.
    public func read(context: ChannelHandlerContext) {
        guard sockets.load(ordering: .relaxed) >= socketsMax else { return context.read() }
        let channel = context.channel
        context.eventLoop.scheduleTask(in: .milliseconds(2)) { channel.read() }
    }
}
