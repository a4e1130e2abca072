import DequeModule
import InterBrokerProtocol
import KafkaProtocol
import NIOCore

/// Answers requests that name more than one turn of the loop should look at.
///
/// Such a request is cut into parts, which the handlers answer like any other request. Between two
/// parts the event loop serves other clients. Slow work that needs no broker, such as cutting,
/// joining and encoding, is done on a thread of its own.
///
/// A part begins only while there is memory for its answer. However little there is, one request
/// after the other goes on, so that all of them end and give back what they hold.
///
/// - Thread: the event loop of the connections.
final class LongRequests {
    /// A request with more elements, in all its arrays together, is divided or refused.
    ///
    /// Its row in `KafkaRequests` may name another number.
    static let itemsMax = 1_000
    /// The most elements of a part, and so of anything that a handler sees.
    ///
    /// It is higher, since what belongs to one topic or group cannot always be cut.
    static let partItemsMax = 20_000
    /// The most elements of a request that is divided.
    ///
    /// It is decoded at once, and an element of a byte or two may take a hundred in memory.
    static let wholeItemsMax = 400_000
    /// The limit for long names in a request, counted once for each partition that they come with.
    ///
    /// Each part gets a copy of such a name, and handlers hash it for each partition.
    static let repeatedTextBytesMax = 4 << 20
    /// The limit for texts of a whole request that are slow to compare: cutting may sort them.
    static let wholeSlowTextBytesMax = 512 << 10
    /// After a part that took longer, the next one waits as long as that part took.
    ///
    /// Otherwise others would get one turn of the loop for each part, and a heartbeat needs many.
    private static let slowPart = TimeAmount.milliseconds(5)

    private unowned let broker: Broker
    /// Those with a part that may begin.
    private var ready: Deque<LongRequest> = []
    /// Parts that have begun and are not answered.
    private var partsUnderWay = 0
    private var isTurnScheduled = false
    /// No part begins before this time.
    private var pauseEnd = NIODeadline.distantPast
    /// For ``runInTurn(_:_:)``.
    private(set) lazy var turns = WorkTurns(eventLoop: broker.eventLoop, underWayMax: 4)

    init(_ broker: Broker) { self.broker = broker }

    /// The most that the answers to a request's parts may hold together.
    fileprivate var answerBytesMax: Int {
        broker.options.limits.joinedAnswerBytesMax ?? broker.options.limits.memoryMax / 4
    }

    /// Answers a request in parts; `divide` makes their bodies.
    func answer(
        _ request: KafkaRequest,
        _ divider: RequestDivider,
        divide: @escaping @Sendable () throws(KafkaCodecError) -> [ByteBuffer]
    ) {
        request.connection.holdBack(behind: request)
        let result: @Sendable () -> Result<[ByteBuffer], KafkaCodecError> = {
            do throws(KafkaCodecError) { return .success(try divide()) } catch {
                return .failure(error)
            }
        }
        make(result) { [unowned self] parts in
            switch parts {
            case .success(let parts):
                let long = LongRequest(request, divider, parts, self)
                guard !parts.isEmpty else { return long.join() }
                begin(long)
            case .failure(.tooManyItems):
                request.close(.tooManyItems(request.api, limit: Self.wholeItemsMax))
            case .failure(let error): request.close(malformed: error)
            }
        }
    }

    /// Answers a request whose answer has `items` elements: if they are many, it is encoded on the
    /// other thread.
    func answer(_ request: KafkaRequest, items: Int, _ message: some KafkaMessage) {
        let version = request.version
        guard items > Self.itemsMax else {
            return request.answer { message.write(to: &$0, version: version) }
        }
        make(
            {
                var writer = KafkaWriter()
                message.write(to: &writer, version: version)
                return (body: writer.buffer, hasError: writer.hasError)
            },
            then: { request.answer(body: $0.body, hasError: $0.hasError) }
        )
    }

    /// Gathers an answer that takes much memory before it is counted, a few of them at a time.
    ///
    /// Nothing is done for a client that is gone when its turn comes.
    func runInTurn(_ request: KafkaRequest, _ work: @escaping WorkTurns.Work) {
        turns.run(for: request.connection.peer) { done in
            guard request.connection.isClosed else { return work(done) }
            request.answerNothing()
            done()
        } refused: {
            request.close(.noMemory(request.api))
        }
    }

    /// Makes something on the other thread, and takes it here.
    func make<Value: Sendable>(
        _ make: @escaping @Sendable () -> Value,
        then take: @escaping (Value) -> Void
    ) {
        broker.shard.background.make(make, then: take)
    }

    /// Looks after those that wait for memory, and whose clients may be gone; called at every tick.
    func tick() {
        guard !ready.isEmpty else { return }
        let left = ready.filter { $0.isAbandoned }
        ready.removeAll { $0.isAbandoned }
        for long in left { long.end() }
        // The next part begins even if memory is short, so that no request waits for ever.
        if partsUnderWay == 0, broker.eventLoop.now >= pauseEnd { beginNext() }
    }

    /// Lets the next part of a request begin when its turn comes.
    fileprivate func begin(_ long: LongRequest) {
        // All take turns, but while memory is short the one that has begun is to end first.
        if long.hasBegun, !broker.memory.mayAnswer(long.connection) {
            ready.prepend(long)
        } else {
            ready.append(long)
        }
        scheduleTurn()
    }

    /// A part has been answered, or will never be.
    fileprivate func partEnded() {
        partsUnderWay -= 1
        scheduleTurn()
    }

    private func scheduleTurn() {
        guard !isTurnScheduled, !ready.isEmpty else { return }
        isTurnScheduled = true
        broker.shard.nextTurn.run(after: pauseEnd) { [weak self] in self?.takeTurn() }
    }

    private func takeTurn() {
        isTurnScheduled = false
        guard broker.eventLoop.now >= pauseEnd else { return scheduleTurn() }
        guard let connection = ready.first?.connection else { return }
        let memory = broker.memory
        // Else the end of a part, or a tick, is the next turn.
        guard memory.mayAnswer(connection) || (partsUnderWay == 0 && !memory.isExhausted) else {
            return
        }
        beginNext()
    }

    private func beginNext() {
        guard let long = ready.popFirst() else { return }
        partsUnderWay += 1
        let start = broker.eventLoop.now
        long.beginPart(broker)
        let end = broker.eventLoop.now
        if end - start > Self.slowPart { pauseEnd = end + (end - start) }
        scheduleTurn()
    }
}

/// A request while its parts are answered.
///
/// - Thread: the event loop of the connections.
/// - Invariant: the whole is answered once, when all parts are, or closed with its connection.
final class LongRequest {
    private let request: KafkaRequest
    private let divider: RequestDivider
    private unowned let requests: LongRequests
    private var parts: [ByteBuffer]
    private var answers: [ByteBuffer?]
    /// The part that begins next.
    private var next = 0
    private var missing: Int
    private var answerBytes = 0
    private var hasError = false
    private var isEnded = false
    /// Whether a part has lacked a leader: the whole request counts as one vain search.
    var isVainSearch = false
    /// Why the last part that was for the controllers got no answer; nil if it got one.
    var unanswered: Refusal?
    /// Whether a part has waited in vain for a partition, for as long as the request allows.
    var isLate = false

    init(
        _ request: KafkaRequest,
        _ divider: RequestDivider,
        _ parts: [ByteBuffer],
        _ requests: LongRequests
    ) {
        self.request = request
        self.divider = divider
        self.parts = parts
        self.answers = Array(repeating: nil, count: parts.count)
        self.missing = parts.count
        self.requests = requests
    }

    fileprivate var connection: KafkaConnection { request.connection }
    fileprivate var hasBegun: Bool { next > 0 }
    /// Whether nobody waits for the answer any more.
    fileprivate var isAbandoned: Bool { isEnded || connection.isClosed }

    /// Hands the next part to its handler.
    fileprivate func beginPart(_ broker: Broker) {
        guard !isAbandoned, let entry = KafkaRequests.entry(of: request.api) else {
            requests.partEnded()
            return end()
        }
        var part = request
        part.part = (self, next)
        var reader = KafkaReader(request: parts[next])
        reader.itemsLeft = LongRequests.partItemsMax
        parts[next] = ByteBuffer()
        next += 1
        do {
            try entry.handle(broker, part, &reader)
        } catch {
            return part.close(malformed: error)
        }
        if next < parts.count, !divider.isOneByOne { requests.begin(self) }
    }

    /// Takes a part's answer; nil if it is owed none.
    func answered(_ place: Int, _ response: KafkaResponse?) {
        requests.partEnded()
        guard !isEnded else { return }
        if var response {
            // The joined answer has only one size and one header.
            response.head.moveReaderIndex(forwardBy: request.startResponse().count)
            for piece in response.tail { response.head.writeImmutableBuffer(piece) }
            answers[place] = response.head
            if response.hasError { hasError = true }
            answerBytes += response.head.readableBytes
            connection.reserve(response.head.readableBytes)
            // Other answers are as long as their requests made them.
            let isLimited = KafkaRequests.hasLongAnswers(request.api.rawValue)
            guard !isLimited || answerBytes <= requests.answerBytesMax else {
                return close(.answerTooLong(request.api, limit: requests.answerBytesMax))
            }
        }
        missing -= 1
        if missing == 0 { return join() }
        if divider.isOneByOne { requests.begin(self) }
    }

    /// Closes the connection instead of answering a part.
    func closePart(_ reason: KafkaCloseReason) {
        requests.partEnded()
        close(reason)
    }

    /// Answers the whole.
    func join() {
        let answers = answers.compactMap(\.self)
        guard !answers.isEmpty || parts.isEmpty else { return end() }
        let (join, version) = (divider.join, request.version)
        requests.make({ try? join(answers, version) }, then: { self.end($0) })
    }

    /// Answers with a body, or with nothing where nothing is owed.
    fileprivate func end(_ body: ByteBuffer? = nil) {
        guard forget() else { return }
        if let body {
            request.answer(body: body, hasError: hasError)
        } else {
            request.answerNothing()
        }
    }

    private func close(_ reason: KafkaCloseReason) {
        if forget() { request.close(reason) }
    }

    /// Gives back what the answers hold; false if that has happened before.
    private func forget() -> Bool {
        guard !isEnded else { return false }
        isEnded = true
        answers = []
        parts = []
        connection.reserve(-answerBytes)
        return true
    }
}

extension KafkaConnection {
    /// Answers a request in parts, since it names more than its handler may look at in one turn.
    func divide(
        _ request: KafkaRequest,
        _ entry: KafkaRequestEntry,
        _ frame: ByteBuffer
    ) {
        guard let divider = entry.divider else {
            return request.close(.tooManyItems(entry.api, limit: entry.itemsMax))
        }
        let version = request.version
        broker.longRequests.answer(request, divider) { () throws(KafkaCodecError) in
            var reader = KafkaReader(frame)
            _ = try RequestHeader(reading: &reader)
            return try divider.divide(reader.rest, version)
        }
    }
}
