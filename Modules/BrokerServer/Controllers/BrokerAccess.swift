public import InterBroker
public import InterBrokerProtocol
public import NIOCore

/// The other brokers, as transactions, share groups and dead letters need them.
///
/// - Thread: the event loop of its shard; completions come there too.
public protocol BrokerAccess: AnyObject {
    /// Asks a broker once; nil if there is no answer, or a refusal.
    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        of broker: InterBrokerTarget,
        completion: @escaping (Request.Response?) -> Void
    )

    /// Asks like `ask`, and also tells whether nothing listens at the broker's address.
    func probe<Request: InterBrokerRequest>(
        _ request: Request,
        of broker: InterBrokerTarget,
        completion: @escaping (Request.Response?, _ isPortClosed: Bool) -> Void
    )
}

extension BrokerAccess {
    /// Without a network, no port is closed.
    public func probe<Request: InterBrokerRequest>(
        _ request: Request,
        of broker: InterBrokerTarget,
        completion: @escaping (Request.Response?, _ isPortClosed: Bool) -> Void
    ) {
        ask(request, of: broker) { completion($0, false) }
    }
}

/// The way to the other brokers: from the event loop into a call, and back.
///
/// - Thread: the event loop of its shard.
public final class BrokerLink: BrokerAccess {
    private let eventLoop: any EventLoop
    private let makeCommunicator: @Sendable () -> any InterBrokerCommunicator

    /// Makes the way for a broker that runs on this event loop.
    ///
    /// - Parameter makeCommunicator: called for each request, on any thread.
    public init(
        eventLoop: any EventLoop,
        makeCommunicator: @escaping @Sendable () -> any InterBrokerCommunicator
    ) {
        self.eventLoop = eventLoop
        self.makeCommunicator = makeCommunicator
    }

    /// Asks a broker once; the completion comes on the event loop.
    public func ask<Request: InterBrokerRequest>(
        _ request: Request,
        of broker: InterBrokerTarget,
        completion: @escaping (Request.Response?) -> Void
    ) {
        probe(request, of: broker) { answer, _ in completion(answer) }
    }

    /// Asks like `ask`, and also tells whether nothing listens at the broker's address.
    public func probe<Request: InterBrokerRequest>(
        _ request: Request,
        of broker: InterBrokerTarget,
        completion: @escaping (Request.Response?, _ isPortClosed: Bool) -> Void
    ) {
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        let (eventLoop, makeCommunicator) = (eventLoop, makeCommunicator)
        // The task ends when the answer comes or the deadline passes; a failure is logged there.
        Task {
            do throws(InterBrokerError) {
                let answer = try await makeCommunicator().send(request, to: broker)
                eventLoop.execute { bound.value(answer, false) }
            } catch {
                eventLoop.execute { bound.value(nil, error.isPortClosed) }
            }
        }
    }
}
