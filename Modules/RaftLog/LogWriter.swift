import Disk
import Model
import Raft
import Synchronization
import Telemetry

typealias Completion = @Sendable (Result<Void, RaftLogError>) -> Void

/// What waits for the writer: changes that belong together, and who wants to know.
struct WriteItem: Sendable {
    /// What is changed.
    enum Change: Sendable {
        case writes([GroupWrite])
        case create(GroupStore, join: Bool)
        case delete(RaftGroupID)
        case snapshotSaved(GroupStore, SnapshotMark, Snapshot)
        case truncatePrefix(GroupStore, LogPoint, CleanedBeginning)
        /// Says again where a log begins: afterwards what is before that can be removed.
        case forgetPrefix(GroupStore, LogPoint)
        case close
    }

    var change: Change
    var completion: Completion
    /// This counts as done only when an entry of so many bytes fits into the write-ahead log.
    var bytesWanted = 0

    /// The group whose files it lets go, all or the oldest ones, also if it was turned into a write
    /// by now; nil for others.
    var clearedGroup: RaftGroupID? {
        switch change {
        case .delete(let group): return group
        case .truncatePrefix(let store, _, _), .forgetPrefix(let store, _):
            return store.state.identity.group
        case .writes(let writes):
            switch writes.first?.controls.first {
            case .tombstone, .prefixTruncated: return writes[0].group
            default: return nil
            }
        default: return nil
        }
    }
}

/// The one writer of a data directory: group commit into the write-ahead log, then segments.
///
/// Everything that was queued while the last frame was written goes into the next one: one
/// write, one `fdatasync`, then the completions. The same bytes go into segments later, on
/// another thread.
///
/// `@unchecked Sendable`: ``queue``, ``registry`` and ``segmentBacklog`` are locked; the segments'
/// side is touched only by whoever holds it, see ``withSegments(_:)``; everything else only by jobs
/// of the writer's executor, which runs one at a time.
final class LogWriter: @unchecked Sendable {
    /// What other threads hand over.
    struct Queue {
        var items: [WriteItem] = []
        /// Whether a turn of the writer is under way or queued.
        var hasTurn = false
        /// Whether the writer waits for a file to write to; what is queued meanwhile wakes nobody.
        var isStalled = false
        var failure: RaftLogError?
        /// Whether a step in the background failed, which the writer learns in its turn.
        var hasBackgroundFailed = false
    }

    /// A stretch of a write that is in the frame.
    struct FramedPart: Sendable {
        var store: GroupStore
        var records: [WALRecord]
        var entries: ArraySlice<LoggedEntry>
        var before: LogPoint?

        /// What its entries take in the frame.
        var bytes: Int { FrameBuilder.bytes(of: entries) }

        /// Whether the group's segments are no longer what readers see of them.
        var concernsSegments: Bool {
            if records.contains(where: \.concernsSegments) { return true }
            if entries.isEmpty { return false }
            return entries[entries.startIndex].row.index <= store.state.end.index
        }
    }

    /// Where the building of frames stands in the backlog.
    struct Cursor {
        var item = 0
        var write = 0
        /// -1 before a write's records, then the next entry.
        var entry = -1
    }

    let queue = Mutex(Queue())
    /// The groups that exist, for other threads to look up.
    let registry: Mutex<[RaftGroupID: GroupStore]>
    let segmentBacklog = Mutex(SegmentBacklog())
    /// Held while segments are changed.
    let segmentsHeld = Mutex(())
    let root: String
    let id: DirectoryID
    let files: any FileStore
    let executor: any DiskExecutor
    let segmentExecutor: any DiskExecutor
    let background: any DiskExecutor
    /// See ``reader(of:)``.
    let readers: [any DiskExecutor]
    let options: RaftLogOptions
    let cache: FileCache
    let onFailure: @Sendable (RaftLogError) -> Void
    /// The directory's own file system, open since the start; nil if it has none.
    let fileSystem: (any OpenFileSystem)?

    // The segments' side.
    let segments: SegmentWriter
    /// Groups with entries that are not in segments yet, and how many bytes these take in frames.
    var waiting = WaitingGroups()
    var waitingBytes = 0
    /// How many of them are to be written before it is asked whether there is enough to write.
    var roundLeft = 0

    // The writer's own.
    let wal: WALFiles
    let frame: FrameBuilder
    var current: WALFile?
    var position: UInt64 = 0
    /// Whether the file that was given up last can be gone on with: neither another one nor a
    /// checkpoint has begun behind it.
    var isLastFileOpen = false
    var nextFile: UInt64
    var nextFrame: UInt64 {
        didSet { framesWritten.store(nextFrame, ordering: .relaxed) }
    }
    /// The same for other threads: all frames before it are durable.
    let framesWritten: Atomic<UInt64>
    /// Whether an empty frame says that everything before it was durable.
    var hasSeal = false
    /// Whether the next idle moment is late enough for it: see ``settle()``.
    var isSealDue = false
    /// How often it was found there when the writer was told to try again: see ``keepSeal()``.
    var quietLooks = 0
    /// Where its copy stands, which the next frame must not leave behind.
    var secondSeal: UInt64?
    /// What was taken from the queue last, emptied: its memory is used again.
    private var taken: [WriteItem] = []
    var backlog: [WriteItem] = []
    var cursor = Cursor()
    /// What the frame that is being built consists of, and who waits for it.
    var framed: [FramedPart] = []
    /// The groups of the last frame, which the next one names.
    var repeated: [RepeatedGroup] = []
    /// Groups with changes that need no sync of their own: commit indexes.
    var lazy: [GroupStore] = []
    var finished: [Completion] = []
    /// Those of the last frame, emptied: their memory is used again.
    var told: [Completion] = []
    /// Deleted groups whose tombstone is not durable yet.
    var dying: [RaftGroupID: GroupStore] = [:]
    /// Deleted groups whose directory is not gone yet.
    var tombstones: [GroupIdentity] = []
    /// Deleted groups that the last checkpoint or a frame behind it still names.
    var formerGroups: Set<RaftGroupID> = []
    /// For how many looks only frames have known of a new group; nil if there is none.
    var newGroupLooks: Int?
    var checkpointSequence: UInt64
    var isCheckpointing = false
    /// Whether a change since the last checkpoint began needs the next one soon.
    var owesCheckpoint = false
    /// Whether the next start would not notice that the newest file is gone: no checkpoint points
    /// into it yet.
    var isFileUnknown = false
    /// The last checkpoint that became durable since the start.
    var durableCheckpoint: UInt64 = 0
    /// Groups with files that it has let go, while another one keeps them from being removed.
    var uncleared: [GroupStore] = []
    /// The checkpoint file that is written last: the only whole one, if only one is.
    var checkpointLast = Checkpoint.names[1]
    var closing: Completion?
    /// A file of the log that somebody has taken away, and the last checkpoint begun by then.
    var lostFile: (path: String, checkpoint: UInt64)?
    var slowSyncs = SlowSyncs()
    /// Those who have asked for ``LogDirectory/writesUnderWay()`` while the writer waits.
    var watchedWrites: [DiskWorkUnderWay] = []
    /// What waits for room on the disk.
    var shortage: Shortage = [] { didSet { shortageChanged() } }
    let isShort = Atomic(false)
    /// See ``LogDirectory/roomForRecords``.
    let roomForRecords = Atomic(0)
    /// How many bytes were given up since a state, a snapshot or a checkpoint was saved.
    var bytesGivenInVain = 0
    /// The length of a leader's snapshot that has found no room.
    var snapshotBytesWanted: Int?
    /// What the frame that is being built refers to.
    var references = ReferencedBatches()
    /// How many bytes frames have referred to since the last checkpoint began.
    var referencedBytes = 0
    /// Whether frames may refer to batches in segments, which older releases cannot read.
    let allowsReferences = Atomic(false)

    init(
        root: String,
        id: DirectoryID,
        files: any FileStore,
        executor: any DiskExecutor,
        segmentExecutor: any DiskExecutor,
        background: any DiskExecutor,
        readers: [any DiskExecutor],
        options: RaftLogOptions,
        recovered: consuming RecoveredState,
        onFailure: @escaping @Sendable (RaftLogError) -> Void
    ) {
        self.root = root
        self.id = id
        self.files = files
        self.executor = executor
        self.segmentExecutor = segmentExecutor
        self.background = background
        self.readers = readers
        self.options = options
        self.onFailure = onFailure
        cache = FileCache(files: files, countMax: options.openFilesMax)
        wal = WALFiles(root: root, id: id, files: files, options: options)
        wal.adopt(recovered.walFiles)
        fileSystem = recovered.fileSystem
        segments = recovered.segments
        segments.isStarting = false
        segments.context.keepsInMemory = false
        segments.context.cache = cache
        registry = Mutex(recovered.stores)
        checkpointSequence = recovered.checkpointSequence
        nextFile = recovered.nextFile
        nextFrame = recovered.nextFrame
        framesWritten = Atomic(recovered.nextFrame)
        frame = FrameBuilder(copiedPayloadBytesMax: options.copiedPayloadBytesMax)
        frame.reset()
        checkpointLast = recovered.checkpointLast
        if let log = recovered.keptLog { goOn(with: log) }
        // A directory without groups needs none: a folder that no record knows stops the start.
        isFileUnknown = !recovered.stores.isEmpty && position <= UInt64(WALFormat.blockBytes)
    }

    /// Whether there is a file to write to, with a durable frame in it.
    var isWithinFile: Bool { current != nil && position > UInt64(WALFormat.blockBytes) }

    // MARK: Any thread

    /// Queues a change; wakes the writer if it sleeps, unless the change can wait for the next one.
    func put(_ item: WriteItem, canWait: Bool = false) {
        let (refused, wakes) = queue.withLock { queue -> (RaftLogError?, Bool) in
            if let failure = queue.failure { return (failure, false) }
            queue.items.append(item)
            guard !queue.hasTurn, !queue.isStalled, !canWait else { return (nil, false) }
            queue.hasTurn = true
            return (nil, true)
        }
        if let refused { return item.completion(.failure(refused)) }
        if wakes { executor.run { self.takeTurn() } }
    }

    /// The store of a group that exists.
    func store(of group: RaftGroupID) -> GroupStore? { registry.withLock { $0[group] } }

    // MARK: The writer's thread

    /// Writes one frame of what is queued, or rests; then queues the next turn if there is more.
    ///
    /// Whatever else waits for this thread is done between two turns, however busy the writer is.
    private func takeTurn() {
        defer { endWatchedWrites() }
        let isOver = queue.withLock { queue in
            // What failed in the background comes as a step of its own.
            guard queue.failure == nil, !queue.hasBackgroundFailed else { return true }
            swap(&queue.items, &taken)
            return false
        }
        if isOver { return }
        backlog.append(contentsOf: taken)
        taken.removeAll(keepingCapacity: true)
        if haltAfterCheckpoint() { return }
        options.metrics.walQueueDepth.set(backlog.count)
        do throws(DiskError) {
            if backlog.isEmpty {
                if try rest() { return }
            } else if mustWaitForSegments() {
                return queue.withLock { ($0.hasTurn, $0.isStalled) = (false, true) }
            } else if try !writeFrame() {
                return try stall()
            }
        } catch {
            return halt(.disk(error))
        }
        // The thread is awake: this costs no more than a look at its list of jobs.
        executor.run { self.takeTurn() }
    }

    /// Tells those who watch the writes that these get on, unless they wait for another thread.
    ///
    /// A wait for room does not count: a full disk has its own reports and remedies.
    func endWatchedWrites() {
        guard !watchedWrites.isEmpty else { return }
        let isStalled = queue.withLock { $0.isStalled }
        let awaitsSegments = segmentBacklog.withLock { $0.isWriterWaiting }
        let isHeldUp = isCheckpointing || wal.isMakingSpare || awaitsSegments
        if isStalled, isHeldUp, !isOutOfRoom { return }
        for writes in watchedWrites { writes.endOnThread() }
        watchedWrites = []
    }

    /// Waits for a file to write to: what makes one free calls ``resume()``.
    private func stall() throws(DiskError) {
        if haltAfterCheckpoint() { return }
        queue.withLock { ($0.hasTurn, $0.isStalled) = (false, true) }
        guard !isCheckpointing, !wal.isMakingSpare else { return }
        // Only more room on the disk can help now.
        try writeDeletions()
        if try writeIntoKeptEnd() { return step { $0.resume() } }
        if try giveRoomForSnapshot() { return step { $0.resume() } }
        closeWithoutRoom()
    }

    /// Uses the time in which nothing is queued; true when the writer may sleep.
    private func rest() throws(DiskError) -> Bool {
        let isAtOnce = closing != nil || !options.delaysSegments
        if isAtOnce { flushSegments() }
        // Behind each frame of a slow stream it would cost three more writes.
        if isAtOnce || isSealDue { try seal() }
        isSealDue = false
        if closing != nil {
            beginCheckpoint()
            // Without room there is no checkpoint, and the write-ahead log holds everything.
            if !isCheckpointing { close() }
        }
        return queue.withLock { queue in
            queue.hasTurn = !queue.items.isEmpty
            return queue.items.isEmpty
        }
    }

    /// Goes on after a wait: for a free file, for segments, or for the checkpoint before the last
    /// one.
    func resume() {
        let isClosing = closing != nil
        let wakes = queue.withLock { queue in
            guard !queue.hasTurn, queue.isStalled || isClosing else { return false }
            (queue.hasTurn, queue.isStalled) = (true, false)
            return true
        }
        if wakes { takeTurn() }
    }

    /// Writes what could wait for the next change, and then says where the log ends.
    func settle() {
        guard closing == nil else { return }
        isSealDue = true
        let wakes = queue.withLock { queue in
            guard !queue.hasTurn, !queue.isStalled else { return false }
            queue.hasTurn = true
            return true
        }
        if wakes { takeTurn() }
    }

    /// Runs a step on the writer's thread; its failure is everybody's.
    func step(_ body: @escaping @Sendable (LogWriter) throws(DiskError) -> Void) {
        executor.run {
            guard self.queue.withLock({ $0.failure == nil }) else { return }
            do throws(DiskError) { try body(self) } catch { self.halt(.disk(error)) }
        }
    }

    /// Forgets what waits, as the end of a process does.
    func abandon() {
        queue.withLock { $0.items = [] }
        forget()
    }

    func forget() {
        references = ReferencedBatches()
        finished = []
        framed = []
        lazy = []
        backlog = []
        closing = nil
        cursor = Cursor()
    }

    /// Gives up: reports the failure once, fails everything that waits or will come.
    func halt(_ error: RaftLogError) {
        let waiting = queue.withLock { queue -> [Completion]? in
            guard queue.failure == nil else { return nil }
            queue.failure = .halted
            defer { queue.items.removeAll() }
            return queue.items.map(\.completion)
        }
        guard let waiting else { return }
        var all = finished + backlog.dropFirst(cursor.item).map(\.completion) + waiting
        if let closing { all.append(closing) }
        forget()
        onFailure(error)
        var reported = error
        for completion in all {
            completion(.failure(reported))
            reported = .halted
        }
    }
}
