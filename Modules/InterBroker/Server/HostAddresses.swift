import HostNames
import Model
import NIOCore
import NIOPosix
import Security
import Synchronization

/// Finds out whether a connection comes from a host.
///
/// Host names are looked up on other threads. A known address is accepted at once. The name is
/// looked up again if an address is unknown, or after a minute. So a slow or missing name server
/// does not stop peers that were known before.
///
/// The settings contain further addresses from which a host calls, for example behind NAT.
///
/// Daemons outside of the cluster may name any number of hosts. Their addresses are not kept, and
/// hosts of members never have to wait for them.
actor HostAddresses {
    /// Looks up the addresses of a host; nil if that fails; may block.
    typealias LookUp = @Sendable (String) -> Set<IPAddressBits>?

    private struct Entry {
        var addresses: Set<IPAddressBits>
        /// When they were looked up last, perhaps in vain.
        var time: NIODeadline
        /// When they were found.
        var foundAt: NIODeadline
    }

    /// How long an answer is used before the name is looked up again; 1 min.
    private static let ageMax = TimeAmount.minutes(1)
    /// The shortest time between two look-ups of a host for an address that does not match; 1 s.
    private static let pause = TimeAmount.seconds(1)
    /// How many hosts of members are kept; 4,096.
    ///
    /// The one that was looked up longest ago is dropped first.
    private static let entriesMax = 4_096
    /// How many hosts of strangers may be looked up or wait at the same time; 16.
    static let strangersMax = 16
    /// The thread that looks up hosts of strangers, one after the other.
    private static let strangersThread: NIOThreadPool = {
        let pool = NIOThreadPool(numberOfThreads: 1)
        pool.start()
        return pool
    }()
    /// The threads that look up hosts of members.
    private static let membersThreads: NIOThreadPool = {
        let pool = NIOThreadPool(numberOfThreads: SharedThreads.count)
        pool.start()
        return pool
    }()

    private let lookUp: LookUp
    private let called: HostLookUps
    private nonisolated let networks = Mutex(PeerNetworks.none)
    private var entries: [String: Entry] = [:]
    private var lookUps: [String: Task<Void, Never>] = [:]
    private var strangers: [String: Task<Set<IPAddressBits>, Never>] = [:]

    init(lookUp: @escaping LookUp = HostAddresses.system, called: HostLookUps = .shared) {
        self.called = called
        self.lookUp = lookUp
        // NIO traps if it gets no thread, and only at a daemon's start there are surely enough.
        _ = (Self.strangersThread, Self.membersThreads)
    }

    /// Sets from which other addresses hosts may call.
    nonisolated func use(_ networks: PeerNetworks) { self.networks.withLock { $0 = networks } }

    private nonisolated func callsFrom(_ source: IPAddressBits, _ host: String) -> Bool {
        networks.withLock { $0.holds(source, of: host) }
    }

    /// The known addresses of a member's host, as text; nil if the host is an IP address itself.
    func found(for host: String) -> String? {
        guard IPAddressBits(host) == nil else { return nil }
        let addresses = (entries[host]?.addresses ?? []).map(\.description).sorted()
        if addresses.isEmpty { return "no address found: check the name server first" }
        return addresses.joined(separator: ", ")
    }

    /// The addresses of these hosts of members.
    func addresses(of hosts: [String], at now: NIODeadline = .now()) async -> Set<IPAddressBits> {
        let old = hosts.filter { host in entries[host].map { now - $0.time > Self.ageMax } ?? true }
        for lookUp in old.map({ refresh($0, now) }) { await lookUp.value }
        return Set(hosts.flatMap { entries[$0]?.addresses ?? [] })
    }

    /// How many hosts are known or being looked up.
    var count: Int { entries.count + strangers.count }

    /// Whether a connection from this address may come from one of these hosts of members.
    func holds(
        _ source: IPAddressBits,
        _ hosts: [String],
        at now: NIODeadline = .now()
    ) async -> Bool {
        if hosts.contains(where: { callsFrom(source, $0) }) { return true }
        for host in hosts where await isAddress(source, of: host, now) { return true }
        return await areHere(source, hosts.flatMap { entries[$0]?.addresses ?? [] }, now)
    }

    /// Whether a connection from this address may come from a host that a stranger has named.
    ///
    /// Nil if too many hosts of strangers are being looked up.
    func holds(
        _ source: IPAddressBits,
        stranger host: String,
        at now: NIODeadline = .now()
    ) async -> Bool? {
        if callsFrom(source, host) { return true }
        guard let addresses = await addresses(ofStranger: host) else { return nil }
        if addresses.contains(source) { return true }
        return await areHere(source, Array(addresses), now)
    }

    private func addresses(ofStranger host: String) async -> Set<IPAddressBits>? {
        if let number = IPAddressBits(host) { return [number] }
        if let running = strangers[host] { return await running.value }
        guard strangers.count < Self.strangersMax else { return nil }
        let lookUp = lookUp
        let task = Task {
            let found = try? await Self.strangersThread.runIfActive { lookUp(host) }
            self.strangers[host] = nil
            return (found ?? nil) ?? []
        }
        strangers[host] = task
        return await task.value
    }

    /// Whether a connection comes from this machine, and one of these addresses belongs to it too.
    ///
    /// Two daemons on one machine may see each other under any of its addresses.
    private func areHere(
        _ source: IPAddressBits,
        _ addresses: [IPAddressBits],
        _ now: NIODeadline
    ) async -> Bool {
        guard await isOwn(source, now) else { return false }
        for address in addresses where await isOwn(address, now) { return true }
        return false
    }

    private func isOwn(_ address: IPAddressBits, _ now: NIODeadline) async -> Bool {
        if address.isLoopback { return true }
        return await isAddress(address, of: Self.thisMachine, now)
    }

    private func isAddress(
        _ address: IPAddressBits,
        of host: String,
        _ now: NIODeadline
    ) async -> Bool {
        if entries[host]?.addresses.contains(address) != true {
            // While the name server is away, a member may call for the first time at all, or for
            // the first time since it has moved.
            let newer = called.known(host, since: entries[host]?.foundAt ?? .distantPast)
            let known = Set(newer.compactMap { IPAddressBits($0) })
            if known.contains(address) {
                entries[host] = Entry(addresses: known, time: now, foundAt: now)
                dropOldest()
            }
        }
        let age = entries[host].map { now - $0.time }
        if entries[host]?.addresses.contains(address) == true {
            if let age, age > Self.ageMax { _ = refresh(host, now) }
            return true
        }
        if let age, age < Self.pause { return false }
        await refresh(host, now).value
        return entries[host]?.addresses.contains(address) == true
    }

    /// Looks up a host once, even if several tasks wait for it.
    private func refresh(_ host: String, _ now: NIODeadline) -> Task<Void, Never> {
        if let running = lookUps[host] { return running }
        let lookUp = lookUp
        let task = Task {
            let found = try? await Self.membersThreads.runIfActive { lookUp(host) }
            // If the look-up fails, the known addresses stay.
            var entry = self.entries[host] ?? Entry(addresses: [], time: now, foundAt: .distantPast)
            entry.time = now
            if let addresses = found ?? nil {
                entry.addresses = addresses
                entry.foundAt = now
            }
            self.entries[host] = entry
            self.lookUps[host] = nil
            self.dropOldest()
        }
        lookUps[host] = task
        return task
    }

    /// Keeps the limit.
    private func dropOldest() {
        guard entries.count > Self.entriesMax else { return }
        let oldest = entries.min { $0.value.time < $1.value.time }
        if let oldest { entries[oldest.key] = nil }
    }

    // MARK: The system

    /// A key for the addresses of this machine's interfaces; no host has an empty name.
    static let thisMachine = ""

    /// Asks the system's resolver.
    private static let system: LookUp = { host in
        if host == thisMachine { return try? OwnAddresses.read() }
        if let number = IPAddressBits(host) { return [number] }
        let found = HostLookUps.askSystem(Address(host: host, port: 0))
        return found.isEmpty ? nil : Set(found.compactMap { IPAddressBits($0) })
    }
}
