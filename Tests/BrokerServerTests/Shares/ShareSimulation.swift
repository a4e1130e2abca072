import Captures
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RecordBatch
import Testing

@testable import BrokerServer

/// A defect that is put in on purpose: a simulation that misses it proves nothing.
enum ShareSabotage: String, CaseIterable, CustomTestStringConvertible {
    /// A new leader frees what its predecessor has locked, as Kafka's does.
    case forgottenLocks
    /// Members hear of decisions before these are committed.
    case hastyAnswers
    /// A dead letter counts as written that never was.
    case lostLetters

    var testDescription: String { rawValue }
}

/// Whole brokers, producers and the members of a share group in one thread, from one seed.
final class ShareSimulation: SimulatedCluster {
    static let topic = "jobs"
    private static let deadTopic = "dead"
    private static let partitions: Int32 = 2
    /// Microseconds.
    static let lock: UInt64 = 2_000_000
    static let backoff: UInt64 = 200_000

    let checker: ShareChecker
    private(set) var topicID = UniqueID.zero
    private let sabotage: ShareSabotage?
    private var members: [SimulatedShareMember] = []
    /// The offset after the last record that a producer was promised, by partition.
    private var promised = [Int64](repeating: 0, count: Int(partitions))
    /// The next offset of the dead letter topic that is read.
    private var letterOffset: Int64 = 0

    init(seed: UInt64, sabotage: ShareSabotage? = nil) throws {
        self.sabotage = sabotage
        let tries: [Int16] = sabotage == nil ? [5, 3, 4] : [3]
        checker = ShareChecker(deliveriesMax: tries[Int(seed % UInt64(tries.count))])
        try super.init(seed: seed)
        // Members go on talking to a leader that has been replaced.
        cutsClientsOff = false
    }

    override var violation: String? { checker.violation }

    override func fail(_ violation: String) { checker.fail(violation) }

    override func started(_ broker: Broker) {
        broker.shard.shares.usesThreads = false
        broker.shard.shares.unixClock = { [unowned self] in 1_000_000 + Int64(now / 1_000) }
    }

    override func look(at broker: Broker) {
        for leader in broker.shard.shares.leaders.values {
            if sabotage == .hastyAnswers, !(leader.log is HastyLog) {
                leader.log = HastyLog(leader.log, broker.eventLoop)
            }
            guard sabotage == .forgottenLocks else { continue }
            let inherited = leader.table.groups["g"]?.runs.filter { $0.lock?.isInherited == true }
            leader.table.groups["g"]?.apply(
                (inherited ?? []).map { $0.with(.waiting(until: 0, after: .none)) }
            )
        }
    }

    override func losesRecords() -> Bool { sabotage == .lostLetters && random.oneIn(5) }

    override func strikeClient() {
        let number = random.below(members.count)
        members[number].isAlive = false
        members[number] = startMember(number)
    }

    private func startMember(_ number: Int) -> SimulatedShareMember {
        let member = SimulatedShareMember(self, partition: Int32(number) % Self.partitions)
        member.goOn()
        return member
    }

    /// Runs a storm and a calm; returns the first broken promise.
    func run() throws -> String? {
        defer { for host in hosts { host.tearDown() } }
        for host in hosts { start(host) }
        try configure()
        pass(3_000_000)
        members = (0..<6).map(startMember)
        produce()
        after(1_000_000) { [unowned self] in strike() }
        pass(15_000_000)
        calmDown()
        pass(3_500_000)
        until(60_000_000, "all replicas are done with all records") { isDone }
        let ends = (0..<Self.partitions).map { replicas($0).first?.highWatermark.rawValue ?? 0 }
        if zip(ends, promised).contains(where: <) { fail("NoneLost: the logs end at \(ends)") }
        readLetters()
        until(10_000_000, "all dead letters are read") {
            replicas(0, of: Self.deadTopic).allSatisfy { $0.highWatermark.rawValue == letterOffset }
        }
        if violation == nil { checker.judge(ends: ends) }
        return violation
    }

    private func configure() throws {
        guard let topic = TopicName(Self.topic), let dead = TopicName(Self.deadTopic) else {
            preconditionFailure("no names")
        }
        let forEver = ConfigEntry("retention.ms", "-1")
        let configs = TopicConfigs([
            ConfigEntry("martlet.dead.letter.topic", Self.deadTopic),
            ConfigEntry("martlet.retry.backoff.ms", "\(Self.backoff / 1_000)"),
            ConfigEntry("martlet.retry.max", "\(checker.deliveriesMax - 1)"), forEver,
        ])
        try controllers.create(topic, partitions: Int(Self.partitions), configs: configs)
        try controllers.create(dead, partitions: 1, configs: TopicConfigs([forEver]))
        topicID = controllers.cluster.topic(topic)?.topicID.id ?? .zero
        let settings = TopicConfigs([
            ConfigEntry("share.auto.offset.reset", "earliest"),
            ConfigEntry("share.record.lock.duration.ms", "\(Self.lock / 1_000)"),
        ])
        let change = GroupConfigChange(group: "g", configs: ConfigDelta(set: settings))
        try controllers.commit(.changeGroupConfigs(change))
    }

    private func replicas(_ number: Int32, of topic: String = topic) -> [Partition] {
        hosts.compactMap { $0.broker?.shard.table.partition(topic, number) }
    }

    private var isDone: Bool {
        (0..<Self.partitions).allSatisfy { number in
            let all = replicas(number)
            let end = all.map(\.highWatermark.rawValue).max()
            return all.count == hosts.count
                && all.allSatisfy { $0.shares.groups["g"]?.start == end }
        }
    }

    /// Writes a few records now and then, as long as the storm lasts.
    private func produce() {
        guard isStormy else { return }
        after(UInt64(random.below(200_000))) { [unowned self] in produce() }
        let partition = Int32(random.below(Int(Self.partitions)))
        // Retries come in parts only if many records fail, and have more than three tries.
        let count = checker.deliveriesMax > 3 && random.oneIn(30) ? 100 : 1 + random.below(4)
        guard let leader = leader(of: Self.topic, partition) else { return }
        let batch = testBatch(Array(repeating: "job", count: count))
        let frame = TestClient.frame(
            .produce,
            9,
            ServingTests.produceRequest(Self.topic, partition, batch)
        )
        ask(leader, frame, within: 1_000_000, mayBeLate: false) { [unowned self] bytes in
            let response = bytes.flatMap {
                try? TestClient.decode($0, .produce, 9, ProduceResponse.self)
            }
            guard let result = response?.responses.first?.partitionResponses.first,
                result.errorCode == 0
            else { return }
            promised[Int(partition)] = max(
                promised[Int(partition)],
                result.baseOffset + Int64(count)
            )
        }
    }

    private func readLetters() {
        let frame = TestClient.frame(
            .fetch,
            12,
            ServingTests.fetchRequest(Self.deadTopic, letterOffset)
        )
        ask(leader(of: Self.deadTopic, 0) ?? 1, frame, within: 1_000_000) { [unowned self] bytes in
            let response = bytes.flatMap {
                try? TestClient.decode($0, .fetch, 12, FetchResponse.self)
            }
            for (header, batch) in response?.responses.first?.partitions.first?.records?
                .recordBatches ?? []
            {
                let plain = Array(batch.readableBytesView.dropFirst(RecordBatchHeader.size))
                for record in IteratorSequence(RecordIterator(plain, count: header.recordCount)) {
                    if let letter = DeadLetter(record.headers) { checker.note(letter) }
                }
                letterOffset = header.lastOffset.rawValue + 1
            }
            after(10_000) { [unowned self] in readLetters() }
        }
    }
}

/// Calls each note committed a moment after it has entered the leader's log.
private final class HastyLog: ShareLog {
    private let honest: any ShareLog
    private let eventLoop: any EventLoop

    init(_ honest: any ShareLog, _ eventLoop: any EventLoop) {
        (self.honest, self.eventLoop) = (honest, eventLoop)
    }

    func write(_ note: ShareNote, completion: @escaping (KafkaError) -> Void) -> Bool {
        guard honest.write(note, completion: { _ in }) else {
            completion(.notLeaderOrFollower)
            return false
        }
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        eventLoop.execute { bound.value(.none) }
        return true
    }

    func confirmLeader(completion: @escaping (KafkaError) -> Void) { completion(.none) }
}
