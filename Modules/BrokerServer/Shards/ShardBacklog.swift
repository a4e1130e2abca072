import Synchronization

/// Counts the messages that the shards of a broker have sent each other and not yet handled.
///
/// To send the parts of a request on takes much less time than to handle them, and a few bytes of
/// a request can become a message. So while too many wait, no shard begins a new round of requests.
///
/// Only whole steps count, so that the event loops do not touch this for short requests.
///
/// - Thread: any.
/// - Invariant: it gets shorter without any new request, disk or peer.
final class ShardBacklog: Sendable {
    /// So many messages are handled, and counted, together.
    static let stepCount = 32
    /// From this number of steps on it is full; its messages then take about 10 MiB.
    static let stepsMax = 2_048

    private let steps = Atomic(0)

    /// About how many messages wait.
    var messageCount: Int { steps.load(ordering: .relaxed) * Self.stepCount }

    /// Whether requests have to wait.
    var isFull: Bool { steps.load(ordering: .relaxed) >= Self.stepsMax }

    /// Counts steps that were sent; a negative number is for those that were handled or dropped.
    func add(steps count: Int) { steps.wrappingAdd(count, ordering: .relaxed) }
}
