import Disk
import Model
import Raft

/// What a start does about a damaged write-ahead log.
extension Recovery {
    /// What an operator should know of damage to the write-ahead log.
    static func describe(_ damage: [WALPosition], end: WALEnd) -> String? {
        if case .lost(let place) = end {
            return """
                its end is cut off or missing from file \(place.file), byte \(place.position) on: \
                an only copy may have lost its newest entries
                """
        }
        guard let first = damage.first else { return nil }
        let more = damage.count == 1 ? "" : ", and \(damage.count - 1) more"
        return "bad frame at file \(first.file), byte \(first.position)\(more)"
    }

    /// Makes a copy suspect that has lost a record of its members and would never notice.
    ///
    /// A start applies changes again only behind the newest state. No state is saved before the
    /// members are durable: so the record of a change before it was in a missing frame.
    func checkMembers(of folded: inout FoldedGroup, _ wal: [WALScanner.File]) throws(RaftLogError) {
        let state = folded.state
        let changes = folded.changes.filter { $0.row.index > state.newestConfiguration.1 }
        // Nobody could replace an only voter.
        guard !changes.isEmpty, state.suspicion == nil, !state.hasNoOtherVoter else { return }
        let path = "\(root)/partitions/\(state.identity.directoryName)"
        let states = StatePointFiles(directory: path, identity: state.identity, files: files)
        let saved = try states.indexes() + states.recent.indexes()
        let applied = saved.reduce(state.start.index, max)
        for entry in changes where entry.row.index <= applied {
            // A mere note changes nothing, and has no record.
            if let payload = try? Self.payload(of: entry, wal, in: path, files),
                let steps = try? ConfChange(bytes: payload.copyBytes()).changes,
                !steps.isEmpty, steps.allSatisfy({ $0.type == .updateNode })
            {
                continue
            }
            folded.state.suspicion =
                "its members from entry \(entry.row.index) on were in a damaged frame"
            return
        }
    }

    /// Marks files that have shown damage, so that no later start uses them again.
    ///
    /// A later start still reads them: their content is needed until the next checkpoint is
    /// durable.
    func condemn(_ paths: [String]) throws(DiskError) -> [String] {
        var marked: [String] = []
        for path in paths {
            let name = path.split(separator: "/").last.map(String.init) ?? path
            let isMarked = name.hasPrefix(WALFiles.damagedPrefix)
            let new = isMarked ? path : "\(root)/wal/\(WALFiles.damagedPrefix)\(name)"
            if !isMarked { try files.rename(path, to: new) }
            marked.append(new)
        }
        if !paths.isEmpty { try files.syncDirectory("\(root)/wal") }
        return marked
    }

    /// Takes marked files out of the write-ahead log; they are kept for whoever wants to look.
    func setAside(_ paths: [String]) throws(DiskError) -> [String] {
        let kept = paths.map { $0 + WALFiles.keptSuffix }
        for (path, new) in zip(paths, kept) { try files.rename(path, to: new) }
        if !paths.isEmpty { try files.syncDirectory("\(root)/wal") }
        return kept
    }
}

// Nothing is written behind damage. So everything that a damaged log holds must find room in
// segments before the daemon can go on.
extension Recovery {
    /// The files of the write-ahead log that hold something since the last checkpoint.
    private static func isNeeded(_ file: WALScanner.File, from start: WALPosition) -> Bool {
        file.sequence >= start.file
    }

    /// Whether the write-ahead log is damaged where it is still needed.
    static func isDamaged(_ scanner: WALScanner, from start: WALPosition) -> Bool {
        !scanner.damage.isEmpty
            || scanner.files.contains { isNeeded($0, from: start) && $0.isDamaged }
    }

    /// Empties free files of a damaged write-ahead log, until there is room for what the log holds.
    ///
    /// They are filled again when there is room. One whole file is always kept to go on with.
    func makeRoom(
        for payloadBytes: UInt64,
        _ scanner: inout WALScanner,
        from start: WALPosition
    ) throws(RaftLogError) {
        guard Self.isDamaged(scanner, from: start) else { return }
        var free = scanner.files.indices.filter { place in
            let file = scanner.files[place]
            return !Self.isNeeded(file, from: start) && !file.isDamaged && file.bytes > 0
        }
        let whole = scanner.files.indices.filter { place in
            let file = scanner.files[place]
            return !file.isDamaged && file.bytes >= UInt64(options.walFileBytes)
        }
        if Set(whole).isSubset(of: free), let kept = whole.first { free.removeAll { $0 == kept } }
        // Rows, headers and what is reserved ahead are a small part of it.
        let wanted = 2 * payloadBytes + UInt64(options.walFileBytes)
        for place in free {
            let isEnough = try reading { () throws(DiskError) in
                try files.room(of: root).bytesFree >= wanted
            }
            if isEnough { return }
            try scanner.empty(place)
        }
    }

    /// The refusal of a start that found no room for what a damaged write-ahead log holds.
    func lackOfRoom(for recovered: RecoveredState) -> RaftLogError {
        let waiting = recovered.stores.values.reduce(0) { $0 + UInt64($1.pendingBytes) }
        let checkpoint = UInt64(options.segmentStepBytesMin)
        return .noRoomToRecover(path: "\(root)/wal", bytes: waiting + checkpoint)
    }

    /// Saves what was found only in segments, since these are overwritten next and the start may be
    /// cut short.
    ///
    /// Payloads go back to their places in the write-ahead log. Entries whose frame is lost have no
    /// place there: an only copy keeps them in files of their own, if there is room.
    /// - Throws: `noRoomToRecover` if there might be no room to write such entries again.
    func keepFound(
        _ entries: [WALEntry],
        of store: GroupStore,
        _ wal: [WALScanner.File]
    ) throws(RaftLogError) {
        var changed: Set<Int> = []
        for entry in entries where entry.isDamaged && entry.segment == nil {
            guard let found = entry.found, found.count == entry.row.length,
                (try? wal[entry.file].file.overwrite(found.copyBytes(), at: entry.position)) != nil
            else { continue }
            changed.insert(entry.file)
        }
        // If this fails, nothing is worse than before.
        for place in changed { try? wal[place].file.sync() }
        guard entries.contains(where: { $0.found != nil && !$0.isDamaged }) else { return }
        let needed: UInt64 = entries.reduce(0) { sum, entry in
            let copy = entry.row.flags.contains(.side) ? RowCopy.bytes : 0
            let payload = entry.segment == nil ? entry.row.length : 0
            return sum + UInt64(EntryRow.diskBytes + copy + payload)
        }
        let free = try reading { () throws(DiskError) in try files.room(of: root).bytesFree }
        guard free >= needed else {
            throw .noRoomToRecover(path: "\(root)/wal", bytes: needed - free)
        }
        // The copy must not take the room that the start itself needs.
        guard store.state.hasNoOtherVoter, free / 2 >= needed + UInt64(options.walFileBytes) else {
            return
        }
        try reading { () throws(DiskError) in
            do throws(DiskError) { try copyFound(entries, of: store) } catch {
                guard error.isOutOfRoom else { throw error }
            }
        }
    }

    /// Writes the entries of lost frames to where the next ``SegmentSearch`` finds them; durably.
    private func copyFound(_ entries: [WALEntry], of store: GroupStore) throws(DiskError) {
        let path = "\(store.directory)/\(SegmentSearch.copiesName)"
        if try files.kind(of: path) == nil { try files.makeDirectory(path) }
        try files.syncDirectory(store.directory)
        var (run, bytes, before) = (ArraySlice<LoggedEntry>(), 0, store.state.end)
        for (place, entry) in entries.enumerated() {
            if let payload = entry.found, !entry.isDamaged {
                run.append(LoggedEntry(row: entry.row, payload: payload))
                bytes += payload.count
                // A run is copied in memory, so it must not be long.
                let next = entries[(place + 1)...].first
                let goesOn = next?.found != nil && next?.isDamaged == false
                if goesOn, bytes < options.frameBytesMax { continue }
                _ = try writer.restore(&run, store.header(writer, before: before), in: path)
            }
            (run, bytes, before) = ([], 0, LogPoint(after: entry.row))
        }
    }
}
