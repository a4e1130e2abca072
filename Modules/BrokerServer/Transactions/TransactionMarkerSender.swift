import Model

/// Tells partitions how transactions have ended.
///
/// - Thread: the event loop of the coordinator.
protocol TransactionMarkerSender: AnyObject {
    /// Calls back when the markers of one more transaction may be made; usually at once.
    ///
    /// Each marker takes 700 bytes, and thousands of wide transactions can end together.
    func takeTurn(_ send: @escaping () -> Void)

    /// Ends a transaction in one partition, and tries again until that is committed there.
    ///
    /// - Parameters:
    ///   - isWanted: false once the coordinator's term is over: another one ends it then.
    ///   - proveTerm: asks a majority whether that term still lasts.
    ///   - failed: called after each attempt that has failed, perhaps before this returns.
    ///   - completion: called once, perhaps before this returns, when the marker is committed or
    ///     the topic is deleted for certain; never after `isWanted` has become false.
    func end(
        _ ending: TransactionEnding,
        isWanted: @escaping () -> Bool,
        proveTerm: @escaping (@escaping (Bool) -> Void) -> Void,
        failed: @escaping () -> Void,
        completion: @escaping () -> Void
    )
}

/// What one partition is to be told.
struct TransactionEnding: Equatable, Sendable {
    let transactionalID: String
    let marker: TransactionMarker
    let topic: String
    let partition: Int32
    /// As in `TransactionMetadata`.
    var newestGroup: RaftGroupID = 0
}
