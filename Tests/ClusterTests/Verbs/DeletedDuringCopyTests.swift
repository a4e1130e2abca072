import Backup
import ClusterHarness
import KafkaClient
import Model
import Testing
import ToolSupport

@testable import BackupVerb
@testable import RestoreVerb

extension ClusterTests {
    @Suite("A topic that is deleted while it is copied")
    struct DeletedDuringCopyTests {
        @Test func `a new topic is not taken for the deleted one of its name`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("deleted-during-copy", shape) { cluster in
                let folder = BackupFolder("\(cluster.directory)/files")
                try await cluster.succeed("topic", "create t --partitions 1")
                try await cluster.succeed("produce", "t", input: "old\n")
                try await cluster.succeed("backup", "t --to \(folder.path)")
                let addresses = [Address(cluster.bootstrap)].compactMap(\.self)
                let client = ClusterClient(bootstrap: addresses)
                let saved = try #require(try folder.manifest().topics.first)
                let restore = TopicRestore(saved, commits: [], as: "r", from: folder, to: client)
                try await restore.perform(replicationFactor: nil)
                let backup = try BackupRun(client, folder)
                try await backup.prepare(["t", "r"])
                #expect(await backup.deletion(behind: .timedOut("a fetch")) == nil)
                let old = try await client.describe(topics: ["r"]).topics
                let id = old.first?.id
                try await cluster.succeed("topic", "delete r --yes")
                try await cluster.succeed("topic", "create r --partitions 1")
                try await eventually("the broker knows the new topic") {
                    try await client.describe(topics: ["r"]).topics.contains { $0.replaces(id) }
                }
                await #expect(throws: KafkaClientError.replaced("r")) {
                    try await restore.writeRecords(expired: 0..<0)
                }
                await #expect(throws: KafkaClientError.replaced("r")) {
                    try await backup.refuseReplaced(old)
                }
                #expect(try await cluster.succeed("consume", "r -e") == "")
                let failure = await backup.deletion(behind: .timedOut("a fetch"))
                #expect(failure?.message.hasPrefix("topic 'r' was deleted") == true)
                await client.close()
            }
        }
    }
}
