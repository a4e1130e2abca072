import RecordBatch

/// A batch as it lies on the disk.
struct StoredBatch {
    var row: EntryRow
    var bytes: [UInt8]
    /// Whether these are not the bytes that were written.
    var isDamaged: Bool

    /// - Parameter bytes: unless `isDamaged`, they have the checksum that the row names.
    init(row: EntryRow, bytes: [UInt8], isDamaged: Bool = false) {
        (self.row, self.bytes, self.isDamaged) = (row, bytes, isDamaged)
        guard !isDamaged, row.flags.contains(.damaged), let header = RecordBatchHeader(bytes)
        else { return }
        // The row may have been made while the disk refused to read this batch. Then its offsets
        // and time are guesses, and the batch has the right ones.
        self.row.baseOffset = header.baseOffset
        self.row.offsetCount = header.offsetCount
        self.row.maxTimestamp = header.maxTimestamp
    }
}
