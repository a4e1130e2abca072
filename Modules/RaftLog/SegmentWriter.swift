import Disk
import Model
import Raft
import Synchronization

/// Writes the segments of all groups: keeps the buffers for that, and the list of files to sync.
///
/// - Thread: that of whoever holds the segments: see ``LogWriter/withSegments(_:)``.
final class SegmentWriter {
    let context: SegmentContext
    let segmentBytesMax: UInt64
    let reused: ReusedFiles
    /// Unlike the rest, this may be used on any thread.
    let givenUp = GivenUpBatches()
    /// Whether a start writes; then ``RefusedReads`` decides what a refused read means.
    var isStarting = true
    var cluster: ClusterID
    private let partitions: String
    private let dirtyFilesMax: Int
    private var dirtySegments: [Segment] = []
    private var dirtyDirectories: Set<String> = []

    init(root: String, cluster: ClusterID, files: any FileStore, options: RaftLogOptions) {
        partitions = "\(root)/partitions"
        dirtyFilesMax = options.dirtyFilesMax + options.extraDirtyFilesMax
        segmentBytesMax = UInt64(options.segmentBytesMax)
        reused = ReusedFiles(root: root, files: files, options: options)
        self.cluster = cluster
        let nobody = GroupIdentity(
            group: 0,
            topicID: TopicID(.zero),
            topicName: "",
            partition: 0,
            node: .none,
            members: []
        )
        let nowhere = LogPoint(index: 0, term: 0, chain: 0, nextOffset: 0)
        context = SegmentContext(
            files: files,
            options: options,
            header: SegmentHeader(cluster: cluster, identity: nobody, before: nowhere)
        )
    }

    /// About how many files are open because they wait for a sync.
    var dirtyFileCount: Int { dirtySegments.count * 2 }

    func makeGroupDirectory(_ path: String) throws(DiskError) {
        try context.files.makeDirectory(path)
        dirtyDirectories.insert(partitions)
    }

    /// Writes a segment's files anew, each as a whole; durable when this returns.
    ///
    /// The rows are written last: until then, their entries count as lost.
    func restore(
        _ entries: inout ArraySlice<LoggedEntry>,
        _ header: SegmentHeader,
        in directory: String
    ) throws(DiskError) -> Segment {
        var (rows, log) = (header.encoded(SegmentHeader.rowsMagic), [UInt8]())
        var side = header.encoded(SegmentHeader.sideMagic)
        for place in entries.indices {
            let bytes = entries[place].payload.copyBytes()
            if entries[place].row.flags.contains(.side) {
                let position = UInt64(side.count)
                side += RowCopy.make(of: &entries[place].row, at: position, group: header.group)
                side += bytes
            } else {
                entries[place].row.position = UInt64(log.count)
                log += bytes
            }
            rows += entries[place].row.encoded(group: header.group)
        }
        let first = header.before.index + 1
        for (ending, bytes) in [("log", log), ("side", side), ("entries", rows)] {
            let name = SegmentPath.of("", first, ending).dropFirst()
            try context.files.replace(String(name), in: directory, with: bytes)
        }
        return Segment(
            before: header.before,
            last: header.before.index + UInt64(entries.count),
            directory: directory,
            logBytes: UInt64(log.count),
            sideBytes: UInt64(side.count),
            isEnded: entries.last?.row.flags.contains(.endsSegment) ?? false
        )
    }

    /// Leaves a segment's open files to the next checkpoint, or syncs and closes them at once if
    /// too many wait for it.
    ///
    /// A checkpoint alone sets no limit: it first writes to the segments of all groups that have
    /// something, and so does a start.
    func markDirty(_ segment: Segment, in directory: String) throws(DiskError) {
        if segment.hasNewFiles { dirtyDirectories.insert(directory) }
        segment.hasNewFiles = false
        guard !segment.isDirty else { return }
        guard dirtyFileCount <= dirtyFilesMax else {
            // The kernel may forget a failed write of a file that nobody has open.
            for file in segment.openFiles { try file.sync() }
            return segment.closeFiles()
        }
        dirtySegments.append(segment)
        segment.isDirty = true
    }

    /// Forgets a deleted group's directory: its files are not synced and not kept open any more.
    func forget(directory: String) {
        dirtyDirectories.remove(directory)
        dirtySegments.removeAll { $0.directory == directory }
    }

    /// Forgets a segment that is removed: its files are not synced and not kept open any more.
    func forget(_ segment: Segment) {
        segment.closeFiles()
        guard segment.isDirty else { return }
        segment.isDirty = false
        dirtySegments.removeAll { $0 === segment }
    }

    /// Does the same for a group's segments that begin with these entries.
    func forget(_ firsts: [LogIndex], in directory: String) {
        let found = dirtySegments.filter { firsts.contains($0.first) && $0.directory == directory }
        for segment in found { forget(segment) }
    }

    /// Takes what must be synced before a checkpoint; the segments' files are let go, so that only
    /// the checkpoint holds them.
    func takeDirty() -> (files: [any OpenFile], directories: [String]) {
        var files: [any OpenFile] = []
        for segment in dirtySegments {
            segment.isDirty = false
            files.append(contentsOf: segment.openFiles)
            segment.closeFiles()
        }
        defer {
            dirtySegments.removeAll()
            dirtyDirectories.removeAll()
        }
        // Groups' directories come before `partitions`, which holds them: hence the reverse order.
        return (files.sorted { $0.path < $1.path }, dirtyDirectories.sorted(by: >))
    }
}

extension GroupStore {
    /// Tells the writer what it needs to write this group's entries after a place.
    func prepare(_ writer: SegmentWriter, after place: LogPoint) {
        writer.context.header = header(writer, before: place)
        writer.context.hasReaders = hasReaders.load(ordering: .relaxed)
    }

    func header(_ writer: SegmentWriter, before: LogPoint) -> SegmentHeader {
        SegmentHeader(cluster: writer.cluster, identity: identity, before: before)
    }
}
