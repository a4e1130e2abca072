import HostNames
import KafkaProtocol
public import Model
import NIOCore

/// A client of one cluster.
///
/// Everything happens on one of the shared event loops. `close()` ends the connections, and what
/// is asked afterwards fails with ``KafkaClientError/closed``.
public final class ClusterClient: Sendable {
    /// How the client behaves.
    public let options: ClientOptions
    let loop: any EventLoop
    private let core: NIOLoopBoundBox<ClientCore>

    /// Makes a client; nothing is connected before the first call.
    public init(bootstrap: [Address], options: ClientOptions = ClientOptions()) {
        let loop = SharedThreads.loops.next()
        self.loop = loop
        self.options = options
        self.core = .makeBoxSendingValue(
            ClientCore(loop: loop, bootstrap: bootstrap, options: options),
            eventLoop: loop
        )
    }

    /// Closes all connections.
    public func close() async {
        await onLoop { core, done in
            core.close()
            done(())
        }
    }

    /// Forgets all other topics, and does not ask about them any more when metadata are renewed.
    ///
    /// For programs that run while topics come and go. No producer or consumer may use the others.
    public func forgetTopics(except names: Set<String>) async {
        await onLoop { core, done in
            core.wantedTopics.formIntersection(names)
            core.topics = core.topics.filter { names.contains($0.key) }
            done(())
        }
    }

    /// Why nobody has taken a connection of this client so far; nil once somebody has.
    ///
    /// That need not be a broker yet: systemd keeps the sockets of one that restarts.
    public var silence: KafkaClientError? {
        get async { await onLoop { core, done in done(core.explainedSilence) } }
    }

    /// Whether an answer was lost to a request that finds nothing to do when it is repeated.
    public func mayHaveRemovedUnseen() async -> Bool {
        let removals: Set<ApiKey> = [.deleteGroups, .deleteAcls, .decideDelayedMessages]
        return await onLoop { core, done in done(!core.unanswered.isDisjoint(with: removals)) }
    }

    /// Whether an answer was lost to a request for new topics: its repetition finds them there.
    public func mayHaveCreatedUnseen() async -> Bool {
        await onLoop { core, done in done(core.unanswered.contains(.createTopics)) }
    }

    /// Whether a change may have been made although its outcome was an error.
    ///
    /// An election counts if any try had no answer: it is refused when it is repeated.
    public func mayHaveChangedUnseen() async -> Bool {
        await onLoop { core, done in
            done(core.hasChangeTimedOut || core.unanswered.contains(.electLeaders))
        }
    }

    /// Remembers a timeout among the error codes with which a change was answered.
    func noteChange(codes: [Int16]) async {
        guard codes.contains(KafkaError.requestTimedOut.rawValue) else { return }
        await onLoop { core, done in
            core.hasChangeTimedOut = true
            done(())
        }
    }

    /// Whether an error says that a broker cannot be reached, while another one is connected.
    public func isAboutOneBroker(_ error: KafkaClientError) async -> Bool {
        guard case .unreachable(let addresses, _) = error else { return false }
        return await onLoop { core, done in
            let isMember = core.brokers.values.contains { [$0.description] == addresses }
            done(isMember && core.isConnected)
        }
    }

    /// Waits until the answers to fetches that have come in part are handled, or given up.
    ///
    /// On a slow link one answer takes minutes: call this before you say that nothing comes.
    /// Answers that begin later are not waited for, since they may be empty for ever.
    ///
    /// - Returns: whether there was such an answer. A task that is cancelled waits no longer.
    @discardableResult
    public func waitForArrivingRecords() async -> Bool {
        var left: [Address: Int32] = await onLoop { core, done in done(core.arrivingFetches) }
        guard !left.isEmpty else { return false }
        while !left.isEmpty, !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(50))
            let now: [Address: Int32] = await onLoop { core, done in done(core.arrivingFetches) }
            left = left.filter { now[$0.key] == $0.value }
        }
        return true
    }

    /// Runs `body` on the event loop and waits until it calls `done`.
    func onLoop<T: Sendable>(
        _ body: @escaping @Sendable (ClientCore, @escaping @Sendable (T) -> Void) -> Void
    ) async -> T {
        await withCheckedContinuation { continuation in
            loop.execute { [core] in
                body(core.value) { continuation.resume(returning: $0) }
            }
        }
    }

    /// Runs one operation on the loop; nothing is tried twice.
    func once<T: Sendable>(
        _ body: @escaping @Sendable (ClientCore, @escaping ClientCore.Completion<T>) -> Void
    ) async throws(KafkaClientError) -> T {
        let result: Result<T, KafkaClientError> = await onLoop { core, done in
            body(core) { done($0) }
        }
        return try result.get()
    }

    /// How long an operation may fail before it is worth a word.
    private static let quietTime = TimeAmount.seconds(1)

    /// Tries an operation until it succeeds, cannot succeed, or the deadline has passed.
    ///
    /// Between tries the metadata is renewed. The last failure is thrown.
    func retrying<T: Sendable>(
        _ body: @escaping @Sendable (ClientCore, @escaping ClientCore.Completion<T>) -> Void
    ) async throws(KafkaClientError) -> T {
        let start = NIODeadline.now()
        let end = start + options.deadline
        var isDelayTold = false
        while true {
            do throws(KafkaClientError) {
                return try await once(body)
            } catch {
                guard error.isRetriable, .now() + options.retryPause < end else { throw error }
                if !isDelayTold, .now() >= start + Self.quietTime {
                    isDelayTold = true
                    options.onDelay?(error)
                }
            }
            do {
                try await Task.sleep(for: .nanoseconds(options.retryPause.nanoseconds))
            } catch {
                throw .closed
            }
            _ = try? await once { core, done in core.refresh(done) }
        }
    }
}
