import ClusterHarness
import Glibc
import KafkaClient
import Model
import Testing
import ToolSupport

@testable import MirrorVerb

extension ClusterTests {
    /// What a mirror meets when it runs for long.
    @Suite("A mirror under failures")
    struct MirrorFailureTests {
        @Test func `only groups without a coordinator are passed over`() {
            let lost = ["a", "b", "c"].filter {
                MirroredGroups.lacksCoordinator($0, leaders: [1, 2, -1])
            }
            #expect(lost == ["b"] && !MirroredGroups.lacksCoordinator("b", leaders: []))
        }

        @Test func `a mirror loses nothing when topics fail or change`() async throws {
            var (one, two) = (ClusterShape(), ClusterShape())
            (one.brokers, two.brokers, two.brokersLater) = (1, 2, 1)
            one.brokerSettings["check_backs"] = "{shop: {command: [/bin/true]}}"
            try await TestCluster.run("failing-from", one) { old in
                try await TestCluster.run("failing-to", two) { new in
                    let pair = Pair(old: old, new: new)
                    try await pair.createLate()
                    try await pair.resetSetting()
                    try await pair.keepRetention()
                    try await pair.failOnePartition()
                    try await pair.forgetGroup()
                    try await pair.giveUpTopic()
                    try await pair.lackTopicAndGroup()
                    try await pair.lackSetting()
                    try await pair.lackLeader()
                    await pair.source.close()
                    await pair.target.close()
                }
            }
        }
    }
}

private struct Pair {
    let old: TestCluster
    let new: TestCluster
    let source: ClusterClient
    let target: ClusterClient

    init(old: TestCluster, new: TestCluster) {
        func client(_ cluster: TestCluster) -> ClusterClient {
            ClusterClient(
                bootstrap: cluster.bootstrap.split(separator: ",").compactMap { Address($0) }
            )
        }
        (self.old, self.new, source, target) = (old, new, client(old), client(new))
    }

    private func topics(_ name: String, copies: Int16 = 1) -> MirroredTopics {
        MirroredTopics(from: source, to: target, TopicChoice([name]), replicationFactor: copies)
    }

    /// A topic that cannot be created while a broker is away is created when that is back.
    func createLate() async throws {
        try await old.succeed("topic", "create late")
        var topics = topics("late", copies: 2)
        #expect(try await topics.look().partitions.isEmpty)
        try await new.startAll()
        #expect(try await !topics.look().partitions.isEmpty)
    }

    /// A short retention that was only set for a while there does not stay here.
    func resetSetting() async throws {
        try await old.succeed("topic", "create orders --partitions 2 --config retention.ms=1h")
        var topics = topics("orders")
        func settings(_ client: ClusterClient) async throws -> [String: String]? {
            try await client.ownConfigs(ofTopics: ["orders"])["orders"]
        }
        _ = try await topics.look()
        try await eventually("it is set") { try await settings(target)?["retention.ms"] != nil }
        try await old.succeed("topic", "alter orders --reset retention.ms")
        try await eventually("it is reset there") { try await settings(source) == [:] }
        _ = try await topics.look()
        await #expect(throws: Never.self) {
            try await eventually("it is reset here") { try await settings(target) == [:] }
        }
    }

    /// A reset there does not bring the shorter retention of this cluster into force.
    func keepRetention() async throws {
        try await new.succeed("cluster", "config --config log.retention.ms=7d")
        try await old.succeed("topic", "alter orders --config retention.ms=9000000000")
        var topics = topics("orders")
        func follow(to value: String) async throws {
            try await eventually("the copy has \(value)") {
                _ = try await topics.look()
                let own = try await target.ownConfigs(ofTopics: ["orders"])["orders"]
                return own?["retention.ms"] == value
            }
        }
        try await follow(to: "9000000000")
        try await old.succeed("topic", "alter orders --reset retention.ms")
        try await follow(to: "-1")
        try await old.succeed("cluster", "config --config log.retention.ms=8000000000")
        try await follow(to: "8000000000")
        // The limit stays set, because this cluster may keep less again.
        try await new.succeed("cluster", "config --reset log.retention.ms")
        try await follow(to: "-1")
        try await old.succeed("cluster", "config --reset log.retention.ms")
    }

    /// Records that are not copied since another partition has failed do not count as copied.
    func failOnePartition() async throws {
        try await old.succeed("produce", "orders --partition 1", input: "a\nb\nc\n")
        let (failing, sound) = (PartitionName("orders", 0), PartitionName("orders", 1))
        let starts = [failing: 100..<100, sound: Int64(0)..<3].mapValues {
            CopyStart(after: nil, topics: [], source: $0, target: 0..<0)
        }
        let session = await CopySession(to: target, starts, tails: [:])
        await session.start(from: source)
        try await eventually("the session fails") { session.failure != nil }
        await session.stop()
        await session.flush()
        await session.close()
        let copied = try await target.offset(of: sound, at: .latest)
        #expect(session.progress[sound]?.source == copied)
    }

    /// Offsets that have expired here, where the group has no members, are committed again.
    func forgetGroup() async throws {
        try await old.succeed("group", "reset billing orders/0 --to 0 --yes")
        let progress = [PartitionName("orders", 0): CopyProgress(source: 0, target: 0)]
        var groups = MirroredGroups(from: source, to: target)
        try await groups.copy(progress)
        try await target.delete(group: "billing")
        try await groups.copy(progress)
        #expect(try await target.offsets(ofGroup: "billing").count == 1)
    }

    /// Who waits for the word that everything is copied does not hear it while a topic is lacking.
    func giveUpTopic() async throws {
        try await old.succeed("topic", "create large --partitions 1")
        try await old.succeed("produce", "large", input: String(repeating: "x", count: 3_000))
        try await new.succeed("topic", "create large --config max.message.bytes=2000")
        let log = "\(new.directory)/mirror.log"
        let mirror = try new.startMirror(of: "la*", from: old, log: log)
        defer { mirror.end() }
        try await eventually("the mirror has caught up", within: .seconds(60)) {
            readFile(log).contains("new records follow")
        }
        let text = readFile(log)
        #expect(!text.contains("everything is copied") && text.contains("not copied: large"))
        #expect(text.contains("it tries once more"))
    }

    /// A setting that is refused here is lacking for as long as the topic there has it.
    func lackSetting() async throws {
        try await old.succeed("topic", "create halves --config martlet.half.check=shop")
        var topics = topics("halves")
        for _ in 0..<2 {
            _ = try await topics.look()
            #expect(topics.lacking == ["martlet.half.check of 'halves'"])
        }
        try await old.succeed("topic", "alter halves --reset martlet.half.check")
        try await eventually("it is reset there") {
            try await source.ownConfigs(ofTopics: ["halves"])["halves"] == [:]
        }
        _ = try await topics.look()
        #expect(topics.lacking.isEmpty)
    }

    /// Partitions that have got no leader in time are left out, and named.
    func lackLeader() async throws {
        try await old.succeed("topic", "create wide --partitions 8")
        var topics = topics("wide")
        _ = try await topics.look()
        func lost() async throws -> Int {
            try await target.describe(topic: "wide").partitions.count { $0.leader < 0 }
        }
        new.broker(2).send(SIGKILL)
        try await eventually("leaders are gone", within: .seconds(60)) { try await lost() > 0 }
        #expect(try await topics.look().partitions.count == 8)
        topics.hasWaitedForLeaders = true
        for _ in 0..<2 {
            let count = try await topics.look().partitions.count
            #expect(count < 8 && topics.lacking.count == 8 - count)
        }
        let read = try await new.attempt("consume", "wide --exit --timeout 3")
        #expect(read.errors.contains("partition wide-"), "\(read.report)")
    }

    /// What is not copied makes the status 1, and records that were here before are told of.
    func lackTopicAndGroup() async throws {
        for cluster in [old, new] {
            try await cluster.succeed("topic", "create filled --partitions 1")
            try await cluster.succeed("produce", "filled", input: "a\n")
        }
        let typo = try await new.attempt("mirror", "filled fileld --exit --from \(old.bootstrap)")
        #expect(!typo.isSuccess && typo.errors.contains("not copied: fileld"), "\(typo.report)")
        #expect(typo.errors.contains("'filled' has records here already"))
        try await old.succeed("group", "reset clash filled --to 1 --yes")
        try await new.succeed("group", "reset clash filled --to 0 --share --yes")
        let clash = try await new.attempt("mirror", "filled --exit --from \(old.bootstrap)")
        #expect(!clash.isSuccess && clash.errors.contains("group 'clash'"), "\(clash.report)")
        #expect(clash.errors.contains("a share group has this name"), "\(clash.report)")
        #expect(!clash.errors.contains("here already"))
    }
}
