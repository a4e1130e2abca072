import ActivityLog
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// What a broker tells of its own activity.
@Suite struct ActivityTests {
    private func request(_ names: [(topic: String, group: String)]) -> DescribeActivityRequest {
        var request = DescribeActivityRequest()
        (request.includeTopics, request.valueCount) = (true, 5)
        request.series = names.map {
            var series = DescribeActivityRequest.WantedSeries()
            series.measure = $0.group.isEmpty ? "records_in" : "offset"
            (series.topicName, series.groupId, series.partitionIndex) = ($0.topic, $0.group, -1)
            return series
        }
        return request
    }

    @Test func `what is produced and fetched is counted once`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        let produce = ServingTests.produceRequest("t", 0, testBatch(["a", "b", "c"]))
        _ = try await client.call(.produce, 9, produce, ProduceResponse.self)
        for _ in 0..<2 {
            _ = try await client.call(
                .fetch,
                12,
                ServingTests.fetchRequest("t", 0),
                FetchResponse.self
            )
        }
        func take() async throws -> Traffic? {
            try await broker.reference.all { $0.shard.takeActivity().topics["t"]?.traffic }
                .compactMap(\.self).first
        }
        let traffic = try #require(try await take())
        #expect(traffic.recordsIn == 3 && traffic.bytesIn > 0)
        #expect(traffic.bytesOut == 2 * traffic.bytesIn)
        #expect(try await take() == Traffic())
        try await broker.stop()
    }

    @Test func `a look adds up only the topics in which something has changed`() async throws {
        let broker = try await TestBroker.start()
        for name in ["idle", "busy"] { try await broker.createTopic(name) }
        func look() async throws -> (changed: Int, bytes: [String: Int64]) {
            try await broker.reference.all { broker in
                let changed = broker.shard.topicActivity.look(at: broker.shard.table)
                return (changed, broker.shard.topicActivity.topics.mapValues(\.bytes))
            }.reduce((0, [:])) { ($0.0 + $1.0, $0.1.merging($1.1, uniquingKeysWith: +)) }
        }
        let first = try await look()
        #expect(first.changed == 2 && first.bytes.keys.sorted() == ["busy", "idle"])
        #expect(try await look() == (0, first.bytes))

        let produce = ServingTests.produceRequest("busy", 0, testBatch(["a"]))
        _ = try await broker.client().call(.produce, 9, produce, ProduceResponse.self)
        let written = try await look()
        #expect(written.changed == 1 && written.bytes["idle"] == first.bytes["idle"])
        #expect(written.bytes["busy"] ?? 0 > first.bytes["busy"] ?? 0)
        // Its traffic falls to nothing once.
        #expect(try await look() == (1, written.bytes))
        #expect(try await look() == (0, written.bytes))

        try await broker.createTopic("new")
        #expect(try await look().bytes.keys.sorted() == ["busy", "idle", "new"])
        try await broker.stop()
    }

    @Test func `a user sees only the topics and groups that the rules show`() async throws {
        let broker = try await TestBroker.start(change: { $0.superUsers = [] })
        try await broker.reference.run { broker in
            let rules = [AccessResource.topic("open"), .group("mine")].map {
                AccessRule(.allow, "User:ANONYMOUS", .describe, $0)
            }
            (broker.controllers as? TestController)?
                .commit(.changeAccessRules(AccessRuleChange(added: rules, removed: [])))
            var notes = ActivityNotes()
            for name in ["open", "secret"] {
                notes.topics[name, default: .init()].traffic.recordsIn = 14
                for group in ["mine", "other"] {
                    notes.commits[.init(group: group, topic: name), default: .init()].add(9, of: 0)
                }
            }
            broker.shard.shared.limits.history.record(notes, at: 8_000, after: 2)
        }
        let client = try await broker.client()
        let names = [
            ("open", ""), ("open", "mine"), ("secret", ""), ("secret", "mine"), ("open", "other"),
            ("", ""),
        ]
        let type = DescribeActivityResponse.self
        let answer = try await client.call(.describeActivity, 0, request(names), type)
        #expect(answer.topics.map(\.name) == ["open"] && answer.levels.isEmpty)
        #expect(answer.series.map(\.errorCode) == [0, 0, 29, 29, 30, 31])
        #expect(answer.series.map(\.values) == [[7], [9], [], [], [], []])
        for count: Int32 in [-1, 301] {
            var wrong = request(names)
            wrong.valueCount = count
            let refused = try await client.call(.describeActivity, 0, wrong, type)
            #expect(refused.errorCode == KafkaError.invalidRequest.rawValue)
        }
        try await broker.stop()
    }
}
