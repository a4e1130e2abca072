import RaftLog

/// Notices that reads from a data directory do not return.
///
/// It counts looks and not time, so a process that was paused finds no fault with its disk.
struct ReaderWatch {
    /// Reads hang if they have not ended after so many looks, of which there is one in a second.
    static let looksMax = 10

    private var reads: ReadsUnderWay?
    private var looks = 0

    /// Whether reads hang; `current` is called only when those noted before have ended.
    mutating func look(current: () -> ReadsUnderWay) -> Bool {
        if let reads, !reads.haveEnded {
            looks += 1
        } else {
            (reads, looks) = (current(), 0)
        }
        return looks >= Self.looksMax
    }
}
