import RecordBatch

/// The last records of a copy, of which nobody knows whether the copying before has written them.
///
/// The position of a copy is saved only now and then, so after a crash the copy has more records
/// than the position says. They are compared with those of the source, so that none is copied
/// twice.
///
/// - Invariant: a record of the source counts as copied only if an equal one is there, so that none
///   is lost, whoever else has written to the copy.
public struct CopiedTail: Sendable {
    /// A digest and the offset of each record, in order.
    private var records: [(digest: UInt64, offset: Int64)] = []
    private var position = 0

    /// Begins with nothing.
    public init() {}

    /// Whether there is nothing to compare with any more.
    public var isEmpty: Bool { position >= records.count }

    /// Adds the next records of the copy.
    public mutating func add(_ batch: [FetchedRecord]) {
        for record in batch { records.append((Self.digest(record), record.offset)) }
    }

    /// Finds the source's next record; nil if the copy lacks it, and then also all behind it.
    ///
    /// - Returns: the offset in the copy.
    public mutating func find(_ record: FetchedRecord) -> Int64? {
        let digest = Self.digest(record)
        // Others may have written between the copied ones: these are passed over.
        guard let place = records[position...].firstIndex(where: { $0.digest == digest }) else {
            position = records.count
            return nil
        }
        position = place + 1
        return records[place].offset
    }

    /// XXH64 over time, key, value and headers, each with its length.
    private static func digest(_ record: FetchedRecord) -> UInt64 {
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
