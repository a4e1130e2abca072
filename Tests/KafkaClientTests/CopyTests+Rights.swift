import KafkaClient
import KafkaProtocol
import Model
import NIOCore
import Testing
import ToolSupport

@testable import MirrorVerb

extension CopyTests {
    @Test func `a mirror names what it has no rights for, and copies the rest`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let orders = PartitionName("orders", 0)
        for name in ["hidden", "secret"] { await there.create(name) }
        await there.with { state in
            state.hiddenSettings = ["secret"]
            let key = FakeBroker.PartitionKey(topic: "orders", partition: 0)
            state.groups = ["a": [key: 5], "b": [key: 5]]
        }
        await here.with { state in
            state.hiddenTopics = ["hidden"]
            state.mischief = { api, number in
                api == .offsetFetch && number == 1 ? .refuse(.groupAuthorizationFailed) : .none
            }
        }

        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        let found = try await topics.look()
        #expect(found.partitions == [orders])
        #expect(topics.lacking == ["hidden", "secret"])

        var groups = MirroredGroups(from: source, to: target)
        try await groups.copy([orders: CopyProgress(source: 5, target: 3)])
        #expect(groups.lacking == ["the offsets of group 'a'"])
        let copied = try await target.offsets(ofGroup: "b")
        #expect(copied[orders]?.offset == 3)

        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a group that may not be described there does not end a mirror`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let orders = PartitionName("orders", 0)
        await there.with { state in
            let key = FakeBroker.PartitionKey(topic: "orders", partition: 0)
            state.groups = ["a": [key: 5], "b": [key: 5]]
            state.mischief = { api, number in
                api == .offsetFetch && number == 1 ? .refuse(.groupAuthorizationFailed) : .none
            }
        }

        var groups = MirroredGroups(from: source, to: target)
        let progress = [orders: CopyProgress(source: 5, target: 3)]
        try await groups.copy(progress)
        #expect(groups.lacking == ["the offsets of group 'a'"])
        let copied = try await target.offsets(ofGroup: "b")
        #expect(copied[orders]?.offset == 3)
        try await groups.copy(progress)
        #expect(groups.lacking.isEmpty)

        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a group whose name is refused here does not end a mirror`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        await there.with { state in
            let key = FakeBroker.PartitionKey(topic: "orders", partition: 0)
            state.groups = ["a": [key: 5], "b": [key: 5]]
        }
        await here.with { state in
            state.mischief = { api, number in
                api == .offsetFetch && number == 1 ? .refuse(.invalidGroupID) : .none
            }
        }

        var groups = MirroredGroups(from: source, to: target)
        try await groups.copy([PartitionName("orders", 0): CopyProgress(source: 5, target: 3)])
        #expect(groups.lacking == ["the offsets of group 'a'"])

        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a mirror names a change that waits for the right to read settings`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        _ = try await topics.look()
        let new = ["cleanup.policy": "compact"]
        await there.with { $0.settings = [new] }
        await here.with { $0.hiddenSettings = ["orders"] }
        _ = try await topics.look()
        #expect(topics.lacking == ["changed settings of 'orders'"])

        await here.with { $0.hiddenSettings = [] }
        _ = try await topics.look()
        #expect(topics.lacking.isEmpty)
        #expect(await here.with { $0.settings.last } == new)
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a mirror goes on with a topic when its rights are given back`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let (orders, all) = (PartitionName("orders", 0), TopicChoice([]))
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        for broker in [there, here] { await broker.with { $0.topicRights = 0 } }
        topics.leaveOut(orders, after: .refused(.topicAuthorizationFailed, message: nil))
        for broker in [there, here] {
            #expect(try await topics.look().partitions.isEmpty)
            #expect(topics.lacking == ["orders"])
            await broker.with { $0.topicRights = .max }
        }
        #expect(try await topics.look().partitions == [orders])
        #expect(topics.lacking.isEmpty)
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a copy that may not be read waits for that right`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let (orders, all) = (PartitionName("orders", 0), TopicChoice([]))
        await here.with { state in
            state.topicRights = 0
            state.mischief = { api, _ in
                api == .fetch ? .refuse(.topicAuthorizationFailed) : .none
            }
        }
        await #expect(throws: UnreadableCopies(topics: ["orders"])) {
            _ = try await target.tails([orders: 0..<1])
        }

        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        topics.unreadable = ["orders"]
        #expect(try await topics.look().partitions.isEmpty)
        #expect(topics.lacking == ["orders"])
        await here.with { $0.topicRights = .max }
        #expect(try await topics.look().partitions == [orders])
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a mirror that runs waits for a new certificate or token`() {
        #expect(KafkaClientError.encryption(address: "b1:9094", reason: "expired").isPassing)
        #expect(KafkaClientError.login(address: "b1:9093", reason: "expired").isPassing)
    }
}
