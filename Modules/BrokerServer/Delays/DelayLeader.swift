import DequeModule
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import Synchronization
import Telemetry

/// What a partition's leader does about held messages during one term.
///
/// It keeps nothing that the next leader would need. When the term ends it is let go, and answers
/// that come later find nobody.
/// - Thread: the shard's event loop.
final class DelayLeader {
    let term: Term
    unowned let partition: Partition
    private unowned let delays: PartitionDelays
    let service: DelayService
    private let limits: SharedLimits
    /// Messages whose removal is under way: nobody else may deliver or cancel them.
    var busy: Set<UInt64> = []
    private lazy var deliveries = DueMessageWriter(.delayed, self)
    private lazy var letters = DueMessageWriter(.dead, self)
    private lazy var checks = HalfChecks(self)
    /// How many decisions this leader has proposed that are not answered yet.
    private var decisionsUnderWay = 0
    /// How many messages the entries have decided that were applied meanwhile, in their order.
    private var decided: Deque<(entry: LogIndex, count: Int)> = []
    private var isMoving = false
    /// The move must still write at least this many bytes before the oldest segment can go.
    private var bytesToMove = 0
    /// This leader's part of ``SharedLimits/movingBytes``.
    private var claimedBytes = 0
    /// For how many more seconds that part stays after the end of the move.
    private var claimSecondsLeft = 0
    /// When this leader last moved messages; Unix milliseconds.
    var lastMove: Int64?
    /// Up to where damage has been a reason for a move.
    private var lastDamageEnd: LogIndex = 0
    /// The first messages that the last move, or the search after it, has found damaged.
    private var damaged: [UInt64] = []
    /// Whether all messages were read since damage began to hold up new replicas.
    private var hasSearched = false
    /// Asks how many bytes are free on a replica's disk; tests give another answer.
    var diskBytesFree: (Replica) -> Int = { $0.diskBytesFree }
    /// The last applied entry when the disks were found full; nil while they have room.
    private var fullSince: LogIndex?

    private static let moveBytesMax = 1 << 20
    /// After this time messages are moved, however little disk is won by that; milliseconds.
    private static let movePause: Int64 = 3_600_000
    /// A look at the disk shows moved bytes late, and their cleaning has yet to begin.
    private static let claimSeconds = 3
    /// So many damaged messages are named at a time.
    private static let damagedMax = 10

    init(_ partition: Partition, _ delays: PartitionDelays, _ service: DelayService, term: Term) {
        self.partition = partition
        self.delays = delays
        self.service = service
        self.term = term
        limits = partition.produces.shard.shared.limits
    }

    var held: HeldMessages { delays.held }

    /// Whether all messages are kept back, since the clock may be wrong after a start.
    var awaitsTime: Bool { partition.produces.shard.awaitsClusterTime }

    /// The topic's settings as they are now.
    var configs: TopicConfigs {
        partition.produces.shard.shared.metadata.configs(ofTopic: partition.topic) ?? .defaults
    }

    func begin() {
        deliveries.reload()
        letters.reload()
        checks.reload()
    }

    func end() {
        deliveries.end()
        letters.end()
        giveUpClaim()
    }

    /// Acts on what a committed entry has brought about.
    func take(_ changes: [HeldMessages.Change], of entry: LogIndex) {
        for change in changes {
            switch change {
            case .ready(let message): expect(message)
            case .prepared(let name): checks.expect(name)
            case .decided(let name, _, count: 0): service.decidedNothing(name, in: partition)
            case .decided(_, let outcome, let count):
                service.metrics.decided(outcome, count)
                if decisionsUnderWay > 0 { decided.append((entry, count)) }
            }
        }
        deliveries.plan()
        letters.plan()
    }

    private func expect(_ message: HeldMessage, notBefore time: Int64 = 0) {
        guard message.kind != .prepared else { return }
        let item = DueQueue.Item(due: max(message.due, time), id: message.id)
        (message.kind == .dead ? letters : deliveries).insert(item)
    }

    /// Learns that the removal of messages is over; those that are still held wait again.
    func release(_ ids: [UInt64], notBefore time: Int64 = 0) {
        for id in ids {
            busy.remove(id)
            if let message = held.messages[id] { expect(message, notBefore: time) }
        }
    }

    /// Does the regular work; called ten times a second.
    func tick(_ ticks: UInt64) {
        // The machine's clock may have been set since the timers were.
        deliveries.plan()
        letters.plan()
        checks.tick()
        guard ticks % 10 == 0 else { return }
        dropRemoved()
        if !isMoving, claimedBytes > 0 {
            claimSecondsLeft -= 1
            if claimSecondsLeft == 0 { giveUpClaim() }
        }
        lookAtDamaged()
        moveIfDue()
    }

    /// Gives up messages whose segments are gone, after a lost end of the write-ahead log.
    ///
    /// They cannot be moved, so until they were due no later segment could go.
    private func dropRemoved() {
        // A damaged entry may have moved them, and its file may be put back.
        guard let replica = partition.replica, let oldest = held.messages.oldestEntry,
            oldest < replica.log.firstIndex, replica.isOnlyCopy, !replica.lacksEntries
        else { return }
        var found: [UInt64] = []
        held.messages.visit(before: replica.log.firstIndex) { message in
            found.append(message.id)
            return found.count < DueMessageWriter.countMax
        }
        let ids = found.filter { busy.insert($0).inserted }
        guard !ids.isEmpty else { return }
        partition.propose(ids.map { .remove(id: $0) }) { [weak self] error in
            guard let self else { return }
            release(ids)
            guard error == .none else { return }
            service.metrics.lost.add(ids.count)
            service.tellOfRemoved(ids.count, in: partition)
        }
    }
}

// MARK: What clients ask for

extension DelayLeader {
    /// Drops messages; the completion hears how many there were that were not on their way yet.
    func cancel(_ wanted: [UInt64], completion: @escaping (KafkaError, Int) -> Void) {
        let ids = wanted.filter { held.messages[$0] != nil && busy.insert($0).inserted }
        guard !ids.isEmpty else { return completion(.none, 0) }
        partition.propose(ids.map { .remove(id: $0) }) { [weak self, service] error in
            self?.release(ids)
            if error == .none { service.metrics.cancelled.add(ids.count) }
            completion(error, ids.count)
        }
    }

    /// Decides half messages; the completion hears how many of them were still undecided.
    func decide(
        _ wanted: [String],
        _ outcome: HalfOutcome,
        completion: @escaping (KafkaError, Int) -> Void
    ) {
        let names = Set(wanted).filter { held.halves[$0] != nil }.sortedByBytes()
        guard !names.isEmpty else { return completion(.none, 0) }
        propose(decisions: names.map { .decide(name: $0, outcome) }, completion: completion)
    }

    /// Writes decisions; the completion hears how many messages they have decided.
    ///
    /// That is known only after the commit: another decision may be ahead of them in the log.
    func propose(decisions: [DelayNote.Step], completion: @escaping (KafkaError, Int) -> Void) {
        decisionsUnderWay += 1
        partition.proposeNote(decisions) { [weak self] error, entry in
            guard let self else { return completion(.notLeaderOrFollower, 0) }
            var count = 0
            while let entry, let first = decided.first, first.entry <= entry {
                if first.entry == entry { count += first.count }
                decided.removeFirst()
            }
            decisionsUnderWay -= 1
            if decisionsUnderWay == 0 { decided = [] }
            completion(error, count)
        }
    }
}

// MARK: Moving

extension DelayLeader {
    /// Writes old messages to the end of the log again, if their segments stay only for them.
    ///
    /// So that this costs no more than the writing of records, it waits until as many bytes have
    /// come as are held, or for an hour. Full disks cannot wait, since only a move frees them.
    /// Nor can new replicas, which get no entry from before deleted damage.
    private func moveIfDue() {
        guard let replica = partition.replica else { return }
        fullSince = replica.takesClientRecords ? nil : fullSince ?? replica.applied
        let start = movesForCleaning ? partition.highWatermark : partition.history.start
        let damageEnd = replica.deletedDamageEnd
        if damageEnd == 0 { hasSearched = false }
        let end = max(held.segmentEnd(notAfter: start) ?? 0, damageEnd)
        guard !isMoving, let oldest = held.messages.oldestEntry, oldest < end else { return }
        if damageEnd > lastDamageEnd {
            lastDamageEnd = damageEnd
            lastMove = nil
        }
        let now = service.now()
        // What was moved since the disks are full would win nothing by another move.
        let isUrgent = fullSince.map { oldest <= $0 } ?? false
        // A clock that is set back ends the pause.
        if !isUrgent, let lastMove, (0..<Self.movePause).contains(now - lastMove),
            writtenBytes &- delays.bytesAtLastMove < UInt64(held.bytes)
        {
            return
        }
        let firstEnd = held.segmentEnd(after: oldest) ?? end
        // With little room, one segment goes before the messages of the next one are written.
        var last = fullSince == nil ? end : firstEnd
        if last > unneededEnd, bytes(before: last) > roomForMove(before: last) {
            last = max(firstEnd, unneededEnd)
        }
        // Unneeded segments go while the move is under way; the others stay until a cleaning ends.
        bytesToMove = bytes(before: last > unneededEnd ? last : firstEnd)
        guard last <= unneededEnd || claimRoom(before: last, on: replica) else { return }
        isMoving = true
        damaged = []
        move(after: 0, before: last)
    }

    /// Tells other partitions of a move for a cleaning; false if it has to wait for theirs.
    ///
    /// All see the same free bytes. Together they could use these up before one of them is done,
    /// and then nothing is cleaned. The moves under way count twice, for their cleanings, and once
    /// for each copy: leaders on the other brokers write to this disk, too.
    private func claimRoom(before end: LogIndex, on replica: Replica) -> Bool {
        let room = roomForMove(before: end)
        // It writes nothing, but asks for attention.
        guard bytesToMove <= room else { return true }
        // A busy partition may move every second: its claims must not pile up.
        giveUpClaim()
        let others = limits.movingBytes.add(bytesToMove, ordering: .relaxed).oldValue
        guard bytesToMove + others * 2 * replica.configuration.voters.count <= room else {
            limits.movingBytes.subtract(bytesToMove, ordering: .relaxed)
            return false
        }
        claimedBytes = bytesToMove
        claimSecondsLeft = Self.claimSeconds
        return true
    }

    private func giveUpClaim() {
        guard claimedBytes > 0 else { return }
        limits.movingBytes.subtract(claimedBytes, ordering: .relaxed)
        claimedBytes = 0
    }

    /// The segments before this entry stay only for their messages; 0 if there are none.
    private var unneededEnd: LogIndex { held.segmentEnd(notAfter: partition.history.start) ?? 0 }

    /// The bytes of the messages before an entry; the count ends once they do not fit.
    private func bytes(before end: LogIndex) -> Int {
        let room = roomForMove(before: end)
        var count = 0
        held.messages.visit(before: end) { message in
            count += message.length
            return count <= room
        }
        return count
    }

    /// Whether messages are to leave all ended segments, so that those can be cleaned.
    ///
    /// When a cleaning is due, the disk may have no room for a move. So it is done earlier, but
    /// only after as many bytes as it writes: in a quiet log the copies would pile up.
    private var movesForCleaning: Bool {
        guard partition.compaction != nil else { return false }
        return partition.cleaning.dueSince != nil
            || writtenBytes &- delays.bytesAtLastMove >= UInt64(held.bytes)
    }

    /// How many bytes may still be moved out of the segments before an entry.
    ///
    /// Unneeded segments give their room back at once, and for one step there is the reserve. Other
    /// segments are freed only by a cleaning, so it is left as much as the last one wrote, and
    /// half of the room at most. To ask for more would stop cleanings that fit, and fill the disk.
    private func roomForMove(before end: LogIndex) -> Int {
        guard let replica = partition.replica else { return 0 }
        let free = diskBytesFree(replica)
        guard end > unneededEnd else { return max(free, Self.moveBytesMax) }
        let room = max(0, free - replica.diskBytesKept)
        let forCleaning = Int(clamping: replica.log.cleanedBytes) + Self.moveBytesMax
        return max(room / 2, room - forCleaning)
    }

    private func move(after id: UInt64, before end: LogIndex) {
        // Half a move frees nothing, and takes the room that is needed to cancel the messages.
        guard bytesToMove <= roomForMove(before: end) else {
            noteLackOfRoom()
            return endMove(isDone: false)
        }
        let (messages, bytes) = nextMessages(after: id, before: end)
        if messages.isEmpty, !damaged.isEmpty, !hasSearched, let replica = partition.replica {
            hasSearched = true
            return searchForDamage(after: 0, before: replica.applied + 1)
        }
        guard let last = messages.last, partition.replica?.takesOwnRecords == true else {
            return endMove(isDone: messages.isEmpty)
        }
        bytesToMove -= bytes
        partition.read(messages) { found in
            (found.map { DelayNote.Step.move(id: $0.id, length: $0.length) }, found.allBytes)
        } completion: { [weak self] made, unread in
            guard let self else { return }
            noteDamaged(unread, before: lastDamageEnd)
            // What is damaged stays where it is, and is tried again with the next move.
            guard let (steps, bytes) = made else { return move(after: last.id, before: end) }
            partition.propose(steps, bytes) { [weak self] error in
                guard error == .none else { return self?.endMove(isDone: false) ?? () }
                self?.move(after: last.id, before: end)
            }
        }
    }

    /// As many messages as are read in one step, and their bytes.
    private func nextMessages(after id: UInt64, before end: LogIndex) -> ([HeldMessage], Int) {
        var (messages, bytes) = ([HeldMessage](), 0)
        held.messages.visit(after: id, before: end) { message in
            messages.append(message)
            bytes += message.length
            return bytes < Self.moveBytesMax && messages.count < DueMessageWriter.countMax
        }
        return (messages, bytes)
    }

    /// Reads all messages, so that the damaged ones are named together; then the move ends.
    ///
    /// A new replica would meet each of them only after the one before it was cancelled.
    private func searchForDamage(after id: UInt64, before end: LogIndex) {
        let (messages, _) = nextMessages(after: id, before: end)
        guard let last = messages.last, partition.replica != nil else {
            return endMove(isDone: true)
        }
        partition.read(messages) { found in
            found.count
        } completion: { [weak self] _, unread in
            guard let self else { return }
            noteDamaged(unread, before: end)
            searchForDamage(after: last.id, before: end)
        }
    }

    /// Remembers damaged messages that keep the log from beginning behind deleted damage.
    private func noteDamaged(_ unread: Partition.Unread, before end: LogIndex) {
        guard let replica = partition.replica else { return }
        for (id, error) in unread {
            guard case .entryDamaged(let damage) = error, !damage.mayBeWhole, damage.last < end
            else { continue }
            // The replica has heard only of the first one, and others may have the rest.
            replica.readFailed(error)
            if damaged.count < Self.damagedMax, !damaged.contains(id) { damaged.append(id) }
        }
    }

    /// Asks for attention while new replicas wait for messages that nobody has.
    private func lookAtDamaged() {
        guard !damaged.isEmpty, !isMoving, let replica = partition.replica else { return }
        // Those that were found later are given up a few seconds later; all are named together.
        let entries: [LogIndex] = damaged.compactMap { held.messages[$0]?.entry }
        guard !entries.contains(where: { replica.stillAsks(for: $0) }) else { return }
        let ids = damaged.filter { id in
            guard let message = held.messages[id] else { return false }
            return replica.hasGivenUp(message.entry)
        }
        guard !ids.isEmpty else {
            // They are cancelled or repaired. The next move finds out what is left, at once.
            damaged = []
            lastMove = nil
            return
        }
        let (topic, number) = (partition.topic, partition.id)
        limits.troubles.note(.damagedMessages(topic: topic, partition: number, ids: ids))
    }

    /// Asks for attention, unless the move was an early one for which nothing waits yet.
    private func noteLackOfRoom() {
        let holdsUpDeletion = held.messages.oldestEntry.map { $0 < unneededEnd } ?? false
        guard holdsUpDeletion || partition.cleaning.dueSince != nil else { return }
        let trouble = Trouble.unmovedMessages(topic: partition.topic, partition: partition.id)
        limits.troubles.note(trouble)
    }

    /// The bytes of records and notes since the process started, without those of moves.
    private var writtenBytes: UInt64 { partition.appliedBytes &+ partition.noteBytes }

    private func endMove(isDone: Bool) {
        isMoving = false
        if isDone { (lastMove, delays.bytesAtLastMove) = (service.now(), writtenBytes) }
    }
}

// MARK: Reading

/// A held message with its bytes.
@dynamicMemberLookup
struct ReadMessage: Sendable {
    let message: HeldMessage
    /// See `StoredMessage`.
    let bytes: [UInt8]

    subscript<Value>(dynamicMember path: KeyPath<HeldMessage, Value>) -> Value {
        message[keyPath: path]
    }
}

extension [ReadMessage] {
    fileprivate var allBytes: [UInt8] { reduce(into: []) { $0 += $1.bytes } }
}

extension Partition {
    /// Messages that could not be read.
    typealias Unread = [(id: UInt64, error: RaftLogError)]

    /// Reads held messages from the log.
    ///
    /// - Parameters:
    ///   - make: makes of those that can be read what is wanted, on the reader's thread.
    ///   - completion: called on the event loop; with nil if none could be read. The replica has
    ///     heard of damage by then, and repairs it.
    func read<Value: Sendable>(
        _ messages: [HeldMessage],
        _ make: @escaping @Sendable ([ReadMessage]) -> Value,
        completion: @escaping (Value?, Unread) -> Void
    ) {
        guard let replica else {
            return completion(nil, messages.map { ($0.id, .unknownGroup(identity.group)) })
        }
        let parts = messages.map {
            PayloadPart(index: $0.entry, position: Int($0.position), length: $0.length)
        }
        replica.readParts(parts, isWhole: StoredMessage.isWhole) { results in
            var (found, unread) = ([ReadMessage](), Unread())
            for (message, result) in zip(messages, results) {
                switch result {
                case .success(let bytes): found.append(ReadMessage(message: message, bytes: bytes))
                case .failure(let error): unread.append((message.id, error))
                }
            }
            return (found.isEmpty ? nil : make(found), unread)
        } completion: { [weak self] (made: Value?, unread: Unread) in
            if let (id, error) = unread.first {
                if let index = messages.first(where: { $0.id == id })?.entry {
                    self?.replica?.watchFailedRead(error, from: index, to: index + 1, bytes: 1)
                }
                _ = self?.readFailed(error)
            }
            completion(made, unread)
        }
    }
}
