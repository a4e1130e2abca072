import Disk
import Model
import Raft
import Synchronization
import Telemetry

extension LogWriter {
    /// What must be left of a file for a frame to begin in it.
    private var frameRoomMin: UInt64 {
        UInt64(min(16 * WALFormat.blockBytes, options.walFileBytes / 4))
    }

    /// Writes one frame of what is queued; false when there is no file to write to, or no room.
    func writeFrame() throws(DiskError) -> Bool {
        if shortage.contains(.log) { shortage.remove(.log) }
        guard let file = try openFile() else { return false }
        // A frame that found no room is written as it was.
        if frame.isEmpty {
            let left = bytesLeft(in: file)
            chooseReferences()
            try fillFrame(left: left)
            if frame.isEmpty, cursor.item < backlog.count, !shortage.contains(.log) {
                // The next entry does not fit into what is left of this file.
                guard position == UInt64(WALFormat.blockBytes) else {
                    // What needed no frame is done, and holds up no deletion.
                    try applyFrame()
                    retireFile()
                    return true
                }
                addFiller()
            }
            if !frame.isEmpty {
                addLazy(left: left)
                frame.add(repeated, bytesMax: left)
            }
        }
        if !frame.isEmpty, try !write(to: file) { return false }
        for part in framed where part.needsCheckpoint(formerGroups) { owesCheckpoint = true }
        referencedBytes += references.bytes
        try applyFrame()
        frame.reset()
        references = ReferencedBatches()
        let dirtyFileCount = segmentBacklog.withLock { $0.dirtyFileCount }
        // References take little of the write-ahead log: it alone would let them become too many.
        let isLong = referencedBytes > options.walFileBytes * options.walFilesMax
        if dirtyFileCount > options.dirtyFilesMax || isLong || owesCheckpoint { beginCheckpoint() }
        return !shortage.contains(.log)
    }

    /// Records deletions, also of old segments, ahead of what finds no room: they make some.
    ///
    /// They go where nothing else does: to the end of the last file.
    func writeDeletions() throws(DiskError) {
        guard frame.isEmpty, finished.isEmpty, backlog.contains(where: { $0.clearedGroup != nil })
        else { return }
        if current == nil, isLastFileOpen { current = wal.takeBack() }
        guard let file = current else { return }
        let left = Int(file.bytes - position) - WALFormat.blockBytes
        guard left >= WALFormat.blockBytes else { return }
        let deletions = takeDeletions()
        let waiting = (backlog: backlog, cursor: cursor)
        (backlog, cursor) = (deletions, Cursor())
        try fillFrame(left: left)
        precondition(cursor.item == deletions.count, "\(deletions.count) deletions do not fit")
        backlog += waiting.backlog
        (cursor.write, cursor.entry) = (waiting.cursor.write, waiting.cursor.entry)
        if !frame.isEmpty {
            frame.add(repeated, bytesMax: WALFormat.blockBytes)
            guard try write(to: file) else { return }
        }
        try applyFrame()
        frame.reset()
    }

    /// Writes a frame of what is queued into the end that the last file has kept; whether that has
    /// got the writer any further.
    func writeIntoKeptEnd() throws(DiskError) -> Bool {
        guard frame.isEmpty, finished.isEmpty else { return false }
        if refuseWishesForRoom() { return true }
        shortage.insert(.log)
        if current == nil, isLastFileOpen { current = wal.takeBack() }
        guard let file = current else { return false }
        // Votes and commands have their room, whatever comes behind them.
        let plain = backlog.prefix { !$0.hasRecords }.count
        let left = bytesLeftAtEnd(of: file, forRecords: plain == 0)
        references = ReferencedBatches()
        try fillFrame(left: left, itemsMax: plain == 0 ? .max : plain)
        let (hasFrame, hasFinished) = (!frame.isEmpty, cursor.item > 0)
        if hasFrame {
            addLazy(left: left)
            frame.add(repeated, bytesMax: left)
            guard try write(to: file) else { return false }
        }
        try applyFrame()
        frame.reset()
        return hasFrame || hasFinished || backlog.isEmpty
    }

    /// Writes the frame and makes it durable; false when there is no room for it.
    private func write(to file: WALFile) throws(DiskError) -> Bool {
        try syncReferences()
        // The copy of the empty frame would say that there is no frame here. Usually it stands
        // right behind this one, and the same write clears it.
        let end = position + UInt64(frame.bytes)
        let parts = frame.finish(
            file: file.sequence,
            frame: nextFrame,
            position: position,
            directory: id,
            clearsNextBlock: secondSeal == end
        )
        do throws(DiskError) {
            try file.file.writeUncached(parts, at: position)
            if let copy = secondSeal, copy > end {
                try file.file.writeZeros(from: copy, to: copy + UInt64(WALFormat.blockBytes))
            }
        } catch {
            // Nobody was told of it, and nothing was synced: it goes to the same place later.
            try holdBack(.log, after: error)
            return false
        }
        try sync(file.file)
        options.metrics.walFrames.add()
        options.metrics.walBytes.add(frame.bytes)
        options.metrics.walFrameBytes.observe(frame.bytes)
        position += UInt64(frame.bytes)
        nextFrame += 1
        (hasSeal, secondSeal) = (false, nil)
        return true
    }

    /// Gives a file a frame although the next entry is longer than the file.
    ///
    /// A file without frames would end the log. The frame only repeats a group's term and vote.
    private func addFiller() {
        guard case .writes(let writes) = backlog[cursor.item].change,
            let store = store(of: writes[cursor.write].group)
                ?? dying[writes[cursor.write].group]
        else { preconditionFailure("nothing waits that does not fit") }
        frame.add(.hardState(store.state.hardState), group: store.state.identity.group)
    }

    func sync(_ file: any OpenFile) throws(DiskError) {
        let start = ContinuousClock.now
        try file.sync()
        let end = ContinuousClock.now
        options.metrics.walSyncDuration.observe(start.duration(to: end))
        if let report = slowSyncs.note(start.duration(to: end), at: end) {
            options.onSlowSync(report.longest, report.count)
        }
    }

    /// Writes the seal, without a sync: an empty frame that shows that the last one was durable.
    ///
    /// Without it, damage to the last frame would look like a write that was torn by a crash. It is
    /// written twice: if the first cannot be read, the copy shows that no real frame stood there.
    func seal() throws(DiskError) {
        guard !hasSeal, let file = current, nextFrame > 0 else { return }
        let left = Int(file.bytes - position)
        frame.add(repeated, bytesMax: max(left / 2, WALFormat.blockBytes))
        defer { frame.reset() }
        let second = position + UInt64(frame.bytes)
        var bytes = seal(in: file, at: position)
        if 2 * frame.bytes <= left {
            secondSeal = second
            bytes += seal(in: file, at: second)
        }
        do throws(DiskError) {
            // One write for both: the next frame may have to wait for it.
            try file.file.writeUncached(bytes, at: position)
            (hasSeal, quietLooks) = (true, 0)
        } catch {
            guard error.isOutOfRoom else { throw error }
        }
    }

    /// Makes the empty frame and its copy durable once nothing was written for a second.
    ///
    /// Then they say where the log ends after a loss of power, too. A busy writer never gets here.
    func keepSeal() throws(DiskError) {
        guard hasSeal, let path = current?.file.path else { return }
        quietLooks += 1
        guard quietLooks == 2, current?.file.isDisplaced == false else { return }
        // The kernel tells each open file once that a write has failed. The writer must hear of it
        // before it acknowledges a frame, so this sync has an open file of its own.
        let file = try files.open(path, .write)
        backgroundStep { () throws(DiskError) in try file.sync() }
    }

    /// The empty frame as it stands at a position.
    private func seal(in file: WALFile, at position: UInt64) -> [UInt8] {
        let parts = frame.finish(
            file: file.sequence,
            frame: nextFrame,
            position: position,
            directory: id
        )
        return parts.reduce(into: []) { $0.append(contentsOf: $1) }
    }

    // MARK: Files

    /// The file to write to, with room for a frame.
    private func openFile() throws(DiskError) -> WALFile? {
        if let file = current, file.bytes - position >= frameRoomMin { return file }
        retireFile()
        let needed = fileBytesNeeded
        let taken: WALFile?
        do throws(DiskError) {
            taken = try wal.take(sequence: nextFile, atLeast: needed)
        } catch {
            if error.isMissing {
                // Whoever has removed a free file may have removed the full ones, too.
                lostFile = (error.path, checkpointSequence)
                return nil
            }
            try holdBack(.log, after: error)
            return nil
        }
        guard let file = taken else {
            if !wal.full.isEmpty { beginCheckpoint() }
            try makeSpare(for: needed)
            if shortage.contains(.spare), !isCheckpointing { shortage.insert(.log) }
            return nil
        }
        nextFile += 1
        (current, isLastFileOpen) = (file, false)
        position = UInt64(WALFormat.blockBytes)
        (hasSeal, secondSeal) = (false, nil)
        // A start notices the loss of file 1 in any case: it finds folders of unknown groups.
        isFileUnknown = file.sequence > 1
        if isCheckpointDue { beginCheckpoint() }
        try makeSpare(for: 0)
        return file
    }

    /// Begins a checkpoint that points into the newest file, so that a start notices its loss.
    ///
    /// A new file gets none at once if another checkpoint is under way, or if no file is full.
    /// Where many groups write, the checkpoint still waits for more full files.
    func makeFileKnown() {
        guard isFileUnknown, isWithinFile, wal.full.isEmpty || isCheckpointDue else { return }
        beginCheckpoint()
    }

    /// Whether the files that are full are worth a checkpoint.
    ///
    /// It syncs every file of a segment that was written to, however little that was. Where many
    /// groups write a little each, it is so costly that it waits for more full files: at most for a
    /// quarter of `walFilesMax`.
    private var isCheckpointDue: Bool {
        let dirtyFileCount = segmentBacklog.withLock { $0.dirtyFileCount }
        return wal.full.count
            > min(dirtyFileCount / Self.syncsPerFile, options.walFilesMax / 4)
    }

    /// For each so many segment files that have to be synced, a checkpoint waits for one more full
    /// file of the log.
    private static let syncsPerFile = 256

    /// What the longest entry that waits needs of a file; bytes.
    var fileBytesNeeded: UInt64 {
        var longest = 0
        for item in backlog[cursor.item...] {
            longest = max(longest, item.bytesWanted)
            guard case .writes(let writes) = item.change else { continue }
            for write in writes {
                for entry in write.entries { longest = max(longest, Int(entry.row.length)) }
            }
        }
        return UInt64(WALFormat.fileBytes(for: longest))
    }

    func retireFile() {
        guard let file = current else { return }
        wal.retire(file)
        (current, isLastFileOpen) = (nil, true)
    }

    /// Makes one more file in the background, if there may be more and none is free.
    ///
    /// - Parameter needed: what the longest entry that waits needs of a file; bytes.
    func makeSpare(for needed: UInt64) throws(DiskError) {
        guard !shortage.contains(.spare),
            wal.wantsSpare(current: current != nil, for: needed)
        else { return }
        let (path, bytes) = try wal.beginSpare(for: needed)
        let (id, files, directory) = (id, files, wal.directory)
        backgroundStep { () throws(DiskError) in
            do throws(DiskError) {
                let file = try WALFiles.fill(path, bytes: bytes, stepBytes: 1 << 20, id, files)
                try files.syncDirectory(directory)
                self.step { writer throws(DiskError) in
                    writer.wal.endSpare(WALFile(file: file, sequence: 0, bytes: bytes))
                    try writer.makeSpare(for: 0)
                    writer.resume()
                }
            } catch {
                guard error.isOutOfRoom else { throw error }
                try files.remove(path)
                self.step { writer throws(DiskError) in
                    writer.wal.endSpare(nil)
                    try writer.holdBack(.spare, after: error)
                    // Perhaps a checkpoint has freed a file meanwhile.
                    writer.resume()
                }
            }
        }
    }

    // MARK: Content

    /// Puts as much of the backlog into the frame as fits.
    private func fillFrame(left: Int, itemsMax: Int = .max) throws(DiskError) {
        while cursor.item < min(backlog.count, itemsMax) {
            if cursor.write == 0, cursor.entry < 0 { admit(&backlog[cursor.item]) }
            guard case .writes(let writes) = backlog[cursor.item].change else {
                preconditionFailure("what is admitted is writes")
            }
            while cursor.write < writes.count {
                guard try fill(writes[cursor.write], left) else { return }
                cursor.write += 1
                cursor.entry = -1
            }
            finished.append(backlog[cursor.item].completion)
            cursor = Cursor(item: cursor.item + 1)
        }
    }

    /// Puts a write into the frame; false when it is full.
    private func fill(_ write: GroupWrite, _ left: Int) throws(DiskError) -> Bool {
        // A write of a group that was deleted meanwhile has nowhere to go and nobody to miss it.
        guard let store = write.store ?? dying[write.group] ?? store(of: write.group),
            !store.isEnded
        else { return true }
        if cursor.entry < 0, isLazy(write, store) {
            if let hardState = write.hardState { postpone(hardState, of: store) }
            let wanted = backlog[cursor.item].bytesWanted
            return wanted == 0 || frame.bytes(adding: WALFormat.entryRecordBytes + wanted) <= left
        }
        let limit = min(left, WALFormat.padded(options.frameBytesMax))
        var part = FramedPart(store: store, records: [], entries: [], before: write.before)
        if cursor.entry < 0 {
            if let hardState = durable(write.hardState, with: write, store) {
                part.records.append(.hardState(hardState))
            }
            part.records.append(contentsOf: write.controls)
            let bytes = part.records.reduce(0) { $0 + FrameBuilder.bytes(of: $1) }
            guard bytes == 0 || frame.bytes(adding: bytes) <= limit else { return false }
            if let install = write.install, try !save(install, of: store) { return false }
            if let base = write.install?.copy?.base { store.bases.next = base }
            for record in part.records { frame.add(record, group: write.group) }
            store.framed(part.records)
            cursor.entry = 0
        }
        part.entries = try frameEntries(of: write, store, limit: limit, left: left)
        cursor.entry += part.entries.count
        if !part.records.isEmpty || !part.entries.isEmpty { framed.append(part) }
        guard cursor.entry == write.entries.count else { return false }
        // The write's commit index may be stored now, since its last entries are in this frame.
        if let hardState = write.hardState, commitsItself(write) || isKnown(hardState, store) {
            postpone(hardState, of: store)
        }
        return true
    }

    /// Puts as many entries of a write into the frame as fit, or refers to them.
    private func frameEntries(
        of write: GroupWrite,
        _ store: GroupStore,
        limit: Int,
        left: Int
    ) throws(DiskError) -> ArraySlice<LoggedEntry> {
        let start = cursor.entry
        if let referred = try refer(to: write, from: start, of: store, limit: limit) {
            return referred[...]
        }
        // Through a span no entry is copied.
        let entries = write.entries.span
        var end = start
        while end < entries.count {
            let bytes = frame.bytes(adding: FrameBuilder.bytes(of: entries[end]))
            // One entry alone may be longer than a frame usually gets.
            guard bytes <= limit || (frame.isEmpty && bytes <= left) else { break }
            frame.add(entries[end].row, entries[end].payload, group: write.group)
            end += 1
        }
        return write.entries[start..<end]
    }

    /// Whether a write commits entries that it brings.
    ///
    /// It may be split over frames: its commit index must not be durable before its entries are.
    private func commitsItself(_ write: GroupWrite) -> Bool {
        guard let hardState = write.hardState, let before = write.before else { return false }
        return hardState.commit > before.index
    }

    /// The term and vote that go before a write's entries, with a commit index below them; nil if
    /// they are known.
    private func durable(
        _ hardState: HardState?,
        with write: GroupWrite,
        _ store: GroupStore
    ) -> HardState? {
        if let hardState, isKnown(hardState, store) { return nil }
        guard var hardState, let before = write.before, commitsItself(write) else {
            return hardState
        }
        hardState.commit = before.index
        return hardState
    }

    /// Lets a commit index go along with this frame, as its group's last record.
    private func postpone(_ hardState: HardState, of store: GroupStore) {
        if store.lazyHardState == nil { lazy.append(store) }
        store.lazyHardState = hardState
    }

    /// Whether a write only moves the commit index, which consensus finds again by itself.
    ///
    /// It counts at once. If this turn writes no frame, it waits for a checkpoint or a new term.
    private func isLazy(_ write: GroupWrite, _ store: GroupStore) -> Bool {
        guard write.entries.isEmpty, write.controls.isEmpty else { return false }
        return write.hardState.map { isKnown($0, store) } ?? true
    }

    /// Whether a group's term and vote are stored, so that only the commit index may be news.
    private func isKnown(_ next: HardState, _ store: GroupStore) -> Bool {
        next.term == store.state.hardState.term && next.vote == store.state.hardState.vote
    }

    private func addLazy(left: Int) {
        for store in lazy {
            // nil when a newer term or vote was put into the frame since.
            guard let record = store.lazyHardState.map(WALRecord.hardState),
                frame.bytes(adding: FrameBuilder.bytes(of: record)) <= left
            else { continue }
            frame.add(record, group: store.state.identity.group)
        }
    }

    /// Notes what the next frame has to repeat of the one that was written now.
    func noteRepeated() {
        guard !framed.isEmpty else { return }
        repeated.removeAll(keepingCapacity: true)
        for part in framed {
            let place = part.store.repeatedPlace
            if place < repeated.count, repeated[place].store === part.store {
                repeated[place].add(part.records, part.entries)
            } else {
                part.store.repeatedPlace = repeated.count
                repeated.append(RepeatedGroup(store: part.store))
                repeated[repeated.count - 1].add(part.records, part.entries)
            }
        }
    }

    private func apply(_ part: FramedPart) throws(DiskError) {
        for record in part.records {
            part.store.apply(record)
            if case .tombstone = record { try removeDeleted(part.store) }
        }
        for place in part.entries.indices { part.store.append(part.entries[place].row) }
    }

    /// The frame is durable: its changes count, and those who wait are told.
    private func applyFrame() throws(DiskError) {
        noteRepeated()
        if framed.contains(where: \.concernsSegments) {
            // Nobody who is told of it may still read what is gone.
            try withSegments { () throws(DiskError) in
                for part in framed {
                    let before = part.store.pendingBytes
                    try apply(part)
                    waitingBytes += part.store.pendingBytes - before
                    take(part)
                }
            }
        } else {
            for part in framed { try apply(part) }
            handOver(framed)
        }
        framed.removeAll(keepingCapacity: true)
        for store in lazy {
            if let hardState = store.lazyHardState { store.apply(.hardState(hardState)) }
            store.lazyHardState = nil
        }
        lazy.removeAll(keepingCapacity: true)
        backlog.removeFirst(cursor.item)
        cursor.item = 0
        tellRoomForRecords()
        swap(&finished, &told)
        for completion in told { completion(.success(())) }
        told.removeAll(keepingCapacity: true)
        takeOverIfFree()
    }
}
