import Disk
import Model
import Raft
import Synchronization

/// What is done on the background thread.
struct BackgroundStep: Sendable {
    /// Whether it stands for many, so that others have their turn after it.
    var isLong = false
    let run: @Sendable () throws(DiskError) -> Void

    /// One step that does several at the same time, and fails if any of them does.
    ///
    /// - Parameters:
    ///   - start: before this time they are done one after the other.
    ///   - writer: hears of a failure at once, since the other steps may hang. No step begins
    ///     after it has failed.
    static func sideBySide(
        _ steps: [BackgroundStep],
        from start: ContinuousClock.Instant,
        of writer: LogWriter
    ) -> BackgroundStep {
        if steps.count == 1 { return steps[0] }
        return BackgroundStep(isLong: true) { () throws(DiskError) in
            var done = 0
            while done < steps.count, ContinuousClock.now < start, !writer.hasFailed {
                try steps[done].run()
                done += 1
            }
            guard !writer.hasFailed else { return }
            let rest = Array(steps[done...])
            try SideBySide.run(count: rest.count) { (place: Int) throws(DiskError) in
                do throws(DiskError) { try rest[place].run() } catch {
                    writer.failInBackground(error)
                    throw error
                }
            }
        }
    }
}

extension LogWriter.FramedPart {
    /// Whether a checkpoint has to follow; asked before the records are applied.
    ///
    /// What replaces a log leaves its files to the next checkpoint. And an only copy goes on after
    /// frames were lost: so frames alone must not say that it has got other voters. Nor must they
    /// alone say that it has become the only one: it would wait for ever to be replaced.
    ///
    /// A new copy has the folder of a former one. If the frames between them were lost, its files
    /// would be taken for the former copy's, and be deleted.
    func needsCheckpoint(_ formerGroups: Set<RaftGroupID>) -> Bool {
        records.contains { record in
            if case .created = record { return formerGroups.contains(store.identity.group) }
            guard case .configuration(let members, _) = record else { return record.replacesLog }
            if store.state.suspicion != nil { return true }
            let node = store.identity.node
            if members.isAlone(node) { return !store.state.newestConfiguration.0.isAlone(node) }
            return store.state.hasNoOtherVoter && members.voters.contains { $0 != node }
        }
    }
}

extension LogWriter {
    /// Makes everything up to now independent of the write-ahead log, in the background.
    ///
    /// The segments' thread writes what waits; then the checkpoint begins. What the segments hold
    /// is synced, file by file or all at once, then the checkpoint is written, twice; only then are
    /// WAL files free again and worthless segments removed.
    func beginCheckpoint() {
        guard !isCheckpointing, !shortage.contains(.checkpoint), !hasNoRoomForSegments else {
            return
        }
        isCheckpointing = true
        flushAhead(turns: nil)
    }

    /// About five minutes: groups often come in crowds, and one checkpoint serves them all.
    static let newGroupLooksMax = 300

    /// Asks for a checkpoint some time after a group was created; called about once a second.
    ///
    /// Until then the loss of two frames costs the whole copy, and a quiet log needs none for days.
    func makeGroupsKnown() {
        guard let looks = newGroupLooks else { return }
        newGroupLooks = looks + 1
        if looks >= Self.newGroupLooksMax { owesCheckpoint = true }
    }

    /// Writes one group after the other to its segments, so that hardly any is left for the writer.
    ///
    /// - Parameter turns: after so many pieces it is enough, though writers may go on and on,
    ///   unless much is left: what had no room before may be as long as the write-ahead log. Nil at
    ///   the beginning.
    private func flushAhead(turns: Int?) {
        segmentStep { writer throws(DiskError) in
            let left = turns ?? 4 * writer.waiting.count
            let isMuch = writer.waitingBytes > writer.options.segmentBacklogBytesMax / 2
            if left > 0 || isMuch,
                try writer.flushNext(bytesMax: SegmentBacklog.pieceBytesMax)
            {
                return { writer.flushAhead(turns: left - 1) }
            }
            return { writer.step { writer throws(DiskError) in try writer.takeCheckpoint() } }
        }
    }

    /// What the segments have to do with a checkpoint.
    private struct SegmentsOfCheckpoint {
        var groups: [GroupState]
        var dirty: (files: [any OpenFile], directories: [String])
    }

    /// Begins the checkpoint of this moment.
    private func takeCheckpoint() throws(DiskError) {
        let stores = registry.withLock { Array($0.values) } + Array(dying.values)
        let living = stores.filter(\.isCreated).sorted {
            $0.state.identity.group < $1.state.identity.group
        }
        // Others have the segments in between.
        while segmentBacklog.withLock({ $0.bytes > SegmentBacklog.pieceBytesMax }) {
            let goesOn = try withSegments { () throws(DiskError) -> Bool in
                guard !hasFailed else { return false }
                return try flushNext(bytesMax: SegmentBacklog.pieceBytesMax)
            }
            guard goesOn else { break }
        }
        let saved = try withSegments { () throws(DiskError) -> SegmentsOfCheckpoint? in
            guard !hasFailed else { return nil }
            for _ in 0..<waiting.count { _ = try flushNext(bytesMax: .max) }
            // What waits for room stands in the write-ahead log alone, which is not free before.
            guard waiting.isEmpty else { return nil }
            for store in living { store.beginCheckpoint() }
            return SegmentsOfCheckpoint(
                groups: living.map(\.savedState),
                dirty: segments.takeDirty()
            )
        }
        guard let saved else {
            // After a failure there is nothing to go on with: the writer hears of it next.
            if !hasFailed { giveUpCheckpoint() }
            return
        }
        checkpointSequence += 1
        (referencedBytes, owesCheckpoint) = (0, false)
        newGroupLooks = living.count < stores.count ? 0 : nil
        formerGroups = Set(tombstones.map(\.group))
        let isLast = closing != nil && backlog.isEmpty && queue.withLock { $0.items.isEmpty }
        // Whatever may still come goes into the next file. So the next start finds no place where a
        // bad sector could hide a frame.
        if isLast { retireFile() }
        let closesFile = current == nil && isLastFileOpen
        if closesFile { isLastFileOpen = false }
        if isWithinFile { isFileUnknown = false }
        let checkpoint = Checkpoint(
            sequence: checkpointSequence,
            replayFrom: WALPosition(
                file: current?.sequence ?? nextFile,
                position: current == nil ? UInt64(WALFormat.blockBytes) : position,
                frame: nextFrame
            ),
            groups: saved.groups,
            tombstones: tombstones
        )
        write(checkpoint, of: living, after: saved.dirty, isLast: isLast, closesFile: closesFile)
    }

    /// Makes segments durable and writes the checkpoint, on the background thread.
    private func write(
        _ checkpoint: Checkpoint,
        of living: [GroupStore],
        after dirty: (files: [any OpenFile], directories: [String]),
        isLast: Bool,
        closesFile: Bool
    ) {
        let reads = readsUnderWay()
        var steps = syncs(of: dirty)
        let (root, id, files) = (root, id, files)
        let last = checkpointLast
        steps.append(
            BackgroundStep { () throws(DiskError) in
                do throws(DiskError) {
                    try checkpoint.write(to: root, id, files, last: last)
                } catch {
                    guard error.isOutOfRoom else { throw error }
                    return self.step { writer throws(DiskError) in
                        try writer.postponeCheckpoint(after: error, closesFile: closesFile)
                    }
                }
                self.step { writer throws(DiskError) in
                    try writer.endCheckpoint(checkpoint, living, reads, isLast: isLast)
                }
            }
        )
        backgroundSteps(steps[...])
    }

    /// What makes segments durable.
    private func syncs(
        of dirty: (files: [any OpenFile], directories: [String])
    ) -> [BackgroundStep] {
        let isMuch = dirty.files.count >= options.wholeSyncFilesMin
        let whole = isMuch ? fileSystem : nil
        var steps: [BackgroundStep] = []
        for first in stride(from: 0, to: dirty.files.count, by: Self.stepsAtOnceMax) {
            let some = dirty.files.dropFirst(first).prefix(Self.stepsAtOnceMax)
            // The disk works on all of them while the first one is waited for. Were these more, the
            // write-ahead log would have to wait as well.
            steps += some.map { file in BackgroundStep { file.writeOut(from: 0, to: nil) } }
            if whole == nil { steps += singleSyncs(of: (Array(some), [])) }
        }
        guard let whole else { return steps + singleSyncs(of: ([], dirty.directories)) }
        steps.append(
            BackgroundStep { () throws(DiskError) in
                do throws(DiskError) { try whole.sync() } catch {
                    // It may tell of what others have met with before this process began: the files
                    // themselves tell of no failure but their own.
                    for step in self.singleSyncs(of: dirty) { try step.run() }
                }
                // XFS need not have emptied the disk's cache: a file's own sync does.
                try dirty.files.first?.sync()
            }
        )
        return steps
    }

    private func singleSyncs(
        of dirty: (files: [any OpenFile], directories: [String])
    ) -> [BackgroundStep] {
        let files = files
        let ofFiles = dirty.files.map { file in
            BackgroundStep { () throws(DiskError) in try file.sync() }
        }
        let ofDirectories = dirty.directories.map { directory in
            BackgroundStep { () throws(DiskError) in
                do throws(DiskError) { try files.syncDirectory(directory) } catch {
                    // A group that was deleted meanwhile has none.
                    if !error.isMissing { throw error }
                }
            }
        }
        // Their order does not matter: nothing relies on any of them before the checkpoint does.
        let (all, width) = (ofFiles + ofDirectories, options.syncsAtOnceMax)
        let start = ContinuousClock.now + options.singleSyncsTime
        return stride(from: 0, to: all.count, by: width).map { first in
            let some = Array(all[first..<min(first + width, all.count)])
            return BackgroundStep.sideBySide(some, from: start, of: self)
        }
    }

    /// The checkpoint found no room: the one before it counts, and with it the write-ahead log.
    ///
    /// - Parameter closesFile: whether it was the first one to point behind the last file. A start
    ///   that finds such a checkpoint reads no frame of that file.
    private func postponeCheckpoint(after error: DiskError, closesFile: Bool) throws(DiskError) {
        try holdBack(.checkpoint, after: error)
        // The next try may not get as far, if entries wait for room by then.
        owesCheckpoint = true
        // The file that was written first is whole if it was the second one that failed.
        let last = checkpointLast
        if error.path.hasSuffix(last) {
            checkpointLast = Checkpoint.names.first { $0 != last } ?? last
        } else if closesFile {
            isLastFileOpen = true
        }
        // Not even a deletion can be written before the next try succeeds.
        if current == nil, !isLastFileOpen, wal.free.isEmpty { _ = try giveRoom(for: 0) }
        giveUpCheckpoint()
    }

    /// There is no checkpoint now: whoever waits for a free file finds out.
    private func giveUpCheckpoint() {
        isCheckpointing = false
        if closing != nil, backlog.isEmpty { return close() }
        clearUncleared()
        resume()
    }

    /// The most steps that reads have to wait for.
    private static let stepsAtOnceMax = 16

    /// Runs steps on the background thread, one after the other, with reads in between.
    ///
    /// Those who read much would hold up a checkpoint, and with it all writing: so more and more
    /// steps are done at once.
    func backgroundSteps(_ steps: ArraySlice<BackgroundStep>, atOnce count: Int = 1) {
        guard !steps.isEmpty else { return }
        backgroundStep { () throws(DiskError) in
            var done = 0
            for step in steps.prefix(count) {
                guard !self.hasFailed else { return }
                try step.run()
                done += 1
                if step.isLong { break }
            }
            self.backgroundSteps(
                steps.dropFirst(done),
                atOnce: min(2 * count, Self.stepsAtOnceMax)
            )
        }
    }

    /// Runs a step on the background thread; its failure is the writer's.
    func backgroundStep(_ body: @escaping @Sendable () throws(DiskError) -> Void) {
        background.run {
            guard !self.hasFailed else { return }
            do throws(DiskError) { try body() } catch { self.failInBackground(error) }
        }
    }

    /// Whether a write failed anywhere; any thread.
    var hasFailed: Bool { queue.withLock { $0.failure != nil || $0.hasBackgroundFailed } }

    /// Gives up after a failure in the background.
    func failInBackground(_ error: DiskError) {
        // At once: nothing may be synced again, and no checkpoint be written, before the writer
        // hears of it.
        queue.withLock { $0.hasBackgroundFailed = true }
        step { _ throws(DiskError) in throw error }
    }

    /// The checkpoint is durable: what it makes worthless is cleared away on the segments' thread.
    private func endCheckpoint(
        _ checkpoint: Checkpoint,
        _ stores: [GroupStore],
        _ reads: DiskWorkUnderWay,
        isLast: Bool
    ) throws(DiskError) {
        wal.release(before: checkpoint.replayFrom.file)
        try wal.removeSurplus(current: current != nil)
        withSegments { for store in stores { store.endCheckpoint() } }
        (durableCheckpoint, uncleared, bytesGivenInVain) = (checkpoint.sequence, [], 0)
        // The next checkpoint waits until that is done, but writers go on at once.
        resume()
        if reads.haveEnded { return clearAway(stores[...], lack: nil, isLast: isLast) }
        // Neither of them waits for readers.
        try finishCheckpoint(nil, isLast: isLast)
        reads.whenEnded {
            self.step { writer in
                // One that has become durable since waits for later reads.
                guard writer.durableCheckpoint == checkpoint.sequence else { return }
                writer.uncleared = stores
                writer.clearUncleared()
            }
        }
    }

    /// Clears away what the last durable checkpoint has let go and nobody reads any more.
    ///
    /// While another one is under way, it waits for that: if that one finds no room, this makes
    /// some.
    private func clearUncleared() {
        guard !uncleared.isEmpty, !isCheckpointing else { return }
        isCheckpointing = true
        clearAway(uncleared[...], lack: nil, isLast: false)
        uncleared = []
    }

    /// Clears away what the last durable checkpoint has let go, one segment after the other.
    ///
    /// - Parameter lack: the lack of room that this has met with.
    private func clearAway(_ stores: ArraySlice<GroupStore>, lack: DiskError?, isLast: Bool) {
        segmentStep { writer throws(DiskError) in
            var (rest, lack) = (stores, lack)
            while let store = rest.first {
                let isThere = writer.store(of: store.identity.group) === store
                if isThere { writer.remove(store.bases.takeReleased(), of: store) }
                guard isThere, store.hasReleased else {
                    rest.removeFirst()
                    continue
                }
                do throws(DiskError) {
                    try store.clearReleased(writer.files, writer.cache)
                } catch {
                    guard error.isOutOfRoom else { throw error }
                    lack = error
                    rest.removeFirst()
                }
                return { [rest, lack] in writer.clearAway(rest, lack: lack, isLast: isLast) }
            }
            return { [lack] in
                writer.step { writer throws(DiskError) in
                    try writer.finishCheckpoint(lack, isLast: isLast)
                }
            }
        }
    }

    private func finishCheckpoint(_ lack: DiskError?, isLast: Bool) throws(DiskError) {
        // What is left to clear away is so after the next one.
        if let lack { try holdBack(.checkpoint, after: lack) }
        isCheckpointing = false
        if isLast, backlog.isEmpty { return close() }
        resume()
    }

    /// Ends the writer's work after the last checkpoint.
    func close() {
        let completion = closing
        closing = nil
        // Whoever writes to segments has ended when this has its turn, and begins nothing more.
        let left = withSegments {
            queue.withLock { queue -> [WriteItem] in
                queue.failure = .closed
                defer { queue.items.removeAll() }
                return queue.items
            }
        }
        for item in left { item.completion(.failure(.closed)) }
        completion?(.success(()))
    }
}
