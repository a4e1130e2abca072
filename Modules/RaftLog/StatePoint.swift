import Disk
import Model
import Raft

/// Everything that a log's beginning means: a place in it, and the state there.
///
/// A log whose records outlive their state is not replaced by snapshots. Every replica saves its
/// state where segments end, and the log can begin at any of these places: a start reads no entry
/// before the newest one, and whoever lacks the log's beginning gets the state there.
public struct StatePoint: Equatable, Sendable {
    /// The place.
    public let point: LogPoint
    /// The state machine's own bytes.
    public let state: [UInt8]

    /// How the names of the files end at which a log can begin.
    ///
    /// No old segment is removed without such a file, so they need room even on a full disk.
    public static let fileSuffix = ".\(StatePointFiles.ending)"
}

/// The files of a group's state points, `INDEX.state` in its directory.
///
/// They are written without a sync. What a crash has left of one shows by its checksums, and the
/// one before it counts. Only that with which the log begins is durable, and those behind damage.
///
/// - Thread: the housekeeper's, or the one that opens the directory; the calls block.
struct StatePointFiles {
    let directory: String
    let identity: GroupIdentity
    let files: any FileStore
    var ending = Self.ending

    /// Where segments end: the log can begin there.
    static let ending = "state"
    /// In between: the newest one spares a start the entries before it.
    static let recentEnding = "recent"

    /// The place in a file's name; nil when it is no state point's of any kind.
    static func index(in name: String) -> LogIndex? {
        index(in: name, ending) ?? index(in: name, recentEnding)
    }

    static func index(in name: String, _ ending: String) -> LogIndex? {
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[0].utf8.count == 20, parts[1] == ending else { return nil }
        return UInt64(parts[0]).map { LogIndex($0) }
    }

    private func index(in name: String) -> LogIndex? { Self.index(in: name, ending) }

    /// The files between the ends of segments.
    var recent: StatePointFiles {
        var recent = self
        recent.ending = Self.recentEnding
        return recent
    }

    /// The places of all files, the newest first.
    func indexes() throws(RaftLogError) -> [LogIndex] {
        guard try files.has(.directory, at: directory) else { return [] }
        let names = try reading { () throws(DiskError) in try files.list(directory) }
        return names.compactMap(index).sorted(by: >)
    }

    func path(_ index: LogIndex) -> String {
        "\(directory)/\(SnapshotFile.name(index, ending))"
    }

    /// The bytes of a file for a state.
    func encoded(_ state: [UInt8], at point: LogPoint, _ cluster: ClusterID) -> [UInt8] {
        let metadata = SnapshotMetadata(
            index: point.index,
            term: point.term,
            confState: ConfState()
        )
        let snapshot = Snapshot(metadata: metadata, data: Payload(state))
        return SnapshotFile.encoded(snapshot, at: point, identity, cluster)
    }

    func write(_ bytes: [UInt8], at index: LogIndex) throws(DiskError) {
        let file = try files.open(path(index), .create)
        do throws(DiskError) {
            try file.truncate(to: 0)
            try file.write(bytes, at: 0)
        } catch {
            // A part of it would take room and is worth nothing.
            if error.isOutOfRoom { try files.remove(path(index)) }
            throw error
        }
    }

    /// Writes the bytes of a file again in their places, and makes them durable.
    ///
    /// That needs no room, since the file is as it was.
    func keep(_ bytes: [UInt8], at index: LogIndex) throws(DiskError) {
        let file = try files.open(path(index), .write)
        try file.overwrite(bytes, at: 0)
        try file.sync()
        try files.syncDirectory(directory)
    }

    /// More files than this are thinned out: then a log begins a little earlier than it could.
    private static let countMax = 128

    /// Removes files where there are too many, so that the others are spread evenly over a log.
    ///
    /// Old segments can go only up to a file that is left, so the old ones must not become rare.
    /// The file with which the log begins stays, as do the next one and the last two.
    func thinOut(in view: GroupView) throws(DiskError) {
        let indexes = try files.list(directory).compactMap(index).filter { $0 > view.start.index }
        guard indexes.count > Self.countMax else { return }
        var segment = 0
        var left = indexes.sorted().map { index in
            while segment < view.spans.count, view.spans[segment].last < index { segment += 1 }
            return (index: index, segment: segment)
        }
        while left.count > Self.countMax {
            // The one whose neighbours are closest to each other is missed least.
            let gaps = (1..<left.count - 2).map {
                (left[$0 + 1].segment - left[$0 - 1].segment, $0)
            }
            guard let (_, place) = gaps.min(by: <) else { return }
            try files.remove(path(left.remove(at: place).index))
        }
    }

    /// Reads a state point and the bytes of its file; nil when it is not whole.
    func read(_ index: LogIndex) throws(RaftLogError) -> (StatePoint, file: [UInt8])? {
        do throws(RaftLogError) {
            let path = path(index)
            let bytes = try readingGroup { () throws(DiskError) in
                let file = try files.open(path, .read)
                return try file.read(Int(clamping: try file.size()), at: 0)
            }
            let (snapshot, point) = try SnapshotFile.decode(bytes, identity, path: path)
            guard point.index == index else { return nil }
            return (StatePoint(point: point, state: snapshot.data.copyBytes()), bytes)
        } catch {
            guard case .damaged = error else { throw error }
            return nil
        }
    }

    /// The newest whole state point among some entries that has no record at or beyond an offset.
    func newest(
        in range: Range<LogIndex>,
        notBeyond offset: Offset
    ) throws(RaftLogError) -> (StatePoint, file: [UInt8])? {
        var indexes = Array(try indexes().reversed().filter(range.contains))
        var (low, high) = (0, indexes.count)
        var best: (StatePoint, file: [UInt8])?
        // There may be thousands, and each may be large.
        while low < high {
            let middle = (low + high) / 2
            guard let found = try read(indexes[middle]) else {
                // Those around it do as well.
                indexes.remove(at: middle)
                high -= 1
                continue
            }
            if found.0.point.nextOffset <= offset {
                best = found
                low = middle + 1
            } else {
                high = middle
            }
        }
        return best
    }

    /// Removes those before a place.
    func remove(before start: LogIndex) throws(DiskError) {
        do throws(DiskError) {
            for name in try files.list(directory) {
                guard let index = index(in: name), index < start else { continue }
                try files.remove("\(directory)/\(name)")
            }
        } catch {
            // The group may be deleted by now, or even this may need room: the next start does it.
            guard error.isOutOfRoom || error.isMissing else { throw error }
        }
    }
}
