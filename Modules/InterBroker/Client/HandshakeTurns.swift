import Synchronization

/// Lets only a few calls at a time shake hands with a daemon; the others wait on this side.
///
/// A listener cannot see what a connection is for, and takes the handshakes of an address in order.
/// So a heartbeat, which takes no turn here, waits there for all that was begun before it.
///
/// - Thread: any.
/// - Invariant: no connection is held, and nothing is kept of a daemon that nobody is calling.
public final class HandshakeTurns: Sendable {
    /// How many handshakes with one daemon are under way; 2.
    static let underWayMax = 2

    private struct Call {
        let number: Int
        /// Gets nil when the turn has come, or the reason why it will not.
        let signal: AsyncStream<InterBrokerError?>.Continuation
    }

    private let lastNumber = Atomic(0)
    /// In the order in which they came; the first ones have their turn.
    private let calls = Mutex<[InterBrokerTarget: [Call]]>([:])

    /// Nobody waits yet.
    public init() {}

    /// How many calls wait or have their turn.
    var count: Int { calls.withLock { $0.values.reduce(0) { $0 + $1.count } } }

    /// Opens a connection when its turn comes.
    ///
    /// If that fails, all who wait fail with it: one after the other, they would need minutes to
    /// learn that a machine is gone. They have sent nothing, so they may ask elsewhere.
    func run<Connection>(
        to target: InterBrokerTarget,
        _ open: () async throws(InterBrokerError) -> Connection
    ) async throws(InterBrokerError) -> Connection {
        let (signals, signal) = AsyncStream<InterBrokerError?>.makeStream()
        let number = lastNumber.add(1, ordering: .relaxed).newValue
        change(target) { $0.append(Call(number: number, signal: signal)) }
        defer { change(target) { calls in calls.removeAll { $0.number == number } } }
        for await failure in signals {
            if let failure { throw failure }
            do throws(InterBrokerError) {
                return try await open()
            } catch {
                if !Task.isCancelled { failWaiting(for: target, error) }
                throw error
            }
        }
        throw .connectFailed(address: target.address, reason: "cancelled")
    }

    /// Changes the calls to a daemon, and lets the first ones go on.
    private func change(_ target: InterBrokerTarget, _ body: (inout [Call]) -> Void) {
        let first = calls.withLock { calls -> [Call] in
            var own = calls.removeValue(forKey: target) ?? []
            body(&own)
            if !own.isEmpty { calls[target] = own }
            return Array(own.prefix(Self.underWayMax))
        }
        for call in first { Self.tell(call, nil) }
    }

    private func failWaiting(for target: InterBrokerTarget, _ error: InterBrokerError) {
        let all = calls.withLock { $0[target] ?? [] }
        for call in all.dropFirst(Self.underWayMax) { Self.tell(call, error) }
    }

    /// Only the first word to a call counts.
    private static func tell(_ call: Call, _ failure: InterBrokerError?) {
        call.signal.yield(failure)
        call.signal.finish()
    }
}
