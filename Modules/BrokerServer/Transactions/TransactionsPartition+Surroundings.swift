extension TransactionsPartition {
    /// What the partition needs of its broker.
    struct Surroundings {
        /// The time.
        var clock: () -> CoordinatorTime
        /// Gets an unused producer id; nil if there is none at present.
        var allocateProducerID: (@escaping (Int64?) -> Void) -> Void
        /// Tells partitions how transactions have ended.
        var markers: any TransactionMarkerSender
    }
}
