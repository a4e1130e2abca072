import Glibc
public import NIOCore

/// Lets a listener rest for 100 ms when accept has failed, as it does without a free descriptor.
///
/// The connection stays in the kernel's queue, so NIO would try again without a pause. Its
/// `AcceptBackoffHandler` does not help: that delays the next read, and the failed one never ends.
///
/// - Thread: the listener's event loop.
public final class AcceptPause: ChannelInboundHandler, Sendable {
    /// The connections that are accepted.
    public typealias InboundIn = any Channel

    /// Makes a handler for the pipeline of a listening channel.
    public init() {}

    /// Begins a pause.
    public func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let channel = context.channel
        let shortages = [EMFILE, ENFILE, ENOBUFS, ENOMEM]
        // A connection that is refused comes here, too, and must not keep others waiting.
        if let failure = error as? IOError, shortages.contains(failure.errnoCode) {
            _ = channel.setOption(ChannelOptions.autoRead, value: false)
            context.eventLoop.scheduleTask(in: .milliseconds(100)) {
                _ = channel.setOption(ChannelOptions.autoRead, value: true)
            }
        }
        context.fireErrorCaught(error)
    }
}
