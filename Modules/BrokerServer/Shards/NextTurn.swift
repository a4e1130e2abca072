import InterBroker
import NIOCore
import NIOPosix

/// Does work after the event loop has looked at its sockets again.
///
/// Long work is cut into steps so that heartbeats and other clients get through. A timer between
/// two steps does not make sure of that: NIO looks at its sockets only when no task is due, and a
/// short timer is due again when the other tasks have ended. So this sends itself a byte through a
/// pair of sockets, and does the work when the loop has read that byte.
///
/// - Thread: one event loop.
final class NextTurn: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// The wait while there is no pair of sockets, as on the event loops of simulations.
    private static let pauseWithoutSockets = TimeAmount.microseconds(100)

    let eventLoop: any EventLoop
    private var waiting: [() -> Void] = []
    /// Reads what is written to it.
    private var channel: (any Channel)?
    private let byte = ByteBuffer(integer: UInt8(0))

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Makes the pair of sockets, if the event loop can have any.
    func open() {
        guard let bootstrap = NIOPipeBootstrap(validatingGroup: eventLoop), let pair = SocketPair()
        else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        _ = bootstrap.channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(bound.value)
            }
        }
        .takingOwnershipOfDescriptors(input: pair.first, output: pair.second)
    }

    /// Closes the sockets; work that waits, or comes later, is still done.
    func close() { channel?.close(promise: nil) }

    /// Does some work in the next turn of the loop.
    func run(_ work: @escaping () -> Void) {
        waiting.append(work)
        guard waiting.count == 1 else { return }
        guard let channel else {
            let bound = NIOLoopBound(self, eventLoop: eventLoop)
            eventLoop.scheduleTask(in: Self.pauseWithoutSockets) { bound.value.runWaiting() }
            return
        }
        channel.writeAndFlush(byte, promise: nil)
    }

    /// Does some work in the first turn that begins after a time.
    func run(after time: NIODeadline, _ work: @escaping () -> Void) {
        guard time > eventLoop.now else { return run(work) }
        let bound = NIOLoopBound({ self.run(work) }, eventLoop: eventLoop)
        eventLoop.scheduleTask(deadline: time) { bound.value() }
    }

    func channelActive(context: ChannelHandlerContext) { channel = context.channel }

    func channelInactive(context: ChannelHandlerContext) {
        channel = nil
        runAfterSockets()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { runAfterSockets() }

    /// Lets the other sockets that are ready in this turn go first.
    private func runAfterSockets() {
        guard !waiting.isEmpty else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.runWaiting() }
    }

    private func runWaiting() {
        let all = waiting
        waiting = []
        for work in all { work() }
    }
}
