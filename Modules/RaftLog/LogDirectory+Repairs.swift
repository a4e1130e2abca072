import Disk
import Model
import Raft
import RecordBatch

/// What is done about damaged entries: they are marked, and written again when another replica has
/// sent them.
extension LogDirectory {
    /// Writes damaged entries again, as another replica has them: one, or a run of them.
    ///
    /// They are taken only if they are the very ones that were appended here: with the checksum
    /// that the running hash covers, or joined to it at both ends. The answer are their rows; none
    /// if they are others, or were cut meanwhile. Of a run only the beginning may be taken.
    ///
    /// - Parameters:
    ///   - haveTerms: whether the log has the terms of these entries at their places. Then they are
    ///     the right ones, by Raft's log matching, and the first part of a run of lost ones is
    ///     taken, too. The hash is compared when the last part comes. A run whose rows are whole
    ///     is taken only then.
    ///   - completion: called on the segments' thread.
    public func repair(
        _ group: RaftGroupID,
        _ entries: [Entry],
        haveTerms: Bool = false,
        completion: @escaping @Sendable ([EntryRow]) -> Void
    ) {
        guard let store = writer.store(of: group) else { return completion([]) }
        writer.background.run { [self] in
            let found = entries.count == 1 ? find(entries[0].index, in: store) : nil
            // Segments may still hold entries that the log has replaced: only the terms tell.
            let run = entries.count > 1 && haveTerms ? findRun(of: entries, in: store) : nil
            // Nothing is cut or removed meanwhile.
            writer.segmentStep { [self] writer throws(DiskError) in
                // The group may have been deleted before this had its turn.
                guard writer.store(of: group) === store else { return { completion([]) } }
                try writer.flush(store)
                let rows: [EntryRow]
                do throws(DiskError) {
                    if let run {
                        rows = try rewrite(run, in: store, writer)
                    } else {
                        rows = try rewrite(entries, haveTerms, found, in: store, writer)
                    }
                } catch {
                    // They are asked for again.
                    guard error.isOutOfRoom else { throw error }
                    rows = []
                }
                forgetDamage(rows, of: store)
                return { completion(rows) }
            }
        }
    }

    /// A missing file is damage here: what was removed on purpose is found to be in no segment when
    /// the segments are held.
    func segmentsForRepair(_ store: GroupStore) -> SegmentReader {
        var reader = segments(store)
        reader.takesMissingForDamage = true
        return reader
    }

    /// The row of an entry, and the segment that it was found in.
    private struct FoundRow {
        let row: EntryRow
        let segment: UInt64
    }

    /// Finds an entry's row; on the housekeeper's thread.
    ///
    /// If it is damaged, a whole segment may have to be read: no write waits for that.
    private func find(_ index: LogIndex, in store: GroupStore) -> FoundRow? {
        let reader = segmentsForRepair(store)
        guard let span = reader.view.span(holding: index), let row = try? reader.row(at: index)
        else { return nil }
        return FoundRow(row: row, segment: span.id)
    }

    private func rewrite(
        _ entries: [Entry],
        _ haveTerms: Bool,
        _ found: FoundRow?,
        in store: GroupStore,
        _ writer: LogWriter
    ) throws(DiskError) -> [EntryRow] {
        if let rows = try store.restore(entries, writer.segments) { return rows }
        let reader = segmentsForRepair(store)
        if let lost = try? reader.filled(with: entries, haveTerms: haveTerms) {
            return try store.rewrite(lost, withRows: true, writer.segments)
        }
        guard let found, let entry = entries.first,
            let span = reader.view.span(holding: entry.index),
            span.id == found.segment,
            let row = found.row.completed(by: entry)
        else { return [] }
        let stored = try? reader.stored(from: entry.index, count: 1, in: span)[0]
        let rows = try store.rewrite(
            [LoggedEntry(row: row, payload: entry.payload)],
            withRows: stored?.flags.contains(.damaged) ?? true,
            writer.segments
        )
        return rows.filter { !isStillDamaged($0, in: span, of: store) }
    }

    /// Whether the disk does not give back a batch that was just written again.
    ///
    /// Other payloads are not read back: each new attempt would make the side file longer.
    private func isStillDamaged(
        _ row: EntryRow,
        in span: GroupView.Span,
        of store: GroupStore
    ) -> Bool {
        guard !row.flags.contains(.side) else { return false }
        do throws(RaftLogError) { _ = try scrubReader(store).payload(of: row, in: span) } catch {
            if case .entryDamaged = error { return true }
        }
        return false
    }

    /// Marks an entry as damaged, so that the next start knows it without reading all of it.
    ///
    /// Nothing depends on the mark: it is not synced, and without room there is none. Entries whose
    /// rows are damaged, too, need none there.
    public func mark(_ damage: DamagedEntry, of group: RaftGroupID) {
        guard let store = writer.store(of: group) else { return }
        remember(damage, of: store)
        guard damage.index == damage.last else { return }
        writer.segmentStep { [self] writer throws(DiskError) in
            let reader = segments(store)
            guard writer.store(of: group) === store,
                let span = reader.view.span(holding: damage.index),
                var row = try? reader.stored(from: damage.index, count: 1, in: span)[0],
                row.flags.isDisjoint(with: [.damaged, .lost]),
                let file = try? writer.files.open(
                    SegmentPath.of(store.directory, span.first, "entries"),
                    .write
                )
            else { return nil }
            row.flags.insert(.damaged)
            let position = SegmentPath.rowPosition(row.index, first: span.first)
            do throws(DiskError) { try file.write(row.encoded(group: group), at: position) } catch {
                guard error.isOutOfRoom || file.isUnreadable(from: position, after: error) else {
                    throw error
                }
            }
            return nil
        }
    }
}

// MARK: Runs whose rows are whole

extension LogDirectory {
    /// Entries of one segment that follow each other.
    private struct FoundRun {
        let segment: UInt64
        var rows: [EntryRow] = []
        /// Those whose payloads have to be written again.
        var damaged: [LoggedEntry] = []
    }

    /// Compares entries with their rows, up to where the damaged file is whole again.
    ///
    /// - Returns: nil if the row of the first entry is lost, or is that of another entry.
    /// - Thread: the housekeeper's.
    private func findRun(of entries: [Entry], in store: GroupStore) -> FoundRun? {
        var reader = scrubReader(store)
        reader.takesMissingForDamage = true
        guard let first = entries.first?.index, let span = reader.view.span(holding: first) else {
            return nil
        }
        let count = min(entries.count, Int(clamping: span.last - first + 1))
        let stored = (try? reader.stored(from: first, count: count, in: span)) ?? []
        var run = FoundRun(segment: span.id)
        for (entry, row) in zip(entries, stored) {
            guard var row, row.index == entry.index, row.completed(by: entry) == row else { break }
            let wasMarked = row.flags.remove(.damaged) != nil
            if wasMarked || (try? reader.payload(of: row, in: span)) == nil {
                run.damaged.append(LoggedEntry(row: row, payload: entry.payload))
            } else if row.length > 0, row.isBatch == run.damaged.first?.row.isBatch {
                // A whole payload in the same file ends the damage. Batches have their own file.
                break
            }
            run.rows.append(row)
        }
        return run.rows.isEmpty ? nil : run
    }

    private func rewrite(
        _ run: FoundRun,
        in store: GroupStore,
        _ writer: LogWriter
    ) throws(DiskError) -> [EntryRow] {
        guard let last = run.rows.last, let span = segments(store).view.span(holding: last.index),
            span.id == run.segment
        else { return [] }
        let written = try store.rewrite(run.damaged, withRows: true, writer.segments)
        if let first = written.first, isStillDamaged(first, in: span, of: store) { return [] }
        // A payload in the side file may have got another place.
        var rows = run.rows
        for row in written { rows[Int(row.index - run.rows[0].index)] = row }
        return rows
    }
}

extension EntryRow {
    /// The row with what its entry's payload says, if this is the very entry; otherwise nil.
    ///
    /// The checksum tells that. Length and timestamp of a row that was made for a damaged batch may
    /// be those of its damaged header.
    fileprivate func completed(by entry: Entry) -> EntryRow? {
        let bytes = entry.payload.copyBytes()
        guard term == entry.term, typeCode == entry.type.rawValue, !flags.contains(.lost),
            payloadCRC == Checksum.crc(bytes)
        else { return nil }
        guard isBatch, let header = RecordBatchHeader(bytes) else {
            return length == bytes.count ? self : nil
        }
        var row = self
        row.lengthBytes = UInt32(bytes.count)
        row.maxTimestamp = header.maxTimestamp
        return row.agrees(with: bytes) ? row : nil
    }
}
