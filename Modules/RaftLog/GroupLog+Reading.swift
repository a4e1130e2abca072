import Model
import Raft
import Synchronization

/// Entries that were read from disk for consensus and wait to be asked for again.
struct FetchedRange {
    /// What is to be read.
    struct Request: Equatable {
        var from: LogIndex
        var to: LogIndex
        var maxBytes: Int
    }

    var entries: [Entry]
    var first: LogIndex
    var last: LogIndex

    /// How many ranges are kept, and how many are being read: about one per slow follower.
    static let countMax = 8
}

extension GroupLog: LogStorage {
    /// What was stored when the group was opened.
    public var initialState: (HardState, ConfState) { (hardState, confState) }
    /// The first entry that can be read.
    public var firstIndex: LogIndex { start.index + 1 }
    /// The last entry.
    public var lastIndex: LogIndex { end.index }

    /// The term of an entry.
    public func term(at index: LogIndex) throws(LogStorageError) -> Term {
        if index == end.index { return end.term }
        if index == start.index { return start.term }
        guard index > start.index else { throw .compacted }
        guard index < end.index, let term = terms.term(at: index) else { throw .unavailable }
        return term
    }

    /// Whether clients read from this replica; if not, its batches fill neither memory nor the page
    /// cache.
    public var hasReaders: Bool {
        get { store.hasReaders.load(ordering: .relaxed) }
        set { store.hasReaders.store(newValue, ordering: .relaxed) }
    }

    /// Whether an entry's payload is among those that have not left memory yet.
    public func isInMemory(_ index: LogIndex) -> Bool { index >= tail.firstPayload }

    /// Whether the logs of this event loop together keep far more payloads in memory than their
    /// part of ``RaftLogOptions/tailCacheBytes``, because these are not applied yet.
    public func isTailCacheOverfull() -> Bool { tails.isOverfull() }

    /// One entry from memory; if it is not there it is wanted, as by `entries`.
    public func entry(at index: LogIndex) throws(LogStorageError) -> Entry {
        if index >= tail.firstPayload, let entry = tail.raftEntry(at: index) { return entry }
        guard let entry = try entries(from: index, to: index + 1, maxBytes: .max).first else {
            throw .unavailable
        }
        return entry
    }

    /// Entries from memory; those that are not there are wanted by ``takeWantedRange()`` then.
    public func entries(
        from: LogIndex,
        to: LogIndex,
        maxBytes: Int
    ) throws(LogStorageError) -> [Entry] {
        guard from > start.index else { throw .compacted }
        guard to <= end.index + 1 else { throw .unavailable }
        guard from < to else { return [] }
        if from >= tail.firstPayload {
            return collect(from: from, to: to, maxBytes) { tail.raftEntry(at: $0) }
        }
        if let range = fetched.first(where: { $0.first <= from && from <= $0.last }) {
            return collect(from: from, to: min(to, range.last + 1), maxBytes) {
                range.entries[Int($0 - range.first)]
            }
        }
        let request = FetchedRange.Request(
            from: from,
            to: min(to, max(tail.firstPayload, from + 1)),
            maxBytes: min(maxBytes, 4 << 20)
        )
        // Asked for again and again until it is there, it must not be read as many times.
        let isKnown = (wanted + reading).contains { $0.from == from }
        if !isKnown, wanted.count + reading.count < FetchedRange.countMax {
            wanted.append(request)
        }
        throw .temporarilyUnavailable
    }

    private func collect(
        from: LogIndex,
        to: LogIndex,
        _ maxBytes: Int,
        _ entry: (LogIndex) -> Entry?
    ) -> [Entry] {
        var result: [Entry] = []
        // A limit in bytes may end a long range early.
        result.reserveCapacity(Int(min(to - from, 1024)))
        var bytes = 0
        var index = from
        while index < to, let next = entry(index) {
            bytes += next.sizeBytes
            if bytes > maxBytes, !result.isEmpty { break }
            result.append(next)
            index += 1
        }
        return result
    }

    /// The newest snapshot, its data in the shape of ``SnapshotState``.
    ///
    /// One that is older than the newest members is not given away: a replica that was added
    /// since could not find itself in it, and would refuse it for ever.
    public func snapshot() throws(LogStorageError) -> Snapshot {
        adoptBeginning()
        if keepsRecords { return try firstSnapshot() }
        guard let latestSnapshot, latestSnapshot.metadata.index >= confIndex else {
            throw .snapshotTemporarilyUnavailable
        }
        return latestSnapshot
    }

    /// The state at the log's beginning, with the members of today: a replica that was added since
    /// finds itself among them.
    private func firstSnapshot() throws(LogStorageError) -> Snapshot {
        // A damaged base is mended first, if another voter can have it.
        let isBaseReady = base?.damage == nil || confState.voters == [identity.node]
        guard start.index > 0, isBaseReady else { throw .snapshotTemporarilyUnavailable }
        guard let first = firstState, first.point == start else {
            firstState = nil
            wantsFirstState = true
            throw .snapshotTemporarilyUnavailable
        }
        // It may be large, and is read again for the next one.
        firstState = nil
        let state = SnapshotState(
            chain: start.chain,
            nextOffset: start.nextOffset,
            confIndex: max(confIndex, start.index),
            baseStart: base?.firstOffset,
            state: first.state
        )
        let metadata = SnapshotMetadata(
            index: start.index,
            term: start.term,
            confState: confState
        )
        return Snapshot(metadata: metadata, data: state.payload)
    }

    /// Whether the state at the log's beginning is to be read, by
    /// ``LogDirectory/readFirstState(_:completion:)``; ``finishRead(of:)`` must follow.
    public func takeWantedState() -> Bool {
        guard wantsFirstState, !isReadingFirstState else { return false }
        (wantsFirstState, isReadingFirstState) = (false, true)
        return true
    }

    /// The state at the log's beginning, of a state machine's own bytes.
    public func firstState(_ bytes: [UInt8]) -> StatePoint {
        StatePoint(point: start, state: bytes)
    }

    /// Takes the state at the log's beginning, for consensus to ask for it again; nil if it could
    /// not be read.
    public func finishRead(of state: StatePoint?) {
        (wantsFirstState, isReadingFirstState) = (false, false)
        firstState = state
    }

    /// Whether consensus has asked for anything in vain that is still to be read: see
    /// ``takeWantedRange()`` and ``takeWantedState()``.
    public var wantsReading: Bool { !wanted.isEmpty || wantsFirstState }

    /// The next range that consensus asked for in vain, to be read by
    /// ``LogDirectory/readEntries(_:from:to:maxBytes:completion:)``; ``finishRead(from:_:)`` must
    /// follow, whatever comes of it.
    public func takeWantedRange() -> (LogIndex, LogIndex, Int)? {
        guard !wanted.isEmpty else { return nil }
        let request = wanted.removeFirst()
        // Whoever asks for these is through with the ones before them. They go now: the read may
        // have to wait for those of all other groups, and no budget counts what is kept meanwhile.
        fetched.removeAll { $0.last + 1 == request.from }
        reading.append(request)
        return (request.from, request.to, request.maxBytes)
    }

    /// Ends the reading of a wanted range; without entries it has failed.
    ///
    /// They are kept until consensus asks for them again, unless the log no longer holds them as
    /// they were read.
    public func finishRead(from index: LogIndex, _ entries: [Entry]) {
        reading.removeAll { $0.from == index }
        // An idle log hears of it here at the latest.
        adoptBeginning()
        guard let first = entries.first, let last = entries.last else { return }
        guard first.index > start.index, last.index <= end.index,
            terms.term(at: first.index) == first.term, terms.term(at: last.index) == last.term
        else { return }
        if fetched.count >= FetchedRange.countMax { fetched.removeFirst() }
        fetched.append(FetchedRange(entries: entries, first: first.index, last: last.index))
    }

    /// Forgets what was read, and no longer wants entries that are being replaced.
    ///
    /// Earlier entries stay wanted: consensus applies nothing until their read has ended.
    func cutReads(from index: LogIndex) {
        fetched.removeAll()
        wanted.removeAll { $0.from >= index }
        for place in wanted.indices { wanted[place].to = min(wanted[place].to, index) }
    }

    /// Lets go of the entries that were read from disk; they are read again if they are wanted.
    public func releaseFetched() { fetched = [] }

    /// Has the state machine pass over lost entries that nobody has any more.
    ///
    /// Consensus gets entries without content in their place, and ``row(applying:)`` tells what
    /// they are.
    ///
    /// To be called only while this replica is the only member: no other one may get them.
    /// - Returns: false if there may be changes of members among them that are not known here.
    public func pass(over damage: DamagedEntry, from index: LogIndex) -> Bool {
        guard damage.index <= index, index <= damage.last, damage.last <= confIndex else {
            return false
        }
        var entries: [Entry] = []
        var next = index
        while next <= damage.last {
            guard let term = terms.term(at: next) else { return false }
            entries.append(Entry(term: term, index: next))
            next += 1
        }
        passed = damage
        finishRead(from: index, entries)
        return true
    }

    /// The row of an entry that stands for a lost one; nil for any other.
    func lostRow(of entry: Entry) -> EntryRow? {
        guard let passed, passed.index <= entry.index, entry.index <= passed.last else {
            return nil
        }
        let count = passed.nextOffset.rawValue - passed.baseOffset.rawValue
        return EntryRow(
            index: entry.index,
            term: entry.term,
            type: .normal,
            flags: .lost,
            baseOffset: passed.baseOffset,
            offsetCount: entry.index == passed.last ? Int32(clamping: count) : 0,
            maxTimestamp: -1,
            length: 0,
            payloadCRC: 0,
            chain: tail.row(at: entry.index)?.chain ?? 0
        )
    }

    /// Whole batches from memory, from the one that holds `from` on, all of them before `below`.
    ///
    /// nil when the first one is not in memory: the directory reads it then. The first batch is
    /// always whole, whatever `maxBytes` says.
    public func tailBatches(from: Offset, below: Offset, maxBytes: Int) -> [BatchPayload]? {
        guard from < below else { return [] }
        guard var index = tail.entry(holding: from) else { return nil }
        var batches: [BatchPayload] = []
        var bytes = 0
        while let entry = tail.entry(at: index), entry.row.nextOffset <= below {
            index += 1
            guard let batch = entry.payload.storage as? BatchPayload, entry.row.isBatch else {
                continue
            }
            bytes += batch.count
            if bytes > maxBytes, !batches.isEmpty { break }
            batches.append(batch)
        }
        return batches
    }
}

extension GroupLog {
    /// Reads the newest snapshot at a start; blocks.
    ///
    /// A partition's records do not depend on this file. An only copy goes on without it, and so
    /// does one with a later state: ``LogDirectory/loadState(of:)`` tells if none is whole.
    func readSnapshot(_ reader: SegmentReader) throws(RaftLogError) -> Snapshot? {
        guard let mark = store.state.snapshot else { return nil }
        do throws(RaftLogError) {
            return try SnapshotFile.read(mark, identity, in: store.directory, reader.files.store)
        } catch {
            guard case .damaged = error, identity.group != .metadata else { throw error }
            if isSoleVoter { return nil }
            let disk = reader.files.store
            let states = StatePointFiles(
                directory: store.directory,
                identity: identity,
                files: disk
            )
            let saved = try states.indexes() + states.recent.indexes()
            guard saved.contains(where: { $0 > mark.point.index }) else { throw error }
            return nil
        }
    }
}
