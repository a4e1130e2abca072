import RaftLog

/// Notices that reads or writes in a data directory do not return.
///
/// The wait in a queue counts, too, so this also finds a disk that is only overloaded. `StuckWatch`
/// finds only a single job that does not end.
///
/// It counts looks and not time, so a process that was paused finds no fault with its disk.
struct HangWatch {
    /// Work hangs if it has not ended after so many looks, of which there is one in a second.
    static let looksMax = 10

    private var work: DiskWorkUnderWay?
    private var looks = 0

    /// Whether work hangs; `current` is called only when what was noted before has ended.
    mutating func look(current: () -> DiskWorkUnderWay) -> Bool {
        if let work, !work.haveEnded {
            looks += 1
        } else {
            (work, looks) = (current(), 0)
        }
        return looks >= Self.looksMax
    }
}
