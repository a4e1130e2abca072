import Disk
import Metadata
import Model
import NIOCore
import RaftLog
import RecordBatch
import Testing

@testable import BrokerServer
@testable import RaftHost

/// Three calm brokers with the topic `t`.
private final class CalmCluster: SimulatedCluster {
    private var broken: String?

    override var violation: String? { broken }

    override func fail(_ violation: String) { broken = broken ?? violation }

    /// The confirmed leader of the topic's only partition.
    var leading: (host: SimulatedBroker, shard: Shard, partition: Partition)? {
        for host in hosts {
            guard let shard = host.broker?.shard, let partition = shard.table.partition("t", 0),
                partition.isConfirmedLeader
            else { continue }
            return (host, shard, partition)
        }
        return nil
    }

    func begin(_ settings: [String: String]) throws {
        calmDown()
        let configs = TopicConfigs(settings.map { ConfigEntry($0.key, $0.value) })
        try controllers.create(#require(TopicName("t")), partitions: 1, configs: configs)
        pass(3_000_000)
        until(20_000_000, "a leader") { leading != nil }
    }

    func end() { for host in hosts { host.tearDown() } }

    /// Lets the leader append one record, and send it to its followers.
    func append() throws {
        let (host, _, partition) = try #require(leading)
        let batch = try SampleRecord.batch([SampleRecord("one")])
        partition.appendOwn(Array(batch.readableBytesView)) { _ in }
        touch(host)
    }
}

/// What a leader does with the things that it has not written itself.
@Suite struct NewLeaderTests {
    private static let day: Int64 = 86_400_000

    @Test func `records expire when their leader has died before their commit`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["retention.ms": "3600000"])
        let first = try #require(cluster.leading).host
        try cluster.append()
        cluster.fall(first, .nothing, for: 600_000_000)
        cluster.until(20_000_000, "the next leader has the record") {
            cluster.leading?.partition.highWatermark == 1
        }
        let (_, shard, partition) = try #require(cluster.leading)
        var time = shard.unixMilliseconds
        cluster.until(3_000_000, "the record is deleted") {
            time += Self.day
            partition.tend(now: time)
            return partition.logStartOffset == 1
        }
        #expect(cluster.violation == nil)
    }

    @Test func `a segment whose end is on its way is not ended again`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin([:])
        try cluster.append()
        let (_, shard, partition) = try #require(cluster.leading)
        cluster.until(3_000_000, "the commit") { partition.highWatermark == 1 }
        let now = shard.unixMilliseconds
        partition.tend(now: now)
        partition.endSegment(now: now)
        #expect(!partition.tend(now: now + 365 * Self.day))
    }

    @Test func `a segment ends in time after the clock was set back`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["segment.ms": "3600000"])
        try cluster.append()
        let (_, shard, partition) = try #require(cluster.leading)
        cluster.until(3_000_000, "the commit") { partition.highWatermark == 1 }
        let now = shard.unixMilliseconds
        partition.tend(now: now)
        #expect(!partition.tend(now: now - 10 * Self.day))
        #expect(partition.tend(now: now - 9 * Self.day))
    }

    @Test func `a clock that was behind at the end of a segment deletes nothing early`() {
        let hour: Int64 = 3_600_000
        let log = RetentionTests.history(segments: 1, bytes: 10, maxTimestamp: 720 * hour + 5_000)
        let week = [ConfigEntry("retention.ms", "\(168 * hour)")]
        for hours: Int64 in [2, 600, 720, 888] {
            #expect(RetentionTests.command(week, log, hours: hours) == nil)
        }
        #expect(RetentionTests.command(week, log, hours: 889) == .trim(100))
    }

    @Test func `segments with times in the future go when one leader has had them long enough`() {
        let rules = Retention(TopicConfigs([ConfigEntry("retention.ms", "10000")]), place: 0)
        var age = SegmentAge()
        func look(second: Int64, term: Term, segments: Int) -> LogCommand? {
            let log = RetentionTests.history(segments: segments, bytes: 10)
            age.look(at: log, now: 0, uptime: .uptimeNanoseconds(0) + .seconds(second), term: term)
            return rules.command(for: log, now: 0, noticed: 0, age: age)
        }
        #expect(look(second: 100, term: 1, segments: 1) == nil)
        #expect(look(second: 200, term: 2, segments: 2) == nil)
        #expect(look(second: 210, term: 2, segments: 3) == nil)
        #expect(look(second: 211, term: 2, segments: 3) == .trim(200), "the third is younger")
    }

    @Test func `no record expires while the settings may be old`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["retention.ms": "3600000"])
        try cluster.append()
        let (host, shard, partition) = try #require(cluster.leading)
        partition.endSegment(now: shard.unixMilliseconds)
        cluster.touch(host)
        cluster.until(3_000_000, "the segment has ended") { !partition.history.ended.isEmpty }
        let late = shard.unixMilliseconds + 365 * Self.day
        #expect(!partition.tend(now: late, mayExpire: false))
        #expect(partition.tend(now: late))
    }

    @Test func `a leader says that it refuses records when the disks of the others are full`()
        throws
    {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin([:])
        let broker = try #require(cluster.leading?.host.broker)
        for isFull in [true, false] {
            for peer in 1...3 as ClosedRange<Int32> {
                broker.manager.peerDisk(peer, isFull: isFull)
            }
            broker.lookAtPartitions()
            #expect(broker.statusLine.hasSuffix("records of 1 partition are refused") == isFull)
            #expect(broker.health.isServing)
        }
    }

    @Test func `a share group hears of no disk error while its leader hands over`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin([:])
        let replica = try #require(cluster.leading?.partition.replica)
        let other = try #require(replica.members.first { $0 != replica.nodeID })
        replica.transferLeadership(to: other)
        let runs = [ShareRun(first: 0, last: 0, deliveries: 1, state: .dead(.rejected))]
        let note = ShareNote(group: "g", content: .change(runs))
        var errors: [KafkaError] = []
        let isWritten = replica.write(note) { errors.append($0) }
        #expect(!isWritten)
        #expect(errors == [.notLeaderOrFollower])
    }

    @Test func `no dead letter is dropped while the topic's settings are not known`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["martlet.dead.letter.topic": "dead"])
        try cluster.append()
        let (_, shard, partition) = try #require(cluster.leading)
        let runs = [ShareRun(first: 0, last: 0, deliveries: 1, state: .dead(.rejected))]
        _ = partition.replica?.write(ShareNote(group: "g", content: .change(runs))) { _ in }
        cluster.until(3_000_000, "the commit") { partition.shares.groups["g"] != nil }
        // So it is after a start without a readable copy of the metadata.
        shard.take(ClusterMetadata())
        let leader = try #require(partition.leadShares())
        shard.shares.tick()
        #expect(leader.table.groups["g"]?.runs == runs)
    }

    @Test func `dead letters wait while their own partition has no room to note them`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["martlet.dead.letter.topic": "dead", "martlet.delay.enable": "true"])
        try cluster.controllers.create(#require(TopicName("dead")), partitions: 1)
        try cluster.append()
        cluster.pass(3_000_000)
        let (host, shard, partition) = try #require(cluster.leading)
        let copies = cluster.hosts.compactMap { $0.broker?.shard.table.partition("dead", 0) }
        let letterCount = { copies.map(\.highWatermark.rawValue).max() ?? 0 }
        // The letters go to a broker that has room.
        let here = try #require(shard.table.partition("dead", 0)?.replica)
        let other = try #require(here.members.first { $0 != here.nodeID })
        shard.manager.transferLeadership(of: here.id, to: other)
        cluster.until(20_000_000, "another leader") {
            copies.contains { $0.isConfirmedLeader && $0.replica !== here }
        }
        shard.shares.usesThreads = false
        shard.delays.now = { [unowned cluster] in 1_000_000 + Int64(cluster.now / 1_000) }
        // One letter of a share group, and one that is held.
        let replica = try #require(partition.replica)
        let runs = [ShareRun(first: 0, last: 0, deliveries: 1, state: .dead(.rejected))]
        _ = replica.write(ShareNote(group: "g", content: .change(runs))) { _ in }
        var bytes: [UInt8] = []
        StoredMessage.append(Record(key: nil, value: [1]), to: &bytes)
        partition.propose([.add(.dead, due: 0, name: "", length: bytes.count)], bytes) { _ in }
        replica.storage.disk.isShort = true
        cluster.touch(host)
        cluster.until(3_000_000, "the commit") { partition.delays?.held.count(.dead) == 1 }
        _ = partition.leadShares()
        cluster.pass(3_000_000)
        #expect(letterCount() == 0)
        replica.storage.disk.isShort = false
        cluster.until(20_000_000, "both are done") {
            partition.delays?.held.count(.dead) == 0 && partition.shares.groups["g"]?.start == 1
        }
        #expect(letterCount() == 2)
        #expect(cluster.violation == nil)
    }

    @Test func `held messages are moved only if the disk has room for all of a segment`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["martlet.delay.enable": "true"])
        let (host, shard, partition) = try #require(cluster.leading)
        let replica = try #require(partition.replica)
        shard.delays.now = { 0 }
        var bytes: [UInt8] = []
        StoredMessage.append(
            Record(key: nil, value: .init(repeating: 1, count: 50_000)),
            to: &bytes
        )
        let step = DelayNote.Step.add(.delayed, due: Self.day, name: "", length: bytes.count)
        for _ in 0..<22 { partition.propose([step], bytes) { _ in } }
        replica.storage.disk.bytesFree = 21 * bytes.count
        partition.endSegment(now: shard.unixMilliseconds)
        cluster.touch(host)
        cluster.until(20_000_000, "the segment has ended") {
            partition.delays?.held.segmentEnd(notAfter: 0) != nil
        }
        let delays = try #require(partition.delays)
        let oldest = delays.held.messages.oldestEntry
        cluster.pass(3_000_000)
        #expect(delays.held.messages.oldestEntry == oldest)
        replica.storage.disk.bytesFree = 22 * bytes.count
        cluster.until(20_000_000, "the move") { delays.held.messages.oldestEntry != oldest }
        #expect(cluster.violation == nil)
    }

    @Test func `held messages are moved again after the clock was set back`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["martlet.delay.enable": "true"])
        let (host, shard, partition) = try #require(cluster.leading)
        shard.delays.now = { 10 * Self.day }
        var bytes: [UInt8] = []
        StoredMessage.append(Record(key: nil, value: .init(repeating: 1, count: 5_000)), to: &bytes)
        let step = DelayNote.Step.add(.delayed, due: 20 * Self.day, name: "", length: bytes.count)
        partition.propose([step], bytes) { _ in }
        cluster.touch(host)
        cluster.until(3_000_000, "the commit") { partition.delays?.held.count(.delayed) == 1 }
        let delays = try #require(partition.delays)
        for days: Int64 in [10, 0] {
            shard.delays.now = { days * Self.day }
            let oldest = delays.held.messages.oldestEntry
            partition.endSegment(now: shard.unixMilliseconds)
            cluster.touch(host)
            cluster.until(20_000_000, "the move") { delays.held.messages.oldestEntry != oldest }
            cluster.pass(1_000_000)
        }
        #expect(cluster.violation == nil)
    }

    @Test func `no half message is decided while the topic's settings are not known`() throws {
        let cluster = try CalmCluster(seed: 1)
        defer { cluster.end() }
        try cluster.begin(["martlet.delay.enable": "true"])
        let (_, shard, partition) = try #require(cluster.leading)
        var time = shard.unixMilliseconds
        shard.delays.now = { time }
        partition.propose([.add(.prepared, due: 0, name: "a", length: 0)]) { _ in }
        cluster.until(3_000_000, "the commit") { partition.delays?.held.count(.prepared) == 1 }
        func waitForDays() -> Int? {
            for _ in 0..<100 {
                time += Self.day
                shard.delays.tick(1)
            }
            cluster.pass(500_000)
            return partition.delays?.held.count(.prepared)
        }
        let known = shard.shared.metadata
        shard.take(ClusterMetadata())
        #expect(waitForDays() == 1)
        shard.take(known)
        #expect(waitForDays() == 0)
    }
}
