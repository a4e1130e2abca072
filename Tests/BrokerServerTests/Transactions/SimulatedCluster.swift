import Captures
import Disk
import InterBrokerProtocol
import Model
import NIOCore
import RaftHost

@testable import BrokerServer

/// Three whole brokers in one thread, from one seed; subclasses add clients and checks.
///
/// Brokers, their logs and their Raft groups are the real ones; disks, network, clocks, controllers
/// and clients are simulated. In the storm processes die, machines lose power and are cut off,
/// leaders move, and messages come late, twice or never. In the calm everything must go on, and
/// end.
/// - Law: one source of chance. What hashes decide differs between processes unless
///   `SWIFT_DETERMINISTIC_HASHING=1` is set.
class SimulatedCluster {
    private struct Event {
        let time: UInt64
        let work: () -> Void
    }

    private static let pulse: UInt64 = 20_000

    let seed: UInt64
    var random: SeededRandom
    /// Microseconds since the beginning.
    private(set) var now: UInt64 = 0
    private(set) var isStormy = true
    /// Whether a broker that is cut off from the others is cut off from its clients, too.
    var cutsClientsOff = true
    let hosts: [SimulatedBroker]
    let controllers: SimulatedControllers
    /// In the order of time, the next one last.
    private var events: [Event] = []
    /// Brokers that nothing reaches and that reach nobody.
    private var isolated: Set<Int32> = []
    /// When the last Raft message of a pair of brokers arrives: they do not overtake each other.
    private var lastArrival: [Int32: UInt64] = [:]

    init(seed: UInt64) throws {
        self.seed = seed
        random = SeededRandom(seed)
        hosts = try (1...3).map { try SimulatedBroker(id: $0) }
        controllers = try SimulatedControllers()
        let hosts = hosts
        controllers.brokers = { hosts.compactMap(\.broker) }
    }

    /// The first broken promise; time stands still from then on.
    var violation: String? { nil }

    /// Notes a broken promise.
    func fail(_ violation: String) {}

    /// Learns of a process that has begun.
    func started(_ broker: Broker) {}

    /// Looks at a broker whenever it has done something.
    func look(at broker: Broker) {}

    /// Lets misfortune hit a client.
    func strikeClient() {}

    /// A marker as it arrives; nil if it does not.
    func spoiled(_ marker: EndedTransaction) -> EndedTransaction? { marker }

    /// Whether records that one broker sends to another only seem to be written.
    func losesRecords() -> Bool { false }

    /// Whether a message of Raft carries only its first entry.
    func cutsAppend() -> Bool { false }
}

// MARK: Time

extension SimulatedCluster {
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
    func pass(_ length: UInt64) {
        let end = now + length
        while violation == nil, let next = events.last, next.time <= end { step() }
        now = max(now, end)
    }

    func until(_ patience: UInt64, _ what: String, _ condition: () -> Bool) {
        let end = now + patience
        while violation == nil, !condition() {
            guard now < end else {
                return fail("Liveness: not within \(patience / 1_000_000) s: \(what)")
            }
            pass(100_000)
        }
    }

    /// Runs a broker until it waits, and looks at it.
    func touch(_ host: SimulatedBroker) {
        host.run(at: now)
        guard let broker = host.broker else { return }
        look(at: broker)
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

extension SimulatedCluster {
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
    ///   - line: the connection; nil for one of its own.
    ///   - answered: called once, with nil if there was no answer in time.
    func ask(
        _ id: Int32,
        _ request: ByteBuffer,
        within patience: UInt64,
        mayBeLate: Bool = true,
        on line: SimulatedBroker.Line? = nil,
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
            guard isOpen || mayBeLate, self.reachesClients(id), host.broker != nil else {
                return
            }
            host.receive(request, on: line) { [unowned self] answer in
                guard self.reachesClients(id) else { return }
                self.after(self.clientDelay()) { end(answer) }
            }
            self.touch(host)
        }
    }

    private func reachesClients(_ id: Int32) -> Bool { !cutsClientsOff || !isolated.contains(id) }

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

extension SimulatedCluster {
    func start(_ host: SimulatedBroker) {
        guard host.broker == nil else { return }
        do {
            try host.start(
                at: now,
                wire: SimulatedWire(self, host, life: host.life + 1),
                controllers: controllers,
                random: SeededRandom(random.next())
            )
        } catch { return fail("Restart: broker \(host.id) does not start: \(error)") }
        if let broker = host.broker { started(broker) }
        beat(host, life: host.life)
    }

    func fall(_ host: SimulatedBroker, _ loss: MemoryFiles.Loss, for length: UInt64) {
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

    func strike() {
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
        default: strikeClient()
        }
    }

    private func moveLeaders(from host: SimulatedBroker) {
        _ = host.broker?.manager.transferLeaderships()
        touch(host)
    }

    func calmDown() {
        isStormy = false
        isolated = []
        for host in hosts { start(host) }
    }
}
