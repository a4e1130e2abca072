import ActivityLog
import Model

/// What the history knows of the topics of one shard, kept from one look to the next.
///
/// An idle partition costs a look the comparison of five numbers. Only the topics in which
/// something has changed are added up again.
/// - Thread: the shard's event loop.
struct TopicActivity {
    /// What a look has found of a partition.
    private struct Found: Equatable {
        var traffic = Traffic()
        var bytes: UInt64 = 0
        /// Where it ends; -1 unless it is led here.
        var end: Int64 = -1
    }

    /// A topic of clients.
    private struct Hosted {
        let name: String
        /// Its partitions' numbers, and where they stand in the table.
        var partitions: [(id: Int32, place: Int)] = []
    }

    /// The topics of clients that are led here, or had traffic since the look before.
    private(set) var topics: [String: ActivityNotes.Topic] = [:]
    /// The bytes of all replicas.
    private(set) var logBytes: UInt64 = 0
    /// The generation of the table to which the places belong.
    private var generation: UInt64?
    /// For each partition of the table: its place in `hosted` unless it is internal, and its state.
    private var partitions: [(topic: Int?, found: Found)] = []
    private var hosted: [Hosted] = []

    /// Takes the traffic of all partitions; returns how many topics were added up again.
    @discardableResult
    mutating func look(at table: PartitionTable) -> Int {
        if generation != table.generation { regroup(table) }
        var changed: Set<Int> = []
        logBytes = 0
        for (place, partition) in table.all.enumerated() {
            let found = Found(
                traffic: partition.traffic,
                bytes: partition.storedBytes,
                end: partition.isConfirmedLeader ? partition.highWatermark.rawValue : -1
            )
            logBytes &+= found.bytes
            if found.traffic != Traffic() { partition.traffic = Traffic() }
            guard found != partitions[place].found else { continue }
            partitions[place].found = found
            if let topic = partitions[place].topic { changed.insert(topic) }
        }
        for topic in changed { topics[hosted[topic].name] = sum(of: hosted[topic]) }
        return changed.count
    }

    private mutating func regroup(_ table: PartitionTable) {
        (generation, topics, partitions, hosted) = (table.generation, [:], [], [])
        var places: [String: Int] = [:]
        for (place, partition) in table.all.enumerated() {
            if places[partition.topic] == nil, partition.holdsClientRecords {
                places[partition.topic] = hosted.count
                hosted.append(Hosted(name: partition.topic))
            }
            let topic = places[partition.topic]
            partitions.append((topic, Found()))
            if let topic { hosted[topic].partitions.append((partition.id, place)) }
        }
    }

    private func sum(of topic: Hosted) -> ActivityNotes.Topic? {
        var notes = ActivityNotes.Topic()
        for (id, place) in topic.partitions {
            let found = partitions[place].found
            notes.traffic.add(found.traffic)
            guard found.end >= 0 else { continue }
            notes.bytes &+= Int64(clamping: found.bytes)
            notes.ends.add(found.end, of: id)
        }
        return notes.ends.hasAny || notes.traffic != Traffic() ? notes : nil
    }
}
