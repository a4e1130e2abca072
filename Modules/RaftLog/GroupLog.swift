import Model
import Raft
import Synchronization

/// One group's log as its event loop sees it: answers from memory, never blocks.
///
/// What is prepared counts at once here, durable or not; consensus knows which is which. Rows and
/// payloads of the newest entries are kept; older ones are read by the directory.
///
/// - Thread: the group's event loop only.
/// - Invariant: rows above the applied index are in memory, and payloads too while the state
///   machine keeps up.
public final class GroupLog {
    /// Which replica of which group this is.
    public let identity: GroupIdentity
    /// The data directory that holds it.
    public let directoryID: DirectoryID
    /// The newest term, vote and commit index that were prepared.
    public private(set) var hardState: HardState
    /// The newest configuration that was stored.
    public private(set) var confState: ConfState
    /// The last entry whose effect on the members ``confState`` includes.
    public private(set) var confIndex: LogIndex
    /// Why the log cannot be trusted, in a sentence; nil for a sound one.
    public private(set) var suspicion: String?
    /// Whether the log cannot be trusted: the replica must not vote, campaign or acknowledge.
    public var isSuspect: Bool { suspicion != nil }
    /// Whether it is suspect, but could go on alone; see ``salvage(after:)``.
    public let canBeSalvaged: Bool
    /// The entries that the start has found damaged; others may come to light when they are read.
    public private(set) var damagedEntries: [DamagedEntry] = []
    /// Whether files with batches were missing at the start, or shorter than they should be:
    /// reading the log tells what is lost.
    public var lacksFiles: Bool { store.lacksFiles }
    /// The files of rows of its compacted records that the start has written again.
    public var restoredFiles: [String] { store.restoredFiles }

    /// The place before the first entry.
    private(set) var start: LogPoint
    /// What is left of the records before that; nil if they are forgotten, or there were none.
    private(set) var base: LogBase?
    /// The place after the last entry.
    private(set) var end: LogPoint
    private(set) var terms: TermRuns
    /// The newest entries, without gaps up to the last one.
    private(set) var tail: TailEntries
    /// The last snapshot, its data in the shape of ``SnapshotState``.
    private(set) var latestSnapshot: Snapshot?
    /// Whether the entries are records that outlive their state: then whoever lacks the log's
    /// beginning gets the state there, and every entry after it.
    ///
    /// No snapshot is kept in memory then.
    public var keepsRecords = false {
        didSet { if keepsRecords { latestSnapshot = nil } }
    }
    /// The state at the log's beginning, while it is needed.
    var firstState: StatePoint?
    /// Whether it was asked for in vain.
    public internal(set) var wantsFirstState = false
    var isReadingFirstState = false
    /// What is left of the records before the next snapshot from a leader.
    private weak var copy: BaseCopy?
    private var applied: LogIndex
    /// The place after the last applied entry, while it lies before what is in memory.
    private var behind: LogPoint?
    /// Entries up to this one are durable.
    private var durable: LogIndex
    /// Lost entries that the state machine passes over.
    var passed: DamagedEntry?
    var fetched: [FetchedRange] = []
    /// Ranges to be read, and those that are being read.
    var wanted: [FetchedRange.Request] = []
    var reading: [FetchedRange.Request] = []
    /// What ``PublishedBeginning/count`` was when the log looked for a new beginning of its own.
    private var beginningsSeen = UInt64.max
    let store: GroupStore
    private(set) var tails: TailCache
    private let link = TailLink()
    private let placement: EntryPlacement

    init(
        store: GroupStore,
        in directory: DirectoryID,
        tails: TailCache,
        entryBytesMax: Int
    ) {
        let state = store.state
        self.store = store
        directoryID = directory
        self.tails = tails
        placement = EntryPlacement(group: state.identity.group, entryBytesMax: entryBytesMax)
        identity = state.identity
        (confState, confIndex) = state.newestConfiguration
        (suspicion, canBeSalvaged) = (state.suspicion, state.canBeSalvaged)
        start = state.start
        base = store.bases.current
        // A suspect log may have heard of a new beginning, but not of the entries up to it.
        end = state.end.index < state.start.index ? state.start : state.end
        terms = state.terms
        hardState = state.hardState
        // What a snapshot or the members include is committed, whether or not that was stored.
        let included = state.snapshot?.point.index ?? state.start.index
        // A state point may come with members that entries after it have made.
        hardState.commit = max(hardState.commit, included, min(confIndex, state.end.index))
        // What a damaged log has lost is not there to be committed.
        if suspicion != nil {
            hardState.commit = min(hardState.commit, max(start.index, end.index))
        }
        applied = hardState.commit
        durable = end.index
        damagedEntries = store.damagedEntries
        tail = TailEntries(after: end.index)
        link.owner = self
    }

    deinit {
        tails.remove(tail.heldBytes)
        link.unlink()
    }

    /// Reads the snapshot and the entries that are not known as committed; blocks.
    ///
    /// Damage makes the log suspect; only a disk that fails is an error.
    func load(_ reader: SegmentReader) throws(RaftLogError) {
        guard !isSuspect else { return }
        do throws(RaftLogError) { try loadTail(reader) } catch {
            guard case .damaged(let path, let reason) = error else { throw error }
            suspicion = "\(path): \(reason)"
        }
    }

    private func loadTail(_ reader: SegmentReader) throws(RaftLogError) {
        latestSnapshot = try readSnapshot(reader)
        var kept = try loadRows(reader)
        var commit = max(hardState.commit, kept.provenCommit)
        // What its only voter has stored is committed, and nobody has the lost ones.
        if !damagedEntries.isEmpty, isSoleVoter { commit = end.index }
        if commit != hardState.commit {
            hardState.commit = commit
            applied = commit
            kept = try loadRows(reader)
        }
        // What is behind a damaged entry is read when that one is whole again.
        let known = lastInSegments(reader)
        let whole = max(known, damagedEntries.map(\.last).max() ?? 0) + 1
        for place in kept.indices where kept[place].row.index < whole {
            kept[place].payload = .empty
        }
        tail = TailEntries(after: end.index, loaded: kept, payloadsFrom: whole)
        tails.add(tail.heldBytes, link)
    }

    /// The last committed entry that a segment holds: those after it cannot be read from disk.
    private func lastInSegments(_ reader: SegmentReader) -> LogIndex {
        min(hardState.commit, reader.view.written.index)
    }

    /// The entries from the last committed one on, those after it with their payloads.
    private func loadRows(_ reader: SegmentReader) throws(RaftLogError) -> [LoggedEntry] {
        // The last committed entry's row says where the next one's records begin.
        var index = max(lastInSegments(reader), start.index + 1)
        var kept: [LoggedEntry] = []
        while index <= end.index {
            if var entry = reader.view.unwritten(at: index) {
                entry.payload = try payloadIfWhole { () throws(RaftLogError) in
                    try reader.payload(of: entry)
                }
                kept.append(entry)
                index = index + 1
                continue
            }
            guard let span = reader.view.span(holding: index) else {
                throw .damaged(path: store.directory, reason: "entry \(index) is in no segment")
            }
            for row in try reader.rows(from: index, count: 512, in: span) {
                let isCommitted = row.index <= hardState.commit
                let payload =
                    isCommitted
                    ? .empty
                    : try payloadIfWhole { () throws(RaftLogError) in
                        try reader.payload(of: row, in: span)
                    }
                kept.append(LoggedEntry(row: row, payload: payload))
                index = row.index + 1
            }
        }
        return kept
    }

    /// A payload, or an empty one if it is damaged, which is noted.
    private func payloadIfWhole(
        _ read: () throws(RaftLogError) -> Payload
    ) throws(RaftLogError) -> Payload {
        do throws(RaftLogError) { return try read() } catch {
            guard case .entryDamaged(let entry) = error else { throw error }
            if !damagedEntries.contains(where: { $0.index == entry.index }) {
                damagedEntries.append(entry)
            }
            return .empty
        }
    }

    /// Learns that the state machine has taken the entries up to `row` only, although more are
    /// committed; nil if it has none but those of the saved state.
    ///
    /// The others are read from disk when consensus asks for them.
    ///
    /// - Parameter saved: the place of the saved state; nil if there was none.
    public func lag(after row: EntryRow?, from saved: LogPoint?) {
        let place = row.map { LogPoint(after: $0) } ?? saved ?? start
        applied = place.index
        behind = place
    }

    /// The row of the entry that the state machine takes next.
    ///
    /// One that was read from disk because the state machine lags has none in memory: it is made
    /// of the entry again.
    /// An entry that is lost for ever has a row that says so.
    public func row(applying entry: Entry) -> EntryRow? {
        if let row = lostRow(of: entry) {
            if behind?.index == entry.index - 1 { behind = LogPoint(after: row) }
            return row
        }
        if let row = tail.row(at: entry.index) { return row }
        guard let place = behind, place.index + 1 == entry.index,
            let next = try? placement.loggedEntry(entry, after: place).row
        else { return nil }
        behind = LogPoint(after: next)
        return next
    }

    // MARK: Where the log stands

    /// The offset after an entry's records; for an entry that is the last one, the first of the
    /// log, or not yet applied.
    ///
    /// - Invariant: exact for rows in memory, and those at and above the applied index always are;
    ///   a lower bound for others.
    public func offset(after index: LogIndex) -> Offset {
        if index == end.index { return end.nextOffset }
        if index == start.index { return start.nextOffset }
        // The row in memory may be a lost one.
        if let behind, index == behind.index { return behind.nextOffset }
        if let row = tail.row(at: index) { return row.nextOffset }
        // Not in memory: a lower bound, which never shows anybody what is not committed.
        return terms.runs.last { $0.firstIndex <= index }?.firstOffset ?? start.nextOffset
    }

    func place(after index: LogIndex) -> LogPoint? {
        if index == end.index { return end }
        if index == start.index { return start }
        return tail.row(at: index).flatMap { $0.isKnown ? LogPoint(after: $0) : nil }
    }

    /// Learns of entries that were damaged and are whole again.
    public func repaired(_ rows: [EntryRow]) {
        for row in rows {
            tail.replace(row)
            damagedEntries.removeAll { $0.index == row.index }
        }
    }

    // MARK: Writing

    /// Takes what consensus wants stored, computes rows and chain, and returns what to submit.
    ///
    /// Entries may overlap the log's end; then the old ones from the first on are cut. A snapshot
    /// replaces the whole log. Everything counts here at once.
    ///
    /// - Throws: `malformedEntry` or `entryTooLarge`, and then nothing is changed: a payload that
    ///   is no record batch, or is stamped for another place. Only a faulty leader sends such.
    public func prepare(
        entries: EntryList,
        hardState: HardState?,
        snapshot: Snapshot?
    ) throws(RaftLogError) -> GroupWrite {
        precondition(!isSuspect, "group \(identity.group) is suspect and writes nothing")
        adoptBeginning()
        let install = try snapshot.map { snapshot throws(RaftLogError) in
            try mark(snapshot, replacesLog: true)
        }
        var before = install?.mark.point ?? end
        if let first = entries.first {
            guard let place = install == nil ? place(after: first.index - 1) : before,
                place.index + 1 == first.index
            else { throw placement.malformed(first.index, "it does not follow the log") }
            before = place
        }
        var logged = try placement.rows(for: entries, after: before)
        logged.copySparseRuns(after: tail.entry(at: before.index))
        precondition(
            (logged.last?.row.term ?? 0) <= max(self.hardState.term, hardState?.term ?? 0),
            "group \(identity.group): entries of a term that was not stored"
        )
        // What the new commit index says concerns the new entries.
        let committed = max(self.hardState.commit, applied)
        if let install { replaceLog(install) }
        if let hardState {
            precondition(hardState.term >= self.hardState.term, "the stored term went back")
            self.hardState = hardState
        }
        append(logged, committed: committed)
        return GroupWrite(
            group: identity.group,
            store: store,
            hardState: hardState,
            controls: install?.records ?? [],
            entries: logged,
            before: logged.isEmpty ? nil : before,
            install: install
        )
    }

    /// Stores a configuration that was applied, with the next write.
    ///
    /// - Parameter index: the entry of the change.
    public func prepare(configuration: ConfState, at index: LogIndex) -> GroupWrite {
        confState = configuration
        confIndex = index
        let record = WALRecord.configuration(configuration, at: index)
        return GroupWrite(group: identity.group, controls: [record])
    }

    private func append(_ logged: [LoggedEntry], committed: LogIndex) {
        guard let first = logged.first?.row, let last = logged.last?.row else { return }
        if first.index <= end.index {
            precondition(
                first.index > committed,
                "entry \(first.index) would replace a committed one: all up to \(committed) are"
            )
            damagedEntries.removeAll { $0.last >= first.index }
            durable = min(durable, first.index - 1)
            terms.cut(from: first.index)
            tails.remove(tail.cut(from: first.index))
            cutReads(from: first.index)
        }
        for place in logged.indices { terms.append(logged[place].row) }
        tails.add(tail.append(logged), link)
        end = LogPoint(after: last)
    }

    // MARK: Snapshots

    /// Lets the log begin behind another replica's snapshot, and keeps the entries after it.
    ///
    /// This is for a state machine that cannot get past a damaged entry. It counts here at once.
    ///
    /// - Parameter snapshot: of an entry that is committed and durable here, and not applied. The
    ///   same holds for its last change of members, which is not older than ``confIndex``.
    /// - Throws: `malformedEntry` if it is not of this log; then nothing is changed.
    public func prepare(skippingTo snapshot: Snapshot) throws(RaftLogError) -> GroupWrite {
        adoptBeginning()
        let install = try mark(snapshot, replacesLog: false)
        let point = install.mark.point
        precondition(
            applied < point.index && install.confIndex <= end.index,
            "group \(identity.group): snapshot \(point.index) is not within the unapplied entries"
        )
        guard terms.term(at: point.index) == point.term, place(after: point.index) ?? point == point
        else { throw placement.malformed(point.index, "the snapshot is of another log") }
        take(install)
        dropEntries(through: point)
        (behind, passed) = (point, nil)
        return GroupWrite(
            group: identity.group,
            store: store,
            controls: install.records,
            install: install
        )
    }

    private func mark(
        _ snapshot: Snapshot,
        replacesLog: Bool
    ) throws(RaftLogError) -> SnapshotInstall {
        let metadata = snapshot.metadata
        guard let state = SnapshotState(snapshot.data) else {
            throw placement.malformed(
                metadata.index,
                "the snapshot's data have no place in the log"
            )
        }
        let point = LogPoint(
            index: metadata.index,
            term: metadata.term,
            chain: state.chain,
            nextOffset: state.nextOffset
        )
        if state.baseStart != nil, copy?.base?.index != point.index || copy?.end != point.nextOffset
        {
            throw placement.malformed(point.index, "the cleaned records before it are not here")
        }
        let members = metadata.confState
        return SnapshotInstall(
            mark: SnapshotMark(point: point, confState: members, replacesLog: replacesLog),
            confIndex: max(point.index, state.confIndex ?? 0),
            snapshot: snapshot,
            copy: state.baseStart == nil ? nil : copy
        )
    }

    /// Has the next snapshot from a leader begin with the records that were copied for it.
    ///
    /// Whoever has made the copy keeps it until the snapshot was taken.
    public func begin(with copy: BaseCopy) { self.copy = copy }

    /// Takes over the state, the members and the cleaned records of a leader's snapshot.
    private func take(_ install: SnapshotInstall) {
        latestSnapshot = keepsRecords ? nil : install.snapshot
        confState = install.mark.confState
        confIndex = install.confIndex
        (base, copy) = (install.copy?.base, nil)
        applied = install.mark.point.index
        wanted.removeAll()
    }

    private func replaceLog(_ install: SnapshotInstall) {
        let point = install.mark.point
        take(install)
        (start, end, behind) = (point, point, nil)
        damagedEntries = []
        terms = TermRuns()
        tails.remove(tail.heldBytes)
        tail = TailEntries(after: point.index)
        fetched.removeAll()
    }

    /// Hears of a snapshot that was saved, and of what the log no longer holds.
    public func adoptBeginning() {
        let count = PublishedBeginning.count.load(ordering: .acquiring)
        guard count != beginningsSeen else { return }
        beginningsSeen = count
        guard let new = store.beginning.take() else { return }
        if let snapshot = new.snapshot {
            // A leader's may have come meanwhile.
            guard snapshot.metadata.index > latestSnapshot?.metadata.index ?? 0 else { return }
            latestSnapshot = snapshot
        }
        if new.start == start { base = new.base }
        guard new.start.index > start.index else { return }
        base = new.base
        dropEntries(through: new.start)
    }

    private func dropEntries(through point: LogPoint) {
        start = point
        terms.drop(through: start)
        tails.remove(tail.dropRows(through: start.index))
        fetched.removeAll { $0.first <= start.index }
        damagedEntries.removeAll { $0.last <= start.index }
        if let old = latestSnapshot, old.metadata.index < start.index { latestSnapshot = nil }
    }

    // MARK: Memory

    /// Parts from the other logs of the event loop, whose replicas go on; to be called there when
    /// this log's replica has ended.
    ///
    /// A read that is still under way may be the last to let go of the log, on its own thread.
    public func separate() { tails = tails.separate(tail.heldBytes, link) }

    /// Learns that entries up to `applied` are applied: their payloads may be dropped.
    public func releaseTail(upTo applied: LogIndex) {
        precondition(applied <= end.index, "entry \(applied) applied, the log ends at \(end.index)")
        adoptBeginning()
        if applied >= tail.first { behind = nil }
        self.applied = max(self.applied, applied)
        fetched.removeAll { $0.last < self.applied }
        if let last = passed?.last, last <= self.applied {
            // What stands for them is for nobody else.
            fetched.removeAll { $0.first <= last }
            passed = nil
        }
        let surplus = tail.heldBytes - tails.unreadBytesMax
        if surplus > 0, !hasReaders { tails.remove(tail.drop(below: applied, atLeast: surplus)) }
        tails.evict()
    }

    /// Learns that entries up to `index` are durable.
    ///
    /// While the state machine waits for one that only the disk has, or nobody, those behind it
    /// need not fill the memory either.
    public func persisted(upTo index: LogIndex) {
        durable = index
        if isBehind { tails.evict() }
    }

    /// Whether the state machine needs an entry next whose payload is not in memory.
    private var isBehind: Bool { tail.firstPayload > applied + 1 }

    func dropPayloads(atLeast bytes: Int) {
        var dropped = tail.drop(below: applied, atLeast: bytes)
        if dropped < bytes, isBehind {
            dropped += tail.dropPayloads(through: durable, atLeast: bytes - dropped)
        }
        tails.remove(dropped)
    }
}
