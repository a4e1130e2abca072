import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// Tells of commits only when it is allowed to.
private final class SlowLog: ShareLog {
    let honest: any ShareLog
    var isSlow = true
    var late: [() -> Void] = []

    init(_ honest: any ShareLog) { self.honest = honest }

    func write(_ note: ShareNote, completion: @escaping (KafkaError) -> Void) -> Bool {
        honest.write(note) { [self] error in
            if isSlow { late.append { completion(error) } } else { completion(error) }
        }
    }

    func confirmLeader(completion: @escaping (KafkaError) -> Void) {
        honest.confirmLeader(completion: completion)
    }
}

// Slow commits, and clients that misbehave.
extension ShareServingTests {
    private func stall(_ number: Int32, _ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            guard let leader = broker.shard.table.partition("t", number)?.leadShares() else {
                return
            }
            leader.log = SlowLog(leader.log)
        }
    }

    private func waitForStall(_ number: Int32, notes: Int, _ broker: TestBroker) async throws {
        try await eventually {
            try await broker.reference.run {
                ($0.shard.table.partition("t", number)?.shareLeader?.log as? SlowLog)?.late.count
            } == notes
        }
    }

    private func resume(_ number: Int32, _ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            let leader = broker.shard.table.partition("t", number)?.shareLeader
            guard let log = leader?.log as? SlowLog else { return }
            log.isSlow = false
            for completion in log.late { completion() }
        }
    }

    private func endAllLocks(_ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            var later = broker.shard.shares.now
            later.uptime += 3_600_000
            for leader in broker.shard.shares.leaders.values { leader.tick(later) }
        }
    }

    @Test func `locks end in a later tick if this one has no credit left`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        let costs: [Int?] = try await broker.reference.run { broker in
            var later = broker.shard.shares.now
            later.uptime += 3_600_000
            let leader = broker.shard.table.partition("t", 0)?.shareLeader
            return [0, 1, 1].map { leader?.tick(later, credit: $0) }
        }
        #expect(costs == [0, 11, 0])
        #expect(try await member.fetch() == ["ax2"])
        try await broker.stop()
    }

    @Test func `dead letters that wait leave the credit of a tick to the locks`() async throws {
        let (broker, client) = try await start(topic: ["martlet.dead.letter.topic": "dead"])
        try await produce(client, testBatch(["a"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        #expect(try await member.say(.init(0, .reject)) == KafkaError.none)
        let costs: [Int?] = try await broker.reference.run { broker in
            let leader = broker.shard.table.partition("t", 0)?.shareLeader
            return [1, 1].map { leader?.tick(broker.shard.shares.now, credit: $0) }
        }
        #expect(costs.last == 0)
        try await broker.stop()
    }

    @Test func `very many groups are not offered records at every tick`() async throws {
        let (broker, _) = try await start()
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch().isEmpty)
        let counts: [Int?] = try await broker.reference.run { broker in
            let leader = broker.shard.table.partition("t", 0)?.shareLeader
            let names: [String] = (0..<2 * ShareService.offeredPerTick).map { "gone\($0)" }
            leader?.preferringNew = Set(names)
            var counts: [Int?] = []
            for _ in 0..<4 {
                leader?.preferringNew.insert("gone")
                broker.shard.shares.tick()
                counts.append(leader?.preferringNew.count)
            }
            return counts
        }
        #expect(counts == [0, 1, 1, 0])
        try await broker.stop()
    }

    func startWithCoordinator(
        shards: Int = 1,
        change: @Sendable (inout BrokerOptions) -> Void = { _ in }
    ) async throws -> (TestBroker, TestClient) {
        let (broker, client) = try await start(shards: shards, change: change)
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        try await produce(client, testBatch(["a", "b"]))
        return (broker, client)
    }

    private func alter(_ offsets: [Int64], _ client: TestClient) async throws -> [Int16] {
        let request = ShareRequests.alter("g", "t", offsets.map { (0, $0) })
        typealias Response = AlterShareGroupOffsetsResponse
        return try await client.call(.alterShareGroupOffsets, 0, request, Response.self)
            .responses.flatMap(\.partitions).map(\.errorCode)
    }

    @Test func `a lock does not end before its member has heard of it`() async throws {
        let (broker, client) = try await start(topic: ["martlet.retry.max": "0"])
        try await produce(client, testBatch(["a"]))
        try await stall(0, broker)
        let waiting = try await park(try await ShareMember("1", broker), [0], broker)
        try await waitForStall(0, notes: 2, broker)
        try await endAllLocks(broker)
        try await resume(0, broker)
        #expect(try await got(waiting) == ["ax1"])
        try await broker.stop()
    }

    @Test func `new records take turns with single last tries`() async throws {
        let (broker, client) = try await start(group: ["share.delivery.count.limit": "4"])
        try await produce(client, testBatch(["a", "b", "c"]))
        let member = try await ShareMember("1", broker)
        for _ in 1...3 {
            _ = try await member.fetch()
            _ = try await member.say(.init(0...2, .release))
        }
        try await produce(client, testBatch(["d", "e"]))
        for expected in [["ax4"], ["dx1", "ex1"], ["bx4"], ["cx4"]] {
            #expect(try await member.fetch() == expected)
        }
        try await broker.stop()
    }

    @Test func `with three tries new records wait for single last tries`() async throws {
        let (broker, client) = try await start(group: ["share.delivery.count.limit": "3"])
        try await produce(client, testBatch(["a", "b", "c"]))
        let member = try await ShareMember("1", broker)
        for _ in 1...2 {
            _ = try await member.fetch()
            _ = try await member.say(.init(0...2, .release))
        }
        try await produce(client, testBatch(["d", "e"]))
        for expected in [["ax3"], ["bx3"], ["cx3"], ["dx1", "ex1"]] {
            #expect(try await member.fetch() == expected)
        }
        try await broker.stop()
    }

    @Test func `what a member has left behind gets its last try alone`() async throws {
        let (broker, client) = try await start(partitions: 2, topic: ["martlet.retry.max": "1"])
        try await produce(client, testBatch(["a", "b"]))
        let failing = try await ShareMember("1", broker)
        #expect(try await failing.fetch() == ["ax1", "bx1"])
        failing.requests.epoch = -1
        #expect(try await failing.say() == KafkaError.none)
        try await produce(client, testBatch(["c"]), to: 1)
        #expect(try await ShareMember("2", broker).fetch([0, 1]) == ["ax2"])
        let last = try await ShareMember("3", broker)
        #expect(try await last.fetch([1, 0]) == ["cx1"])
        #expect(try await last.fetch([]) == ["bx2"])
        try await broker.stop()
    }

    @Test(arguments: [false, true])
    func `records that never reach a member cost no try`(endsSession: Bool) async throws {
        let (broker, client) = try await start(topic: ["martlet.retry.max": "0"])
        try await produce(client, testBatch(["a"]))
        try await stall(0, broker)
        let gone = try await ShareMember("1", broker)
        _ = try await park(gone, [0], broker)
        try await waitForStall(0, notes: 2, broker)
        if endsSession {
            gone.requests.epoch = -1
            _ = gone.client.send(
                TestClient.frame(.shareAcknowledge, 2, gone.requests.acknowledge([]))
            )
        } else {
            await gone.client.close()
        }
        try await eventually { try await broker.reference.run { $0.shard.shares.sessions.isEmpty } }
        try await resume(0, broker)
        #expect(try await ShareMember("2", broker).fetch(wait: 20_000) == ["ax1"])
        try await broker.stop()
    }

    @Test func `an answer that waits for a slow partition promises no lock that may be over`()
        async throws
    {
        let (broker, client) = try await start(partitions: 2)
        try await produce(client, testBatch(["a"]))
        try await produce(client, testBatch(["b"]), to: 1)
        try await stall(1, broker)
        let member = try await ShareMember("1", broker)
        let waiting = member.client.send(
            TestClient.frame(.shareFetch, 2, member.requests.fetch([0, 1]))
        )
        try await waitForStall(1, notes: 2, broker)
        try await eventually {
            try await broker.reference.run {
                $0.shard.table.partition("t", 0)?.shares.groups["g"]?.runs.count
            } == 1
        }
        // The time of the first partition's lock passes.
        try await broker.reference.run { broker in
            let clock = broker.shard.shares.uptimeClock
            broker.shard.shares.uptimeClock = { clock() + 30_000 }
        }
        try await resume(1, broker)
        #expect(try await got(waiting) == ["bx1"])
        #expect(try await ShareMember("2", broker).fetch(wait: 20_000) == ["ax1"])
        try await broker.stop()
    }

    @Test func `a batch that is larger than was wished counts until it is sent`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch([String(repeating: "x", count: 200_000)]))
        try await stall(0, broker)
        let member = try await ShareMember("1", broker)
        var fetch = member.requests.fetch([0])
        fetch.maxBytes = 1
        let waiting = member.client.send(TestClient.frame(.shareFetch, 2, fetch))
        try await waitForStall(0, notes: 2, broker)
        let held = try await broker.reference.run { $0.memory.held }
        #expect(held >= 200_000)
        try await resume(0, broker)
        #expect(try await got(waiting).count == 1)
        try await eventually { try await broker.reference.run { $0.memory.held } == 0 }
        try await broker.stop()
    }

    @Test func `a fetch asks no further partition after three batches did not fit`() async throws {
        let (broker, client) = try await start(partitions: 5)
        let large = String(repeating: "l", count: 2_000)
        for (number, value) in ["a", large, large, large, "e"].enumerated() {
            try await produce(client, testBatch([value]), to: Int32(number))
        }
        let member = try await ShareMember("1", broker)
        var fetch = member.requests.fetch([0, 1, 2, 3, 4])
        fetch.maxBytes = 1_000
        let first = ShareMember.got(try await member.call(fetch))
        #expect(first == ["ax1"])
        #expect(try await member.fetch().count == 4)
        try await broker.stop()
    }

    @Test func `a fetch that finds no memory does not wait until its deadline`() async throws {
        let (broker, _) = try await start(change: { $0.limits.memoryMax = 64 << 20 })
        let member = try await ShareMember("1", broker)
        let fetch = member.requests.fetch(wait: 3_600_000)
        let waiting = member.client.send(TestClient.frame(.shareFetch, 2, fetch))
        try await eventually { try await broker.reference.run { !$0.shard.shares.fetches.isEmpty } }
        try await broker.reference.run { broker in
            broker.memory.change(by: 48 << 20)
            for parked in Array(broker.shard.shares.fetches.values) { parked.wake() }
        }
        try await eventually { try await broker.reference.run { $0.shard.shares.fetches.isEmpty } }
        try await broker.reference.run { $0.memory.change(by: -(48 << 20)) }
        #expect(try await got(waiting).isEmpty)
        try await broker.stop()
    }

    @Test func `a partition cannot be acknowledged twice in one request`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a"]))
        let member = try await ShareMember("1", broker)
        #expect(try await member.fetch() == ["ax1"])
        var request = member.requests.acknowledge([.init(0...Int64.max, .gap)])
        request.topics += request.topics
        typealias Response = ShareAcknowledgeResponse
        let answer = try await member.client.call(.shareAcknowledge, 2, request, Response.self)
        #expect(answer.errorCode == KafkaError.invalidRequest.rawValue)
        let fetch = member.requests.fetch([0, 0], saying: [.init(0, .gap)])
        #expect(try await member.call(fetch).errorCode == KafkaError.invalidRequest.rawValue)
        try await broker.stop()
    }

    @Test func `an offset is written once, however often it is set`() async throws {
        let (broker, client) = try await startWithCoordinator()
        let written = {
            try await broker.reference.run { $0.shard.table.partition("t", 0)?.noteBytes }
        }
        #expect(try await alter([1, 2], client) == [0, KafkaError.invalidRequest.rawValue])
        let before = try await written()
        #expect(try await alter([1], client) == [0])
        #expect(try await written() == before && before != 0)
        try await broker.stop()
    }

    @Test func `a group that does not exist has no offsets, which is no error`() async throws {
        let (broker, client) = try await startWithCoordinator()
        let request = ShareRequests.describe("g", nil)
        typealias Response = DescribeShareGroupOffsetsResponse
        let answer = try await client.call(.describeShareGroupOffsets, 1, request, Response.self)
        #expect(answer.groups.map(\.errorCode) == [0])
        #expect(answer.groups.map(\.topics.count) == [0])
        try await broker.stop()
    }

    @Test func `offsets under a name that no coordinator knows can be deleted`() async throws {
        let (broker, client) = try await startWithCoordinator()
        #expect(try await ShareMember("1", broker).fetch().count == 2)
        for expected in [KafkaError.none, .groupIDNotFound] {
            let request = ShareRequests.delete("g", "t")
            typealias Response = DeleteShareGroupOffsetsResponse
            let answer = try await client.call(.deleteShareGroupOffsets, 0, request, Response.self)
            #expect(answer.errorCode == expected.rawValue)
        }
        try await broker.stop()
    }

    @Test(arguments: [false, true])
    func `nobody joins a group while its offsets are changed`(deletes: Bool) async throws {
        let (broker, client) = try await startWithCoordinator()
        #expect(try await alter([1], client) == [0])
        try await stall(0, broker)
        let frame =
            deletes
            ? TestClient.frame(.deleteShareGroupOffsets, 0, ShareRequests.delete("g", "t"))
            : TestClient.frame(.alterShareGroupOffsets, 0, ShareRequests.alter("g", "t", [(0, 2)]))
        let changed = client.send(frame)
        try await waitForStall(0, notes: 1, broker)
        var beat = ShareGroupHeartbeatRequest()
        (beat.groupId, beat.memberId, beat.subscribedTopicNames) = ("g", "a", ["t"])
        let other = try await broker.client()
        let join = {
            try await other.call(.shareGroupHeartbeat, 1, beat, ShareGroupHeartbeatResponse.self)
                .errorCode
        }
        #expect(try await join() == KafkaError.coordinatorLoadInProgress.rawValue)
        try await resume(0, broker)
        _ = try await changed.get()
        #expect(try await join() == 0)
        try await broker.stop()
    }

    @Test func `notes of share groups fill a segment, but do not count for retention`()
        async throws
    {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a"]))
        func history(of broker: TestBroker) async throws -> LogHistory {
            try #require(await broker.reference.run { $0.shard.table.partition("t", 0)?.history })
        }
        let before = try await history(of: broker)
        #expect(try await ShareMember("1", broker).fetch() == ["ax1"])
        var after = try await history(of: broker)
        #expect(after.open.bytes > before.open.bytes && after.bytes == before.bytes)
        try await broker.stop()
        let again = try await TestBroker.start(after: broker)
        await again.waitForLeaders(of: "t")
        #expect(try await history(of: again).bytes == before.bytes)
        try await again.stop()

        // However much is read, the record stays.
        let retention = Retention(TopicConfigs([ConfigEntry("retention.bytes", "1000")]), place: 0)
        for _ in 0..<3 {
            after.appendNote(bytes: 1 << 30, isOfShares: true)
            #expect(retention.command(for: after, now: 1, noticed: 1) == .endSegment(time: 1))
            after.apply(.endSegment(time: 1), at: 1)
        }
        #expect(retention.command(for: after, now: 1, noticed: 1) == nil)
        after.apply(.trim(1), at: 1)
        #expect(after.bytes == 0)
    }

    @Test(arguments: [false, true])
    func `files of nothing but notes go, and a message that waits outlives them`(hasRecord: Bool)
        async throws
    {
        let (broker, client) = try await start(
            topic: ["martlet.delay.enable": "true", "retention.bytes": "0"]
        )
        if hasRecord { try await produce(client, testBatch(["old"])) }
        try await produce(
            client,
            SampleRecord.batch([SampleRecord("late", ["martlet-delay": "1h"])])
        )
        let large = String(repeating: "x", count: 600_000)
        for name in ["a", "b", "c", "d"] {
            try await produce(
                client,
                SampleRecord.batch([SampleRecord(large, ["martlet-prepare": name])])
            )
            try await produce(
                client,
                SampleRecord.batch([SampleRecord("", ["martlet-rollback": name])])
            )
        }
        try await eventually {
            try await broker.reference.run { broker in
                guard let partition = broker.shard.table.partition("t", 0) else { return false }
                // The entries up to the first large message are gone.
                return partition.replica?.log.firstIndex ?? 0 > 4
            }
        }
        try await broker.stop()
        let again = try await TestBroker.start(after: broker)
        await again.waitForLeaders(of: "t")
        try await again.reference.all {
            let now = $0.shard.delays.now
            $0.shard.delays.now = { now() + 7_200_000 }
        }
        #expect(try await ShareMember("1", again).fetch(wait: 60_000) == ["latex1"])
        try await again.stop()
    }

    @Test func `a compacted log without new records is cleaned of its notes`() async throws {
        let (broker, client) = try await start(topic: ["cleanup.policy": "compact"])
        try await produce(client, SampleRecord.batch([SampleRecord("a")]))
        func clean() async throws {
            let last = try await broker.reference.run { broker in
                let partition = broker.shard.table.partition("t", 0)
                partition?.endSegment(now: broker.unixMilliseconds)
                return partition?.replica?.log.lastIndex ?? 0
            }
            try await eventually {
                try await broker.reference.run {
                    $0.shard.table.partition("t", 0)?.replica?.log.firstIndex ?? 0
                } > last
            }
        }
        try await clean()
        let member = try await ShareMember("1", broker)
        for count in 1...3 {
            #expect(try await member.fetch() == ["ax\(count)"])
            #expect(try await member.say(.init(0, .release)) == KafkaError.none)
        }
        try await clean()
        #expect(try await member.fetch() == ["ax4"])
        try await broker.stop()
    }

    @Test(arguments: ["latest", "earliest"])
    func `a group skips nothing in a partition that has lost its state`(at: String) async throws {
        let (broker, client) = try await start(group: ["share.auto.offset.reset": at])
        try await produce(client, testBatch(["a"]))
        try await broker.reference.run { broker in
            guard let known = broker.shard.table.partition("t", 0) else { return }
            let blank = broker.shard.makePartition(known.identity)
            #expect(blank.restore(known.blankState(after: 1, at: 0, from: 0) ?? [], index: 1))
            // A later start, or another copy, has only a state that was saved since.
            let later = broker.shard.makePartition(known.identity)
            let saved = blank.captureState()
            #expect(later.restore(saved(), index: 1))
            known.producers.lose(index: later.producers.lostIndex)
        }
        #expect(try await ShareMember("1", broker).fetch() == ["ax1"])
        // The journal tells of it only where the group's setting is passed over.
        let line = broker.log.last("Share group \"g\" begins at the first record of t-0")
        #expect(line?.metadata["MARTLET_PARTITION"] == (at == "latest" ? "0" : nil))
        try await broker.stop()
    }

    @Test func `a replica that gets a blank state learns how far the groups are`() async throws {
        let (broker, client) = try await start()
        try await produce(client, testBatch(["a"]))
        #expect(try await ShareMember("1", broker).fetch() == ["ax1"])
        try await broker.reference.run { broker in
            guard let known = broker.shard.table.partition("t", 0) else { return }
            let blank = known.blankState(after: 1, at: 0, from: 0) ?? []
            let filled = broker.shard.makePartition(known.identity)
            #expect(filled.restore(blank, index: 1))
            #expect(filled.shares.groups["g"]?.end == 1 && filled.shares == known.shares)
        }
        try await broker.stop()
    }
}
