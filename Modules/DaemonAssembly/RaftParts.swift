public import InterBroker
public import Model
public import NIOCore
public import RaftHost
public import RaftLog
public import RaftTransport

/// A daemon's Raft groups with their log and their way to other daemons.
///
/// They exist once the data directory is recovered.
/// - Thread: any; the managers and the transport belong to their event loops.
public struct RaftParts: Sendable {
    /// The first data directory; a controller has no other.
    public var directory: LogDirectory { directories[0] }
    /// All data directories.
    private let directories: [LogDirectory]
    /// The groups of the first shard; a controller has no other.
    public var manager: NIOLoopBound<RaftManager> { managers[0] }
    /// The groups of each shard.
    private let managers: [NIOLoopBound<RaftManager>]
    /// Carries the groups' messages.
    public let transport: NIOLoopBound<StreamTransport>

    /// Joins a manager and the transport that it sends by.
    ///
    /// - Thread: the event loop of both.
    public init(_ manager: RaftManager, _ transport: StreamTransport) {
        self.init(
            manager.directories,
            [NIOLoopBound(manager, eventLoop: manager.eventLoop)],
            NIOLoopBound(transport, eventLoop: manager.eventLoop)
        )
    }

    /// Joins the managers of all shards, in their order, and the transport that they send by.
    public init(
        _ directories: [LogDirectory],
        _ managers: [NIOLoopBound<RaftManager>],
        _ transport: NIOLoopBound<StreamTransport>
    ) {
        precondition(!managers.isEmpty, "there is no manager")
        precondition(!directories.isEmpty, "there is no data directory")
        (self.directories, self.managers, self.transport) = (directories, managers, transport)
    }

    /// The loop of the first shard and of the transport.
    public var eventLoop: any EventLoop { manager.eventLoop }

    /// Takes the streams that other daemons open: the last row of a peer listener's table.
    public func streams() async throws -> any RaftStreamAcceptor {
        let transport = transport
        return try await eventLoop.submit { transport.value.raftStreamAcceptor }.get()
    }

    /// Lets other replicas take over what is led here, and waits for them as long as this may take.
    ///
    /// - Parameters:
    ///   - leaders: Who leads the groups of the cluster, also those without a replica here.
    ///   - isSettled: What else is waited for.
    /// - Returns: whether anything was led here that another replica could lead.
    @discardableResult
    public func moveLeadersAway(
        within limit: Duration,
        knowing leaders: [RaftGroupID: NodeID] = [:],
        until isSettled: @escaping @Sendable () async -> Bool = { true }
    ) async -> Bool {
        let moving = await sum { $0.transferLeaderships(knowing: leaders) }
        guard moving > 0 else { return false }
        let end = ContinuousClock.now + limit
        var nextTry = ContinuousClock.now + Self.transferPause
        while .now < end {
            if .now >= nextTry {
                _ = await sum { $0.transferRemainingLeaderships() }
                nextTry = .now + Self.transferPause
            }
            try? await Task.sleep(for: .milliseconds(50))
            if await sum({ $0.movableLeaderships }) == 0, await isSettled() { break }
        }
        return true
    }

    /// After this time what is still led here is handed over again.
    ///
    /// Raft has given up a transfer by then. Daemons that stop together would pass leaderships to
    /// and fro if they asked more often.
    private static let transferPause = Duration.milliseconds(1_200)

    /// Adds up a count over the managers of all shards; one whose event loop has ended counts as 0.
    private func sum(_ count: @escaping @Sendable (RaftManager) -> Int) async -> Int {
        var sum = 0
        for manager in managers {
            sum += (try? await manager.eventLoop.submit { count(manager.value) }.get()) ?? 0
        }
        return sum
    }

    /// Stops all groups and their transport.
    public func stopGroups() async {
        for manager in managers {
            try? await manager.eventLoop.submit { manager.value.shutdown() }.get()
        }
        let transport = transport
        try? await eventLoop.submit { transport.value.shutdown() }.get()
    }

    /// Stops all groups, and returns when everything that was written lies in its place.
    public func close() async {
        await stopGroups()
        // Each has a disk of its own: all of them at the same time.
        await withTaskGroup(of: Void.self) { group in
            for directory in directories {
                group.addTask {
                    await withCheckedContinuation { continuation in
                        directory.close { _ in continuation.resume() }
                    }
                }
            }
        }
    }

    /// Does the same, but waits only until a deadline; whether everything was done by then.
    ///
    /// The process may end without the rest, as in a crash: all that was acknowledged is durable
    /// in the write-ahead log, and the last checkpoint only spares the next start some work.
    public func close(until deadline: ContinuousClock.Instant) async -> Bool {
        let (results, result) = AsyncStream.makeStream(of: Bool.self)
        Task {
            await close()
            result.yield(true)
        }
        let timer = Task {
            try? await Task.sleep(until: deadline, clock: ContinuousClock())
            result.yield(false)
        }
        defer { timer.cancel() }
        // In a task of its own: a caller that is cancelled must wait all the same.
        let first = Task { () -> Bool in
            for await isDone in results { return isDone }
            return false
        }
        return await first.value
    }
}
