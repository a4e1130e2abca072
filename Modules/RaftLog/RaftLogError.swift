import Disk
import Model

/// An entry that cannot be given back as it was appended; those around it can.
///
/// Where not even their rows are known, entries are lost together: then it is all of these.
public struct DamagedEntry: Equatable, Sendable {
    /// Its place in the log; of several, the first one's.
    public let index: LogIndex
    /// The same, or of several the last one's.
    public let last: LogIndex
    /// The first offset of its records; without records, the next one.
    public let baseOffset: Offset
    /// The offset after its last record.
    public let nextOffset: Offset
    /// The file that should hold it.
    public let path: String
    /// What is wrong.
    public let reason: String
    /// Whether the disk has only refused to read it, which may pass: it must not be given up.
    public let mayBeWhole: Bool

    /// The reason if there is no file.
    static let missingFile = "the file is missing"

    /// Whether its file is not there; a person may put it back.
    public var isOfMissingFile: Bool { reason == Self.missingFile }

    /// The reason if damaged rows cannot be made again.
    static let lostRows = "neither its row nor what could tell it can be read"

    /// Whether their rows cannot be made again; some of their batches may be whole all the same.
    public var isOfLostRows: Bool { reason == Self.lostRows }

    init(
        _ row: EntryRow,
        from first: LogIndex? = nil,
        path: String,
        reason: String,
        mayBeWhole: Bool = false
    ) {
        index = first ?? row.index
        last = row.index
        baseOffset = row.baseOffset
        nextOffset = row.nextOffset
        self.path = path
        self.reason = reason
        self.mayBeWhole = mayBeWhole
    }

    /// What is left of several when the first ones are whole again; nil if all are.
    ///
    /// - Parameter row: the last one that is whole.
    public func rest(after row: EntryRow) -> DamagedEntry? {
        guard row.index < last else { return nil }
        return DamagedEntry(
            index: max(index, row.index + 1),
            last: last,
            baseOffset: max(baseOffset, row.nextOffset),
            nextOffset: nextOffset,
            path: path,
            reason: reason,
            mayBeWhole: mayBeWhole
        )
    }

    init(
        index: LogIndex,
        last: LogIndex,
        baseOffset: Offset,
        nextOffset: Offset,
        path: String,
        reason: String,
        mayBeWhole: Bool = false
    ) {
        self.index = index
        self.last = last
        self.baseOffset = baseOffset
        self.nextOffset = nextOffset
        self.path = path
        self.reason = reason
        self.mayBeWhole = mayBeWhole
    }
}

/// Why the log could not do what it was asked.
public enum RaftLogError: Error, Equatable, Sendable {
    /// A read or write failed; reported once, then everything is ``halted``.
    case disk(DiskError)
    /// An earlier write failed: nothing is written or acknowledged any more.
    case halted
    /// The data directory, or a file of its write-ahead log, was taken away while in use.
    case displaced(path: String)
    /// The log was closed.
    case closed
    /// Another process holds the data directory.
    case locked(path: String)
    /// A file holds something other than what was written.
    case damaged(path: String, reason: String)
    /// One entry is not as it was appended; everything else can be read.
    case entryDamaged(DamagedEntry)
    /// Batches that cleaning had left before the log's first entry cannot be read.
    ///
    /// Their indexes count the batches there, and are no places in the log.
    case baseDamaged(DamagedEntry)
    /// A file of a version that this program does not know.
    case unsupportedVersion(path: String, version: UInt32)
    /// A directory with files of somebody else; a data directory starts empty.
    case notADataDirectory(path: String)
    /// The directory belongs to another cluster.
    case foreignCluster(found: ClusterID, expected: ClusterID)
    /// A log without the term and vote that belong to it: starting could vote twice.
    case missingHardState(path: String)
    /// The write-ahead log is damaged, and the disk has no room for what it holds; so many bytes
    /// are missing.
    case noRoomToRecover(path: String, bytes: UInt64)
    /// The disk has refused a read at a start; a file at `consent` lets the next one go on.
    case readRefused(DiskError, consent: String)
    /// The file system of a data directory does not say how much room it has.
    case roomUnknown(path: String)
    /// No such group.
    case unknownGroup(RaftGroupID)
    /// The group exists already.
    case groupExists(RaftGroupID)
    /// An entry that can never be written.
    case entryTooLarge(bytes: Int, bytesMax: Int)
    /// An entry whose payload does not fit its place in the log.
    case malformedEntry(group: RaftGroupID, index: LogIndex, reason: String)
    /// The entries were replaced by a snapshot.
    case compacted
    /// The entries or offsets lie after the log's end.
    case outOfRange
}

extension RaftLogError {
    /// Whether the disk has only refused a read, which may pass: nothing must be given up for it.
    public var mayBeWhole: Bool {
        switch self {
        case .disk(let failure): failure.isUnreadable
        case .entryDamaged(let entry), .baseDamaged(let entry): entry.mayBeWhole
        default: false
        }
    }

    /// Whether the system had no descriptor or no memory left: nothing is wrong with the disk.
    public var isShortage: Bool {
        guard case .disk(let failure) = self else { return false }
        return failure.isShortage
    }

    /// Whether a file is not as it was written.
    var isDamage: Bool {
        switch self {
        case .damaged, .entryDamaged, .baseDamaged: true
        default: false
        }
    }
}

extension RaftLogError {
    /// Whether a data directory that did not open is lost as a whole.
    ///
    /// Damage of one group alone never keeps a directory from opening.
    public var isOfWholeDirectory: Bool {
        switch self {
        case .damaged, .missingHardState: true
        default: false
        }
    }

    /// Whether it is about the file `directory_id`, of which any copy will do.
    public var isOfIdentity: Bool {
        guard case .damaged(let path, _) = self else { return false }
        return path.hasSuffix("/\(DataDirectory.name)")
    }
}

extension RaftLogError: CustomStringConvertible {
    /// A sentence for the operator.
    public var description: String {
        switch self {
        case .disk(let error): "\(error)"
        case .displaced(let path):
            "\(path) was removed, replaced, cut short or unmounted while it was in use"
        case .halted: "an earlier write failed, so nothing more is written"
        case .closed: "the log is closed"
        case .locked(let path): "another process holds the data directory \(path)"
        case .damaged(let path, let reason): "\(path) is damaged: \(reason)"
        case .entryDamaged(let entry):
            "entry \(entry.index) in \(entry.path) is damaged: \(entry.reason)"
        case .baseDamaged(let batch):
            """
            the cleaned records from offset \(batch.baseOffset) to \(batch.nextOffset) in \
            \(batch.path) are damaged: \(batch.reason)
            """
        case .unsupportedVersion(let path, let version):
            """
            \(path) is of format \(version), which this program does not know: it was written by \
            another version of Martlet, and nothing of it was changed
            """
        case .notADataDirectory(let path):
            "\(path) holds files of something else; a data directory starts empty"
        case .foreignCluster(let found, let expected):
            "the data directory belongs to cluster \(found), not to \(expected)"
        case .missingHardState(let path):
            "\(path) lacks the term and vote that belong to its log"
        case .noRoomToRecover(let path, let bytes):
            """
            the write-ahead log in \(path) is damaged, and the disk has no room for what it holds: \
            free at least \((bytes >> 20) + 1) MiB on that file system, outside of this directory, \
            see that it has free inodes (df -i), and start again; nothing is lost by waiting
            """
        case .readRefused(let error, let consent):
            """
            \(error); nothing was given up: start again when the disk works. If that place is bad \
            for ever, create the empty file \(consent): then the next start that uses this \
            directory counts what it cannot read as lost
            """
        case .roomUnknown(let path):
            """
            the file system of \(path) does not say how much room it has, as ramfs and a tmpfs \
            without a size do not: choose a data directory on another one
            """
        case .unknownGroup(let group): "there is no Raft group \(group)"
        case .groupExists(let group): "Raft group \(group) exists already"
        case .entryTooLarge(let bytes, let bytesMax):
            "an entry of \(bytes) bytes is longer than the \(bytesMax) that fit"
        case .malformedEntry(let group, let index, let reason):
            "entry \(index) of Raft group \(group) fits no log: \(reason)"
        case .compacted: "the entries were replaced by a snapshot"
        case .outOfRange: "the entries lie after the log's end"
        }
    }
}
