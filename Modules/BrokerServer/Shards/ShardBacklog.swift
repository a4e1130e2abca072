import Synchronization

/// Counts the messages that the shards of a broker have sent each other and not yet handled.
///
/// To send the parts of a request on takes much less time than to handle them, and a few bytes of
/// a request can become a message. So while too many wait, no shard begins a new round of requests.
/// Each time that there is room again, every shard may begin one, however late it looks.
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
    private let timesWithRoom = Atomic(0)

    /// How many steps wait.
    var waitingSteps: Int { steps.load(ordering: .relaxed) }

    /// How often it has got room again after it was full.
    var roomCount: Int { timesWithRoom.load(ordering: .relaxed) }

    /// About how many messages wait.
    var messageCount: Int { waitingSteps * Self.stepCount }

    /// Whether requests have to wait.
    var isFull: Bool { waitingSteps >= Self.stepsMax }

    /// Counts steps that were sent; a negative number is for those that were handled or dropped.
    func add(steps count: Int) {
        let (before, after) = steps.wrappingAdd(count, ordering: .relaxed)
        guard before >= Self.stepsMax, after < Self.stepsMax else { return }
        timesWithRoom.wrappingAdd(1, ordering: .relaxed)
    }
}
