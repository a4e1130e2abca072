import Metadata
import Model
import NIOCore
import Synchronization

/// What clients that share a quota have used of it, on all event loops together.
///
/// The quota is earned at a steady rate. Clients that have used more than was earned wait until the
/// rate has made up for it. So the only state is the time at which that will be.
///
/// - Thread: any.
final class QuotaBucket: Sendable {
    /// For so long a quota that is not used is kept, as Kafka does with its defaults; seconds.
    static let windowSeconds = 10
    private static let window = Int64(windowSeconds) * 1_000_000_000

    /// The longest wait; nanoseconds.
    private let waitMax: Int64
    /// What comes in within a second; above 0.
    private let rate: Double
    /// When everything will be paid, on the clock of `NIODeadline`; nanoseconds.
    private let end = Atomic<Int64>(0)

    init(rate: Double, waitMax: TimeAmount = .hours(24)) {
        self.rate = rate
        self.waitMax = waitMax.nanoseconds
    }

    /// The most that can be used at once without a wait afterwards.
    var amountMax: Int { Int(min(max(rate * Double(Self.windowSeconds), 1), 1e15)) }

    /// Counts what is used, and says how long the client has to wait now.
    func use(_ amount: Int, at now: NIODeadline) -> TimeAmount { add(amount, at: now).wait }

    /// Counts something that may yet be refused.
    func charge(_ amount: Int, at now: NIODeadline) -> Charge {
        Charge(bucket: self, nanoseconds: add(amount, at: now).added)
    }

    private func add(_ amount: Int, at now: NIODeadline) -> (wait: TimeAmount, added: Int64) {
        let now = Int64(clamping: now.uptimeNanoseconds)
        let cost = nanoseconds(toEarn: amount)
        var before = end.load(ordering: .relaxed)
        while true {
            let start = max(before, now - Self.window)
            let after = min(start + cost, now + waitMax)
            let result = end.weakCompareExchange(
                expected: before,
                desired: after,
                ordering: .relaxed
            )
            if result.exchanged { return (.nanoseconds(max(0, after - now)), after - start) }
            before = result.original
        }
    }

    /// What was added to a debt: less than the cost, if the debt has reached the longest wait.
    struct Charge {
        fileprivate let bucket: QuotaBucket
        fileprivate let nanoseconds: Int64

        /// Takes it back, because it was for something that has not happened; only once.
        func refund() { _ = bucket.end.wrappingSubtract(nanoseconds, ordering: .relaxed) }
    }

    private func nanoseconds(toEarn amount: Int) -> Int64 {
        Int64(min(Double(max(0, amount)) / rate * 1e9, Double(waitMax)))
    }

    /// Whether a new one would do the same.
    func isUnused(at now: NIODeadline) -> Bool {
        end.load(ordering: .relaxed) <= Int64(clamping: now.uptimeNanoseconds) - Self.window
    }
}

/// The buckets of all clients that have a quota and were heard lately.
struct QuotaBuckets {
    /// Who shares a bucket; with another limit they begin anew.
    struct Key: Hashable {
        let kind: QuotaKind
        let clients: QuotaEntity
        let limit: Double
    }

    private var buckets: [Key: QuotaBucket] = [:]
    /// With so many, those that are not needed are looked for.
    private var tidyCount = 1_000
    /// When there is no room, they are looked for at this time at the earliest: it takes a while.
    private var tidyTime = NIODeadline.uptimeNanoseconds(0)
    /// Clients can invent names: beyond this, a new one has a bucket for each of its connections.
    static let countMax = 100_000

    var count: Int { buckets.count }

    /// The bucket of some clients.
    mutating func bucket(_ key: Key, at now: NIODeadline) -> QuotaBucket {
        if let bucket = buckets[key] { return bucket }
        let isFull = buckets.count >= Self.countMax
        if isFull ? now >= tidyTime : buckets.count >= tidyCount { tidy(at: now) }
        // The quota of request time is in per cent of one event loop: 100 means one second per
        // second. Clients wait only a second for it, so what they owe could grow for hours.
        let window = TimeAmount.seconds(Int64(QuotaBucket.windowSeconds))
        let bucket =
            key.kind == .request
            ? QuotaBucket(rate: key.limit * 1e7, waitMax: window) : QuotaBucket(rate: key.limit)
        if buckets.count < Self.countMax { buckets[key] = bucket }
        return bucket
    }

    private mutating func tidy(at now: NIODeadline) {
        for key in Array(buckets.keys) {
            // A connection that holds it counts there.
            guard let place = buckets.index(forKey: key), buckets.values[place].isUnused(at: now),
                isKnownUniquelyReferenced(&buckets.values[place])
            else { continue }
            buckets.remove(at: place)
        }
        tidyCount = max(1_000, 2 * buckets.count)
        tidyTime = now + .seconds(Int64(QuotaBucket.windowSeconds))
    }
}

/// The buckets that the requests of a client count in; nil where it has no quota.
struct QuotaShare {
    var produce: QuotaBucket?
    var fetch: QuotaBucket?
    /// In nanoseconds.
    var request: QuotaBucket?
    /// In partitions that are created or deleted.
    var mutation: QuotaBucket?
}

/// The quotas of clients, as one event loop keeps to them.
///
/// - Thread: the event loop of the connections.
final class ClientQuotas {
    /// Whether there are none, so that nothing has to be counted.
    private(set) var areNone = true
    /// Whether the time that requests take is limited for anybody.
    private(set) var limitTime = false
    /// Rises with each change.
    private(set) var generation = 0
    private var quotas: [ClientQuota] = []
    private var byEntity: [QuotaEntity: ClientQuota] = [:]
    private let limits: SharedLimits

    init(_ limits: SharedLimits) { self.limits = limits }

    /// Takes the quotas as the metadata have them now.
    func follow(_ quotas: [ClientQuota]) {
        guard quotas != self.quotas else { return }
        self.quotas = quotas
        byEntity = Dictionary(quotas.map { ($0.entity, $0) }, uniquingKeysWith: { $1 })
        areNone = quotas.isEmpty
        limitTime = quotas.contains { $0.limit(.request) != nil }
        generation += 1
    }

    /// Finds the buckets of a user's client: the nearest of the quotas that it may have counts.
    func share(of clientID: String, _ principal: Principal = .anonymous) -> QuotaShare {
        // No quota has so long a name, and the memory of one would be nobody's.
        func short(_ name: String) -> String {
            name.utf8.count <= QuotaSubject.nameBytesMax ? name : ""
        }
        let (user, name) = (short(principal.name), short(clientID))
        let levels = QuotaEntity.levels(user: user, clientID: name)
        let now = NIODeadline.now()
        func bucket(_ kind: QuotaKind) -> QuotaBucket? {
            for level in levels {
                guard let limit = byEntity[level]?.limit(kind) else { continue }
                let clients = level.group(user: user, clientID: name)
                let key = QuotaBuckets.Key(kind: kind, clients: clients, limit: limit)
                return limits.quotaBuckets.withLock { $0.bucket(key, at: now) }
            }
            return nil
        }
        return QuotaShare(
            produce: bucket(.produce),
            fetch: bucket(.fetch),
            request: bucket(.request),
            mutation: bucket(.mutation)
        )
    }

    /// Counts a new connection; says why it is refused if its address makes too many.
    func refusal(
        ofConnectionFrom address: String,
        at now: NIODeadline = .now()
    ) -> ConnectionLimits.Refusal? {
        guard !areNone else { return nil }
        let clients = QuotaEntity(address: QuotaSubject(name: address))
        // A quota may name the client 10.0.0.1 as a socket at [::] sees it.
        let other = "::ffff:" + address
        let own = byEntity[clients] ?? byEntity[QuotaEntity(address: QuotaSubject(name: other))]
        let quota = own ?? byEntity[QuotaEntity(address: .others)]
        guard let limit = quota?.limit(.connection) else { return nil }
        let key = QuotaBuckets.Key(kind: .connection, clients: clients, limit: limit)
        let bucket = limits.quotaBuckets.withLock { $0.bucket(key, at: now) }
        guard bucket.use(0, at: now) == .zero else { return .tooOften(perSecond: Int(limit)) }
        _ = bucket.use(1, at: now)
        return nil
    }
}
