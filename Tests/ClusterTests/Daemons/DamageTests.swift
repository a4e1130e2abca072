import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// Single records that are damaged on disk while a daemon is down.
    @Suite struct DamageTests {
        private static let count = 50

        private static func lines(_ topic: String, _ numbers: Range<Int>) -> [String] {
            numbers.map { "\($0) \(topic)-record-\(100 + $0)" }
        }

        @Test func `one changed byte in the write-ahead log costs nobody anything`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("byte", shape) { cluster in
                for topic in ["a", "b", "c"] {
                    try await cluster.fill(topic, Self.count, copies: 1)
                }
                let broker = cluster.broker(1)
                try await eventually("the record in a segment") {
                    LogDamage.isInSegment("b-record-125", in: broker.dataDirectory)
                }
                broker.send(SIGKILL)
                try LogDamage.spoil("b-record-125", in: broker.dataDirectory, segments: false)
                try broker.start()
                try await broker.waitUntilReady()
                for topic in ["a", "b", "c"] {
                    let found = try await cluster.read(topic, from: 0, count: Self.count)
                    #expect(found == Self.lines(topic, 0..<Self.count))
                }
                try await broker.untilLogged("the file is set aside")
            }
        }

        @Test func `nobody names a leader that a damaged copy has cost its majority`() async throws
        {
            try await TestCluster.run("stepdown") { cluster in
                try await cluster.fill("pair", 3, copies: 2)
                let pair = try await cluster.partitionsInSync("pair")[0]
                let follower = try #require(pair.replicas.first { $0.id != pair.leader })
                let victim = cluster.broker(follower.id)
                try await eventually("the records in a segment") {
                    LogDamage.isInSegment("pair-record-102", in: victim.dataDirectory)
                }
                #expect(try await victim.stop() == .status(0))
                try LogDamage.removePartitions(in: victim.dataDirectory)
                try victim.start()
                try await victim.waitUntilReady()
                let counted = #""partitions_without_leader":1"#
                try await victim.untilHealth("503", counted)
                for broker in cluster.brokers {
                    try await eventually("broker \(broker.number) names no leader") {
                        let topic = try await cluster.metadata("pair", from: broker).topics.first
                        return topic?.partitions.first?.leader == -1
                    }
                }
                try await cluster.controllers[0].untilHealth("200", counted)
            }
        }

        @Test func `a damaged broker does not rely on a leader that has died`() async throws {
            try await TestCluster.run("deadleader") { cluster in
                try await cluster.fill("three", 3, copies: 3)
                let leader = try await cluster.partitionsInSync("three")[0].leader
                let victim = cluster.broker(leader % 3 + 1)
                try await eventually("the records in a segment") {
                    LogDamage.isInSegment("three-record-102", in: victim.dataDirectory)
                }
                #expect(try await victim.stop() == .status(0))
                try LogDamage.removePartitions(in: victim.dataDirectory)
                cluster.broker(leader).send(SIGKILL)
                try victim.start()
                try await victim.waitUntilReady()
                try await cluster.controllers[0].untilHealth("200", "2 brokers online")
                try await cluster.untilStatus("1 without leader")
                try await victim.untilHealth("503", #""partitions_without_leader":1"#)
            }
        }

        @Test func `a broker that cannot start says what helps, and that helps`() async throws {
            try await TestCluster.run("remedy") { cluster in
                try await cluster.create("orders", partitions: 3)
                let broker = cluster.broker(2)
                let directory = broker.dataDirectory
                #expect(try await broker.stop() == .status(0))
                truncate("\(directory)/broker.json", 9)
                try broker.start()
                #expect(try await broker.untilEnded() == .status(78), "\(broker.logTail)")
                try await broker.untilLogged("move this one file away and start brokerd again")
                unlink("\(directory)/broker.json")
                // What cannot be read at all is no matter of the settings.
                mkdir("\(directory)/broker.json", 0o700)
                mkdir("\(directory)/broker.json/filler", 0o700)
                try broker.start()
                #expect(try await broker.untilEnded() == .status(74), "\(broker.logTail)")
                Places.remove("\(directory)/broker.json")
                try broker.start()
                try await broker.waitUntilReady()
                _ = try await cluster.partitionsInSync("orders")

                #expect(try await broker.stop() == .status(0))
                // Without broker.json, the replicas still show whose directory it is.
                let other = cluster.broker(3)
                other.send(SIGKILL)
                _ = try await other.untilEnded()
                unlink("\(directory)/broker.json")
                rename(other.dataDirectory, "\(cluster.directory)/away")
                rename(directory, other.dataDirectory)
                try other.start()
                #expect(try await other.untilEnded() == .status(78), "\(other.logTail)")
                rename(other.dataDirectory, directory)
                rename("\(cluster.directory)/away", other.dataDirectory)
                try other.start()
                try await other.waitUntilReady()

                for name in ["a", "b"] { truncate("\(directory)/checkpoint.\(name)", 99) }
                try broker.start()
                #expect(try await broker.untilEnded() == .status(74), "\(broker.logTail)")
                try await broker.untilLogged("move \(directory) away and start brokerd again")
                Places.remove(directory)
                try broker.start()
                try await broker.waitUntilReady()
                _ = try await cluster.partitionsInSync("orders")
            }
        }

        @Test func `a damaged batch without another copy is named, and the rest is served`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("batch", shape) { cluster in
                try await cluster.fill("b", Self.count, copies: 1)
                let broker = cluster.broker(1)
                #expect(try await broker.stop() == .status(0))
                try LogDamage.spoil("b-record-125", in: broker.dataDirectory, segments: true)
                try broker.start()
                try await broker.waitUntilReady()
                #expect(try await cluster.read("b", from: 0, count: 25) == Self.lines("b", 0..<25))
                #expect(
                    try await cluster.read("b", from: 26, count: 24) == Self.lines("b", 26..<50)
                )
                #expect(try await cluster.read("b", from: 25, count: 1) == [])
                try await broker.untilLogged("offsets 25 to 25) is damaged")
                let status = try await cluster.untilStatus("1 broker needs attention")
                #expect(status.contains("broker 1: damaged data in 1 copy"), "\(status)")
                try await cluster.produce("b", ["b-record-150"])
                #expect(try await cluster.read("b", from: 50, count: 1) == Self.lines("b", 50..<51))
                for (first, isSound) in [(25, false), (26, true)] {
                    try await cluster.succeed("topic", "trim b --before \(first) --yes")
                    #expect(try await broker.stop() == .status(0))
                    let verified = try await runCommand(
                        Places.product("martlet-log"),
                        ["verify", broker.dataDirectory],
                        in: cluster.directory
                    )
                    #expect(verified.isSuccess == isSound, "\(verified.report)")
                    guard !isSound else { break }
                    try broker.start()
                    try await broker.waitUntilReady()
                }
            }
        }

        @Test
        func `a partition whose only disk is lost begins again, and the old one does no harm`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("empty", shape) { cluster in
                try await cluster.fill("e", 3, copies: 1)
                let broker = cluster.broker(1)
                func changeDisk(keepingItAs name: String, for other: String) async throws {
                    #expect(try await broker.stop() == .status(0))
                    rename(broker.dataDirectory, "\(cluster.directory)/\(name)")
                    rename("\(cluster.directory)/\(other)", broker.dataDirectory)
                    try broker.start()
                    try await broker.waitUntilReady()
                }
                func empty() async throws -> CommandResult {
                    let order = ["recover", "e/0", "--empty", "--first-offset", "70", "--yes"]
                    return try await runCommand(
                        Places.product("martlet-topic"),
                        order + ["--bootstrap", cluster.bootstrap],
                        in: cluster.directory
                    )
                }
                try await cluster.controllers[0].untilLogged("uses feature level ")
                #expect(try await empty().exit == .status(1), "its copy is there")
                try await changeDisk(keepingItAs: "old", for: "none")
                let balanced = try await cluster.attempt("cluster", "leader --balance")
                #expect(balanced.errors.contains("did not take over"), "\(balanced.report)")
                let emptied = try await empty()
                try #require(emptied.isSuccess, "\(emptied.report)")
                try await cluster.produce("e", ["new"])
                try await changeDisk(keepingItAs: "new", for: "old")
                #expect(try await cluster.metadata("e").topics[0].partitions[0].leader == -1)
                try await changeDisk(keepingItAs: "old", for: "new")
                #expect(try await cluster.read("e", from: 70, count: 1) == ["70 new"])
            }
        }

        @Test func `records damaged on two of three brokers are given back by the others`()
            async throws
        {
            try await TestCluster.run("repair") { cluster in
                try await cluster.fill("r", Self.count, copies: 3)
                // Only two of the copies are sure to have the records so far.
                for broker in cluster.brokers {
                    try await eventually("broker \(broker.number) has the last record") {
                        LogDamage.isInSegment("r-record-149", in: broker.dataDirectory)
                    }
                }
                for broker in cluster.brokers { #expect(try await broker.stop() == .status(0)) }
                for (number, record) in [(1, 105), (1, 130), (2, 111), (2, 131)] {
                    let directory = cluster.broker(number).dataDirectory
                    try LogDamage.spoil("r-record-\(record)", in: directory, segments: true)
                }
                for broker in cluster.brokers { try broker.start() }
                for broker in cluster.brokers { try await broker.waitUntilReady() }
                // Whoever leads: each of them in turn has to, while another one is away.
                for broker in cluster.brokers {
                    let found = try await cluster.read("r", from: 0, count: Self.count)
                    #expect(found == Self.lines("r", 0..<Self.count))
                    broker.send(SIGKILL)
                    try await eventually("another leader") {
                        try await cluster.metadata("r").topics[0].partitions[0].leader
                            != broker.number
                    }
                    let again = try await cluster.read("r", from: 0, count: Self.count)
                    #expect(again == Self.lines("r", 0..<Self.count))
                    try broker.start()
                    try await broker.waitUntilReady()
                    _ = try await cluster.partitionsInSync("r")
                }
                let logs = cluster.controllers.map { readFile($0.logFile) }.joined()
                #expect(!logs.contains("is lost or damaged"), "no replica was retired")
            }
        }

        @Test func `a byte that changes on disk is found and mended while everything runs`()
            async throws
        {
            try await TestCluster.run("scrub") { cluster in
                try await cluster.fill("s", Self.count, copies: 3)
                _ = try await cluster.partitionsInSync("s")
                let sound = try await cluster.scrub("s")
                #expect(sound.isSuccess, "\(sound.report)")
                #expect(!sound.output.contains("checksum"), "\(sound.report)")
                let json = try await cluster.attempt("log", "scrub s --json")
                #expect(json.isSuccess && json.output.contains("is_in_sync"), "\(json.report)")
                let victim = cluster.broker(2)
                try await cluster.spoil("s-record-125", on: victim.number)
                let mended = try await cluster.scrub("s")
                #expect(mended.isSuccess, "\(mended.report)")
                #expect(mended.output.contains("broker 2: entry"), "\(mended.report)")
                try await victim.untilLogged("offsets 25 to 25) is damaged")
                try await victim.untilLogged("is whole again, as broker")
                let verified = try await runCommand(
                    Places.product("martlet-log"),
                    ["verify"] + cluster.brokers.map(\.dataDirectory),
                    in: cluster.directory
                )
                #expect(verified.isSuccess, "\(verified.report)")
                let unknown = try await cluster.scrub("nowhere")
                #expect(unknown.exit == .status(1), "\(unknown.report)")
            }
        }

        @Test func `a scrub does not wait for the repair of an only copy`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("unrepaired", shape) { cluster in
                try await cluster.fill("s", Self.count, copies: 1)
                try await cluster.spoil("s-record-125", on: 1)
                let scrubbed = try await cluster.attempt("log", "scrub s --timeout 86400")
                #expect(scrubbed.exit == .status(1), "\(scrubbed.report)")
                #expect(scrubbed.output.contains("DAMAGED"), "\(scrubbed.report)")
            }
        }

        @Test func `only a leader can tell a scrub that a copy is in sync`() async throws {
            try await TestCluster.run("unled") { cluster in
                try await cluster.fill("u", Self.count, copies: 3)
                let left = try await cluster.partitionsInSync("u")[0].leader % 3 + 1
                for broker in cluster.brokers where broker.number != left { broker.send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata(from: cluster.broker(left)).brokers.count == 1
                }
                let scrubbed = try await cluster.scrub("u")
                #expect(scrubbed.exit == .status(1), "\(scrubbed.report)")
                #expect(scrubbed.output.contains("may be behind"), "\(scrubbed.report)")
                #expect(scrubbed.output.contains("the broker is away"), "\(scrubbed.report)")
            }
        }

        @Test func `a copy that stays alone after a move is repaired first`() async throws {
            try await TestCluster.run("alone") { cluster in
                try await cluster.fill("a", Self.count, copies: 3)
                let leader = try await cluster.partitionsInSync("a")[0].leader
                let victim = leader % 3 + 1
                try await cluster.spoil("a-record-125", on: victim)
                try await cluster.succeed("cluster", "reassign a/0 --to \(victim) --yes")
                // The brokers hear of the end one after the other.
                for broker in cluster.brokers {
                    try await eventually("broker \(broker.number) knows the only copy") {
                        let heard = try await cluster.metadata("a", from: broker)
                        guard let now = heard.topics.first?.partitions.first else { return false }
                        return now.replicas.map(\.id) == [victim] && now.isrs.map(\.id) == [victim]
                    }
                }
                let scrubbed = try await cluster.scrub("a")
                #expect(scrubbed.isSuccess, "\(scrubbed.report)")
            }
        }

        @Test func `the copies that are left repair each other before a recovery`() async throws {
            var shape = ClusterShape()
            shape.brokers = 4
            try await TestCluster.run("verified", shape) { cluster in
                for topic in ["a", "b"] { try await cluster.fill(topic, Self.count, copies: 4) }
                for number in [1, 2] {
                    try await cluster.spoil("a-record-11\(number)", on: number)
                    try await cluster.spoil("b-record-110", on: number)
                }
                for number in [3, 4] { cluster.broker(number).send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 2
                }
                let refused = try await cluster.attempt("topic", "recover b/0 --yes --timeout 3")
                #expect(refused.errors.contains("is still damaged"), "\(refused.report)")
                try await cluster.succeed("topic", "recover b/0 --yes --no-verify")
                try await cluster.succeed("topic", "recover a/0 --yes")
                let found = try await cluster.read("a", from: 0, count: Self.count)
                #expect(found == Self.lines("a", 0..<Self.count))
                for number in [1, 2] {
                    try await cluster.broker(number).untilLogged("is whole again, as broker")
                }
            }
        }
    }
}

extension TestCluster {
    /// Creates a topic of one partition with so many records, each in a batch of its own.
    fileprivate func fill(_ topic: String, _ count: Int, copies: Int) async throws {
        let created = try await script(
            ClusterTests.path("create_topic.py"),
            [bootstrap, topic, "1", "\(copies)"]
        )
        try #require(created.isSuccess, "\(created.report)")
        try await produce(topic, (0..<count).map { "\(topic)-record-\(100 + $0)" })
    }

    fileprivate func produce(_ topic: String, _ records: [String]) async throws {
        let settings = ["-X", "batch.num.messages=1", "-X", "acks=all"]
        let result = try await runCommand(
            "/usr/bin/kcat",
            ["-P", "-b", bootstrap, "-t", topic, "-p", "0"] + settings,
            input: records.map { $0 + "\n" }.joined(),
            in: directory
        )
        try #require(result.isSuccess, "\(result.report)")
    }

    /// Damages a record on the disk of a broker that runs.
    fileprivate func spoil(_ record: String, on number: Int) async throws {
        let directory = broker(number).dataDirectory
        try await eventually("the record in a segment") {
            LogDamage.isInSegment(record, in: directory)
        }
        try LogDamage.spoil(record, in: directory, segments: true)
    }

    fileprivate func scrub(_ topic: String) async throws -> CommandResult {
        try await runCommand(
            Places.product("martlet-log"),
            ["scrub", topic, "--bootstrap", bootstrap, "--timeout", "20"],
            in: directory
        )
    }

    /// What a consumer gets from an offset on: offset and text of at most so many records.
    fileprivate func read(_ topic: String, from offset: Int, count: Int) async throws -> [String] {
        let place = ["-t", topic, "-p", "0", "-o", "\(offset)", "-c", "\(count)"]
        let result = try await runCommand(
            "/usr/bin/timeout",
            ["15", "kcat", "-C", "-b", bootstrap, "-q", "-e", "-f", "%o %s\\n"] + place,
            in: directory
        )
        return result.output.split(separator: "\n").map(String.init)
    }
}
