import DequeModule
import NIOCore
import Synchronization

/// The memory that the requests and answers of all clients hold, and the budget that they share.
///
/// A connection may take more as long as it holds less than what is left. So `n` greedy ones end at
/// one part in `n + 1` each, and another such part stays free for whoever comes next. The last
/// quarter is for clients that have taken their answers so far: an attacker has to behave first.
/// Clients that have not logged in yet share a part of the first quarter, so that they keep no user
/// out. New requests leave the last eighth to answers, so that producers keep no consumer out.
///
/// One address may take all of it, since all clients may be behind one proxy. But while it holds
/// more than half, the other addresses together have a quarter of their usual part whatever it
/// holds. That comes on top, out of what is left for the heap's holes.
///
/// Each event loop has one of these, for its connections. All count what is held together, and one
/// connection of the broker is favored at a time. When one event loop gives memory back,
/// connections that wait on another one learn of it with the next tick.
///
/// - Thread: the event loop of the connections.
/// - Invariant: nobody waits for ever. What others hold ends with an answer, or with their
///   connection once they are too slow. Half-read produces get the rest of their memory from
///   `ProduceReserve`. Of the others, the one that has waited longest is favored: it finishes its
///   request, or is closed.
final class ClientMemory {
    /// What a connection may hold however little is left: small requests always get through.
    static let smallMax = 8 << 10
    /// What must be left for a long answer to begin: the first batch of a fetch comes whole; 1 MiB,
    /// or less where there is little for all.
    private let answerMin: Int
    /// Waiting connections that are looked at in one turn of the loop.
    private static let wakesMax = 100
    /// Three quarters of `client_memory_bytes`.
    private let budget: Int
    /// The budget less the reserve.
    private let shared: Int
    private let counts: SharedLimits
    /// What is kept aside for produces.
    var reserve: ProduceReserve { counts.produceReserve }
    /// What the connections of all event loops hold, in bytes; without what they have borrowed.
    var held: Int { counts.clientBytes.load(ordering: .relaxed) + untold }
    /// The part of these bytes that the other event loops do not know of yet; negative if less is
    /// held here than they think.
    private var untold = 0
    /// They are told when it is more than this, and at each tick.
    ///
    /// Every request changes what is held. To tell them each time would make the loops wait for
    /// each other.
    static let untoldMax = 64 << 10
    private var crowding: CrowdingAddress
    /// What the requests of closed connections still hold, by address.
    private var leftBehind: [String: Int] = [:]
    private var waiting: Deque<KafkaConnection> = []
    /// How many requests have begun to wait so far.
    private var waitCount = 0
    /// How long the favored connection may be silent.
    private let silenceMax: TimeAmount
    /// The connection that may go on whatever is left; what it holds is not counted as shared.
    private var favored: KafkaConnection? {
        didSet {
            guard favored !== oldValue else { return }
            counts.favoredBytes.store(favored?.heldBytes ?? 0, ordering: .relaxed)
            if favored == nil { counts.isFavoring.store(false, ordering: .releasing) }
        }
    }
    private var favoredSince = NIODeadline.now()
    /// The connection that was favored last, until nothing is left of its request.
    private var lastFavored: ObjectIdentifier?
    /// Whether it has given everything back, so that the next one need not wait for a tick.
    private var mayFavorEarly = false
    /// Rises with each look at which a short request waits, and falls with each other look.
    private var shortageLooks = 0
    /// From this count on, memory lacks for longer than a burst.
    static let shortageLooksMax = 20
    private var isWakeScheduled = false
    private let nextTurn: NextTurn
    /// Where answers are gathered, used again once a socket has taken them.
    private var answerBuffer = ByteBuffer()
    /// A buffer that has grown beyond this is not kept: the next answer may be short, and stay.
    private static let answerBufferMax = 4 << 10

    /// Shares out what the limits say.
    init(_ limits: ListenerLimits, _ counts: SharedLimits, nextTurn: NextTurn) {
        self.counts = counts
        self.crowding = CrowdingAddress(counts)
        // The heap keeps holes between large buffers, which nobody holds and which are memory, too.
        self.budget = limits.memoryMax / 4 * 3
        self.shared = budget - limits.reserveBytes
        self.answerMin = min(1 << 20, shared / 16)
        self.silenceMax = limits.shortTimeMax
        self.nextTurn = nextTurn
    }

    /// Whether half of it is used, so that slow clients have less time.
    var isShort: Bool { held > shared / 2 }

    /// What all may hold before no new request is read; the last eighth is left to answers.
    private var newRequestsMax: Int { shared / 8 * 7 }

    /// Whether any shared memory is left that produces may take.
    var hasRoomForProduces: Bool { held < newRequestsMax }

    /// Whether the whole budget is held.
    var isExhausted: Bool { held >= budget }

    /// Whether clients hold one and a half times `client_memory_bytes`.
    var isFarOverBudget: Bool { held >= 2 * budget }

    /// How many connections wait for memory.
    var waitingCount: Int { waiting.count }

    /// What is left for a connection, of at most `partMax` for all.
    private func rest(for connection: KafkaConnection, partMax: Int = .max) -> Int {
        let used =
            held - (favored?.heldBytes ?? counts.favoredBytes.load(ordering: .relaxed))
        let usual =
            connection.isLoggingIn ? shared / 4 : connection.takesAnswers ? shared : shared / 4 * 3
        let part = min(usual, partMax)
        guard let address = crowding.address, address != connection.peer else { return part - used }
        return max(part - used, part / 4 - (held - crowding.held))
    }

    /// What a connection may hold at present.
    func shareMax(of connection: KafkaConnection) -> Int {
        max(rest(for: connection), Self.smallMax)
    }

    /// What the requests of a closed connection may hold before its leftovers wait.
    ///
    /// Leftovers may take more than all shares, and only their dispatch frees that. So they get a
    /// part of what is left of the whole budget; a small part, since they are dropped at its end.
    var leftoverShareMax: Int { (budget - held) / 4 }

    /// How many bytes may be read from a connection's socket; 0 or less if it has to wait.
    func readRoom(of connection: KafkaConnection) -> Int {
        if connection.readsWithLoan || connection === favored {
            return max(connection.splitter.missingBytes, 1)
        }
        let partMax = connection.readsOtherRequest ? shared : newRequestsMax
        return max(rest(for: connection, partMax: partMax), Self.smallMax) - connection.heldBytes
    }

    /// Whether there is memory for another answer of unknown size.
    func mayAnswer(_ connection: KafkaConnection) -> Bool {
        rest(for: connection) >= answerMin || connection === favored
    }

    /// Whether another address holds most of the memory, and has left room for this connection.
    func isSpared(_ connection: KafkaConnection) -> Bool {
        guard let address = crowding.address else { return false }
        return address != connection.peer && mayAnswer(connection)
    }

    /// Whether so much is held that even a request that has begun gets no long answer.
    func refusesLongAnswer(to connection: KafkaConnection) -> Bool {
        isFarOverBudget && !isSpared(connection)
    }

    /// What all clients may hold when an answer to a connection begins on another event loop, where
    /// others may have begun meanwhile.
    ///
    /// A connection that may answer although there is less has waited for that, and may use the
    /// whole budget. It needs a limit, too: while the other event loop is late, each tick favors
    /// one more client.
    func heldMax(of connection: KafkaConnection) -> Int {
        let left = rest(for: connection) - answerMin
        return left >= 0 ? held + left : budget
    }

    /// Counts what a connection has taken or given back.
    func change(by bytes: Int, of connection: KafkaConnection) {
        if let address = crowding.address, address == connection.peer { crowding.change(by: bytes) }
        if connection.isForgotten { changeLeftBehind(by: bytes, of: connection.peer) }
        if lastFavored == ObjectIdentifier(connection), hasGivenBack(connection) {
            lastFavored = nil
            mayFavorEarly = true
        }
        change(by: bytes)
    }

    /// Whether nothing is left of a favored request; the next one may have begun to arrive.
    private func hasGivenBack(_ connection: KafkaConnection) -> Bool {
        if connection.heldBytes == 0 { return true }
        // A request that waits for a quota is not favored any more, but has all its memory.
        let keepsFrame = (connection.next?.readableBytes ?? 0) > Self.smallMax
        return connection !== favored && !keepsFrame && connection.hasNothingUnderWay
    }

    /// Lets what a closed connection still holds count for its address; called once for each.
    func forget(_ connection: KafkaConnection) {
        connection.isForgotten = true
        changeLeftBehind(by: connection.heldBytes, of: connection.peer)
    }

    private func changeLeftBehind(by bytes: Int, of address: String) {
        let left = leftBehind[address, default: 0] + bytes
        leftBehind[address] = left == 0 ? nil : left
    }

    /// Looks whether one address holds more than half; called at every tick.
    func findCrowdingAddress(among connections: some Sequence<KafkaConnection>) {
        var holdings: [String: Int] = [:]
        if isShort {
            holdings = leftBehind
            for connection in connections where connection.heldBytes > 0 {
                holdings[connection.peer, default: 0] += connection.heldBytes
            }
        }
        crowding.look(at: holdings, bytesMax: shared / 2)
    }

    /// Counts what was taken or given back, whoever it is for.
    func change(by bytes: Int) {
        untold += bytes
        if abs(untold) > Self.untoldMax { tellOthers() }
        if bytes < 0, !waiting.isEmpty { scheduleWake() }
    }

    private func tellOthers() {
        counts.clientBytes.wrappingAdd(untold, ordering: .relaxed)
        untold = 0
    }
}

// MARK: Answers

extension ClientMemory {
    /// An empty buffer for a connection's answers.
    func takeAnswerBuffer() -> ByteBuffer {
        var buffer = ByteBuffer()
        swap(&buffer, &answerBuffer)
        // If a socket has not taken all of the last ones, this makes another buffer. It is small:
        // a client that reads nothing would otherwise hold a large one for each short answer.
        buffer.clear(minimumCapacity: 256)
        return buffer
    }

    /// Keeps the buffer for the next connection that answers.
    func giveBack(answerBuffer buffer: ByteBuffer) {
        if buffer.capacity <= Self.answerBufferMax { answerBuffer = buffer }
    }
}

// MARK: Waiting

extension ClientMemory {
    /// Calls `connection.memoryIsFree` once it may take more.
    func wait(_ connection: KafkaConnection) {
        if connection.waitNumber == nil {
            waitCount += 1
            connection.waitNumber = waitCount
        }
        guard !connection.waitsForMemory else { return }
        connection.waitsForMemory = true
        waiting.append(connection)
    }

    /// Whether this is the one connection that may go on while memory is short.
    func isFavored(_ connection: KafkaConnection) -> Bool { connection === favored }

    /// Whether this connection was favored, and others wait for it to give its memory back.
    func isAwaited(_ connection: KafkaConnection) -> Bool {
        lastFavored == ObjectIdentifier(connection) && !waiting.isEmpty
    }

    /// The connection has finished its request, or is closed: another one may be favored.
    func finished(_ connection: KafkaConnection) {
        connection.waitNumber = nil
        if connection === favored { favored = nil }
    }

    /// Gives priority to one of the waiting connections; called at every tick.
    func tick(_ now: NIODeadline) {
        if let favored, max(favored.lastActivity, favoredSince) + silenceMax < now {
            self.favored = nil
            favored.close(.unfinished(after: silenceMax))
        }
        if untold != 0 { tellOthers() }
        if let favored { counts.favoredBytes.store(favored.heldBytes, ordering: .relaxed) }
        guard !waiting.isEmpty else { return }
        favorWaiting(countMax: Self.wakesMax, at: now)
        scheduleWake()
    }

    /// Favors waiting connections one after the other, while each finishes its request at once.
    private func favorWaiting(countMax: Int, at now: NIODeadline) {
        // A connection that finishes and waits again gets no second turn in this call.
        let lastNumber = waitCount
        for _ in 0..<countMax where favored == nil {
            guard let place = placeOfNextFavored(upTo: lastNumber),
                SharedLimits.begin(counts.isFavoring)
            else { return }
            let connection = waiting.remove(at: place)
            favored = connection
            favoredSince = now
            lastFavored = ObjectIdentifier(connection)
            connection.memoryIsFree()
        }
    }

    /// Finds the connection whose request has waited longest, among those that may be favored.
    ///
    /// The order of the queue does not tell: each wake turns it by many places, so the same
    /// connections can be passed over again and again.
    private func placeOfNextFavored(upTo lastNumber: Int) -> Int? {
        // Half-read requests can exceed the budget by themselves, since the least read may double
        // a buffer. Only their ends free memory then, so they go on, but only one at a time.
        let onlyHalfRead = isExhausted
        if onlyHalfRead, lastFavored != nil || isFarOverBudget { return nil }
        var found: Int?
        var least = lastNumber + 1
        for (place, connection) in waiting.enumerated() {
            let number = connection.waitNumber ?? lastNumber
            guard number < least, !connection.isClosed, connection.mayBeFavored else { continue }
            if onlyHalfRead, connection.next != nil { continue }
            (found, least) = (place, number)
        }
        return found
    }

    /// Notes a trouble if requests have had to wait for a while; called once a second.
    ///
    /// A produce counts only if nothing else holds it back and its wait is long: fast producers are
    /// slowed down by brief ones. Other requests count if their connection holds little. Clients
    /// that have not logged in never count, so that strangers cannot raise an alert.
    func lookForShortage(at now: NIODeadline) {
        let isSeen = waiting.contains {
            guard !$0.isClosed, !$0.isLoggingIn, $0.lacksMemory else { return false }
            guard $0.readsProduce else { return $0.heldBytes < 64 << 10 }
            return $0.mayDispatch && $0.lastActivity + silenceMax < now
        }
        shortageLooks = min(max(shortageLooks + (isSeen ? 1 : -1), 0), Self.shortageLooksMax)
        if shortageLooks == Self.shortageLooksMax { counts.troubles.note(.clientMemory) }
    }

    private func scheduleWake() {
        guard !isWakeScheduled else { return }
        isWakeScheduled = true
        // Not in this turn: two connections that give each other memory would keep the loop.
        nextTurn.run(wake)
    }

    private func wake() {
        isWakeScheduled = false
        // Half-read requests can fill all memory, and then only the favored one ends. With one for
        // each tick, a crowd of them would be closed before it is their turn.
        if mayFavorEarly {
            mayFavorEarly = false
            favorWaiting(countMax: 1, at: .now())
        }
        for _ in 0..<min(waiting.count, Self.wakesMax) {
            guard let connection = waiting.popFirst() else { return }
            if connection.isClosed { continue }
            if connection.lacksMemory {
                waiting.append(connection)
            } else {
                connection.memoryIsFree()
            }
        }
    }
}
