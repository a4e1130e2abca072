import Compression
import DequeModule
import Disk
import Model
import NIOCore
import RecordBatch

/// Looks into batches before they enter the log: into small plain ones at once, into others on a
/// thread that does nothing else, which also compresses them as their topic wants.
///
/// That thread's work for a batch is limited by the batch's size. A *dense* batch, whose records
/// are far longer than itself, goes to a second thread, where addresses take turns. So 2 KB that
/// hold 64 MiB delay nobody who sends usual data. A batch also counts as dense if it may take long
/// to compress it as its topic wants.
///
/// - Thread: the event loop of its shard, on which completions come too.
/// - Invariant: the batches of one connection are completed in the order in which they came, since
///   producers number them. Connections take turns, so that one with heavy batches delays the
///   others by one turn of its own and no more.
final class RecordInspector {
    /// A batch with a valid header, and the rules for its records.
    struct Batch: Sendable {
        var bytes: ByteBuffer
        var header: RecordBatchHeader
        var rules: RecordRules
        /// When it came, in milliseconds since 1970; 0 where that makes no difference.
        var now: Int64 = 0

        init(_ bytes: ByteBuffer, _ header: RecordBatchHeader, _ rules: RecordRules) {
            self.bytes = bytes
            self.header = header
            self.rules = rules
        }

        fileprivate var result: Inspected { rules.admit(bytes, header, now: now) }

        /// The result for a usual batch; nil for a dense one.
        fileprivate var usualResult: Inspected? {
            var limit = bytes.readableBytes * RecordInspector.usualRatioMax
            if let codec = rules.codec, mayChange {
                limit = min(limit, codec.quickBytesMax(level: rules.compressionLevel))
            }
            guard limit < rules.decompressedBytesMax else { return result }
            var narrow = self
            narrow.rules.decompressedBytesMax = limit
            let found = narrow.result
            guard case .failure(let refusal) = found else { return found }
            return refusal == ProduceRefusal(CompressionError.tooLarge(limit: limit)) ? nil : found
        }

        /// Whether a new batch may have to be built from it, perhaps a much larger one.
        fileprivate var mayChange: Bool {
            guard rules.newCodec(for: header) == nil else { return true }
            guard rules.delays != nil else { return false }
            return header.attributes.codec != 0
                || bytes.readableBytes > RecordInspector.lightBytesMax
                || bytes.withUnsafeReadableBytes { DelayRules.mayConcern($0) }
        }

        /// Whether a look inside costs so little that the event loop can take it.
        fileprivate var isLight: Bool {
            guard !mayChange else { return false }
            return !rules.checksRecords
                || header.attributes.codec == 0
                    && bytes.readableBytes <= RecordInspector.lightBytesMax
        }
    }

    /// What changes in a batch before it enters the log, or why it does not enter.
    typealias Inspected = Result<AdmittedBatch, ProduceRefusal>
    typealias Completion = (Inspected) -> Void

    private struct Waiting {
        var batch: Batch
        /// The address of its client.
        var address: String
        /// From then on it is refused.
        var end: NIODeadline
        var completion: Completion
    }

    /// Batches of one connection that a thread looks into in one go.
    private struct Turn: Sendable {
        var batches: [Batch] = []
        /// Whether `mayChange` is true for one of them.
        var compresses = false
    }

    /// The largest plain batch that the event loop looks into: half a millisecond at worst.
    static let lightBytesMax = 256 << 10
    /// How much of one connection is looked into, or made, before it is the next one's turn.
    static let turnBytesMax = 1 << 20
    /// A batch is dense if its records are more than so many times as long as itself.
    static let usualRatioMax = 64
    /// What is said of a batch that has waited for too long; clients send it again.
    private static let lateness = ProduceRefusal(
        .requestTimedOut,
        "too many compressed batches wait to be checked"
    )

    private let eventLoop: any EventLoop
    private let executor: any DiskExecutor
    private let denseExecutor: any DiskExecutor
    private let denseTurns: WorkTurns
    /// While recompressed batches take so many bytes, no others are made.
    ///
    /// A short request may become gigabytes, which no limit for requests holds back.
    private let madeBytesMax: Int
    /// After how long another connection has its turn: a short batch may take long to decompress.
    private let turnTimeMax: Duration
    /// By connection; those at the front are with a thread.
    private var queues: [ObjectIdentifier: Deque<Waiting>] = [:]
    /// What recompressed batches take that were not released yet.
    private var madeBytes = 0
    /// Whether the first thread has a turn in which it compresses.
    private var isCompressing = false
    /// Connections that have batches to recompress and wait for their turn, in order.
    private var paused: Deque<ObjectIdentifier> = []

    init(
        eventLoop: any EventLoop,
        executor: any DiskExecutor,
        denseExecutor: any DiskExecutor,
        madeBytesMax: Int = 32 << 20,
        turnTimeMax: Duration = .milliseconds(50)
    ) {
        self.eventLoop = eventLoop
        self.executor = executor
        self.denseExecutor = denseExecutor
        self.denseTurns = WorkTurns(eventLoop: eventLoop, underWayMax: 1)
        self.madeBytesMax = madeBytesMax
        self.turnTimeMax = turnTimeMax
    }

    /// Inspects a batch at once, if that is cheap and no earlier batch is still waiting.
    ///
    /// - Parameter connection: tells connections apart; it may be on another event loop.
    func inspectAtOnce(_ batch: Batch, of connection: ObjectIdentifier) -> Inspected? {
        // What comes behind a batch that is still being looked into waits for it.
        guard batch.isLight, queues.isEmpty || queues[connection] == nil else {
            return nil
        }
        return batch.result
    }

    /// Calls back with what becomes of a batch, perhaps before this returns.
    ///
    /// The receiver of a recompressed batch calls `release` with its size when the batch no longer
    /// counts as memory of its client.
    func inspect(
        _ batch: Batch,
        of connection: ObjectIdentifier,
        from address: String = "",
        completion: @escaping Completion
    ) {
        if let result = inspectAtOnce(batch, of: connection) { return completion(result) }
        let end = eventLoop.now + WorkTurns.waitMax
        let waiting = Waiting(batch: batch, address: address, end: end, completion: completion)
        queues[connection, default: []].append(waiting)
        if queues[connection]?.count == 1 { beginTurn(of: connection) }
    }

    /// Gives back the memory of recompressed batches.
    func release(_ bytes: Int) {
        madeBytes -= bytes
        beginPaused()
    }

    private func beginPaused() {
        while let first = paused.first, tryTurn(of: first, isNext: true) { paused.removeFirst() }
    }

    private func beginTurn(of connection: ObjectIdentifier) {
        if !tryTurn(of: connection, isNext: paused.isEmpty) { paused.append(connection) }
    }

    private func nextTurn(of connection: ObjectIdentifier) -> Turn {
        var turn = Turn()
        var bytes = 0
        for waiting in queues[connection] ?? [] {
            let batch = waiting.batch
            bytes += batch.bytes.readableBytes
            guard turn.batches.isEmpty || bytes <= Self.turnBytesMax else { break }
            turn.batches.append(batch)
            turn.compresses = turn.compresses || batch.mayChange
        }
        return turn
    }

    /// Hands a connection's next batches to the first thread; false if some of them have to wait.
    private func tryTurn(of connection: ObjectIdentifier, isNext: Bool) -> Bool {
        let turn = nextTurn(of: connection)
        let compresses = turn.compresses
        if compresses {
            guard isNext, !isCompressing, madeBytes < madeBytesMax else { return false }
            isCompressing = true
        }
        look(into: turn, mayBeDense: false) { [self] results, isNextDense in
            complete(results, of: connection)
            if compresses { isCompressing = false }
            goOn(with: connection, isNextDense: isNextDense)
        }
        return true
    }

    /// Hands them to the second thread, when it is their address's turn.
    private func beginDenseTurn(of connection: ObjectIdentifier, from address: String) {
        denseTurns.run(for: address) { [self] done in
            let turn = nextTurn(of: connection)
            guard !turn.compresses || madeBytes < madeBytesMax else {
                paused.append(connection)
                return done()
            }
            look(into: turn, mayBeDense: true) { [self] results, _ in
                complete(results, of: connection)
                goOn(with: connection)
                done()
            }
        } refused: { [self] in
            complete([.failure(Self.lateness)], of: connection)
            goOn(with: connection)
        }
    }

    /// Has a thread look into the first batch and as many others as there is time for.
    private func look(
        into turn: Turn,
        mayBeDense: Bool,
        then take: @escaping (_ results: [Inspected], _ isNextDense: Bool) -> Void
    ) {
        let bound = NIOLoopBound(take, eventLoop: eventLoop)
        (mayBeDense ? denseExecutor : executor).run { [eventLoop, turnTimeMax] in
            let end = ContinuousClock.now + turnTimeMax
            var results: [Inspected] = []
            var bytesMade = 0
            for batch in turn.batches {
                // What is left comes with the next turn.
                let hasRoom = bytesMade < RecordInspector.turnBytesMax
                guard results.isEmpty || hasRoom && ContinuousClock.now < end
                else { break }
                guard let result = mayBeDense ? batch.result : batch.usualResult else {
                    return eventLoop.execute { [results] in bound.value(results, true) }
                }
                bytesMade += result.bytesMade
                results.append(result)
            }
            eventLoop.execute { [results] in bound.value(results, false) }
        }
    }

    /// Tells what has become of the first batches of a connection.
    private func complete(_ results: [Inspected], of connection: ObjectIdentifier) {
        // What was made counts before anything of it can be released.
        madeBytes += results.reduce(0) { $0 + $1.bytesMade }
        for result in results {
            guard let waiting = queues[connection]?.first else { return }
            // It leaves the queue afterwards: what comes meanwhile must queue up behind it.
            waiting.completion(result)
            queues[connection]?.removeFirst()
        }
    }

    /// Begins the next turn of a connection, and of those that have waited for its last one.
    private func goOn(with connection: ObjectIdentifier, isNextDense: Bool = false) {
        // Otherwise a few megabytes would hold their memory, and a thread, for hours.
        let now = eventLoop.now
        while let first = queues[connection]?.first, first.end <= now {
            complete([.failure(Self.lateness)], of: connection)
        }
        if let address = queues[connection]?.first?.address {
            if isNextDense {
                beginDenseTurn(of: connection, from: address)
            } else {
                beginTurn(of: connection)
            }
        } else {
            queues[connection] = nil
        }
        beginPaused()
    }
}

extension RecordInspector.Inspected {
    /// The bytes of a recompressed batch and of records that wait; 0 if there are none.
    var bytesMade: Int { (try? get())?.bytesMade ?? 0 }
}
