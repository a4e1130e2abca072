import DequeModule
import Model
import Raft
import RaftLog
import Telemetry

/// One of the data directories of a manager: what its groups there have to write, and the room on
/// its disk.
///
/// What these groups write in a turn is submitted together.
/// - Thread: the manager's event loop.
final class StorageDirectory {
    /// Where the groups' logs are stored.
    let log: LogDirectory
    /// Its number among the directories of the process, which is the same in every shard.
    let number: Int
    var writes: [GroupWrite] = []
    /// Whether anybody waits for some of them.
    var isWriteAwaited = false
    var unsubmitted: [AwaitedWrite] = []
    /// The submissions that the disk has not answered, oldest first.
    var submitted: Deque<[AwaitedWrite]> = []
    /// Some that were answered, emptied: their memory is used again.
    var answeredLists: [[AwaitedWrite]] = []
    var repeatedAnswers = RepeatedAnswers()
    /// The room on its disk.
    var disk = DiskView()
    /// Clients' batches that wait for room in the write-ahead log.
    var line = RecordLine()
    /// While its reads hang, no handover begins before this tick.
    var nextHandover: UInt64 = 0
    let metrics: DiskMetrics

    init(_ log: LogDirectory, number: Int, metrics: DiskMetrics) {
        (self.log, self.number, self.metrics) = (log, number, metrics)
    }

    /// Whether something that is stored waits for room, or all writing does.
    ///
    /// Where room is scarce, the log is asked, too: it may fill up before the next look.
    var isShort: Bool {
        disk.isShort || ((disk.isNearLimit || disk.state == .full) && log.isShortOfRoom)
    }

    /// Whether this disk has room for clients' records.
    var takesClientRecords: Bool { disk.state != .full && !isShort }
}

/// What a replica has to hear when its write is durable.
///
/// Much smaller than the message that has asked for the write, and without its payloads.
struct AwaitedWrite {
    let replica: Replica
    /// The last entry of the write; nil if it has none.
    let last: LogIndex?
    /// What is to be delivered then.
    var responses: [Message]
    /// Tells whoever else waits for it, such as the interceptor; nil if nobody does.
    var tellStored: (() -> Void)?
}

/// What is shown of the disk of one data directory.
struct DiskMetrics {
    let bytesFree: GaugeMetric
    let bytes: GaugeMetric
    let state: GaugeMetric
}

/// Some of a process's data directories, by their numbers.
struct DirectorySet: Equatable {
    /// The bit of each directory's number.
    private(set) var bits: UInt64 = 0

    /// So many directories a process may have.
    static let countMax = 64

    var isEmpty: Bool { bits == 0 }

    func contains(_ number: Int) -> Bool { bits & 1 << UInt64(number) != 0 }

    mutating func insert(_ number: Int) { bits |= 1 << UInt64(number) }
}

// MARK: Several directories

extension RaftManager {
    /// Where the groups' logs are stored, in the order of the settings.
    public var directories: [LogDirectory] { storages.map(\.log) }

    /// A directory by its id; nil if there is none.
    func storage(_ id: DirectoryID) -> StorageDirectory? {
        storages.first { $0.log.directoryID == id }
    }

    /// The directory that holds a log.
    func storage(of log: GroupLog) -> StorageDirectory {
        guard let storage = storage(log.directoryID) else {
            preconditionFailure(
                "group \(log.identity.group) lies in a directory of another manager"
            )
        }
        return storage
    }

    /// The directory that holds a replica of a group, be it running or not.
    ///
    /// - Parameter node: the replica; nil for any of the group.
    func storage(of group: RaftGroupID, _ node: NodeID?) -> StorageDirectory? {
        storages.first { storage in
            guard let here = storage.log.identity(of: group)?.node else { return false }
            return node == nil || node == here
        }
    }

    /// Whether one of the directories has this id.
    public func has(_ directory: DirectoryID) -> Bool { storage(directory) != nil }

    /// Whether a directory here holds this replica, be it running or not.
    public func holds(_ group: RaftGroupID, _ node: NodeID) -> Bool {
        storage(of: group, node) != nil
    }
}
