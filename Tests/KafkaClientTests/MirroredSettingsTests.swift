import Backup
import KafkaProtocol
import Model
import NIOCore
import Testing
import ToolSupport

@testable import KafkaClient
@testable import MirrorVerb
@testable import RestoreVerb

/// How the settings of a copy follow those of its original.
@Suite(.timeLimit(.minutes(1))) struct MirroredSettingsTests {
    @Test func `settings are named by which the cluster of the copy keeps less`() {
        func needed(_ there: (String, Int), _ here: (String, Int)) -> [String] {
            ShorterRetention.needed(
                there: ["cleanup.policy": there.0, "retention.ms": "\(there.1)"],
                here: ["cleanup.policy": here.0, "retention.ms": "\(here.1)"]
            )
        }
        #expect(needed(("delete", 30), ("delete", 7)) == ["retention.ms=30"])
        #expect(needed(("delete", -1), ("delete", 7)) == ["retention.ms=-1"])
        #expect(needed(("compact", 30), ("delete", 7)) == ["cleanup.policy=compact"])
        #expect(needed(("delete", 7), ("delete", 7)).isEmpty)
        #expect(needed(("delete", 7), ("delete", -1)).isEmpty)
        #expect(needed(("compact", 30), ("compact", 7)).isEmpty)
    }

    @Test func `the advice for a setting of the copy never makes it keep less`() throws {
        func warning(own: String) -> String? {
            ShorterRetention(topic: "t", ownThere: [:], ownHere: ["retention.ms": own]).warning(
                there: ["cleanup.policy": "delete", "retention.ms": "30"],
                here: ["cleanup.policy": "delete", "retention.ms": own]
            )
        }
        for own in ["30", "90", "-1"] { #expect(warning(own: own) == nil) }
        let text = try #require(warning(own: "20"))
        #expect(text.hasPrefix("'t' has retention.ms=20 here, but not there"))
        #expect(text.contains("only in a new copy"))
        #expect(text.hasSuffix("martlet topic alter t --config retention.ms=30"))
        let plain = ["cleanup.policy": "delete", "retention.ms": "30"]
        let named = ShorterRetention(topic: "t", ownThere: [:], ownHere: [:]).warning(
            there: plain,
            here: plain.merging(["retention.ms": "1"]) { $1 },
            named: ["--context", "copy"]
        )
        #expect(named?.hasSuffix("retention.ms=30 --context copy") == true)
    }

    @Test func `a compacted original is compared by what is really deleted`() {
        let there = ["cleanup.policy": "compact", "min.compaction.lag.ms": "30"]
        var here = ["retention.ms": "-1", "retention.bytes": "-1", "min.compaction.lag.ms": "0"]
        here["cleanup.policy"] = "delete"
        #expect(ShorterRetention.needed(there: there, here: here).isEmpty)
        here["retention.bytes"] = "-2"
        #expect(ShorterRetention.needed(there: there, here: here).isEmpty)
        here["retention.ms"] = "7"
        let both = ["cleanup.policy=compact", "min.compaction.lag.ms=30"]
        #expect(ShorterRetention.needed(there: there, here: here) == both)
        here["cleanup.policy"] = "compact"
        #expect(ShorterRetention.needed(there: there, here: here) == [both[1]])
    }

    @Test func `a copy that drops tombstones sooner keeps less`() {
        func needed(_ policy: String, here: String) -> [String] {
            ShorterRetention.needed(
                there: ["cleanup.policy": policy, "delete.retention.ms": "30"],
                here: ["cleanup.policy": policy, "delete.retention.ms": here]
            )
        }
        #expect(needed("compact", here: "1") == ["delete.retention.ms=30"])
        #expect(needed("compact", here: "30").isEmpty)
        #expect(needed("delete", here: "1").isEmpty)
    }

    /// A topic in a cluster that has the policy "delete" and a short retention.
    private func configs(policy: String, retention: String = "-1") -> [ConfigDescription] {
        [("cleanup.policy", policy, "delete"), ("retention.ms", retention, "7")].map {
            ConfigDescription(name: $0.0, value: $0.1, isDefault: false, inherited: $0.2)
        }
    }

    @Test func `a limit that deletes nothing there is not shortened here`() {
        func kept(lost: Set<String>, own: [String: String], policy: String) -> [String: String] {
            let (there, here) = (configs(policy: "compact"), configs(policy: policy))
            return ShorterRetention(topic: "t", ownThere: own, ownHere: [:])
                .replacements(for: lost, there: there, here: here)
        }
        let (short, unchanged) = (["retention.ms": "1"], ["retention.ms": "-1"])
        #expect(kept(lost: ["retention.ms"], own: [:], policy: "delete") == unchanged)
        #expect(kept(lost: [], own: short, policy: "delete") == unchanged)
        #expect(kept(lost: [], own: short, policy: "compact").isEmpty)
        #expect(kept(lost: ["segment.ms"], own: [:], policy: "delete").isEmpty)
        let policy = ["cleanup.policy": "compact"]
        #expect(kept(lost: ["cleanup.policy"], own: [:], policy: "compact") == policy)
    }

    @Test(arguments: ["min.compaction.lag.ms", "delete.retention.ms"], ["compact", "delete"])
    func `a limit of compaction stays while the copy is compacted`(name: String, policy: String) {
        let limit = ConfigDescription(name: name, value: "30", isDefault: false, inherited: "0")
        let kept = ShorterRetention(topic: "t", ownThere: [:], ownHere: [name: "30"]).replacements(
            for: [name],
            there: configs(policy: "delete") + [limit],
            here: configs(policy: policy) + [limit]
        )
        let expected = policy == "compact" ? [name: "30"] : [:]
        #expect(kept == expected)
    }

    @Test(arguments: ["1", "7"])
    func `a reset that shortens no limit is copied`(retention: String) {
        let kept = ShorterRetention(topic: "t", ownThere: [:], ownHere: [:]).replacements(
            for: ["retention.ms"],
            there: configs(policy: "compact"),
            here: configs(policy: "delete", retention: retention)
        )
        #expect(kept.isEmpty)
    }

    @Test(arguments: ["delete", "compact,delete"])
    func `a new policy does not bring a shorter limit into force`(policy: String) {
        let own = ["cleanup.policy": policy]
        let kept = ShorterRetention(topic: "t", ownThere: own, ownHere: [:]).replacements(
            for: [],
            there: configs(policy: policy),
            here: configs(policy: "compact", retention: "7")
        )
        #expect(kept == ["retention.ms": "-1"])
    }

    @Test(arguments: ["delete", "compact"])
    func `a running mirror leaves a person's limit if it was in force`(policy: String) {
        let (own, chosen) = (["cleanup.policy": "compact,delete"], ["retention.ms": "1"])
        let kept = ShorterRetention(topic: "t", ownThere: own, ownHere: chosen).replacements(
            for: [],
            there: configs(policy: "compact,delete"),
            here: configs(policy: policy, retention: "1")
        )
        #expect(kept.isEmpty == (policy == "delete"))
    }

    @Test(arguments: ["-1", "7"])
    func `an override never keeps less than the original, even if it is idle`(inherited: String) {
        let there = configs(policy: "compact", retention: "30")
        var here =
            there + [
                ConfigDescription(name: "retention.bytes", value: "-1", isDefault: true)
            ]
        here[1].inherited = inherited
        let held: Set = ["cleanup.policy", "retention.ms"]
        let kept = ShorterRetention(topic: "t", ownThere: [:], ownHere: [:])
            .replacements(for: held, held: held, there: there, here: here)
        let longer = inherited == "7" ? "30" : "-1"
        #expect(kept == ["cleanup.policy": "compact", "retention.ms": longer])
    }

    /// Each of the two steps may also have a setting that the copy refuses.
    @Test(arguments: [nil, "old"] as [String?], [nil, "new"] as [String?])
    func `a copy never has a mix of old and new settings`(old: String?, new: String?) async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        let steps = [
            ["cleanup.policy": "compact", "retention.ms": "1000", "retention.bytes": "1000"],
            ["cleanup.policy": "delete", "retention.bytes": "-1"],
        ]
        for (settings, unknown) in zip(steps, [old, new]) {
            await there.with { state in
                state.settings = [settings]
                state.settings[0]["unknown"] = unknown
            }
            _ = try await topics.look()
            #expect(await here.with { $0.settings.last } == settings)
            #expect(topics.lacking == (unknown == nil ? [] : ["unknown of 'orders'"]))
        }
        #expect(await here.with { Set($0.settings) } == Set(steps))
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test(arguments: 1...4)
    func `a change that has timed out is made later, as a whole`(timeouts: Int) async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        let old = ["cleanup.policy": "delete", "retention.bytes": "-1"]
        let new = ["cleanup.policy": "compact", "retention.ms": "1000"]
        await there.with { $0.settings = [old] }
        _ = try await topics.look()
        await there.with { $0.settings = [new] }
        await here.with { $0.settingsTimeouts = timeouts }
        for _ in 0..<3 {
            #expect(try await !topics.look().partitions.isEmpty)
            let isCopied = await here.with { $0.settings.last } == new
            #expect(topics.lacking.isEmpty == isCopied)
        }
        #expect(await here.with { Set($0.settings) } == [old, new])
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    /// A copy has its settings already if an earlier mirror has made it.
    @Test(arguments: [false, true])
    func `a copy gets no records before its first settings`(hasThem: Bool) async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        let settings = ["retention.ms": "-1"]
        await there.with { $0.settings = [settings] }
        if hasThem { await here.with { $0.settings = [settings] } }
        for timeouts in [100, 100, 0] {
            await here.with { $0.settingsTimeouts = timeouts }
            let waits = timeouts > 0 && !hasThem
            #expect(try await topics.look().partitions.isEmpty == waits)
            #expect(topics.lacking.contains("orders") == waits)
        }
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a topic is not given up while a setting may still come`() async throws {
        let (there, source) = try await ClusterClientTests.setUp()
        let (here, target) = try await ClusterClientTests.setUp()
        let all = TopicChoice([])
        var topics = MirroredTopics(from: source, to: target, all, replicationFactor: nil)
        _ = try await topics.look()
        await there.with { $0.settings = [["max.message.bytes": "5000000"]] }
        await here.with { $0.settingsTimeouts = 100 }
        #expect(try await !topics.look().partitions.isEmpty)
        topics.giveUp("orders", "a record is too large")
        #expect(try await topics.look().partitions.isEmpty)
        await here.with { $0.settingsTimeouts = 0 }
        #expect(try await !topics.look().partitions.isEmpty)
        topics.giveUp("orders", "it is still too large")
        #expect(topics.givenUp == ["orders"])
        for client in [source, target] { await client.close() }
        for broker in [there, here] { await broker.stop() }
    }

    @Test func `a restore stops if the settings of its topic time out`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { $0.settingsTimeouts = 2 }
        let run = TopicRestore.ofEmptyTopic("old", settings: ["retention.ms": "-1"], to: client)
        let failure = await #expect(throws: ToolFailure.self) {
            try await run.perform(replicationFactor: nil)
        }
        #expect(failure?.message.hasSuffix("were not confirmed") == true)
        await client.close()
        await broker.stop()
    }

    @Test func `a restore does not begin without the settings of its cluster`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.mischief = { api, number in
                api == .createTopics && number == 1 ? .refuse(.requestTimedOut) : .none
            }
        }
        let run = TopicRestore.ofEmptyTopic("old", to: client)
        await #expect(throws: KafkaClientError.self) {
            try await run.perform(replicationFactor: nil)
        }
        let isCreated = await broker.with { $0.topics["old"] != nil }
        #expect(!isCreated)
        await client.close()
        await broker.stop()
    }

    @Test func `times do not count as kept if the cluster is silent`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .milliseconds(200))
        await broker.with { state in
            state.mischief = { api, _ in api == .describeConfigs ? .drop : .none }
        }
        await #expect(throws: KafkaClientError.self) {
            _ = try await client.keepTimes(in: "orders")
        }
        await client.close()
        await broker.stop()
    }

    @Test(arguments: ["mirror", "restore"])
    func `a copy waits until its leader knows that times are kept`(verb: String) async throws {
        let (first, leader) = try await (FakeBroker.start(), FakeBroker.start(id: 1))
        for broker in [first, leader] {
            await broker.with { state in
                state.clusterBrokers = [0: first.address, 1: leader.address]
                state.leaders[FakeBroker.PartitionKey(topic: "orders", partition: 0)] = 1
                state.clusterSettings = ["message.timestamp.type": "LogAppendTime"]
            }
        }
        await leader.create("orders")
        await leader.with { state in
            state.mischief = { [unowned state] api, number in
                guard api == .describeConfigs, number == 3 else { return .none }
                state.settings = [["message.timestamp.type": "CreateTime"]]
                return .none
            }
        }
        let client = ClusterClient(bootstrap: [first.address])
        if verb == "mirror" {
            await first.create("orders")
            try await client.keepRecordsUnchanged(in: "orders", own: [:], original: [:])
        } else {
            let run = TopicRestore.ofEmptyTopic("orders", to: client)
            try await run.perform(replicationFactor: nil)
        }
        let questions = await leader.with { $0.requests[.describeConfigs, default: 0] }
        #expect(questions >= 3)
        await client.close()
        for broker in [first, leader] { await broker.stop() }
    }

    @Test func `a mirror advises no reset of a setting that the original has`() {
        let (type, limit) = ("message.timestamp.type", "message.timestamp.after.max.ms")
        func advice(_ name: String, _ original: [String: String]) -> String {
            ClusterClient.advice(forKeptTime: name, original: original)
        }
        #expect(advice(type, [limit: "5"]).hasPrefix("reset it "))
        #expect(advice(type, [type: "CreateTime"]).hasPrefix("leave it"))
        #expect(advice(type, [type: "LogAppendTime"]).hasPrefix("set \(type)=LogAppendTime "))
        #expect(advice(limit, [limit: "5"]).hasPrefix("set \(limit)=5 "))
        let older = ["message.timestamp.difference.max.ms": "9"]
        #expect(advice(limit, older).hasPrefix("set \(limit)=9 "))
    }

    @Test func `a leader without a setting is waited for only until the deadline`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .seconds(1))
        let times = [(name: "message.timestamp.type", value: "CreateTime")]
        let hasThem = try await client.waitForLeaders(of: "orders", toHave: times)
        #expect(!hasThem)
        await client.close()
        await broker.stop()
    }

    @Test func `a restore puts no retention back without the policy`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { $0.settingsTimeouts = 1 }
        let run = TopicRestore.ofEmptyTopic(
            "orders",
            settings: ["cleanup.policy": "compact", "retention.ms": "1000"],
            to: client
        )
        try await run.putBack(["cleanup.policy", "retention.ms"])
        #expect(!run.isWhole)
        let changes = await broker.with { $0.settings }
        #expect(changes.isEmpty)
        await client.close()
        await broker.stop()
    }

    @Test func `a restore blames nobody else if an answer was lost`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            // The first request only asks for the settings.
            state.mischief = { api, number in
                api == .createTopics && number == 2 ? .doAndDrop : .none
            }
        }
        let run = TopicRestore.ofEmptyTopic("old", to: client)
        let failure = await #expect(throws: ToolFailure.self) {
            try await run.perform(replicationFactor: nil)
        }
        #expect(failure?.message.contains("an answer was lost") == true)
        await client.close()
        await broker.stop()
    }
}
