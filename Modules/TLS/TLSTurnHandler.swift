import NIOCore

/// Holds back what a client sends until it is its turn: its handshake, and many short records.
final class TLSTurnHandler: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let queue: TLSHandshakeQueue
    private var context: ChannelHandlerContext?
    private var held: [NIOAny] = []
    private var isWaiting = false
    private var wantsRead = false
    private var records = RecordCounter()
    /// Whether the handshake is done.
    var isOver = false
    /// How many turns it has had.
    private(set) var turnCount = 0
    /// When the connection was made, by the clock of its event loop.
    private(set) var start = NIODeadline.distantPast

    init(_ queue: TLSHandshakeQueue) { self.queue = queue }

    var isOpen: Bool { context != nil }

    /// From where the client calls, without its port; it is kept, since a closed socket has none.
    private(set) lazy var address = context?.channel.remoteAddress?.callerAddress ?? ""

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        start = context.eventLoop.now
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelInactive(context: ChannelHandlerContext) {
        finish(context)
        self.context = nil
        held = []
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        finish(context)
        context.fireErrorCaught(error)
    }

    /// Hands on the last records without a turn: a client may send and close at once.
    ///
    /// The time for that is limited, or a client could avoid all turns by closing its connections.
    private func finish(_ context: ChannelHandlerContext) {
        guard isOver, !held.isEmpty else { return }
        var rest = held[...]
        held = []
        while queue.times[address] < DecryptionTimes.closedMax, let data = rest.popFirst() {
            queue.times.measure(for: address) { context.fireChannelRead(data) }
        }
        context.fireChannelReadComplete()
        if !rest.isEmpty { context.fireErrorCaught(TLSRecordsDropped()) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let count = queue.recordsMax == nil ? 0 : records.count(in: unwrapInboundIn(data))
        // Nothing may overtake what is held.
        guard isOver, held.isEmpty else { return held.append(data) }
        guard let recordsMax = queue.recordsMax, count > recordsMax / 8 else {
            return context.fireChannelRead(data)
        }
        guard count <= recordsMax, queue.times[address] < DecryptionTimes.openMax else {
            return held.append(data)
        }
        queue.times.measure(for: address) { context.fireChannelRead(data) }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        guard !held.isEmpty else {
            context.fireChannelReadComplete()
            return leave(context)
        }
        guard !isWaiting else { return }
        isWaiting = true
        queue.wait(self)
    }

    /// What the client sends meanwhile waits in its socket.
    func read(context: ChannelHandlerContext) {
        if isWaiting { wantsRead = true } else { context.read() }
    }

    /// Hands on what was held back.
    func goOn() {
        guard let context else { return }
        isWaiting = false
        turnCount += 1
        let bytes = held
        held = []
        for data in bytes { context.fireChannelRead(data) }
        context.fireChannelReadComplete()
        // Before this handler goes: afterwards nobody would hear of it.
        if wantsRead {
            wantsRead = false
            context.read()
        }
        leave(context)
    }

    /// Leaves the pipeline after the handshake, unless records have to be counted.
    private func leave(_ context: ChannelHandlerContext) {
        guard isOver, queue.recordsMax == nil, self.context != nil else { return }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }
}

/// A client has closed its connection, and the last bytes that it has sent are not decrypted.
public struct TLSRecordsDropped: Error, CustomStringConvertible {
    /// The reason, for the log.
    public var description: String { "its address sends too many short TLS records" }
}
