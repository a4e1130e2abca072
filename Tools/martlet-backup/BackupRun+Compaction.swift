import Backup
import KafkaClient
import Model
import Synchronization
import ToolSupport

// A key may get a new value behind the end that a run has noted. If compaction removes the old one
// before it is copied, the backup has neither.
extension BackupRun {
    private static let extraPassesMax = 3

    /// Copies what has come meanwhile to compacted partitions in which records were missing.
    ///
    /// A pass that finds no gap has all the values that have replaced the missing ones.
    func followCompaction() async throws {
        for _ in 0..<Self.extraPassesMax {
            let ends = try await newEndsBehindGaps()
            guard !ends.isEmpty else { return }
            state.withLock { state in
                for (place, topic) in state.manifest.topics.enumerated() {
                    for (number, partition) in topic.partitions.enumerated() {
                        guard let end = ends[PartitionName(topic.name, partition.id)] else {
                            continue
                        }
                        state.manifest.topics[place].partitions[number].end = end.offset
                        state.manifest.topics[place].partitions[number].epoch = end.epoch
                    }
                }
            }
            try await copyRecords()
            try requireAllPartitions()
        }
        let behind = Set(try await newEndsBehindGaps().keys.map(\.topic))
        for topic in state.withLock({ $0.manifest.topics }) where behind.contains(topic.name) {
            // Delays leave gaps among the newest records, too.
            guard topic.settings["martlet.delay.enable"] != "true" else { continue }
            Terminal.say(
                """
                martlet backup: warning: '\(topic.name)' is cleaned faster than it is copied, so \
                keys may be missing. Raise its min.compaction.lag.ms, and run the backup again
                """
            )
        }
    }

    /// The ends of compacted partitions that had gaps in the last pass and have grown since.
    private func newEndsBehindGaps() async throws -> [PartitionName: LogMark] {
        let (manifest, gapless) = state.withLock { ($0.manifest, $0.gaplessEnds) }
        var copied: [PartitionName: Int64] = [:]
        var topics: [BackupManifest.Topic] = []
        for topic in manifest.topics {
            let thinned = topic.partitions.filter {
                gapless[PartitionName(topic.name, $0.id)] ?? .max < $0.end
            }
            guard !thinned.isEmpty, await mayBeCompacted(topic.name) else { continue }
            for one in thinned { copied[PartitionName(topic.name, one.id)] = one.next }
            topics.append(topic)
        }
        guard !copied.isEmpty else { return [:] }
        let latest = try await client.ends(of: Array(copied.keys))
        // With a new epoch in the manifest, no later run would see such a loss.
        try await refuseLosses(since: topics, ends: latest)
        let stable = await client.lastStableOffsets(of: Array(copied.keys))
        var ends: [PartitionName: LogMark] = [:]
        for (name, mark) in latest {
            let end = min(mark.offset, stable[name] ?? .max)
            if end > copied[name] ?? .max { ends[name] = LogMark(offset: end, epoch: mark.epoch) }
        }
        return ends
    }

    private func mayBeCompacted(_ topic: String) async -> Bool {
        let configs = try? await client.configs(ofTopic: topic)
        return configs?.first { $0.name == "cleanup.policy" }?.value?.contains("compact") != false
    }
}
