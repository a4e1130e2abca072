import KafkaClient
import Model
import Synchronization
import Testing

@testable import MirrorVerb

/// What a mirror does with groups that are reset.
@Suite(.timeLimit(.minutes(1))) struct MirroredGroupsTests {
    private static let key = FakeBroker.PartitionKey(topic: "orders", partition: 0)

    /// Commits before one look of the mirror; nil leaves the offset as it is.
    private typealias Step = (there: Int64?, here: Int64?)

    /// The offset here after each step, and what the mirror has said.
    private func copy(_ steps: [Step]) async throws -> (offsets: [Int64], lines: [String]) {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        var map = OffsetMap()
        map.add(0..<100, at: 0)
        let orders = PartitionName("orders", 0)
        let progress = [orders: CopyProgress(source: 100, target: 100, map: map)]
        let lines = Mutex<[String]>([])
        var groups = MirroredGroups(from: source, to: target)
        groups.say = { line in lines.withLock { $0.append(line) } }
        var offsets: [Int64] = []
        for step in steps {
            if let offset = step.there { await there.with { $0.groups["g"] = [Self.key: offset] } }
            if let offset = step.here { await here.with { $0.groups["g"] = [Self.key: offset] } }
            try await groups.copy(progress)
            let committed = try await target.offsets(ofGroup: "g")
            offsets.append(committed[orders]?.offset ?? -1)
        }
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
        return (offsets, lines.withLock { $0 })
    }

    @Test func `a group that is reset there is named, and followed after a reset here`()
        async throws
    {
        let result = try await copy([(90, nil), (10, nil), (20, nil), (nil, 10), (50, nil)])
        #expect(result.offsets == [90, 90, 90, 20, 50])
        #expect(result.lines.count == 1)
        #expect(result.lines.first?.contains("'g' was set back in 'orders' there") == true)
    }

    @Test func `a group that is reset here first and then there is followed`() async throws {
        let result = try await copy([(90, nil), (nil, 10), (10, nil), (50, nil)])
        #expect(result.offsets == [90, 10, 10, 50])
        #expect(result.lines.isEmpty)
    }

    @Test func `a group that has moved and is reset only here stays where it is put`() async throws
    {
        let result = try await copy([(50, nil), (nil, 90), (nil, 10), (60, nil)])
        #expect(result.offsets == [50, 90, 10, 10])
        #expect(result.lines.isEmpty)
    }
}
