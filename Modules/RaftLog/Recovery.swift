import Disk
import Model
import NIOCore
import Raft

/// What the writer starts from.
struct RecoveredState {
    /// The one that has written segments, and knows which of their files wait for a sync.
    let segments: SegmentWriter
    /// The directory's own file system, if it has one: see ``FileStore/ownFileSystem(of:)``.
    let fileSystem: (any OpenFileSystem)?
    var stores: [RaftGroupID: GroupStore] = [:]
    /// Files of the write-ahead log that are free.
    var walFiles: [WALFile] = []
    /// The old write-ahead log, if the writer goes on with it.
    var keptLog: KeptLog?
    var checkpointSequence: UInt64
    /// The checkpoint file that the next checkpoint writes last.
    var checkpointLast = Checkpoint.names[1]
    var nextFile: UInt64
    var nextFrame: UInt64
    /// What is wrong with the write-ahead log itself, in a sentence; nil if nothing is.
    var damage: String?
    /// Directories of deleted groups, which are removed later.
    var graves: [String] = []
    /// Damaged files of the write-ahead log, where they lie now.
    var setAside: [String] = []
    /// Whether the last write was cut short by a crash.
    var hasTornEnd = false
    /// Whether an only copy goes on although its newest entries may be gone.
    var mayHaveLostEntries = false
}

/// Brings a data directory into the state that was acknowledged.
///
/// The write-ahead log is folded over the last checkpoint; segments are believed only up to the
/// checkpoint and not past the first entry that was cut since, and everything later is written to
/// them again, even where it reads back equal.
///
/// None of that is made durable here: the writer goes on with the old log, which counts until there
/// is a new checkpoint. Only if the old log is damaged, nothing can be written behind it: then the
/// start waits for the checkpoint.
///
/// - Thread: the one that opens the directory; nothing else runs yet.
struct Recovery {
    let root: String
    let directory: DataDirectory
    let files: any FileStore
    let options: RaftLogOptions
    let progress: RecoveryProgress
    let writer: SegmentWriter
    private let fileSystem: (any OpenFileSystem)?

    init(
        root: String,
        directory: DataDirectory,
        files: any FileStore,
        options: RaftLogOptions,
        progress: @escaping (String) -> Void
    ) {
        self.root = root
        self.directory = directory
        self.files = files
        self.options = options
        self.progress = RecoveryProgress(say: progress)
        writer = SegmentWriter(
            root: root,
            cluster: directory.cluster ?? ClusterID(.zero),
            files: files,
            options: options
        )
        // A start must not wait for the disk, and reads much of it next.
        writer.context.keepsInMemory = true
        // Before anything is written: it tells of failures from now on.
        fileSystem = files.ownFileSystem(of: root)
    }

    /// Both folders are made before the directory gets its identity, so none can be missing.
    private func requireFolders() throws(RaftLogError) {
        let names = try reading { () throws(DiskError) in try files.list(root) }
        for name in ["wal", "partitions"] where !names.contains(name) {
            throw .damaged(path: root, reason: "its folder \(name) is missing")
        }
    }

    func run() throws(RaftLogError) -> RecoveredState {
        try requireFolders()
        try reading { () throws(DiskError) in
            // A process that was killed may have left names that only the kernel knows.
            for path in [root, "\(root)/wal", "\(root)/partitions"] {
                try files.syncDirectory(path)
            }
        }
        let newest = try Checkpoint.newest(in: root, directory.id, files, syncs: true)
        guard let (checkpoint, checkpointName) = newest else {
            throw .missingHardState(path: "\(root)/\(Checkpoint.names[0])")
        }
        let wal = try WALScanner.open("\(root)/wal", directory.id, files, syncs: true) { count in
            progress.note("opened \(count) files of the write-ahead log")
        }
        var (scanner, fold) = try scan(wal, after: checkpoint)
        if scanner.mayHaveMisread() {
            // Nothing is given up before the disk itself was asked once more.
            for one in wal { one.file.forgetCached(Int(one.bytes), at: 0) }
            progress.begin()
            (scanner, fold) = try scan(wal, after: checkpoint)
        }
        guard let end = scanner.end else { preconditionFailure("the scan has not ended") }
        try fold.finish(end)
        let place = end.place
        let lastFile = max(place.file, scanner.files.last?.sequence ?? 0)
        var recovered = RecoveredState(
            segments: writer,
            fileSystem: fileSystem,
            checkpointSequence: checkpoint.sequence + 1,
            // The next number may stand in a name or in a frame whose file's header was lost.
            nextFile: lastFile + 2,
            nextFrame: place.frame,
            damage: Self.describe(scanner.damage, end: end),
            hasTornEnd: scanner.hasTornEnd,
            mayHaveLostEntries: fold.groups.values.contains { $0.isUncertain && $0.isSoleVoter }
        )
        progress.begin()
        try reading { () throws(DiskError) in
            try Self.removeTree("\(root)/\(ReusedFiles.name)", files)
        }
        let payloads = fold.groups.values.reduce(0) { sum, folded in
            folded.entries.reduce(sum) { $0 + UInt64($1.segment == nil ? $1.row.length : 0) }
        }
        // Before anything needs the room that this makes. The records of it are durable.
        recovered.graves = try removeDeleted(fold, for: payloads, frame: place.frame)
        try makeRoom(for: payloads, &scanner, from: checkpoint.replayFrom)
        for group in fold.groups.keys.sorted() {
            guard var folded = fold.groups[group] else { continue }
            if fold.mayLackRecords {
                try findBeginning(of: &folded)
                try checkMembers(of: &folded, scanner.files)
            }
            recovered.stores[group] = try restore(folded, scanner.files, of: payloads)
            if recovered.stores.count % 100 == 0 {
                progress.note("recovered \(recovered.stores.count) of \(fold.groups.count) groups")
            }
        }
        try conclude(&recovered, scanner, from: checkpoint.replayFrom, checkpointName)
        return recovered
    }

    /// Reads the write-ahead log to its end, and changes nothing.
    private func scan(_ wal: [WALScanner.File], after checkpoint: Checkpoint) throws(RaftLogError)
        -> (WALScanner, LogFold)
    {
        var scanner = WALScanner(files: wal, id: directory.id, from: checkpoint.replayFrom)
        var fold = LogFold(checkpoint, log: wal)
        // The most that may have to be read; files before the checkpoint's are not.
        let most = wal.reduce(0) { sum, file in
            sum + (file.sequence >= checkpoint.replayFrom.file ? file.bytes : 0)
        }
        while let frame = try scanner.next() {
            try fold.take(frame, path: scanner.files[frame.file].file.path)
            progress.read(frame.header.bytes, of: most)
        }
        return (scanner, fold)
    }

    /// Hands the old write-ahead log to the writer or, if it is damaged, replaces it by a
    /// checkpoint.
    private func conclude(
        _ recovered: inout RecoveredState,
        _ scanner: WALScanner,
        from start: WALPosition,
        _ checkpointName: String
    ) throws(RaftLogError) {
        let damaged = scanner.files.filter(\.isDamaged).map(\.file.path)
        let condemned = try reading { () throws(DiskError) in try condemn(damaged) }
        let stores = recovered.stores.values.sorted {
            $0.state.identity.group < $1.state.identity.group
        }
        let unfinished = try findWorthless(stores)
        var free = scanner.files.filter { !$0.isDamaged }
        if let log = try keptLog(scanner, from: start) {
            let path = "\(root)/\(checkpointName)"
            let (file, bytes) = try reading { () throws(DiskError) in
                let file = try files.open(path, .write)
                return (file, try file.size())
            }
            try renew(file, Int(clamping: bytes), at: 0)
            free.removeAll { $0.sequence >= start.file }
            (recovered.keptLog, recovered.nextFile) = (log, log.nextFile)
            recovered.checkpointLast = checkpointName
        } else if try !complete(&recovered, stores, checkpointName) {
            throw lackOfRoom(for: recovered)
        }
        recovered.walFiles = free.map {
            WALFile(file: $0.file, sequence: $0.sequence, bytes: $0.bytes)
        }
        recovered.setAside = try reading { () throws(DiskError) in
            try remove(unfinished)
            return try setAside(condemned)
        }
    }

    /// Writes a checkpoint, so that the old write-ahead log is no longer needed, and removes old
    /// files; false if there is no room for the checkpoint.
    private func complete(
        _ recovered: inout RecoveredState,
        _ stores: [GroupStore],
        _ checkpointName: String
    ) throws(RaftLogError) -> Bool {
        for store in stores { store.beginCheckpoint() }
        let checkpoint = Checkpoint(
            sequence: recovered.checkpointSequence,
            replayFrom: WALPosition(
                file: recovered.nextFile,
                position: UInt64(WALFormat.blockBytes),
                frame: recovered.nextFrame
            ),
            groups: stores.map(\.savedState),
            tombstones: []
        )
        return try reading { () throws(DiskError) in
            try syncSegments()
            guard stores.allSatisfy({ $0.pendingBytes == 0 }) else { return false }
            do throws(DiskError) {
                try checkpoint.write(to: root, directory.id, files, last: checkpointName)
            } catch {
                guard error.isOutOfRoom else { throw error }
                // If it was the second file that found no room, the first one counts.
                guard error.path.hasSuffix(checkpointName) else { return false }
                let whole = Checkpoint.names.first { $0 != checkpointName }
                recovered.checkpointLast = whole ?? checkpointName
            }
            for store in stores {
                store.endCheckpoint()
                while store.hasReleased { try store.clearReleased(files) }
                try remove(store.bases.takeReleased().map(\.directory))
            }
            return true
        }
    }

    /// Makes durable what was written to segments.
    private func syncSegments() throws(DiskError) {
        let dirty = writer.takeDirty()
        for file in dirty.files {
            try file.sync()
            progress.synced(of: dirty.files.count)
        }
        for path in dirty.directories { try files.syncDirectory(path) }
    }

    /// Takes deleted groups' directories out of the way; a group's directory whose group is not
    /// known is a refusal.
    ///
    /// - Returns: those that are left to be removed later, since there is enough room without that.
    private func removeDeleted(
        _ fold: LogFold,
        for payloadBytes: UInt64,
        frame: UInt64
    ) throws(RaftLogError) -> [String] {
        let partitions = "\(root)/partitions"
        let room = try reading { () throws(DiskError) in try files.room(of: root).bytesFree }
        let isRoomy = room >= 2 * payloadBytes + UInt64(options.walFileBytes)
        var graves: [String] = []
        let living = Set(fold.groups.values.map(\.state.identity.directoryName))
        let deleted = Set(fold.tombstones.map(\.directoryName))
        let names = try reading { () throws(DiskError) in try files.list(partitions) }
        for name in names where !living.contains(name) && !name.hasPrefix("lost-") {
            let path = "\(partitions)/\(name)"
            if deleted.contains(name) || name.hasPrefix("deleted-") {
                guard isRoomy else {
                    try reading { () throws(DiskError) in
                        do throws(DiskError) { try Self.removeTree(path, files) } catch {
                            // See `LogWriter.clear(deleted:)`.
                            let stays = error.isForbidden || error.isNotEmpty
                            guard stays, name.hasPrefix("deleted-") else { throw error }
                            options.onForbiddenRemoval(path)
                        }
                    }
                    continue
                }
                // No group will ever have this name.
                let isBuried = name.hasPrefix("deleted-")
                let grave = isBuried ? path : "\(partitions)/deleted-\(name)-\(frame)"
                if !isBuried {
                    try reading { () throws(DiskError) in try files.rename(path, to: grave) }
                }
                graves.append(grave)
            } else if !GroupIdentity.isDirectoryName(name) {
                // No log ever had this name, so it tells of no lost vote: somebody has put it here.
                continue
            } else if fold.mayLackGroups {
                // The record of this group may have been in a damaged frame: so the directory is
                // renamed and kept.
                var kept = "lost-\(name)"
                // That of an earlier copy may still be there.
                while names.contains(kept) { kept += "-\(frame)" }
                try reading { () throws(DiskError) in
                    try files.rename(path, to: "\(partitions)/\(kept)")
                }
            } else {
                throw .missingHardState(path: path)
            }
        }
        try reading { () throws(DiskError) in try files.syncDirectory(partitions) }
        return graves
    }

    // MARK: Groups

    /// Builds a group's store: the believed part of its segments, and the rest written again.
    private func restore(
        _ folded: FoldedGroup,
        _ wal: [WALScanner.File],
        of payloadBytes: UInt64
    ) throws(RaftLogError) -> GroupStore {
        let path = "\(root)/partitions/\(folded.state.identity.directoryName)"
        dismissOldFailures(of: folded, path)
        do {
            var folded = folded
            try doubtReplaced(of: &folded, path)
            let store = try believed(folded, path)
            store.referredSegments = Set(folded.entries.lazy.compactMap(\.segment))
            if folded.state.hasBase { try loadBase(of: folded, into: store) }
            try checkReferences(&folded.entries, in: path)
            if folded.entries.contains(where: { !$0.isWhole || $0.found != nil }) {
                let search = try SegmentSearch(path, folded.state.identity.group, files)
                search.complete(&folded.entries, after: store.state.end)
                try keepFound(folded.entries, of: store, wal)
                for place in folded.entries.indices where folded.entries[place].found != nil {
                    folded.entries[place].segment = nil
                }
                store.damagedEntries += try folded.missing(after: store.state.end, path)
            }
            try rewrite(folded, into: store, wal, of: payloadBytes)
            return store
        } catch {
            switch error {
            case .damaged(let path, let reason):
                var state = folded.state
                // What has come back may be the wrong directory: the next start looks again.
                let isBack = folded.wasAway && reason != FoldedGroup.missingDirectory
                let earlier = isBack ? "; \(FoldedGroup.wasMissing)" : ""
                if state.lacksOnlyFrames {
                    // Now it cannot be salvaged. The old words stay last: see `wasAway`.
                    state.suspicion = state.suspicion.map { "\(path): \(reason); \($0)" }
                }
                state.suspicion = state.suspicion ?? "\(path): \(reason)\(earlier)"
                progress.note("group \(state.identity.group) is damaged: \(path): \(reason)")
                return GroupStore(
                    suspect: state,
                    trusted: folded.trusted,
                    directory: path,
                    hasDirectory: try files.has(.directory, at: path)
                )
            default: throw error
            }
        }
    }

    /// Keeps writes that failed in the last process from ending this one, once for each file.
    ///
    /// They came after the checkpoint, so nothing of them is believed. This must come before the
    /// files are written again: a failure of those writes counts.
    private func dismissOldFailures(of folded: FoldedGroup, _ path: String) {
        guard !folded.entries.isEmpty else { return }
        let first: LogIndex = folded.state.segments.last(where: { $0 <= folded.trusted }) ?? 0
        files.dismissFailures(in: path) { name in
            let index = SegmentPath.first(in: name) ?? StatePointFiles.index(in: name)
            return index.map { $0 >= first } ?? false
        }
    }

    /// Writes the entries of the write-ahead log to segments again.
    private func rewrite(
        _ folded: FoldedGroup,
        into store: GroupStore,
        _ wal: [WALScanner.File],
        of payloadBytes: UInt64
    ) throws(RaftLogError) {
        var before = store.state.end
        if let first = folded.entries.first?.row, !first.flags.contains(.lost) {
            guard before.isFollowed(by: first) else {
                throw .damaged(path: store.directory, reason: "the chain breaks at \(first.index)")
            }
        }
        var hasRoom = true
        let layout = RecoveredLayout(of: folded.entries, after: store.openEnd)
        for (found, place) in zip(folded.entries, layout.places) {
            var entry = found
            let isWritten = place?.isWritten ?? false
            let payload =
                isWritten ? .empty : try payload(of: &entry, wal, in: store.directory)
            var row = entry.row
            if isWritten { row.position = entry.position }
            // With this mark, the next start knows of the damage without reading the whole payload.
            if entry.isDamaged, entry.found == nil { row.flags.insert(.damaged) }
            store.append(row)
            store.take(LoggedEntry(row: row, payload: payload, place: place), before: before)
            before = LogPoint(after: entry.row)
            if hasRoom, store.pendingBytes >= options.segmentFlushBytes {
                hasRoom = try flush(store)
            }
            progress.wrote(payload.count, of: payloadBytes)
        }
        _ = try flush(store)
    }

    /// Writes a group's entries to its segments; false if there is no room for them.
    ///
    /// Then they wait in the write-ahead log, as they do while the daemon runs.
    private func flush(_ store: GroupStore) throws(RaftLogError) -> Bool {
        let writer = writer
        return try reading { () throws(DiskError) in
            do throws(DiskError) { try store.flush(writer) } catch {
                guard error.isOutOfRoom else { throw error }
                return false
            }
            return true
        }
    }
}
