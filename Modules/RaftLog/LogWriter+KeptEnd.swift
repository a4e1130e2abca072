import Disk
public import Model
import Raft
import Synchronization

// The way out of a full disk leads through the write-ahead log: an election, the commands that
// forget records and end a segment, the state there, the deletions. So the last file keeps an end
// for them, which is written to only when no other file can be had:
//
//     | frames ...            | records   | votes, commands, members | deletions | seal |
//                             |<------------------- kept -------------------->|
//
// Records get no further than the middle, and only those come that were on their way.
extension LogWriter {
    /// How long the next frame may be as long as there is room on the disk; may be negative.
    func bytesLeft(in file: WALFile) -> Int {
        let left = Int(file.bytes - position) - WALFormat.endBytes
        guard wal.free.isEmpty else { return left }
        let usual = left - options.walKeptBytes
        guard position == UInt64(WALFormat.blockBytes) else { return usual }
        // An entry that needs a whole file gets it.
        let needed = Int(fileBytesNeeded) - WALFormat.blockBytes - WALFormat.endBytes
        return max(usual, min(left, needed))
    }

    /// How long the next frame may be when there is none; may be negative.
    func bytesLeftAtEnd(of file: WALFile, forRecords: Bool) -> Int {
        Int(file.bytes - position) - WALFormat.endBytes
            - options.walKeptBytes / (forRecords ? 2 : 16)
    }

    /// Lets other threads know ``LogDirectory/roomForRecords``.
    func tellRoomForRecords() {
        var bytes = 0
        if let file = wal.free.last {
            let overhead = WALFormat.fileBytes(for: options.walKeptBytes / 2)
            bytes = Int(file.bytes) - overhead
        } else if let file = current ?? (isLastFileOpen ? wal.full.last : nil) {
            bytes = bytesLeftAtEnd(of: file, forRecords: true)
        }
        roomForRecords.store(max(0, bytes), ordering: .relaxed)
    }

    /// Tells those who have asked for room that there is none; false if nobody has.
    func refuseWishesForRoom() -> Bool {
        let wishes = backlog.filter { $0.bytesWanted > 0 }
        backlog.removeAll { $0.bytesWanted > 0 }
        for wish in wishes { wish.completion(.failure(.disk(.outOfRoom(wal.directory)))) }
        return !wishes.isEmpty
    }

    /// Gives the disk room for a leader's snapshot that has found none; false if not.
    ///
    /// Everything waits behind it, and the log that it replaces makes room.
    func giveRoomForSnapshot() throws(DiskError) -> Bool {
        guard let bytes = snapshotBytesWanted else { return false }
        snapshotBytesWanted = nil
        return try giveRoom(for: bytes)
    }

    /// Gives the disk room for so many bytes, from the end of a file; false if not.
    ///
    /// Others may take the room first, and a file system may want more than is written: so each
    /// further try gives more. But the kept end is not used up where nothing helps.
    func giveRoom(for bytes: Int) throws(DiskError) -> Bool {
        guard bytesGivenInVain <= options.walKeptBytes / 8 else { return false }
        let count = WALFormat.padded(bytes) + WALFormat.blockBytes + bytesGivenInVain
        if try !wal.shortenFree(by: count), try !shortenLastFile(by: count) { return false }
        bytesGivenInVain += count
        tellRoomForRecords()
        return true
    }

    private func shortenLastFile(by count: Int) throws(DiskError) -> Bool {
        guard frame.isEmpty, var file = current ?? wal.takeBack() else { return false }
        defer { if current == nil { wal.retire(file) } else { current = file } }
        // The next frame clears the copy of the empty frame, which must stay within the file.
        let used = (secondSeal ?? position) + UInt64(WALFormat.blockBytes)
        // Elections and the deletions themselves are still to come.
        let end = max(used, position + UInt64(max(WALFormat.endBytes, options.walKeptBytes / 8)))
        guard end + UInt64(count) <= file.bytes else { return false }
        return try wal.shorten(&file, by: count)
    }
}

extension WriteItem {
    /// Whether it brings more than votes, members and commands.
    var hasRecords: Bool {
        guard case .writes(let writes) = change else { return false }
        return writes.contains { write in
            write.entries.contains {
                $0.row.type == .normal && $0.row.length > LogCommand.plainBytes
            }
        }
    }
}

extension LogDirectory {
    /// About how many bytes of records the write-ahead log takes even if the disk is full from now
    /// on; what is submitted and not written yet is still to be taken from that.
    public var roomForRecords: Int { writer.roomForRecords.load(ordering: .relaxed) }

    /// Whether the write-ahead log or its checkpoint has found no room; known without a look at the
    /// disk.
    public var isShortOfRoom: Bool { writer.isShort.load(ordering: .relaxed) }

    /// Has room made in the write-ahead log for an entry of a group, behind all that is submitted.
    ///
    /// - Parameter completion: called on the writer's thread; with false if the disk is full, or
    ///   the log has ended.
    public func makeRoom(
        for bytes: Int,
        of group: RaftGroupID,
        completion: @escaping @Sendable (Bool) -> Void
    ) {
        let change = WriteItem.Change.writes([GroupWrite(group: group)])
        let answer: Completion = { completion((try? $0.get()) != nil) }
        writer.put(WriteItem(change: change, completion: answer, bytesWanted: bytes))
    }

    /// Saves a state without which old segments cannot go; the write-ahead log gives room for it if
    /// the disk has none.
    ///
    /// The parameters are those of ``saveState(_:after:syncs:_:completion:)``; `completion` may be
    /// called on the writer's thread, too.
    public func saveNeededState(
        _ group: RaftGroupID,
        after row: EntryRow,
        syncs: Bool = false,
        _ state: @escaping @Sendable () -> [UInt8],
        completion: @escaping @Sendable (Result<Int, RaftLogError>) -> Void
    ) {
        saveState(group, after: row, syncs: syncs, state) { [self] result in
            guard case .failure(.disk(let error)) = result, error.isOutOfRoom,
                error.path.hasSuffix(StatePoint.fileSuffix)
            else {
                if case .success = result { writer.step { $0.bytesGivenInVain = 0 } }
                return completion(result)
            }
            let bytes = state().count
            writer.step { [self] writer throws(DiskError) in
                guard try writer.giveRoom(for: bytes) else { return completion(result) }
                saveNeededState(group, after: row, syncs: syncs, state, completion: completion)
            }
        }
    }
}
