public import InterBrokerProtocol
public import Metadata
public import Model

/// The controllers, as the broker's handlers need them.
///
/// - Thread: the broker's event loop; completions come there too.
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

    /// Asks the controller leader for something that this broker itself wants.
    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        ask(request, for: nil, completion: completion)
    }
}
