import Disk
import Model
import NIOCore
import Raft
import Synchronization
import Telemetry

/// A data directory: the write-ahead log and the segments of all groups of one daemon.
///
/// - Thread: any. Writes are carried out by the writer's executor, and reach their segments by the
///   segments' one; reads are carried out by those of the readers, and what can wait by the
///   housekeeper's. Completions are called on these threads, not on an event loop.
/// - Invariant: what a completion reports as written survives a loss of power.
public final class LogDirectory: Sendable {
    /// The directory's identity, drawn when it was empty.
    public let directoryID: DirectoryID
    /// The cluster that the directory belonged to when it was opened; nil while it had none.
    public let cluster: ClusterID?
    /// The cluster that it belongs to now.
    let adopted: Mutex<ClusterID?>
    /// How many looks in a row have missed a whole `directory_id`; held while that is written.
    let looksWithoutIdentity = Mutex(0)
    /// What was wrong with the write-ahead log at the start; nil when it was sound.
    ///
    /// The groups that it has cost something say so themselves.
    public let damage: String?
    /// The files of the write-ahead log in which that was, where they are kept now.
    public let setAside: [String]
    /// Whether the last write was not whole: cut short by a crash, or damaged since.
    public let hasTornEnd: Bool
    /// Whether an only copy goes on although damage may have cost its newest entries.
    ///
    /// The next start does not know that any more.
    public let mayHaveLostEntries: Bool
    /// How far the write-ahead log had come when it was opened, as a number that goes back only if
    /// damage has cost its end.
    ///
    /// In an older copy that lacks anything, it is below the last ``framesWritten``.
    public let framesFound: UInt64
    let writer: LogWriter
    let refusedReads: RefusedReads
    let lock: any DirectoryLock
    private let files: any FileStore
    private let options: RaftLogOptions
    /// Where it is.
    public let path: String
    /// Which event loop a group belongs to.
    public let shards: ShardMap
    /// One for each event loop.
    let tails: [TailCache]
    /// How many reads for clients and other replicas run now.
    let runningReadCount = Atomic<Int>(0)

    private init(
        _ directory: DataDirectory,
        path: String,
        lock: any DirectoryLock,
        writer: LogWriter,
        shards: ShardMap,
        tails: [TailCache]?,
        recovered: RecoveredState,
        refusedReads: RefusedReads
    ) {
        directoryID = directory.id
        cluster = directory.cluster
        adopted = Mutex(directory.cluster)
        self.path = path
        self.lock = lock
        self.writer = writer
        self.refusedReads = refusedReads
        damage = recovered.damage
        setAside = recovered.setAside
        hasTornEnd = recovered.hasTornEnd
        mayHaveLostEntries = recovered.mayHaveLostEntries
        // Nothing was written yet.
        framesFound = writer.framesWritten.load(ordering: .relaxed)
        files = writer.files
        options = writer.options
        self.shards = shards
        let tailShares = TailShares(bytesMax: writer.options.tailCacheBytes, loops: shards.count)
        self.tails =
            tails
            ?? (0..<shards.count).map { _ in
                TailCache(
                    bytesMax: writer.options.tailCacheBytes / shards.count,
                    unreadBytesMax: writer.options.unreadTailBytesMax,
                    gauge: writer.options.metrics.tailCacheBytes,
                    shares: shards.count > 1 ? tailShares : nil
                )
            }
    }

    /// How far the write-ahead log has come durably: no later start finds less, unless damage has
    /// cost the log its end.
    public var framesWritten: UInt64 { writer.framesWritten.load(ordering: .relaxed) }

    /// Opens a data directory, or makes an empty one into one, and recovers its groups.
    ///
    /// Blocks until everything is recovered, but not until it is durable in its segments: the
    /// write-ahead log of the last process counts meanwhile. The path must exist.
    ///
    /// - Parameter segments: writes to segments what is durable; nil if the writer's executor does
    ///   that, too.
    /// - Parameter readers: read for clients and other replicas, who wait for that.
    /// - Parameter housekeeper: does what can wait: checkpoints, cleaning, scrubbing, deletion; nil
    ///   if the first reader does all of that, too.
    /// - Parameter shards: the event loops that groups belong to.
    /// - Parameter first: another directory of the same process, for the same shards, with which
    ///   this one shares the memory for recent payloads.
    /// - Parameter cluster: the cluster that the daemon belongs to, if it knows.
    /// - Parameter progress: called with a sentence now and then while recovery runs.
    /// - Parameter onFailure: called once, on the writer's or the housekeeper's thread, when a
    ///   write or sync has failed; the daemon is expected to exit.
    /// - Returns: the directory, and the logs of the groups that belong to the first shard: the one
    ///   whose event loop this is called on. The others call ``logs(ofShard:)``.
    /// - Throws: what makes starting unsafe; nothing is acknowledged and nothing was changed that
    ///   a later try would miss.
    public static func open(
        path: String,
        files: any FileStore,
        writer: any DiskExecutor,
        segments: (any DiskExecutor)? = nil,
        reader readers: any DiskExecutor...,
        housekeeper: (any DiskExecutor)? = nil,
        options: RaftLogOptions = RaftLogOptions(),
        shards: ShardMap = .single,
        besides first: LogDirectory? = nil,
        cluster: ClusterID?,
        random: inout some RandomNumberGenerator,
        progress: @escaping (String) -> Void = { _ in },
        onFailure: @escaping @Sendable (RaftLogError) -> Void = { _ in }
    ) throws(RaftLogError) -> (LogDirectory, [GroupLog]) {
        precondition(first.map { $0.shards == shards } ?? true, "directories of other shards")
        let lock: any DirectoryLock
        do throws(DiskError) { lock = try files.lock(path) } catch {
            throw error.isHeldByAnother ? .locked(path: path) : .disk(error)
        }
        let directory = try identify(path, files, cluster, &random)
        let refusedReads = try RefusedReads(in: path, files)
        let recovered = try refusedReads.watch(files) { files throws(RaftLogError) in
            try Recovery(
                root: path,
                directory: directory,
                files: files,
                options: options,
                progress: progress
            ).run()
        }
        let log = LogWriter(
            root: path,
            id: directory.id,
            files: files,
            executor: writer,
            segmentExecutor: segments ?? writer,
            background: housekeeper ?? readers.first ?? writer,
            readers: housekeeper == nil ? [] : readers,
            options: options,
            recovered: recovered,
            onFailure: onFailure
        )
        if log.current == nil, !log.wal.hasFiles {
            try reading { () throws(DiskError) in try log.wal.makeFirst() }
        }
        let opened = LogDirectory(
            directory,
            path: path,
            lock: lock,
            writer: log,
            shards: shards,
            tails: first?.tails,
            recovered: recovered,
            refusedReads: refusedReads
        )
        let groups = try opened.logs(ofShard: 0)
        log.begin(removing: recovered.graves)
        return (opened, groups)
    }

    /// Reads what a directory says of itself, or has an empty one say it.
    private static func identify(
        _ path: String,
        _ files: any FileStore,
        _ cluster: ClusterID?,
        _ random: inout some RandomNumberGenerator
    ) throws(RaftLogError) -> DataDirectory {
        var directory: DataDirectory
        if let found = try DataDirectory.read(path, files) {
            directory = found
        } else {
            let id = DirectoryID(using: &random)
            directory = try DataDirectory.create(path, id, cluster, files)
        }
        if let cluster, let known = directory.cluster, known != cluster {
            throw .foreignCluster(found: known, expected: cluster)
        }
        if let cluster, directory.cluster == nil {
            directory.cluster = cluster
            let adopted = directory
            try reading { () throws(DiskError) in try adopted.write(path, files) }
        }
        return directory
    }

    // MARK: Groups

    /// Records a new group durably.
    ///
    /// - Parameter join: the replica waits to be added by the group's leader and knows no members;
    ///   otherwise the identity's members are its first configuration.
    public func create(
        _ identity: GroupIdentity,
        join: Bool = false,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        var state = GroupState(identity: identity)
        if join { state.confState = ConfState() }
        let store = GroupStore(
            state: state,
            directory: "\(path)/partitions/\(identity.directoryName)",
            isCreated: false,
            hasDirectory: false
        )
        writer.put(WriteItem(change: .create(store, join: join), completion: completion))
    }

    /// Whether a group is recorded here and not being deleted.
    public func holds(_ group: RaftGroupID) -> Bool { writer.store(of: group) != nil }

    /// Which replica of a group is recorded here and not being deleted; nil if none.
    public func identity(of group: RaftGroupID) -> GroupIdentity? {
        writer.store(of: group)?.view.withLock { $0.identity }
    }

    /// Deletes a group: durably recorded first, then its files go in the background.
    public func delete(
        _ group: RaftGroupID,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        writer.put(WriteItem(change: .delete(group), completion: completion))
    }

    // MARK: Writing

    /// Writes what groups prepared: everything that is queued goes into one frame and one sync.
    ///
    /// - Thread: any; the writes of a group always come from its event loop.
    /// - Parameter completion: called on the writer's thread once all of it is durable, in the
    ///   order in which the same thread has submitted.
    public func submit(
        _ writes: [GroupWrite],
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        writer.put(WriteItem(change: .writes(writes), completion: completion))
    }

    /// Writes what nobody waits for, together with what is submitted next or at ``settle()``.
    public func submitLater(_ writes: [GroupWrite]) {
        writer.put(WriteItem(change: .writes(writes), completion: { _ in }), canWait: true)
    }

    /// Writes what `submitLater` has left waiting, and marks the log's end on the disk; to be
    /// called at the tick after something was submitted.
    public func settle() {
        writer.step { (writer) throws(DiskError) in writer.settle() }
    }

    /// Lets large batches be written once, straight to their segments, from now on.
    ///
    /// Releases before 0.5.0 cannot read a directory that was written so.
    public func allowReferences() {
        writer.allowsReferences.store(true, ordering: .relaxed)
    }

    /// Writes what is queued, makes the segments durable and gives the directory back.
    ///
    /// - Parameter completion: called on the writer's thread; afterwards the directory can be
    ///   opened again. Everything submitted later fails with `closed`.
    public func close(
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void = { _ in }
    ) {
        let lock = lock
        let item = WriteItem(change: .close) { result in
            lock.release()
            completion(result)
        }
        writer.put(item)
        // If it waits for room, it must not wait for that any longer.
        tryAgain()
    }

    /// Forgets all writes that wait; whoever asked for them hears nothing.
    ///
    /// Otherwise their completions and this directory would keep each other alive.
    /// - Thread: one on which nothing of this directory runs any more; its process has died.
    package func abandon() { writer.abandon() }
}

// MARK: Reading

extension LogDirectory {
    func segments(_ store: GroupStore) -> SegmentReader {
        SegmentReader(
            view: store.view.withLock { $0 },
            files: writer.cache,
            sequentialReads: store.sequentialReads
        )
    }

    /// For reads before the loops run: nobody removes files then, so a missing one is damage.
    func segmentsAtStart(_ store: GroupStore) -> SegmentReader {
        var reader = segments(store)
        reader.takesMissingForDamage = true
        return reader
    }

    /// Reads whole batches from disk, from the one that holds `from` on and all before `below`.
    ///
    /// Where a log was cleaned, the first one may begin behind `from`.
    /// - Parameter maxBytes: not exceeded, but for the first batch, which is always whole.
    /// - Parameter completion: called on the reader's thread.
    public func readBatches(
        _ group: RaftGroupID,
        from: Offset,
        below: Offset,
        maxBytes: Int,
        completion: @escaping @Sendable (Result<ByteBuffer, RaftLogError>) -> Void
    ) {
        let isEnough = { @Sendable (view: GroupView) in view.written.nextOffset > from }
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) in
            try reader.rememberingLostGaps.batchesFromBase(
                from: from,
                below: below,
                maxBytes: maxBytes
            )
        }
        read(group, until: isEnough, body, completion: completion)
    }

    /// Reads entries from disk, from `from` on and below `to`, at least one.
    ///
    /// - Parameter completion: called on the reader's thread.
    public func readEntries(
        _ group: RaftGroupID,
        from: LogIndex,
        to: LogIndex,
        maxBytes: Int,
        completion: @escaping @Sendable (Result<[Entry], RaftLogError>) -> Void
    ) {
        let isEnough = { @Sendable (view: GroupView) in view.written.index >= from }
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> [Entry] in
            try reader.rememberingLostGaps.durableEntries(from: from, to: to, maxBytes: maxBytes)
        }
        read(group, until: isEnough, body, completion: completion)
    }

    /// Reads a group's files, after a flush when the segments do not reach far enough yet.
    ///
    /// - Parameter executor: by default the thread that reads the group's segments for others;
    ///   whoever writes, or reads other files than segments, does so on the housekeeper's.
    func read<Value>(
        _ group: RaftGroupID,
        on executor: (any DiskExecutor)? = nil,
        until isEnough: @escaping @Sendable (GroupView) -> Bool,
        _ body: @escaping @Sendable (SegmentReader) throws(RaftLogError) -> Value,
        completion: @escaping @Sendable (Result<Value, RaftLogError>) -> Void
    ) {
        writer.options.metrics.coldReads.add()
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        let count = executor == nil ? 1 : 0
        let executor = executor ?? writer.reader(of: group)
        let work = { @Sendable [self] in
            runningReadCount.wrappingAdd(count, ordering: .relaxed)
            defer { runningReadCount.wrappingSubtract(count, ordering: .relaxed) }
            read(store, on: executor, body, completion: completion)
        }
        if store.view.withLock({ isEnough($0) }) { return executor.run(work) }
        // What is durable but not in segments yet is written there first.
        writer.flush(store) { executor.run(work) }
    }

    /// Reads, and once more if files went that were being read.
    private func read<Value>(
        _ store: GroupStore,
        on executor: any DiskExecutor,
        _ body: @escaping @Sendable (SegmentReader) throws(RaftLogError) -> Value,
        completion: @escaping @Sendable (Result<Value, RaftLogError>) -> Void
    ) {
        var reader = segments(store)
        reader.thread = executor
        do throws(RaftLogError) {
            completion(.success(try body(reader)))
            store.sequentialReads.readAhead()
        } catch {
            guard error.isDamage else { return completion(.failure(error)) }
            // Files that go with their group, or with entries that are cut off, are not damaged.
            let group = reader.view.identity.group
            guard writer.store(of: group) === store else {
                return completion(.failure(.unknownGroup(group)))
            }
            let isSame = store.view.withLock { $0.hasSameFiles(as: reader.view) }
            guard isSame else {
                return executor.run { [self] in
                    read(store, on: executor, body, completion: completion)
                }
            }
            // The files are in view as before: one that is missing costs only its own entries.
            var again = reader
            again.takesMissingForDamage = true
            do throws(RaftLogError) { completion(.success(try body(again))) } catch {
                completion(.failure(error))
            }
        }
    }
}

// MARK: Snapshots

extension LogDirectory {
    /// Saves a state machine's snapshot and lets whole segments before it go.
    ///
    /// The snapshot's data are the state machine's bytes alone. The group's log hears of it by
    /// itself the next time it is used.
    public func saveSnapshot(
        _ group: RaftGroupID,
        _ snapshot: Snapshot,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        let index = snapshot.metadata.index
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        let (path, files, writer) = (path, files, writer)
        let directory = store.directory
        // The cluster is taken from memory: a damaged `directory_id` must not cost a snapshot.
        let cluster = adopted.withLock { $0 } ?? ClusterID(.zero)
        let body = {
            @Sendable (reader: SegmentReader) throws(RaftLogError) -> (SnapshotMark, Snapshot) in
            guard !writer.hasFailed else { throw .halted }
            let partitions = "\(path)/partitions"
            return try reader.save(snapshot, in: directory, of: partitions, cluster, files)
        }
        let isEnough = { @Sendable (view: GroupView) in view.written.index >= index }
        read(group, on: writer.background, until: isEnough, body) { result in
            switch result {
            case .success((let mark, let shipped)):
                let change = WriteItem.Change.snapshotSaved(store, mark, shipped)
                writer.put(WriteItem(change: change, completion: completion))
            case .failure(let error):
                writer.failIfBroken(error)
                completion(.failure(error))
            }
        }
    }

    /// The newest snapshot of a group, its data the state machine's bytes alone; blocks.
    public func loadSnapshot(_ group: RaftGroupID) throws(RaftLogError) -> Snapshot? {
        guard let store = writer.store(of: group) else { throw .unknownGroup(group) }
        return try loadSnapshot(of: store.view.withLock { $0 }, files)
    }
}
