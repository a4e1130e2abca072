import KafkaProtocol
import Logging
import Model
import NIOCore

/// One client's connection: cuts frames, dispatches requests, sends answers in order.
///
/// - Thread: the event loop of the connection.
/// - Invariant: answers leave in the order of their requests, whatever the order in which they
///   are ready. While too much of this connection is unanswered or unread, or it holds more than
///   its share of the memory of all, nothing more is read or dispatched: what the client sends
///   waits in its socket.
final class KafkaConnection: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The client's address without its port, as the limits count it.
    let peer: String
    /// The listener that the client has connected to.
    let listener: ClientListener
    /// Who the client is, as its certificate or its login says.
    var principal = Principal.anonymous
    /// How far its login is; nil where nobody logs in.
    let login: ConnectionLogin?
    /// What the last ApiVersions said of the client's software; empty before it.
    var softwareName = "" {
        didSet { softwareName = Self.kept(softwareName) }
    }
    /// The topic that was looked up last, and the table's generation then.
    var cachedTopic: (topic: HostedTopic, generation: UInt64)?
    /// What the client may do with the resource that it has used last.
    var knownRights = KnownRights()
    /// The fetch of this connection that waits for data; given up when it closes.
    var parkedFetch: (any WaitingFetch)?
    /// Until then its fetches wait only briefly: see `expectNewPartitions`.
    var shortWaitsEnd = NIODeadline.distantPast
    /// The fetch session of this connection, if its client has begun one.
    var fetchSession: FetchSession?
    /// The shards that had more records than its last `SpreadFetch` could take.
    var busyShards: [Int] = []
    var searches = LeaderSearches()
    /// When its client is last known to have listened.
    var trust = ConnectionTrust()
    private(set) var lastActivity = NIODeadline.now()

    /// A strong reference, since `unowned` costs time at every use.
    ///
    /// The cycle ends when the broker forgets the closed connection.
    let broker: Broker
    let limits: ListenerLimits
    private var context: ChannelHandlerContext?
    var splitter: KafkaFrameSplitter
    private(set) var order = ResponseOrder()
    /// The client id of the last request: most clients never change it.
    private(set) var lastClientID = ""
    /// A whole frame that cannot be dispatched yet.
    var next: ByteBuffer?
    private var isClosing = false
    /// The first reason that this side has had to close the connection.
    private(set) var closeReason: KafkaCloseReason?
    private var isAdvancing = false
    /// Whether the last dispatch stopped at a limit, so that more frames may be waiting.
    private var hasFrames = false
    private var wantsRead = false
    private var isInFlushQueue = false
    /// Whether a request is unanswered whose answer may be long.
    private(set) var awaitsLongAnswer = false
    /// The unanswered changes for which later requests wait.
    private(set) var changes = ChangesUnderWay()
    /// How many of its requests are under way.
    private(set) var depth: PipelineDepth
    /// The slot of a request that holds back all later ones, such as a login or a very long one.
    private(set) var blockingSlot: UInt64?
    /// What the quotas have counted for this connection, and whether it has to wait.
    var quota = ConnectionQuota()
    /// Whether `ConnectionWatch` lets it go on in a moment.
    var advancesLater = false
    /// Whether `next` is a wide request that waits for its turn, or has it.
    var wideTurn: WideTurn?

    // MARK: Memory, in bytes

    /// Of requests that are not answered.
    private(set) var requestBytes = 0
    /// How many these are.
    private var unansweredCount = 0
    /// Of answers that wait for those before them.
    private(set) var readyBytes = 0
    /// Of answers that the socket has not taken.
    private(set) var unsentBytes = 0
    /// Of what is being read from disk for answers.
    private(set) var reservedBytes = 0
    /// Of the objects of all requests but the first, until their answers leave or are not wanted.
    var pipelinedBytes: Int {
        max((context == nil ? unansweredCount : order.count) - 1, 0) * KafkaRequest.objectBytes
    }
    /// All of it but what is borrowed, as `ClientMemory` has counted it.
    private(set) var heldBytes = 0
    /// Whether it stands in the queue of `ClientMemory`.
    var waitsForMemory = false
    /// The turn of its next request there; it is kept if the request has to wait again.
    var waitNumber: Int?
    /// What it has of `ProduceReserve`, or has asked for.
    var loan: Loan?
    /// Whether it is closed and out of the list of connections; its requests may still wait.
    var isForgotten = false

    // MARK: Slow clients

    /// Whether the broker looks at this connection once a second.
    private var isWatched = false
    /// When the request that is incomplete began to arrive.
    private var requestStart: NIODeadline?
    /// Answers that the socket has taken, in bytes since the connection was made.
    private var takenBytes = 0
    /// How far the client was when it had last taken a fair part of what is unsent.
    private var taken = ReadingMark(time: .now(), taken: 0, queued: 0)

    init(broker: Broker, peer: String, at listener: ClientListener, limits: ListenerLimits) {
        self.broker = broker
        self.peer = peer
        self.listener = listener
        self.login = listener.mechanisms.isEmpty ? nil : ConnectionLogin()
        self.limits = limits
        self.depth = PipelineDepth(broker.watch.pipelines)
        self.splitter = KafkaFrameSplitter(limit: limits.requestBytesMax)
    }

    /// Whether the client waits for nothing.
    var isQuiet: Bool { order.count == 0 }
    /// Whether the client has to log in before anything else.
    var isLoggingIn: Bool { login.map { !$0.hasLoggedIn } ?? false }
    /// Whether the connection is closed or about to be.
    var isClosed: Bool { isClosing || context == nil }
}

// MARK: Reading

extension KafkaConnection {
    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        watch()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        // A socket that the kernel refuses to watch is closed without `channelInactive`.
        if self.context != nil { broker.clients.closed(self) }
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        isClosing = true
        self.context = nil
        parkedFetch?.giveUp()
        fetchSession = nil
        order.removeAll(drop)
        (readyBytes, unsentBytes) = (0, 0)
        dispatchLeftovers()
        broker.memory.finished(self)
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isClosing else { return }
        splitter.append(unwrapInboundIn(data))
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        lastActivity = .now()
        advance()
    }

    func read(context: ChannelHandlerContext) {
        wantsRead = true
        readOn()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { advance() }
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        note(error)
        isClosing = true
        context.close(promise: nil)
    }

    /// Dispatches what has arrived, sends what is ready and reads on, as far as the limits allow.
    func advance(dispatches: Bool = true) {
        if isClosing, context == nil { return dispatchLeftovers() }
        guard !isAdvancing, !isClosed else { return }
        isAdvancing = true
        if dispatches { hasFrames = dispatchFrames() }
        sendReady()
        isAdvancing = false
        guard !isClosing else { return }
        splitter.releaseSpareMemory()
        if next == nil, splitter.pendingBytes == 0 {
            requestStart = nil
            broker.memory.finished(self)
        } else if requestStart == nil {
            requestStart = lastActivity
        }
        countMemory()
        watch()
        guard hasFrames, mayDispatch, next.map(waitsForEarlier) != true else { return readOn() }
        // Memory is checked only once here: another event loop could free some between two checks.
        if next != nil, lacksMemory { return broker.memory.wait(self) }
        // It could go on at once, and lets others go first.
        broker.watch.advanceLater(self)
    }

    /// Dispatches whole frames; says whether it stopped at a limit, before they ran out.
    private func dispatchFrames() -> Bool {
        var turn = broker.watch.beginTurn(of: self)
        var goesOn = true
        while !isClosing {
            guard mayDispatch, goesOn else { return true }
            do {
                var frame = next
                if frame == nil {
                    frame =
                        try isLoggingIn
                        ? login?.nextRequest(from: &splitter)
                        : splitter.next(requestBytesMax: KafkaRequests.requestBytesMax)
                } else {
                    next = nil
                }
                guard let frame else { return false }
                guard mayBegin(frame), !waitsForQuota(frame), dispatchInTurn(frame) else {
                    next = frame
                    return true
                }
                let key: Int16? = frame.getInteger(at: frame.readerIndex)
                goesOn = broker.watch.goesOn(&turn, after: key)
            } catch {
                close(.frame(error))
            }
        }
        return false
    }

    /// The text, or "" if it is long: a client may send 32 KiB, which no limit would count.
    static func kept(_ text: String) -> String { text.utf8.count <= 255 ? text : "" }

    /// Reads on if that was asked for, or waits for memory.
    private func readOn() {
        if !needsRestOfLoan {
            guard wantsRead || next != nil, mayDispatch else { return }
            guard !lacksMemory else { return waitForMemory() }
            guard !hasFrames else { return }
        }
        guard wantsRead else { return }
        wantsRead = false
        context?.read()
    }

    func dispatch(_ frame: ByteBuffer) {
        requestStart = nil
        var reader = KafkaReader(request: frame)
        do {
            let rawKey = try reader.readInteger(as: Int16.self)
            let version = try reader.readInteger(as: Int16.self)
            let correlationID = try reader.readInteger(as: Int32.self)
            guard let api = ApiKey(rawValue: rawKey), let entry = KafkaRequests.entry(of: api)
            else { return close(.unknownAPI(rawKey)) }
            let isKnown = entry.served.contains(version)
            guard isKnown || api == .apiVersions else {
                return close(.unsupportedVersion(api, version))
            }
            if let reason = login?.refusal(of: api, from: lastActivity, at: .now()) {
                return close(reason)
            }
            let clientID = try reader.readClientID(likely: lastClientID) ?? ""
            lastClientID = Self.kept(clientID)
            if isKnown, version >= KafkaVersions.firstFlexible(api) {
                try reader.skipTaggedFields()
            }
            let request = KafkaRequest(
                api: api,
                version: version,
                correlationID: correlationID,
                clientID: clientID,
                connection: self,
                slot: order.open(),
                memory: frame.readableBytes * entry.memoryPerByte,
                arrival: lastActivity
            )
            requestBytes += request.memory
            unansweredCount += 1
            broker.memory.finished(self)
            if loan != nil { keepLoan(untilAnswerOf: request) }
            if entry.hasLongAnswers { awaitsLongAnswer = true }
            searches.note(api)
            depth.begin(api)
            changes.begin(api, slot: request.slot, frame)
            guard !request.needsMissingMetadata else { return request.close(.noCluster) }
            reader.itemsLeft = entry.itemsMax
            // A member may have a long pattern and many partitions; the pattern is used only once.
            if api != .consumerGroupHeartbeat {
                reader.repeatedTextBytesLeft = LongRequests.repeatedTextBytesMax
            }
            beginWork()
            defer { endWork(for: clientID) }
            do { try entry.handle(broker, request, &reader) } catch {
                guard error == .tooManyItems else {
                    return request.close(malformed: error)
                }
                divide(request, entry, frame)
            }
        } catch {
            close(.malformed(error.explanation))
        }
    }

    /// Dispatches nothing more until this request is answered.
    func holdBack(behind request: KafkaRequest) { blockingSlot = request.slot }
}

// MARK: Answering

extension KafkaConnection {
    /// Takes a request's answer; nil if the client expects none.
    func complete(
        _ request: KafkaRequest,
        _ answer: KafkaAnswer?,
        _ result: BrokerMetrics.RequestResult
    ) {
        requestBytes -= request.memory
        unansweredCount -= 1
        if loan != nil { repayLoan(of: request) }
        if KafkaRequests.hasLongAnswers(request.api.rawValue) { awaitsLongAnswer = false }
        depth.end(request.api)
        changes.end(request.api, slot: request.slot)
        if request.slot == blockingSlot { blockingSlot = nil }
        guard !isClosed else {
            if let answer { drop(answer) }
            chargeClosed(request)
            resumeLeftovers()
            return countMemory()
        }
        let answer = broker.quotas.areNone ? answer : charge(request, answer)
        broker.metrics.answered(request.api, result, after: .now() - request.arrival)
        readyBytes += answer?.heldBytes ?? 0
        // No later answer may leave in place of one that is owed; acks=0 is owed none.
        if result != .closed || request.api == .produce { order.fill(request.slot, answer) }
        countMemory()
        guard !isAdvancing, !isInFlushQueue else { return }
        isInFlushQueue = true
        broker.clients.flushLater(self)
    }

    /// Forgets an answer that nobody will get.
    private func drop(_ answer: KafkaAnswer) {
        if case .produce(let number, _) = answer { broker.shard.produces.drop(number) }
    }

    /// Sends what became ready during this turn of the loop; called by the broker once a turn.
    func flushTurn() {
        isInFlushQueue = false
        // A request that has waited for this answer is dispatched only after the other sockets had
        // their turn. Otherwise one connection could keep the loop for ever.
        advance(dispatches: next == nil)
    }

    private func sendReady() {
        guard let context, !isClosing else { return }
        guard let first = order.release() else { return lookAtUnsent() }
        // A slow client gets a buffer of its own: its unsent bytes would hold the large shared one.
        let lags = unsentBytes > 0
        var gathered =
            lags ? KafkaWriter() : KafkaWriter(appendingTo: broker.memory.takeAnswerBuffer())
        var next: KafkaAnswer? = first
        while let answer = next {
            readyBytes -= answer.heldBytes
            switch answer {
            case .produce(let number, _): broker.shard.produces.write(number, to: &gathered)
            case .encoded(let response):
                if response.tail.isEmpty, response.head.readableBytes <= Self.coalesceBytesMax {
                    gathered.writeRawBytes(response.head)
                } else {
                    if gathered.count > 0 {
                        write(gathered.buffer, context)
                        gathered = KafkaWriter()
                    }
                    write(response.head, context)
                    for part in response.tail { write(part, context) }
                }
            }
            next = order.release()
        }
        write(gathered.buffer, context)
        context.flush()
        if !lags { broker.memory.giveBack(answerBuffer: gathered.buffer) }
        lookAtUnsent()
    }

    private func write(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        // TLS flushes within a long write, so the connection may have ended in the write before.
        guard bytes.readableBytes > 0, self.context != nil else { return }
        unsentBytes += bytes.readableBytes
        context.write(wrapOutboundOut(bytes), promise: nil)
    }

    /// Answers up to this size are copied into one buffer instead of being written each alone.
    private static let coalesceBytesMax = 4096

    /// Finds out how much of the answers the socket has not taken.
    private func lookAtUnsent() {
        guard unsentBytes > 0, let channel = context?.channel else { return }
        // A writable channel has nothing left that would be worth counting.
        let left =
            channel.isWritable
            ? 0 : (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? unsentBytes
        takenBytes += unsentBytes - left
        unsentBytes = left
    }

    /// Closes the connection and says why; answers that are ready and in order still leave.
    func close(_ reason: KafkaCloseReason) {
        guard closeReason == nil else { return }
        closeReason = reason
        guard !isClosing else { return noteAfterClose(reason) }
        // Sending may make room for more requests, which are not wanted any more.
        isAdvancing = true
        sendReady()
        isClosing = true
        broker.metrics.closed(reason)
        broker.tellClosed(peer, reason)
        context?.close(promise: nil)
    }
}

// MARK: Memory, and slow clients

extension KafkaConnection {
    /// Counts memory that an answer is about to take, or gives it back.
    func reserve(_ bytes: Int) {
        reservedBytes += bytes
        countMemory()
    }

    /// Whether the client has taken all answers so far, and there were some.
    var takesAnswers: Bool { takenBytes > 0 && unsentBytes == 0 }

    /// Tells `ClientMemory` what this connection holds.
    func countMemory() {
        let all =
            splitter.heldBytes + (next?.readableBytes ?? 0) + requestBytes + readyBytes
            + unsentBytes + reservedBytes + pipelinedBytes
        let now = max(all - borrowedBytes, 0)
        guard now != heldBytes else { return }
        let change = now - heldBytes
        heldBytes = now
        broker.memory.change(by: change, of: self)
    }

    private func watch() {
        guard !isWatched, requestStart != nil || unsentBytes > 0 || isLoggingIn else { return }
        isWatched = true
        // The time for an answer begins now: its request may have waited long.
        taken = ReadingMark(time: .now(), taken: takenBytes, on: context?.channel)
        broker.watch.add(self)
    }

    /// Closes the connection if its client is too slow; called once a second.
    ///
    /// - Returns: whether there is anything left to look at.
    func isStillWatched(at now: NIODeadline) -> Bool {
        guard !isClosed else { return false }
        if login?.isLate(at: now) == true {
            close(.loginUnfinished(after: ConnectionLogin.timeMax))
            return false
        }
        lookAtUnsent()
        countMemory()
        // The time does not count while the broker itself has stopped reading.
        if hasFrames || !mayDispatch, !needsRestOfLoan, requestStart != nil { requestStart = now }
        if let requestStart, requestStart + limits.requestTimeMax < now {
            let time = limits.requestTimeMax
            close(lacksMemory ? .noMemoryToRead(after: time) : .unfinished(after: time))
            return false
        }
        let isShort = broker.memory.isShort
        let pace = limits.readingPace(holding: heldBytes, isMemoryShort: isShort)
        let mark = ReadingMark(time: now, taken: takenBytes, on: context?.channel)
        if unsentBytes == 0 || mark.bytes(since: taken, isMemoryShort: isShort) >= pace.bytes {
            taken = mark
        } else if taken.time + pace.time < now {
            close(.unread(bytes: unsentBytes))
            return false
        }
        isWatched = requestStart != nil || unsentBytes > 0 || isLoggingIn
        return isWatched
    }
}
