import Model
import Raft

/// An entry of the write-ahead log, and where its payload lies.
struct WALEntry: Sendable {
    /// Of an entry whose frame is damaged, no more is known than its place: see `EntryFlags.lost`.
    var row: EntryRow
    /// Which of the scanner's files.
    var file: Int
    var position: UInt64
    /// Whether the payload there is not the one that was written.
    var isDamaged = false
    /// The payload, if it was found elsewhere.
    var found: Payload?
    /// The first entry of the segment that holds the payload, at `position`; nil if the
    /// write-ahead log does.
    var segment: LogIndex?

    /// Whether the entry can be given back as it was appended.
    var isWhole: Bool { found != nil || !(isDamaged || row.flags.contains(.lost)) }
}

/// A group as checkpoint and write-ahead log together describe it.
struct FoldedGroup: Sendable {
    var state: GroupState
    /// Up to here the segments may be believed.
    var trusted: LogIndex
    /// The entries after that, in order and without gaps.
    var entries: [WALEntry] = []
    /// The changes of members in the write-ahead log, also those before the log's beginning.
    private(set) var changes: [WALEntry] = []
    /// Whether entries that the checkpoint knew were cut.
    var isCut = false
    /// Whether the entry at that cut came behind missing frames, which may have cut more.
    private(set) var mayHideCut = false
    /// Whether a vote or entries may be missing of which no later frame tells.
    fileprivate(set) var isUncertain = false
    /// Whether this start has found a reason to suspect it: then no record is that of a salvage.
    private var isNewlySuspect = false
    /// Whether later frames have not fitted its end: then no lost entries may join them to it.
    private var isTorn = false
    /// The last entry before missing frames in which another leader may have replaced it.
    ///
    /// A copy that is alone by now may keep it only if later entries go on from it.
    private var unproven: LogIndex?
    /// The place after the last entry of the checkpoint.
    let checkpointEnd: LogPoint
    /// The last entry that the checkpoint knew to be committed.
    let checkpointCommit: LogIndex
    /// Whether this is an only copy whose directory was missing at an earlier start.
    private(set) var wasAway = false

    /// Why a group without its directory is suspect; checkpoints keep these words.
    static let missingDirectory = "the directory is missing"
    /// What they keep of a group that is still suspect after its directory has come back.
    static let wasMissing = "its directory was missing at an earlier start"

    init(checkpoint state: GroupState) {
        self.state = state
        trusted = state.end.index
        (checkpointEnd, checkpointCommit) = (state.end, state.hardState.commit)
        guard let reason = state.suspicion,
            reason.hasSuffix(Self.missingDirectory) || reason.hasSuffix(Self.wasMissing)
        else { return }
        // The directory may be back. Nobody can replace an only copy, so it is looked at again: its
        // term, vote and end are known. What its files lack is lost and keeps its place.
        wasAway = state.hasNoOtherVoter
        self.state.suspicion = wasAway ? nil : Self.wasMissing
    }

    init(created identity: GroupIdentity) { self.init(checkpoint: GroupState(identity: identity)) }
}

/// Folds the write-ahead log over a checkpoint: the groups as they were acknowledged.
///
/// Only rows are kept in memory; payloads stay in the log's files until they are asked for.
///
/// Of a damaged frame the next one tells which groups it concerned and where they stood after it;
/// all others have lost nothing. Where more than one is missing, a group is certain again with the
/// next frame that tells of it.
struct LogFold {
    private(set) var groups: [RaftGroupID: FoldedGroup] = [:]
    /// Groups that were deleted, by the identity they had.
    private(set) var tombstones: [GroupIdentity]
    /// Whether the record that created a group may be missing.
    private(set) var mayLackGroups = false
    /// Whether any record may be missing, also of a group whose end is certain again.
    private(set) var mayLackRecords = false
    private var hasUncertain = false
    /// More entries of one group than this cannot be missing.
    private let missingMax: UInt64

    /// - Parameter log: the files of the write-ahead log.
    init(_ checkpoint: Checkpoint, log: [WALScanner.File]) {
        // Twice what the files have room for, since one may be missing as a whole.
        let bytes = log.reduce(0) { $0 + $1.bytes }
        missingMax = 2 * bytes / UInt64(WALFormat.entryRecordBytes)
        for state in checkpoint.groups {
            groups[state.identity.group] = FoldedGroup(checkpoint: state)
        }
        tombstones = checkpoint.tombstones
    }

    mutating func take(_ frame: ScannedFrame, path: String) throws(RaftLogError) {
        if frame.missing > 1 || (frame.missing == 1 && frame.repeats == nil) { doubtAll() }
        if frame.missing > 0 || hasUncertain {
            for (group, record) in frame.repeats ?? [] {
                switch record {
                case .standing(let standing): groups[group]?.settle(standing, missingMax)
                // A standing speaks for them: an entry alone says nothing of its payload.
                case .entry, .reference:
                    throw .damaged(path: path, reason: "an entry among the repeats")
                default:
                    guard frame.missing > 0 else { continue }
                    try take(record, of: group, path) { $0.take(record) }
                }
            }
        }
        let missingMax = missingMax
        for (number, (group, record)) in frame.records.enumerated() {
            try take(record, of: group, path) { folded in
                switch record {
                case .entry(let row):
                    var entry = WALEntry(
                        row: row,
                        file: frame.file,
                        position: frame.payloads + row.position
                    )
                    entry.isDamaged = frame.damagedRecords.contains(number)
                    folded.take(entry, missingMax)
                case .reference(let row, let segment):
                    var entry = WALEntry(row: row, file: frame.file, position: row.position)
                    entry.segment = segment
                    folded.take(entry, missingMax)
                default: folded.take(record)
                }
            }
        }
    }

    private mutating func take(
        _ record: WALRecord,
        of group: RaftGroupID,
        _ path: String,
        _ change: (inout FoldedGroup) -> Void
    ) throws(RaftLogError) {
        switch record {
        case .created(let identity): groups[group] = FoldedGroup(created: identity)
        case .tombstone:
            if let identity = groups.removeValue(forKey: group)?.state.identity {
                tombstones.append(identity)
            }
        default:
            // Taken out and put back, so that the entries are not copied.
            guard var folded = groups.removeValue(forKey: group) else {
                // A deleted group's last writes may follow its tombstone.
                if mayLackGroups || tombstones.contains(where: { $0.group == group }) { return }
                throw .damaged(path: path, reason: "a record of group \(group), never created")
            }
            change(&folded)
            groups[group] = folded
        }
    }

    /// Frames are missing that nobody tells of.
    private mutating func doubtAll() {
        (hasUncertain, mayLackGroups, mayLackRecords) = (true, true, true)
        for group in groups.keys { groups[group]?.isUncertain = true }
    }

    /// Ends the fold: what is impossible is refused or marked.
    mutating func finish(_ end: WALEnd) throws(RaftLogError) {
        switch end {
        case .tail: break
        case .unreadable: doubtAll()
        case .lost:
            mayLackRecords = true
            // Unlike above, a folder that no record knows still stops the start.
            for group in groups.keys { groups[group]?.isUncertain = true }
            // Even an only controller must not go on: the brokers know what it has lost.
            groups[.metadata]?.suspect("the end of the write-ahead log is cut off or missing")
        }
        for group in groups.keys.sorted() {
            groups[group]?.endDoubts()
            guard let state = groups[group]?.state else { continue }
            if state.hardState.term < state.end.term, state.suspicion == nil {
                throw .missingHardState(path: "partitions/\(state.identity.directoryName)")
            }
            if state.hardState.commit > state.end.index, state.suspicion == nil {
                groups[group]?.state.suspicion =
                    "commit \(state.hardState.commit) lies after the last entry \(state.end.index)"
            }
        }
    }
}

extension FoldedGroup {
    mutating func take(_ record: WALRecord) {
        if case .configuration = record, isUncertain, !state.hasNoOtherVoter,
            state.end.index > state.hardState.commit
        {
            unproven = state.end.index
        }
        // Out of the way, so that the record cannot end it.
        let suspicion = isNewlySuspect ? state.suspicion.take() : nil
        state.apply(record)
        if let suspicion { state.suspicion = suspicion }
        switch record {
        case .prefixTruncated(let point, _):
            // The entries up to there were in missing frames, and need no places any more.
            if isUncertain, point.index > state.end.index, bridgesGap(to: point.term) {
                (state.end, state.terms) = (point, TermRuns())
            }
            entries.removeAll { $0.row.index <= point.index }
            fitLostEntries(after: point)
            trusted = max(trusted, point.index)
        case .snapshot(let mark) where mark.replacesLog:
            (entries, changes) = ([], [])
            trusted = mark.point.index
            state.segments = []
            isCut = false
        default: break
        }
    }

    fileprivate mutating func take(_ entry: WALEntry, _ missingMax: UInt64) {
        let row = entry.row
        if isUncertain, row.index > state.end.index + 1, bridgesGap(to: row.term) {
            // The chain before it is not known, and need not be: the entry's own row has it on.
            let before = LogPoint(
                index: row.index - 1,
                term: state.end.term,
                chain: 0,
                nextOffset: row.baseOffset
            )
            fill(upTo: before, missingMax)
        }
        guard row.index > state.start.index, row.index <= state.end.index + 1 else {
            return suspect("entry \(row.index) does not follow entry \(state.end.index)")
        }
        guard row.index > state.hardState.commit else {
            return suspect("entry \(row.index) replaces what was committed")
        }
        // What was cut from the checkpoint's entries is held against the segments later.
        if let before = place(before: row.index), !before.isFollowed(by: row) {
            return suspect("entry \(row.index) does not go on from the one before it")
        }
        if row.index <= trusted {
            trusted = row.index - 1
            isCut = true
            entries = []
        }
        if isUncertain || isTorn, isCut, row.index == trusted + 1 { mayHideCut = true }
        while let last = entries.last, last.row.index >= row.index { entries.removeLast() }
        if let last = entries.last?.row, !last.isKnown, last.nextOffset < row.baseOffset {
            // The last of a run of lost entries has all their offsets, and it was just cut.
            let count = row.baseOffset.rawValue - last.baseOffset.rawValue
            entries[entries.count - 1].row.offsetCount = Int32(clamping: count)
        }
        state.append(row)
        entries.append(entry)
        while let last = changes.last, last.row.index >= row.index { changes.removeLast() }
        if row.type != .normal { changes.append(entry) }
    }

    /// The place before an entry at or before the end; nil if it is not known here.
    private func place(before index: LogIndex) -> LogPoint? {
        if index == state.end.index + 1 {
            return entries.last?.row.isKnown ?? true ? state.end : nil
        }
        let first = entries.first?.row.index ?? state.end.index + 1
        if index > first {
            let row = entries[Int(index - first) - 1].row
            return row.isKnown ? LogPoint(after: row) : nil
        }
        // A snapshot may have put another entry in the place of the checkpoint's last one.
        if state.start.index + 1 == index { return state.start }
        return index == first && checkpointEnd.index + 1 == index ? checkpointEnd : nil
    }

    fileprivate mutating func suspect(_ reason: String, tears: Bool = true) {
        isNewlySuspect = true
        if tears { isTorn = true }
        if state.suspicion == nil { state.suspicion = reason }
    }
}

// MARK: Missing frames

extension FoldedGroup {
    /// Whether this replica alone decides: nobody else can have had its vote or lack its word.
    var isSoleVoter: Bool { state.newestConfiguration.0.isAlone(state.identity.node) }

    /// Whether the log goes on behind entries that are missing, with one of this term.
    ///
    /// A copy that is not alone is suspect then. But it keeps what follows for a salvage, if no
    /// other leader can have replaced what it has so far.
    private mutating func bridgesGap(to term: Term) -> Bool {
        guard !isTorn else { return false }
        if isSoleVoter { return true }
        guard state.identity.group != .metadata, state.hasNoOtherVoter || term == state.end.term
        else { return false }
        suspect("entries after \(state.end.index) are missing in damaged frames", tears: false)
        return true
    }

    /// Takes over where the group stood after the last frame.
    fileprivate mutating func settle(_ standing: Standing, _ missingMax: UInt64) {
        state.hardState.term = standing.term
        state.hardState.vote = standing.vote
        let wasUncertain = isUncertain
        isUncertain = false
        guard state.end != standing.end else {
            if unproven == state.end.index { unproven = nil }
            return
        }
        if standing.from <= state.end.index { cut(from: standing.from) }
        // Where more than this frame is missing, entries before it may have been replaced as well;
        // but nobody replaces those of an only voter.
        let isGoingOn =
            wasUncertain
            ? standing.from > state.end.index && bridgesGap(to: standing.end.term)
            : standing.from == state.end.index + 1 && !isTorn
        guard isGoingOn, standing.end.index > state.end.index else {
            return suspect("entries from \(standing.from) on were replaced in a damaged frame")
        }
        fill(upTo: standing.end, missingMax)
    }

    /// Cuts entries that were replaced by missing ones, if it is known what is before them.
    private mutating func cut(from index: LogIndex) {
        guard index > state.hardState.commit, index > trusted, let place = place(before: index)
        else { return }
        while let last = entries.last, last.row.index >= index { entries.removeLast() }
        changes.removeAll { $0.row.index >= index }
        state.terms.cut(from: index)
        state.end = place
    }

    /// Puts entries without content in place of missing ones.
    private mutating func fill(upTo end: LogPoint, _ missingMax: UInt64) {
        let before = state.end
        let offsets = end.nextOffset.rawValue - before.nextOffset.rawValue
        guard end.term >= before.term, let count = Int32(exactly: offsets), count >= 0,
            end.index <= before.index + missingMax, before.index >= state.start.index
        else {
            return suspect("entries after \(before.index) are missing in a damaged frame")
        }
        while state.end.index < end.index {
            let index = state.end.index + 1
            let isLast = index == end.index
            var row = EntryRow(
                index: index,
                term: end.term,
                type: .normal,
                flags: .lost,
                baseOffset: before.nextOffset,
                offsetCount: isLast ? count : 0,
                maxTimestamp: -1,
                length: 0,
                payloadCRC: 0,
                chain: isLast ? end.chain : 0
            )
            row.position = 0
            state.append(row)
            entries.append(WALEntry(row: row, file: 0, position: 0))
        }
    }

    /// Lets lost entries go on from a new beginning: their run may have begun before it.
    private mutating func fitLostEntries(after place: LogPoint) {
        for number in entries.prefix(while: { $0.row.flags.contains(.lost) }).indices {
            let row = entries[number].row
            entries[number].row.term = max(row.term, place.term)
            guard row.baseOffset < place.nextOffset else { continue }
            let count = row.nextOffset.rawValue - place.nextOffset.rawValue
            entries[number].row.baseOffset = place.nextOffset
            entries[number].row.offsetCount = Int32(clamping: max(0, count))
        }
    }

    /// What nobody here has of the entries: the damaged ones, and runs of lost ones.
    ///
    /// - Throws: `damaged` if others must know more of this log's terms than is known here.
    func missing(
        after start: LogPoint,
        _ path: String
    ) throws(RaftLogError) -> [DamagedEntry] {
        let reason = "its frame of the write-ahead log was damaged"
        var missing: [DamagedEntry] = []
        var before = start
        /// The first of the lost entries that end here.
        var first: LogIndex?
        for (place, entry) in entries.enumerated() {
            let row = entry.row
            defer { before = LogPoint(after: row) }
            guard row.flags.contains(.lost) else {
                if !entry.isWhole {
                    let isInSegment = entry.segment != nil
                    let reason = isInSegment ? "its segment's file is short or missing" : reason
                    missing.append(DamagedEntry(row, path: path, reason: reason))
                }
                continue
            }
            if before.index == unproven, before.index > state.start.index {
                throw .damaged(path: path, reason: "entry \(before.index) may have been replaced")
            }
            let isLast = place + 1 == entries.count || !entries[place + 1].row.flags.contains(.lost)
            // Of several entries in which the term has changed nobody knows where it did.
            let isClear =
                row.isKnown == isLast && (before.term == row.term || (isLast && first == nil))
            guard isClear || isSoleVoter || state.lacksOnlyFrames else {
                throw .damaged(path: path, reason: "entry \(row.index) is lost, and its term")
            }
            first = first ?? row.index
            guard isLast else { continue }
            missing.append(DamagedEntry(row, from: first, path: path, reason: reason))
            first = nil
        }
        return missing
    }

    /// Decides what may still be believed when the log has ended.
    fileprivate mutating func endDoubts() {
        guard isUncertain else { return }
        guard isSoleVoter, unproven != state.end.index else {
            return suspect("damaged frames of the write-ahead log may have held a vote or entries")
        }
        if let index = state.snapshot?.point.index, index > state.end.index {
            return suspect("entries up to its snapshot at \(index) are missing in damaged frames")
        }
        // Whatever it has lost, nobody else knows better.
        state.hardState.term = max(state.hardState.term, state.end.term)
        state.hardState.commit = min(state.hardState.commit, state.end.index)
    }
}
