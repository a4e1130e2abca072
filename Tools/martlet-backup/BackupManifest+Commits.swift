import Backup
import KafkaClient
import Model

extension BackupManifest {
    /// Takes the offsets of groups; only after the records of their pass are copied.
    mutating func take(_ found: GroupCommits, of topics: Set<String>) {
        // A group that could not be asked may still exist: its old offsets are better than none.
        commits.removeAll { topics.contains($0.topic) && found.offsets[$0.group] != nil }
        for (group, offsets) in found.offsets {
            for (name, committed) in offsets where topics.contains(name.topic) {
                commits.append(
                    BackupManifest.Commit(
                        group: group,
                        topic: name.topic,
                        partition: name.partition,
                        offset: committed.offset,
                        note: committed.note
                    )
                )
            }
        }
        commits.sort {
            ($0.group, $0.topic, $0.partition) < ($1.group, $1.topic, $1.partition)
        }
    }
}
