import Disk
import Model
import NIOCore
import Raft

/// Something in a data directory that is not as it was written.
public struct LogProblem: Equatable, Sendable, CustomStringConvertible {
    /// The group that it concerns; nil when it concerns the whole directory.
    public let group: RaftGroupID?
    /// The entry that it concerns, if it is one.
    public let index: LogIndex?
    /// What was found.
    public let text: String

    init(group: RaftGroupID? = nil, index: LogIndex? = nil, _ text: String) {
        self.group = group
        self.index = index
        self.text = text
    }

    init(group: RaftGroupID? = nil, index: LogIndex? = nil, _ error: RaftLogError) {
        let text =
            switch error {
            case .damaged(let path, let reason): "\(path): \(reason)"
            case .entryDamaged(let entry): "\(entry.path): \(entry.reason)"
            case .disk(let error): "\(error)"
            default: "\(error)"
            }
        self.init(group: group, index: index, text)
    }

    /// `entry 7: what was found`.
    public var description: String { index.map { "entry \($0): \(text)" } ?? text }
}

/// One group as its data directory describes it.
public struct InspectedGroup: Sendable {
    /// Which group, and which of its replicas.
    public let identity: GroupIdentity
    /// Term, vote and commit index.
    public let hardState: HardState
    /// The members.
    public let confState: ConfState
    /// The place before the first entry.
    public let start: LogPoint
    /// The place after the last entry.
    public let end: LogPoint
    /// Why the daemon would not trust the log; nil for a sound one.
    public let suspicion: String?

    /// The first entry's index, whether there is one or not.
    public var firstIndex: LogIndex { start.index + 1 }
    /// The last entry's index.
    public var lastIndex: LogIndex { end.index }
    /// The offset that the next record takes.
    public var nextOffset: Offset { end.nextOffset }
    /// How many batches cleaning has left of the records before the first entry.
    public var cleanedBatchCount: Int {
        Int(clamping: reader.view.base?.view.written.index.rawValue ?? 0)
    }
    /// The last entry that is both committed and here.
    public var lastCommitted: LogIndex { min(hardState.commit, end.index) }

    /// Up to here entries are read from segments, after that from the write-ahead log.
    let trusted: LogIndex
    let entries: [WALEntry]
    let reader: SegmentReader

    init(_ folded: FoldedGroup, directory: String, files: any FileStore) {
        let state = folded.state
        identity = state.identity
        hardState = state.hardState
        confState = state.confState
        start = state.start
        end = state.end
        suspicion = state.suspicion
        trusted = max(folded.trusted, state.start.index)
        var spans: [GroupView.Span] = []
        let firsts = state.segments.filter { $0 <= folded.trusted }
        for (number, first) in firsts.enumerated() {
            let last = number + 1 < firsts.count ? firsts[number + 1] - 1 : folded.trusted
            guard last > state.start.index else { continue }
            spans.append(GroupView.Span(first: first, last: last, firstOffset: 0))
        }
        // If the disk fails here, reading the entries will show it.
        let base =
            state.hasBase
            ? try? LogBase.load(before: state.start, state.identity, in: directory, files) : nil
        reader = SegmentReader(
            view: GroupView(
                identity: state.identity,
                directory: directory,
                start: state.start,
                base: base,
                spans: spans,
                written: state.end,
                snapshot: state.snapshot
            ),
            files: FileCache(files: files, countMax: 8)
        )
        entries = Self.complete(folded, reader, files)
    }

    /// The entries of the write-ahead log, with what recovery would find elsewhere.
    private static func complete(
        _ folded: FoldedGroup,
        _ reader: SegmentReader,
        _ files: any FileStore
    ) -> [WALEntry] {
        var entries = folded.entries
        let (directory, group) = (reader.view.directory, folded.state.identity.group)
        guard entries.contains(where: { !$0.isWhole }),
            let search = try? SegmentSearch(directory, group, files)
        else { return entries }
        let last = try? reader.row(at: folded.trusted)
        search.complete(&entries, after: last.map { LogPoint(after: $0) } ?? folded.state.start)
        return entries
    }
}

/// Reads a data directory and writes nothing: no lock is taken, nothing is recovered.
///
/// It sees what a daemon would recover: the write-ahead log folded over the last checkpoint, and
/// the segments up to the checkpoint. A running daemon may go on meanwhile: then this is the state
/// of one moment, and what the daemon has overwritten since looks damaged. So
/// ``verify(_:problemsMax:)`` looks again before it reports damage.
///
/// - Thread: any; the calls block on the disk.
public struct LogInspector: Sendable {
    /// The directory.
    public let path: String
    /// Its identity.
    public let directoryID: DirectoryID
    /// The cluster that it belongs to; nil before it belongs to one.
    public let cluster: ClusterID?
    /// Its groups in order.
    public let groups: [InspectedGroup]
    /// What is wrong with the directory as a whole.
    public private(set) var problems: [LogProblem]

    let files: any FileStore
    private let wal: [WALScanner.File]
    private let moment: Moment

    /// What changes when a running daemon writes.
    private struct Moment: Equatable {
        var checkpoint: UInt64
        var end: WALPosition
    }

    /// How often a directory that changes while it is read is read again.
    private static let attemptsMax = 5

    /// Reads what is known about all groups; payloads and old rows are read when asked for.
    ///
    /// - Throws: what makes the whole directory unreadable.
    public static func open(
        _ path: String,
        files: any FileStore
    ) throws(RaftLogError) -> LogInspector {
        for _ in 1..<attemptsMax {
            do throws(RaftLogError) {
                let inspector = try LogInspector(path, files)
                // If the checkpoint is still the newest, no WAL file was used again meanwhile.
                let now = try Checkpoint.read(from: path, inspector.directoryID, files)
                if now?.sequence == inspector.moment.checkpoint { return inspector }
            } catch {
                if case .notADataDirectory = error { throw error }
            }
        }
        return try LogInspector(path, files)
    }

    /// Like ``open(_:files:)``, but the first read that the disk refuses is a problem of its own.
    ///
    /// A daemon does not start then, even if it could do without these bytes. And what looks
    /// damaged may be whole.
    public static func openNamingRefusedRead(
        _ path: String,
        files: any FileStore
    ) throws(RaftLogError) -> LogInspector {
        let strict = StrictFiles(files)
        let first = try? open(path, files: strict)
        do throws(DiskError) { try strict.finish() } catch {
            guard var inspector = try? open(path, files: files) else { throw .disk(error) }
            inspector.problems.insert(LogProblem("\(error)"), at: 0)
            return inspector
        }
        if let first { return first }
        return try open(path, files: files)
    }

    private init(_ path: String, _ files: any FileStore) throws(RaftLogError) {
        guard let directory = try DataDirectory.read(path, files) else {
            throw .notADataDirectory(path: path)
        }
        // This comes before the log is read: then each directory in the list has its record in the
        // log.
        let names = try reading { () throws(DiskError) in try files.list("\(path)/partitions") }
        guard let checkpoint = try Checkpoint.read(from: path, directory.id, files) else {
            throw .missingHardState(path: "\(path)/\(Checkpoint.names[0])")
        }
        var problems: [LogProblem] = []
        var (fold, wal, end, damage) = try Self.scan(path, directory.id, checkpoint, files)
        moment = Moment(checkpoint: checkpoint.sequence, end: end.place)
        if let damage { problems.append(LogProblem("the write-ahead log is damaged: \(damage)")) }
        do throws(RaftLogError) { try fold.finish(end) } catch { problems.append(.init(error)) }
        let folded = fold.groups.values.sorted { $0.state.identity.group < $1.state.identity.group }
        let dead = Set(fold.tombstones.map(\.directoryName))
        let living = Set(folded.map(\.state.identity.directoryName))
        for name in names where !living.contains(name) && !dead.contains(name) {
            let folder = "\(path)/partitions/\(name)"
            guard !name.hasPrefix("deleted-"), (try? files.kind(of: folder)) != nil else {
                continue
            }
            problems.append(LogProblem("\(folder) belongs to no group"))
        }
        self.path = path
        self.files = files
        self.wal = wal
        self.problems = problems
        directoryID = directory.id
        cluster = directory.cluster
        groups = folded.map {
            let folder = "\(path)/partitions/\($0.state.identity.directoryName)"
            return InspectedGroup($0, directory: folder, files: files)
        }
    }

    /// Folds the write-ahead log's frames over a checkpoint.
    private static func scan(
        _ path: String,
        _ id: DirectoryID,
        _ checkpoint: Checkpoint,
        _ files: any FileStore
    ) throws(RaftLogError) -> (LogFold, files: [WALScanner.File], end: WALEnd, damage: String?) {
        let found = try WALScanner.open("\(path)/wal", id, files, syncs: false)
        var known: [WALPosition] = []
        while true {
            var fold = LogFold(checkpoint, log: found)
            var scanner = WALScanner(files: found, id: id, from: checkpoint.replayFrom)
            while let frame = try scanner.next() {
                try fold.take(frame, path: scanner.files[frame.file].file.path)
            }
            guard let end = scanner.end else { preconditionFailure("the scan has not ended") }
            // A frame that was being written looks damaged. A second scan finds it whole.
            guard scanner.damage != known else {
                return (fold, scanner.files, end, Recovery.describe(known, end: end))
            }
            known = scanner.damage
        }
    }

    /// A group, if the directory has it.
    public func group(_ id: RaftGroupID) -> InspectedGroup? {
        groups.first { $0.identity.group == id }
    }

    /// Rows of a group from `index` on, at least one and at most `count`.
    public func rows(
        of group: InspectedGroup,
        from index: LogIndex,
        count: Int
    ) throws(RaftLogError) -> [EntryRow] {
        guard index > group.start.index else { throw .compacted }
        guard index <= group.end.index, count > 0 else { throw .outOfRange }
        if index > group.trusted {
            let place = Int(clamping: index - group.trusted - 1)
            guard place < group.entries.count else { throw missing(index, group) }
            return group.entries[place...].prefix(count).map(\.row)
        }
        guard let span = group.reader.view.span(holding: index) else {
            throw missing(index, group)
        }
        // Damaged rows are reported here, although a daemon would make them again.
        return try group.reader.rows(from: index, count: count, in: span, makesRows: false)
    }

    /// The payload of an entry as it is stored, its checksum verified.
    public func payload(
        of row: EntryRow,
        in group: InspectedGroup
    ) throws(RaftLogError) -> [UInt8] {
        if row.index > group.trusted {
            let place = Int(clamping: row.index - group.trusted - 1)
            guard place < group.entries.count else { throw missing(row.index, group) }
            let entry = group.entries[place]
            guard entry.isWhole else {
                let isInSegment = entry.segment != nil
                let path = isInSegment ? group.reader.view.directory : wal[entry.file].file.path
                let reason =
                    isInSegment ? "its segment's file is short or missing" : "its frame is damaged"
                throw .entryDamaged(DamagedEntry(row, path: path, reason: reason))
            }
            let directory = group.reader.view.directory
            return try Recovery.payload(of: entry, wal, in: directory, files).copyBytes()
        }
        guard let span = group.reader.view.span(holding: row.index) else {
            throw missing(row.index, group)
        }
        return try group.reader.payload(of: row, in: span).copyBytes()
    }

    /// Rows of the batches that cleaning has left before a group's first entry.
    ///
    /// Their indexes count these batches.
    ///
    /// - Parameters:
    ///   - number: the number of the first one, counted from 1.
    ///   - count: at most so many are given, and none behind the last.
    public func cleanedRows(
        of group: InspectedGroup,
        from number: LogIndex,
        count: Int
    ) throws(RaftLogError) -> [EntryRow] {
        guard let base = group.reader.view.base else { return [] }
        return try group.reader.readBase(base) { reader throws(RaftLogError) in
            guard let span = reader.view.span(holding: number) else { return [] }
            return try reader.rows(from: number, count: count, in: span, makesRows: false)
        }
    }

    /// A batch that cleaning has left, its checksum verified.
    ///
    /// - Parameter row: one of ``cleanedRows(of:from:count:)``.
    public func cleanedBatch(
        _ row: EntryRow,
        of group: InspectedGroup
    ) throws(RaftLogError) -> [UInt8] {
        guard let base = group.reader.view.base else { throw .outOfRange }
        return try group.reader.readBase(base) { reader throws(RaftLogError) in
            guard let span = reader.view.span(holding: row.index) else { throw .outOfRange }
            return try reader.payload(of: row, in: span).copyBytes()
        }
    }

    private func missing(_ index: LogIndex, _ group: InspectedGroup) -> RaftLogError {
        .damaged(path: group.reader.view.directory, reason: "no file holds entry \(index)")
    }

    /// The directory as it is now; nil when nothing has changed.
    func later() -> LogInspector? {
        guard let now = try? Self.open(path, files: files), now.moment != moment else { return nil }
        return now
    }
}
