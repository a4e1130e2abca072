import ActivityLog
import Disk
import KafkaProtocol
import LogCapture
import Model
import NIOCore
import RecordBatch
import Telemetry
import Testing

@testable import BrokerServer

// Where groups begin, and what operators see of them.
extension ShareServingTests {
    @Test(arguments: [1, 3], [0, 1] as [Int32])
    func `a fetch begins the group in all that it names`(shards: Int, records: Int32) async throws {
        let (broker, client) = try await start(shards: shards, partitions: 3)
        for number: Int32 in 0..<3 { try await produce(client, testBatch(["a"]), to: number) }
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch([0, 1, 2], records: records).count == Int(records))
        try await eventually {
            try await broker.reference.all { broker in
                broker.shard.table.all.count { $0.shares.groups["g"] != nil }
            }.reduce(0, +) == 3
        }
        try await broker.stop()
    }

    @Test func `a name that only looks like that of another group is refused`() async throws {
        let (broker, client) = try await startWithCoordinator()
        let (name, invalid) = ("\u{212A}1", KafkaError.invalidGroupID.rawValue)
        let member = try await ShareMember("1", broker)
        member.requests.group = name
        #expect(try await member.call(member.requests.fetch()).errorCode == invalid)
        var beat = ShareGroupHeartbeatRequest()
        (beat.groupId, beat.memberId, beat.subscribedTopicNames) = (name, "a", ["t"])
        typealias Joined = ShareGroupHeartbeatResponse
        let joined = try await client.call(.shareGroupHeartbeat, 1, beat, Joined.self)
        #expect(joined.errorCode == invalid)
        let request = ShareRequests.delete(name, "t")
        typealias Deleted = DeleteShareGroupOffsetsResponse
        let deleted = try await client.call(.deleteShareGroupOffsets, 0, request, Deleted.self)
        #expect(deleted.errorCode == invalid)
        try await broker.stop()
    }

    @Test func `dead letters that wait are not dropped by old settings`() async throws {
        let (broker, client) = try await start(topic: ["martlet.dead.letter.topic": "dead"])
        func count(_ event: String) async throws -> Int {
            try await broker.reference.run {
                Int($0.metrics.registry.value(.shareRecords, ["event": event]) ?? 0)
            }
        }
        try await produce(client, testBatch(["a"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        #expect(try await member.say(.init(0, .reject)) == KafkaError.none)
        try await broker.reference.run { $0.shard.shared.limits.mayHaveOldSettings = true }
        try await configure(broker, [:])
        let tries = try await count("dead_letter_failed")
        try await eventually { try await count("dead_letter_failed") > tries }
        #expect(try await count("dropped") == 0)
        try await broker.reference.run { $0.metadataWasCurrent(at: .now()) }
        try await eventually { try await count("dropped") == 1 }
        try await broker.stop()
    }

    @Test func `a record that is rejected under old settings still gets its letter`() async throws {
        let (broker, client) = try await start()
        try await broker.createTopic("dead", partitions: 1)
        try await produce(client, testBatch(["a"]))
        try await broker.reference.run { $0.shard.shared.limits.mayHaveOldSettings = true }
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        #expect(try await member.say(.init(0, .reject)) == KafkaError.none)
        try await configure(broker, ["martlet.dead.letter.topic": "dead"])
        try await broker.reference.run { $0.metadataWasCurrent(at: .now()) }
        try await eventually {
            try await broker.reference.run {
                Int($0.metrics.registry.value(.shareRecords, ["event": "dead_letter"]) ?? 0)
            } == 1
        }
        try await broker.stop()
    }

    @Test func `dead letters that wait are counted each time, and logged once`() async throws {
        let (broker, client) = try await start(topic: ["martlet.dead.letter.topic": "dead"])
        try await produce(client, testBatch(["a"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        #expect(try await member.say(.init(0, .reject)) == KafkaError.none)
        try await eventually {
            try await broker.reference.run {
                $0.metrics.registry.value(.shareRecords, ["event": "dead_letter_failed"]) ?? 0
            } >= 2
        }
        #expect(broker.log.texts.count { $0.contains("are not written yet") } == 1)
        try await broker.stop()
    }

    @Test func `damage in the only copy holds up dead letters for only a minute`() async throws {
        let (first, client) = try await start(topic: ["martlet.dead.letter.topic": "dead"])
        for values in [["before"], ["stricken", "beside"], ["behind"]] {
            try await produce(client, testBatch(values))
        }
        let member = try await ShareMember("1", first)
        #expect(try await member.fetch().count == 4)
        #expect(try await member.say(.init(0...3, .reject)) == KafkaError.none)
        try await first.stop()
        for path in first.files.paths where path.hasSuffix(".log") {
            let bytes = first.files.contents(of: path) ?? []
            guard let place = bytes.firstRange(of: Array("stricken".utf8)) else { continue }
            #expect(first.files.flipBit(of: path, at: place.lowerBound * 8))
        }
        let broker = try await TestBroker.start(after: first)
        func written() async throws -> Int {
            try await broker.reference.run {
                Int($0.metrics.registry.value(.shareRecords, ["event": "dead_letter"]) ?? 0)
            }
        }
        try await broker.createTopic("dead", partitions: 1)
        try await eventually("the damage is met") {
            try await broker.reference.run { broker in
                broker.shard.shares.leaders.values.contains { !$0.damagedSince.isEmpty }
            }
        }
        #expect(try await written() == 1)
        try await broker.reference.run { broker in
            let clock = broker.shard.shares.uptimeClock
            broker.shard.shares.uptimeClock = { clock() + 60_000 }
        }
        try await eventually("all letters are written") { try await written() == 4 }
        let reader = try await broker.client()
        let found = try await ServingTests.fetch(reader, ServingTests.fetchRequest("dead", 0))
        let letters: [Record] = ShareMember.records(found.records).map { $0.1 }
        let values: [[UInt8]?] = [Array("before".utf8), nil, nil, Array("behind".utf8)]
        #expect(letters.map(\.value) == values)
        let histories = letters.compactMap { DeadLetter($0.headers) }
        #expect(histories.compactMap(\.offset) == [0, 1, 2, 3])
        #expect(histories.count { $0.reason.hasSuffix(DeadLetter.withoutContent) } == 2)
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a broker tells of dead letters that have no topic to go to`(shards: Int) async throws {
        let delays = ["martlet.delay.enable": "true", "martlet.retry.max": "0"]
        let (broker, client) = try await start(shards: shards, partitions: 2, topic: delays)
        func wait(for wanted: [String]) async throws {
            try await eventually {
                _ = try await broker.reference.all { $0.shard.noteTopics() }
                let request = DescribeClusterRequest()
                typealias Response = DescribeClusterResponse
                return try await client.call(.describeCluster, 1, request, Response.self)
                    .waitingDeadLetters.map {
                        "\($0.topic)>\($0.deadLetterTopic):\($0.letterCount)"
                    }
                    == wanted
            }
        }
        try await produce(client, testBatch(["a", "b"]))
        try await wait(for: [])
        let failed = try SampleRecord.batch([SampleRecord("c", ["martlet-retry": "fault"])])
        try await produce(client, failed, to: 1)
        try await wait(for: ["t>:1"])
        try await configure(broker, delays.merging(["martlet.dead.letter.topic": "dead"]) { $1 })
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch().count == 2)
        #expect(try await member.say(.init(0...1, .reject)) == KafkaError.none)
        try await wait(for: ["t>dead:3"])
        try await broker.createTopic("dead")
        try await wait(for: [])
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `the history has what a group reads, and its lag`(shards: Int) async throws {
        let (broker, client) = try await start(shards: shards, partitions: 3)
        for number: Int32 in 0..<3 {
            try await produce(client, testBatch(["a", "b", "c"]), to: number)
            let member = try await ShareMember("\(number)", broker)
            #expect(try await member.fetch([number]).count == 3)
            let request = member.requests.acknowledge([.init(1...2, .accept)], in: number)
            typealias Response = ShareAcknowledgeResponse
            _ = try await member.client.call(.shareAcknowledge, 2, request, Response.self)
        }
        var notes = ActivityNotes()
        for one in try await broker.reference.all({ $0.shard.takeActivity() }) { notes.add(one) }
        let traffic = try #require(notes.topics["t"]?.traffic)
        #expect(traffic.bytesOut == traffic.bytesIn && traffic.bytesOut > 0)
        let history = MetricHistory()
        history.record(notes, at: 8_000, after: 2)
        // Of nine offsets the first one of each partition is not done.
        let name = SeriesName(.offset, topic: "t", group: "g")
        #expect(history.snapshot.values(of: name, .seconds, count: 1) == [6])
        try await broker.stop()
    }
}
