import Compaction
import DequeModule
import KafkaProtocol
import Metadata
import Model
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

@Suite struct ControllersClockTests {
    private let now: Int64 = 1_800_000_000_000
    private let tenDays: Int64 = 864_000_000

    @Test func `a clock that is ahead makes no record too old`() {
        let clock = ControllersClock()
        clock.beginWaiting()
        #expect(clock.earlier(unix: now + tenDays, uptime: 1_500) == nil)
        #expect(clock.note(now, unix: now + tenDays, uptime: 2_000) == 864_000)
        #expect(clock.note(now, unix: now + tenDays, uptime: 2_000) == nil, "that was told")
        #expect(clock.earlier(unix: now + tenDays, uptime: 3_000) == now + 61_000)
        #expect(clock.note(now, unix: now + 5, uptime: 2_000) == 0)
        #expect(clock.earlier(unix: now + 5, uptime: 2_000) == now + 5)
        // A step between two heartbeats.
        #expect(clock.earlier(unix: now + tenDays, uptime: 2_500) == now + 60_500)
        #expect(clock.earlier(unix: now - tenDays, uptime: 2_500) == now - tenDays)
    }

    @Test func `without controllers this machine's clock never counts alone`() {
        let clock = ControllersClock()
        #expect(clock.earlier(unix: now, uptime: 5) == now, "nobody is waited for")
        clock.beginWaiting()
        for time in [Int64.min, -1, .max] {
            #expect(clock.note(time, unix: now, uptime: 5) == nil)
        }
        #expect(clock.earlier(unix: now, uptime: tenDays) == nil)
    }

    @Test func `the wait for the clocks of brokers begins with a leader's first answer`() {
        let (clock, wrong) = (ControllersClock(), now + tenDays)
        clock.beginWaiting()
        for uptime: Int64 in [1_000_000, 1_599_999] {
            _ = clock.note(now, brokers: -1, unix: wrong, uptime: uptime)
            #expect(clock.earlier(unix: wrong, uptime: uptime) == nil)
        }
        _ = clock.note(now, brokers: -1, unix: wrong, uptime: 1_600_000)
        #expect(clock.earlier(unix: wrong, uptime: 1_600_000) == now + 60_000)
    }

    @Test func `after the wait a leader's clock that is set right counts at once`() {
        let clock = ControllersClock()
        clock.beginWaiting()
        for uptime: Int64 in [0, 600_000] {
            _ = clock.note(now - tenDays, brokers: -1, unix: now, uptime: uptime)
        }
        _ = clock.note(now, brokers: -1, unix: now, uptime: 601_000)
        #expect(clock.earlier(unix: now, uptime: 601_000) == now)
    }

    @Test func `a controller leader with the same wrong clock makes no record too old`() {
        let (clock, wrong) = (ControllersClock(), now + tenDays)
        clock.beginWaiting()
        _ = clock.note(wrong, brokers: -1, unix: wrong, uptime: 0)
        #expect(clock.earlier(unix: wrong, uptime: 0) == nil)
        for brokers in [now, -1, .min] {
            _ = clock.note(wrong, brokers: brokers, unix: wrong, uptime: 0)
            #expect(clock.earlier(unix: wrong, uptime: 0) == now + 60_000)
        }
    }

    // MARK: A whole broker

    @Test func `with few brokers one wrong clock moves no time that is stored`() async throws {
        let broker = try await TestBroker.start()
        for error in [-tenDays, tenDays] {
            for (leader, brokers) in [(error, 0), (0, error)] {
                let lead = try await broker.reference.run { broker in
                    let own = broker.unixMilliseconds
                    broker.shard.compareClock(with: own + leader, ofBrokers: own + brokers)
                    return broker.shard.stamp(for: 0) - own
                }
                #expect(abs(lead) < 600_000)
            }
        }
        try await broker.stop()
    }

    /// A broker that was told the others' time, and has then ended a segment of a compacted topic.
    ///
    /// - Parameter lead: by how much the others' clocks are ahead; milliseconds.
    private func start(lead: Int64, _ configs: [ConfigEntry]) async throws -> TestBroker {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let time = try await broker.reference.run { broker in
            let time = broker.unixMilliseconds + lead
            broker.shard.compareClock(with: time, ofBrokers: time)
            broker.shard.noteClusterTime(time)
            return time
        }
        let client = try await broker.client()
        let produced = try await ServingTests.produce(
            client,
            "t",
            testBatch(["a"], timestamp: time)
        )
        #expect(produced.errorCode == 0)
        await client.close()
        try await broker.reference.run { broker in
            guard let partition = broker.shard.table.partition("t", 0) else { return }
            partition.endSegment(now: broker.unixMilliseconds)
        }
        let policy = ConfigEntry("cleanup.policy", "compact")
        try await CompactionTests.configure(broker, [policy] + configs)
        try await eventually {
            try await broker.reference.run { broker in
                guard let partition = broker.shard.table.partition("t", 0) else { return false }
                return partition.compaction != nil && !partition.history.ended.isEmpty
            }
        }
        return broker
    }

    @Test func `a broker whose clock is ahead compacts no young records`() async throws {
        let young = ConfigEntry("min.compaction.lag.ms", "3600000")
        let broker = try await start(lead: -tenDays, [young])
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        try await eventually {
            try await broker.reference.run {
                $0.shard.shared.metadata.featureLevel == FeatureLevel.newest
            }
        }
        let isTouched = try await broker.reference.run { broker -> Bool in
            broker.shard.upkeep.cleanLogs()
            guard let partition = broker.shard.table.partition("t", 0) else { return true }
            return partition.cleaning.dueSince != nil
                || partition.replica?.log.hasCleanedRecords != false
        }
        #expect(!isTouched)
        try await broker.stop()
    }

    @Test(arguments: [(-1, -1), (0, -1), (1, 0)] as [(Int64, Int64)])
    func `a clock that is ahead does not move the start of a share group`(
        controller: Int64,
        brokers: Int64
    ) async throws {
        let shares = ShareServingTests()
        let (broker, client) = try await shares.start(
            group: ["share.auto.offset.reset": "by_duration:PT1H"]
        )
        let own = try await broker.reference.run { $0.unixMilliseconds }
        let (leader, time) = (own + controller * tenDays, own + brokers * tenDays)
        try await broker.reference.run { $0.shard.compareClock(with: leader, ofBrokers: time) }
        try await shares.produce(client, testBatch(["a"], timestamp: time - 7_200_000))
        try await shares.produce(client, testBatch(["b"], timestamp: time))
        let member = try await ShareMember("1", broker)
        let first = try await member.fetch()
        try await shares.produce(client, testBatch(["c"], timestamp: time))
        #expect(first + (try await member.fetch()) == ["bx1", "cx1"])
        try await broker.stop()
    }

    @Test func `a clock that is set back does not stop cleanings for days`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let now = manual.broker.unixMilliseconds
        partition.cleaning.notBefore = now + tenDays
        _ = partition.cleaningDue(keysMax: 9, now: now)
        #expect(partition.cleaning.notBefore == now + LogUpkeep.pauseMax)
    }

    @Test func `a marker of a broker whose clock is behind does not look old`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        let partition = try #require(manual.broker.shard.table.partition("t", 0))
        let time = manual.broker.unixMilliseconds + tenDays
        manual.broker.shard.noteClusterTime(time)
        partition.endTransaction(
            TransactionMarker(producerID: 1, producerEpoch: 0, coordinatorEpoch: 1, isCommit: true)
        ) { _ in }
        manual.settle()
        let log = try #require(partition.replica?.log)
        let row = try #require(log.row(at: log.lastIndex))
        #expect(row.maxTimestamp >= time - 60_000)
    }

    @Test func `what a broker whose clock is behind stores does not look old`() async throws {
        let nineDays = tenDays / 10 * 9
        let broker = try await start(lead: tenDays, [ConfigEntry("delete.retention.ms", "0")])
        let leads = try await broker.reference.run { broker -> [Int64] in
            guard let partition = broker.shard.table.partition("t", 0) else { return [] }
            let now = broker.unixMilliseconds
            let segment: Int64 = partition.history.ended.last?.time ?? 0
            let deletion = partition.cleaningDue(keysMax: 9, now: now)?.plan.deleteRetention ?? 0
            return [segment - now, deletion, broker.shard.coordinator.unixMilliseconds - now]
        }
        #expect(leads.map { $0 > nineDays } == [true, true, true])
        try await broker.stop()
    }
}
