import Model
import Synchronization

/// What is left of the records before a group's log, and who may change it.
///
/// `@unchecked Sendable`: ``next`` is touched on the writer's executor only, the other bases by
/// whoever holds the segments, or all by the one thread that opens the directory; the flags are
/// atomic.
final class GroupBases: @unchecked Sendable {
    /// That with which the log begins; nil if there is none.
    private(set) var current: LogBase?
    /// That of the beginning whose record is in the frame that is being built.
    var next: LogBase?
    /// Former ones, until they are removed: after the next checkpoint at the latest.
    private var forgotten: [LogBase] = []
    /// Those of them that no checkpoint needs when the present one is durable.
    private var condemned: [LogBase] = []
    /// Those that no checkpoint needs any more.
    private var released: [LogBase] = []

    private let isChanging = Atomic(false)
    private let isWanted = Atomic(false)
    /// Whether other replicas copy what is before the log's beginning: it stays meanwhile.
    let isHeld = Atomic(false)

    /// Learns that the log begins at a place, with a base or without one; that may be said again.
    func begin(at index: LogIndex, hasBase: Bool) {
        guard !hasBase || current?.index != index else { return }
        if let current { forgotten.append(current) }
        current = hasBase ? next : nil
        if hasBase { next = nil }
    }

    /// Takes a base as it was found, or one in the place of a damaged one.
    func take(_ base: LogBase) { current = base }

    /// Learns of a former one that the start has found.
    func found(_ former: LogBase) { forgotten.append(former) }

    /// Takes the former ones, to be removed.
    func takeForgotten() -> [LogBase] {
        defer { forgotten = [] }
        return forgotten
    }

    /// A checkpoint begins: the former ones may go once it is durable.
    func condemn() { condemned += takeForgotten() }

    /// The checkpoint is durable.
    func release() {
        released += condemned
        condemned = []
    }

    /// Takes those that no checkpoint needs any more, to be removed.
    func takeReleased() -> [LogBase] {
        defer { released = [] }
        return released
    }

    // MARK: Any thread

    /// Whether a new base may be made: one at a time.
    func beginChange() -> Bool {
        guard !isChanging.exchange(true, ordering: .acquiring) else { return false }
        isWanted.store(false, ordering: .relaxed)
        return true
    }

    /// Whether a new base is being made.
    var isBeingChanged: Bool { isChanging.load(ordering: .relaxed) }

    /// Lets others make one.
    func endChange() { isChanging.store(false, ordering: .releasing) }

    /// Asks a cleaning that is under way to end: another replica's records will take its place.
    func endCleaning() { isWanted.store(true, ordering: .relaxed) }

    /// Whether a cleaning is to end.
    var isCleaningUnwanted: Bool { isWanted.load(ordering: .relaxed) }
}
