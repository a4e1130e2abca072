public import Model

/// The body of a type of request, without the common fields.
public protocol InterBrokerRequest: Codable, Equatable, Sendable {
    /// The fields of a successful answer.
    associatedtype Response: Codable & Equatable & Sendable

    /// The type number in front of the request.
    static var type: InterBrokerRequestType { get }

    /// Checks the fields; returns a refusal if no daemon could accept them.
    func validate() -> Refusal?
}

extension InterBrokerRequest {
    /// Accepts every value; most requests need no more than the types of their fields.
    public func validate() -> Refusal? { nil }
}

/// A refusal and its reason.
///
/// - Shape: `success` is false, `error` a short text that programs may compare, `message` a
///   sentence for people. A controller that does not lead adds the leader that it knows.
public struct Refusal: Error, Equatable, Sendable, CustomStringConvertible {
    /// The short reason; never empty.
    public var error: String
    /// The sentence; may be empty.
    public var message: String
    /// The controller leader's number if this is `notControllerLeader`; nil if unknown.
    public var leaderID: ControllerID?
    /// The controller leader's peer address if this is `notControllerLeader`; nil if unknown.
    public var leaderAddress: String?

    /// Describes a refusal.
    public init(
        _ error: String,
        message: String = "",
        leaderID: ControllerID? = nil,
        leaderAddress: String? = nil
    ) {
        self.error = error
        self.message = message
        self.leaderID = leaderID
        self.leaderAddress = leaderAddress
    }

    /// The reason, and the sentence if there is one.
    public var description: String { message.isEmpty ? error : "\(error): \(message)" }

    /// Whether the caller should ask the leader instead.
    public var isNotControllerLeader: Bool { error == Self.notControllerLeaderText }

    private static let notControllerLeaderText = "not controller leader"

    /// The group id is 0.
    public static let invalidRaftGroupID = Refusal("invalid raft group ID")
    /// The group already runs here with other members.
    public static let alreadyRunning = Refusal("Raft group already running")
    /// The request is for another data directory.
    public static let wrongDirectory = Refusal("wrong directory ID")

    /// This controller does not lead; the answer names the leader if it is known.
    public static func notControllerLeader(
        leaderID: ControllerID? = nil,
        leaderAddress: String? = nil
    ) -> Refusal {
        Refusal(notControllerLeaderText, leaderID: leaderID, leaderAddress: leaderAddress)
    }

    /// The broker cannot write the controller's epoch to its disk, so it obeys no order.
    public static func epochNotStored(_ epoch: ControllerEpoch) -> Refusal {
        Refusal("controller epoch \(epoch) \(epochNotStoredText)")
    }

    /// Whether this is ``epochNotStored(_:)``, of any epoch.
    public var isEpochNotStored: Bool { error.hasSuffix(Self.epochNotStoredText) }

    /// Other releases send and expect these words, too.
    private static let epochNotStoredText = "could not be stored"

    /// Whether another broker has this one's number.
    public var isBrokerIDTaken: Bool { error == Self.brokerIDTakenText }

    /// Whether the broker runs on an older copy of its data directory.
    public var isOlderCopy: Bool { error == Self.olderCopyText }

    /// Whether the broker was decommissioned, and holds nothing that the cluster needs.
    public var isDecommissioned: Bool { error == Self.decommissionedText }

    /// Whether the broker has to end, because only an operator can help.
    public var endsDaemon: Bool {
        isBrokerIDTaken || isOlderCopy || isDecommissioned || error == Self.releaseTooOldText
    }

    /// Whether the cluster refuses the broker in its present state.
    public var rejectsBroker: Bool {
        [
            Self.brokerIDTakenText, Self.brokerIDInUseText, Self.wrongPeerAddressText,
            Self.releaseTooOldText, Self.olderCopyText, Self.decommissionedText,
        ].contains(error)
    }

    private static let brokerIDTakenText = "broker ID taken"
    private static let brokerIDInUseText = "broker ID in use"
    private static let wrongPeerAddressText = "wrong peer address"
    private static let releaseTooOldText = "release too old"
    private static let olderCopyText = "older copy of the data directory"
    private static let decommissionedText = "broker decommissioned"

    /// The broker was emptied and removed from the cluster.
    public static func decommissioned(_ id: BrokerID) -> Refusal {
        Refusal(
            decommissionedText,
            message: """
                broker \(id) was decommissioned and is removed from the cluster; \
                martlet cluster decommission \(id) --cancel lets it come back
                """
        )
    }

    /// Another broker has this number, and will keep it.
    public static func brokerIDTaken(_ message: String) -> Refusal {
        Refusal(brokerIDTakenText, message: message)
    }

    /// A broker with this number was heard recently; it may be an earlier session of the same one.
    public static func brokerIDInUse(_ message: String) -> Refusal {
        Refusal(brokerIDInUseText, message: message)
    }

    /// The broker's data directory lacks data that it had before.
    ///
    /// - Parameter directory: which one, if it has several.
    public static func olderCopy(of broker: BrokerID, in directory: DirectoryID? = nil) -> Refusal {
        let name = directory.map { " with directory_id \($0)" } ?? ""
        return Refusal(
            olderCopyText,
            message: """
                the data directory\(name) lacks what broker \(broker) had written: it is an older \
                copy, or its disk has lost something. Move it away and start with an empty one, \
                which is filled from the other copies. If this one is all there is, martlet \
                cluster accept-copy lets it in
                """
        )
    }

    /// The broker's release cannot read what the cluster writes.
    public static func releaseTooOld(_ message: String) -> Refusal {
        Refusal(releaseTooOldText, message: message)
    }

    /// The broker does not call from the peer address that it names.
    public static func wrongPeerAddress(_ message: String) -> Refusal {
        Refusal(wrongPeerAddressText, message: message)
    }

    /// Whether the listener speaks only TLS, and has not read the request.
    public var isTLSRequired: Bool { error == Self.tlsRequired.error }

    /// The caller does not speak TLS, which this daemon demands.
    public static let tlsRequired = Refusal(
        "TLS required",
        message: "peer_tls.mode is on here: call with TLS"
    )

    /// A field has a value that is not allowed.
    public static func invalidField(_ name: String, _ message: String = "") -> Refusal {
        Refusal("invalid field: \(name)", message: message)
    }
}

/// A request and its common fields: one JSON object on the wire.
public struct RequestEnvelope<Body: InterBrokerRequest>: Equatable, Sendable {
    /// The common fields.
    public var header: RequestHeader
    /// The body.
    public var body: Body

    /// Makes a request.
    public init(header: RequestHeader, body: Body) {
        self.header = header
        self.body = body
    }
}

extension RequestEnvelope: Codable {
    /// Reads both parts from one object.
    public init(from decoder: any Decoder) throws {
        self.init(header: try RequestHeader(from: decoder), body: try Body(from: decoder))
    }

    /// Writes both parts into one object.
    public func encode(to encoder: any Encoder) throws {
        try header.encode(to: encoder)
        try body.encode(to: encoder)
    }
}

/// An answer: `success: true` and the response's fields, or a refusal.
public enum Answer<Body: Codable & Equatable & Sendable>: Equatable, Sendable {
    /// The request was carried out.
    case success(Body)
    /// The request was refused.
    case refused(Refusal)
}

private enum AnswerKeys: String, CodingKey {
    case success
    case error
    case message
    case leaderID = "leader_id"
    case leaderAddress = "leader_address"
}

extension Answer: Codable {
    /// Reads an answer; the response's fields are read only after a success.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: AnswerKeys.self)
        if try fields.decode(Bool.self, forKey: .success) {
            self = .success(try Body(from: decoder))
        } else {
            self = .refused(
                Refusal(
                    try fields.decodeIfPresent(String.self, forKey: .error) ?? "unknown error",
                    message: try fields.decodeIfPresent(String.self, forKey: .message) ?? "",
                    leaderID: try fields.decodeIfPresent(ControllerID.self, forKey: .leaderID),
                    leaderAddress: try fields.decodeIfPresent(
                        String.self,
                        forKey: .leaderAddress
                    )
                )
            )
        }
    }

    /// Writes an answer; it always contains `success`, `error` and `message`.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: AnswerKeys.self)
        switch self {
        case .success(let body):
            try fields.encode(true, forKey: .success)
            try fields.encode("", forKey: .error)
            try fields.encode("", forKey: .message)
            try body.encode(to: encoder)
        case .refused(let refusal):
            try fields.encode(false, forKey: .success)
            try fields.encode(refusal.error, forKey: .error)
            try fields.encode(refusal.message, forKey: .message)
            try fields.encodeIfPresent(refusal.leaderID, forKey: .leaderID)
            try fields.encodeIfPresent(refusal.leaderAddress, forKey: .leaderAddress)
        }
    }
}
