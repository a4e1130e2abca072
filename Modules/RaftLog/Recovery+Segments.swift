import Disk
import Model
import Raft

/// What a start finds of a group's segments, as far as they may be believed.
///
/// Entries that are lost there keep their places, as long as something tells how the log stood
/// before and after them: then other replicas can give them back.
extension Recovery {
    /// A segment as it was found.
    private struct FoundSegment {
        var segment: Segment
        /// Its last row.
        var last: EntryRow
        /// The entries at its end that are lost, if any are.
        var damage: DamagedEntry?
    }

    /// A group's store with the segments that the last checkpoint vouches for.
    func believed(
        _ folded: FoldedGroup,
        _ path: String
    ) throws(RaftLogError) -> GroupStore {
        var state = folded.state
        let trusted = folded.trusted
        let hasDirectory = try files.has(.directory, at: path)
        if folded.wasAway, hasDirectory { state.segments += try laterSegments(of: folded, path) }
        var firsts = state.segments.filter { $0 <= trusted && trusted > state.start.index }[...]
        // All records may be in the base. If an only copy went on in a new directory, the old one
        // could not be put back.
        let isOnlyBase = state.hasBase && state.hasNoOtherVoter && folded.entries.isEmpty
        guard hasDirectory || (firsts.isEmpty && !isOnlyBase) else {
            throw .damaged(path: path, reason: FoldedGroup.missingDirectory)
        }
        var segments: [Segment] = []
        var damaged: [DamagedEntry] = []
        var written = state.start
        while let first = firsts.popFirst() {
            // A segment that ends before the log's beginning no longer belongs to it.
            guard (firsts.first ?? trusted + 1) - 1 > state.start.index else { continue }
            let before = try place(before: first, after: written, state, path)
            let found = try segment(after: before, &firsts, folded, path)
            segments.append(found.segment)
            if let damage = found.damage { damaged.append(damage) }
            written = LogPoint(after: found.last)
        }
        guard written.index == max(trusted, state.start.index) else {
            throw .damaged(path: path, reason: "the segments do not reach entry \(trusted)")
        }
        if folded.entries.isEmpty, written != state.end {
            throw .damaged(path: path, reason: "the last entry is not the checkpoint's")
        }
        state.terms.cut(from: written.index + 1)
        state.end = written
        let store = GroupStore(
            state: state,
            segments: segments,
            written: written,
            directory: path,
            isCreated: true,
            hasDirectory: hasDirectory,
            isCut: folded.isCut
        )
        store.damagedEntries = damaged
        return store
    }

    /// Stops believing a segment that a cut in lost frames has written anew.
    ///
    /// Its files hold another leader's entries, which do not fit the terms that are known here. No
    /// sync has made them durable: a loss of power would change its records. They are written again
    /// if they lead to the entries of later frames. Otherwise the copy is suspect and ends before.
    func doubtReplaced(of folded: inout FoldedGroup, _ path: String) throws(RaftLogError) {
        let state = folded.state
        // An entry behind the lost frames looks like the cut itself, and raises no suspicion.
        guard state.lacksOnlyFrames || (state.suspicion == nil && folded.mayHideCut) else { return }
        let search = try SegmentSearch(path, state.identity.group, files)
        let certain = max(folded.checkpointCommit, state.start.index)
        for first in state.segments where certain < first && first <= folded.trusted {
            guard try mayBeReplaced(first, of: folded, search, path) else { continue }
            // If the cut was further back, the new header does not fit the segment before it.
            let last = state.segments.last { $0 < first }
                .flatMap { search.row(at: first - 1, $0, path) }
            let before =
                if let last, last.index > state.start.index {
                    LogPoint(after: last)
                } else { try place(before: first, after: state.start, state, path) }
            (folded.trusted, folded.isCut) = (first - 1, true)
            if let next = folded.entries.first?.row, let run = search.run(after: before, to: next) {
                return folded.entries.insert(contentsOf: run, at: 0)
            }
            let reason = "entries from \(first) on were replaced in a damaged frame"
            guard state.identity.group != .metadata else {
                throw .damaged(path: path, reason: reason)
            }
            folded.state.suspicion = state.suspicion ?? reason
            folded.state.terms.cut(from: first)
            (folded.state.end, folded.entries) = (before, [])
            return
        }
    }

    /// Whether a segment's files may no longer be those that the checkpoint knew.
    private func mayBeReplaced(
        _ first: LogIndex,
        of folded: FoldedGroup,
        _ search: SegmentSearch,
        _ path: String
    ) throws(RaftLogError) -> Bool {
        let state = folded.state
        if let row = search.row(at: first, first, path), row.term != state.terms.term(at: first) {
            return true
        }
        // Files are emptied before they are written anew, also by a start: a crash leaves them so.
        guard folded.mayHideCut, try files.has(.directory, at: path) else { return false }
        // An entry with the known term proves all entries before it.
        let next = state.segments.first { first < $0 && $0 <= folded.trusted }
        let last = (next ?? folded.trusted + 1) - 1
        return search.row(at: last, first, path)?.term != state.terms.term(at: last)
    }

    /// The segments that began after the last checkpoint before a group's directory went missing.
    ///
    /// The start without the directory could not write their entries again, so no checkpoint names
    /// them. Their files are all that is left of these entries.
    private func laterSegments(
        of folded: FoldedGroup,
        _ path: String
    ) throws(RaftLogError) -> [LogIndex] {
        let names = try reading { () throws(DiskError) in try files.list(path) }
        let known = folded.state.segments.last ?? 0
        let firsts = Set(names.compactMap { SegmentPath.first(in: $0) })
        // Else a directory that somebody has only made anew would go on with all entries lost.
        guard !firsts.isEmpty || folded.trusted <= folded.state.start.index else {
            throw .damaged(path: path, reason: "it holds no segment")
        }
        return firsts.filter { known < $0 && $0 <= folded.trusted }.sorted()
    }

    /// Reads a segment, together with those behind it if nothing tells where it ends.
    ///
    /// Then its last entries are lost and so is the beginning of the next segment, and other
    /// replicas give back all of both. An only copy must keep what it has, so it is left as it is.
    ///
    /// - Parameter next: the first entries of the segments behind it.
    private func segment(
        after before: LogPoint,
        _ next: inout ArraySlice<LogIndex>,
        _ folded: FoldedGroup,
        _ path: String
    ) throws(RaftLogError) -> FoundSegment {
        while true {
            let last = (next.first ?? folded.trusted + 1) - 1
            do throws(RaftLogError) {
                return try segment(after: before, last: last, folded, path)
            } catch {
                guard case .damaged = error, let first = next.popFirst() else { throw error }
                guard !folded.isSoleVoter else { throw error }
                try cutRows(after: before, from: first, path)
            }
        }
    }

    /// Cuts what a segment's file of rows holds behind its last entry.
    ///
    /// These may be rows of entries that were replaced.
    private func cutRows(
        after before: LogPoint,
        from index: LogIndex,
        _ path: String
    ) throws(RaftLogError) {
        let (files, rows) = (files, SegmentPath.of(path, before.index + 1, "entries"))
        guard try files.has(.file, at: rows) else { return }
        let end = SegmentPath.rowPosition(index, first: before.index + 1)
        let size = try reading { () throws(DiskError) in
            let file = try files.open(rows, .write)
            try Segment.cut(file, to: end)
            return try file.size()
        }
        guard size <= end else { throw .damaged(path: rows, reason: "its end cannot be cut") }
    }

    /// Reads a segment's last row, and how far its files are filled.
    private func segment(
        after before: LogPoint,
        last: LogIndex,
        _ folded: FoldedGroup,
        _ path: String
    ) throws(RaftLogError) -> FoundSegment {
        let first = before.index + 1
        let span = GroupView.Span(
            first: first,
            last: last,
            firstOffset: before.nextOffset,
            before: before
        )
        var reader = SegmentReader(
            view: GroupView(
                identity: folded.state.identity,
                directory: path,
                start: before,
                spans: [span],
                written: before
            ),
            files: FileCache(files: files, countMax: 4),
            takesMissingForDamage: true
        )
        var stored = try reader.stored(from: last, count: 1, in: span)[0]
        // One failure to read may be chance.
        if stored == nil { stored = try reader.stored(from: last, count: 1, in: span)[0] }
        if stored == nil, let end = place(after: last, folded, path) {
            reader.view.written = end
            try mendEnd(of: span, reader)
        }
        // Nothing may depend on another read of a whole row, which could fail.
        if let stored { reader.view.written = LogPoint(after: stored) }
        let row = if let stored { stored } else { try reader.row(at: last) }
        var (logEnd, index) = (row.logEnd, row.index)
        var probe = row
        // The row of a payload in the side file does not say where the batches end; an earlier row
        // does.
        while probe.flags.contains(.side) {
            guard index > first else {
                logEnd = 0
                break
            }
            index = index - 1
            probe = try reader.row(at: index)
            logEnd = probe.logEnd
        }
        let segment = Segment(
            before: before,
            last: last,
            directory: path,
            logBytes: logEnd,
            sideBytes: try size(of: SegmentPath.of(path, first, "side")),
            isLost: row.flags.contains(.lost),
            // After a damaged batch it is not certain where it ends: more might overwrite its end.
            isCut: !probe.flags.isDisjoint(with: [.lost, .damaged]),
            isEnded: row.flags.contains(.endsSegment)
        )
        segment.lacksBatches = try size(of: SegmentPath.of(path, first, "log")) < logEnd
        var found = FoundSegment(segment: segment, last: row)
        if stored == nil, row.flags.contains(.lost),
            case .entryDamaged(let damage) = reader.lost(row, in: span)
        {
            found.damage = damage
        }
        return found
    }

    private func size(of path: String) throws(RaftLogError) -> UInt64 {
        let files = files
        return try reading { () throws(DiskError) in
            try files.kind(of: path) == .file ? files.open(path, .read).size() : 0
        }
    }

    /// Writes the rows at the end of a segment again, if they are damaged and can all be made.
    ///
    /// Otherwise every read there would have to make them once more. They need no sync: what is
    /// lost of them is made by the next start.
    private func mendEnd(
        of span: GroupView.Span,
        _ reader: SegmentReader
    ) throws(RaftLogError) {
        let rows = try reader.madeEnd(of: span)
        guard let first = rows.first?.index, let before = span.before else { return }
        let identity = reader.view.identity
        let cluster = directory.cluster ?? ClusterID(.zero)
        let header = SegmentHeader(cluster: cluster, identity: identity, before: before)
        let isHeaderRight = reader.isHeaderRight(before: span.first, before.chain, in: span)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(rows.count * EntryRow.diskBytes)
        for row in rows { bytes += row.encoded(group: identity.group) }
        let (files, path) = (files, reader.source(span, "entries").path)
        try reading { () throws(DiskError) in
            do throws(DiskError) {
                let file = try files.open(path, .create)
                if !isHeaderRight {
                    try file.overwrite(header.encoded(SegmentHeader.rowsMagic), at: 0)
                }
                try file.overwrite(bytes, at: SegmentPath.rowPosition(first, first: span.first))
            } catch { guard error.isOutOfRoom else { throw error } }
        }
    }
}

// MARK: Places between segments

extension Recovery {
    /// The place before a segment: from its header or, if that is damaged, from what is around it.
    ///
    /// - Parameter written: the end of the segment before it, or the log's beginning.
    private func place(
        before first: LogIndex,
        after written: LogPoint,
        _ state: GroupState,
        _ path: String
    ) throws(RaftLogError) -> LogPoint {
        if let before = try header(of: first, state.identity, path)?.before { return before }
        if written.index + 1 == first { return written }
        guard let before = try savedPlace(after: first - 1, state, path) else {
            let rows = SegmentPath.of(path, first, "entries")
            throw .damaged(path: rows, reason: "its header is damaged, and what is before it")
        }
        return before
    }

    /// The place after the last entry of a segment whose last row is damaged; nil if nothing tells
    /// it.
    private func place(
        after last: LogIndex,
        _ folded: FoldedGroup,
        _ path: String
    ) -> LogPoint? {
        let state = folded.state
        if last == folded.checkpointEnd.index { return folded.checkpointEnd }
        let term = state.terms.term(at: last)
        if last == folded.trusted {
            return folded.entries.first.flatMap { LogPoint(before: $0.row, term: term) }
        }
        if let header = try? header(of: last + 1, state.identity, path) { return header.before }
        let next = GroupView.Span(first: last + 1, last: last + 1, firstOffset: 0)
        let reader = SegmentReader(
            view: GroupView(
                identity: state.identity,
                directory: path,
                start: state.start,
                spans: [next],
                written: state.start
            ),
            files: FileCache(files: files, countMax: 1)
        )
        if let row = try? reader.stored(from: next.first, count: 1, in: next)[0],
            let place = LogPoint(before: row, term: term)
        {
            return place
        }
        return try? savedPlace(after: last, state, path)
    }

    /// The place that the state saved at the end of a segment names; nil if there is none.
    private func savedPlace(
        after last: LogIndex,
        _ state: GroupState,
        _ path: String
    ) throws(RaftLogError) -> LogPoint? {
        let states = StatePointFiles(directory: path, identity: state.identity, files: files)
        return try states.read(last)?.0.point
    }

    /// A segment's header; nil if it is damaged or another segment's.
    private func header(
        of first: LogIndex,
        _ identity: GroupIdentity,
        _ path: String
    ) throws(RaftLogError) -> SegmentHeader? {
        let (files, rows) = (files, SegmentPath.of(path, first, "entries"))
        do throws(RaftLogError) {
            let bytes = try readingGroup { () throws(DiskError) in
                try files.open(rows, .read).read(SegmentHeader.bytes, at: 0)
            }
            let header = try SegmentHeader(reading: bytes, SegmentHeader.rowsMagic, path: rows)
            let isRight =
                header.group == identity.group && header.topic == identity.topicID
                && header.partition == identity.partition && header.before.index + 1 == first
            return isRight ? header : nil
        } catch {
            guard case .damaged = error else { throw error }
            return nil
        }
    }
}
