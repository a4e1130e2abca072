import NIOCore

/// Finds an EndTxn that the network has held up until its producer's next transaction.
///
/// Older clients keep their epoch, so nothing in the request says which transaction it means
/// (KAFKA-17754). But a client that gets no answer goes on with a new connection. So an end is
/// suspect if its connection is older than one that has added to the transaction. It is refused
/// once: a client that still listens there asks again.
struct LateEnds {
    /// By transactional id: `trustedSince` of the newest connection that has added partitions.
    private var newest = NameTable<NIODeadline>()

    /// Notes a request whose turn has come; false if it may be meant for an earlier transaction.
    ///
    /// - Parameter trustedSince: see `ConnectionTrust`; nil if no client has sent the request.
    mutating func admit(
        _ request: TransactionRequest,
        of id: String,
        _ current: TransactionMetadata?,
        trustedSince: NIODeadline?
    ) -> Bool {
        guard let trustedSince, let current else { return true }
        switch request {
        case .add(let producer, _, _, _) where producer == current.producer:
            newest[id] = max(newest[id] ?? trustedSince, trustedSince)
            return true
        case .end(let producer, _, let version) where producer == current.producer:
            return version >= 2 || trustedSince >= (newest[id] ?? trustedSince)
        default: return true
        }
    }

    /// The id has no open transaction any more.
    mutating func forget(_ id: String) { newest[id] = nil }
}
