import Disk
import Model
import Raft
import Synchronization

/// What waits for room on the disk, beside durable entries on their way to segments: see
/// ``SegmentBacklog/hasNoRoom``.
struct Shortage: OptionSet {
    let rawValue: Int

    /// A checkpoint.
    static let checkpoint = Shortage(rawValue: 1)
    /// A further file of the write-ahead log; harmless while there is one to write to.
    static let spare = Shortage(rawValue: 2)
    /// The write-ahead log itself: nothing is written, or only into the end that it has kept.
    static let log = Shortage(rawValue: 4)
}

// A full disk is no failure: whatever finds no room stays where it is and is tried again.
extension LogWriter {
    /// Notes what waits for room.
    ///
    /// - Throws: any error that is more than a lack of room.
    func holdBack(_ what: Shortage, after error: DiskError) throws(DiskError) {
        guard error.isOutOfRoom else { throw error }
        shortage.insert(what)
    }

    /// Tries again what had to wait for room, and has entries written to segments that still wait
    /// for company.
    func tryAgain() throws(DiskError) {
        // Deletions and the like come from elsewhere than what is settled at a tick.
        if hasSeal { try keepSeal() } else { settle() }
        makeFileKnown()
        makeGroupsKnown()
        if owesCheckpoint, closing == nil { beginCheckpoint() }
        tellRoomForRecords()
        let reused = segments.reused
        if !reused.isEmpty { backgroundStep { () throws(DiskError) in try reused.makeRoom() } }
        let wasShort = retrySegments()
        guard wasShort || !shortage.isEmpty else { return }
        // One that has found no room is due, whether or not it makes files free.
        let isDue = shortage.contains(.checkpoint) || !wal.full.isEmpty
        shortage = []
        if closing == nil { removeLeftBehind() }
        if isDue { beginCheckpoint() }
        resume()
    }

    /// Removes segments that lie before their logs and wait for a checkpoint, which may need their
    /// room: a leader's snapshot has replaced them, or the last process has not got to them.
    private func removeLeftBehind() {
        let stores = registry.withLock { Array($0.values) }
            .sorted { $0.identity.group < $1.identity.group }
        let found = withSegments { stores.map { $0.takeLeftBehind() } }
        for (store, firsts) in zip(stores, found) where !firsts.isEmpty {
            let place = store.state.start
            let removed: Completion = { result in
                guard case .success = result else { return }
                store.repeatedStart = place.index
                self.remove(before: place, of: store, leftBehind: firsts)
            }
            // Files that could not be removed must not cost a frame at every try.
            guard store.repeatedStart != place.index else {
                removed(.success(()))
                continue
            }
            // One damaged frame must not bring the old beginning back: so another one follows it.
            put(WriteItem(change: .forgetPrefix(store, place), completion: removed))
        }
    }

    /// Takes deletions out of the backlog, as many as fit into a frame of one block.
    ///
    /// They may overtake writes, but not the creation of the same group.
    func takeDeletions() -> [WriteItem] {
        var created: Set<RaftGroupID> = []
        var taken: [WriteItem] = []
        backlog.removeAll { item in
            if case .create(let store, _) = item.change {
                created.insert(store.state.identity.group)
            }
            guard taken.count < 64, let group = item.clearedGroup, !created.contains(group) else {
                return false
            }
            taken.append(item)
            return true
        }
        return taken
    }

    /// Ends the writer's work, if it is to end, without what waits for room.
    ///
    /// Nobody was told that this is stored. What is stored and waits for its segment stands in the
    /// write-ahead log.
    func closeWithoutRoom() {
        let place = backlog.firstIndex { item in
            if case .close = item.change { true } else { false }
        }
        if let place { closing = backlog.remove(at: place).completion }
        guard let last = closing else { return }
        let refused = finished + backlog.dropFirst(cursor.item).map(\.completion)
        forget()
        closing = last
        for completion in refused { completion(.failure(.closed)) }
        close()
    }

    /// Whether something that matters waits for room; any thread.
    var isOutOfRoom: Bool {
        isShort.load(ordering: .relaxed)
            || segmentBacklog.withLock { $0.hasNoRoom || $0.isTried }
    }

    func shortageChanged() {
        isShort.store(!shortage.subtracting(.spare).isEmpty, ordering: .relaxed)
    }
}

/// The room on the disk of a data directory at one moment.
public struct StorageRoom: Equatable, Sendable {
    /// What the file system says.
    public var disk: DiskRoom
    /// Whether something found no room and waits: acknowledged entries, in the write-ahead log, on
    /// their way to segments, or all writing.
    public var isShort: Bool

    /// Joins the two.
    public init(disk: DiskRoom, isShort: Bool) {
        self.disk = disk
        self.isShort = isShort
    }
}

extension LogDirectory {
    /// How much room there is, or nil when the file system does not say; blocks on the disk.
    public func room() -> StorageRoom? {
        guard let disk = try? writer.files.room(of: writer.root) else { return nil }
        return StorageRoom(disk: disk, isShort: writer.isOutOfRoom)
    }

    /// Tries again what had to wait for room, says on the disk where an idle log ends, and has
    /// entries written to segments that wait for others; to be called about once a second.
    ///
    /// It also notices if the directory or its write-ahead log was taken away, or if the file
    /// system has become read-only: that is a failure.
    public func tryAgain() {
        writer.step { [lock] (writer) throws(DiskError) in
            guard writer.checkPlace(lock) else { return }
            try writer.checkFileSystem()
            try writer.tryAgain()
        }
    }
}
