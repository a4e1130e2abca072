import Backup
import ClusterHarness
import Disk
import KafkaClient
import Model
import Synchronization
import Testing
import ToolSupport

@testable import BackupVerb

extension ClusterTests {
    @Suite("A backup of a topic that is cleaned meanwhile")
    struct BackupCompactionTests {
        @Test func `a key that is replaced during a backup is not lost`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("backup-compaction", shape) { cluster in
                try await eventually("the cluster takes the policy") {
                    let options = "--partitions 1 --config cleanup.policy=compact,delete"
                    return try await cluster.attempt("topic", "create t \(options)").isSuccess
                }
                try await cluster.succeed("produce", "t --key-separator =", input: "k=old\n")
                for topic in ["rows", "gone"] {
                    try await cluster.succeed("topic", "create \(topic) --partitions 1")
                    try await cluster.succeed("produce", topic, input: "1\n")
                }
                for group in ["stays", "leaves"] {
                    try await cluster.succeed("group", "reset \(group) rows --to 1 --yes")
                }
                let addresses = [Address(cluster.bootstrap)].compactMap(\.self)
                let client = ClusterClient(bootstrap: addresses)
                let folder = BackupFolder("\(cluster.directory)/files")
                try folder.lock().release()
                let run = try BackupRun(client, folder)
                try await run.prepare(["t", "row*", "gone"])
                try await cluster.succeed("topic", "create rows2 --partitions 1")
                try await cluster.succeed("produce", "rows2", input: "3\n")
                try await cluster.succeed("produce", "rows", input: "2\n")
                try await cluster.succeed("produce", "t --key-separator =", input: "k=new\n")
                // Compaction would do the same, but much later.
                try await cluster.succeed("topic", "trim t --partition 0 --before 1 --yes")
                try await run.copyRecords()
                try await cluster.succeed("topic", "delete gone --yes")
                try await eventually("the broker has forgotten the topic") {
                    try await client.describe(topics: nil).topics.allSatisfy { $0.name != "gone" }
                }
                try await cluster.succeed("group", "delete leaves")
                try await run.followCompaction()
                // A run that is killed here has the offsets of groups, but is not called whole.
                #expect(try folder.manifest().commits.map(\.group) == ["stays"])
                #expect(try !folder.manifest().lacks.isEmpty)
                try run.copyCommits()
                try run.requireNoneDeletedWithGaps()
                await client.close()
                try await cluster.succeed("restore", "\(folder.path) t --as copy")
                #expect(try await cluster.succeed("consume", "copy -e") == "new\n")
                // The other topics are as new as that key, and a deleted one stays whole.
                try await cluster.succeed("restore", "\(folder.path) rows --as later")
                #expect(try await cluster.succeed("consume", "later -e") == "1\n2\n")
                // So is one that fits and was made meanwhile.
                try await cluster.succeed("restore", "\(folder.path) rows2 --as added")
                #expect(try await cluster.succeed("consume", "added -e") == "3\n")
                #expect(run.state.withLock { $0.toldOf }.contains("rows2"))
                #expect(try folder.manifest().lacks.isEmpty)
            }
        }

        @Test func `a trim within a batch between two runs holds for the restore`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("backup-trimmed", shape) { cluster in
                let folder = "\(cluster.directory)/files"
                try await cluster.succeed("topic", "create t --partitions 1")
                try await cluster.succeed("produce", "t", input: "0\n")
                try await cluster.succeed("backup", "t --to \(folder)")
                try await cluster.succeed("produce", "t", input: "1\n2\n3\n4\n")
                try await cluster.succeed("topic", "trim t --partition 0 --before 3 --yes")
                try await cluster.succeed("backup", "t --to \(folder)")
                try await cluster.succeed("restore", "\(folder) t --as copy")
                #expect(try await cluster.succeed("consume", "copy -e") == "0\n3\n4\n")
            }
        }

        @Test func `a run fails if a topic is deleted before its new values are copied`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("backup-gaps-deleted", shape) { cluster in
                try await eventually("the cluster takes the policy") {
                    let options = "--partitions 1 --config cleanup.policy=compact,delete"
                    return try await cluster.attempt("topic", "create t \(options)").isSuccess
                }
                try await cluster.succeed("produce", "t --key-separator =", input: "k=old\n")
                let addresses = [Address(cluster.bootstrap)].compactMap(\.self)
                let client = ClusterClient(bootstrap: addresses)
                let folder = BackupFolder("\(cluster.directory)/files")
                try folder.lock().release()
                let run = try BackupRun(client, folder)
                try await run.prepare(["*"])
                try await cluster.succeed("produce", "t --key-separator =", input: "k=new\n")
                try await cluster.succeed("topic", "trim t --partition 0 --before 1 --yes")
                try await run.copyRecords()
                #expect(try await !run.hasNewPartitions())
                try await cluster.succeed("topic", "create late --partitions 1")
                try await eventually("it sees the topic") { try await run.hasNewPartitions() }
                try await cluster.succeed("topic", "delete t --yes")
                try await eventually("the broker has forgotten the topic") {
                    try await client.describe(topics: nil).topics.allSatisfy { $0.name != "t" }
                }
                try await run.followCompaction()
                #expect(throws: ToolFailure.self) { try run.requireNoneDeletedWithGaps() }
                await client.close()
            }
        }
    }
}
