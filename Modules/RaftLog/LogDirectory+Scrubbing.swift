import Disk
public import Model
import Raft
import Synchronization
import Telemetry

/// What came of verifying a stretch of a log.
public struct ScrubbedSlice: Sendable {
    /// Something that was not as it had been written.
    public enum Finding: Equatable, Sendable {
        /// An entry, or more of the log: what ``RaftLogError`` says to whoever reads it.
        case damage(RaftLogError)
        /// Only a row or a segment's header: the entries are whole, and it is written again from
        /// them.
        case mended(DamagedEntry)
    }

    /// Where to go on; nil at the end.
    public internal(set) var next: ScrubPlace?
    /// How many bytes were read.
    public internal(set) var bytes: Int
    /// What was wrong at the end of the stretch; nil if nothing was.
    public internal(set) var finding: Finding?
    /// The file of the state with which the log begins, if it is damaged; told at the end only.
    public internal(set) var damagedFirstState: String?
}

/// Scrubbing: everything that lies on disk is read now and then, so that damage is found while
/// others still have what is damaged.
extension LogDirectory {
    /// Verifies the checksums and the running hash of a stretch of a group's log.
    ///
    /// It is read past the page cache, in a short job on the housekeeper's thread; a stretch ends
    /// behind the first thing that is wrong.
    ///
    /// - Parameters:
    ///   - place: where to begin; forgotten entries are passed over.
    ///   - last: the last entry to be read; a committed one, which nothing can replace meanwhile.
    ///   - bytesMax: the stretch ends after so many bytes, even in the middle of a payload.
    ///   - completion: called on the housekeeper's or the segments' thread. It fails with
    ///     `unknownGroup` if the group is deleted, and with `disk` if nothing can be said now.
    public func scrub(
        _ group: RaftGroupID,
        from place: ScrubPlace,
        through last: LogIndex,
        bytesMax: Int,
        completion: @escaping @Sendable (Result<ScrubbedSlice, RaftLogError>) -> Void
    ) {
        writer.background.run { [self] in
            guard let store = writer.store(of: group) else {
                return completion(.failure(.unknownGroup(group)))
            }
            do throws(RaftLogError) {
                let slice = try slice(store, from: place, through: last, bytesMax)
                writer.options.metrics.scrubbedBytes.add(slice.bytes)
                guard case .mended(let entry) = slice.finding else {
                    return completion(.success(slice))
                }
                mendRows(from: entry.index, of: store) { completion(.success(slice)) }
            } catch {
                // If the group was deleted, its files went with it.
                let isThere = writer.store(of: group) === store
                completion(.failure(isThere ? error : .unknownGroup(group)))
            }
        }
    }

    /// About how many bytes a group's segments hold.
    public func segmentBytes(of group: RaftGroupID) -> UInt64 {
        guard let view = writer.store(of: group)?.view.withLock({ $0 }) else { return 0 }
        return view.spans.reduce(view.base?.bytes ?? 0) { sum, span in
            sum + span.bytes + (span.last + 1 - span.first) * UInt64(EntryRow.diskBytes)
        }
    }

    /// How often anybody but the scrubber has read from segments.
    public var coldReadCount: UInt64 { writer.options.metrics.coldReads.value }

    /// A reader of what the disk holds now: nothing of it was read before.
    func scrubReader(_ store: GroupStore) -> SegmentReader {
        let files = FileCache(files: writer.files, countMax: 4, mode: .scan)
        return SegmentReader(view: store.view.withLock { $0 }, files: files)
    }

    private func slice(
        _ store: GroupStore,
        from place: ScrubPlace,
        through last: LogIndex,
        _ bytesMax: Int
    ) throws(RaftLogError) -> ScrubbedSlice {
        let reader = scrubReader(store)
        if let base = reader.view.base, place.base == base.mark || place.index == 0 {
            return try slice(base, reader, from: place, bytesMax)
        }
        // A base that has taken the place of the one that was being read is left to the next pass:
        // it may be replaced faster than it can be read.
        let place = place.base == nil ? place : ScrubPlace(before: 0)
        var scrub = SegmentScrub(reader, from: place, bytesMax: bytesMax)
        var end = SegmentScrub.End.doubt
        do throws(RaftLogError) { end = try scrub.run(through: last) } catch {
            guard case .damaged = error else { throw error }
        }
        var slice = ScrubbedSlice(next: scrub.place, bytes: scrub.bytes)
        switch end {
        case .enough: break
        case .finished:
            slice.next = nil
            slice.damagedFirstState = try damagedFirstState(store, reader.view)
        case .doubt:
            // What was being written or removed just then is no damage: so it is looked at again.
            var again = scrubReader(store)
            again.takesMissingForDamage = true
            let index = scrub.place.index
            (slice.next, slice.finding) = try judge(index, again)
            let segment = store.view.withLock { $0.span(holding: index)?.id }
            if segment != again.view.span(holding: index)?.id { slice.finding = nil }
        }
        return slice
    }

    /// The file of the state with which a log begins, if it is there and not whole.
    ///
    /// A log that begins behind hidden entries needs no such file. A snapshot must be there.
    private func damagedFirstState(
        _ store: GroupStore,
        _ view: GroupView
    ) throws(RaftLogError) -> String? {
        let (start, states) = (view.start, statePoints(store))
        if view.snapshot?.point == start {
            guard try isSnapshotDamaged(view),
                store.view.withLock({ $0.snapshot }) == view.snapshot,
                writer.store(of: view.identity.group) === store
            else { return nil }
            return "\(view.directory)/\(SnapshotFile.name(start.index))"
        }
        let path = states.path(start.index)
        func isThere() -> Bool { (try? writer.files.kind(of: path)) != nil }
        guard start.index > 0, isThere(), try states.read(start.index) == nil else { return nil }
        // The log may have got a new beginning meanwhile.
        return isThere() ? path : nil
    }

    /// Reads a stretch of what cleaning has left before the log's first entry.
    ///
    /// Rows and headers are written again. Whatever else is wrong there is mended as a whole, from
    /// another replica.
    private func slice(
        _ base: LogBase,
        _ reader: SegmentReader,
        from place: ScrubPlace,
        _ bytesMax: Int
    ) throws(RaftLogError) -> ScrubbedSlice {
        var slice = ScrubbedSlice(next: ScrubPlace(before: reader.view.start.index + 1), bytes: 0)
        var end = SegmentScrub.End.finished
        do throws(RaftLogError) {
            end = try reader.readBase(base) { reader throws(RaftLogError) in
                let from = place.base == base.mark ? place : ScrubPlace(before: 0)
                var scrub = SegmentScrub(reader, from: from, bytesMax: bytesMax)
                let end = try scrub.run(through: base.view.written.index)
                slice.bytes = scrub.bytes
                if case .finished = end { return end }
                slice.next = scrub.place
                slice.next?.base = base.mark
                return end
            }
        } catch {
            guard case .baseDamaged = error else { throw error }
            slice.finding = .damage(error)
        }
        guard case .doubt = end, let index = slice.next?.index else { return slice }
        if let (finding, last) = try judgeRows(of: base, at: index, reader) {
            slice.finding = finding
            slice.next = ScrubPlace(before: last + 1)
            slice.next?.base = base.mark
            return slice
        }
        let reason = "it is not as it was written"
        var damage = DamagedEntry(base, reason: reason)
        let row = try? reader.readBase(base) { reader throws(RaftLogError) in
            try reader.row(at: index)
        }
        var last = index
        if let row {
            damage = DamagedEntry(row, path: base.directory, reason: reason)
            var inBase = reader
            inBase.view = base.view
            // A lost row does not tell its offsets: only those of its whole gap are known.
            if row.flags.contains(.lost), let span = base.view.span(holding: index),
                case .entryDamaged(let gap) = inBase.lost(row, in: span)
            {
                (damage, last) = (gap, max(gap.last, index))
            }
        }
        slice.finding = .damage(.baseDamaged(damage))
        slice.next = ScrubPlace(before: last + 1)
        slice.next?.base = base.mark
        return slice
    }

    /// Finds out what is wrong with an entry, if anything is, and where to go on behind it.
    private func judge(
        _ index: LogIndex,
        _ reader: SegmentReader
    ) throws(RaftLogError) -> (ScrubPlace, ScrubbedSlice.Finding?) {
        var next = ScrubPlace(before: index + 1)
        guard let span = reader.view.span(holding: index) else { return (next, nil) }
        do throws(RaftLogError) {
            let stored = try reader.stored(from: index, count: 1, in: span)[0]
            let row = try reader.rows(from: index, count: 1, in: span)[0]
            if row.flags.contains(.lost) { throw reader.lost(row, in: span) }
            let rows = reader.source(span, "entries").path
            // The hash is read again: other entries may have replaced those that were read before.
            let chain = reader.chain(before: index)
            if let chain, !row.follows(chain) {
                let reason = "the running hash does not lead to entry \(index)"
                throw .damaged(path: rows, reason: reason)
            }
            _ = try reader.payload(of: row, in: span)
            next = ScrubPlace(after: row)
            let reason: String
            if stored == nil {
                reason = "its row was wrong"
            } else if row.flags.contains(.damaged) {
                reason = "its row was wrongly marked as damaged"
            } else if !reader.isHeaderRight(before: index, chain, in: span) {
                reason = "the header of its segment was wrong"
            } else {
                return (next, nil)
            }
            return (next, .mended(DamagedEntry(row, path: rows, reason: reason)))
        } catch {
            switch error {
            case .entryDamaged(let entry): next = ScrubPlace(before: max(entry.last, index) + 1)
            case .damaged: break
            default: throw error
            }
            return (next, .damage(error))
        }
    }

    /// Writes rows again whose entries are whole, and with them their segment's header.
    ///
    /// Without room nothing is done; they are found again.
    private func mendRows(
        from first: LogIndex,
        of store: GroupStore,
        completion: @escaping @Sendable () -> Void
    ) {
        // This may read a whole segment, so it happens before the segments are held: no write
        // waits.
        let reader = segmentsForRepair(store)
        guard let span = reader.view.span(holding: first),
            let rows = try? reader.rowsToMend(from: first, in: span)
        else { return completion() }
        writer.segmentStep { writer throws(DiskError) in
            // The group may have been deleted, or begin later, before this had its turn.
            guard writer.store(of: store.identity.group) === store,
                let now = store.view.withLock({ $0.span(holding: first) }), now.id == span.id
            else { return completion }
            // Entries behind the committed ones may have been cut off meanwhile.
            let entries = rows.filter { $0.index <= now.last }.map {
                LoggedEntry(row: $0, payload: .empty)
            }
            do throws(DiskError) {
                _ = try store.rewrite(entries, withRows: true, writer.segments)
            } catch { guard error.isOutOfRoom else { throw error } }
            return completion
        }
    }
}

extension SegmentReader {
    /// Whether an entry is not the first one of its segment, or the segment has its header.
    ///
    /// - Parameter chain: the running hash before the entry, if it is known.
    func isHeaderRight(before index: LogIndex, _ chain: UInt64?, in span: GroupView.Span) -> Bool {
        guard index == span.first else { return true }
        guard let header = try? header(of: span) else { return false }
        return header.group == view.identity.group && header.before.index + 1 == index
            && header.before.chain == chain ?? header.before.chain
    }

    /// The running hash before an entry as the disk has it; nil if that cannot be read.
    fileprivate func chain(before index: LogIndex) -> UInt64? {
        if index == view.start.index + 1 { return view.start.chain }
        guard let span = view.span(holding: index - 1),
            let row = try? stored(from: index - 1, count: 1, in: span)[0], row.isKnown
        else { return nil }
        return row.chain
    }

    /// The row of an entry, and the wrong rows that follow it directly.
    ///
    /// They may share a block that cannot be read, and writing one of them gives up the others
    /// there. The result ends before a damaged batch, since not everything is known of it.
    fileprivate func rowsToMend(
        from first: LogIndex,
        in span: GroupView.Span
    ) throws(RaftLogError) -> [EntryRow] {
        let left = Int(clamping: span.last - first + 1)
        let stored = try stored(from: first, count: min(left, Self.rowsInBlock), in: span)
        let count = stored.prefix { $0 == nil }.count
        let rows = try rows(from: first, count: max(1, count), in: span)
        let unknown: EntryFlags = count > 0 ? [.lost, .damaged] : .lost
        return Array(rows.prefix { $0.flags.isDisjoint(with: unknown) })
    }

    private static let rowsInBlock = 4096 / EntryRow.diskBytes
}
