import Backup
import KafkaClient
import Model
import Synchronization
import ToolSupport

// A key may get a new value behind the end that a run has noted. If compaction removes the old one
// before it is copied, the backup has neither.
extension BackupRun {
    private static let extraPassesMax = 3

    /// Copies what has come meanwhile, if records were missing in compacted partitions.
    ///
    /// A pass that finds no gap has all the values that have replaced the missing ones. Each pass
    /// takes all topics and groups: a compacted topic may say how far a program is in the others.
    func followCompaction() async throws {
        for _ in 0..<Self.extraPassesMax {
            try keepCommits()
            guard try await !topicsGrownBehindGaps().isEmpty else { return }
            let left = try await topicsLeft()
            guard !left.isEmpty else { return }
            let deleted = state.withLock { $0.topics }.subtracting(left)
            if !deleted.isEmpty { try copyCommits(of: deleted) }
            for name in deleted.sorted() {
                Terminal.say(
                    """
                    martlet backup: warning: '\(name)' was deleted after it was copied. The other \
                    topics get newer records, and groups newer offsets. What their transactions \
                    and programs have written to that name since is missing
                    """
                )
            }
            // The newer offsets of groups may stand for results in a topic that was made meanwhile.
            let added = try await client.describe(topics: nil).topics.filter(isNew).map(\.name)
            try await prepare(Array(left) + added)
            await tellOfNotCopied()
            try await copyRecords()
            try requireAllPartitions()
        }
        let behind = try await topicsGrownBehindGaps()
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

    /// The topics of this run that have not been deleted since it began.
    private func topicsLeft() async throws -> Set<String> {
        let (topics, ids) = state.withLock { ($0.topics, $0.ids) }
        let present = try await client.describe(topics: nil).topics
        return topics.intersection(present.filter { ids[$0.name] == $0.id }.map(\.name))
    }

    /// The compacted topics with partitions that had gaps in the last pass and have grown since.
    private func topicsGrownBehindGaps() async throws -> Set<String> {
        let (manifest, gapless) = state.withLock { ($0.manifest, $0.gaplessEnds) }
        var copied: [PartitionName: Int64] = [:]
        for topic in manifest.topics {
            let thinned = topic.partitions.filter {
                gapless[PartitionName(topic.name, $0.id)] ?? .max < $0.end
            }
            guard !thinned.isEmpty, await mayBeCompacted(topic) else { continue }
            for one in thinned { copied[PartitionName(topic.name, one.id)] = one.next }
        }
        guard !copied.isEmpty else { return [] }
        let left = try await topicsLeft()
        let deleted = Set(copied.keys.map(\.topic)).subtracting(left)
        state.withLock { $0.deletedWithGaps.formUnion(deleted) }
        let names = copied.keys.filter { left.contains($0.topic) }
        let stable = await client.lastStableOffsets(of: names)
        // One that does not answer may have grown.
        return Set(names.filter { stable[$0] ?? .max > copied[$0] ?? 0 }.map(\.topic))
    }

    private func mayBeCompacted(_ topic: BackupManifest.Topic) async -> Bool {
        // Its name may be that of another topic by now.
        if topic.settings["cleanup.policy"]?.contains("compact") == true { return true }
        let configs = try? await client.configs(ofTopic: topic.name)
        return configs?.first { $0.name == "cleanup.policy" }?.value?.contains("compact") != false
    }
}
