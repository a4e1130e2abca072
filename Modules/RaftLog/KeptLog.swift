import Disk
import Model
import Raft
import Synchronization

/// The write-ahead log of the last process, with which the writer goes on after a start.
///
/// The last checkpoint counts until there is a new one, and the log with it. So nobody has to wait
/// until what was written to segments again is durable there.
struct KeptLog {
    /// The file that the next frame goes to, and where; nil if that is the next one.
    var current: WALFile?
    var position = UInt64(WALFormat.blockBytes)
    /// The files before it, which are needed until there is a checkpoint.
    var full: [WALFile] = []
    /// The number of the next file.
    var nextFile: UInt64
    /// The empty frame that says there that everything before it was durable.
    var seal: WALScanner.Leftover?
    /// Where its copy stands.
    var secondSeal: UInt64?
    /// What the last frame brought, which the next one repeats.
    var lastFrame: [(group: RaftGroupID, record: WALRecord)]
}

extension Recovery {
    /// The write-ahead log as the writer goes on with it; nil if nothing can be written behind it.
    ///
    /// - Parameter start: the place from which on the last checkpoint needs it.
    func keptLog(
        _ scanner: WALScanner,
        from start: WALPosition
    ) throws(RaftLogError) -> KeptLog? {
        guard let place = scanner.end?.place, !Self.isDamaged(scanner, from: start) else {
            return nil
        }
        let needed = scanner.files.filter { $0.sequence >= start.file }
        // Of two files with one number the next start would read either.
        guard Set(needed.map(\.sequence)).count == needed.count else { return nil }
        var log = KeptLog(nextFile: place.file, lastFrame: scanner.lastFrame)
        log.full = needed.map { WALFile(file: $0.file, sequence: $0.sequence, bytes: $0.bytes) }
        var wrong = scanner.leftovers
        if let last = log.full.popLast() {
            // One more file may have been begun, without a frame.
            let isNext = last.sequence == place.file + 1
            if !isNext { log.position = place.position }
            guard isNext || last.sequence == place.file,
                log.position + UInt64(WALFormat.blockBytes) <= last.bytes
            else { return nil }
            (log.current, log.nextFile) = (last, last.sequence + 1)
            let seals = wrong.filter { !$0.hasRecords && $0.file == scanner.files.count - 1 }
            log.seal = seals.first { $0.position == log.position }
            let second = log.seal.map { $0.position + UInt64($0.bytes) }
            log.secondSeal = seals.first { $0.position == second }?.position
            let known = [log.seal?.position, log.secondSeal]
            wrong.removeAll { left in
                // Those of a file before it are no more than the end of that file.
                !left.hasRecords
                    && (left.file < scanner.files.count - 1 || known.contains(left.position))
            }
        }
        try mend(scanner.files, from: start, without: wrong)
        if let last = scanner.lastPlace {
            // The first one was synced together with the file's header.
            let isFirst = last.position == UInt64(WALFormat.blockBytes)
            let start = isFirst ? 0 : last.position
            let count = last.bytes + Int(last.position - start)
            try renew(scanner.files[last.file].file, count, at: start)
        }
        return log
    }

    /// Writes bytes of a file again as they are; durable when this returns.
    ///
    /// The last process may have ended because a sync had failed: then only the page cache has
    /// them, and no further sync would say so.
    func renew(
        _ file: any OpenFile,
        _ count: Int,
        at position: UInt64
    ) throws(RaftLogError) {
        try reading { () throws(DiskError) in
            try file.write(file.read(count, at: position), at: position)
            try file.sync()
        }
    }

    /// Takes away what is left of a torn frame, and writes headers that were lost.
    ///
    /// Nothing that a crash has left may ever be taken for a frame, and no file for an older one.
    private func mend(
        _ files: [WALScanner.File],
        from start: WALPosition,
        without leftovers: [WALScanner.Leftover]
    ) throws(RaftLogError) {
        var changed: Set<Int> = []
        for left in leftovers {
            changed.insert(left.file)
            try reading { () throws(DiskError) in
                let end = left.position + UInt64(WALFormat.blockBytes)
                try files[left.file].file.writeZeros(from: left.position, to: end)
            }
        }
        for (place, file) in files.enumerated() where file.sequence >= start.file {
            var file = file
            let header = WALFormat.fileHeader(directory.id, sequence: file.sequence)
            guard try file.read(header.count, at: 0) != header else { continue }
            changed.insert(place)
            try reading { () throws(DiskError) in try file.file.write(header, at: 0) }
        }
        for place in changed.sorted() {
            try reading { () throws(DiskError) in try files[place].file.sync() }
        }
    }
}

extension LogWriter {
    /// Goes on where the last process ended, and with what waits for room since before the start.
    func goOn(with log: KeptLog) {
        (current, position) = (log.current, log.position)
        (hasSeal, secondSeal) = (log.seal != nil, log.secondSeal)
        for file in log.full { wal.retire(file) }
        let stores = registry.withLock { $0 }
        for (group, record) in log.lastFrame {
            // All groups are repeated, or none: a reader takes one that is not named for one that
            // has lost nothing.
            guard let store = stores[group] else {
                framed = []
                break
            }
            var part = FramedPart(store: store, records: [], entries: [], before: nil)
            switch record {
            case .entry(let row), .reference(let row, _):
                part.entries = [LoggedEntry(row: row, payload: .empty)]
            default: part.records = [record]
            }
            framed.append(part)
        }
        noteRepeated()
        framed = []
        for store in stores.values where store.pendingBytes > 0 {
            waiting.append(store)
            store.isWaiting = true
            waitingBytes += store.pendingBytes
        }
        // They have found no room, or they would be in their segments.
        guard waitingBytes > 0 else { return }
        segmentBacklog.withLock { ($0.hasNoRoom, $0.waitingBytes) = (true, waitingBytes) }
        shortage = .checkpoint
    }

    /// Begins the work after a start.
    ///
    /// A checkpoint makes what was recovered independent of the old write-ahead log, while others
    /// write already.
    ///
    /// - Parameter graves: directories of deleted groups.
    func begin(removing graves: [String]) {
        for grave in graves {
            backgroundStep { () throws(DiskError) in try self.clear(grave: grave) {} }
        }
        step { writer throws(DiskError) in
            try writer.seal()
            // It may find no room now, and nobody knows what the last process still owed.
            writer.owesCheckpoint = true
            writer.beginCheckpoint()
            // The last process may have ended before it had filled one.
            try writer.makeSpare(for: 0)
        }
    }
}
