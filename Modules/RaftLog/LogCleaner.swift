public import Model
import Synchronization

/// Decides what is left of a log's batches when its beginning is cleaned.
///
/// A batch that was cleaned before has a row whose index counts the batches that are left.
/// - Thread: the housekeeper's; one call at a time.
public protocol LogCleaner: AnyObject, Sendable {
    /// Learns of a batch whose keys were not all known in an earlier cleaning, in the order of the
    /// log.
    ///
    /// The answer is false if there is no more memory for its keys: then cleaning ends before this
    /// batch's segment, and what is not learnt of stays as it is until the next time.
    func scan(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> Bool

    /// What is left of a batch that was learnt of, now or in an earlier cleaning.
    ///
    /// In the second case what was older of its keys is gone: a deletion has nothing more to do.
    func clean(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> CleanedBatch

    /// How many bytes it has decompressed so far: the size of a batch does not tell its work.
    var bytesUnpacked: Int { get }

    /// Records before this offset are deleted, so a damaged batch there need not stay.
    var firstOffset: Offset { get }
}

extension LogCleaner {
    /// Nothing, for a cleaner that does not decompress.
    public var bytesUnpacked: Int { 0 }

    /// The very first one, for a cleaner that knows of no deleted records.
    public var firstOffset: Offset { 0 }
}

/// What is left of a batch after cleaning.
public enum CleanedBatch: Equatable, Sendable {
    /// All of it.
    case whole
    /// Fewer records: a batch with the same base offset, last offset delta and producer fields, and
    /// its largest timestamp.
    case smaller([UInt8], maxTimestamp: Int64)
    /// Nothing.
    case nothing
}

/// What a cleaning has done to a log.
public struct CleaningReport: Equatable, Sendable {
    /// How many bytes of batches stood before the log's new beginning.
    public let bytesBefore: UInt64
    /// How many bytes of batches are left of them.
    public let bytesAfter: UInt64
}

extension LogDirectory {
    /// Cleans a group's log up to the newest state point that is not after `applied`.
    ///
    /// The log begins there then: what is left of the records before that can be read, but has no
    /// entries any more. Offsets stay, with gaps between them. The group's log hears of it by
    /// itself the next time it is used. Until all is durable nothing is changed, and a full disk, a
    /// damaged batch or the end of the process leave everything as it was.
    ///
    /// - Parameters:
    ///   - applied: an entry that the state machine has, and before which nobody needs one.
    ///   - completion: called on the housekeeper's or the writer's thread: how many bytes stood
    ///     before the beginning and how many are left, nil if there was nothing to clean, or if the
    ///     log is being cleaned or other replicas copy its beginning.
    public func clean(
        _ group: RaftGroupID,
        upTo applied: LogIndex,
        by cleaner: any LogCleaner,
        completion: @escaping @Sendable (Result<CleaningReport?, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        let isHeld = store.bases.isHeld.load(ordering: .relaxed)
        guard !isHeld, store.bases.beginChange() else { return completion(.success(nil)) }
        Cleaning(store, in: self, upTo: applied, by: cleaner, answer: completion).begin()
    }

    /// Below this free share of the disk a cleaning writes nothing, in percent.
    public var cleanedPercentFreeMin: Double { writer.options.cleanedPercentFreeMin }
}
