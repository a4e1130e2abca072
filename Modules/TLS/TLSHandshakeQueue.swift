public import NIOCore
import Synchronization

/// Lets handshakes take no more than half of an event loop's time, one after the other.
///
/// A handshake costs as much as hundreds of requests. When thousands of clients come back at once,
/// whoever shares the loop would hear nothing for a second: Raft, above all, whose elections begin
/// then. Who has sent nothing yet waits for nothing here, and so keeps nobody up. The addresses
/// that clients call from take turns: one with thousands of connections keeps up only itself.
/// Very many short records cost as much as a handshake, and can be made to wait here, too.
///
/// A handshake needs several turns, and fails if it is not done in time. So those that have begun
/// go before new ones, and new ones that have little time left go last. Otherwise a large crowd
/// would use all turns for handshakes that fail, and come back for ever.
///
/// - Thread: the event loop.
public final class TLSHandshakeQueue {
    /// After its first turn, so many turns of a handshake go before new handshakes.
    ///
    /// The queue also gives at most so many such turns in a row, so that new handshakes never stop.
    static let earlyTurnsMax = 4
    /// A connection that is so old at its first turn is late: it has used half of its time.
    static let lateAge = TimeAmount.seconds(5)

    let recordsMax: Int?
    let times: DecryptionTimes
    private let eventLoop: any EventLoop
    private let catchUpMax: TimeAmount
    private let now: () -> NIODeadline
    /// Handshakes that have begun.
    private var early = TurnsByAddress()
    private var earlyTurnsInRow = 0
    private var usual = TurnsByAddress()
    private var late: [TLSTurnHandler] = []
    /// The loop is left to others until then.
    private var restEnd = NIODeadline.uptimeNanoseconds(0)
    private var isScheduled = false

    /// Makes an empty queue.
    ///
    /// - Parameters:
    ///   - catchUpMax: for how long handshakes may go on in a row after the loop was busy for as
    ///     long. With zero one goes on in each turn of the loop, however long its turns are.
    ///   - recordsMax: a read with more TLS records waits for a turn, also after the handshake;
    ///     nil for no limit. The limit is an eighth of this for an address that takes much time.
    ///   - now: the time, by which the cost of a handshake is measured.
    public init(
        eventLoop: any EventLoop,
        catchUpMax: TimeAmount = .zero,
        recordsMax: Int? = nil,
        now: @escaping () -> NIODeadline = { NIODeadline.now() }
    ) {
        self.eventLoop = eventLoop
        self.catchUpMax = catchUpMax
        self.recordsMax = recordsMax
        self.times = DecryptionTimes(eventLoop: eventLoop, now: now)
        self.now = now
    }

    /// How many handshakes wait for their turn.
    public var count: Int { early.count + usual.count + late.count }

    /// Lets a connection go on with its handshake, at once if nobody else is to come first.
    func wait(_ connection: TLSTurnHandler) {
        guard count == 0, now() >= restEnd else {
            if !connection.isOver, (1...Self.earlyTurnsMax).contains(connection.turnCount) {
                early.append(connection)
            } else {
                usual.append(connection)
            }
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
        guard !isScheduled, count > 0 else { return }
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
        while let connection = takeNext() {
            work(for: connection)
            if now() >= end { break }
        }
        schedule()
    }

    private func takeNext() -> TLSTurnHandler? {
        // At each turn, since late ones may get no turn for a long time.
        late.removeFirst(late.firstIndex(where: \.isOpen) ?? late.count)
        if earlyTurnsInRow < Self.earlyTurnsMax, let connection = early.takeFirst() {
            earlyTurnsInRow += 1
            return connection
        }
        earlyTurnsInRow = 0
        while let connection = usual.takeFirst() {
            let isLate =
                connection.turnCount == 0 && connection.start + Self.lateAge < eventLoop.now
            guard isLate else { return connection }
            late.append(connection)
        }
        return late.isEmpty ? early.takeFirst() : late.removeFirst()
    }
}

/// Connections that wait; their addresses take turns.
private struct TurnsByAddress {
    private var waiting: [String: [TLSTurnHandler]] = [:]
    /// The addresses with waiting connections; the first one is next.
    private var turns: [String] = []
    private(set) var count = 0

    mutating func append(_ connection: TLSTurnHandler) {
        let address = connection.address
        if waiting[address] == nil { turns.append(address) }
        waiting[address, default: []].append(connection)
        count += 1
    }

    mutating func takeFirst() -> TLSTurnHandler? {
        while !turns.isEmpty {
            let address = turns.removeFirst()
            if let connection = takeFirst(of: address) { return connection }
        }
        return nil
    }

    /// The next connection of an address; those who have gone meanwhile take no time.
    private mutating func takeFirst(of address: String) -> TLSTurnHandler? {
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
