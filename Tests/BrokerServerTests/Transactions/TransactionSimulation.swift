import Captures
import Disk
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import Testing

@testable import BrokerServer

/// A defect that is put in on purpose: a simulation that misses it proves nothing.
enum TransactionSabotage: String, CaseIterable, CustomTestStringConvertible {
    /// Partitions take every batch of a transaction without asking its coordinator, as Kafka did
    /// before KIP-890: a late one opens a transaction that nobody ends.
    case unverifiedBatches
    /// Now and then a marker counts as committed that its partition has never seen.
    case forgottenMarkers
    /// Offsets of aborted transactions count.
    case offsetsOfAborted

    var testDescription: String { rawValue }
}

/// Whole brokers and transactional clients in one thread, from one seed.
///
/// Brokers, their logs and their Raft groups are the real ones; disks, network, clocks, controllers
/// and clients are simulated. In the storm processes die, machines lose power and are cut off,
/// leaders move, and messages come late, twice or never. In the calm everything must go on, and
/// end.
/// - Law: one source of chance. What hashes decide differs between processes unless
///   `SWIFT_DETERMINISTIC_HASHING=1` is set.
final class TransactionSimulation {
    private struct Event {
        let time: UInt64
        let work: () -> Void
    }

    static let output = "out"
    static let input = "in"
    static let outputPartitions: Int32 = 4
    static let workerCount = 4
    private static let stormLength: UInt64 = 20_000_000
    private static let pulse: UInt64 = 20_000

    let seed: UInt64
    var random: SeededRandom
    /// Microseconds since the beginning.
    private(set) var now: UInt64 = 0
    private(set) var isStormy = true
    let checker = TransactionChecker()
    private let sabotage: TransactionSabotage?
    private let hosts: [SimulatedBroker]
    private let controllers: SimulatedControllers
    /// In the order of time, the next one last.
    private var events: [Event] = []
    /// Brokers that nothing reaches and that reach nobody.
    private var isolated: Set<Int32> = []
    /// When the last Raft message of a pair of brokers arrives: they do not overtake each other.
    private var lastArrival: [Int32: UInt64] = [:]
    /// The latest process of each worker.
    private var producers: [SimulatedProducer] = []
    private var readers: [CommittedReader] = []
    /// Whether producers end after the transaction that they are in.
    private(set) var isEnding = false

    init(seed: UInt64, sabotage: TransactionSabotage? = nil) throws {
        self.seed = seed
        self.sabotage = sabotage
        random = SeededRandom(seed)
        hosts = try (1...3).map { try SimulatedBroker(id: $0) }
        controllers = try SimulatedControllers()
        let hosts = hosts
        controllers.brokers = { hosts.compactMap(\.broker) }
    }

    /// Runs a storm and a calm; returns the first broken promise.
    func run() throws -> String? {
        defer { for host in hosts { host.tearDown() } }
        for host in hosts { start(host) }
        try controllers.create(TopicName.transactionState, partitions: 2)
        try controllers.create(TopicName.consumerOffsets, partitions: 2)
        try createTopics()
        pass(3_000_000)
        for number in 0..<Self.workerCount { producers.append(startProducer(number)) }
        readers = (0..<Self.outputPartitions).map { CommittedReader(self, partition: $0) }
        for reader in readers { reader.read() }
        after(1_000_000) { [unowned self] in self.strike() }
        pass(Self.stormLength)
        calmDown()
        // Requests of the storm may still be on their way, and transactions of the dead are open.
        pass(20_000_000)
        checker.isCalm = true
        let before = (0..<Self.workerCount).map { checker.committed(by: $0) }
        until(60_000_000, "every worker goes on") { [checker] in
            before.indices.allSatisfy { checker.committed(by: $0) >= before[$0] + 5 }
        }
        isEnding = true
        until(60_000_000, "every transaction ends") { [unowned self] in
            self.producers.allSatisfy { !$0.isRunning } && self.hosts.allSatisfy(self.isAtRest)
        }
        let ends = Dictionary(
            uniqueKeysWithValues: (0..<Self.outputPartitions).map { ($0, checker.tops[$0] ?? 0) }
        )
        until(10_000_000, "every record is read") { [readers] in
            readers.allSatisfy { $0.offset >= ends[$0.partition] ?? 0 }
        }
        if checker.violation == nil { checker.judge() }
        return checker.violation
    }

    private func createTopics() throws {
        guard let output = TopicName(Self.output), let input = TopicName(Self.input) else {
            preconditionFailure("no names")
        }
        try controllers.create(output, partitions: Int(Self.outputPartitions))
        try controllers.create(input, partitions: Self.workerCount)
    }

    /// Whether a broker knows of no transaction that is still open.
    private func isAtRest(_ host: SimulatedBroker) -> Bool {
        guard let table = host.broker?.shard.table else { return false }
        return (0..<Self.outputPartitions).allSatisfy { number in
            guard let partition = table.partition(Self.output, number) else { return false }
            return partition.openTransactions.isEmpty
                && partition.lastStableOffset == partition.highWatermark
        }
    }
}

// MARK: Time

extension TransactionSimulation {
    /// Does something later; microseconds.
    func after(_ delay: UInt64, _ work: @escaping () -> Void) {
        let time = now + delay
        var (low, high) = (0, events.count)
        while low < high {
            let middle = (low + high) / 2
            if events[middle].time > time { low = middle + 1 } else { high = middle }
        }
        events.insert(Event(time: time, work: work), at: low)
    }

    private func step() {
        guard let event = events.popLast() else { return }
        now = event.time
        event.work()
    }

    /// Lets time go by.
    private func pass(_ length: UInt64) {
        let end = now + length
        while checker.violation == nil, let next = events.last, next.time <= end { step() }
        now = max(now, end)
    }

    private func until(_ patience: UInt64, _ what: String, _ condition: () -> Bool) {
        let end = now + patience
        while checker.violation == nil, !condition() {
            guard now < end else {
                return checker.fail("Liveness: not within \(patience / 1_000_000) s: \(what)")
            }
            pass(100_000)
        }
    }

    /// Runs a broker until it waits, and looks at it.
    func touch(_ host: SimulatedBroker) {
        host.run(at: now)
        guard let broker = host.broker else { return }
        for number in 0..<Self.outputPartitions {
            guard let partition = broker.shard.table.partition(Self.output, number) else {
                continue
            }
            checker.tops[number] = max(
                checker.tops[number] ?? 0,
                partition.highWatermark.rawValue
            )
        }
        guard host.hasDiskWork, !host.isDiskScheduled else { return }
        host.isDiskScheduled = true
        let (life, isSlow) = (host.life, isStormy && random.oneIn(50))
        after(UInt64(50 + random.below(isSlow ? 50_000 : 1_000))) { [unowned self] in
            guard host.life == life else { return }
            host.isDiskScheduled = false
            host.workDisk()
            self.touch(host)
        }
    }

    private func beat(_ host: SimulatedBroker, life: Int) {
        guard host.life == life, let broker = host.broker else { return }
        // Markers are sent again by the process's own clock, which hardly moves here: all are due.
        if now % 100_000 < Self.pulse { broker.markers.tick(at: .now() + .seconds(10)) }
        touch(host)
        after(Self.pulse) { [unowned self] in self.beat(host, life: life) }
    }
}

// MARK: Network

extension TransactionSimulation {
    /// Brings something from one broker to another, unless it is lost.
    func transmit(from sender: Int32, to receiver: Int32, _ deliver: @escaping (Broker) -> Void) {
        guard !isCut(sender, receiver), !(isStormy && random.oneIn(200)) else { return }
        let pair = sender * 16 + receiver
        let arrival = max(now + UInt64(100 + random.below(400)), lastArrival[pair] ?? 0)
        lastArrival[pair] = arrival
        after(arrival - now) { [unowned self] in
            guard !self.isCut(sender, receiver) else { return }
            let host = self.hosts[Int(receiver) - 1]
            guard let broker = host.broker else { return }
            deliver(broker)
            self.touch(host)
        }
    }

    /// Brings a call from one broker to another.
    ///
    /// It has a connection of its own, so it may arrive long after its caller has given up.
    func call(from sender: Int32, to receiver: Int32, _ deliver: @escaping (Broker) -> Void) {
        guard isStormy, random.oneIn(60) else {
            return transmit(from: sender, to: receiver, deliver)
        }
        after(UInt64(3_000_000 + random.below(2_000_000))) { [unowned self] in
            self.transmit(from: sender, to: receiver, deliver)
        }
    }

    private func isCut(_ one: Int32, _ other: Int32) -> Bool {
        isolated.contains(one) || isolated.contains(other)
    }

    /// Brings a client's request to a broker, and the answer back.
    ///
    /// - Parameters:
    ///   - mayBeLate: whether the request may still arrive when the client has lost its patience.
    ///   - answered: called once, with nil if there was no answer in time.
    func ask(
        _ id: Int32,
        _ request: ByteBuffer,
        within patience: UInt64,
        mayBeLate: Bool = true,
        answered: @escaping (ByteBuffer?) -> Void
    ) {
        var isOpen = true
        let end: (ByteBuffer?) -> Void = { answer in
            guard isOpen else { return }
            isOpen = false
            answered(answer)
        }
        after(patience) { end(nil) }
        let host = hosts[Int(id) - 1]
        after(clientDelay()) { [unowned self] in
            guard isOpen || mayBeLate, !self.isolated.contains(id), host.broker != nil else {
                return
            }
            host.receive(request) { [unowned self] answer in
                guard !self.isolated.contains(id) else { return }
                self.after(self.clientDelay()) { end(answer) }
            }
            self.touch(host)
        }
    }

    private func clientDelay() -> UInt64 {
        guard isStormy, random.oneIn(12) else { return UInt64(100 + random.below(500)) }
        return UInt64(random.below(3_000_000))
    }

    /// The leader of a partition, as one of the brokers that run tells a client.
    func leader(of topic: String, _ partition: Int32) -> Int32? {
        let running = hosts.filter { $0.broker != nil && !isolated.contains($0.id) }
        guard !running.isEmpty else { return nil }
        let leaders = running[random.below(running.count)].broker?.leaders
        return leaders?.leader(of: topic, partition)?.broker.rawValue
    }

    /// The broker that coordinates a group or a transactional id, in the same way.
    func coordinator(of key: String, in topic: TopicName) -> Int32? {
        leader(of: topic.text, coordinatorPartition(for: key, of: 2))
    }
}

// MARK: Misfortune

extension TransactionSimulation {
    private func start(_ host: SimulatedBroker) {
        guard host.broker == nil else { return }
        do {
            try host.start(
                at: now,
                wire: SimulatedWire(self, host, life: host.life + 1),
                controllers: controllers,
                random: SeededRandom(random.next())
            )
        } catch { return checker.fail("Restart: broker \(host.id) does not start: \(error)") }
        if sabotage == .unverifiedBatches, let broker = host.broker {
            let credulous = CredulousVerifier(broker.shard.transactionVerifier)
            broker.shard.transactionVerifier = credulous
        }
        beat(host, life: host.life)
    }

    private func fall(_ host: SimulatedBroker, _ loss: MemoryFiles.Loss, for length: UInt64) {
        guard host.broker != nil else { return }
        host.end(loss)
        for other in hosts where other !== host {
            after(UInt64(200 + random.below(3_000))) { [unowned self] in
                other.broker?.manager.peerDisconnected(host.id)
                self.touch(other)
            }
        }
        after(length) { [unowned self] in self.start(host) }
    }

    private func strike() {
        guard isStormy else { return }
        after(UInt64(200_000 + random.below(1_600_000))) { [unowned self] in self.strike() }
        let host = hosts[random.below(hosts.count)]
        let length = UInt64(50_000 + random.below(2_500_000))
        switch random.below(10) {
        case 0, 1: fall(host, .nothing, for: length)
        case 2: fall(host, .random(seed: random.next()), for: length)
        case 3:
            guard random.oneIn(3) else { return fall(host, .nothing, for: 10_000) }
            for one in hosts { fall(one, .random(seed: random.next()), for: 50_000) }
        case 4, 5:
            isolated.insert(host.id)
            after(length) { [unowned self] in self.isolated.remove(host.id) }
        case 6, 7: moveLeaders(from: host)
        default:
            let number = random.below(producers.count)
            // Half of the old processes go on, and do not know that they are not alone.
            if random.oneIn(2) { producers[number].die() }
            producers[number] = startProducer(number)
        }
    }

    private func moveLeaders(from host: SimulatedBroker) {
        _ = host.broker?.manager.transferLeaderships()
        touch(host)
    }

    private func calmDown() {
        isStormy = false
        isolated = []
        for host in hosts { start(host) }
    }

    private func startProducer(_ number: Int) -> SimulatedProducer {
        let producer = SimulatedProducer(self, worker: number, usesEpochs: number % 2 == 1)
        after(UInt64(random.below(200_000))) { producer.begin() }
        return producer
    }

    /// Whether no later process of its worker has begun.
    func isLatest(_ producer: SimulatedProducer) -> Bool { producers[producer.worker] === producer }

    /// Learns that a process of a worker has ended by itself; another one begins.
    func ended(_ producer: SimulatedProducer) {
        guard !isEnding, isLatest(producer) else { return }
        producers[producer.worker] = startProducer(producer.worker)
    }

    /// A marker as it arrives; nil if it does not.
    func spoiled(_ marker: EndedTransaction) -> EndedTransaction? {
        var marker = marker
        switch sabotage {
        case .forgottenMarkers where random.oneIn(10): return nil
        case .offsetsOfAborted:
            let topic = controllers.cluster.partition(marker.group)?.topic
            if topic == .consumerOffsets { marker.isCommit = true }
        default: break
        }
        return marker
    }
}

/// Confirms everything that older clients write, and asks nobody.
private final class CredulousVerifier: TransactionVerifier {
    private let honest: (any TransactionVerifier)?

    init(_ honest: (any TransactionVerifier)?) { self.honest = honest }

    func verify(
        _ transactionalID: String,
        producerID: Int64,
        epoch: Int16,
        topic: String,
        partition: Int32,
        adds: Bool,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard adds else { return completion(.none) }
        honest?.verify(
            transactionalID,
            producerID: producerID,
            epoch: epoch,
            topic: topic,
            partition: partition,
            adds: adds,
            completion: completion
        )
    }
}
