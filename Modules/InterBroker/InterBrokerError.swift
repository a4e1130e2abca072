public import InterBrokerProtocol

/// Why a call has no answer, or why a listener did not start.
public enum InterBrokerError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The address to connect to is empty.
    case missingAddress
    /// No connection was made.
    case connectFailed(address: String, reason: String)
    /// None of the controllers at these addresses names a leader.
    case noControllerLeader(addresses: String)
    /// The whole call took longer than its deadline.
    case deadlineExceeded(address: String)
    /// The connection ended before the answer; whether the request took effect is unknown.
    case connectionClosed(address: String)
    /// The answer cannot be read.
    case badAnswer(address: String, reason: String)
    /// The request is invalid and was not sent.
    case badRequest(String)
    /// The peer refused the request.
    case refused(Refusal)
    /// The listener could not be opened.
    case cannotListen(address: String, reason: String)

    /// A sentence for the log.
    public var description: String {
        switch self {
        case .missingAddress: "failed to connect to broker: missing address"
        case .connectFailed(let address, let reason):
            "failed to connect to broker \(address): \(reason)"
        case .noControllerLeader(let addresses): "no controller leader answers at \(addresses)"
        case .deadlineExceeded(let address): "deadline exceeded waiting for \(address)"
        case .connectionClosed(let address):
            "connection to \(address) closed before the answer"
        case .badAnswer(let address, let reason): "bad answer from \(address): \(reason)"
        case .badRequest(let reason): "bad request: \(reason)"
        case .refused(let refusal): refusal.description
        case .cannotListen(let address, let reason): "cannot listen on \(address): \(reason)"
        }
    }

    /// What is wrong with the certificate of the daemon that was called; nil for other failures.
    public var certificateFault: String? {
        guard case .connectFailed(_, let reason) = self, reason.contains("the certificate") else {
            return nil
        }
        return reason
    }

    /// Whether the machine has answered that nothing listens at the address.
    public var isPortClosed: Bool {
        if case .connectFailed(_, "connection refused") = self { true } else { false }
    }

    /// The `result` label of `martlet_inter_broker_requests_total`.
    var result: String {
        switch self {
        case .missingAddress, .connectFailed, .noControllerLeader, .cannotListen: "connect_failed"
        case .deadlineExceeded: "deadline_exceeded"
        case .connectionClosed: "closed"
        case .badAnswer: "bad_answer"
        case .badRequest: "bad_request"
        case .refused: "refused"
        }
    }
}
