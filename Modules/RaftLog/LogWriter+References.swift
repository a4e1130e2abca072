import Disk
import Model
import Raft
import Synchronization

/// The groups whose batches go straight to their segments with the frame that is being built.
struct ReferencedBatches {
    /// Those that bring enough for that.
    var groups: Set<RaftGroupID> = []
    /// Those that bring enough, but only as a short burst: their batches go into the frame.
    var putOff: Set<RaftGroupID> = []
    /// What was written of each so far.
    var written: [RaftGroupID: WrittenAhead] = [:]
    /// How many bytes were written so.
    var bytes = 0
    /// Whether all of it is durable.
    var isSynced = true
}

// Many bytes of one group at once are written only once: to the group's segment, which is synced at
// once, and the frame refers to them. Everything else is in the frame, and in its segment later.
extension LogWriter {
    /// Chooses the groups that bring much of what is queued; to be called before each frame.
    func chooseReferences() {
        references = ReferencedBatches()
        // Before the first checkpoint the sync of a segment could take long: a start leaves much of
        // it to that.
        guard allowsReferences.load(ordering: .relaxed), durableCheckpoint > 0 else { return }
        var total = 0
        forEachWriteOfFrame { total += $1 }
        // Usually there is too little for any group, however many have some.
        guard total >= options.referencedBytesMin else { return }
        var bytes: [RaftGroupID: Int] = [:]
        forEachWriteOfFrame { bytes[$0, default: 0] += $1 }
        for (group, count) in bytes where count >= options.referencedBytesMin {
            references.groups.insert(group)
        }
    }

    /// Tells how many bytes each queued write brings, as far as one frame has room.
    private func forEachWriteOfFrame(_ body: (_ group: RaftGroupID, _ bytes: Int) -> Void) {
        var total = 0
        for item in backlog[cursor.item...] {
            guard total < options.frameBytesMax else { break }
            guard case .writes(let writes) = item.change else { continue }
            for write in writes where !write.entries.isEmpty {
                var bytes = 0
                for place in write.entries.indices { bytes += write.entries[place].row.length }
                total += bytes
                body(write.group, bytes)
            }
        }
    }

    /// Writes entries straight to their segment, if there are enough, and refers to them.
    ///
    /// - Parameter limit: how long the frame may get.
    /// - Returns: those that are written so, as many as the frame has room for; nil if they are to
    ///   go into the frame themselves.
    func refer(
        to write: GroupWrite,
        from start: Int,
        of store: GroupStore,
        limit: Int
    ) throws(DiskError) -> [LoggedEntry]? {
        guard start < write.entries.count else { return nil }
        guard references.groups.contains(write.group) else {
            if store.largeFrameCount > 0, !references.putOff.contains(write.group) {
                store.largeFrameCount = 0
            }
            return nil
        }
        let former = references.written[write.group]
        if former == nil, isTooEarlyToRefer(store) {
            references.groups.remove(write.group)
            references.putOff.insert(write.group)
            return nil
        }
        guard mayRefer(to: write, from: start, of: store, after: former) else {
            references.groups.remove(write.group)
            return nil
        }
        let count = countOfReferences(write.entries[start...], limit: limit)
        // Only batches are referred to: a note that is longer than any frame needs one of its own.
        guard count > 0 else { return frame.isEmpty ? nil : [] }
        var entries = write.entries[start..<start + count]
        let written = try withSegments { () throws(DiskError) -> WrittenAhead? in
            if former == nil { try flush(store) }
            guard store.pendingBytes == 0 else { return nil }
            let ahead = try store.writeAhead(&entries, after: former, segments)
            // Its open files count from now on: the rows may follow only seconds later.
            if let ahead { try segments.markDirty(ahead.segment, in: store.directory) }
            return ahead
        }
        guard let written else {
            references.groups.remove(write.group)
            return nil
        }
        references.written[write.group] = written
        references.isSynced = false
        for place in entries.indices {
            let entry = entries[place]
            guard let segment = entry.place, segment.isWritten else {
                frame.add(entry.row, entry.payload, group: write.group)
                continue
            }
            references.bytes += entry.payload.count
            frame.add(reference: entry, segment: segment.first, group: write.group)
            // It is read from the segment from now on.
            entries[place].payload = .empty
        }
        return Array(entries)
    }

    /// Counts one more large frame of a group, and says whether it is still only a short burst.
    ///
    /// Before the first reference, all that waits for the group's segment has to be written, and
    /// every group waits for that. A short burst is not worth it.
    private func isTooEarlyToRefer(_ store: GroupStore) -> Bool {
        store.largeFrameCount += 1
        guard store.largeFrameCount <= Self.burstFramesMax else { return false }
        return withSegments { store.pendingBytes } > Self.burstBytesMax
    }

    /// So many large frames in a row are a burst.
    private static let burstFramesMax = 3
    /// No more than this is written to a segment for the sake of a burst; bytes.
    private static let burstBytesMax = 1 << 20

    /// Whether a write's entries follow everything that their group has in segments.
    ///
    /// What replaces entries, or the whole log, goes the usual way; so does all that follows it in
    /// this frame.
    private func mayRefer(
        to write: GroupWrite,
        from start: Int,
        of store: GroupStore,
        after former: WrittenAhead?
    ) -> Bool {
        guard write.install == nil, write.controls.isEmpty else { return false }
        let first = write.entries[start].row.index
        if let former { return !former.isEnded && first == former.last + 1 }
        return first == store.state.end.index + 1
            && !framed.contains { $0.store === store && $0.concernsSegments }
    }

    /// How many entries can go along with this frame, up to the end of a segment.
    private func countOfReferences(_ entries: ArraySlice<LoggedEntry>, limit: Int) -> Int {
        var (count, framed, bytes) = (0, 0, references.bytes)
        for entry in entries {
            let isReferred = entry.row.isBatch
            framed += isReferred ? FrameBuilder.referenceBytes : FrameBuilder.bytes(of: entry)
            bytes += entry.payload.count
            guard frame.bytes(adding: framed) <= limit,
                bytes <= options.frameBytesMax || bytes == entry.payload.count
            else { break }
            count += 1
            if entry.row.flags.contains(.endsSegment) { break }
        }
        return count
    }

    /// Makes durable what the frame refers to.
    func syncReferences() throws(DiskError) {
        guard !references.isSynced else { return }
        let written = Array(references.written.values)
        // The disk works on all of them while the first one is waited for.
        if written.count > 1 { for part in written { part.file.writeOut(from: 0, to: part.end) } }
        for part in written where !part.segment.hasDurableName.load(ordering: .relaxed) {
            try files.syncDirectory("\(root)/partitions")
            try files.syncDirectory(part.store.directory)
            part.segment.hasDurableName.store(true, ordering: .relaxed)
        }
        for part in written {
            try sync(part.file)
            // The kernel tells of a failure once, and somebody else may have synced the file, too.
            if hasFailed { throw .lostSync(part.file.path) }
        }
        references.isSynced = true
    }
}
