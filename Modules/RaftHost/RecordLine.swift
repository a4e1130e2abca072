import DequeModule
import Model
import NIOCore
import Raft
import RaftLog

/// Clients' batches that wait, in their order, until the write-ahead log is sure to take them.
///
/// Entries of a group are written in order. So one that finds no room holds up the command behind
/// it that would make some. Near the limit of a disk, a batch therefore waits here, where it can
/// still be refused, instead of in the queue of the log.
struct RecordLine {
    fileprivate var waiting: Deque<(group: RaftGroupID, bytes: Int, go: (Bool) -> Void)> = []
    /// How many bytes were let through since it was last known that all of them are written.
    fileprivate var passedBytes = 0
    /// The tick at which the log was asked for room; nil once it has answered.
    fileprivate var askedAt: UInt64?
}

extension Replica {
    /// Whether a client's batch of so many bytes may be judged and proposed now; if not, it has to
    /// ``waitForRoom(for:then:)``.
    public func takeRoom(for bytes: Int) -> Bool {
        let storage = storage
        // The answer to an open question forgets what has passed, so nothing may pass before it.
        guard storage.line.waiting.isEmpty, storage.line.askedAt == nil else { return false }
        return !storage.disk.isNearLimit || manager.takeRoom(for: bytes, in: storage)
    }

    /// Calls `body` on the event loop when it is a batch's turn; with false if there is no room.
    public func waitForRoom(for bytes: Int, then body: @escaping (Bool) -> Void) {
        storage.line.waiting.append((id, bytes, body))
        manager.askForRoom(in: storage)
    }
}

extension RaftManager {
    /// How many bytes of records this shard may give a write-ahead log at once.
    ///
    /// The other half is for what frames take beside records, and for what is on its way.
    func shareOfLog(in storage: StorageDirectory) -> Int {
        storage.log.roomForRecords / 2 / shard.map.count
    }

    fileprivate func takeRoom(for bytes: Int, in storage: StorageDirectory) -> Bool {
        guard storage.disk.isNearLimit, !storage.isShort else { return true }
        guard storage.line.passedBytes + bytes <= shareOfLog(in: storage) else { return false }
        storage.line.passedBytes += bytes
        return true
    }

    /// Lets batches go on as far as there is room, or no reason to wait for some.
    func moveLine(of storage: StorageDirectory) {
        while let next = storage.line.waiting.first {
            guard takeRoom(for: next.bytes, in: storage) else { return askForRoom(in: storage) }
            storage.line.waiting.removeFirst()
            next.go(storage.takesClientRecords)
        }
    }

    fileprivate func askForRoom(in storage: StorageDirectory) {
        guard storage.line.askedAt == nil else { return }
        storage.line.askedAt = ticks
        let (bound, loop) = (NIOLoopBound((self, storage), eventLoop: eventLoop), eventLoop)
        // By then the turn has ended, and has submitted what was let through.
        loop.execute {
            let (_, storage) = bound.value
            guard let first = storage.line.waiting.first else {
                storage.line.askedAt = nil
                return
            }
            let bytes = first.bytes
            storage.log.makeRoom(for: bytes, of: first.group) { hasRoom in
                loop.execute { bound.value.0.answerLine(of: bound.value.1, bytes, hasRoom) }
            }
        }
    }

    /// Takes the log's answer whether it has room for so many bytes.
    private func answerLine(of storage: StorageDirectory, _ bytes: Int, _ hasRoom: Bool) {
        (storage.line.askedAt, storage.line.passedBytes) = (nil, 0)
        // No batch may get in behind one that is refused: their producer has numbered them.
        if !hasRoom { storage.disk.isShort = true }
        // The batch that has asked may have left the line.
        if let first = storage.line.waiting.first, first.bytes <= bytes {
            storage.line.waiting.removeFirst()
            // It may be longer than the share of this shard.
            storage.line.passedBytes = first.bytes
            first.go(hasRoom)
        }
        moveLine(of: storage)
    }

    /// So many ticks a log may take to answer before its disk is thought to hang: a second.
    private static let answerTicks: UInt64 = 10

    /// Keeps batches from waiting for ever for a disk that hangs; done at every tick.
    ///
    /// A leader finds out that its disk hangs by an entry that only the others store: see
    /// ``leaveSlowDisk(_:)``. While its batches wait here it has none, so it appends an empty one.
    func tickLines() {
        for storage in storages {
            guard let asked = storage.line.askedAt, ticks >= asked + Self.answerTicks else {
                continue
            }
            let misdirected = storage.line.waiting.filter { !takesProposals($0.group) }
            storage.line.waiting.removeAll { !takesProposals($0.group) }
            for batch in storage.line.waiting {
                guard let replica = table[batch.group], replica.voters.count > 1,
                    replica.durable >= replica.core.lastIndex
                else { continue }
                try? replica.append(Payload.empty)
                markDirty(replica)
            }
            // They need no room to be told that another replica leads.
            for batch in misdirected { batch.go(true) }
        }
    }

    private func takesProposals(_ group: RaftGroupID) -> Bool {
        table[group]?.acceptsProposals ?? false
    }
}
