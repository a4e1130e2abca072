import Model
import Raft
import Synchronization

/// What has become of a log's beginning: a snapshot in its file, or none, and where the log begins
/// now.
struct NewBeginning: Sendable {
    var snapshot: Snapshot?
    var start: LogPoint
    var base: LogBase?
}

/// What cleaning has made of a log's beginning.
struct CleanedBeginning: Sendable {
    /// Where the log began before; nil if that is of no concern.
    var former: LogPoint?
    /// What is left of the records before the new beginning; nil if nothing is.
    var base: LogBase?
}

/// What a group's log has not heard of its beginning yet.
///
/// - Thread: any.
final class PublishedBeginning: Sendable {
    private let beginning = Mutex<NewBeginning?>(nil)
    private let isNew = Atomic(false)

    /// How many were published so far, of all logs of the process.
    ///
    /// Every append asks for news. Of a thousand busy logs, none has its own flag in the caches of
    /// the processor; this number is there.
    static let count = Atomic<UInt64>(0)

    /// Leaves the log's new beginning, and the snapshot that made it so, for the group's log to
    /// find.
    func publish(_ snapshot: Snapshot? = nil, start: LogPoint, _ base: LogBase? = nil) {
        beginning.withLock { beginning in
            let snapshot = snapshot ?? beginning?.snapshot
            // Two threads publish, and a log's beginning never goes back.
            if let waiting = beginning, waiting.start.index > start.index {
                beginning?.snapshot = snapshot
            } else {
                beginning = NewBeginning(snapshot: snapshot, start: start, base: base)
            }
        }
        isNew.store(true, ordering: .releasing)
        Self.count.add(1, ordering: .releasing)
    }

    /// Takes what ``publish(_:start:_:)`` left.
    func take() -> NewBeginning? {
        guard isNew.load(ordering: .acquiring) else { return nil }
        return beginning.withLock { beginning in
            defer { beginning = nil }
            isNew.store(false, ordering: .releasing)
            return beginning
        }
    }
}
