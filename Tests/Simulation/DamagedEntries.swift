import Disk
import Model
import Raft
import RaftHost
import RaftLog

/// Damage to single entries: it may strike every replica, but no entry on all of them.
///
/// The promise: a committed entry that is whole on one replica is served again within a bound, by
/// whoever leads, and no replica is retired for it.
struct DamagedEntries {
    /// An entry on one replica.
    struct Key: Hashable {
        var group: RaftGroupID
        var index: LogIndex
        var node: NodeID
    }

    /// What was damaged and was not read whole since.
    private(set) var unserved: [Key] = []
    /// What was ever damaged.
    private(set) var struck: Set<Key> = []
    /// Whether one of them is being read.
    var isReading = false

    /// Notes damage; false if it would leave nobody with the entry.
    mutating func strike(_ key: Key, of voters: [NodeID]) -> Bool {
        let others = unserved.filter { $0.group == key.group && $0.index == key.index }
        let whole = voters.filter { node in node != key.node && !others.contains { $0.node == node }
        }
        // The first damage may have changed the batch's length: the next would hit another one.
        guard !whole.isEmpty, !unserved.contains(key) else { return false }
        unserved.append(key)
        struck.insert(key)
        return true
    }

    /// A reader got the entry from there, or the replica no longer has to have it.
    mutating func settle(_ key: Key) { unserved.removeAll { $0 == key } }
}

extension Simulation {
    /// Damages an entry on each of several replicas of a group, while they run.
    func damageEntries() -> Bool {
        guard let plan = random.pick(soundPlans), !hosts.contains(where: \.isDamaged) else {
            return false
        }
        let replicas = plan.voters.compactMap { hosts[Int($0.owner) - 1].replica(plan.group) }
        guard replicas.count == plan.voters.count, !replicas.contains(where: \.isSuspect),
            let first = replicas.map(\.log.firstIndex).max(),
            let last = replicas.map(\.applied).min(), first <= last
        else { return false }
        var count = 0
        for replica in replicas where random.chance(0.7) {
            let index = first + UInt64(random.below(Int(last - first) + 1))
            let key = DamagedEntries.Key(group: plan.group, index: index, node: replica.nodeID)
            guard damage(key, plan.voters) else { continue }
            count += 1
        }
        return count > 0
    }

    /// Ends the processes of followers, which then cannot apply an entry that their leader has
    /// compacted: it is damaged, and the states behind it are lost.
    func damageCompactedEntries() -> Bool {
        guard sabotage == nil, seed % 5 == 2, jobs.isEmpty, let plan = random.pick(soundPlans),
            let leader = leader(of: plan.group), !hosts.contains(where: \.isDamaged)
        else { return false }
        var count = 0
        for node in plan.voters where node != leader.nodeID {
            let (place, host) = (Int(node.owner) - 1, hosts[Int(node.owner) - 1])
            // No state may be on its way to become the beginning of the log.
            guard let replica = host.replica(plan.group), !replica.isSuspect,
                host.writer.count == 0, host.reader.count == 0
            else { continue }
            replica.log.adoptBeginning()
            let index = min(leader.log.firstIndex - 1, replica.applied)
            let first = replica.log.firstIndex
            guard first <= index else { continue }
            let chosen = first + UInt64(random.below(Int(index - first) + 1))
            let key = DamagedEntries.Key(group: plan.group, index: chosen, node: node)
            guard damage(key, plan.voters) else { continue }
            let folder = "/\(replica.log.identity.topicID)-\(replica.log.identity.partition)/"
            fall(place, .nothing, "loses states")
            for path in host.files.paths where path.contains(folder) {
                let name = path.split(separator: "/").last?.split(separator: ".") ?? []
                guard name.count == 2, name[1] == "state" || name[1] == "recent",
                    UInt64(name[0]) ?? 0 >= chosen.rawValue
                else { continue }
                try? host.files.remove(path)
            }
            count += 1
        }
        return count > 0
    }

    /// The groups of three or more voters whose members stay as they are.
    private var soundPlans: [GroupPlan] {
        plans.filter { plan in
            plan.voters.count >= 3 && plan.change == nil && plan.lost.isEmpty
                && plan.unstarted.isEmpty && plan.removed.isEmpty && plan.vacancies == 0
        }
    }

    private func damage(_ key: DamagedEntries.Key, _ voters: [NodeID]) -> Bool {
        let host = hosts[Int(key.node.owner) - 1]
        let files = host.files
        guard let fact = checker.fact(key.group, key.index), fact.number >= 0,
            let (path, range) = Self.find(fact.number, files),
            damagedEntries.strike(key, of: voters)
        else { return false }
        let place = range.lowerBound + random.below(range.count)
        trace.tell(now, host.name, "spoils", "g\(key.group) entry \(key.index)")
        trace.mix(now, 18, key.group.rawValue, key.index.rawValue)
        // Now and then the entry's row goes with its batch.
        if place % 4 == 0 { Self.spoilRow(of: key.index, beside: path, files) }
        return files.flipBit(of: path, at: place * 8 + random.below(8))
    }

    /// Spoils an entry's row in the segment that has its batch.
    private static func spoilRow(
        of index: LogIndex,
        beside path: String,
        _ files: MemoryFiles
    ) {
        // What cleaning has left counts its batches, and is mended as a whole.
        guard !path.contains(".base/"), let name = path.split(separator: "/").last,
            let first = UInt64(name.dropLast(4)), first <= index.rawValue
        else { return }
        let row = 128 + 64 * Int(index.rawValue - first)
        files.flipBit(of: String(path.dropLast(4)) + ".entries", at: (row + 20) * 8)
    }

    /// Where a batch lies in the segments of a disk; it can be told by its timestamp.
    private static func find(
        _ number: Int64,
        _ files: MemoryFiles
    ) -> (path: String, range: Range<Int>)? {
        for path in files.paths where path.hasSuffix(".log") {
            guard let bytes = files.contents(of: path) else { continue }
            func word(_ place: Int, _ count: Int) -> Int64 {
                bytes[place..<place + count].reduce(0) { $0 << 8 | Int64($1) }
            }
            var place = 0
            while place + 61 <= bytes.count {
                let size = Int(word(place + 8, 4)) + 12
                guard size >= 61, place + size <= bytes.count else { break }
                if word(place + 35, 8) == number { return (path, place..<place + size) }
                place += size
            }
        }
        return nil
    }

    /// Reads an entry where it was damaged, as consumers and replicas that lag do.
    func readDamaged() {
        guard !damagedEntries.isReading, let key = random.pick(damagedEntries.unserved) else {
            return
        }
        let place = Int(key.node.owner) - 1
        let (host, life) = (hosts[place], hosts[place].life)
        guard host.isRunning, !host.isPaused else { return }
        guard let replica = host.replica(key.group), replica.nodeID == key.node,
            key.index >= replica.log.firstIndex
        else { return damagedEntries.settle(key) }
        // Where a snapshot stands for it on all others, nobody has it whole any more.
        let isGone = hosts.allSatisfy { other in
            guard other !== host, let replica = other.replica(key.group) else { return true }
            return replica.log.firstIndex > key.index
        }
        if isGone, hosts.allSatisfy(\.isRunning) { return damagedEntries.settle(key) }
        damagedEntries.isReading = true
        let done = Reading()
        host.directory?.readEntries(
            key.group,
            from: key.index,
            to: key.index + 1,
            maxBytes: 1
        ) { done.result = $0 }
        isTouched[place] = true
        timeline.add(.look(host: place, life: life, key, done), at: now + 50_000)
    }

    /// Sees what has come of a read.
    func lookAtReading(_ place: Int, _ life: UInt64, _ key: DamagedEntries.Key, _ done: Reading) {
        let host = hosts[place]
        guard host.life == life, host.isRunning, let replica = host.replica(key.group) else {
            damagedEntries.isReading = false
            return
        }
        switch done.result {
        case nil:
            // The disk is slow.
            return timeline.add(.look(host: place, life: life, key, done), at: now + 50_000)
        case .success(let entries)?:
            let fact = checker.fact(key.group, key.index)
            checker.require(
                entries.first?.term == fact?.term && entries.first?.index == key.index,
                "DamagedIsServed: another entry \(key.index) of group \(key.group)"
            )
            damagedEntries.settle(key)
        case .failure(let error)?:
            replica.readFailed(error)
            isTouched[place] = true
        }
        damagedEntries.isReading = false
    }
}

/// What a read of a disk has given; everything runs in one thread.
final class Reading: @unchecked Sendable {
    // `@unchecked Sendable`: the simulation has one thread.
    var result: Result<[Entry], RaftLogError>?
}
