import RecordBatch

/// The last records of a copy, of which nobody knows whether the copying before has written them.
///
/// The position of a copy is saved only now and then, so after a crash the copy has more records
/// than the position says. They are compared with those of the source, so that none is copied
/// twice.
///
/// - Invariant: a record of the source counts as copied only if an equal one is there, or by the
///   rule of ``CopiedKeys``. So none is lost, whoever else has written to the copy.
public struct CopiedTail: Sendable {
    /// Digests of each record and of its key, and its offset, in order.
    private var records: [(digest: UInt64, key: UInt64, offset: Int64)] = []
    private var position = 0
    /// The offsets that it covers.
    private let range: Range<Int64>
    /// How far the source counts as copied without a comparison.
    private var reach: CopiedKeys.Reach?
    /// The lowest offset that the next of these records can have had in the copy.
    private var nextPlace: Int64
    /// The digests of the records that were left when one of the source was not found.
    private var unmatched: Set<UInt64> = []
    /// How many more records of the source may be among those.
    private var doubtfulCount: Int64 = 0
    /// Whether a record was taken for missing although the copy has it.
    public private(set) var hasDoubles = false

    /// Begins with no records, for some offsets of the copy.
    public init(of range: Range<Int64> = 0..<0) {
        self.range = range
        nextPlace = range.lowerBound
    }

    /// Whether there is nothing to compare with any more.
    public var isEmpty: Bool { reach == nil && position >= records.count }
    /// Whether some of its offsets have no record.
    public var hasGaps: Bool { Int64(records.count) < range.upperBound &- range.lowerBound }
    /// Whether ``noteCopied(_:)`` still wants records.
    public var looksForDoubles: Bool { doubtfulCount > 0 && !hasDoubles }

    /// Adds the next records of the copy.
    public mutating func add(_ batch: [FetchedRecord]) {
        for record in batch {
            // A record without a key replaces none, not even one with an empty key.
            let key = record.key.map { xxh64($0) } ?? 0
            records.append((Self.digest(record), key, record.offset))
        }
    }

    /// What compares a compacted copy with the source from an offset on.
    public func keys(from start: Int64) -> CopiedKeys {
        var newest: [UInt64: (digest: UInt64, offset: Int64)] = [:]
        for record in records { newest[record.key] = (record.digest, record.offset) }
        return CopiedKeys(newest: newest, room: range, from: start)
    }

    /// Takes the records for copied that such a comparison has found so.
    public mutating func passOver(_ keys: CopiedKeys) {
        guard let found = keys.reach else { return }
        reach = found
        position = records.firstIndex { $0.offset > found.target } ?? records.count
    }

    /// Passes over nothing more without a comparison, since the source may have changed.
    public mutating func stopPassingOver() { reach = nil }

    /// Finds the source's next record; nil if the copy lacks it, and then also all behind it.
    ///
    /// - Returns: the offset in the copy; for a record that is passed over, it may be a lower one.
    public mutating func find(_ record: FetchedRecord) -> Int64? {
        if let reach {
            if record.offset < reach.source, nextPlace < reach.target {
                nextPlace += 1
                return nextPlace - 1
            }
            self.reach = nil
            if record.offset == reach.source { return reach.target }
        }
        let digest = Self.digest(record)
        // Others may have written between the copied ones: these are passed over.
        guard let place = records[position...].firstIndex(where: { $0.digest == digest }) else {
            unmatched = Set(records[position...].lazy.map(\.digest))
            if !unmatched.isEmpty { doubtfulCount = range.upperBound &- range.lowerBound }
            position = records.count
            return nil
        }
        position = place + 1
        return records[place].offset
    }

    /// Notes records of the source that are copied since one was not found; sets ``hasDoubles``.
    public mutating func noteCopied(_ batch: ArraySlice<FetchedRecord>) {
        for record in batch where looksForDoubles {
            doubtfulCount -= 1
            hasDoubles = unmatched.contains(Self.digest(record))
        }
        if !looksForDoubles { unmatched = [] }
    }

    /// XXH64 over time, key, value and headers, each with its length.
    static func digest(_ record: FetchedRecord) -> UInt64 {
        var bytes: [UInt8] = []
        func add(_ number: Int64) {
            withUnsafeBytes(of: number.littleEndian) { bytes.append(contentsOf: $0) }
        }
        func add(_ part: [UInt8]?) {
            add(Int64(part?.count ?? -1))
            bytes.append(contentsOf: part ?? [])
        }
        add(record.timestamp)
        add(record.key)
        add(record.value)
        add(Int64(record.packedHeaders.count))
        for header in record.packedHeaders {
            add(header.key)
            add(header.value)
        }
        return xxh64(bytes)
    }
}
