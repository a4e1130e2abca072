public import NIOCore

/// The times and limits of transactions, with Kafka's names and defaults.
public struct TransactionCoordinatorSettings: Sendable {
    /// The longest transaction that a client may ask for; `transaction.max.timeout.ms`, 15 min.
    public var timeoutMax: TimeAmount = .minutes(15)
    /// How long an id without a transaction is kept; `transactional.id.expiration.ms`, 7 days.
    public var idExpiration: TimeAmount = .hours(7 * 24)
    /// Transactional ids of one partition of `__transaction_state`; 50,000.
    public var idsMax = 50_000
    /// The bytes of these ids together; 8 MiB.
    public var idBytesMax = 8 << 20
    /// The bytes of the long lists of partitions of their transactions together; 32 MiB.
    public var listBytesMax = 32 << 20
    /// How long a request waits for a change that is under way before its client is told to ask
    /// again; 500 ms.
    public var waitMax: TimeAmount = .milliseconds(500)
    /// Requests of one partition of `__transaction_state` that wait at the same time; 20,000.
    public var parkedRequestsMax = 20_000
    /// How often transactions are looked at that may last too long; 10 s.
    public var timeoutCheckInterval: TimeAmount = .seconds(10)
    /// How often ids are looked for that nobody uses any more; 10 min.
    public var expirationCheckInterval: TimeAmount = .minutes(10)
    /// The defaults.
    public init() {}
}
