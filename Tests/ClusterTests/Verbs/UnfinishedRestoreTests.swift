import Backup
import ClusterHarness
import KafkaClient
import Model
import Testing

@testable import RestoreVerb

extension ClusterTests {
    @Suite("What a restore says of the work that it leaves")
    struct UnfinishedRestoreTests {
        /// Runs a cluster that has lost `a` and `b`; in their backup group `g` wants record 4.
        private func run(_ name: String, _ body: (TestCluster) async throws -> Void) async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run(name, shape) { cluster in
                try await cluster.succeed("topic", "create a b --partitions 1")
                try await cluster.succeed("produce", "a", input: "1\n2\n3\n4\n5\n")
                try await cluster.succeed("topic", "trim a --before 2 --yes")
                try await cluster.succeed("group", "reset g a --to 3 --yes")
                try await cluster.succeed("backup", "a b --to files")
                try await cluster.succeed("topic", "delete a b --yes")
                try await eventually("the topics are gone") {
                    let names = try await cluster.succeed("topic", "list").split(separator: "\n")
                    return !names.contains("a") && !names.contains("b")
                }
                try await body(cluster)
            }
        }

        @Test func `a group that takes no offsets can be set later`() async throws {
            try await run("restore-group-later") { cluster in
                try await cluster.succeed("topic", "create other --partitions 1")
                // A share group refuses them, and needs no member for that.
                try await eventually("the name belongs to a share group") {
                    let reset = "reset busy other --share --to earliest --yes"
                    return try await cluster.attempt("group", reset).isSuccess
                }
                let folder = BackupFolder("\(cluster.directory)/files")
                var manifest = try folder.manifest()
                try #require(manifest.commits.count == 1)
                manifest.commits[0].group = "busy"
                try folder.save(manifest)
                let restore = try await cluster.attempt("restore", "files")
                let brokers = ShellWord.of(cluster.bootstrap)
                let advice = "reset --bootstrap \(brokers) --yes --to 1 busy a/0"
                #expect(restore.exit == .status(1), "\(restore.report)")
                #expect(restore.errors.contains("martlet group \(advice)\n"), "\(restore.report)")
                #expect(restore.errors.contains("a share group has this name"), "\(restore.report)")
                try await cluster.succeed("group", advice)
            }
        }

        @Test func `a failure names the topics that were not begun`() async throws {
            try await run("restore-not-begun") { cluster in
                let restore = try await cluster.attempt("restore", "files --replication-factor 3")
                #expect(restore.errors.contains("still to be restored: b\n"), "\(restore.report)")
            }
        }

        @Test func `the next restore names the topic that may not be whole`() async throws {
            try await run("restore-again") { cluster in
                try await cluster.succeed("restore", "files")
                let again = try await cluster.attempt("restore", "files")
                #expect(again.errors.contains("'a' exists already"), "\(again.report)")
                #expect(again.errors.contains("'b' may not be whole"), "\(again.report)")
            }
        }

        @Test func `a file that fails midway is named as the reason`() async throws {
            try await run("restore-bad-file") { cluster in
                let folder = BackupFolder("\(cluster.directory)/files")
                var saved = try #require(try folder.manifest().topics.first { $0.name == "a" })
                // This is found at the end of the file, while its batches are under way.
                saved.partitions[0].files[0].checksum ^= 1
                let addresses = [Address(cluster.bootstrap)].compactMap(\.self)
                let client = ClusterClient(bootstrap: addresses)
                let restore = TopicRestore(saved, commits: [], as: "r", from: folder, to: client)
                await #expect(throws: BackupError.self) {
                    try await restore.perform(replicationFactor: nil)
                }
                await client.close()
            }
        }

        @Test func `a quota for new partitions is waited for`() async throws {
            try await run("restore-quota") { cluster in
                let limit = "--limit controller_mutation_rate=1"
                try await cluster.succeed("topic", "create wide --partitions 15")
                try await cluster.succeed("topic", "create z --partitions 1")
                try await cluster.succeed("backup", "wide z --to more")
                try await cluster.succeed("topic", "delete wide z --yes")
                try await cluster.succeed("cluster", "quota --client-id martlet-restore \(limit)")
                let restored = try await cluster.succeed("restore", "more")
                #expect(restored.contains("restored topic 'z'"))
            }
        }

        @Test func `a quota that outlasts the timeout is named with the way on`() async throws {
            try await run("restore-long-quota") { cluster in
                let limit = "--limit controller_mutation_rate=0.001"
                try await cluster.succeed("cluster", "quota --client-id martlet-restore \(limit)")
                let restore = try await cluster.attempt("restore", "files --timeout 5")
                #expect(restore.exit == .status(1), "\(restore.report)")
                #expect(restore.errors.contains("'b' is still to be restored"), "\(restore.report)")
                #expect(restore.errors.contains("a longer --timeout"), "\(restore.report)")
            }
        }

        @Test func `the advice to delete a topic names the cluster`() async throws {
            try await run("restore-exists") { cluster in
                try await cluster.succeed("topic", "create a")
                let restore = try await cluster.attempt("restore", "files")
                #expect(restore.errors.contains("topic delete a --bootstrap "), "\(restore.report)")
            }
        }

        @Test func `a missing right is not taken for a topic that exists`() async throws {
            try await run("restore-no-right") { cluster in
                let broker = cluster.broker(1)
                #expect(try await broker.stop() == .status(0))
                try broker.addSetting("authorization: true\nsuper_users: [\"User:admin\"]")
                try broker.start()
                try await broker.waitUntilReady()
                let restore = try await cluster.attempt("restore", "files")
                #expect(restore.errors.contains("may not describe topic 'a'"), "\(restore.report)")
            }
        }

        @Test func `offsets of an earlier run are not set in silence`() async throws {
            try await run("restore-old-offsets") { cluster in
                let folder = BackupFolder("\(cluster.directory)/files")
                var manifest = try folder.manifest()
                manifest.topics[0].hasCommits = false
                try folder.save(manifest)
                let restore = try await cluster.attempt("restore", "files --partial")
                #expect(restore.isSuccess, "\(restore.report)")
                #expect(restore.errors.contains("'a' get the offsets of an earlier"))
            }
        }
    }
}
