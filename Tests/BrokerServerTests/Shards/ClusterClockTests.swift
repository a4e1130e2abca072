import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

extension ClusterClock {
    fileprivate func note(_ agreed: Int64, unix: Int64, uptime: Int64) {
        note(earliest: agreed, latest: agreed, unix: unix, uptime: uptime)
    }
}

extension Shard {
    /// Acts as if other brokers had agreed on a time.
    func noteClusterTime(_ time: Int64) {
        let clock = shared.limits.clusterClock
        clock.note(time, unix: unixMilliseconds, uptime: clock.uptime)
    }
}

@Suite(.timeLimit(.minutes(2))) struct ClusterClockTests {
    private static let errors: [Int64] = [-864_000_000, 864_000_000]
    private let now: Int64 = 1_800_000_000_000
    private let clock = ClusterClock()

    @Test(arguments: errors) func `a step counts when most brokers have made it`(step: Int64) {
        clock.note(now - 7, unix: now, uptime: 0)
        #expect(clock.time(unix: now + 5_000, uptime: 0) == now + 5_000, "a small step")
        #expect(clock.time(unix: now + step, uptime: 100) == now + 100)
        for late in Int64(0)..<20 { clock.note(now - late, unix: now + step, uptime: 0) }
        #expect(clock.time(unix: now + step, uptime: 100) == now + 100)
        clock.note(now + step - 7, unix: now + step, uptime: 100)
        #expect(clock.time(unix: now + step, uptime: 100) == now + step)
    }

    @Test(arguments: errors) func `a broker that starts wrong takes the first answer`(error: Int64)
    {
        for time in [Int64.min, -1, .max] { clock.note(time, unix: now + error, uptime: 0) }
        #expect(clock.time(unix: now + error, uptime: 0) == now + error)
        #expect(clock.raised(5, uptime: 0) == 5)
        clock.note(now, unix: now + error, uptime: 0)
        #expect(clock.time(unix: now + error, uptime: 9) == now + 9)
        #expect(clock.raised(5, uptime: 0) == now - 60_000)
        #expect(clock.raised(now, uptime: 0) == now)
    }

    @Test func `answers from before a pause do not set the time back`() {
        let old = now - 600_000
        for _ in 1...2 {
            clock.note(now, unix: now, uptime: 0)
            for _ in 1...10 { clock.note(old, unix: now, uptime: 0) }
            #expect(clock.time(unix: now, uptime: 0) == now)
        }
        clock.note(old, unix: now, uptime: 0)
        #expect(clock.time(unix: now, uptime: 0) == old, "the others were really set back")
    }

    @Test(arguments: errors) func `of two clocks the one counts that has not jumped`(step: Int64) {
        clock.note(now, unix: now, uptime: 0)
        let own = now + step
        for _ in 1...20 {
            clock.note(earliest: min(now, own), latest: max(now, own), unix: own, uptime: 0)
        }
        #expect(clock.time(unix: own, uptime: 0) == now)
        // The other one follows, but not exactly.
        for _ in 1...20 { clock.note(earliest: own, latest: own + 90_000, unix: own, uptime: 0) }
        #expect((own...own + 90_000).contains(clock.time(unix: own, uptime: 0)))
    }

    @Test(arguments: errors) func `an older controller outvotes only slow clocks`(error: Int64) {
        clock.note(earliest: now, latest: nil, unix: now + error, uptime: 0)
        #expect(clock.time(unix: now + error, uptime: 0) == max(now, now + error))
    }

    @Test func `under an older controller all clocks can be set back`() {
        clock.note(earliest: now + 7_200_000, latest: nil, unix: now, uptime: 0)
        clock.note(earliest: now, latest: nil, unix: now, uptime: 0)
        #expect(clock.time(unix: now, uptime: 0) == now)
    }

    @Test func `the wait after a start ends with an agreed time or after ten seconds`() {
        clock.beginWaiting()
        clock.limitWaiting(uptime: 50_000)
        clock.note(earliest: -1, latest: now, unix: now, uptime: 50_000)
        clock.note(earliest: now - 90_000, latest: now, unix: now, uptime: 50_000)
        #expect(clock.isAwaited(uptime: 59_999))
        #expect(!clock.isAwaited(uptime: 60_000))
        clock.note(now, unix: now, uptime: 50_000)
        #expect(!clock.isAwaited(uptime: 50_000))
    }

    @Test func `a clock at the limit does not change sides`() {
        for lead: Int64 in [60_001, 59_999, 60_001, 30_001] {
            clock.note(now, unix: now + lead, uptime: 0)
            #expect(clock.time(unix: now + lead, uptime: 0) == now)
        }
    }

    @Test func `no message is delayed by a clock that was not compared yet`() async throws {
        let broker = try await TestBroker.start()
        let configs = ["martlet.delay.enable": "true"]
        let topic = NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
        try await broker.reference.run { $0.topicCreator.create(topic) }
        await broker.waitForLeaders(of: "t")
        try await broker.reference.run {
            $0.played.register(2)
            $0.shard.shared.limits.awaitClusterTime()
        }
        let client = try await broker.client()
        let delayed = try SampleRecord.batch([SampleRecord("x", ["martlet-delay": "1h"])])
        let early = try await ServingTests.produce(client, "t", delayed)
        #expect(early.errorCode == KafkaError.notLeaderOrFollower.rawValue)
        #expect(try await ServingTests.produce(client, "t", testBatch(["plain"])).errorCode == 0)

        // With acks=0 nobody would send it again. A refusal would close the connection.
        let mixed = try SampleRecord.batch([
            SampleRecord("y", ["martlet-delay": "1h"]), SampleRecord("z"),
        ])
        let unanswered = ServingTests.produceRequest("t", 0, mixed, acks: 0)
        try await client.push(TestClient.frame(.produce, 9, unanswered))
        #expect(try await ServingTests.produce(client, "t", testBatch(["last"])).baseOffset > 1)

        try await broker.reference.run { $0.shard.noteClusterTime($0.unixMilliseconds) }
        #expect(try await ServingTests.produce(client, "t", delayed).errorCode == 0)
        try await broker.stop()
    }

    @Test(arguments: errors)
    func `a message is due by the time of most brokers`(lead: Int64) async throws {
        let broker = try await TestBroker.start()
        let configs = ["martlet.delay.enable": "true"]
        let topic = NewTopic(name: "t", partitions: 1, replicationFactor: 1, configs: configs)
        try await broker.reference.run { $0.topicCreator.create(topic) }
        await broker.waitForLeaders(of: "t")
        let time = try await broker.reference.run { $0.unixMilliseconds + lead }
        try await broker.reference.run { $0.shard.noteClusterTime(time) }
        let client = try await broker.client()
        let records = ["1h", "1"].map { SampleRecord($0, ["martlet-delay": $0]) }
        let batch = try SampleRecord.batch(records)
        #expect(try await ServingTests.produce(client, "t", batch).errorCode == 0)

        let request = ServingTests.fetchRequest("t", 0, wait: 60_000)
        let (due, _) = try SampleRecord.read(await ServingTests.fetch(client, request).records)
        #expect(due.map(\.value) == ["1"])
        let text = try #require(due.first?.headers["martlet-due-at"])
        #expect((time..<time + 600_000).contains(Int64(text) ?? 0))
        try await broker.stop()
    }
}
