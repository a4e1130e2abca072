/// Tells when a partition forgets the producers that have written nothing for a day.
///
/// Each start of a client is a new producer, so most of them never come back. Their age is told by
/// their place in the log: the times in records are the clients' own, and may be anything.
/// - Source: Kafka's `producer.id.expiration.ms`.
struct ProducerExpiry: Sendable {
    /// A producer is forgotten after one to two such periods without a batch; seconds.
    static let period = 24 * 60 * 60
    /// The period while the broker is crowded (`ProducerMemory`); seconds.
    ///
    /// By default librdkafka gives a batch up after five minutes, and Java after two.
    static let shortPeriod = 15 * 60
    /// So many of the latest producers stay however old they are: they cost little, and a
    /// producer that writes once a week is then spared a retry.
    static let keptCount = 100

    /// The log index of the latest batch when the period began; nil before the first period.
    private var lastIndex: UInt64?
    /// How much of the period has passed; seconds.
    private var passed = 0
    /// `lastIndex` and `passed` of the short period.
    ///
    /// It runs beside the long one, since only that one forgets producers with transactions.
    private var shortLastIndex: UInt64?
    private var shortPassed = 0

    /// Lets time pass.
    mutating func pass(seconds: Int) {
        passed += seconds
        shortPassed += seconds
    }

    /// Whether it is time to begin a period.
    var isDue: Bool { lastIndex == nil || passed >= Self.period }

    /// Whether it is time to begin a short period; that matters only while the broker is crowded.
    var isDueEarly: Bool { shortPassed >= Self.shortPeriod }

    /// Begins a period; returns the index up to which batches are older than a whole one.
    mutating func beginPeriod(lastIndex index: UInt64, isShort: Bool) -> UInt64? {
        let old = isShort ? shortLastIndex : lastIndex
        (shortLastIndex, shortPassed) = (index, 0)
        if !isShort { (lastIndex, passed) = (index, 0) }
        return old
    }
}
