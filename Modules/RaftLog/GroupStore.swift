import Disk
import Model
import Raft
import Synchronization

/// One group on the writer's side: durable state, entries on their way to segments, segments.
///
/// `@unchecked Sendable`: the writer's own is touched on its executor only, and the segments' side
/// only by whoever holds the segments: see ``LogWriter/withSegments(_:)``. During recovery, before
/// any executor runs, both belong to the one thread that opens the directory. The rest is locked,
/// atomic or never changes.
final class GroupStore: @unchecked Sendable {
    let identity: GroupIdentity
    /// What readers see.
    let view: Mutex<GroupView>
    /// What the group's log has not heard of yet.
    let beginning = PublishedBeginning()
    /// The durable commit index, which says where a segment may end.
    private let committed: Atomic<UInt64>
    /// ``GroupState/hasNoOtherVoter``, for the segments' side.
    let isOnlyCopy: Atomic<Bool>
    /// See ``GroupLog/hasReaders``.
    let hasReaders = Atomic(true)
    let directory: String
    /// What was found damaged at any time, as the next start is to know it.
    let knownDamage = KnownDamage()

    // The writer's own.
    /// What is durable; the list of segments is that of the last start: see ``savedState``.
    private(set) var state: GroupState
    /// Whether the record that created the group is durable.
    private(set) var isCreated: Bool
    /// A commit index that goes along with the frame that is being built.
    var lazyHardState: HardState?
    /// The newest snapshot or beginning that was put into a frame, durable or not.
    private(set) var framedSnapshot: LogIndex
    /// Whether the tombstone was put into a frame: nothing may follow it.
    private(set) var isEnded = false
    /// Where the group stands among those that the next frame repeats, if it is one of them.
    var repeatedPlace = 0
    /// How many of its last frames in a row brought enough for references.
    var largeFrameCount = 0
    /// The beginning of the log that a frame has said again, for segments that were left behind.
    var repeatedStart: LogIndex?
    /// Entries that recovery could not give back whole.
    var damagedEntries: [DamagedEntry] = []
    /// Whether recovery has missed files with batches, or parts of them: what they held is not
    /// looked through there.
    var lacksFiles = false
    /// The files of its base that the start has written again.
    var restoredFiles: [String] = []

    // The segments' side.
    /// Whether the group's directory exists.
    private(set) var hasDirectory: Bool
    var segments: [Segment]
    /// The segments' first entries, as a checkpoint keeps them.
    private var firsts: [LogIndex]
    var pending: [LoggedEntry] = []
    /// The place before the first of `pending`.
    var pendingBefore: LogPoint
    /// Whether the group is among those that wait to be written to segments.
    var isWaiting = false
    /// What is left of the records before the log's beginning.
    let bases = GroupBases()
    /// Who reads the log in order.
    let sequentialReads = SequentialReads()
    /// What `pending` would take in a frame.
    private(set) var pendingBytes = 0
    /// The place after the last entry in the segments.
    var written: LogPoint
    /// Segments that lie before the log's beginning, until they are removed: with the next
    /// checkpoint at the latest.
    private var forgotten: [Segment] = []
    /// What is worthless by now, until the next checkpoint begins.
    var former = WorthlessFiles()
    /// All of these, as of the checkpoint that is under way.
    var condemned = WorthlessFiles()
    /// What no checkpoint needs any more.
    private var released = WorthlessFiles()
    /// The segments in which the start has found batches that the write-ahead log refers to.
    var referredSegments: Set<LogIndex> = []

    init(
        state: GroupState,
        segments: [Segment] = [],
        written: LogPoint? = nil,
        directory: String,
        isCreated: Bool,
        hasDirectory: Bool,
        isCut: Bool = false
    ) {
        self.state = state
        identity = state.identity
        committed = Atomic(state.hardState.commit.rawValue)
        isOnlyCopy = Atomic(state.hasNoOtherVoter)
        framedSnapshot = max(state.snapshot?.point.index ?? 0, state.start.index)
        self.segments = segments
        firsts = []
        self.written = written ?? state.end
        self.pendingBefore = self.written
        self.directory = directory
        self.isCreated = isCreated
        self.hasDirectory = hasDirectory
        view = Mutex(
            GroupView(
                identity: state.identity,
                directory: directory,
                start: state.start,
                spans: [],
                written: self.written,
                snapshot: state.snapshot
            )
        )
        if isCut, let last = segments.last { former.untrimmed.insert(last.first) }
        segmentsChanged()
    }

    /// A store of a damaged group: it keeps what is known, reads what can be read, writes nothing.
    init(suspect state: GroupState, trusted: LogIndex, directory: String, hasDirectory: Bool) {
        self.state = state
        identity = state.identity
        committed = Atomic(state.hardState.commit.rawValue)
        isOnlyCopy = Atomic(state.hasNoOtherVoter)
        framedSnapshot = max(state.snapshot?.point.index ?? 0, state.start.index)
        self.segments = []
        firsts = state.segments
        self.written = state.end
        self.pendingBefore = state.end
        self.directory = directory
        self.isCreated = true
        self.hasDirectory = hasDirectory
        var spans: [GroupView.Span] = []
        for (number, first) in state.segments.enumerated() {
            let isLast = number + 1 == state.segments.count
            let last = isLast ? trusted : state.segments[number + 1] - 1
            spans.append(GroupView.Span(first: first, last: last, firstOffset: 0))
        }
        view = Mutex(
            GroupView(
                identity: state.identity,
                directory: directory,
                start: state.start,
                spans: spans,
                written: state.end,
                snapshot: state.snapshot
            )
        )
    }

    /// Learns which records were put into the frame that is being built.
    func framed(_ records: [WALRecord]) {
        for record in records {
            switch record {
            // Term and vote are newer than those that waited with a commit index.
            case .hardState: lazyHardState = nil
            case .snapshot(let mark): framedSnapshot = max(framedSnapshot, mark.point.index)
            case .prefixTruncated(let place, _): framedSnapshot = max(framedSnapshot, place.index)
            case .tombstone: isEnded = true
            default: break
            }
        }
    }

    /// Learns of a durable entry; ``take(_:before:)`` must follow, now or later.
    func append(_ row: EntryRow) {
        precondition(row.index <= state.end.index + 1, "a gap before entry \(row.index)")
        state.append(row)
    }

    /// Takes a durable entry; it reaches its segment with the next ``flush(_:bytesMax:)``.
    ///
    /// One that cuts the log is seen to do so at once: nobody reads what it has replaced.
    ///
    /// - Parameter before: the place before it, which must be given when it cuts the log.
    func take(_ entry: LoggedEntry, before: LogPoint?) {
        let index = entry.row.index
        while let last = pending.last, last.row.index >= index {
            pendingBytes -= FrameBuilder.bytes(of: last)
            pending.removeLast()
        }
        if pending.isEmpty {
            guard let place = index == written.index + 1 ? written : before else {
                preconditionFailure("entry \(index) cuts the log without its place")
            }
            if index <= written.index {
                written = place
                cut(from: index)
            }
            pendingBefore = place
        }
        pending.append(entry)
        pendingBytes += FrameBuilder.bytes(of: entry)
    }

    /// Takes durable entries that follow each other: only the first one can cut the log.
    func take(_ entries: ArraySlice<LoggedEntry>, before: LogPoint?) {
        guard let first = entries.first else { return }
        take(first, before: before)
        let others = entries.dropFirst()
        pending.append(contentsOf: others)
        pendingBytes += FrameBuilder.bytes(of: others)
    }

    /// Takes any other durable change.
    ///
    /// Whoever does so holds the segments if it is one that ``WALRecord/concernsSegments``.
    func apply(_ record: WALRecord) {
        let snapshot = state.snapshot
        state.apply(record)
        switch record {
        case .created: isCreated = true
        case .hardState(let hardState):
            committed.store(hardState.commit.rawValue, ordering: .relaxed)
        case .configuration: isOnlyCopy.store(state.hasNoOtherVoter, ordering: .relaxed)
        case .snapshot, .prefixTruncated:
            isOnlyCopy.store(state.hasNoOtherVoter, ordering: .relaxed)
            if let snapshot, state.snapshot != snapshot {
                former.snapshots.insert(snapshot.point.index)
            }
            applyToSegments(record)
        default: break
        }
    }

    private func applyToSegments(_ record: WALRecord) {
        switch record {
        case .snapshot(let mark) where mark.replacesLog:
            pending = []
            pendingBytes = 0
            former.segments.formUnion(segments.map(\.first))
            (segments, referredSegments) = ([], [])
            written = mark.point
            bases.begin(at: mark.point.index, hasBase: false)
        case .prefixTruncated(let point, let hasBase):
            if written.index < point.index { dropPending(through: point) }
            // One that is still empty, since there was no room, takes what waits, under its name.
            // A segment also stays while rows for batches in it are still to be written.
            while let first = segments.first, first.first <= written.index,
                first.last <= point.index, first.first != pending.first?.place?.first
            {
                forgotten.append(segments.removeFirst())
            }
            bases.begin(at: point.index, hasBase: hasBase)
        default: break
        }
        let (start, snapshot) = (state.start, state.snapshot)
        segmentsChanged { ($0.start, $0.snapshot) = (start, snapshot) }
        viewWritten(isStuck: false)
    }

    /// Forgets what waits for room although the log begins behind it.
    private func dropPending(through point: LogPoint) {
        guard let last = pending.firstIndex(where: { $0.row.index == point.index }) else { return }
        // The batches after it may stand in a segment that begins before.
        if let place = pending.dropFirst(last + 1).first?.place, place.first <= point.index {
            return
        }
        pending.removeFirst(last + 1)
        pendingBytes = FrameBuilder.bytes(of: pending[...])
        (written, pendingBefore) = (point, point)
    }

    /// Forgets what waits, because the group is deleted.
    func dropPending() {
        pending = []
        pendingBytes = 0
        isWaiting = false
    }

    /// Takes what is left of the records before the log's beginning, as it was found.
    func recovered(_ found: LogBase) {
        bases.take(found)
        segmentsChanged()
    }

    /// Takes a base in the place of another one; false if the log begins elsewhere by now.
    func replaced(_ old: LogBase, by new: LogBase) -> Bool {
        guard bases.current === old else { return false }
        recovered(new)
        beginning.publish(start: state.start, new)
        return true
    }

    /// Takes the segments that end before a place, which the log has begun at, to be removed.
    func takeForgotten(before place: LogPoint) -> [Segment] {
        defer { forgotten.removeAll { $0.last <= place.index } }
        return forgotten.filter { $0.last <= place.index }
    }

    /// Lets a segment's files go with the next checkpoint, since they could not be removed now.
    func keepForNow(_ first: LogIndex) { former.segments.insert(first) }

    /// Writes what waits into segments.
    ///
    /// - Parameter bytesMax: after so many bytes the rest goes on waiting.
    func flush(_ writer: SegmentWriter, bytesMax: Int = .max) throws(DiskError) {
        guard !pending.isEmpty else { return }
        // No entry is copied here: each copy would touch a payload that has left the caches.
        var (done, bytes, hasFailed) = (0, 0, true)
        defer {
            if done == pending.count { pending = [] } else { pending.removeFirst(done) }
            pendingBytes = FrameBuilder.bytes(of: pending[...])
            viewWritten(isStuck: hasFailed)
        }
        while bytes < bytesMax, done < pending.count {
            let next = pending[done]
            let segment = try segment(for: next, after: pendingBefore, writer)
            if let place = next.place, place.isWritten, place.first != segment.first {
                // It has to be written once more, since its segment cannot go on.
                pending[done] = try moved(next, writer)
                continue
            }
            let count = countFitting(pending[done...], segment, writer, bytesMax: bytesMax - bytes)
            let run = pending[done..<done + count]
            prepare(writer, after: pendingBefore)
            do throws(DiskError) { try segment.append(run, writer.context) } catch {
                // Its files are open now, and a full disk does that to every group.
                if error.isOutOfRoom { try writer.markDirty(segment, in: directory) }
                guard segment.isUnreadable(after: error) else { throw error }
                // They go on in a new segment, as after a cut.
                former.untrimmed.insert(segment.first)
                if !segment.isDirty { segment.closeFiles() }
                continue
            }
            bytes += FrameBuilder.bytes(of: run)
            done += count
            if let row = run.last?.row { written = LogPoint(after: row) }
            pendingBefore = written
            try writer.markDirty(segment, in: directory)
        }
        hasFailed = false
    }

    /// Lets go of the open files of a group that is deleted.
    func closeFiles() { for segment in segments { segment.closeFiles() } }

    /// The last segment, if it can still grow: after a cut the log goes on in a new file.
    var growing: Segment? {
        guard let last = segments.last, !last.isCut, !last.isEnded,
            !former.untrimmed.contains(last.first), !condemned.untrimmed.contains(last.first),
            !released.untrimmed.contains(last.first)
        else { return nil }
        return last
    }

    /// The segment that takes an entry, the next one after a place.
    func segment(
        for entry: LoggedEntry,
        after before: LogPoint,
        _ writer: SegmentWriter
    ) throws(DiskError) -> Segment {
        let isLost = entry.row.flags.contains(.lost)
        if let last = segments.last, last.last == before.index {
            // A segment is sealed only when its last entry is committed.
            let isOpen =
                if let place = entry.place, place.first >= last.first {
                    place.first == last.first
                } else { last.logBytes < writer.segmentBytesMax || last.last > commit }
            if isOpen, growing === last, last.isLost == isLost { return last }
            former.untrimmed.insert(last.first)
        }
        try makeDirectory(writer)
        let segment = try Segment.create(
            header(writer, before: before),
            in: directory,
            isLost: isLost,
            keepsLog: entry.place != nil,
            writer.context.files
        )
        former.keep(segment.first)
        condemned.keep(segment.first)
        released.keep(segment.first)
        segments.append(segment)
        segmentsChanged()
        return segment
    }

    /// Makes the group's directory, if it is not there yet.
    func makeDirectory(_ writer: SegmentWriter) throws(DiskError) {
        guard !hasDirectory else { return }
        try writer.makeGroupDirectory(directory)
        hasDirectory = true
    }

    private func cut(from index: LogIndex) {
        while let segment = segments.last, segment.first >= index {
            former.segments.insert(segment.first)
            segments.removeLast()
        }
        if let segment = segments.last, segment.last >= index {
            segment.cut(from: index)
            former.untrimmed.insert(segment.first)
        }
        segmentsChanged()
    }

    private var commit: LogIndex { LogIndex(committed.load(ordering: .relaxed)) }

    /// How many entries go into a segment at once: all, unless it gets full in between, or they
    /// are more than `bytesMax`.
    private func countFitting(
        _ entries: ArraySlice<LoggedEntry>,
        _ segment: Segment,
        _ writer: SegmentWriter,
        bytesMax: Int
    ) -> Int {
        var bytes = segment.logBytes
        var (count, taken) = (0, 0)
        let commit = commit
        let chosen = entries.first?.place
        for place in entries.indices {
            // Not by way of the entry: that would count the owners of its payload.
            let row = entries[place].row
            if row.flags.contains(.lost) != segment.isLost { break }
            if entries[place].place != chosen { break }
            if bytes >= writer.segmentBytesMax, count > 0, segment.last + UInt64(count) <= commit,
                chosen == nil
            {
                break
            }
            if taken >= bytesMax { break }
            taken += FrameBuilder.bytes(of: entries[place])
            bytes += UInt64(row.length)
            count += 1
            if row.flags.contains(.endsSegment) { break }
        }
        return count
    }

    /// Shows readers what has become of the segments, and with it what `change` says.
    func segmentsChanged(_ change: (inout GroupView) -> Void = { _ in }) {
        firsts = segments.map(\.first)
        let spans = segments.map(\.span)
        view.withLock { view in
            change(&view)
            view.base = bases.current
            view.written = written
            view.spans = spans
        }
    }

    /// Shows readers how far the segments go.
    ///
    /// - Parameter isStuck: whether what waits cannot be written now. Then readers see it, too,
    ///   until it is written.
    func viewWritten(isStuck: Bool) {
        view.withLock { view in
            view.written = written
            if isStuck || !view.unwritten.isEmpty { view.unwritten = pending }
            guard let segment = segments.last, !view.spans.isEmpty else { return }
            view.spans[view.spans.count - 1] = segment.span
        }
    }

    // MARK: Checkpoints

    /// The group's state as a checkpoint keeps it; for the writer, while it holds the segments.
    var savedState: GroupState {
        var saved = state
        saved.segments = firsts
        return saved
    }

    /// Whether there is something to clear away that no checkpoint needs any more.
    var hasReleased: Bool { !released.isEmpty }

    /// Takes what the start has found beside the log.
    func found(_ files: WorthlessFiles) {
        former.add(files)
    }

    /// A checkpoint begins: what is worthless by now may go once it is durable.
    func beginCheckpoint() {
        bases.condemn()
        former.segments.formUnion(forgotten.map(\.first))
        // What an earlier one condemned that came to nothing is condemned still.
        condemned.add(former)
        (former, forgotten) = (WorthlessFiles(), [])
    }

    /// The checkpoint is durable.
    func endCheckpoint() {
        bases.release()
        released.add(condemned)
        condemned = WorthlessFiles()
    }

    /// Clears away one thing; to be called while the group ``hasReleased`` anything.
    ///
    /// - Parameter cache: what may hold files open that are removed.
    func clearReleased(_ files: any FileStore, _ cache: FileCache? = nil) throws(DiskError) {
        try released.clearNext(view.withLock { $0 }, files, cache)
    }
}
