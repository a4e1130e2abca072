import DequeModule
import Disk
import FoundationEssentials
import NIOCore
import RecordBatch

/// Looks into batches before they enter the log: into small plain ones at once, into others on a
/// thread that does nothing else, which also compresses them as their topic wants.
///
/// - Thread: the broker's event loop, on which completions come too.
/// - Invariant: the batches of one connection are completed in the order in which they came, since
///   producers number them. Connections take turns, so that one with heavy batches delays the
///   others by one turn of its own and no more.
final class RecordInspector {
    /// A batch with a valid header, and what holds for its records.
    struct Batch: Sendable {
        var bytes: ByteBuffer
        var header: RecordBatchHeader
        var rules: RecordRules
        /// When it came, in milliseconds since 1970; 0 where that makes no difference.
        var now: Int64

        init(_ bytes: ByteBuffer, _ header: RecordBatchHeader, _ rules: RecordRules) {
            self.bytes = bytes
            self.header = header
            self.rules = rules
            now = rules.limitsTimes ? Int64(Date.now.timeIntervalSince1970 * 1_000) : 0
        }

        fileprivate var result: Inspected { rules.admit(bytes, header, now: now) }

        /// Whether new bytes may be made of it, perhaps far more than it has.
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
        var completion: Completion
    }

    /// The largest plain batch that the event loop looks into: half a millisecond at worst.
    static let lightBytesMax = 256 << 10
    /// How much of one connection is looked into, or made, before it is the next one's turn.
    static let turnBytesMax = 1 << 20

    private let eventLoop: any EventLoop
    private let executor: any DiskExecutor
    /// While recompressed batches take so many bytes, no others are made.
    ///
    /// A short request may become gigabytes, which no limit for requests holds back.
    private let madeBytesMax: Int
    /// After how long another connection has its turn: a short batch may take long to decompress.
    private let turnTimeMax: Duration
    /// By connection; those at the front are with the thread.
    private var queues: [ObjectIdentifier: Deque<Waiting>] = [:]
    /// What recompressed batches take that were not released yet.
    private var madeBytes = 0
    /// Whether the thread has a turn in which it compresses.
    private var isCompressing = false
    /// Connections that have batches to recompress and wait for their turn, in order.
    private var paused: Deque<ObjectIdentifier> = []

    init(
        eventLoop: any EventLoop,
        executor: any DiskExecutor,
        madeBytesMax: Int = 32 << 20,
        turnTimeMax: Duration = .milliseconds(50)
    ) {
        self.eventLoop = eventLoop
        self.executor = executor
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
        completion: @escaping Completion
    ) {
        if let result = inspectAtOnce(batch, of: connection) { return completion(result) }
        queues[connection, default: []].append(Waiting(batch: batch, completion: completion))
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

    /// Hands a connection's next batches to the thread; false if some of them have to wait.
    private func tryTurn(of connection: ObjectIdentifier, isNext: Bool) -> Bool {
        var turn: [Batch] = []
        var bytes = 0
        var compresses = false
        for waiting in queues[connection] ?? [] {
            let batch = waiting.batch
            bytes += batch.bytes.readableBytes
            guard turn.isEmpty || bytes <= Self.turnBytesMax else { break }
            turn.append(batch)
            compresses = compresses || batch.mayChange
        }
        if compresses {
            guard isNext, !isCompressing, madeBytes < madeBytesMax else { return false }
            isCompressing = true
        }
        let inspector = NIOLoopBound(self, eventLoop: eventLoop)
        executor.run { [eventLoop, turn, compresses, turnTimeMax] in
            let results = Self.look(into: turn, atMost: turnTimeMax)
            eventLoop.execute {
                inspector.value.endTurn(of: connection, results, compressed: compresses)
            }
        }
        return true
    }

    /// Looks into the first batch and as many others as there is time for.
    private static func look(into turn: [Batch], atMost timeMax: Duration) -> [Inspected] {
        let end = ContinuousClock.now + timeMax
        var results: [Inspected] = []
        var bytesMade = 0
        for batch in turn {
            // What is left comes with the next turn.
            guard results.isEmpty || bytesMade < turnBytesMax && ContinuousClock.now < end
            else { break }
            let result = batch.result
            bytesMade += result.bytesMade
            results.append(result)
        }
        return results
    }

    private func endTurn(
        of connection: ObjectIdentifier,
        _ results: [Inspected],
        compressed: Bool
    ) {
        // What was made counts before anything of it can be released.
        madeBytes += results.reduce(0) { $0 + $1.bytesMade }
        for result in results {
            guard let waiting = queues[connection]?.first else { return }
            // It leaves the queue afterwards: what comes meanwhile must queue up behind it.
            waiting.completion(result)
            queues[connection]?.removeFirst()
        }
        if compressed { isCompressing = false }
        if queues[connection]?.isEmpty == true {
            queues[connection] = nil
        } else {
            beginTurn(of: connection)
        }
        beginPaused()
    }
}

extension RecordInspector.Inspected {
    /// The bytes of a recompressed batch and of records that wait; 0 if there are none.
    var bytesMade: Int { (try? get())?.bytesMade ?? 0 }
}
