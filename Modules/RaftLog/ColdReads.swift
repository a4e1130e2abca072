import Disk
import Model
import Synchronization

// Who reads segments, and what has to wait for that.
//
// A read looks at the log's view of that moment. Files that are no longer in view are removed, cut
// and replaced when the reads that began before have ended: so none disappears under a reader.
extension LogWriter {
    /// The thread that reads a group's segments for clients and other replicas.
    ///
    /// It is always the same one, so that reads of a group are carried out in order; but one that
    /// needs entries which are in no segment yet comes here only when these are written, and others
    /// may overtake it.
    func reader(of group: RaftGroupID) -> any DiskExecutor {
        guard !readers.isEmpty else { return background }
        return readers[group.thread(of: readers.count)]
    }

    /// Does something when the reads of a group have ended that may have its former files in view.
    ///
    /// - Parameter body: hands its work to the housekeeper, and does none itself: where that reads,
    ///   too, it is called at once, since no read is under way when the housekeeper gets to it.
    func afterReads(of group: RaftGroupID, _ body: @escaping @Sendable () -> Void) {
        guard !readers.isEmpty else { return body() }
        reader(of: group).run(body)
    }

    /// Runs a step on the housekeeper's thread when those reads have ended.
    func backgroundStep(
        afterReadsOf group: RaftGroupID,
        _ body: @escaping @Sendable () throws(DiskError) -> Void
    ) {
        afterReads(of: group) { self.backgroundStep(body) }
    }

    /// Notes the reads of all groups that are under way.
    func readsUnderWay() -> DiskWorkUnderWay {
        let reads = DiskWorkUnderWay(threads: readers.count)
        for reader in readers { reader.run { reads.endOnThread() } }
        return reads
    }
}

extension LogDirectory {
    /// Notes the reads for clients and other replicas that are under way.
    ///
    /// Without a housekeeper's thread they count as ended at once.
    public func readsUnderWay() -> DiskWorkUnderWay { writer.readsUnderWay() }

    /// The same for what is being written to the write-ahead log and to segments.
    ///
    /// Both are written in short turns, so this ends soon however much is queued. But it lasts
    /// while the writer waits for the disk's other work, as for a checkpoint that frees a file.
    public func writesUnderWay() -> DiskWorkUnderWay {
        let writer = writer
        guard !writer.readers.isEmpty else { return DiskWorkUnderWay(threads: 0) }
        let writes = DiskWorkUnderWay(threads: 2)
        writer.executor.run {
            writer.watchedWrites.append(writes)
            writer.endWatchedWrites()
        }
        writer.segmentExecutor.run { writes.endOnThread() }
        return writes
    }
}

/// The reads or writes that were under way, or waited for their turn, at one moment.
///
/// - Thread: any.
public final class DiskWorkUnderWay: Sendable {
    private struct State {
        /// How many threads are not through with them.
        var threads: Int
        var waiting: [@Sendable () -> Void] = []
    }

    private let state: Mutex<State>

    init(threads: Int) { state = Mutex(State(threads: threads)) }

    /// Whether all of them have ended.
    public var haveEnded: Bool { state.withLock { $0.threads == 0 } }

    func endOnThread() {
        let waiting = state.withLock { state in
            state.threads -= 1
            return state.threads == 0 ? state.waiting : []
        }
        for body in waiting { body() }
    }

    /// Calls `body` once all of them have ended, on a reader's thread; at once if they have.
    func whenEnded(_ body: @escaping @Sendable () -> Void) {
        let haveEnded = state.withLock { state in
            if state.threads > 0 { state.waiting.append(body) }
            return state.threads == 0
        }
        if haveEnded { body() }
    }
}

/// Notices who reads a log in order, and has the disk read on for them.
///
/// A reader that begins where one of the last reads has ended will probably read on. So as
/// much again is brought into memory, while the answer is on its way.
///
/// - Thread: any.
final class SequentialReads: Sendable {
    private struct State {
        /// Where the last reads have ended, the newest one last.
        var ends: [Offset] = []
        /// What is to be read ahead.
        var next: (file: any OpenFile, position: UInt64, count: Int)?
    }

    /// So many readers of one log are told apart.
    static let readersMax = 8
    /// The most that is read ahead at once; bytes.
    static let bytesMax: UInt64 = 4 << 20

    private let state = Mutex(State())

    /// Notes a read of whole batches.
    ///
    /// - Parameters:
    ///   - bytes: how many it has read.
    ///   - position: where these end in the file.
    ///   - end: where the file's batches end: what is behind may be written at this moment.
    func note(
        from first: Offset,
        to next: Offset,
        _ bytes: Int,
        of file: any OpenFile,
        upTo position: UInt64,
        before end: UInt64
    ) {
        state.withLock { state in
            let former = state.ends.firstIndex(of: first)
            if let former {
                state.ends.remove(at: former)
                let count = min(UInt64(bytes), end - min(position, end), Self.bytesMax)
                if count > 0 { state.next = (file, position, Int(count)) }
            } else if state.ends.count == Self.readersMax {
                state.ends.removeFirst()
            }
            state.ends.append(next)
        }
    }

    /// Has the disk read on, if the last read was one of several in order.
    func readAhead() {
        let next = state.withLock { state in
            defer { state.next = nil }
            return state.next
        }
        if let next { next.file.readAhead(next.count, at: next.position) }
    }
}

extension RaftGroupID {
    /// Which of so many threads reads for this group, counted from 0.
    ///
    /// The remainder of the number would not do. Brokers take turns in leading partitions, so each
    /// of four brokers leads every fourth group: with two threads, one would get all of these.
    ///
    /// - Source: Knuth's multiplicative hashing. The factor, 0.4592 of 2^16, was found by trying
    ///   which one spreads best for up to 12 brokers.
    func thread(of count: Int) -> Int {
        (Int(UInt16(truncatingIfNeeded: rawValue) &* 30_095) * count) >> 16
    }
}
