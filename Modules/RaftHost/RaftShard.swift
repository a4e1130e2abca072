public import Model
import NIOCore
import Synchronization

/// One of a process's shards: an event loop, and a manager with the Raft groups that belong there.
///
/// Shards that were made together share what a process has once: the limits on work for replicas
/// that lag or are damaged, and the looks at the disk.
public struct RaftShard: Sendable {
    /// Which groups belong to which shard.
    public let map: ShardMap
    /// Which one this is, counted from 0.
    ///
    /// The first one's event loop has the transport, too.
    public let number: Int
    let common: CommonLimits

    /// The only shard of a process.
    public init() {
        (map, number, common) = (.single, 0, CommonLimits())
    }

    private init(_ map: ShardMap, _ number: Int, _ common: CommonLimits) {
        (self.map, self.number, self.common) = (map, number, common)
    }

    /// The shards of a process, in the order of their numbers.
    public static func all(_ map: ShardMap) -> [RaftShard] {
        let common = CommonLimits()
        return (0..<map.count).map { RaftShard(map, $0, common) }
    }

    /// Whether a group belongs here.
    func owns(_ group: RaftGroupID) -> Bool { map.shard(of: group) == number }

    /// The number of the first round of heartbeats, from a random one.
    ///
    /// The answer to a round says no more than its number. So that tells the shard, too.
    func firstRound(_ random: UInt64) -> UInt64 {
        let count = UInt64(map.count)
        // In the lower half of all numbers none is reached that begins at 0 again.
        return (random >> 1) / count * count + UInt64(number)
    }

    /// How far the numbers of two rounds of a shard lie apart.
    var roundStep: UInt64 { UInt64(map.count) }
}

extension ShardMap {
    /// The shard that has sent the round of heartbeats with this number.
    func shard(ofRound number: UInt64) -> Int { Int(number % UInt64(count)) }
}

/// What the managers of a process have in common, so that its limits do not grow with their number.
///
/// - Thread: any. Two managers that decide in the same moment may pass a count's limit by one.
final class CommonLimits: Sendable {
    /// How many states are read or sent for replicas that lag far behind.
    let snapshots = Atomic(0)
    /// How many reads are under way for replicas that have lost entries.
    let repairs = Atomic(0)
    /// What the first shard thinks of this daemon's link.
    let linkVerdict = Mutex(LinkWatch.Verdict.sound)
    /// The directories of which the journal has said that their followers take no more records.
    let refusingDirectories = Mutex<Set<Int>>([])
    /// What managers have not needed of their shares for replicas that lag; bytes.
    private let spareCatchUp = Mutex(0)
    /// Which part of the budget for these replicas may be used.
    private let pace = Mutex(CommitPace())
    /// The shards whose scrubbers had work at their last ticks.
    private let scrubbing = Mutex<Set<Int>>([])
    /// The shards that have read all of their logs since the last time that all had.
    private let scrubbed = Mutex<Set<Int>>([])
    /// The directories to which other shards than the first one have submitted something since its
    /// last tick.
    private let hasSubmitted = Atomic(DirectorySet().bits)
    private let diskWatchers = Mutex<[NIOLoopBound<ManagerReference>]>([])

    /// The directories whose logs are to settle after a shard's tick: always the first one's.
    ///
    /// - Parameter hasSubmitted: those to which the shard has submitted something since its last.
    func mustSettle(_ hasSubmitted: DirectorySet, _ shard: RaftShard) -> DirectorySet {
        if shard.number > 0 {
            if !hasSubmitted.isEmpty {
                self.hasSubmitted.bitwiseOr(hasSubmitted.bits, ordering: .relaxed)
            }
            return DirectorySet()
        }
        guard shard.map != .single else { return hasSubmitted }
        let others = self.hasSubmitted.exchange(0, ordering: .relaxed)
        return DirectorySet(bits: hasSubmitted.bits | others)
    }

    /// Notes what a shard has done since its last tick, and gives the pace of the whole process.
    ///
    /// Only the ticks of the first shard move its time on.
    func tickPace(of shard: RaftShard, _ times: CommitTimes, isFilling: Bool) -> CommitPace {
        pace.withLock { pace in
            pace.note(times, isFilling: isFilling)
            if shard.number == 0 { pace.tick() }
            return pace
        }
    }

    /// Leaves bytes to others; never more than `most` wait for them.
    func leave(_ bytes: Int, most: Int) {
        spareCatchUp.withLock { $0 = min($0 + bytes, most) }
    }

    /// Takes what others have left.
    func takeSpare() -> Int {
        spareCatchUp.withLock { spare in
            defer { spare = 0 }
            return spare
        }
    }

    /// Notes whether a shard's scrubber has work, and tells how many others have.
    func noteScrubbing(_ hasWork: Bool, by shard: RaftShard) -> Int {
        scrubbing.withLock { shards in
            if hasWork { shards.insert(shard.number) } else { shards.remove(shard.number) }
            return shards.count - (hasWork ? 1 : 0)
        }
    }

    /// Notes how a shard's look at all of its logs has ended; true if all shards could read theirs.
    ///
    /// - Parameter isWhole: whether it could read everything; if not, its last look counts no more.
    func noteScrubbed(by shard: RaftShard, isWhole: Bool) -> Bool {
        scrubbed.withLock { shards in
            guard isWhole else {
                shards.remove(shard.number)
                return false
            }
            shards.insert(shard.number)
            guard shards.count == shard.map.count else { return false }
            shards = []
            return true
        }
    }

    /// Has a manager hear of each look at the disk.
    func addDiskWatcher(_ manager: RaftManager) {
        let reference = NIOLoopBound(ManagerReference(manager), eventLoop: manager.eventLoop)
        diskWatchers.withLock { $0.append(reference) }
    }

    /// Does something with each manager that hears of the disk, on its event loop.
    func tellDiskWatchers(_ body: @escaping @Sendable (RaftManager) -> Void) {
        for watcher in diskWatchers.withLock({ $0 }) {
            watcher.eventLoop.execute {
                if let manager = watcher.value.manager { body(manager) }
            }
        }
    }
}

/// A manager, for as long as it is there.
final class ManagerReference {
    private(set) weak var manager: RaftManager?

    init(_ manager: RaftManager) { self.manager = manager }
}
