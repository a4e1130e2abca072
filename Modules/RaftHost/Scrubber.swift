import DequeModule
public import Model
import NIOCore
import RaftLog
import Telemetry

/// How far the scrubbing of a replica is that somebody has asked for.
public struct ScrubProgress: Equatable, Sendable {
    /// Whether it is being read, or waits for its turn.
    public var isUnderWay = true
    /// How many bytes were read.
    public var bytesRead: UInt64 = 0
    /// About how many there are to read.
    public var bytesTotal: UInt64 = 0
    /// How many places were not as they had been written.
    public var findingCount = 0
    /// What was wrong at the first of them.
    public var findings: [String] = []

    /// So many findings are kept word for word; the journal has all.
    static let findingsMax = 10
}

/// Reads all that lies on disk once in a period, so that damage is found while others still have
/// what is damaged.
///
/// It takes its time and steps back for everybody else: it reads little at once and waits for as
/// long as the last read kept it waiting; while others read from the disk, it reads once in a tick.
/// - Thread: the manager's event loop.
final class Scrubber {
    /// One replica's log while it is read.
    private struct Part {
        let group: RaftGroupID
        let node: NodeID
        var place: ScrubPlace
        var last: LogIndex
        /// Where it began, if the entries before are still to be read.
        var start: LogIndex?
        /// Whether somebody has asked for it.
        let isWanted: Bool
    }

    /// One look at everything.
    private struct Pass {
        var groups: Deque<RaftGroupID>
        let firstTick: UInt64
        let bytesTotal: UInt64
        var bytesRead: UInt64 = 0
        var part: Part?
        /// Whether everything could be read so far.
        var isWhole = true
    }

    private unowned let manager: RaftManager
    /// How long a pass takes; 0 if there are none but on request.
    private let periodTicks: UInt64
    private var pass: Pass?
    private var nextPassTick: UInt64 = 0
    /// Replicas that somebody has asked for.
    private var wanted: Deque<RaftGroupID> = []
    private var wantedPart: Part?
    /// Of the replicas that somebody has asked for.
    private(set) var progress: [RaftGroupID: ScrubProgress] = [:]
    private var isReading = false
    /// Whether somebody had asked for what was read last.
    private var wasWanted = false
    /// For how many ticks the last read kept it waiting, and now it does the same.
    private var pauseTicks = 0
    private var coldReads: UInt64 = 0
    /// How much may still be read in this tick.
    private(set) var bytesLeft = 0

    /// How much is read at once.
    static let sliceBytes = 1 << 20
    /// How much is read in a tick at most, by all shards together: 80 MiB in a second.
    static let bytesPerTick = 8 << 20

    init(_ manager: RaftManager, every period: TimeAmount) {
        self.manager = manager
        let tick = max(1, manager.options.tick.nanoseconds)
        periodTicks = period.nanoseconds <= 0 ? 0 : UInt64(max(1, period.nanoseconds / tick))
    }

    /// Reads a replica's log soon, from its beginning; once, however often it is asked for.
    func request(_ replica: Replica) {
        let group = replica.id
        guard progress[group]?.isUnderWay != true else { return }
        // Of groups that are gone nobody can ask any more.
        if progress.count > manager.groups.count { forgetProgress() }
        wanted.append(group)
        progress[group] = ScrubProgress(bytesTotal: replica.directory.segmentBytes(of: group))
    }

    private func forgetProgress() {
        let running = Set(manager.groups)
        progress = progress.filter { running.contains($0.key) }
    }

    // MARK: Pace

    /// Whether anything is to be read now.
    private var hasWork: Bool {
        wantedPart != nil || !wanted.isEmpty || pass.map { isDue($0) } == true
    }

    func tick() {
        // Shards without work get no share: a recovery or a move may wait for a single log.
        let otherReaders = manager.shard.common.noteScrubbing(hasWork, by: manager.shard)
        guard !isReading else {
            pauseTicks += 1
            return
        }
        guard pauseTicks == 0 else {
            pauseTicks -= 1
            return
        }
        let reads = manager.directory.coldReadCount
        let share = Self.bytesPerTick / (1 + otherReaders)
        bytesLeft = reads == coldReads ? share : 1
        coldReads = reads
        beginPass()
        readOn()
    }

    private func beginPass() {
        guard periodTicks > 0, pass == nil, manager.ticks >= nextPassTick else { return }
        // Wherever the last process has ended, this one begins somewhere else.
        var groups = Deque(manager.groups)
        if !groups.isEmpty {
            let count = Int(manager.nextRandom() % UInt64(groups.count))
            groups.append(contentsOf: groups.prefix(count))
            groups.removeFirst(count)
        }
        let bytes = groups.reduce(0) { sum, group in
            sum + (manager.replica(group)?.directory.segmentBytes(of: group) ?? 0)
        }
        pass = Pass(groups: groups, firstTick: manager.ticks, bytesTotal: bytes)
        nextPassTick = manager.ticks + periodTicks
    }

    /// Whether the pass lags behind its time.
    private func isDue(_ pass: Pass) -> Bool {
        let elapsed = Double(manager.ticks - pass.firstTick) / Double(periodTicks)
        // The logs may have grown to many times what they were when the pass began.
        return elapsed >= 1 || Double(pass.bytesRead) <= elapsed * Double(pass.bytesTotal)
    }

    // MARK: Reading

    /// Reads the next slice, if there is one and its time has come.
    private func readOn() {
        guard !isReading, pauseTicks == 0, bytesLeft > 0 else { return }
        while wantedPart == nil, let group = wanted.popFirst() {
            wantedPart = part(of: group, from: nil)
        }
        let duePart = nextDuePart()
        // They take turns, or a pass would never end while somebody asks again and again.
        if let part = wantedPart, duePart == nil || !wasWanted {
            read(part)
        } else if let duePart {
            read(duePart)
        }
    }

    /// The part of the pass whose time has come; ends the pass if there is none left.
    private func nextDuePart() -> Part? {
        guard var pass else { return nil }
        while pass.part == nil, let group = pass.groups.popFirst() {
            pass.part = part(of: group, from: manager.nextRandom())
            if manager.replica(group)?.isSuspect == true { pass.isWhole = false }
        }
        if pass.part == nil,
            manager.shard.common.noteScrubbed(by: manager.shard, isWhole: pass.isWhole)
        {
            manager.metrics.scrubLastPass.setToCurrentTime()
        }
        self.pass = pass.part == nil ? nil : pass
        return isDue(pass) ? pass.part : nil
    }

    /// What there is to read of a replica; nil if there is nothing, or nothing to be trusted.
    ///
    /// - Parameter chance: decides where to begin; nil for the beginning.
    private func part(of group: RaftGroupID, from chance: UInt64?) -> Part? {
        guard let replica = manager.replica(group), !replica.isSuspect,
            // All records of an idle log may have been cleaned: then no entry follows them.
            replica.commit >= replica.log.firstIndex || replica.log.hasCleanedRecords
        else {
            if chance == nil { progress[group]?.isUnderWay = false }
            return nil
        }
        let first = replica.log.firstIndex
        var part = Part(
            group: group,
            node: replica.nodeID,
            place: ScrubPlace(before: 0),
            last: replica.commit,
            isWanted: chance == nil
        )
        if let chance, part.last >= first {
            let start = first + chance % (part.last - first + 1)
            part.place = ScrubPlace(before: start)
            part.start = start
        }
        return part
    }

    private func read(_ part: Part) {
        guard let replica = manager.replica(part.group), replica.nodeID == part.node,
            !replica.isSuspect
        else {
            if !part.isWanted { pass?.isWhole = false }
            return keep(nil, for: part)
        }
        isReading = true
        wasWanted = part.isWanted
        let bound = NIOLoopBound((manager, replica), eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        replica.directory.scrub(
            part.group,
            from: part.place,
            through: part.last,
            bytesMax: Self.sliceBytes
        ) { result in
            loop.execute {
                let (manager, replica) = bound.value
                manager.scrubber?.take(result, of: replica, part)
            }
        }
    }

    private func take(
        _ result: Result<ScrubbedSlice, RaftLogError>,
        of replica: Replica,
        _ part: Part
    ) {
        isReading = false
        guard !replica.isStopped else { return keep(nil, for: part) }
        let slice: ScrubbedSlice
        switch result {
        case .success(let read): slice = read
        case .failure(let error):
            // Nothing can be said of it now: the next pass comes to it again.
            LogLines.coldReadFailed(replica, error, manager.logger)
            if !part.isWanted { pass?.isWhole = false }
            keep(nil, for: part)
            if part.isWanted { progress[part.group] = nil }
            return
        }
        // Even what is next to nothing costs a job.
        bytesLeft -= max(slice.bytes, Self.sliceBytes / 16)
        if part.isWanted {
            progress[part.group]?.bytesRead += UInt64(slice.bytes)
        } else {
            pass?.bytesRead += UInt64(slice.bytes)
        }
        if let finding = slice.finding {
            // To mend it is more work for the disk.
            bytesLeft -= Self.sliceBytes / 4
            note(finding, of: replica, part)
            // No more is looked for than can be mended: the rest would be found in vain.
            if replica.repairs.entries.count >= Repairs.requestsMax { bytesLeft = 0 }
        }
        if replica.log.keepsRecords, let path = slice.damagedFirstState {
            manager.metrics.scrubFoundDamage.add()
            replica.noteFirstStateDamage("\(path) is not whole")
        }
        if part.isWanted, let path = slice.damagedFirstState {
            progress[part.group]?.findingCount += 1
            progress[part.group]?.findings.append(
                "\(path), the state with which the log begins, is not whole. It holds no records. "
                    + "If no other copy has it, it goes when the log is next trimmed or compacted"
            )
        }
        keep(next(of: part, slice), for: part)
        readOn()
    }

    /// What is left of a part after a slice; nil at its end.
    private func next(of part: Part, _ slice: ScrubbedSlice) -> Part? {
        var part = part
        if let place = slice.next {
            part.place = place
            return part
        }
        guard let start = part.start else { return nil }
        // The entry with which it began is read again: the running hash has to lead to it.
        part.place = ScrubPlace(before: 0)
        part.last = start
        part.start = nil
        return part
    }

    /// Notes where a part goes on; nil if it has ended.
    private func keep(_ next: Part?, for part: Part) {
        if part.isWanted {
            wantedPart = next
            if next == nil { progress[part.group]?.isUnderWay = false }
        } else {
            pass?.part = next
        }
    }

    /// Hands what is wrong to whoever can mend it, and keeps it for those who ask.
    private func note(_ finding: ScrubbedSlice.Finding, of replica: Replica, _ part: Part) {
        let text: String
        switch finding {
        // The log has left it behind, and only its file is still there.
        case .damage(.entryDamaged(let entry)) where entry.last < replica.log.firstIndex: return
        case .damage(let error):
            manager.metrics.scrubFoundDamage.add()
            text = Self.words(for: error, in: replica)
            replica.readFailed(error)
        case .mended(let entry):
            manager.metrics.scrubMended.add()
            // An only copy may have taken wrong reads for damage.
            if replica.repairs.told[entry.index]?.last == entry.last {
                replica.repairs.told[entry.index] = nil
            }
            text = "entry \(entry.index) in \(entry.path) is whole again: \(entry.reason)"
            LogLines.entryMended(replica, entry, manager.logger)
        }
        guard part.isWanted, var known = progress[part.group] else { return }
        known.findingCount += 1
        if known.findings.count < ScrubProgress.findingsMax { known.findings.append(text) }
        progress[part.group] = known
    }

    private static func words(for error: RaftLogError, in replica: Replica) -> String {
        guard case .entryDamaged(let entry) = error, entry.baseOffset < entry.nextOffset,
            entry.nextOffset <= replica.stateMachine.firstOffset
        else { return "\(error)" }
        return "\(error); no harm: its records were deleted before"
    }
}

extension RaftManager {
    /// Begins to read everything on disk once in a period, and whatever is asked for.
    ///
    /// - Parameter period: how long one look at everything takes; 0 for none but on request.
    public func startScrubbing(every period: TimeAmount) {
        eventLoop.preconditionInEventLoop()
        guard scrubber == nil else { return }
        scrubber = Scrubber(self, every: period)
        onTick { [unowned self] _ in scrubber?.tick() }
        for group in groups { scrubIfFilesAreMissing(group) }
    }

    /// Has a log read soon that lacks files, so that others give back what these held.
    func scrubIfFilesAreMissing(_ group: RaftGroupID) {
        if replica(group)?.log.lacksFiles == true { scrub(group) }
    }

    /// Has the log of a replica read soon, if it runs here and scrubbing was started.
    public func scrub(_ group: RaftGroupID) {
        eventLoop.preconditionInEventLoop()
        if let replica = table[group] { scrubber?.request(replica) }
    }

    /// How far the scrubbing of a replica is, or how it ended; nil if nobody has asked for it.
    public func scrubProgress(of group: RaftGroupID) -> ScrubProgress? {
        eventLoop.preconditionInEventLoop()
        return table[group] == nil ? nil : scrubber?.progress[group]
    }
}
