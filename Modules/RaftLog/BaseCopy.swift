import Disk
public import Model
import NIOCore
public import Raft
import RecordBatch
import Synchronization

/// The records that cleaning has left before a place of a group's log, copied from another replica.
///
/// While it exists, the log here is not cleaned. It counts only once the log begins with it:
/// together with a snapshot of the same place, or instead of what is damaged here.
///
/// `@unchecked Sendable`: what changes is touched by the housekeeper alone, by one job at a time,
/// and read elsewhere only after that job has said that all is there.
public final class BaseCopy: @unchecked Sendable {
    /// Where the log is to begin with it.
    let point: LogPoint
    /// The entry before the log's beginning.
    public var index: LogIndex { point.index }
    /// The offset behind the last record before it.
    public var end: Offset { point.nextOffset }

    let store: GroupStore
    /// The base, once all of it is here and durable.
    private(set) var base: LogBase?
    private let writer: BaseWriter
    /// The offset behind the batches that it has.
    private(set) var next: Offset
    private var lastTerm: Term = 0

    fileprivate init(
        _ writer: BaseWriter,
        of store: GroupStore,
        upTo point: LogPoint,
        from first: Offset
    ) {
        self.writer = writer
        self.store = store
        (self.point, next) = (point, first)
    }

    // If it was not finished, its files are removed before the next copy begins.
    deinit { store.bases.endChange() }

    /// Takes the batches that follow; the answer is the offset behind them, nil if they were the
    /// last.
    ///
    /// No bytes mean that nothing is left before `below`. At the end of the copy, an empty batch
    /// then takes the place of the last one: a source that has cleaned further need not have it.
    ///
    /// - Parameters:
    ///   - learntEnd: up to where their source knew all keys when it cleaned. The same holds here,
    ///     since the whole copy comes from one cleaning.
    ///   - below: the offset before which they were wanted.
    func take(
        _ bytes: [UInt8],
        learntEnd: Offset,
        below: Offset
    ) throws(RaftLogError) -> Offset? {
        var left = bytes[...]
        if left.isEmpty {
            if below < end {
                next = max(next, below)
            } else {
                left = BaseWriter.empty(at: end - 1, point.term)[...]
            }
        }
        while !left.isEmpty {
            guard let header = RecordBatchHeader(Array(left.prefix(RecordBatchHeader.size))),
                header.magic == 2, header.batchSize >= RecordBatchHeader.size,
                header.batchSize <= left.count
            else { throw malformed("the bytes are no batches") }
            let batch = Array(left.prefix(header.batchSize))
            left = left.dropFirst(header.batchSize)
            guard crc32c(Array(batch[21...])) == header.crc else {
                throw malformed("the checksum of the batch at \(header.baseOffset) is wrong")
            }
            let term = Term(UInt64(clamping: header.leaderEpoch))
            let isInPlace =
                header.baseOffset >= next && header.offsetCount > 0
                && header.baseOffset.rawValue <= below.rawValue - Int64(header.offsetCount)
                && header.leaderEpoch >= 0 && term >= lastTerm && term <= point.term
            guard isInPlace else {
                throw malformed("the batch at \(header.baseOffset) does not follow \(next)")
            }
            let row = EntryRow(
                index: 0,
                term: term,
                type: .normal,
                flags: [],
                baseOffset: header.baseOffset,
                offsetCount: header.offsetCount,
                maxTimestamp: header.maxTimestamp,
                length: batch.count,
                payloadCRC: 0,
                chain: 0
            )
            writer.add(
                batch,
                row,
                maxTimestamp: header.maxTimestamp,
                isLearnt: row.nextOffset <= learntEnd
            )
            (next, lastTerm) = (row.nextOffset, term)
        }
        let isLast = next == end
        base = try reading { () throws(DiskError) in
            try write(isLast: isLast)
        }
        return isLast ? nil : next
    }

    /// Writes what was taken; the answer is the base if that was all of it.
    private func write(isLast: Bool) throws(DiskError) -> LogBase? {
        do throws(DiskError) {
            try writer.flush()
            return isLast ? try writer.finish() : nil
        } catch {
            // The next try begins anew. Until then these files would take the room of all others.
            if error.isOutOfRoom { try? writer.discard() }
            throw error
        }
    }

    private func malformed(_ reason: String) -> RaftLogError {
        .malformedEntry(group: writer.identity.group, index: index, reason: reason)
    }
}

/// Some of the batches before a log's beginning, for a replica that copies them.
public struct CopiedBatches: Sendable {
    /// The batches, end to end; empty if there are none from the wanted offset on.
    public let bytes: [UInt8]
    /// What was left out before them, because no replica can read it any more.
    public let lost: DamagedEntry?
    /// Changes whenever cleaning may have left other batches: a whole copy must come from one
    /// cleaning.
    ///
    /// Otherwise it could hold a record and miss its deletion, which was cleaned away meanwhile.
    public let mark: UInt64
    /// Up to where only the latest record of each key is left.
    public let learntEnd: Offset

    /// Whether no further batches have to be asked for, up to an offset.
    public func isLast(before end: Offset) -> Bool {
        var left = bytes[...]
        while let header = RecordBatchHeader(Array(left.prefix(RecordBatchHeader.size))) {
            guard header.batchSize >= RecordBatchHeader.size else { return false }
            if header.lastOffset.rawValue >= end.rawValue - 1 { return true }
            left = left.dropFirst(header.batchSize)
        }
        return bytes.isEmpty
    }
}

extension LogDirectory {
    /// Begins to copy what is left of the records before a snapshot's place.
    ///
    /// - Parameter completion: called on the housekeeper's or the writer's thread; nil if nothing
    ///   is left before the snapshot, or if the log here is being cleaned or copied already.
    public func copyBase(
        of group: RaftGroupID,
        before snapshot: Snapshot,
        completion: @escaping @Sendable (Result<BaseCopy?, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        guard let state = SnapshotState(snapshot.data), let first = state.baseStart else {
            return completion(.success(nil))
        }
        guard store.bases.beginChange() else {
            // The log is about to be replaced: its own cleaning is of no use any more.
            store.bases.endCleaning()
            return completion(.success(nil))
        }
        let point = LogPoint(
            index: snapshot.metadata.index,
            term: snapshot.metadata.term,
            chain: state.chain,
            nextOffset: state.nextOffset
        )
        begin(point, from: first, store, LogBase.ending, completion: completion)
    }

    /// Makes the directory of a copy; the caller keeps others from changing the log's beginning.
    func begin(
        _ point: LogPoint,
        from first: Offset,
        _ store: GroupStore,
        _ ending: String,
        completion: @escaping @Sendable (Result<BaseCopy?, RaftLogError>) -> Void
    ) {
        makeRoom(in: store) { result in
            let copy = result.flatMap { () -> Result<BaseCopy?, RaftLogError> in
                do throws(RaftLogError) {
                    return .success(try self.open(point, from: first, store, ending))
                } catch { return .failure(error) }
            }
            if case .failure(let error) = copy {
                store.bases.endChange()
                self.writer.failIfBroken(error)
            }
            completion(copy)
        }
    }

    /// Makes the group's directory, which a replica without entries lacks, and takes away what
    /// earlier attempts have left there.
    private func makeRoom(
        in store: GroupStore,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        let writer = writer
        writer.executor.run {
            let group = store.state.identity.group
            // No directory is made for a group that is deleted by now.
            guard writer.store(of: group) === store, !writer.hasFailed else {
                return completion(.failure(.unknownGroup(group)))
            }
            do throws(DiskError) {
                try writer.withSegments { () throws(DiskError) in
                    try store.makeDirectory(writer.segments)
                }
            } catch { return completion(.failure(.disk(error))) }
            writer.background.run {
                let start = store.view.withLock { $0.start.index }
                do throws(DiskError) {
                    let left = try LogBase.leftovers(
                        in: store.directory,
                        after: start,
                        writer.files
                    )
                    writer.remove(left, completion: completion)
                } catch { completion(.failure(.disk(error))) }
            }
        }
    }

    private func open(
        _ point: LogPoint,
        from first: Offset,
        _ store: GroupStore,
        _ ending: String
    ) throws(RaftLogError) -> BaseCopy {
        guard !writer.hasFailed else { throw .halted }
        let (writer, cluster) = (writer, cluster ?? ClusterID(.zero))
        let identity = store.view.withLock { $0.identity }
        let base = try reading { () throws(DiskError) in
            try BaseWriter(
                point.index,
                of: identity,
                in: store.directory,
                from: first,
                writer,
                cluster,
                ending: ending
            )
        }
        return BaseCopy(base, of: store, upTo: point, from: first)
    }

    /// Adds the batches that follow to a copy; none if nothing is left up to its end.
    ///
    /// - Parameters:
    ///   - learntEnd: what their source has said with them; see ``CopiedBatches``.
    ///   - below: the offset before which they were wanted; nil for all up to the copy's end.
    ///   - completion: called on the housekeeper's thread: the offset behind them, or nil if they
    ///     were the last; then all of it is durable. After an error the copy is worthless.
    public func add(
        _ batches: [UInt8],
        to copy: BaseCopy,
        learntEnd: Offset,
        below: Offset? = nil,
        completion: @escaping @Sendable (Result<Offset?, RaftLogError>) -> Void
    ) {
        let writer = writer
        writer.background.run {
            do throws(RaftLogError) {
                guard !writer.hasFailed else { throw .halted }
                let below = min(below ?? copy.end, copy.end)
                completion(.success(try copy.take(batches, learntEnd: learntEnd, below: below)))
            } catch {
                writer.failIfBroken(error)
                completion(.failure(error))
            }
        }
    }

    /// Reads batches for a replica that copies what is before a place.
    ///
    /// - Parameters:
    ///   - skipsDamaged: whether to leave out what is damaged, because no other replica has it.
    ///     A base that cannot be read as a whole is never left out: its batches may be whole.
    ///     Whole batches that only lack their rows are never left out either.
    ///   - firstKept: records before it are deleted, so damage among them holds up no copy.
    ///   - completion: called on the reader's thread.
    public func readForCopy(
        _ group: RaftGroupID,
        from: Offset,
        below: Offset,
        maxBytes: Int,
        skipsDamaged: Bool,
        firstKept: Offset = 0,
        completion: @escaping @Sendable (Result<CopiedBatches, RaftLogError>) -> Void
    ) {
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> CopiedBatches in
            let first = reader.view.base?.firstOffset ?? reader.view.start.nextOffset
            let mark = reader.view.base?.mark ?? reader.view.start.chain
            let learntEnd = reader.view.base?.learntEnd ?? 0
            var (from, lost) = (max(from, first), DamagedEntry?.none)
            while from < below {
                do throws(RaftLogError) {
                    let bytes = try reader.batchesFromBase(
                        from: from,
                        below: below,
                        maxBytes: maxBytes
                    )
                    let found = Array(bytes.readableBytesView)
                    return CopiedBatches(
                        bytes: found,
                        lost: lost,
                        mark: mark,
                        learntEnd: learntEnd
                    )
                } catch {
                    switch error {
                    // Damage to a whole base names its directory, and not one of its files.
                    case .baseDamaged(let entry) where entry.path == reader.view.base?.directory:
                        guard from < firstKept else { throw error }
                        from = firstKept
                    case .entryDamaged(let entry) where skipsDamaged && entry.nextOffset > from,
                        .baseDamaged(let entry) where skipsDamaged && entry.nextOffset > from:
                        guard !entry.mayBeWhole else { throw error }
                        if entry.nextOffset > firstKept, try reader.hidesWholeBatch(behind: error) {
                            throw error
                        }
                        (from, lost) = (entry.nextOffset, lost?.joined(with: entry) ?? entry)
                    case .entryDamaged, .baseDamaged:
                        guard from < firstKept else { throw error }
                        from = firstKept
                    default: throw error
                    }
                }
            }
            return CopiedBatches(bytes: [], lost: lost, mark: mark, learntEnd: learntEnd)
        }
        let checked = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> CopiedBatches in
            let copied = try body(reader)
            guard copied.lost != nil else { return copied }
            // Records are left out only if the disk gives all that it has of them.
            return try strictly(reader.files.store) { files throws(RaftLogError) in
                try body(reader.through(files))
            }
        }
        read(group, until: { $0.written.nextOffset >= below }, checked, completion: completion)
    }
}

extension SegmentReader {
    /// Whether some of the batches that an error calls damaged are whole, and only lack their rows.
    fileprivate func hidesWholeBatch(behind error: RaftLogError) throws(RaftLogError) -> Bool {
        var reader = self
        let last: LogIndex
        switch error {
        case .entryDamaged(let entry): last = entry.last
        case .baseDamaged(let entry):
            guard let base = view.base else { return false }
            reader.view = base.view
            last = entry.last
        default: return false
        }
        guard let span = reader.view.span(holding: last) else { return false }
        return try reader.hidesWholeBatch(reader.row(at: last), in: span)
    }
}

extension DamagedEntry {
    /// These entries together with the damaged ones that follow them.
    fileprivate func joined(with next: DamagedEntry) -> DamagedEntry {
        DamagedEntry(
            index: index,
            last: next.last,
            baseOffset: baseOffset,
            nextOffset: next.nextOffset,
            path: path,
            reason: reason
        )
    }
}

extension LogWriter {
    /// Removes files and directories, the last one first, with reads in between.
    fileprivate func remove(
        _ paths: [String],
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        guard let path = paths.last else { return completion(.success(())) }
        background.run { [self] in
            do throws(DiskError) {
                if try files.kind(of: path) == .directory {
                    try files.removeDirectory(path)
                } else {
                    try files.remove(path)
                }
            } catch { return completion(.failure(.disk(error))) }
            remove(paths.dropLast(), completion: completion)
        }
    }
}
