import Disk
import Model
import Raft

/// Files of a group that are worth nothing any more, or hold more space than they need.
///
/// A former checkpoint may need them, and the write-ahead log behind it. So they go when a new one
/// is durable that began after they had become worthless.
struct WorthlessFiles {
    /// Segments that are removed, by their first entries.
    var segments: Set<LogIndex> = []
    /// Segments that no longer grow and hold unused space.
    var untrimmed: Set<LogIndex> = []
    /// Snapshots that a newer one replaced.
    var snapshots: Set<LogIndex> = []
    /// Whether there are saved states before the log's beginning.
    var hasStates = false

    var isEmpty: Bool {
        segments.isEmpty && untrimmed.isEmpty && snapshots.isEmpty && !hasStates
    }

    mutating func add(_ others: WorthlessFiles) {
        segments.formUnion(others.segments)
        untrimmed.formUnion(others.untrimmed)
        snapshots.formUnion(others.snapshots)
        hasStates = hasStates || others.hasStates
    }

    /// A segment was begun anew under that name.
    mutating func keep(_ first: LogIndex) {
        segments.remove(first)
        untrimmed.remove(first)
    }

    /// Removes or cuts one segment, or removes former snapshots and states.
    ///
    /// - Parameters:
    ///   - view: the group's of this moment.
    ///   - cache: what may hold files open that are removed.
    mutating func clearNext(
        _ view: GroupView,
        _ files: any FileStore,
        _ cache: FileCache?
    ) throws(DiskError) {
        if let first = segments.min() {
            for ending in SegmentPath.endings {
                let path = SegmentPath.of(view.directory, first, ending)
                // Nobody reads it any more. Its space is free only when no file is open.
                cache?.forget(path)
                try files.remove(path)
            }
            segments.remove(first)
            return
        }
        for index in snapshots.sorted() where index != view.snapshot?.point.index {
            try files.remove("\(view.directory)/\(SnapshotFile.name(index))")
        }
        snapshots = []
        if hasStates {
            let states = StatePointFiles(
                directory: view.directory,
                identity: view.identity,
                files: files
            )
            for kind in [states, states.recent] { try kind.remove(before: view.start.index) }
            hasStates = false
        }
        guard let first = untrimmed.min() else { return }
        if let span = view.spans.first(where: { $0.first == first }) {
            try Segment.trim(span, in: view.directory, group: view.identity.group, files)
        }
        untrimmed.remove(first)
    }
}

extension GroupStore {
    /// The place before the oldest segment that holds something that a snapshot at `index` does
    /// not include; everything before it may go.
    func placeToCut(after index: LogIndex) -> LogPoint {
        var place = state.start
        for segment in segments where segment.before.index <= index {
            if segment.before.index > place.index { place = segment.before }
        }
        return place
    }

    /// Takes the worthless segments that can go without a checkpoint, once the write-ahead log has
    /// said again where the log begins; for the writer, while it holds the segments.
    ///
    /// No start reads them then, and no new segment will have their names.
    func takeLeftBehind() -> [LogIndex] {
        // Behind a later snapshot the beginning is not said again.
        guard framedSnapshot <= state.start.index else { return [] }
        let last = min(state.start.index, written.index)
        let firsts = former.segments.union(condemned.segments).subtracting(referredSegments)
            .filter { $0 <= last }
        former.segments.subtract(firsts)
        condemned.segments.subtract(firsts)
        return firsts.sorted()
    }
}
