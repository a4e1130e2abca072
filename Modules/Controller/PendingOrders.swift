import Metadata
import Model

/// Which orders to brokers are in progress, and when failed ones may be tried again.
///
/// - Invariant: at most one order is in progress for a replica.
struct PendingOrders {
    /// The time before an order that failed once is tried again; it doubles with each failure.
    static let delayMin = Duration.milliseconds(200)
    /// The longest time between two attempts.
    static let delayMax = Duration.seconds(10)

    private var underWay: Set<ReplicaReference> = []
    private var failures: [ReplicaReference: (count: Int, retryAt: Duration)] = [:]

    /// Whether an order for this replica may be sent now.
    func mayBegin(_ replica: ReplicaReference, at now: Duration) -> Bool {
        if underWay.contains(replica) { return false }
        guard let failure = failures[replica] else { return true }
        return failure.retryAt <= now
    }

    /// Notes that an order is sent.
    mutating func begin(_ replica: ReplicaReference) {
        let isNew = underWay.insert(replica).inserted
        precondition(isNew, "two orders for node \(replica.node) of group \(replica.group)")
    }

    /// Notes that an order was carried out, and that this is committed.
    mutating func succeed(_ replica: ReplicaReference) {
        underWay.remove(replica)
        failures[replica] = nil
    }

    /// Notes that an order failed; it may be sent again after a delay.
    mutating func fail(_ replica: ReplicaReference, at now: Duration) {
        underWay.remove(replica)
        let count = (failures[replica]?.count ?? 0) + 1
        var delay = Self.delayMin
        for _ in 1..<min(count, 10) { delay = min(delay * 2, Self.delayMax) }
        failures[replica] = (count, now + delay)
    }

    /// Forgets the failures of a broker, because it has just come back.
    mutating func forgetFailures(_ broker: BrokerID) {
        failures = failures.filter { $0.key.node.broker != broker }
    }

    /// Forgets the failures of orders that a plan does not want any more.
    mutating func forgetFailures(besides plan: ReconcilePlan) {
        guard !failures.isEmpty else { return }
        let orders = plan.starts.map(\.replica) + (plan.purges + plan.unknown).map(\.replica)
        let wanted = Set(orders + plan.running + plan.lost)
        failures = failures.filter { wanted.contains($0.key) }
    }

    /// Whether an order that failed may be sent again now.
    func hasRetryDue(at now: Duration) -> Bool {
        failures.contains { $0.value.retryAt <= now && !underWay.contains($0.key) }
    }

    /// Whether an order is in progress.
    var isAnyUnderWay: Bool { !underWay.isEmpty }

    /// How many orders are in progress or wait to be sent again.
    var openCount: Int { underWay.count + failures.keys.count { !underWay.contains($0) } }
}
