import Model
import NIOCore

/// One look at all groups of a partition, for offsets to delete.
///
/// There can be millions of offsets, so it goes group by group, over many turns of the loop.
/// Meanwhile `CommittedOffsets` hides the offsets of deleted topics.
struct OffsetsSweep {
    /// Whether it also deletes what was kept for too long.
    fileprivate(set) var expires = false
    /// The groups that it has not looked at yet.
    fileprivate(set) var groups: [String] = []
}

extension OffsetsPartition {
    /// Begins to delete the offsets of topics that were just deleted.
    func deleteOffsets(ofTopics names: Set<String>) {
        guard case .active = phase else { return }
        // Offsets without a stamp cannot wait: they would count for a new topic of the same name.
        let old = store.groups.filter { $0.value.unstampedCount > 0 }.map(\.key)
        writeTombstones(
            old.flatMap { store.tombstones(of: $0) { $1 == nil && names.contains($0) } }
        )
        planSweep()
    }

    /// Plans a search for offsets of deleted topics, after the sweep that is under way.
    func planSweep(expires: Bool = false) {
        guard case .active = phase else { return }
        if nextSweep == nil { nextSweep = OffsetsSweep() }
        if expires { nextSweep?.expires = true }
    }

    /// Whether a sweep is planned or under way.
    var hasSweep: Bool { nextSweep != nil || !sweep.groups.isEmpty }

    /// Sweeps the next group; returns what that has cost, counted in offsets.
    func sweepGroup() -> Int {
        if sweep.groups.isEmpty, let next = nextSweep {
            (sweep, nextSweep) = (next, nil)
            sweep.groups = store.groups.keys
        }
        guard let id = sweep.groups.popLast(), let count = store.groups[id]?.offsetCount else {
            return 1
        }
        let isDeleted = isTopicDeleted()
        writeTombstones(store.tombstones(of: id) { $1.map(isDeleted) == true })
        if sweep.expires { expireOffsets(of: id) }
        // A group may take a batch of its own, which costs more than a record.
        return count + 10
    }

    /// Deletes what a group has kept for too long, and an empty group that keeps nothing.
    ///
    /// That is what a group without members has committed, and offsets of topics that its members
    /// read no more.
    private func expireOffsets(of id: String) {
        guard committing[id] == nil, modernWrites[id] == nil, let now = clock().retentionTime else {
            return
        }
        let retention = settings.offsetsRetention.nanoseconds / 1_000_000
        var used: Set<String>?
        if let live = modern[id] {
            // As in Kafka, a share group stays until it is deleted.
            guard live.group.kind == .consumer else { return }
            guard live.group.knowsTopicsInUse else { return }
            if !live.group.members.isEmpty { used = live.group.topicsInUse }
        }
        if let group = groups[id], !group.isIdle {
            // Subscriptions may be long: they are read only if there is anything old.
            guard group.state == .stable, let stored = store.groups[id],
                !store.expired(id, now: now, retention: retention, besides: []).isEmpty,
                let topics = group.topicsInUse(among: Set(stored.offsets.keys))
            else { return }
            used = topics
        } else if let group = groups[id],
            store.groups[id]?.image?.members.isEmpty == false
        {
            // The log has refused the record that says since when the group is empty.
            write([.group(id, group.image)]) { _ in }
            return
        }
        let records = store.expired(id, now: now, retention: retention, besides: used)
        let isGone = records.contains(.group(id, nil))
        if isGone { forget(id) }
        writeTombstones(records)
        if isGone, let live = modern[id] { dissolve(live, with: []) { _ in } }
    }

    /// Writes tombstones; leaves out offsets that a commit or an open transaction is changing.
    private func writeTombstones(_ records: [OffsetsRecord]) {
        let records = records.filter { record in
            guard case .offset(let group, let topic, let partition, _) = record else { return true }
            let place = OffsetPlace(topic: topic, partition: partition)
            return committing[group]?[place] == nil && !store.isPending(group, place)
        }
        // Whatever a failed write leaves behind is found again by the next check.
        write(records) { _ in }
    }
}
