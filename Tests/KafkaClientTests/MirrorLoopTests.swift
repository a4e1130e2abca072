import ArgumentParser
import KafkaProtocol
import Model
import NIOCore
import Testing
import ToolSupport

@testable import KafkaClient
@testable import MirrorVerb

extension MirrorLoop {
    /// A mirror of all topics.
    static func ofAll(
        from source: ClusterClient,
        to target: ClusterClient,
        groups: Bool = false,
        ends: Bool = true
    ) async throws -> MirrorLoop {
        let all = TopicChoice([], except: [PositionTopic.name])
        return try await MirrorLoop(
            from: source,
            to: target,
            topics: MirroredTopics(from: source, to: target, all, replicationFactor: nil),
            groupSource: groups ? source : nil,
            endsWhenCopied: ends
        )
    }
}

/// A mirror that keeps running, between two fake clusters.
@Suite(.timeLimit(.minutes(1))) struct MirrorLoopTests {
    private static let first = FakeBroker.PartitionKey(topic: "orders", partition: 0)
    private static let second = FakeBroker.PartitionKey(topic: "orders", partition: 1)

    private func wait(until holds: () async -> Bool) async throws {
        while await !holds() { try await Task.sleep(for: .milliseconds(5)) }
    }

    @Test func `a refused login there is told although nobody answers here`() async throws {
        let there = try await FakeBroker.start()
        await there.with { $0.passwords = ["alice": "secret"] }
        let words = ["--from", there.address.description, "--bootstrap", "127.0.0.1:1"]
        let mirror = try MirrorVerb.Mirror.parse(words)
        let error = await #expect(throws: KafkaClientError.self) { try await mirror.perform() }
        #expect(error?.description.contains("it wants a user") == true)
        await there.stop()
    }

    /// Runs `body` once the mirror has copied the two records of the first partition.
    ///
    /// - Parameter deadline: how long the mirror waits for a leader there.
    private func withMirror(
        deadline: TimeAmount = .seconds(20),
        _ body: (_ there: FakeBroker, _ here: FakeBroker, TwoClusters) async throws -> Void
    ) async throws {
        try await TwoClusters.run(deadline: deadline) { two in
            try await ClusterClientTests.send(["a", "b"], over: two.source)
            let mirror = Task {
                var loop = try await two.mirror(groups: true, ends: false)
                let short = Duration.milliseconds(20)
                loop.pauses = MirrorLoop.Pauses(look: short, group: short, retry: short)
                loop.pauses.silence = .milliseconds(200)
                try await loop.run()
            }
            await #expect(throws: Never.self) {
                try await wait { two.count("everything is copied") == 1 }
                try await body(two.there, two.here, two)
            }
            mirror.cancel()
            _ = await mirror.result
        }
    }

    @Test func `a mirror does not end before the records that may have made a gap`() async throws {
        try await TwoClusters.run { two in
            for value in ["old", "other", "new"] {
                try await ClusterClientTests.send([value], over: two.source)
            }
            await two.there.with { state in
                state.topics["orders"]?[0].batches.removeFirst()
                let grown = state.topics
                state.topics["orders"]?[0].batches.removeLast()
                state.topics["orders"]?[0].nextOffset = 2
                // The groups are copied when the reading has stopped.
                state.mischief = { [unowned state] api, _ in
                    if api == .listGroups, state.requests[.fetch] != nil { state.topics = grown }
                    return .none
                }
            }
            var loop = try await two.mirror(groups: true)
            try await loop.run()
            #expect(await two.here.values("orders") == ["other", "new"])
            #expect(two.count("warning") == 0)
        }
    }

    @Test func `records that are sent again after a refusal are counted once`() async throws {
        try await TwoClusters.run { two in
            try await ClusterClientTests.send(["a", "b"], over: two.source)
            await two.here.with { state in
                // The first request notes the positions.
                state.mischief = { api, number in
                    api == .produce && number == 2 ? .refuse(.invalidRecord) : .none
                }
            }
            var loop = try await two.mirror()
            try await loop.run()
            #expect(two.count("it tries once more") == 1)
            #expect(two.count("copied 2 records") == 1)
        }
    }

    @Test func `a mirror that is to end does not wait for a topic that is hidden now`() async throws
    {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        try await ClusterClientTests.send(["a"], over: source)
        await there.with { state in
            state.clusterID = "other"
            state.range = { $0 == .listDelayedMessages ? nil : KafkaVersions.advertised($0) }
            state.mischief = { [unowned state] api, _ in
                guard api == .fetch else { return .none }
                state.hiddenTopics = ["orders"]
                return .refuse(.topicAuthorizationFailed)
            }
        }
        let failure = await #expect(throws: ToolFailure.self) {
            var loop = try await MirrorLoop.ofAll(from: source, to: target)
            loop.pauses.retry = .milliseconds(20)
            try await loop.run()
        }
        #expect(failure?.message == "not copied: orders")
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a mirror calls the cluster here while the other one is slow`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        await there.with { state in
            state.clusterID = "other"
            state.holdsAnswers = true
        }
        let start = Task { _ = try await MirrorLoop.ofAll(from: source, to: target) }
        try await wait { await target.silence == nil }
        for client in [source, target] { await client.close() }
        _ = await start.result
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a mirror forgets topics that are gone`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        await there.with { state in
            state.clusterID = "other"
            state.range = { $0 == .listDelayedMessages ? nil : KafkaVersions.advertised($0) }
        }
        await there.create("gone")
        _ = try await source.offset(of: PartitionName("gone", 0), at: .latest)
        await there.with { $0.topics["gone"] = nil }
        var loop = try await MirrorLoop.ofAll(from: source, to: target)
        loop.say = { _ in }
        try await loop.run()
        let names: Set<String> = await source.onLoop { core, done in
            done(core.wantedTopics.union(core.topics.keys))
        }
        #expect(names.contains("orders") && !names.contains("gone"))
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a mirror warns of records that come between its own`() async throws {
        try await withMirror { there, here, lines in
            #expect(lines.count("warning") == 0)
            for broker in [here, there] {
                let client = ClusterClient(bootstrap: [broker.address])
                try await ClusterClientTests.send(["c"], over: client)
                await client.close()
            }
            try await wait { lines.count("somebody else writes to 'orders'") == 1 }
        }
    }

    @Test func `two mirrors of one topic copy each record once`() async throws {
        try await withMirror { there, here, lines in
            let source = ClusterClient(bootstrap: [there.address])
            let target = ClusterClient(bootstrap: [here.address])
            let writer = ClusterClient(bootstrap: [there.address])
            let second = Task {
                var loop = try await MirrorLoop.ofAll(from: source, to: target, ends: false)
                loop.pauses.retry = .milliseconds(20)
                loop.say = { lines.add($0) }
                try await loop.run()
            }
            try await wait { lines.count("everything is copied") >= 2 }
            try await ClusterClientTests.send(["c"], over: writer)
            try await wait { lines.count("a second mirror") > 0 }
            try await ClusterClientTests.send(["d"], over: writer)
            try await wait { await here.values("orders").contains("d") }
            #expect(await here.values("orders") == ["a", "b", "c", "d"])
            second.cancel()
            _ = await second.result
            for client in [source, target, writer] { await client.close() }
        }
    }

    @Test func `a mirror that comes back goes on where the other one is`() async throws {
        try await TwoClusters.run { two in
            try await ClusterClientTests.send(["a"], over: two.source)
            var frozen = try await two.mirror()
            try await frozen.run()
            for value in ["b", "c"] { try await ClusterClientTests.send([value], over: two.source) }
            var second = try await two.mirror()
            try await second.run()
            // Compaction has been faster here than there.
            await two.here.with { state in _ = state.topics["orders"]?[0].batches.remove(at: 1) }
            try await frozen.run()
            #expect(await two.here.values("orders") == ["a", "c"])
        }
    }

    @Test func `a mirror that is to end does not try for ever against another one`() async throws {
        try await TwoClusters.run { two in
            try await ClusterClientTests.send(["a", "b"], over: two.source)
            await two.here.with { state in
                // Each session notes its positions first, and then sends the one batch.
                state.mischief = { api, number in
                    api == .produce && number % 2 == 0 ? .refuse(.producerFenced) : .none
                }
            }
            var loop = try await two.mirror()
            let failure = await #expect(throws: ToolFailure.self) { try await loop.run() }
            #expect(
                failure?.message == "records for 'orders' are refused, since others write to it"
            )
        }
    }

    @Test func `a refusal by a new leader is not blamed on a second mirror`() async throws {
        try await TwoClusters.run { two in
            try await ClusterClientTests.send(["a"], over: two.source)
            // The notes of an earlier mirror do not count.
            var earlier = try await two.mirror()
            try await earlier.run()
            try await ClusterClientTests.send(["b"], over: two.source)
            await two.here.with { state in
                let next = state.requests[.produce, default: 0] + 1
                state.mischief = { api, number in
                    api == .produce && number == next ? .refuse(.producerFenced) : .none
                }
            }
            var loop = try await two.mirror()
            try await loop.run()
            #expect(await two.here.values("orders") == ["a", "b"])
            #expect(two.count("it compares them") == 1 && two.count("warning") == 0)
        }
    }

    @Test func `a mirror that is to end fails if others wrote to the copy`() async throws {
        try await TwoClusters.run { two in
            try await ClusterClientTests.send(["a", "b"], over: two.source)
            await two.here.with { state in
                state.mischief = { [unowned state] api, _ in
                    if api == .produce { state.topics["orders"]?[0].nextOffset += 1 }
                    return .none
                }
            }
            var loop = try await two.mirror()
            let failure = await #expect(throws: ToolFailure.self) { try await loop.run() }
            #expect(failure?.message == "somebody else has written to orders meanwhile")
        }
    }

    @Test(arguments: ["", "0.9.60", "0.10.53"])
    func `a mirror ends if another one has begun first and both would write`(
        release: String
    ) async throws {
        try await TwoClusters.run { two in
            await two.here.with { ($0.lacksControllers, $0.release) = (false, release) }
            try await ClusterClientTests.send(["a", "b"], over: two.source)
            var slow = try await two.mirror()
            var fast = try await two.mirror()
            try await fast.run()
            let failure = await #expect(throws: ToolFailure.self) { try await slow.run() }
            #expect(failure?.message == "another mirror has begun to copy 'orders' meanwhile")
            #expect(await two.here.values("orders") == ["a", "b"])
        }
    }

    @Test(arguments: ["0.10.54", "0.11.0"])
    func `a mirror goes on with partitions that another one has begun`(
        release: String
    ) async throws {
        try await TwoClusters.run { two in
            await two.here.with { ($0.lacksControllers, $0.release) = (false, release) }
            try await ClusterClientTests.send(["a", "b"], over: two.source)
            var frozen = try await two.mirror()
            var second = try await two.mirror()
            try await second.run()
            try await ClusterClientTests.send(["c"], over: two.source)
            try await frozen.run()
            #expect(await two.here.values("orders") == ["a", "b", "c"])
            #expect(two.count("warning") == 0)
        }
    }

    @Test func `a mirror goes on after the topic of its positions was deleted`() async throws {
        try await withMirror { there, here, lines in
            await here.with { state in
                state.topics[PositionTopic.name] = nil
                // A lasting refusal spares the minute for which a note is tried.
                state.mischief = { [unowned state] api, _ in
                    let isGone = state.topics[PositionTopic.name] == nil
                    return api == .produce && isGone ? .refuse(.invalidRecord) : .none
                }
            }
            let client = ClusterClient(bootstrap: [there.address])
            try await ClusterClientTests.send(["c"], over: client)
            await client.close()
            try await wait { await here.values("orders") == ["a", "b", "c"] }
            #expect(lines.count("is made anew") == 1)
            #expect(await here.values(PositionTopic.name).count >= 2)
        }
    }

    @Test func `a mirror with nothing to copy notes its deleted positions again`() async throws {
        try await withMirror { _, here, lines in
            await here.with { $0.topics[PositionTopic.name] = nil }
            try await wait { lines.count("is made anew") == 1 }
            try await wait { await here.values(PositionTopic.name).count >= 2 }
            #expect(await here.values("orders") == ["a", "b"])
        }
    }

    @Test func `a mirror notes its positions again in a topic that another has made`() async throws
    {
        try await withMirror { _, here, lines in
            let before = await here.values(PositionTopic.name).count
            await here.with { $0.otherIDs[PositionTopic.name] = UniqueID(high: 7, low: 2) }
            try await wait { lines.count("is made anew") == 1 }
            try await wait { await here.values(PositionTopic.name).count >= before + 2 }
            #expect(await here.values("orders") == ["a", "b"])
        }
    }

    @Test func `a failure that has passed does not count against the next one`() async throws {
        try await withMirror { there, _, lines in
            for failures in 1...3 {
                await there.with { state in
                    let next = state.requests[.fetch, default: 0] + 1
                    state.mischief = { api, number in
                        api == .fetch && number == next ? .refuse(.topicAuthorizationFailed) : .none
                    }
                }
                try await wait { lines.count("it tries once more") == failures }
                // Each look reads the settings: one before the copying goes on, and one during it.
                let looks = await there.with { $0.requests[.describeConfigs, default: 0] }
                try await wait {
                    await there.with { $0.requests[.describeConfigs, default: 0] >= looks + 2 }
                }
            }
        }
    }

    @Test func `a mirror says when a leader cannot be read, and when that is over`() async throws {
        try await withMirror(deadline: .milliseconds(200)) { there, _, lines in
            await there.with { $0.leaders[Self.second] = -1 }
            let name = PartitionName("orders", 1)
            try await wait { lines.count("\(name) cannot be read there") >= 2 }
            #expect(lines.count("everything is copied") == 1)
            await there.with { $0.leaders = [:] }
            try await wait { lines.count("everything is copied") == 2 }
        }
    }

    @Test func `a mirror says when a cluster answers again`() async throws {
        try await withMirror(deadline: .seconds(1)) { there, _, lines in
            await there.with { $0.mischief = { _, _ in .drop } }
            try await wait { lines.count("it goes on as soon as possible") >= 1 }
            await there.with { $0.mischief = { _, _ in .none } }
            try await wait { lines.count("both clusters answer again") >= 1 }
        }
    }

    @Test func `a mirror says when its records are not confirmed`() async throws {
        try await withMirror { there, here, lines in
            await here.with { state in
                state.mischief = { api, _ in
                    api == .produce ? .refuse(.notLeaderOrFollower) : .none
                }
            }
            let writer = ClusterClient(bootstrap: [there.address], options: ClientOptions())
            let (waits, returns) = (lines.count("confirms none"), lines.count("records again"))
            try await ClusterClientTests.send(["c"], over: writer)
            await writer.close()
            try await wait { lines.count("confirms none") > waits }
            await here.with { $0.mischief = { _, _ in .none } }
            try await wait { lines.count("records again") > returns }
        }
    }

    @Test func `offsets of groups are copied while a leader is waited for`() async throws {
        try await withMirror(deadline: .minutes(2)) { there, here, _ in
            let asked = await there.with { state in
                state.leaders[Self.second] = -1
                return state.requests[.listOffsets]
            }
            try await wait { await there.with { $0.requests[.listOffsets] != asked } }
            for offset in Int64(1)...2 {
                await there.with { $0.groups["readers"] = [Self.first: offset] }
                try await wait { await here.with { $0.groups["readers"] == [Self.first: offset] } }
            }
        }
    }
}
