import Captures
import Disk
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import TestBuild
import Testing

@testable import BrokerServer

/// A topic whose messages wait, on three whole brokers: an idempotent producer writes, a consumer
/// reads, and what was read is deleted.
private final class DelaySimulation: SimulatedCluster {
    private struct AtOnce: DiskExecutor {
        func run(_ job: @escaping @Sendable () -> Void) { job() }
    }

    private var broken: String?
    /// The values that have to be seen in their own topic, and as dead letters.
    private var expected: [String: Set<String>] = ["t": [], "dead": []]
    private var seen: [String: Set<String>] = ["t": [], "dead": []]
    /// Before this time a value must not be seen.
    private var earliest: [String: Int64] = [:]
    private var undecided: [String] = []
    private var sequence: Int32 = 0
    private var offsets: [String: Int64] = [:]
    private var isWriting = true
    private var cutsUntil: UInt64 = 0

    /// What all brokers take for the time; Unix milliseconds.
    private var clock: Int64 { 1_800_000_000_000 + Int64(now / 1_000) }
    private var replicas: [Partition] {
        hosts.compactMap { $0.broker?.shard.table.partition("t", 0) }
    }

    override var violation: String? { broken }

    override func fail(_ violation: String) { broken = broken ?? violation }

    override func started(_ broker: Broker) {
        broker.shard.delays.now = { [unowned self] in clock }
        broker.shard.inspector = RecordInspector(
            eventLoop: broker.eventLoop,
            executor: AtOnce(),
            denseExecutor: AtOnce()
        )
    }

    /// Now and then the followers get a note without its batch, and their leader falls.
    override func cutsAppend() -> Bool {
        if now < cutsUntil { return true }
        guard isStormy, random.oneIn(12) else { return false }
        cutsUntil = now + 1_000
        after(50) { [unowned self] in
            for host in hosts
            where host.broker?.shard.table.partition("t", 0)?.isConfirmedLeader == true {
                fall(host, .nothing, for: 600_000)
            }
        }
        return true
    }

    /// Runs a storm and a calm; returns the first broken promise.
    func run() throws -> String? {
        defer { for host in hosts { host.tearDown() } }
        cutsClientsOff = false
        for host in hosts { start(host) }
        let configs = TopicConfigs([
            ConfigEntry("martlet.delay.enable", "true"), ConfigEntry("martlet.retry.max", "0"),
            ConfigEntry("martlet.dead.letter.topic", "dead"),
        ])
        for name in ["t", "dead"].compactMap({ TopicName($0) }) {
            try controllers.create(name, partitions: 1, configs: configs)
        }
        pass(3_000_000)
        write()
        read("t")
        read("dead")
        trim()
        after(1_000_000) { [unowned self] in strike() }
        pass(12_000_000)
        calmDown()
        until(60_000_000, "nothing is held") { [unowned self] in
            !isWriting && replicas.allSatisfy { $0.firstNeededEntry == nil }
        }
        let end = replicas.compactMap { $0.replica?.applied }.max() ?? 0
        // Files go only together with records.
        if let last = try? SampleRecord.batch([makeRecord("last")], producer: (7, 0, sequence)) {
            send(last)
        }
        until(10_000_000, "every message is read") { [unowned self] in seen == expected }
        until(10_000_000, "the files go") { [unowned self] in
            replicas.allSatisfy { $0.replica?.log.firstIndex ?? 0 > end }
        }
        if seen["t"]?.count ?? 0 < 10 { fail("hardly anything has happened") }
        return broken
    }

    private func ask<Response: KafkaMessage>(
        _ topic: String,
        _ api: ApiKey,
        _ request: some KafkaMessage,
        answered: @escaping (Response?) -> Void
    ) {
        guard let leader = leader(of: topic, 0) else { return after(50_000) { answered(nil) } }
        ask(leader, TestClient.frame(api, 9, request), within: 100_000, mayBeLate: false) { frame in
            answered(frame.flatMap { try? TestClient.decode($0, api, 9, Response.self) })
        }
    }

    private func makeRecord(_ value: String) -> SampleRecord {
        let kind = isStormy ? random.below(10) : 9
        switch kind {
        case 0...4:
            // Some wait far longer than their segments live.
            let wait = Int64(random.below(kind == 0 ? 12_000 : 1_500))
            expected["t"]?.insert(value)
            earliest[value] = clock + wait
            return SampleRecord(value, ["martlet-delay": "\(wait)"])
        case 5:
            expected["dead"]?.insert(value)
            return SampleRecord(value, ["martlet-retry": "broken"])
        case 6:
            undecided.append(value)
            return SampleRecord(value, ["martlet-prepare": value])
        case 8..<10 where !undecided.isEmpty:
            let name = undecided.removeFirst()
            guard kind == 9 else { return SampleRecord(value, ["martlet-rollback": name]) }
            expected["t"]?.insert(name)
            return SampleRecord(value, ["martlet-commit": name])
        default:
            expected["t"]?.insert(value)
            return SampleRecord(value)
        }
    }

    private func write() {
        guard isStormy || !undecided.isEmpty else {
            isWriting = false
            return
        }
        let records = (0...random.below(4)).map { makeRecord("m\(Int(sequence) + $0)") }
        guard let batch = try? SampleRecord.batch(records, producer: (7, 0, sequence)) else {
            return fail("no batch")
        }
        sequence += Int32(records.count)
        send(batch)
    }

    /// Sends a batch until it is acknowledged.
    private func send(_ batch: ByteBuffer) {
        let request = ServingTests.produceRequest("t", 0, batch)
        ask("t", .produce, request) { [unowned self] (answer: ProduceResponse?) in
            let code = answer?.responses.first?.partitionResponses.first?.errorCode
            if code == KafkaError.outOfOrderSequenceNumber.rawValue {
                fail("a gap in the sequence")
            }
            after(20_000) { [unowned self] in code == 0 ? write() : send(batch) }
        }
    }

    private func read(_ topic: String) {
        let request = ServingTests.fetchRequest(topic, offsets[topic] ?? 0)
        ask(topic, .fetch, request) { [unowned self] (answer: FetchResponse?) in
            let found = try? SampleRecord.read(answer?.responses.first?.partitions.first?.records)
            for value in found?.records.map(\.value) ?? [] {
                let isNew = seen[topic]?.insert(value).inserted == true
                if !isNew, topic == "t" { fail("\(value) has come twice") }
                if expected[topic]?.contains(value) != true { fail("\(value) is in \(topic)") }
                if clock < earliest[value] ?? 0 { fail("\(value) has come early") }
            }
            if let next = found?.next { offsets[topic] = next }
            after(100_000) { [unowned self] in read(topic) }
        }
    }

    /// Ends segments, and deletes what was read.
    private func trim() {
        after(700_000) { [unowned self] in trim() }
        for partition in replicas where partition.isConfirmedLeader {
            partition.endSegment(now: clock)
            partition.deleteRecords(before: offsets["t"] ?? 0) { _ in }
        }
    }
}

@Suite struct DelaySimulationTests {
    @Test(arguments: UInt64(1)...TestSize.pick(quick: 1, usual: 3, all: 100))
    func `over fail-overs each message comes once, and never early`(seed: UInt64) throws {
        let violation = try DelaySimulation(seed: seed).run()
        #expect(violation == nil)
    }
}
