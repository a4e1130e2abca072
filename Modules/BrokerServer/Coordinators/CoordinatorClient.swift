import Model
import NIOCore

/// Who sent a group request, and in which version of the API.
struct CoordinatorClient: Sendable {
    /// The version of the API in which the request came, and its answer goes.
    var apiVersion: Int16
    /// The client id of the request's header; empty if there was none.
    var clientID: String
    /// The client's address, as Kafka prints it: `/127.0.0.1`.
    var clientHost: String
    /// Since when its connection is trusted: see `ConnectionTrust`.
    var trustedSince = NIODeadline.distantPast
    /// Its user and address, for the audit.
    var requester: Requester?
}
