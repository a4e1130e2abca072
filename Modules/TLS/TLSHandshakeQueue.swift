public import NIOCore
import Synchronization

/// Lets handshakes take no more than half of an event loop's time, one after the other.
///
/// A handshake costs as much as hundreds of requests. When thousands of clients come back at once,
/// whoever shares the loop would hear nothing for a second: Raft, above all, whose elections begin
/// then. Who has sent nothing yet waits for nothing here, and so keeps nobody up. The addresses
/// that clients call from take turns: one with thousands of connections keeps up only itself.
///
/// - Thread: the event loop.
public final class TLSHandshakeQueue {
    private let eventLoop: any EventLoop
    private let catchUpMax: TimeAmount
    private let now: () -> NIODeadline
    private var waiting: [String: [TLSTurnHandler]] = [:]
    /// The addresses with waiting handshakes; the first one is next.
    private var turns: [String] = []
    /// The loop is left to others until then.
    private var restEnd = NIODeadline.uptimeNanoseconds(0)
    private var isScheduled = false

    /// Makes an empty queue.
    ///
    /// - Parameters:
    ///   - catchUpMax: for how long handshakes may go on in a row after the loop was busy for as
    ///     long. With zero one goes on in each turn of the loop, however long its turns are.
    ///   - now: the time, by which the cost of a handshake is measured.
    public init(
        eventLoop: any EventLoop,
        catchUpMax: TimeAmount = .zero,
        now: @escaping () -> NIODeadline = { NIODeadline.now() }
    ) {
        self.eventLoop = eventLoop
        self.catchUpMax = catchUpMax
        self.now = now
    }

    /// How many handshakes wait for their turn.
    public private(set) var count = 0

    /// Lets a connection go on with its handshake, at once if nobody else is to come first.
    func wait(_ connection: TLSTurnHandler) {
        guard turns.isEmpty, now() >= restEnd else {
            let address = connection.address
            if waiting[address] == nil { turns.append(address) }
            waiting[address, default: []].append(connection)
            count += 1
            return schedule()
        }
        work(for: connection)
    }

    private func work(for connection: TLSTurnHandler) {
        let start = now()
        connection.goOn()
        let end = now()
        // If it took longer than this, the process has stood still.
        restEnd = end + min(end - start, .milliseconds(100))
    }

    private func schedule() {
        guard !isScheduled, !turns.isEmpty else { return }
        isScheduled = true
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        // The loop looks at its sockets only when no task is due, so the pause is never zero.
        let time = now()
        let pause = max(restEnd - time, .microseconds(10))
        eventLoop.scheduleTask(in: pause) { bound.value.next(due: time + pause) }
    }

    private func next(due: NIODeadline) {
        isScheduled = false
        let start = now()
        let end = start + min(start - due, catchUpMax)
        while let address = turns.first {
            turns.removeFirst()
            guard let connection = takeFirst(of: address) else { continue }
            work(for: connection)
            if now() >= end { break }
        }
        schedule()
    }

    /// The next connection of an address; those who have gone meanwhile take no time.
    private func takeFirst(of address: String) -> TLSTurnHandler? {
        guard var own = waiting.removeValue(forKey: address) else { return nil }
        let place = own.firstIndex(where: \.isOpen)
        let first = place.map { own[$0] }
        let leaving = place.map { $0 + 1 } ?? own.count
        own.removeFirst(leaving)
        count -= leaving
        if !own.isEmpty {
            waiting[address] = own
            turns.append(address)
        }
        return first
    }
}

/// The queues of a listener whose connections are spread over several event loops.
///
/// - Thread: any.
public final class TLSHandshakeQueues: Sendable {
    private let queues = Mutex<[ObjectIdentifier: NIOLoopBound<TLSHandshakeQueue>]>([:])
    private let catchUpMax: TimeAmount

    /// Has no queue yet.
    ///
    /// - Parameter catchUpMax: as for each ``TLSHandshakeQueue``.
    public init(catchUpMax: TimeAmount = .zero) { self.catchUpMax = catchUpMax }

    /// The queue of an event loop; the first call makes it.
    ///
    /// - Thread: that event loop.
    public func queue(on eventLoop: any EventLoop) -> TLSHandshakeQueue {
        queues.withLock { queues in
            let key = ObjectIdentifier(eventLoop)
            if let queue = queues[key] { return queue }
            let new = TLSHandshakeQueue(eventLoop: eventLoop, catchUpMax: catchUpMax)
            let queue = NIOLoopBound(new, eventLoop: eventLoop)
            queues[key] = queue
            return queue
        }.value
    }
}

/// Holds back what a client sends for its handshake until it is its turn.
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
    /// The handshake is done: this handler has nothing more to do.
    var isOver = false

    init(_ queue: TLSHandshakeQueue) { self.queue = queue }

    var isOpen: Bool { context != nil }

    /// From where the client calls, without its port.
    var address: String { context?.channel.remoteAddress?.ipAddress ?? "" }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelInactive(context: ChannelHandlerContext) {
        self.context = nil
        held = []
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // A handshake may end between two turns, and nothing may overtake what is held then.
        if isOver, held.isEmpty { context.fireChannelRead(data) } else { held.append(data) }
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

    /// Goes once the handshake is done, so that nothing has to pass through here any more.
    private func leave(_ context: ChannelHandlerContext) {
        guard isOver, self.context != nil else { return }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }
}
