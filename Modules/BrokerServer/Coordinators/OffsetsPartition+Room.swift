import NIOCore

/// About how many bytes the groups of one partition of `__consumer_offsets` hold together.
///
/// Groups change in many places, so their bytes are not followed one by one. They are counted anew
/// from time to time, and what was allowed since then is added.
struct GroupRoom {
    /// What a group wants room for.
    enum Part { case members, offsets }

    /// When a group was last refused something for lack of room.
    fileprivate(set) var lastRefusal: NIODeadline?
    fileprivate var counted = 0
    fileprivate var allowedSince = 0
    fileprivate var nextCount = NIODeadline.distantPast
    fileprivate var nextWarning = NIODeadline.distantPast

    /// What an offset takes with a short note.
    static let offsetBytes = 128
    /// A note up to this length counts as short, so a client may always change it.
    static let shortNoteBytes = 64
    /// What a member may always have: its subscription and assignment change with each rebalance.
    fileprivate static let smallMemberBytes = 1_024
    /// What a partition takes that the coordinator assigns to a member.
    fileprivate static let targetBytes = 32
    /// What a topic takes that a pattern matches, or in which a share group may have state.
    static let topicBytes = 64

    /// What each record of a group takes more if its name is longer than names usually are.
    ///
    /// Memory holds a name once, but a saved state repeats it for each offset and member.
    fileprivate static func nameBytes(of id: String) -> Int { max(0, id.utf8.count - 255) }

    /// The same for a member of a group that the coordinator assigns: it has three records.
    fileprivate static func memberNameBytes(of id: String) -> Int { 3 * nameBytes(of: id) }
}

extension CommittedOffset {
    /// Roughly what it occupies in memory.
    var byteCount: Int {
        GroupRoom.offsetBytes + max(0, metadata.utf8.count - GroupRoom.shortNoteBytes)
    }
}

extension OffsetsPartition {
    /// Whether a group may grow by so many bytes; if it may, they count as used.
    ///
    /// A group grows only while it has less than what is still free. So one group can take half of
    /// the room, the next one half of the rest, and so on. What does not grow is always allowed.
    /// Groups that are stored have a reserve beyond that.
    func takeRoom(_ growth: Int, of part: GroupRoom.Part, for id: String) -> Bool {
        guard growth > 0 else { return true }
        let limit = settings.partitionBytesMax
        let isNew =
            store.groups[id] == nil && groups[id] == nil && modern[id] == nil
            && committing[id] == nil
        let growth = growth + (isNew ? id.utf8.count : 0)
        let free = limit - usedBytes() - growth
        // While half of the room is free, no group can have too much, and none has to be counted.
        guard
            free >= limit / 2 || (isNew ? 0 : size(of: id).all) + growth <= free
                || reserveHolds(growth, of: part, for: id, free: free)
        else {
            noteRefusal(of: id)
            return false
        }
        room.allowedSince += growth
        return true
    }

    /// Whether a stored group may grow beyond the limit, so that new groups cannot lock it out.
    ///
    /// Offsets get a quarter of the limit more. Members get half of it more, and so some room that
    /// no offsets can take. Another half is divided evenly among the groups for their members:
    /// nobody can take that from another group. All of it together is twice the limit.
    /// - Parameter free: what would be left of the limit itself; below 0 if that is passed.
    private func reserveHolds(_ growth: Int, of part: GroupRoom.Part, for id: String, free: Int)
        -> Bool
    {
        guard store.groups[id] != nil else { return false }
        let (held, half) = (size(of: id), settings.partitionBytesMax / 2)
        switch part {
        case .offsets: return held.all + growth <= min(half, free + half / 2)
        case .members:
            return held.members + growth <= max(min(half, free + half), half / store.groups.count)
        }
    }

    /// Whether not even a small new group would be taken.
    var isFull: Bool {
        max(store.groups.count, groups.count + modern.count) >= settings.groupsMax
            || settings.partitionBytesMax - usedBytes() < 2 * GroupRoom.smallMemberBytes
    }

    /// Tells that a group was refused something for lack of room.
    func noteRefusal(of id: String) {
        let now = clock().uptime
        room.lastRefusal = now
        guard now >= room.nextWarning else { return }
        room.nextWarning = now + .minutes(10)
        lackedRoom(self, id)
    }

    /// The stored groups that hold the most, the largest first.
    func largestGroups(_ count: Int) -> [(id: String, bytes: Int)] {
        let all = store.groups.map { id, group in
            (id: id, bytes: id.utf8.count + group.allOffsetBytes(of: id) + group.imageBytes)
        }
        return Array(all.sorted { $0.bytes > $1.bytes }.prefix(count))
    }

    /// Roughly what all groups occupy in memory; counted anew if it is time.
    private func usedBytes() -> Int {
        let now = clock().uptime
        if now >= room.nextCount || room.allowedSince > settings.partitionBytesMax / 32 {
            // To count all partitions of a shard each second could take half of its time.
            let pause = TimeAmount.milliseconds(Int64(max(1_000, store.groups.count)))
            (room.counted, room.allowedSince, room.nextCount) = (countBytes(), 0, now + pause)
        }
        return room.counted + room.allowedSince
    }

    /// Adds up each table by itself: names can be long, and a look-up would hash them.
    private func countBytes() -> Int {
        var (count, stored, live) = (committingBytes.values.reduce(0, +), 0, 0)
        for (id, group) in store.groups {
            count += id.utf8.count + group.allOffsetBytes(of: id)
            stored += group.imageBytes
        }
        // A group with members may not be stored yet.
        for (id, group) in groups where !group.isIdle { live += id.utf8.count + group.liveBytes }
        for one in modern.values { count += one.group.liveBytes }
        // During a rebalance the record still has the members of the generation before.
        return count + max(stored, live)
    }

    /// Roughly what a group occupies in memory, and how much of that its members do.
    private func size(of id: String) -> (all: Int, members: Int) {
        let stored = store.groups[id]
        let live = (groups[id]?.liveBytes ?? 0) + (modern[id]?.group.liveBytes ?? 0)
        let members = max(stored?.imageBytes ?? 0, live)
        let offsets = (stored?.allOffsetBytes(of: id) ?? 0) + committingBytes[id, default: 0]
        return (id.utf8.count + offsets + members, members)
    }
}

extension StoredGroups.Group {
    /// What its offsets take, with those of open transactions.
    ///
    /// One transaction may renew an offset without asking for room. So only the larger of the two
    /// counts: otherwise a group with half of the room could take all of it.
    fileprivate func allOffsetBytes(of id: String) -> Int {
        let name = GroupRoom.nameBytes(of: id)
        var count = offsetBytes + offsetCount * name
        for (place, producers) in pending {
            var largest = 0
            for one in producers.values {
                count += one.offset.byteCount + name
                largest = max(largest, one.offset.byteCount)
            }
            guard let old = offsets[place.topic]?[place.partition] else { continue }
            count -= min(old.byteCount, largest) + name
        }
        return count
    }

    /// What the members in the record of a classic group take.
    fileprivate var imageBytes: Int {
        guard let image else { return 0 }
        var count = image.protocolName?.utf8.count ?? 0
        for member in image.members {
            count += member.subscription.count + member.assignment.count
            count += member.id.utf8.count + member.clientID.utf8.count
            count += member.instanceID?.utf8.count ?? 0
        }
        return count
    }
}

extension ClassicGroup {
    /// What its members take, with those that are about to join.
    var liveBytes: Int {
        let joined = members.reduce(0) { $0 + $1.byteCount }
        return pending.reduce(joined) { $0 + $1.id.utf8.count + 32 }
    }
}

extension ModernGroup {
    /// What its members take, with their partitions and topics.
    fileprivate var liveBytes: Int {
        let topics = patterns.values.reduce(shareTopics.count) {
            $0 + ($1.matches?.topics.count ?? 0)
        }
        // A member may keep partitions for long after its target has lost them.
        var held = 0
        for member in members.values {
            held += member.assignment.assigned.count + member.assignment.revoking.count
        }
        var count = topics * GroupRoom.topicBytes + max(targetCount, held) * GroupRoom.targetBytes
        count += members.count * GroupRoom.memberNameBytes(of: id)
        for (id, member) in members { count += id.utf8.count + member.subscription.byteCount }
        return count
    }
}

// MARK: By how much requests make a group grow

extension OffsetsPartition {
    /// By how much a member grows; `old` is nil for a new one.
    private static func growth(from old: Int?, to new: Int) -> Int {
        guard let old else { return new }
        return new > GroupRoom.smallMemberBytes ? new - old : 0
    }

    /// The subscription of a member of a group that the coordinator assigns.
    private func subscription(
        of memberID: String,
        _ instanceID: String?,
        in id: String
    ) -> MemberSubscription? {
        guard let group = modern[id]?.group else { return nil }
        let known = instanceID.flatMap { group.instances[$0] } ?? memberID
        return group.members[known]?.subscription
    }

    /// By how much a JoinGroup makes a group grow.
    func growth(of id: String, by request: JoinRequest) -> Int {
        func size(_ clientID: String, _ protocols: [MemberProtocol]) -> Int {
            protocols.reduce(128 + clientID.utf8.count) {
                $0 + $1.name.utf8.count + $1.metadata.count
            }
        }
        var old = subscription(of: request.memberID, request.instanceID, in: id).map {
            size($0.clientID, $0.classic?.protocols ?? [])
        }
        if let group = groups[id],
            let place = request.instanceID.flatMap(group.index(ofInstance:))
                ?? group.index(of: request.memberID)
        {
            old = size(group.members[place].clientID, group.members[place].protocols)
        }
        let instance = old == nil ? request.instanceID?.utf8.count ?? 0 : 0
        let name = old == nil && modern[id] != nil ? GroupRoom.memberNameBytes(of: id) : 0
        let new = size(request.clientID, request.protocols)
        return instance + name + Self.growth(from: old, to: new)
    }

    /// By how much a SyncGroup makes a classic group grow.
    func growth(of id: String, by request: SyncRequest) -> Int {
        let new = request.assignments.reduce(0) { $0 + $1.assignment.count }
        guard new > (groups[id]?.members.count ?? 0) * GroupRoom.smallMemberBytes else { return 0 }
        return new - (store.groups[id]?.image?.members ?? []).reduce(0) { $0 + $1.assignment.count }
    }

    /// By how much a heartbeat makes a consumer group or a share group grow.
    func growth(of id: String, by beat: MemberHeartbeat) -> Int {
        guard beat.epoch >= MemberHeartbeat.joining else { return 0 }
        let old = subscription(of: beat.memberID, beat.instanceID, in: id)
        // Of a member that is not known, only a join is taken.
        guard old != nil || beat.epoch == MemberHeartbeat.joining else { return 0 }
        var new = old ?? MemberSubscription(instanceID: beat.instanceID)
        // Every heartbeat may bring other ones, and a client id can have 32 KB.
        (new.clientID, new.rackID) = (beat.clientID, beat.rackID ?? new.rackID)
        (new.topics, new.pattern) = (beat.topics ?? new.topics, beat.pattern ?? new.pattern)
        guard new != old else { return 0 }
        let name = old == nil ? GroupRoom.memberNameBytes(of: id) : 0
        return name + Self.growth(from: old?.byteCount, to: new.byteCount)
    }

    /// By how much a classic group grows if `group` takes its place; 0 if there is no such group.
    func growth(byConversionTo group: ModernGroup) -> Int {
        guard let classic = groups[group.id] else { return 0 }
        return max(0, Self.growth(from: classic.liveBytes, to: group.liveBytes))
    }

    /// By how much new targets make a group grow: a short name may stand for many partitions.
    func growth(of group: ModernGroup, by task: AssignmentTask) -> Int {
        let targets = Self.growth(
            from: group.targetCount * GroupRoom.targetBytes,
            to: task.partitionCount * GroupRoom.targetBytes
        )
        guard group.kind == .share else { return targets }
        // A share group also keeps the topics that its members read no more.
        let added = Set(task.topics.map(\.id)).subtracting(group.shareTopics.map(\.id))
        return max(0, targets) + added.count * GroupRoom.topicBytes
    }

    /// By how much an offset makes a group grow.
    ///
    /// - Parameter producer: of the transaction that commits it, if one does.
    func growth(of id: String, by one: OffsetToCommit, of producer: Int64?) -> Int {
        var old = store.offset(id, one.topic, one.partition)?.byteCount
        let place = OffsetPlace(topic: one.topic, partition: one.partition)
        let underWay = committing[id]?[place]
        // One transaction may always renew an offset; each further one needs room of its own.
        if let producer, let pending = store.groups[id]?.pending[place] {
            old = pending[producer]?.offset.byteCount
        } else if producer != nil, underWay?.hasTransactions == true {
            // The first one may still be on its way into the log.
            old = nil
        }
        if let bytes = underWay?.bytes(replacedBy: producer) { old = max(old ?? 0, bytes) }
        guard let old else { return one.offset.byteCount + GroupRoom.nameBytes(of: id) }
        return max(0, one.offset.byteCount - old)
    }
}
