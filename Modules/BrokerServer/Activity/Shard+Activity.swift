import ActivityLog
import Model

extension Shard {
    /// How many committed offsets one look adds up; the groups beyond them have no history.
    private static let notedOffsetsMax = 20_000

    /// What has happened here since the last call, and where partitions and groups stand.
    func takeActivity() -> ActivityNotes {
        var notes = ActivityNotes()
        topicActivity.look(at: table)
        notes.topics = topicActivity.topics
        notes.levels[.logBytes] = Double(topicActivity.logBytes)
        notes.commits = commits()
        addShareGroups(to: &notes)
        return notes
    }

    /// Notes for each share group the offset that lies its lag before the end of the partition.
    ///
    /// So its lag is found like that of other groups. Its start offset would not do: records behind
    /// it may be done.
    private func addShareGroups(to notes: inout ActivityNotes) {
        var room = Self.notedOffsetsMax
        for leader in shares.leaders.values {
            guard let partition = leader.partition, partition.shares.groups.count <= room else {
                continue
            }
            room -= partition.shares.groups.count
            let end = partition.highWatermark.rawValue
            for (group, deliveries) in partition.shares.groups {
                let reader = ActivityNotes.Reader(group: group, topic: partition.topic)
                notes.commits[reader, default: OffsetNotes()]
                    .add(end - deliveries.lag(behind: end), of: partition.id)
            }
        }
    }

    private func commits() -> [ActivityNotes.Reader: OffsetNotes] {
        var found: [ActivityNotes.Reader: OffsetNotes] = [:]
        var room = Self.notedOffsetsMax
        for part in coordinator.sortedPartitions {
            guard case .active = part.phase else { continue }
            for (id, group) in part.store.groups {
                room -= 1
                guard room > 0 else { return found }
                guard id.utf8.count <= TopicMetrics.groupBytesMax else { continue }
                for (topic, partitions) in group.offsets where partitions.count <= room {
                    room -= partitions.count
                    var offsets = OffsetNotes()
                    // Clients take a negative offset to mean that there is none.
                    let known = partitions.filter { $0.value.offset >= 0 }
                    guard !known.isEmpty else { continue }
                    for (number, committed) in known { offsets.add(committed.offset, of: number) }
                    found[ActivityNotes.Reader(group: id, topic: topic)] = offsets
                }
            }
        }
        return found
    }
}
