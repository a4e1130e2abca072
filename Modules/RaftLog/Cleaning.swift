import Disk
import Model
import Raft
import RecordBatch
import Synchronization

/// One cleaning of a group's log: what is left of its beginning becomes a new ``LogBase``.
///
/// It runs in slices on the housekeeper's thread, with other work in between, and holds one slice
/// in memory.
/// Until the write-ahead log says that the log begins anew, everything is as it was.
///
/// `@unchecked Sendable`: its slices follow each other, each started by the one before it.
final class Cleaning: @unchecked Sendable {
    typealias Answer = @Sendable (Result<CleaningReport?, RaftLogError>) -> Void

    /// What the next slice does.
    private enum Work {
        /// Removes a file that an earlier attempt has left.
        case clearAway([String])
        case choosePlace
        case scanBase(from: LogIndex)
        case scan(from: LogIndex)
        case cleanBase(from: LogIndex)
        case clean(from: LogIndex)
        case finish
    }

    /// Why a cleaning ends early.
    private enum End: Error {
        /// The log has another beginning by now, or there is nothing to clean.
        case nothingToDo
        case failed(RaftLogError)
    }

    /// A place that no log reaches.
    private static let never = LogIndex(UInt64.max)
    /// About how many bytes of batches one slice reads.
    private static let sliceBytes = 512 << 10
    /// A slice ends early when so many bytes were decompressed: its batches may hold gigabytes.
    private static let sliceUnpackedBytes = 8 << 20
    /// `EIO`, for a disk that gives other bytes from one read to the next.
    private static let readError: Int32 = 5

    private let directory: LogDirectory
    private let store: GroupStore
    private let cleaner: any LogCleaner
    private let applied: LogIndex
    private let answer: Answer
    /// The log as it was when the place was chosen; its beginning stays as it is until the end.
    private var reader: SegmentReader
    private let states: StatePointFiles
    private var work: Work = .clearAway([])
    /// Where the log is to begin.
    private var place = LogPoint(index: 0, term: 0, chain: 0, nextOffset: 0)
    /// The first batch of the old base, and the first entry, of which the cleaner has not learnt.
    private var unlearnt: (inBase: LogIndex, inLog: LogIndex) =
        (Cleaning.never, Cleaning.never)
    /// Whether nobody else can have what is damaged here: then it stays as it is.
    private var isOnlyCopy = false
    /// The base offsets of the damaged batches, whose keys the cleaner could not learn.
    private var passedOver: Set<Offset> = []
    private var base: BaseWriter?
    private var bytesBefore: UInt64 = 0

    private var writer: LogWriter { directory.writer }
    private var start: LogPoint { reader.view.start }

    /// - Parameter store: a group's that no other cleaning is at work on.
    init(
        _ store: GroupStore,
        in directory: LogDirectory,
        upTo applied: LogIndex,
        by cleaner: any LogCleaner,
        answer: @escaping Answer
    ) {
        self.directory = directory
        self.store = store
        self.applied = applied
        self.cleaner = cleaner
        self.answer = answer
        reader = directory.segments(store)
        states = directory.statePoints(store)
    }

    /// Begins, as soon as the writer has said who else has the log.
    func begin() {
        writer.executor.run { [self] in
            isOnlyCopy = store.state.hasNoOtherVoter
            run()
        }
    }

    /// Goes on behind what waits for the housekeeper.
    private func run() {
        writer.background.run { [self] in
            do throws(End) {
                if case .finish = work { return try finish() }
                try takeSlice()
                run()
            } catch { end(error) }
        }
    }

    /// Whether the log still is the one that is being cleaned.
    private func check() throws(End) {
        if writer.hasFailed { throw .failed(writer.queue.withLock { $0.failure } ?? .halted) }
        let group = reader.view.identity.group
        guard writer.store(of: group) === store else { throw .failed(.unknownGroup(group)) }
        let (now, base) = store.view.withLock { ($0.start, $0.base) }
        guard !store.bases.isCleaningUnwanted, now == start, base === reader.view.base else {
            throw .nothingToDo
        }
    }

    private func takeSlice() throws(End) {
        try check()
        do throws(RaftLogError) { work = try next() } catch {
            // A group that is deleted at this moment has lost its files.
            try check()
            throw .failed(error)
        }
        if case .finish = work, base == nil { throw .nothingToDo }
    }

    private func next() throws(RaftLogError) -> Work {
        switch work {
        case .clearAway(let paths): return try clearAway(paths)
        case .choosePlace:
            // The entry with which a segment ends may have been written since.
            let now = directory.segments(store)
            guard now.view.start == start else { return .finish }
            reader = now
            // Fails at once if the old base is damaged as a whole.
            if let base = reader.view.base { try reader.readBase(base) { _ in } }
            let first = try firstUnlearnt()
            // A base with keys that were not learnt is cleaned again, even without a new beginning.
            let isLearnt = reader.view.base.map { first > $0.view.written.index } ?? true
            let newest = try place(before: applied + 1)
            guard let newest = newest ?? (isLearnt ? nil : start) else { return .finish }
            place = newest
            return .scanBase(from: first)
        case .scanBase(let index):
            guard let old = reader.view.base, index <= old.view.written.index else {
                return .scan(from: start.index + 1)
            }
            let (next, isFull) = try reader.readBase(old) { reader throws(RaftLogError) in
                try scan(reader, from: index, through: old.view.written.index)
            }
            guard isFull else { return .scanBase(from: next) }
            // Without anything learnt, all of it would be written again as it is.
            guard try firstUnlearnt() < next else { return .finish }
            unlearnt = (next, start.index + 1)
            place = start
            return try beginBase()
        case .scan(let index):
            guard index <= place.index else { return try beginBase() }
            return try scanLog(from: index)
        case .cleanBase(let index):
            guard let old = reader.view.base else { return .clean(from: start.index + 1) }
            let end = old.view.written.index
            let next = try reader.readBase(old) { reader throws(RaftLogError) in
                try clean(reader, from: index, through: end, unlearnt.inBase)
            }
            return next > end ? .clean(from: start.index + 1) : .cleanBase(from: next)
        case .clean(let index):
            let next = try clean(reader, from: index, through: place.index, unlearnt.inLog)
            return next > place.index ? .finish : .clean(from: next)
        case .finish: return .finish
        }
    }

    private func scanLog(from index: LogIndex) throws(RaftLogError) -> Work {
        do throws(RaftLogError) {
            let (next, isFull) = try scan(reader, from: index, through: place.index)
            guard isFull else { return .scan(from: next) }
            unlearnt.inLog = next
            return try beginBase(before: next)
        } catch {
            // What is before a damaged entry can be cleaned; the next cleaning tells of it.
            guard case .entryDamaged(let entry) = error, let nearer = try place(before: entry.index)
            else { throw error }
            place = nearer
            return try beginBase()
        }
    }

    // MARK: The new beginning

    /// The newest place before an entry where the log can begin: with a whole state; nil if none.
    private func place(before index: LogIndex) throws(RaftLogError) -> LogPoint? {
        let written = reader.view.written.index
        for place in try states.indexes()
        where place < index && place > start.index && place <= written {
            if let point = try directory.beginning(at: place, states, reader) { return point }
        }
        return nil
    }

    /// The first place from an entry on where the log can begin.
    private func place(from index: LogIndex) throws(RaftLogError) -> LogPoint? {
        for place in try states.indexes().reversed() where place >= index {
            if let point = try directory.beginning(at: place, states, reader) { return point }
        }
        return nil
    }

    // MARK: Slices

    /// Removes one of the files that earlier attempts have left; at first it looks for them.
    private func clearAway(_ paths: [String]) throws(RaftLogError) -> Work {
        let files = writer.files
        let left = try reading { () throws(DiskError) -> [String] in
            guard let path = paths.last else {
                return try LogBase.leftovers(in: store.directory, after: start.index, files)
            }
            if try files.kind(of: path) == .directory {
                try files.removeDirectory(path)
            } else {
                try files.remove(path)
            }
            return paths.dropLast()
        }
        return left.isEmpty ? .choosePlace : .clearAway(left)
    }

    /// Has the cleaner learn of some batches; the answer is the next one, and whether it has no
    /// more memory for that.
    private func scan(
        _ reader: SegmentReader,
        from index: LogIndex,
        through last: LogIndex
    ) throws(RaftLogError) -> (next: LogIndex, isFull: Bool) {
        let (batches, next) = try reader.wholeBatches(
            from: index,
            through: last,
            maxBytes: Self.sliceBytes,
            keepsDamaged: isOnlyCopy,
            firstKept: cleaner.firstOffset
        )
        let enough = cleaner.bytesUnpacked + Self.sliceUnpackedBytes
        passedOver.formUnion(batches.filter(\.isDamaged).map(\.row.baseOffset))
        for batch in batches where !batch.isDamaged {
            guard cleaner.bytesUnpacked < enough else { return (batch.row.index, false) }
            guard RecordBatchHeader(batch.bytes)?.recordCount != 0 else { continue }
            if try !cleaner.scan(batch.row, batch.bytes) { return (batch.row.index, true) }
        }
        return (next, false)
    }

    /// The first batch of the old base whose keys were not all known when it was cleaned.
    private func firstUnlearnt() throws(RaftLogError) -> LogIndex {
        guard let old = reader.view.base else { return 1 }
        return try reader.readBase(old) { reader throws(RaftLogError) in
            try reader.firstUnlearnt()
        }
    }

    /// Ends the learning before an entry: the new beginning comes before it, or soon after.
    private func beginBase(before index: LogIndex) throws(RaftLogError) -> Work {
        var nearer = try place(before: index)
        if nearer == nil { nearer = try place(from: index) }
        guard let nearer else { return .finish }
        place = nearer
        return try beginBase()
    }

    private func beginBase() throws(RaftLogError) -> Work {
        let (writer, identity) = (writer, reader.view.identity)
        let cluster = directory.cluster ?? ClusterID(.zero)
        base = try reading { () throws(DiskError) in
            try BaseWriter(
                place.index,
                of: identity,
                in: store.directory,
                from: reader.view.base?.firstOffset ?? start.nextOffset,
                writer,
                cluster,
                ending: place == start ? LogBase.copyEnding : LogBase.ending
            )
        }
        return .cleanBase(from: 1)
    }

    /// Writes what is left of some batches; the answer is the entry behind them.
    ///
    /// - Parameter unlearnt: from there on they stay as they are: a deletion could go, and what it
    ///   has deleted stay.
    private func clean(
        _ reader: SegmentReader,
        from index: LogIndex,
        through last: LogIndex,
        _ unlearnt: LogIndex
    ) throws(RaftLogError) -> LogIndex {
        guard let base, index <= last else { return last + 1 }
        let (batches, next) = try reader.wholeBatches(
            from: index,
            through: last,
            maxBytes: Self.sliceBytes,
            keepsDamaged: isOnlyCopy,
            firstKept: cleaner.firstOffset
        )
        let enough = cleaner.bytesUnpacked + Self.sliceUnpackedBytes
        var rest = batches[...]
        while cleaner.bytesUnpacked < enough, let batch = rest.popFirst() {
            try add(batch, to: base, isLearnt: batch.row.index < unlearnt)
        }
        try reading { () throws(DiskError) in try base.flush() }
        return rest.first?.row.index ?? next
    }

    /// Writes what is left of a batch, if anything is.
    private func add(
        _ batch: StoredBatch,
        to base: BaseWriter,
        isLearnt: Bool
    ) throws(RaftLogError) {
        let (row, bytes) = (batch.row, batch.bytes)
        bytesBefore += UInt64(row.length)
        if batch.isDamaged {
            // The last batch stays in any case: a base ends where its log begins.
            if row.nextOffset <= cleaner.firstOffset, row.nextOffset < place.nextOffset { return }
            let time = row.maxTimestamp
            return base.add(bytes, row, maxTimestamp: time, isLearnt: isLearnt, isDamaged: true)
        }
        // It is whole now, but its keys are unknown: a deletion in it would go without having
        // deleted anything.
        if passedOver.contains(row.baseOffset) {
            throw .disk(DiskError(.read, store.directory, Self.readError))
        }
        let isEmpty = RecordBatchHeader(bytes)?.recordCount == 0
        switch isEmpty ? .nothing : isLearnt ? try cleaner.clean(row, bytes) : .whole {
        case .whole: base.add(bytes, row, maxTimestamp: row.maxTimestamp, isLearnt: isLearnt)
        case .smaller(let left, let time):
            base.add(left, row, maxTimestamp: time, isLearnt: isLearnt)
        case .nothing where row.nextOffset == place.nextOffset:
            // The last batch stays, without records, so that readers reach the end.
            let empty = BaseWriter.emptied(bytes)
            base.add(empty, row, maxTimestamp: -1, isLearnt: isLearnt)
        case .nothing: break
        }
    }

    // MARK: The end

    /// Makes the base and the state behind it durable, and lets the log begin there.
    private func finish() throws(End) {
        try check()
        guard let base else { throw .nothingToDo }
        var new: LogBase?
        do throws(RaftLogError) {
            if place == start { return try replaceOld(by: base) }
            // The log goes on with its old beginning if the new one's state was lost meanwhile.
            guard try directory.keepState(at: place.index, states) else { return end(.nothingToDo) }
            new = try reading { () throws(DiskError) in try base.finish() }
        } catch {
            try check()
            throw .failed(error)
        }
        let report = CleaningReport(bytesBefore: bytesBefore, bytesAfter: base.batchBytes)
        writer.begin(store, from: start, at: place, with: new) { [self, new] result in
            if case .failure(let error) = result {
                // The log may begin with it all the same: a close may come before the last word.
                self.base = nil
                return end(.failed(error))
            }
            guard store.view.withLock({ $0.start.index >= place.index && $0.base === new }) else {
                return end(.nothingToDo)
            }
            store.bases.endChange()
            answer(.success(report))
        }
    }

    /// Puts the new base in the place of the old one: the log begins where it did.
    private func replaceOld(by base: BaseWriter) throws(RaftLogError) {
        let report = CleaningReport(bytesBefore: bytesBefore, bytesAfter: base.batchBytes)
        try reading { () throws(DiskError) in
            guard let old = reader.view.base, let new = try base.finish() else {
                return end(.nothingToDo)
            }
            try writer.replace(old, by: new, of: store) { [self] isReplaced in
                store.bases.endChange()
                answer(.success(isReplaced ? report : nil))
            }
        }
    }

    /// Gives up; what was written is taken away, now or before the next cleaning.
    private func end(_ reason: End) {
        writer.background.run { [self] in
            if !writer.hasFailed {
                do throws(DiskError) { try base?.discard() } catch {
                    writer.failIfBroken(.disk(error))
                }
            }
            store.bases.endChange()
            guard case .failed(let error) = reason else { return answer(.success(nil)) }
            writer.failIfBroken(error)
            answer(.failure(error))
        }
    }
}
