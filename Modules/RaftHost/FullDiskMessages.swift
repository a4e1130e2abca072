import Model
import Raft

/// What a replica says to other members while the disk of its data directory is full.
///
/// A daemon whose disks are all full says so in its frames, once for all groups. While some of its
/// disks have room, that would be wrong for the partitions there. Then each replica says it itself,
/// by a message that means nothing to Raft, as `RepairMessage` does: a daemon that does not know
/// such messages ignores them. Members that do not lead are always told in this way.
///
/// Among controllers the message says more: that the write-ahead log is nearly full, too.
enum FullDiskMessage {
    /// `FULL` in the letters' codes.
    static let context: UInt64 = 0x4655_4c4c

    /// Whether a message is not for the core.
    static func isOne(_ message: Message) -> Bool {
        message.context == context && message.type == .appendResponse && message.reject
    }

    /// Says it to a member.
    static func make(from replica: Replica, to member: NodeID) -> Message {
        var message = Message(
            type: .appendResponse,
            to: member,
            from: replica.nodeID,
            term: replica.term
        )
        message.reject = true
        message.context = context
        return message
    }
}

/// The members of a group that have said to this replica that their disks are full.
struct FullMembers {
    /// The tick up to which each of them counts as full, unless it says so again.
    private var ends: [NodeID: UInt64] = [:]
    private var lastEnd: UInt64 = 0
    /// The entry with which the last probe for each full member began, the tick when it was sent,
    /// and for how many ticks it is not repeated.
    var probes: [NodeID: (first: LogIndex, tick: UInt64, pause: UInt64)] = [:]
    /// From this tick on, a member that has room again need not wait for its snapshot's timeout.
    var nextEarlySnapshot: UInt64 = 0

    /// Whether none has said so of late.
    func isEmpty(at tick: UInt64) -> Bool { lastEnd <= tick }

    /// For so many ticks a message counts; a member whose disk is full repeats it once a second.
    static let ticks: UInt64 = 30

    /// Notes that a member has said so.
    mutating func add(_ node: NodeID, at tick: UInt64) {
        lastEnd = tick + Self.ticks
        ends[node] = lastEnd
    }

    /// Whether a member's disk is full, as far as is known.
    mutating func contains(_ node: NodeID, at tick: UInt64) -> Bool {
        guard let end = ends[node] else { return false }
        if end <= tick { ends[node] = nil }
        return end > tick
    }
}

/// A full follower drops records without an answer, and the core repeats them with each heartbeat.
extension Replica {
    /// So long a full follower is not sent the same records again: 10 s, doubling up to 320 s.
    ///
    /// Each try costs up to a megabyte for each partition. The pause ends when it has room.
    private static let fullPauseTicks: (first: UInt64, longest: UInt64) = (100, 3_200)

    /// Whether the group has gone on without a full member that lacks this entry.
    private func goesOn(without member: NodeID, from first: LogIndex) -> Bool {
        first <= core.commit && stateMachine.holdsClientRecords
            && !manager.hasRoom(on: member, for: self) && hasRoomOnMajority
            && core.progress(of: member)?.state == .probe
    }

    /// Whether such a member was sent the entries from this one on a short time ago.
    func wasSentInVain(_ first: LogIndex, to member: NodeID) -> Bool {
        guard let probe = fullMembers.probes[member], probe.first == first else { return false }
        return manager.ticks < probe.tick + probe.pause && goesOn(without: member, from: first)
    }

    /// Whether an append is worth sending; remembers one for such a member.
    func admitAppend(_ message: Message) -> Bool {
        let first: LogIndex = message.index + 1
        guard !message.entries.isEmpty, goesOn(without: message.to, from: first) else {
            return true
        }
        if wasSentInVain(first, to: message.to) { return false }
        var pause = Self.fullPauseTicks.first
        if let last = fullMembers.probes[message.to], last.first == first {
            pause = min(2 * last.pause, Self.fullPauseTicks.longest)
        }
        fullMembers.probes[message.to] = (first, manager.ticks, pause)
        return true
    }
}

extension RaftManager {
    /// Has each replica in a directory whose disk is full tell the other voters.
    ///
    /// Followers have to know it before they stop.
    /// - Parameter leaders: whether leaders are told; they may know it from the frames.
    func tellMembers(of storage: StorageDirectory, leaders: Bool) {
        for replica in table.replicas where replica.storage === storage && !replica.isSuspect {
            let leader = replica.core.leader
            guard leader != .none else { continue }
            if leaders { tellFull(replica, to: leader) }
            guard replica.stateMachine.holdsClientRecords else { continue }
            for node in replica.voters where node != leader { tellFull(replica, to: node) }
        }
    }

    /// Tells the controllers' leader if the log here is nearly full, so that it keeps the rest.
    func tellOfLastRoom() {
        guard let replica = table[.metadata], replica.isLogNearlyFull, replica.core.leader != .none
        else { return }
        tellFull(replica, to: replica.core.leader)
    }

    private func tellFull(_ replica: Replica, to node: NodeID) {
        guard node != replica.nodeID else { return }
        let message = FullDiskMessage.make(from: replica, to: node)
        sender?.send(replica.id, message, chain: nil, on: .live)
        scheduleFlush()
    }

    /// Learns that the disk of another replica is full.
    func receiveFullDisk(_ received: ReceivedMessage) {
        let message = received.message
        guard let replica = table[received.group], message.to == replica.nodeID,
            replica.members.contains(message.from)
        else { return }
        replica.fullMembers.add(message.from, at: ticks)
    }
}
