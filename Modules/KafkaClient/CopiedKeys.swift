import RecordBatch

/// Finds how far a source is copied if compaction has removed some of the copy's last records.
///
/// A record that the copy lacks may then be copied or not. So values are compared: the source is
/// copied up to a record if each key that it has had until there has its newest value in the copy.
///
/// - Invariant: a record that counts as copied without being so is one that compaction may remove,
///   since the copy has a later value of its key.
public struct CopiedKeys: Sendable {
    /// The last record of the source that counts as copied, and its offset in the copy.
    struct Reach: Equatable {
        let source: Int64
        let target: Int64
    }

    private(set) var reach: Reach?
    /// The offset in the source from which records are wanted; nil if no more can be copied ones.
    public private(set) var next: Int64?

    /// The last record of each key in the copy, by the digest of the key.
    private let newest: [UInt64: (digest: UInt64, offset: Int64)]
    /// The keys whose last value in the source so far is not that of the copy.
    private var differing: Set<UInt64> = []
    /// The offsets that are left in the copy: each copied record has used up one.
    private var room: Range<Int64>
    /// The highest offset in the copy at which a record of the source was found.
    private var highest: Int64 = -1

    init(newest: [UInt64: (digest: UInt64, offset: Int64)], room: Range<Int64>, from start: Int64) {
        self.newest = newest
        self.room = room
        next = start
    }

    /// Takes no more records: one that is left out might not be copied.
    public mutating func stop() { next = nil }

    /// Takes the next records of the source; those that it has had already are passed over.
    public mutating func add(_ records: [FetchedRecord]) {
        for record in records {
            guard let wanted = next else { return }
            guard record.offset >= wanted else { continue }
            // Compaction leaves one record of each key, so one with another key was not copied.
            guard let key = record.key.map({ xxh64($0) }), let last = newest[key],
                record.offset < .max / 4, let place = room.popFirst()
            else { return stop() }
            next = room.isEmpty ? nil : record.offset + 1
            guard last.digest == CopiedTail.digest(record) else {
                differing.insert(key)
                continue
            }
            differing.remove(key)
            highest = max(highest, last.offset)
            if differing.isEmpty {
                reach = Reach(source: record.offset, target: max(place, highest))
            }
        }
    }
}
