import NIOCore

/// When a client is last known to have listened on a connection.
///
/// A client that gets no answer goes on with a new connection, while TCP may still deliver what it
/// has sent on the old one. So coordinators refuse some requests of a connection that is older than
/// another one of the same client. If the client asks again there, the connection counts as new.
///
/// - Invariant: a later request never gets an earlier time.
struct ConnectionTrust {
    /// When the connection was made, or last told to ask again.
    private var latest: NIODeadline
    /// What `latest` was before; it counts for requests that had arrived by then.
    private var former: NIODeadline

    init(made: NIODeadline = .now()) {
        latest = made
        former = made
    }

    /// The time that counts for a request; one that came before a refusal is no reply to it.
    func time(for arrival: NIODeadline) -> NIODeadline { arrival > latest ? latest : former }

    /// The client is told to send a request again.
    mutating func refuse(_ arrival: NIODeadline, at now: NIODeadline = .now()) {
        guard arrival > latest else { return }
        former = latest
        latest = now
    }
}

extension KafkaRequest {
    /// When its connection was made, or last told to ask again: see `ConnectionTrust`.
    var trustedSince: NIODeadline { connection.trust.time(for: arrival) }

    /// Trusts what the client sends after this request's refusal.
    func expectAgain() { connection.trust.refuse(arrival) }
}
