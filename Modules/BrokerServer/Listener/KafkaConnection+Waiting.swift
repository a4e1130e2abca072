import KafkaProtocol
import NIOCore

// Requests that have arrived, and wait for earlier ones, for memory or for their turn.
extension KafkaConnection {
    /// Whether the unanswered requests and the unread answers leave room for another request.
    var mayDispatch: Bool {
        let answerBytes = readyBytes + unsentBytes
        return blockingSlot == nil && !quota.isMuted && requestBytes <= limits.inFlightBytesMax
            && order.count < limits.requestsInFlightMax && wideTurn != .awaited
            && (answerBytes == 0
                || answerBytes <= min(limits.answerBytesMax, broker.memory.shareMax(of: self)))
            && !requestsFillShare
    }

    /// Whether the requests under way take more than this connection's share of the memory.
    ///
    /// A short request takes far more once it is dispatched, so it is not enough to stop reading.
    /// This is true only while a request is unanswered: its end lets the connection go on.
    var requestsFillShare: Bool {
        let bytes = requestBytes + reservedBytes + pipelinedBytes
        guard requestBytes > 0, bytes > ClientMemory.smallMax else { return false }
        if isClosed { return bytes > broker.memory.leftoverShareMax }
        // These have to go on, or they would be closed for their silence.
        if readsWithLoan || broker.memory.isFavored(self) { return false }
        return bytes > broker.memory.shareMax(of: self)
    }

    /// Whether no dispatched request and no answer holds memory.
    var hasNothingUnderWay: Bool { requestBytes + reservedBytes + readyBytes + unsentBytes == 0 }

    /// Whether a frame may be dispatched now.
    ///
    /// The length of an answer is not known before, and a few bytes can ask for gigabytes. So
    /// requests with long answers begin one at a time, and only while there is memory for answers.
    func mayBegin(_ frame: ByteBuffer) -> Bool {
        !waitsForEarlier(frame) && (!hasLongAnswer(frame) || broker.memory.mayAnswer(self))
    }

    /// Whether this connection could go on if there were more memory.
    var lacksMemory: Bool {
        if let next {
            return hasLongAnswer(next) && !waitsForEarlier(next) && !broker.memory.mayAnswer(self)
        }
        return broker.memory.readRoom(of: self) <= 0
    }

    /// Waits for shared memory or for a loan, whichever comes first.
    func waitForMemory() {
        askForLoan()
        broker.memory.wait(self)
    }

    /// Goes on after a wait for memory: some is free again, or this connection is favored.
    func memoryIsFree() {
        waitsForMemory = false
        advance()
    }

    /// The memory that a fetch may fill with its answer: a small part of what is left, so that many
    /// clients who never read theirs leave something for the others.
    var answerBytesMax: Int {
        let fairMax = min(limits.answerBytesMax, broker.memory.shareMax(of: self) / 8)
        return broker.quotas.areNone ? fairMax : min(fairMax, fetchBytesMax(of: lastClientID))
    }

    /// Whether this may be the one connection that goes on while memory is short.
    ///
    /// Yes if the client reads its answers, or if it wants no records. Yes, too, if a request is
    /// half read, unless it is a produce: those borrow their memory.
    ///
    /// A new client asks for metadata first, and must get them while others catch up.
    var mayBeFavored: Bool {
        guard let next else { return readsOtherRequest }
        return takesAnswers || !KafkaRequests.fetchesRecords(next.getInteger(at: next.readerIndex))
    }

    private func hasLongAnswer(_ frame: ByteBuffer) -> Bool {
        frame.getInteger(at: frame.readerIndex).map(KafkaRequests.hasLongAnswers) ?? false
    }

    /// Whether a request waits until earlier ones are answered.
    func waitsForEarlier(_ frame: ByteBuffer) -> Bool {
        depth.isFull || changes.holdBack(frame) || (awaitsLongAnswer && hasLongAnswer(frame))
    }
}

// MARK: Turns

extension KafkaConnection {
    /// How far a request is that ``WideTurns`` has made wait.
    enum WideTurn { case awaited, granted }

    /// Dispatches a frame, unless it has to wait for its turn: then the answer is false.
    func dispatchInTurn(_ frame: ByteBuffer) -> Bool {
        // The favored connection needs no turn: all connections that lack memory wait for it.
        let hasTurn = wideTurn.take() == .granted || broker.memory.isFavored(self)
        guard hasTurn || (!advancesLater && broker.watch.turns.roundHasTime) else { return false }
        guard !hasTurn, let turns = turnsNeeded(by: frame) else {
            dispatch(frame)
            return true
        }
        if turns.runNow({ dispatch(frame) }) { return true }
        wideTurn = .awaited
        turns.runLater(for: peer) { [weak self] in
            guard let self, !isClosed else { return }
            wideTurn = .granted
            advance()
            // Something else holds the request back by now. It gets a new turn afterwards.
            if wideTurn == .granted { wideTurn = nil }
        }
        return false
    }

    /// The turns that a request has to take; nil if it never waits for one.
    private func turnsNeeded(by frame: ByteBuffer) -> WideTurns? {
        if isWide(frame) { return broker.shard.wideTurns }
        let key: Int16? = frame.getInteger(at: frame.readerIndex)
        // An election that names no partition looks at all of them.
        if key == ApiKey.electLeaders.rawValue { return broker.shard.listTurns }
        guard hasLongAnswer(frame), !KafkaRequests.fetchesRecords(key) else { return nil }
        return broker.shard.listTurns
    }

    private func isWide(_ frame: ByteBuffer) -> Bool {
        var partitions: Int?
        switch frame.getInteger(at: frame.readerIndex, as: Int16.self) {
        case ApiKey.produce.rawValue: return false
        case ApiKey.fetch.rawValue: partitions = fetchSession?.partitionCount
        case ApiKey.shareFetch.rawValue:
            partitions = broker.shard.shares.sessions[ObjectIdentifier(self)]?.places.count
        default: break
        }
        return frame.readableBytes >= WideTurns.requestBytesMin
            || partitions ?? 0 >= WideTurns.partitionsMin
    }
}
