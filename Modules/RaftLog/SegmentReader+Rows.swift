import Disk
import Model
import NIOCore
import Raft
import RecordBatch
import Synchronization

/// Reads rows, and makes damaged ones again.
///
/// Everything in a row also stands elsewhere: in its batch or its ``RowCopy``, and in the rows
/// before and after it.
/// The running hash shows whether the new row is the one that was written.
extension SegmentReader {
    /// Verified rows from `index` on, at most `count` and not beyond the segment.
    ///
    /// - Parameter makesRows: whether damaged rows are made again; if not, they are an error.
    func rows(
        from index: LogIndex,
        count: Int,
        in span: GroupView.Span,
        makesRows: Bool = true
    ) throws(RaftLogError) -> [EntryRow] {
        guard index >= span.first, index <= span.last else { return [] }
        let count = min(count, Int(clamping: span.last - index + 1))
        var rows: [EntryRow] = []
        rows.reserveCapacity(count)
        for row in try stored(from: index, count: count, in: span) {
            let entry = index + UInt64(rows.count)
            if let row {
                rows.append(row)
            } else if makesRows, let gap = try gap(around: entry, after: rows.last, in: span) {
                // The rows behind the gap follow in the next round.
                guard let all = allRows(of: gap, in: span) else {
                    throw damaged(
                        source(span, "entries").path,
                        "the row of entry \(entry) is wrong"
                    )
                }
                let wanted = all.dropFirst(Int(entry - gap.first))
                rows.append(contentsOf: wanted.prefix(count - rows.count))
                break
            } else {
                let path = source(span, "entries").path
                throw damaged(path, "the row of entry \(entry) is wrong")
            }
        }
        if rows.count < count {
            let next = index + UInt64(rows.count)
            rows += try self.rows(from: next, count: count - rows.count, in: span)
        }
        return rows
    }

    /// The rows as they are stored; nil for those that are wrong.
    func stored(
        from index: LogIndex,
        count: Int,
        in span: GroupView.Span
    ) throws(RaftLogError) -> [EntryRow?] {
        let source = source(span, "entries")
        let bytes: [UInt8]
        do throws(DiskError) {
            bytes = try source.open().read(
                count * EntryRow.diskBytes,
                at: SegmentPath.rowPosition(index, first: span.first)
            )
        } catch {
            if takesMissingForDamage, error.isMissing {
                return [EntryRow?](repeating: nil, count: count)
            }
            guard error.isUnreadable else {
                return try readingGroup { () throws(DiskError) in throw error }
            }
            // The smaller the pieces, the less is lost with a bad sector.
            guard count > 1 else { return [nil] }
            let half = count / 2
            return try stored(from: index, count: half, in: span)
                + stored(from: index + UInt64(half), count: count - half, in: span)
        }
        return (0..<count).map { number in
            let place = number * EntryRow.diskBytes
            guard place + EntryRow.diskBytes <= bytes.count else { return nil }
            return bytes[place..<place + EntryRow.diskBytes].withUnsafeBytes {
                EntryRow(
                    verifying: $0,
                    group: view.identity.group,
                    index: index + UInt64(number)
                )
            }
        }
    }

    /// The damaged rows around an entry's, if it is known what is before and after them.
    func gap(
        around index: LogIndex,
        after known: EntryRow?,
        in span: GroupView.Span
    ) throws(RaftLogError) -> RowGap? {
        var first = known == nil ? try firstDamaged(through: index, in: span) : index
        var start = try place(before: first, known, in: span)
        while case .damaged(let earlier) = start {
            first = try firstDamaged(through: earlier, in: span)
            start = try place(before: first, nil, in: span)
        }
        guard case .known(let before, let logEnd) = start else { return nil }
        let next = try wholeRow(after: index, in: span)
        let last = next.map { $0.index - 1 } ?? span.last
        let end: RowGap.End
        if let next {
            end = .followed(by: next)
        } else if let place = try place(after: span) {
            end = .place(place)
        } else {
            return nil
        }
        let gap = RowGap(before: before, logEnd: logEnd, last: last, end: end)
        // Between two batches of a base any number of records may be gone.
        return gap.offsetCount != nil || view.isBase ? gap : nil
    }

    /// The first of the damaged rows that follow each other up to an entry's.
    private func firstDamaged(
        through index: LogIndex,
        in span: GroupView.Span
    ) throws(RaftLogError) -> LogIndex {
        var (first, count) = (index, 1)
        while first > span.first {
            count = min(count, Int(clamping: first - span.first))
            let rows = try stored(from: first - UInt64(count), count: count, in: span)
            if let whole = rows.lastIndex(where: { $0 != nil }) {
                return first - UInt64(count - 1 - whole)
            }
            first = first - UInt64(count)
            count = min(2 * count, Self.rowsAtOnce)
        }
        return first
    }

    /// The next row of a segment behind an entry's that is not damaged; nil if there is none.
    private func wholeRow(
        after index: LogIndex,
        in span: GroupView.Span
    ) throws(RaftLogError) -> EntryRow? {
        var (next, count) = (index + 1, 1)
        while next <= span.last {
            count = min(count, Int(clamping: span.last - next + 1))
            let rows = try stored(from: next, count: count, in: span)
            if let row = rows.lazy.compactMap({ $0 }).first { return row }
            next = next + UInt64(count)
            count = min(2 * count, Self.rowsAtOnce)
        }
        return nil
    }

    /// The damaged rows at the end of a segment, if all of them can be made again.
    func madeEnd(of span: GroupView.Span) throws(RaftLogError) -> [EntryRow] {
        guard let gap = try gap(around: span.last, after: nil, in: span) else { return [] }
        return made(gap, in: span) ?? []
    }

    /// The rows of a gap, made of what is around them; nil if that does not fit together.
    ///
    /// - Parameter damaged: the one batch that is damaged, if one is, and a term that it may have.
    func made(
        _ gap: RowGap,
        in span: GroupView.Span,
        around damaged: (batch: DamagedBatch, epoch: Int32)? = nil
    ) -> [EntryRow]? {
        // Most gaps have only batches, and the side file may be long.
        if let rows = tried(gap, in: span, around: damaged) { return rows }
        let copies = rowCopies(of: gap, in: span)
        func withCopies(everyTermFrom first: LogIndex?) -> [EntryRow]? {
            tried(gap, in: span, copies: copies, everyTermFrom: first, around: damaged)
        }
        if !copies.isEmpty, let rows = withCopies(everyTermFrom: nil) { return rows }
        guard gap.term > gap.before.term + 1 else { return nil }
        if let rows = withCopies(everyTermFrom: gap.first) { return rows }
        // The first election of a new group may have found no leader.
        guard gap.first.rawValue == 1 else { return nil }
        return withCopies(everyTermFrom: gap.first + 1)
    }

    /// The rows of a gap under some assumptions; nil if the running hash does not lead through it.
    ///
    /// - Parameters:
    ///   - copies: the rows that the side file has.
    ///   - everyTermFrom: assume that from this entry on every term has had a leader. That is so
    ///     with an only copy, where each start begins a term. Otherwise it is assumed that terms
    ///     without payloads have no entries.
    ///   - damaged: the one batch that is damaged, if one is, and a term that it may have.
    private func tried(
        _ gap: RowGap,
        in span: GroupView.Span,
        copies: [LogIndex: [EntryRow]] = [:],
        everyTermFrom: LogIndex? = nil,
        around damaged: (batch: DamagedBatch, epoch: Int32)? = nil
    ) -> [EntryRow]? {
        let placement = EntryPlacement(group: view.identity.group, entryBytesMax: .max)
        var (before, logEnd) = (gap.before, gap.logEnd)
        var rows: [EntryRow] = []
        var damagedRow: Int?
        while before.index < gap.last {
            var entry = Entry(term: before.term, index: before.index + 1)
            let fitting = copies[entry.index]?.last { row in
                guard damagedRow != nil else { return before.isFollowed(by: row) }
                // Behind a damaged batch the running hash is unknown. It is compared at the end.
                return row.baseOffset == before.nextOffset && row.term >= before.term
            }
            if let row = fitting {
                rows.append(row)
                before = LogPoint(after: row)
                continue
            }
            let hasBatch = before.nextOffset < gap.nextOffset
            let missing = hasBatch && logEnd == damaged?.batch.position ? damaged : nil
            let batch = hasBatch && missing == nil ? batch(at: logEnd, in: span) : nil
            let epoch = batch?.leaderEpoch ?? missing?.epoch
            var position = logEnd
            if let batch, epoch == before.term.leaderEpoch {
                entry.payload = Payload(batch)
            } else if let missing, epoch == before.term.leaderEpoch {
                damagedRow = rows.count
                rows.append(missing.batch.row(after: before))
                (before, logEnd) = (LogPoint(after: rows[rows.count - 1]), missing.batch.end)
                continue
            } else if !hasBatch, entry.index == span.last, gap.term == before.term,
                let end = endCommand(of: span)
            {
                (entry.payload, position) = end
            } else if let everyTermFrom, entry.index >= everyTermFrom {
                entry.term = before.term + 1
            } else {
                // A leader's first entry has nothing but its term.
                let next = epoch.map { Term(UInt64(clamping: $0)) } ?? gap.term
                entry.term = min(next, copies[entry.index + 1]?.last?.term ?? next)
            }
            guard var row = try? placement.loggedEntry(entry, after: before).row,
                row.term >= before.term
            else { return nil }
            row.position = position
            rows.append(row)
            (before, logEnd) = (LogPoint(after: row), row.logEnd)
        }
        if let damagedRow { return gap.joined(rows, around: damagedRow) }
        return gap.ends(with: before) ? rows : nil
    }

    /// Gives entries their rows, if they are those that a gap has lost, from its beginning on; nil
    /// if not.
    ///
    /// The place of a payload in the side file is not known any more.
    ///
    /// - Parameter haveTerms: whether the log has these entries' terms at their places. If not,
    ///   only all entries of the gap together are taken, since the running hash tells nothing
    ///   before.
    func filled(
        with entries: [Entry],
        haveTerms: Bool = false
    ) throws(RaftLogError) -> [LoggedEntry]? {
        guard let first = entries.first?.index, let end = entries.last?.index,
            let span = view.span(holding: end),
            try stored(from: end, count: 1, in: span)[0] == nil,
            let gap = try gap(around: end, after: nil, in: span), gap.first == first
        else { return nil }
        let placement = EntryPlacement(group: view.identity.group, entryBytesMax: .max)
        guard var logged = try? placement.rows(for: EntryList(entries), after: gap.before),
            let last = logged.last?.row
        else { return nil }
        let isRight =
            end == gap.last
            ? gap.ends(with: LogPoint(after: last))
            : haveTerms && last.nextOffset <= gap.nextOffset
        guard isRight else { return nil }
        var logEnd = gap.logEnd
        for place in logged.indices where !logged[place].row.flags.contains(.side) {
            logged[place].row.position = logEnd
            logEnd = logged[place].row.logEnd
        }
        return logged
    }

    /// The error for an entry that is lost with those around it: the last one's row has the offsets
    /// of all.
    func lost(_ row: EntryRow, in span: GroupView.Span) -> RaftLogError {
        do throws(RaftLogError) {
            var (first, last) = (span.first, span.last)
            var reason = "its frame of the write-ahead log was damaged"
            var lostGap: RowGap?
            if try stored(from: row.index, count: 1, in: span)[0] == nil,
                let gap = try gap(around: row.index, after: nil, in: span)
            {
                (first, last) = (gap.first, gap.last)
                reason = DamagedEntry.lostRows
                lostGap = gap
            }
            let mayBeWhole = !staysLost(row, of: lostGap, in: span)
            if mayBeWhole { reason = "reading its row, or what could tell it, has failed" }
            let end = try rows(from: last, count: 1, in: span)[0]
            let path = source(span, "entries").path
            return .entryDamaged(
                DamagedEntry(end, from: first, path: path, reason: reason, mayBeWhole: mayBeWhole)
            )
        } catch { return error }
    }

    /// What is known before damaged rows.
    private enum GapStart {
        /// The place, and where the batches end there.
        case known(LogPoint, logEnd: UInt64)
        /// The row of an entry is damaged, too, and only that one says where the batches end.
        case damaged(LogIndex)
        case unknown
    }

    /// The place before an entry of a segment.
    private func place(
        before index: LogIndex,
        _ known: EntryRow?,
        in span: GroupView.Span
    ) throws(RaftLogError) -> GapStart {
        guard index > span.first else {
            if let before = span.before { return .known(before, logEnd: 0) }
            if let header = try header(of: span) { return .known(header.before, logEnd: 0) }
            if view.start.index + 1 == index { return .known(view.start, logEnd: 0) }
            guard let other = view.spans.first(where: { $0.last + 1 == index }),
                let last = try stored(from: other.last, count: 1, in: other)[0]
            else { return .unknown }
            return .known(LogPoint(after: last), logEnd: 0)
        }
        var row = known
        if row == nil { row = try stored(from: index - 1, count: 1, in: span)[0] }
        // It was whole a moment ago. To know nothing here would silence the whole replica.
        guard let row else { return .damaged(index - 1) }
        // The row of a payload in the side file does not say where the batches end; an earlier row
        // does.
        var last = row
        while last.flags.contains(.side) {
            guard last.index > span.first else { return .known(LogPoint(after: row), logEnd: 0) }
            guard let earlier = try stored(from: last.index - 1, count: 1, in: span)[0] else {
                return .damaged(last.index - 1)
            }
            last = earlier
        }
        return .known(LogPoint(after: row), logEnd: last.logEnd)
    }

    /// The place after the last entry of a segment, found without that entry's row; nil if unknown.
    private func place(after span: GroupView.Span) throws(RaftLogError) -> LogPoint? {
        if view.written.index == span.last { return view.written }
        guard let next = view.spans.first(where: { $0.first == span.last + 1 }) else { return nil }
        if let before = next.before { return before }
        return try header(of: next)?.before
    }

    func header(of span: GroupView.Span) throws(RaftLogError) -> SegmentHeader? {
        let source = source(span, "entries")
        guard let bytes = try? source.open().read(SegmentHeader.bytes, at: 0) else { return nil }
        return try? SegmentHeader(reading: bytes, SegmentHeader.rowsMagic, path: source.path)
    }

    /// The batch that begins at a place, if there is one.
    func batch(at position: UInt64, in span: GroupView.Span) -> BatchPayload? {
        let source = source(span, "log")
        guard let file = try? source.open(),
            let head = try? file.read(RecordBatchHeader.size, at: position),
            let header = RecordBatchHeader(head), header.magic == 2,
            header.batchSize >= RecordBatchHeader.size,
            let size = try? file.size(), position + UInt64(header.batchSize) <= size
        else { return nil }
        var buffer = ByteBufferAllocator().buffer(capacity: header.batchSize)
        guard (try? read(source, header.batchSize, at: position, into: &buffer)) != nil else {
            return nil
        }
        return BatchPayload(batch: buffer)
    }
}

/// Consecutive entries whose rows are damaged, between places that are known.
struct RowGap: Equatable {
    /// What is known behind them.
    enum End: Equatable {
        case followed(by: EntryRow)
        /// At the end of a segment.
        case place(LogPoint)
    }

    /// The place before the first of them.
    var before: LogPoint
    /// Where the batches end there.
    var logEnd: UInt64
    var last: LogIndex
    var end: End

    var first: LogIndex { before.index + 1 }

    var nextOffset: Offset {
        switch end {
        case .followed(let row): row.baseOffset
        case .place(let place): place.nextOffset
        }
    }

    /// The term of the last one, or a later one.
    var term: Term {
        switch end {
        case .followed(let row): row.term
        case .place(let place): place.term
        }
    }

    /// How many offsets they take together; nil if it cannot be so many.
    var offsetCount: Int32? {
        let count = Int32(exactly: nextOffset.rawValue - before.nextOffset.rawValue)
        return count.flatMap { $0 < 0 ? nil : $0 }
    }

    /// Whether the last one ends at a place, by the running hash.
    func ends(with place: LogPoint) -> Bool {
        switch end {
        case .followed(let row): place.isFollowed(by: row)
        case .place(let end): place == end
        }
    }

    /// Whether the running hash joins some rows to both of its ends.
    func isFilled(by rows: [EntryRow]) -> Bool {
        guard let head = rows.first, let tail = rows.last else { return false }
        return before.isFollowed(by: head) && ends(with: LogPoint(after: tail))
    }

    /// Rows that keep the places of entries of which nothing else is known.
    var lostRows: [EntryRow] {
        var rows: [EntryRow] = []
        var index = first
        while index <= last {
            let isLast = index == last
            var row = EntryRow(
                index: index,
                term: isLast ? term : before.term,
                type: .normal,
                flags: .lost,
                baseOffset: before.nextOffset,
                offsetCount: isLast ? offsetCount ?? 0 : 0,
                maxTimestamp: -1,
                length: 0,
                payloadCRC: 0,
                chain: 0
            )
            if isLast, case .place(let place) = end { row.chain = place.chain }
            row.position = logEnd
            rows.append(row)
            index += 1
        }
        return rows
    }
}
