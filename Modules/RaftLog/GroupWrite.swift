import Model
import Raft

/// An entry as the log keeps it: its row and its payload.
struct LoggedEntry: Sendable {
    var row: EntryRow
    var payload: Payload
    /// Where the entry is to stand; nil if any segment will do.
    var place: SegmentPlace?

    /// About what the payload keeps in memory; bytes.
    ///
    /// A small batch keeps more than its own bytes: its row, its object and the buffer that it came
    /// in. Measured: about 700 bytes more for one of 70.
    var heldBytes: Int { payload.count == 0 ? 0 : payload.count + 700 }
}

extension [LoggedEntry] {
    /// The last change of members but one; 0 if there is none.
    ///
    /// It is committed, since no leader proposes a change before it has applied the former one. A
    /// replica that did not know that could be elected by members who are no majority any more.
    var provenCommit: LogIndex {
        let changes = filter { $0.row.type != .normal && !$0.row.flags.contains(.lost) }
        return changes.count < 2 ? 0 : changes[changes.count - 2].row.index
    }
}

/// A place that was chosen for an entry before its segment's rows are written.
struct SegmentPlace: Equatable, Sendable {
    /// The first entry of the segment.
    var first: LogIndex
    /// Whether the payload stands there already, where the entry's row says.
    var isWritten: Bool
}

/// What one group wants written: made by ``GroupLog/prepare(entries:hardState:snapshot:)``, handed
/// to ``LogDirectory/submit(_:completion:)`` in the order in which it was made.
public struct GroupWrite: Sendable {
    /// The group.
    public let group: RaftGroupID
    let hardState: HardState?
    let controls: [WALRecord]
    let entries: [LoggedEntry]
    /// The place before the first of `entries`.
    let before: LogPoint?
    /// The snapshot whose bytes must be durable before its record is.
    let install: SnapshotInstall?
    /// The writer's side of the group, if it is known: otherwise it is looked up.
    let store: GroupStore?

    init(
        group: RaftGroupID,
        store: GroupStore? = nil,
        hardState: HardState? = nil,
        controls: [WALRecord] = [],
        entries: [LoggedEntry] = [],
        before: LogPoint? = nil,
        install: SnapshotInstall? = nil
    ) {
        self.group = group
        self.hardState = hardState
        self.controls = controls
        self.entries = entries
        self.before = before
        self.install = install
        self.store = store
    }
}

/// A leader's snapshot on its way to a file.
///
/// An object, since hardly any write has one, and every write would have room for it.
final class SnapshotInstall: Sendable {
    let mark: SnapshotMark
    /// The last change of members that the snapshot's include.
    let confIndex: LogIndex
    let snapshot: Snapshot
    /// The records that are left before it; nil if none are.
    let copy: BaseCopy?

    init(mark: SnapshotMark, confIndex: LogIndex, snapshot: Snapshot, copy: BaseCopy?) {
        self.mark = mark
        self.confIndex = confIndex
        self.snapshot = snapshot
        self.copy = copy
    }

    /// What the write-ahead log has to say of it.
    var records: [WALRecord] {
        var records = [WALRecord.snapshot(mark)]
        if copy != nil || !mark.replacesLog {
            records.append(.prefixTruncated(mark.point, hasBase: copy != nil))
        }
        guard confIndex > mark.point.index else { return records }
        return records + [.configuration(mark.confState, at: confIndex)]
    }
}
