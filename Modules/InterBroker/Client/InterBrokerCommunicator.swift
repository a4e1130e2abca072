public import InterBrokerProtocol

/// Sends requests to other daemons; tests use their own implementation.
///
/// - Invariant: only ``PooledBrokerCommunicator`` keeps connections between two calls.
public protocol InterBrokerCommunicator: Sendable {
    /// Sends one request and returns the answer.
    func send<Request: InterBrokerRequest>(
        _ request: Request,
        to target: InterBrokerTarget
    ) async throws(InterBrokerError) -> Request.Response

    /// Sends several requests of one type over one connection; returns one result per request.
    func send<Request: InterBrokerRequest>(
        batch requests: [Request],
        to target: InterBrokerTarget
    ) async -> [Result<Request.Response, InterBrokerError>]
}

// The orders of the controller leader to brokers.
extension InterBrokerCommunicator {
    /// Asks a broker to start its replica of a partition's Raft group.
    public func sendStartPartitionRaftGroupRequest(
        _ request: StartPartitionRaftGroupRequest,
        to target: InterBrokerTarget
    ) async -> Result<StartPartitionRaftGroupResponse, InterBrokerError> {
        do {
            return .success(try await send(request, to: target))
        } catch {
            return .failure(error)
        }
    }

    /// Asks a broker to start its replicas of several groups, over one connection and in order.
    public func sendStartPartitionRaftGroupRequests(
        _ requests: [StartPartitionRaftGroupRequest],
        to target: InterBrokerTarget
    ) async -> [Result<StartPartitionRaftGroupResponse, InterBrokerError>] {
        if requests.count == 1 {
            return [await sendStartPartitionRaftGroupRequest(requests[0], to: target)]
        }
        return await send(batch: requests, to: target)
    }

    /// Asks a broker to stop its replica of a partition's Raft group.
    public func sendStopPartitionRaftGroupRequest(
        _ request: StopPartitionRaftGroupRequest,
        to target: InterBrokerTarget
    ) async -> Result<StopPartitionRaftGroupResponse, InterBrokerError> {
        do {
            return .success(try await send(request, to: target))
        } catch {
            return .failure(error)
        }
    }

    /// Asks a broker to stop its replicas of several groups, over one connection and in order.
    public func sendStopPartitionRaftGroupRequests(
        _ requests: [StopPartitionRaftGroupRequest],
        to target: InterBrokerTarget
    ) async -> [Result<StopPartitionRaftGroupResponse, InterBrokerError>] {
        if requests.count == 1 {
            return [await sendStopPartitionRaftGroupRequest(requests[0], to: target)]
        }
        return await send(batch: requests, to: target)
    }
}

/// The communicator of the daemons: `sendRequest` and `sendRequests` with a caller and options.
public struct SimpleBrokerCommunicator: InterBrokerCommunicator {
    /// Who calls.
    public var caller: InterBrokerCaller
    /// The options of its calls.
    public var options: CallOptions

    /// Makes a communicator; a controller makes one for each epoch in which it leads.
    public init(caller: InterBrokerCaller, options: CallOptions = CallOptions()) {
        self.caller = caller
        self.options = options
    }

    /// Sends one request on a connection of its own.
    public func send<Request: InterBrokerRequest>(
        _ request: Request,
        to target: InterBrokerTarget
    ) async throws(InterBrokerError) -> Request.Response {
        try await sendRequest(request, to: target, from: caller, options: options)
    }

    /// Sends several requests on one connection.
    public func send<Request: InterBrokerRequest>(
        batch requests: [Request],
        to target: InterBrokerTarget
    ) async -> [Result<Request.Response, InterBrokerError>] {
        await sendRequests(requests, to: target, from: caller, options: options)
    }
}
