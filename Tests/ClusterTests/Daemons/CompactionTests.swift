import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// Topics that keep the latest record of each key: on every replica, whatever happens.
    @Suite("Compacted topics")
    struct CompactionTests {
        private static let keys = 1_000
        private static let rounds = 100

        /// The value of a key in a round; nil if it is deleted then.
        private static func value(_ key: Int, in round: Int) -> String? {
            (key + round) % 9 == 0 ? nil : "\(round)-\(String(repeating: "v", count: 40))"
        }

        /// Sends all keys once; an empty value becomes a null, which deletes its key.
        private func produce(_ round: Int, to cluster: TestCluster) async throws {
            let lines = (0..<Self.keys)
                .map { "\($0):\(Self.value($0, in: round) ?? "")\n" }.joined()
            let sent = try await runCommand(
                "kcat",
                [
                    "-P", "-b", cluster.bootstrap, "-t", "table", "-K:", "-Z",
                    "-X", "acks=all", "-X", "enable.idempotence=true",
                ],
                input: lines,
                in: "/tmp"
            )
            try #require(sent.isSuccess, "\(sent.report)")
        }

        /// What a consumer finds: the keys with their last values.
        private func read(_ cluster: TestCluster) async throws -> [String: String] {
            let read = try await runCommand(
                "kcat",
                [
                    "-C", "-b", cluster.bootstrap, "-t", "table", "-o", "beginning", "-e", "-q",
                    "-Z", "-f", "%k:%s\\n",
                ],
                in: "/tmp"
            )
            try #require(read.isSuccess, "\(read.report)")
            var table: [String: String] = [:]
            for line in read.output.split(separator: "\n") {
                let parts = line.split(separator: ":", maxSplits: 1)
                guard parts.count == 2 else { continue }
                table[String(parts[0])] = parts[1] == "NULL" ? nil : String(parts[1])
            }
            return table
        }

        /// What lies on a broker's disk: the keys with their last values, and how many records.
        private static func dump(
            _ broker: ServerProcess
        ) async throws -> (table: [String: String], count: Int) {
            let dump = try await runCommand(
                Places.product("martlet-log"),
                ["dump", broker.dataDirectory, "--values"],
                in: "/tmp"
            )
            var (table, count) = ([String: String](), 0)
            for line in dump.output.split(separator: "\n") where line.hasPrefix("    ") {
                // Offset, time, key and value.
                let words = line.split(separator: " ")
                try #require(words.count == 4, "\(line)")
                let value = words[3] == "null" ? nil : String(words[3].dropFirst().dropLast())
                table[String(words[2].dropFirst().dropLast())] = value
                count += 1
            }
            return (table, count)
        }

        @Test func `every replica ends with the latest value of each key`() async throws {
            try await TestCluster.run("compaction") { cluster in
                try await eventually("every daemon can clean logs") {
                    cluster.controllers.contains { $0.logTail.contains("uses feature level ") }
                }
                let created = try await runCommand(
                    Places.product("martlet-topic"),
                    [
                        "create", "table", "--partitions", "1", "--replication-factor", "3",
                        "--config", "cleanup.policy=compact", "--config", "segment.bytes=1048576",
                        "--config", "delete.retention.ms=1000", "--bootstrap", cluster.bootstrap,
                    ],
                    in: cluster.directory
                )
                try #require(created.isSuccess, "\(created.report)")
                _ = try await cluster.partitionsInSync("table")
                for round in 0..<Self.rounds {
                    // One broker after the other dies at any moment, and comes back a while later.
                    let victim = cluster.broker(round / 10 % 3 + 1)
                    if round % 10 == 3 { victim.send(SIGKILL) }
                    if round % 10 == 7 { try victim.start() }
                    try await produce(round, to: cluster)
                }
                var table: [String: String] = [:]
                for key in 0..<Self.keys {
                    table["\(key)"] = Self.value(key, in: Self.rounds - 1)
                }
                for broker in cluster.brokers { try await broker.waitUntilReady() }
                _ = try await cluster.partitionsInSync("table")
                for broker in cluster.brokers {
                    // Only the segment that grows is whole.
                    // A copy that is in sync may still lack the last rounds.
                    try await eventually("\(broker.dataDirectory) is up to date and cleaned") {
                        let found = try await Self.dump(broker)
                        return found.count < Self.keys * Self.rounds / 2 && found.table == table
                    }
                }
                #expect(try await read(cluster) == table)
                for broker in cluster.brokers {
                    #expect(try await broker.stop() == .status(0))
                    #expect(try await Self.dump(broker).table == table, "\(broker.dataDirectory)")
                }
            }
        }
    }
}
