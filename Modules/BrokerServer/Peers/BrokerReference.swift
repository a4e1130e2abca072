import Metadata
public import Model
public import NIOCore

/// The broker as other threads may hold it: a way to its event loops.
///
/// - Thread: any.
public struct BrokerReference: Sendable {
    /// The broker on each of its event loops, in the order of the shards.
    private let brokers: [NIOLoopBound<Broker>]
    private let map: ShardMap

    /// Makes one broker of those on several event loops, before any of them has groups.
    ///
    /// - Parameter parts: in the order of the shards; the first one hears the controllers.
    public init(joining parts: [NIOLoopBound<Broker>]) async throws {
        precondition(!parts.isEmpty, "a broker needs an event loop")
        let first = parts[0]
        let known = try await first.eventLoop.submit { first.value.metadata.snapshot }.get()
        for (number, part) in parts.enumerated() {
            try await part.eventLoop.submit {
                part.value.join(parts, as: number, knowing: known)
            }.get()
        }
        brokers = parts
        map = ShardMap(count: parts.count)
    }

    /// Where another broker is reached by its peers; nil if this one does not know.
    public func peerAddress(of id: BrokerID) async -> String? {
        (try? await run { $0.peerAddress(of: id) }) ?? nil
    }

    /// Where all brokers are reached by their peers.
    public func peerAddresses() async -> [String] {
        (try? await run { $0.metadata.cluster.brokers.map(\.peerAddress) }) ?? []
    }

    /// Runs a body on the first event loop, which hears the controllers, and gives its result.
    public func run<Value: Sendable>(
        _ body: @escaping @Sendable (Broker) throws -> Value
    ) async throws -> Value {
        let first = brokers[0]
        return try await first.eventLoop.submit { try body(first.value) }.get()
    }

    /// Runs a body on every event loop, one after the other, and gives the results in this order.
    @discardableResult
    public func all<Value: Sendable>(
        _ body: @escaping @Sendable (Broker) throws -> Value
    ) async throws -> [Value] {
        var values: [Value] = []
        for broker in brokers {
            values.append(try await broker.eventLoop.submit { try body(broker.value) }.get())
        }
        return values
    }

    /// Runs a body that answers later, on the event loop that a group belongs to.
    ///
    /// - Parameter group: nil for the first event loop.
    func wait<Value: Sendable>(
        on group: RaftGroupID? = nil,
        _ body: @escaping @Sendable (Broker, @escaping @Sendable (Value) -> Void) -> Void
    ) async -> Value {
        let broker = brokers[group.map { map.shard(of: $0) } ?? 0]
        return await withCheckedContinuation { continuation in
            broker.eventLoop.execute {
                body(broker.value) { continuation.resume(returning: $0) }
            }
        }
    }
}

// MARK: What the controllers hear

extension BrokerReference {
    /// Says when any event loop has something to tell the controllers.
    func reportSignals() async throws -> AsyncStream<Void> {
        let (stream, signal) = try await run { ($0.reports.signals(), $0.reports.signal) }
        try await all { $0.reports.use(signal) }
        return stream
    }
}

// MARK: The whole broker

extension BrokerReference {
    /// Judges the state of the broker anew, all partitions included.
    public func lookAtPartitions() async throws {
        let conditions = try await all { broker in
            broker.lookAtPartitions()
            return broker.condition
        }
        try await run { broker in
            for (shard, condition) in conditions.enumerated().dropFirst() {
                broker.take(condition, of: shard)
            }
        }
    }

    /// Why the broker should not stop now, in words for an operator; nil if it may.
    public var stopObstacle: String? {
        get async {
            let obstacles = (try? await all { $0.stopObstacle }) ?? []
            return obstacles.reduce(into: StopObstacle()) { $0.add($1) }.text
        }
    }

    /// Whether a partition here has other members that need a majority.
    public var isNeededByOthers: Bool {
        get async { ((try? await all { $0.isNeededByOthers }) ?? []).contains(true) }
    }

    /// The leader of every partition of the cluster, as far as it is known here.
    public var knownLeaders: [RaftGroupID: NodeID] {
        get async { (try? await run { $0.leaders.all }) ?? [:] }
    }

    /// Whether the next leader of any partition here is about to be known.
    public var isElecting: Bool {
        get async { ((try? await all { $0.leaders.isElecting }) ?? []).contains(true) }
    }

    /// Whether the copy of the metadata has been brought up to date since this process started.
    public var hasHeardMetadata: Bool {
        get async { ((try? await all { $0.metadata.isConfirmed }) ?? []).allSatisfy(\.self) }
    }

    /// Whether any client is connected.
    public var hasClients: Bool {
        get async { ((try? await all { $0.hasClients }) ?? []).contains(true) }
    }

    /// Closes every client connection and waits for nothing more.
    public func shutdown() async { _ = try? await all { $0.shutdown() } }

    /// Returns once the metadata is on disk as the broker knows it.
    public func storeMetadata() async {
        _ = await wait { (broker, done: @escaping @Sendable (Bool) -> Void) in
            broker.storeMetadata { done(true) }
        }
    }
}
