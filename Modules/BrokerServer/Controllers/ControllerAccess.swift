public import InterBrokerProtocol
public import Metadata
public import Model
public import NIOCore

/// The controllers, as the broker's handlers need them.
///
/// - Thread: the event loop of its shard; completions come there too.
public protocol ControllerAccess: AnyObject {
    /// What is known of the controllers; cheap, for every look at this broker's state.
    var standing: ClusterHealth.Controllers { get }
    /// Asks the controller leader; an error says why there is no answer.
    ///
    /// - Parameter requester: the client's user who wants it, as the controllers will note; nil if
    ///   it is this broker itself.
    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    )
    /// Asks for a change that a client wants; while no controller leads, it waits for one.
    ///
    /// - Parameter time: how long the client waits for the answer.
    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        waiting time: TimeAmount,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    )
    /// Asks each controller which certificates it uses.
    func askForCertificates(completion: @escaping ([ControllerCertificates]) -> Void)
}

/// What a controller says of its certificates, or why it does not.
public typealias ControllerCertificates = (
    id: Int32, certificates: Result<[CertificateReport], Refusal>
)

extension ControllerAccess {
    /// Names no controllers.
    public func askForCertificates(completion: @escaping ([ControllerCertificates]) -> Void) {
        completion([])
    }

    /// Asks at once: right for controllers that always have a leader.
    public func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        waiting time: TimeAmount,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        ask(request, for: requester, completion: completion)
    }

    /// Asks the controller leader for something that this broker itself wants.
    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        ask(request, for: nil, completion: completion)
    }
}

extension TimeAmount {
    /// How long a change waits for a controller leader if its request names no timeout.
    ///
    /// That is enough for an election or a restart, and less than clients wait for an answer.
    static let forControllers = TimeAmount.seconds(10)

    /// The timeout that a request names, within the limits of 0 and 30 seconds.
    static func timeout(_ milliseconds: Int32) -> TimeAmount {
        .milliseconds(Int64(max(0, min(milliseconds, 30_000))))
    }

    /// How long a change with this timeout may wait for its turn: later its client has given up.
    var forTurn: TimeAmount { self > .zero ? max(self, .seconds(1)) : WorkTurns.waitMax }
}

extension Refusal {
    /// A client's request has not had its turn with the controllers.
    static let tooManyForControllers = Refusal("too many requests to the controllers")

    /// The request was not sent, and never can be: as JSON it may be six times as long as it was.
    static func unsendable(_ reason: String) -> Refusal { Refusal(unsendableText, message: reason) }

    private static let unsendableText = "the request is too large or invalid for the controllers"

    /// The error for a client; it would repeat the request after a timeout.
    var clientError: KafkaError {
        error == Self.unsendableText ? .invalidRequest : .requestTimedOut
    }

    /// The sentence for a client that needs no details of a failed call.
    var clientMessage: String {
        error == Self.unsendableText ? description : "the controllers did not answer"
    }
}
