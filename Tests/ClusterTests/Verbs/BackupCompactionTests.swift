import Backup
import ClusterHarness
import Disk
import KafkaClient
import Model
import Testing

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
                let addresses = [Address(cluster.bootstrap)].compactMap(\.self)
                let client = ClusterClient(bootstrap: addresses)
                let folder = BackupFolder("\(cluster.directory)/files")
                try folder.lock().release()
                let run = try BackupRun(client, folder)
                try await run.prepare(["t"])
                try await cluster.succeed("produce", "t --key-separator =", input: "k=new\n")
                // Compaction would do the same, but much later.
                try await cluster.succeed("topic", "trim t --partition 0 --before 1 --yes")
                try await run.copyRecords()
                try await run.followCompaction()
                try run.copyCommits()
                await client.close()
                try await cluster.succeed("restore", "\(folder.path) --as copy")
                #expect(try await cluster.succeed("consume", "copy -e") == "new\n")
            }
        }
    }
}
