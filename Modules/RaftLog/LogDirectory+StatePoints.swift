import Disk
public import Model
import Raft
import Synchronization

/// State points: see ``StatePoint``.
extension LogDirectory {
    func statePoints(_ store: GroupStore) -> StatePointFiles {
        let identity = store.view.withLock { $0.identity }
        return StatePointFiles(directory: store.directory, identity: identity, files: writer.files)
    }

    /// The last entries of a group's segments, but for the one that grows.
    public func segmentEnds(of group: RaftGroupID) -> Set<LogIndex> {
        let spans = writer.store(of: group)?.view.withLock { $0.spans } ?? []
        return Set(spans.dropLast().map(\.last))
    }

    /// Saves the state that a group had after an entry.
    ///
    /// As a rule nothing depends on it: without room there is none, and the one before it counts.
    ///
    /// - Parameters:
    ///   - row: the entry's, which is committed and stable here.
    ///   - syncs: whether it is made durable, and that before older ones are removed.
    ///   - state: makes the state's bytes; called on the housekeeper's thread.
    ///   - completion: called on the housekeeper's thread with the number of bytes.
    public func saveState(
        _ group: RaftGroupID,
        after row: EntryRow,
        syncs: Bool = false,
        _ state: @escaping @Sendable () -> [UInt8],
        completion: @escaping @Sendable (Result<Int, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        // Segments of older releases have ended without a command.
        let endsSegment =
            row.flags.contains(.endsSegment) || segmentEnds(of: group).contains(row.index)
        let files = endsSegment ? statePoints(store) : statePoints(store).recent
        let (writer, cluster) = (writer, cluster ?? ClusterID(.zero))
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> Int in
            guard !writer.hasFailed else { throw .halted }
            // Not even the group's directory has found room.
            if reader.view.written.index < row.index,
                try !writer.files.has(.directory, at: store.directory)
            {
                throw .disk(.outOfRoom(store.directory))
            }
            let bytes = files.encoded(state(), at: LogPoint(after: row), cluster)
            try reading { () throws(DiskError) in try files.write(bytes, at: row.index) }
            if syncs { try self.keep(bytes, at: row.index, files) }
            try reading { () throws(DiskError) in
                // A base that is being made is worthless without the state at its end.
                if endsSegment, !store.bases.isBeingChanged { try files.thinOut(in: reader.view) }
                try files.recent.remove(before: row.index)
            }
            return bytes.count
        }
        // Then its directory is there.
        let isEnough = { @Sendable (view: GroupView) in view.written.index >= row.index }
        read(group, on: writer.background, until: isEnough, body) { result in
            if case .failure(let error) = result { writer.failIfBroken(error) }
            completion(result)
        }
    }

    /// The newest state that is saved for a log and committed; nil if it is none but the first.
    ///
    /// - Thread: meant for the start; blocks.
    /// - Throws: `damaged` if the log does not reach back to any that is whole; `readRefused`.
    public func loadState(of log: GroupLog) throws(RaftLogError) -> StatePoint? {
        try refusedReads.watch(writer.files) { disk throws(RaftLogError) in
            try loadState(of: log, from: disk)
        }
    }

    private func loadState(
        of log: GroupLog,
        from disk: any FileStore
    ) throws(RaftLogError) -> StatePoint? {
        let group = log.identity.group
        guard let store = writer.store(of: group) else { throw .unknownGroup(group) }
        let reader = segmentsAtStart(store).through(disk)
        let (start, identity) = (reader.view.start, reader.view.identity)
        let files = StatePointFiles(directory: store.directory, identity: identity, files: disk)
        let installed = reader.view.snapshot?.point.index ?? 0
        let recent = try files.recent.indexes().map { ($0, files.recent) }
        let saved = recent + (try files.indexes().map { ($0, files) })
        for (index, files) in saved.sorted(by: { $0.0 > $1.0 }) where index <= log.hardState.commit
        {
            guard index >= start.index, index > installed else { break }
            guard let (found, _) = try files.read(index) else { continue }
            do throws(RaftLogError) {
                if try found.point == place(after: index, reader) { return found }
            } catch {
                // Nothing tells whether it is this log's: so an older one counts.
                guard error.isDamage else { throw error }
            }
        }
        if let snapshot = try loadSnapshot(of: reader.view, disk), let mark = reader.view.snapshot {
            return StatePoint(point: mark.point, state: snapshot.data.copyBytes())
        }
        guard start.index > 0 else { return nil }
        throw Self.firstStateMissing(reader.view)
    }

    func loadSnapshot(of view: GroupView, _ files: any FileStore) throws(RaftLogError) -> Snapshot?
    {
        guard let mark = view.snapshot else { return nil }
        var snapshot = try SnapshotFile.read(mark, view.identity, in: view.directory, files)
        guard let state = SnapshotState(snapshot.data) else {
            throw .damaged(path: view.directory, reason: "the snapshot is of another version")
        }
        snapshot.data = Payload(state.state)
        return snapshot
    }

    func isSnapshotDamaged(_ view: GroupView) throws(RaftLogError) -> Bool {
        do throws(RaftLogError) { _ = try loadSnapshot(of: view, writer.files) } catch {
            guard case .damaged = error else { throw error }
            return true
        }
        return false
    }

    /// Writes the snapshot with which a log of records begins again, if it is damaged.
    private func repairSnapshot(of view: GroupView, with first: StatePoint) throws(RaftLogError) {
        let place = first.point
        guard let mark = view.snapshot, mark.point == place, try isSnapshotDamaged(view) else {
            return
        }
        // What else its sender has said stands in the write-ahead log.
        let data = SnapshotState(
            chain: place.chain,
            nextOffset: place.nextOffset,
            state: first.state
        )
        let metadata = SnapshotMetadata(
            index: place.index,
            term: place.term,
            confState: mark.confState
        )
        let snapshot = Snapshot(metadata: metadata, data: data.payload)
        let bytes = SnapshotFile.encoded(
            snapshot,
            at: place,
            view.identity,
            cluster ?? ClusterID(.zero)
        )
        try reading { () throws(DiskError) in
            try SnapshotFile.write(bytes, index: place.index, in: view.directory, writer.files)
        }
    }

    private static func firstStateMissing(_ view: GroupView) -> RaftLogError {
        let name = SnapshotFile.name(view.start.index, StatePointFiles.ending)
        let reason = """
            the state at its beginning is not whole; if the partition gets no leader, stop this \
            broker and give it the file \(name) from a sound copy or from a backup
            """
        return .damaged(path: view.directory, reason: reason)
    }

    func place(
        after index: LogIndex,
        _ reader: SegmentReader
    ) throws(RaftLogError) -> LogPoint {
        if index == reader.view.start.index { return reader.view.start }
        if let entry = reader.view.unwritten(at: index) { return LogPoint(after: entry.row) }
        return LogPoint(after: try reader.row(at: index))
    }

    /// The place of a saved state, if the log can begin there: the state is whole, and of this log.
    func beginning(
        at index: LogIndex,
        _ states: StatePointFiles,
        _ reader: SegmentReader
    ) throws(RaftLogError) -> LogPoint? {
        guard let point = try states.read(index)?.0.point, try place(after: index, reader) == point
        else { return nil }
        return point
    }

    /// Reads the state with which a group's log begins, for a replica that lacks entries before it.
    ///
    /// - Parameter completion: called on the housekeeper's thread.
    public func readFirstState(
        _ group: RaftGroupID,
        completion: @escaping @Sendable (Result<StatePoint, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        let directory = store.directory
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> StatePoint in
            let (view, identity) = (reader.view, reader.view.identity)
            // A damaged state may be replaced by a blank one; a refused one must not be.
            return try strictly(reader.files.store) { disk throws(RaftLogError) in
                let files = StatePointFiles(directory: directory, identity: identity, files: disk)
                if let (found, _) = try files.read(view.start.index), found.point == view.start {
                    return found
                }
                guard view.snapshot?.point == view.start,
                    let snapshot = try self.loadSnapshot(of: view, disk)
                else { throw Self.firstStateMissing(view) }
                return StatePoint(point: view.start, state: snapshot.data.copyBytes())
            }
        }
        read(group, on: writer.background, until: { _ in true }, body, completion: completion)
    }

    /// Reads the state after an entry, for a replica whose log begins there.
    ///
    /// - Parameter completion: called on the housekeeper's thread; with nil if none is whole.
    public func readState(
        _ group: RaftGroupID,
        after index: LogIndex,
        completion: @escaping @Sendable (StatePoint?) -> Void
    ) {
        guard let store = writer.store(of: group) else { return completion(nil) }
        let files = statePoints(store)
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> StatePoint? in
            guard let mark = reader.view.snapshot, mark.point.index == index else {
                return try files.read(index)?.0
            }
            guard let snapshot = try self.loadSnapshot(group) else { return nil }
            return StatePoint(point: mark.point, state: snapshot.data.copyBytes())
        }
        let done: @Sendable (Result<StatePoint?, RaftLogError>) -> Void = {
            completion(try? $0.get())
        }
        read(group, on: writer.background, until: { _ in true }, body, completion: done)
    }

    /// Writes the state with which a log begins again, and makes it durable.
    ///
    /// Nothing is written if its file is whole, or if the log begins elsewhere by now.
    ///
    /// - Parameter completion: called on the housekeeper's thread.
    public func repairFirstState(
        _ group: RaftGroupID,
        with first: StatePoint,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        let (writer, files, cluster) = (writer, statePoints(store), cluster ?? ClusterID(.zero))
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> Void in
            guard !writer.hasFailed else { throw .halted }
            let start = reader.view.start
            if reader.view.snapshot?.point == start {
                return try self.repairSnapshot(of: reader.view, with: first)
            }
            guard start == first.point, try files.read(start.index)?.0.point != start else {
                return
            }
            let bytes = files.encoded(first.state, at: start, cluster)
            try reading { () throws(DiskError) in try files.write(bytes, at: start.index) }
            try self.keep(bytes, at: start.index, files)
        }
        let done = { @Sendable (result: Result<Void, RaftLogError>) in
            if case .failure(let error) = result { writer.failIfBroken(error) }
            completion(result)
        }
        read(group, on: writer.background, until: { _ in true }, body, completion: done)
    }

    /// Forgets the entries whose records all lie before an offset, as far as a state point allows.
    ///
    /// The group's log hears of it by itself the next time it is used. Whole segments before its
    /// new beginning are removed at once.
    ///
    /// - Parameters:
    ///   - applied: the last entry that the state machine has.
    ///   - completion: called on the housekeeper's or the writer's thread.
    public func trim(
        _ group: RaftGroupID,
        below offset: Offset,
        upTo applied: LogIndex,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        let (writer, files) = (writer, statePoints(store))
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> LogPoint? in
            guard !writer.hasFailed else { throw .halted }
            let range = reader.view.start.index + 1..<max(applied, reader.view.start.index) + 1
            guard let (found, bytes) = try files.newest(in: range, notBeyond: offset),
                try self.place(after: found.point.index, reader) == found.point
            else {
                // What cleaning has left before the log can go alone.
                let start = reader.view.start
                return reader.view.base != nil && offset >= start.nextOffset ? start : nil
            }
            try self.keep(bytes, at: found.point.index, files)
            return found.point
        }
        let isEnough = { @Sendable (_: GroupView) in true }
        read(group, on: writer.background, until: isEnough, body) { result in
            switch result {
            case .success(nil): completion(.success(()))
            case .success(let place?): writer.begin(store, at: place, completion: completion)
            case .failure(let error):
                writer.failIfBroken(error)
                completion(.failure(error))
            }
        }
    }

    /// Removes the files of entries that a group has skipped, without waiting for a checkpoint.
    ///
    /// To be called when the write of ``GroupLog/prepare(skippingTo:)`` is durable.
    public func removeSkipped(of group: RaftGroupID) {
        guard let store = writer.store(of: group) else { return }
        writer.forget(before: store.view.withLock { $0.start }, of: store) { _ in }
    }

    /// Lets a group's log begin after an applied entry until the process ends; no file changes.
    ///
    /// The log hears of it by itself the next time it is used. If the entry's row is lost, the
    /// next row tells the running hash there. Nothing happens if that one is lost, too.
    ///
    /// - Thread: the log's event loop.
    /// - Parameter completion: called on the housekeeper's thread.
    public func hideEntries(
        of log: GroupLog,
        through index: LogIndex,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        let group = log.identity.group
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        // The term in a lost row is a guess. New replicas keep the one that they are told, and
        // after its next start this log must tell them the same.
        let term = try? log.term(at: index)
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> Void in
            let row = try reader.row(at: index)
            if row.isKnown { return store.beginning.publish(start: LogPoint(after: row)) }
            let next = try reader.row(at: index + 1)
            guard let place = LogPoint(before: next, term: term) else { return }
            store.beginning.publish(start: place)
        }
        let isEnough = { @Sendable (view: GroupView) in view.written.index > index }
        read(group, on: writer.background, until: isEnough, body, completion: completion)
    }

    /// Makes a saved state durable, so that the log can begin with it; false if it is not whole.
    func keepState(
        at index: LogIndex,
        _ files: StatePointFiles
    ) throws(RaftLogError) -> Bool {
        guard let (_, bytes) = try files.read(index) else { return false }
        try keep(bytes, at: index, files)
        return true
    }

    private func keep(
        _ bytes: [UInt8],
        at index: LogIndex,
        _ files: StatePointFiles
    ) throws(RaftLogError) {
        let writer = writer
        try reading { () throws(DiskError) in
            // The group's directory itself may be younger than the last checkpoint.
            try writer.files.syncDirectory("\(writer.root)/partitions")
            try files.keep(bytes, at: index)
        }
    }
}

extension LogWriter {
    /// Lets a log begin at a place whose state is durable, and removes what is before it.
    ///
    /// - Parameters:
    ///   - former: where the log must still begin when this has its turn, or nothing happens; nil
    ///     if any place will do.
    ///   - base: what is left of the records before the place.
    func begin(
        _ store: GroupStore,
        from former: LogPoint? = nil,
        at place: LogPoint,
        with base: LogBase? = nil,
        completion: @escaping Completion
    ) {
        let begun: Completion = { result in
            guard case .success = result else { return completion(result) }
            self.forget(before: place, of: store, completion: completion)
        }
        let beginning = CleanedBeginning(former: former, base: base)
        put(WriteItem(change: .truncatePrefix(store, place, beginning), completion: begun))
    }

    /// Removes the files before a place at which a durable frame has let a log begin.
    func forget(before place: LogPoint, of store: GroupStore, completion: @escaping Completion) {
        let removed: Completion = { result in
            if case .success = result, store.state.start.index >= place.index {
                self.remove(before: place, of: store)
            }
            completion(result)
        }
        // One damaged frame must not bring the old beginning back: so another one follows it.
        put(WriteItem(change: .forgetPrefix(store, place), completion: removed))
    }

    /// Gives up after a failure to write on the housekeeper's thread, but for a lack of room.
    func failIfBroken(_ error: RaftLogError) {
        // The files of a group that is deleted meanwhile are out of the way.
        guard case .disk(let failure) = error, failure.isOfWriting, !failure.isMissing,
            !failure.isOutOfRoom
        else { return }
        failInBackground(failure)
    }
}
