import KafkaProtocol

/// Limits how many requests a connection may have under way while many connections pipeline theirs.
///
/// A request for a coordinator is cheap to dispatch and takes little memory. Its work is done
/// later, in a queue in which clients do not take turns. This limit keeps that queue short.
/// Produces are not counted, since many of them share one write.
///
/// - Thread: the event loop of the connections.
/// - Invariant: a connection that is held back has unanswered requests, so an answer wakes it.
struct PipelineDepth {
    /// What the connections of one shard have under way beyond ``ownMax`` each.
    final class Shared {
        fileprivate var count = 0
    }

    /// So many requests of a connection may always be under way; Kafka allows one.
    static let ownMax = 8
    /// So many more may be under way for all connections of a shard together.
    static let sharedMax = 2_000

    private let shared: Shared
    private var count = 0

    init(_ shared: Shared) { self.shared = shared }

    /// Whether the next request has to wait for an answer.
    var isFull: Bool { count >= Self.ownMax && shared.count >= Self.sharedMax }

    /// Notes that a request is dispatched.
    mutating func begin(_ api: ApiKey) {
        guard api != .produce else { return }
        count += 1
        if count > Self.ownMax { shared.count += 1 }
    }

    /// Notes that it is answered.
    mutating func end(_ api: ApiKey) {
        guard api != .produce else { return }
        if count > Self.ownMax { shared.count -= 1 }
        count -= 1
    }
}
