import DequeModule
public import Disk
import Logging
public import Model
public import NIOCore
import Raft
import RaftLog
import Synchronization
import Telemetry

/// What a manager knows of the room on the disk of a data directory.
struct DiskView {
    var limits = DiskLimits()
    var state = DiskState.ample
    var bytesFree = Int.max
    /// With fewer free bytes, a cleaning writes nothing.
    var bytesKept = 0
    /// Whether something that is stored waits for room, or all writing does.
    var isShort = false
    /// While it is full: so many bytes of clients' records followers here still take.
    var allowance: UInt64 = 0
    /// So many bytes of the write-ahead log they may use until the next look, for what is needed.
    var logAllowance: UInt64 = 0
    /// Whether a look at the disk is under way.
    var isLooking = false
    /// Whether a second has passed since the last look that tried again what waits for room.
    var isLookDue = false
    /// Whether it has been full, and another disk has had far more room at every look since.
    var wasFull = false
    /// How many of these looks there were.
    var dueLooks: UInt64 = 0
    /// Whether so little is left above the limit that clients could fill it within a second.
    var isNearLimit = false
    /// At how many looks in a row the file system has not said how much room it has.
    var failedLooks = 0

    /// After so many of these the room counts as unknown; a single failure is no news.
    static let failedLooksMax = 5
    /// Whether the looks keep failing, so that all of this is old.
    var isUnknown: Bool { failedLooks >= Self.failedLooksMax }
}

/// What a look at the disk has shown.
private struct DiskLook {
    let room: StorageRoom
    /// What the reserve holds; bytes.
    let held: UInt64
    /// The room without what the reserve lacks: that was given up, and is no room for others.
    let left: DiskRoom

    /// Looks, which blocks; nil when the file system does not say.
    init?(_ directory: LogDirectory, _ reserve: DiskReserve) {
        guard let room = directory.room() else { return nil }
        self.room = room
        held = reserve.bytes
        var left = room.disk
        left.bytesFree -= min(left.bytesFree, reserve.missing(in: left))
        self.left = left
    }
}

// A full disk is a state, not an end. Leaders refuse clients' records at once, followers still take
// what was on its way, and everything else goes on: votes, members, offsets, deletions, reads.
extension RaftManager {
    /// How many ticks lie between two looks at the disk: one second.
    private static let lookTicks: UInt64 = 10

    /// At every so many of these looks, the directory's identity is read.
    private static let looksPerIdentity: UInt64 = 15

    /// With less room than this above the limit, the disk is looked at in every tick; bytes.
    private static let nearLimitBytes: UInt64 = 1 << 30

    /// What an append may take of the write-ahead log beside its records; bytes.
    private static let frameCostBytes: UInt64 = 8 << 10

    /// Looks at the room on the disk, now and then at least once a second.
    ///
    /// To be called on the manager of each shard, for each of its directories in their order; later
    /// the first one looks for all of them.
    /// - Parameter directory: one of ``directories``; nil for the first one.
    /// - Parameter reserve: what is held back, and refilled while there is enough room.
    /// - Parameter executor: where the looking may block.
    public func watchDisk(
        _ limits: DiskLimits,
        of directory: DirectoryID? = nil,
        reserve: DiskReserve,
        on executor: any DiskExecutor
    ) {
        eventLoop.preconditionInEventLoop()
        guard let storage = directory.map({ storage($0) }) ?? storages[0] else {
            preconditionFailure("the disk of another manager's directory")
        }
        storage.disk.limits = limits
        // An operator may have lowered the setting to get room.
        reserve.dropSurplus()
        take(DiskLook(storage.log, reserve), of: storage)
        let (log, number, common) = (storage.log, storage.number, shard.common)
        if number == 0 { common.addDiskWatcher(self) }
        guard shard.number == 0 else { return }
        onTick { [unowned self] ticks in
            let storage = storages[number]
            if storage.isShort { tellOfLastRoom() }
            if ticks % Self.lookTicks == 0 { storage.disk.isLookDue = true }
            let isDue = storage.disk.isLookDue
            guard isDue || storage.disk.isNearLimit, !storage.disk.isLooking else { return }
            (storage.disk.isLooking, storage.disk.isLookDue) = (true, false)
            let hasRoom = storage.disk.state == .ample
            if isDue { storage.disk.dueLooks += 1 }
            let isIdentityDue = isDue && storage.disk.dueLooks % Self.looksPerIdentity == 0
            executor.run { [logger] in
                if isIdentityDue { Self.restoreIdentity(of: log, logger) }
                if isDue {
                    if hasRoom { reserve.refill(keeping: limits.lowPercent) }
                    log.tryAgain()
                }
                let look = DiskLook(log, reserve)
                common.tellDiskWatchers { $0.take(look, of: $0.storages[number]) }
            }
        }
    }

    /// Blocks.
    private static func restoreIdentity(of log: LogDirectory, _ logger: Logger) {
        do {
            guard let path = try log.restoreIdentity() else { return }
            StorageLogLines.identityRestored(path, logger)
        } catch {
            StorageLogLines.identityNotRestored(in: log.path, error, logger)
        }
    }

    /// Lets large batches be written once: see ``LogDirectory/allowReferences()``.
    public func allowReferences() {
        for storage in storages { storage.log.allowReferences() }
    }

    /// Takes what a look at the disk of a directory has shown; nil if the look has failed.
    private func take(_ look: DiskLook?, of storage: StorageDirectory) {
        storage.disk.isLooking = false
        let wasUnknown = storage.disk.isUnknown
        storage.disk.failedLooks = look == nil ? storage.disk.failedLooks + 1 : 0
        if storage.disk.isUnknown != wasUnknown, shard.number == 0 {
            StorageLogLines.room(isKnown: wasUnknown, in: storage.log.path, logger)
        }
        guard let look else { return }
        storage.metrics.bytesFree.set(Int(clamping: look.room.disk.bytesFree))
        storage.metrics.bytes.set(Int(clamping: look.room.disk.bytesTotal))
        storage.disk.bytesFree = Int(clamping: look.room.disk.bytesFree)
        let percent = Int(clamping: look.room.disk.bytesTotal / 100)
        storage.disk.bytesKept = percent * Int(storage.log.cleanedPercentFreeMin.rounded(.up))
        storage.disk.isShort = look.room.isShort
        let before = storage.disk.state
        let state = before.next(
            percentFree: look.left.percentFree,
            isShort: look.room.isShort,
            storage.disk.limits
        )
        storage.disk.state = state
        storage.disk.wasFull = isSpared(storage)
        storage.metrics.state.set(state.rawValue)
        let limit = look.room.disk.bytesTotal / 100 * UInt64(storage.disk.limits.fullPercent)
        storage.disk.isNearLimit =
            state != .full && look.room.disk.bytesFree < limit + Self.nearLimitBytes
        // Half of what is left is kept for everything but clients' records. The shards share the
        // other half.
        let half = (look.room.disk.bytesFree + look.held) / 2 / UInt64(shard.map.count)
        if before != state {
            storage.disk.allowance = half
            if shard.number == 0 {
                shard.common.refusingDirectories.withLock { _ = $0.remove(storage.number) }
                tell(of: storage, after: before, room: look.left)
            }
        }
        if storage.submitted.isEmpty || !storage.log.isShortOfRoom {
            storage.disk.logAllowance = UInt64(shareOfLog(in: storage))
        }
        guard state == .full else { return }
        storage.disk.allowance = min(storage.disk.allowance, half)
        // They are refused now, whatever the log still waits for.
        moveLine(of: storage)
        tellMembers(of: storage, leaders: !areAllDisksFull)
        moveLeadersToRoom(from: storage)
    }

    private func tell(of storage: StorageDirectory, after before: DiskState, room: DiskRoom) {
        StorageLogLines.disk(
            storage.disk.state,
            after: before,
            room: room,
            of: storages.count > 1 ? storage.log.path : nil,
            limits: storage.disk.limits,
            logger
        )
        sender?.tellPeers(isDiskFull: areAllDisksFull)
    }

    /// Whether no data directory has room for records, as of the last look.
    public var areAllDisksFull: Bool { storages.allSatisfy { $0.disk.state == .full } }

    /// The data directories that new replicas should avoid, as of the last look.
    ///
    /// These are the full ones, and those that were full, for as long as another has more than
    /// twice their room. A move that is taken back leaves the room that was too little for it, and
    /// its next try would fill the same disk again.
    public var sparedDirectories: [DirectoryID] {
        storages.filter { isSpared($0) }.map(\.log.directoryID)
    }

    /// Of the disks that are not full, the one with the most room is never spared.
    private func isSpared(_ storage: StorageDirectory) -> Bool {
        if storage.disk.state == .full { return true }
        guard storage.disk.wasFull else { return false }
        let room = storage.disk.bytesFree
        return storages.contains { $0.disk.state != .full && $0.disk.bytesFree / 2 > room }
    }

    /// How much room the own disk has, as of the last look; of several, the one with the least.
    public var diskState: DiskState { storages.map(\.disk.state).max() ?? .ample }

    /// The paths of the directories whose disks have no more room than ``diskState`` says; empty if
    /// that is all of them.
    public var crowdedDirectories: [String] {
        let state = diskState
        let crowded = storages.filter { $0.disk.state == state }
        return crowded.count == storages.count ? [] : crowded.map(\.log.path)
    }

    /// The paths of the directories whose file systems no longer say how much room they have.
    public var directoriesOfUnknownRoom: [String] {
        storages.filter { $0.disk.isUnknown }.map(\.log.path)
    }

    /// Whether the disk of a group's member has room for clients' records, as far as is known here.
    func hasRoom(on node: NodeID, for replica: Replica) -> Bool {
        if node.owner == replica.nodeID.owner { return replica.storage.disk.state != .full }
        return !fullPeers.contains(node.owner) && !replica.fullMembers.contains(node, at: ticks)
    }

    /// Learns whether another daemon's disk is full.
    public func peerDisk(_ owner: Int32, isFull: Bool) {
        eventLoop.preconditionInEventLoop()
        if isFull { fullPeers.insert(owner) } else { fullPeers.remove(owner) }
    }

    /// Hands leaderships to replicas with room, where enough others have some to go on.
    ///
    /// Groups with the brokers' own records move only when these are refused here, too.
    private func moveLeadersToRoom(from storage: StorageDirectory) {
        for replica in table.replicas
        where replica.storage === storage && replica.leadership.isConfirmed
            && (replica.stateMachine.holdsClientRecords || replica.id == .metadata
                || !replica.takesOwnRecords)
        {
            let roomy = replica.voters.filter { hasRoom(on: $0, for: replica) }
            guard replica.hasRoomOnMajority,
                let successor = successor(of: replica, among: roomy)
            else { continue }
            replica.transferLeadership(to: successor)
            markDirty(replica)
        }
    }

    /// Whether an append from a leader brings more records than still fit.
    ///
    /// What was on its way when the leaders heard of the full disk is taken, or the groups could
    /// commit nothing else behind it. More comes only where the others are a majority with room:
    /// there this replica lags behind until it has some again. The brokers' own records are taken
    /// as long as the write-ahead log has room: one that waits there would hold up votes and trims.
    func isTooMuch(_ message: Message, for replica: Replica) -> Bool {
        let storage = replica.storage
        let isShort = storage.isShort
        guard storage.disk.state == .full || isShort, message.type == .append,
            let first = message.entries.first?.index,
            replica.stateMachine.holdsClientRecords || (isShort && replica.log.keepsRecords)
        else { return false }
        let bytes = message.entries.reduce(UInt64(0)) { sum, entry in
            let isRecord = entry.type == .normal && entry.payload.count > LogCommand.plainBytes
            return sum + (isRecord ? UInt64(entry.payload.count) : 0)
        }
        if bytes == 0 { return false }
        if !isShort, bytes <= storage.disk.allowance {
            storage.disk.allowance -= bytes
            return false
        }
        // It comes again and is still not committed: the others are no majority.
        let isNeeded = first == replica.refusedIndex && first > message.commit
        let cost = bytes + Self.frameCostBytes
        if isNeeded || !replica.stateMachine.holdsClientRecords, cost <= storage.disk.logAllowance {
            storage.disk.logAllowance -= cost
            return false
        }
        if message.index <= replica.log.lastIndex { replica.refusedIndex = first }
        let isFirst = shard.common.refusingDirectories.withLock {
            $0.insert(storage.number).inserted
        }
        if isFirst { LogLines.followsNoMore(logger) }
        return true
    }
}

extension Replica {
    /// Whether clients' records may enter the log: there is room here and on a majority.
    public var takesClientRecords: Bool {
        guard storage.takesClientRecords else { return false }
        return (manager.fullPeers.isEmpty && fullMembers.isEmpty(at: manager.ticks))
            || hasRoomOnMajority
    }

    /// Whether disks lack room, and a proposal has been waiting since `time` or longer.
    ///
    /// Then it is of no use to append more: it would wait behind that.
    public func waitsForRoom(since time: NIODeadline) -> Bool {
        guard let oldest = pending.first, oldest.proposed <= time else { return false }
        return !takesClientRecords
    }

    /// Whether a member's disk has room for clients' records, as far as is known here.
    public func hasRoom(on node: NodeID) -> Bool {
        if leadership.isLeader || node == nodeID { return manager.hasRoom(on: node, for: self) }
        // Between followers no frames need to pass, so what the last one has said may be old.
        return !fullMembers.contains(node, at: manager.ticks)
    }

    /// Whether the daemons' own records may enter the log, such as offsets of groups.
    ///
    /// Not while the log itself is short of room here: what is left is for terms, votes, members
    /// and deletions, without which nothing would ever get better.
    public var takesOwnRecords: Bool { !storage.isShort }

    /// How many bytes were free on its disk at the last look, which may be a second old.
    public var diskBytesFree: Int { storage.disk.bytesFree }

    /// How many bytes a cleaning has to leave free on its disk.
    public var diskBytesKept: Int { storage.disk.bytesKept }

    /// Whether the disk is full and the write-ahead log takes only some dozens of small entries.
    ///
    /// What is proposed now had better make room: nothing gets past an entry that finds none.
    public var isLogNearlyFull: Bool { storage.isShort && storage.log.roomForRecords < 256 << 10 }

    /// Whether the disk is full and the log is at most about 60 small entries from nearly full.
    public var isLogSoonFull: Bool { storage.isShort && storage.log.roomForRecords < 512 << 10 }

    /// Whether the controllers have no majority without followers whose logs are nearly full.
    public var majorityLacksLogRoom: Bool {
        !holdsOnMajority { !fullMembers.contains($0, at: manager.ticks) }
    }

    /// Whether a majority of the voters has room, without those that are away.
    var hasRoomOnMajority: Bool { holdsOnMajority { manager.hasRoom(on: $0, for: self) } }

    /// Whether something holds for all voters, or for a majority that is not away; for both halves
    /// while members change.
    private func holdsOnMajority(_ holds: (NodeID) -> Bool) -> Bool {
        [configuration.voters, configuration.votersOutgoing].allSatisfy { half in
            half.allSatisfy(holds) || half.count { holds($0) && !isAway($0) } > half.count / 2
        }
    }

    /// Whether a member has not answered this leader for an election timeout or longer.
    ///
    /// A new leader has heard nobody yet, and misses nobody before that time is over.
    private func isAway(_ node: NodeID) -> Bool {
        progress(of: node)?.isActive == false
            && manager.ticks > electedAt + UInt64(manager.options.electionTicks)
    }
}
