import Model
import NIOCore
import RaftLog

/// Decides for the share groups of one partition, during one term in which its replica leads.
///
/// - Thread: the shard's event loop.
/// - Invariant: `table` is what the log says, with the notes that are not committed yet. No member
///   hears of a decision before it is committed, or before a majority has confirmed this leader.
final class ShareLeader {
    /// Nil once the term is over.
    private(set) weak var partition: Partition?
    var log: any ShareLog
    var table: ShareTable
    let service: ShareService
    /// The groups for which the log is being read: a second reader would find the same records.
    ///
    /// Those that are finding out where to begin are among them.
    var reading: Set<String> = []
    /// The groups whose last fetch got a part of their retries, so that new records are next.
    ///
    /// Otherwise thousands of bad records, each with a fetch of its own, would block the partition.
    var preferringNew: Set<String> = []
    /// Where the log ended at the first fetch of groups whose coordinators have not answered.
    var firstEnds: [String: Int64] = [:]
    /// The groups whose dead letters are being written, or wait in ``LetterTurns``.
    var writingLetters: Set<String> = []
    /// The uptime since which every read for a group's dead letters has met damage.
    var damagedSince: [String: Int64] = [:]
    /// The uptime before which `tick` has nothing to do for a group, unless its runs change.
    ///
    /// Each of 200 groups may leave 20,000 runs behind, in every partition.
    var restsUntil: [String: Int64] = [:] {
        didSet { allRestUntil = .min }
    }
    /// The same for all groups together: even to look at each one takes too long at every tick.
    private(set) var allRestUntil = Int64.min
    var search = ShareRoomSearch()
    /// The fetches that wait for records, by group, the oldest first.
    private var waiting: [String: [ShareFetchID]] = [:]

    init(_ partition: Partition, log: any ShareLog, service: ShareService) {
        (self.partition, self.log, self.service) = (partition, log, service)
        table = partition.shares
        let now = service.now
        for group in partition.shares.groups.keys { table.groups[group]?.inherit(at: now) }
        service.leaders[partition.identity.group] = self
    }

    /// Ends the term; fetches that wait find out that they have to ask elsewhere.
    func depose() {
        if let partition { service.leaders[partition.identity.group] = nil }
        partition = nil
        for fetch in waiting.values.joined() { service.wake(fetch) }
        waiting = [:]
    }

    /// The rules of a group for this partition, as the settings are now.
    func rules(of group: String) -> ShareRules {
        var rules = service.rules(of: group, in: partition?.topic)
        if service.shard?.partitionMemory.hasTooManyShareRuns == true {
            rules.narrow(groups: table.groups.count)
        }
        return rules
    }

    /// The first offset that members may not see.
    func logEnd(_ rules: ShareRules) -> Int64 {
        (rules.readsCommitted ? partition?.lastStableOffset : partition?.highWatermark)?.rawValue
            ?? 0
    }

    /// Ends locks, and offers records whose pause is over; called ten times a second.
    ///
    /// - Parameters:
    ///   - credit: once the groups have cost so much, the others wait for a later tick.
    ///   - offers: whether to offer records even if no group had anything due.
    /// - Returns: what they have cost: 10 for each that does not rest, 1 for each run in its note,
    ///   and 1 for each two groups in the table if that was searched.
    @discardableResult
    func tick(_ now: ShareTime, credit: Int = .max, offers: Bool = true) -> Int {
        guard partition?.knowsSettings == true else { return 0 }
        // A shard without credit must not go through the groups of all its partitions.
        let isDue = allRestUntil <= now.uptime && credit > 0
        let cost = isDue ? endLocks(now, credit: credit) : 0
        guard offers || cost > 0 else { return 0 }
        for group in preferringNew where table.groups[group] == nil { preferringNew.remove(group) }
        offer()
        return cost
    }

    /// How many groups a tick looks up when it offers records; 20 runs count as one more.
    var offerCount: Int {
        var count = waiting.count + preferringNew.count
        for group in waiting.keys { count += (table.groups[group]?.runs.count ?? 0) / 20 }
        return count
    }

    private func endLocks(_ now: ShareTime, credit: Int) -> Int {
        var cost = 0
        let groups = table.groups.keys.filter { table.groups[$0]?.runs.isEmpty == false }
        for group in groups {
            guard cost < credit else { return cost }
            guard restsUntil[group] ?? .min <= now.uptime else { continue }
            let step = table.groups[group]?.expire(rules(of: group), now)
            // This counts even if no note is written: the log may have no room for one.
            cost += 10
            if let step, !step.changes.isEmpty, take(step, of: group, completion: { _ in }) {
                cost += step.changes.count
            }
            writeDeadLetters(of: group)
            restsUntil[group] = table.groups[group]?.nextWork(
                isWritingLetters: writingLetters.contains(group)
            )
        }
        var earliest = Int64.max
        for group in groups { earliest = min(earliest, restsUntil[group] ?? Int64.min) }
        allRestUntil = earliest
        return cost + table.groups.count / 2
    }
}

// MARK: The log

extension ShareLeader {
    /// Appends a note, by which everything after it is judged at once.
    ///
    /// - Returns: whether it has entered the log.
    @discardableResult
    func write(
        _ content: ShareNote.Content,
        of group: String,
        completion: @escaping (KafkaError) -> Void
    ) -> Bool {
        guard let partition else {
            completion(.notLeaderOrFollower)
            return false
        }
        let note = ShareNote(group: group, content: content)
        guard log.write(note, completion: completion) else { return false }
        table.apply(note, logStart: partition.history.start.rawValue)
        restsUntil[group] = nil
        return true
    }

    /// Lets a step happen; the completion gets `none` when every later leader will respect it.
    ///
    /// A renewal is not written, or a log without new records could grow for ever. It is enough
    /// that this replica still leads afterwards: the next leader begins each lock anew.
    @discardableResult
    func take(
        _ step: ShareStep,
        of group: String,
        completion: @escaping (KafkaError) -> Void
    ) -> Bool {
        table.groups[group]?.apply(step.renewals)
        if !step.renewals.isEmpty { restsUntil[group] = nil }
        guard !step.changes.isEmpty else {
            log.confirmLeader(completion: completion)
            return true
        }
        return write(.change(step.changes), of: group) { [service] error in
            if error == .none { service.count(step.counts) }
            completion(error)
        }
    }
}

// MARK: Members

extension ShareLeader {
    /// Takes what a member says of its records.
    func acknowledge(
        _ acknowledgements: [ShareAcknowledgement],
        by holder: UInt64,
        of group: String,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard let deliveries = table.groups[group] else { return completion(.invalidRecordState) }
        do throws(KafkaError) {
            let step = try deliveries.acknowledge(
                acknowledgements,
                by: holder,
                logStart: partition?.history.start.rawValue ?? 0,
                rules(of: group),
                service.now
            )
            take(step, of: group) { [self] error in
                completion(error)
                writeDeadLetters(of: group)
            }
        } catch { return completion(error) }
        offer(to: group)
    }

    /// Frees what a member holds, since it has ended its session.
    func release(from holder: UInt64, of group: String, completion: @escaping () -> Void) {
        let step = table.groups[group]?.release(from: holder, rules(of: group), service.now)
        guard let step, !step.changes.isEmpty else { return completion() }
        // If this fails, the locks end by themselves.
        take(step, of: group) { _ in completion() }
        offer(to: group)
    }
}

// MARK: Fetches that wait

extension ShareLeader {
    /// Wakes a fetch once, when there may be records for it.
    func notify(_ fetch: ShareFetchID, of group: String) {
        if waiting[group]?.contains(fetch) != true { waiting[group, default: []].append(fetch) }
        offer(to: group)
    }

    /// Forgets a fetch that has ended; what it has left is for the next one.
    func forget(_ fetch: ShareFetchID, of group: String) {
        waiting[group]?.removeAll { $0 == fetch }
        offer(to: group)
    }

    /// Offers to all groups what there is.
    func offer() {
        guard !waiting.isEmpty else { return }
        for group in Array(waiting.keys) { offer(to: group) }
    }

    /// Wakes the fetch that has waited longest, if there are records for it.
    ///
    /// Only one is woken: the others would find nothing.
    func offer(to group: String) {
        guard let fetch = waiting[group]?.first else {
            waiting[group] = nil
            return
        }
        guard !reading.contains(group), let deliveries = table.groups[group] else { return }
        // Each tick asks this for every group that waits, and the rules take long to look up.
        let end = partition?.highWatermark.rawValue ?? 0
        if deliveries.runs.isEmpty, deliveries.end >= end { return }
        let rules = rules(of: group)
        guard deliveries.next(below: logEnd(rules), rules, service.now) != nil else { return }
        waiting[group]?.removeFirst()
        service.wake(fetch)
    }
}
