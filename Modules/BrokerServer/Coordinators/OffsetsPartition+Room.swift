import NIOCore

/// About how many bytes the groups of one partition of `__consumer_offsets` hold together.
///
/// Groups change in many places, so their bytes are not followed one by one. They are counted anew
/// from time to time, and what was allowed since then is added.
struct GroupRoom {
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
    func takeRoom(_ growth: Int, for id: String) -> Bool {
        guard growth > 0 else { return true }
        let (now, limit) = (clock().uptime, settings.partitionBytesMax)
        if now >= room.nextCount || room.allowedSince > limit / 32 {
            var names = Set(store.groups.keys)
            names.formUnion(groups.keys)
            names.formUnion(modern.keys)
            room.counted = names.reduce(0) { $0 + bytes(of: $1) }
            (room.allowedSince, room.nextCount) = (0, now + .seconds(1))
        }
        let isNew = store.groups[id] == nil && groups[id] == nil && modern[id] == nil
        let growth = growth + (isNew ? id.utf8.count : 0)
        let free = limit - (room.counted + room.allowedSince + growth)
        // While half of the room is free, no group can have too much, and none has to be counted.
        guard free >= limit / 2 || (isNew ? 0 : bytes(of: id)) + growth <= free else {
            if now >= room.nextWarning {
                room.nextWarning = now + .minutes(10)
                lackedRoom(self, id)
            }
            return false
        }
        room.allowedSince += growth
        return true
    }

    /// Roughly what a group occupies in memory.
    private func bytes(of id: String) -> Int {
        var count = id.utf8.count
        var stored = 0
        if let group = store.groups[id] {
            count += group.offsetBytes
            for offsets in group.pending.values {
                for pending in offsets.values { count += pending.offset.byteCount }
            }
            for member in group.image?.members ?? [] {
                stored += member.subscription.count + member.assignment.count
            }
        }
        var live = 0
        if let group = groups[id] {
            for member in group.members { live += member.byteCount }
            for member in group.pending { live += member.id.utf8.count + 32 }
        }
        for (memberID, member) in modern[id]?.group.members ?? [:] {
            live += memberID.utf8.count + member.subscription.byteCount
            live += member.target.count * GroupRoom.targetBytes
        }
        // During a rebalance the record still has the members of the generation before.
        return count + max(stored, live)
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
        return instance + Self.growth(from: old, to: size(request.clientID, request.protocols))
    }

    /// By how much a SyncGroup makes a classic group grow.
    func growth(of id: String, by request: SyncRequest) -> Int {
        let new = request.assignments.reduce(0) { $0 + $1.assignment.count }
        guard new > (groups[id]?.members.count ?? 0) * GroupRoom.smallMemberBytes else { return 0 }
        return new - (store.groups[id]?.image?.members ?? []).reduce(0) { $0 + $1.assignment.count }
    }

    /// By how much a heartbeat makes a consumer group or a share group grow.
    func growth(of id: String, by beat: MemberHeartbeat) -> Int {
        guard beat.epoch >= MemberHeartbeat.joining, beat.topics != nil || beat.pattern != nil
        else { return 0 }
        let old = subscription(of: beat.memberID, beat.instanceID, in: id)
        // Of a member that is not known, only a join is taken.
        guard old != nil || beat.epoch == MemberHeartbeat.joining else { return 0 }
        var new = old ?? MemberSubscription(clientID: beat.clientID)
        (new.topics, new.pattern) = (beat.topics ?? new.topics, beat.pattern ?? new.pattern)
        return Self.growth(from: old?.byteCount, to: new.byteCount)
    }

    /// By how much an offset makes a group grow.
    ///
    /// - Parameter producer: of the transaction that commits it, if one does.
    func growth(of id: String, by one: OffsetToCommit, of producer: Int64?) -> Int {
        var old = store.offset(id, one.topic, one.partition)
        let place = OffsetPlace(topic: one.topic, partition: one.partition)
        // One transaction may always renew an offset; each further one needs room of its own.
        if let producer, let pending = store.groups[id]?.pending[place] {
            old = pending[producer]?.offset
        }
        return max(0, one.offset.byteCount - (old?.byteCount ?? 0))
    }
}
