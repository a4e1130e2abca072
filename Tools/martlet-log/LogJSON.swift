import FoundationEssentials
import Model
import Raft
import RaftLog

/// A group as `--json` prints it; the names of the fields are an interface.
struct GroupJSON: Encodable {
    var group: UInt64
    var topic: String
    var partition: Int32
    /// Which replica: `1.2` is the second one of broker 1.
    var node: String
    var firstIndex: UInt64
    /// One less than the first without entries.
    var lastIndex: UInt64
    /// How many batches cleaning has left of older entries.
    var cleanedBatches: Int
    var nextOffset: Int64
    var term: UInt64
    /// Left out if this replica has voted for nobody.
    var vote: String?
    var commit: UInt64
    /// Why the daemon would not trust the log; left out for a sound one.
    var suspicion: String?

    init(_ group: InspectedGroup) {
        self.group = group.identity.group.rawValue
        topic = group.identity.topicName
        partition = group.identity.partition.rawValue
        node = Self.name(group.identity.node)
        firstIndex = group.firstIndex.rawValue
        lastIndex = group.lastIndex.rawValue
        cleanedBatches = group.cleanedBatchCount
        nextOffset = group.nextOffset.rawValue
        term = group.hardState.term.rawValue
        vote = group.hardState.vote == .none ? nil : Self.name(group.hardState.vote)
        commit = group.hardState.commit.rawValue
        suspicion = group.suspicion
    }

    private static func name(_ node: NodeID) -> String { "\(node.owner).\(node.incarnation)" }
}

/// An entry as `log dump --json` prints it; the names of the fields are an interface.
struct EntryJSON: Encodable {
    struct Record: Encodable {
        var offset: Int64
        var timestamp: Int64
        var isControl: Bool
        /// Text; left out for none, and for one that is no text.
        var key: String?
        var value: String?
        /// Base64 of what is no text.
        var keyBytes: String?
        var valueBytes: String?
    }

    var group: UInt64
    /// Left out for batches that cleaning has left, which have none any more, and for found ones.
    var index: UInt64?
    /// True for a batch whose row cannot be read; otherwise left out.
    var isFound: Bool?
    var term: UInt64
    var type: String
    var offset: Int64
    var offsetCount: Int32
    var length: Int
    var chain: String
    /// Only with `--values`.
    var records: [Record]?
    /// Why its records cannot be read.
    var problem: String?

    init(_ row: EntryRow, of group: InspectedGroup, as unindexed: UnindexedBatch?) {
        self.group = group.identity.group.rawValue
        index = unindexed == nil ? row.index.rawValue : nil
        isFound = unindexed == .found ? true : nil
        term = row.term.rawValue
        type = "\(row.type)"
        offset = row.baseOffset.rawValue
        offsetCount = Int32(row.offsetCount)
        length = row.length
        chain = hex(row.chain)
    }
}

extension EntryJSON.Record {
    init(_ record: ReadRecord) {
        self.init(offset: record.offset, timestamp: record.timestamp, isControl: record.isControl)
        (key, keyBytes) = Self.text(record.key)
        (value, valueBytes) = Self.text(record.value)
    }

    private static func text(_ bytes: [UInt8]?) -> (String?, base64: String?) {
        guard let bytes else { return (nil, nil) }
        if let text = String(validating: bytes, as: UTF8.self) { return (text, nil) }
        return (nil, Data(bytes).base64EncodedString())
    }
}

/// Something that cannot be read, as `log dump --json` prints it.
struct ProblemJSON: Encodable {
    /// Left out if it concerns the whole directory.
    var group: UInt64?
    var index: UInt64?
    var problem: String
}

/// What `log verify --json` prints; the names of the fields are an interface.
struct VerificationJSON: Encodable {
    struct Directory: Encodable {
        var path: String
        var directoryID: String
        var problems: [String]
        var groups: [Group] = []
    }

    struct Group: Encodable {
        var state: GroupJSON
        var entries: Int
        var bytes: UInt64
        var problems: [String]
        /// Damage in records that are deleted.
        var harmless: [String]
    }

    struct Backup: Encodable {
        var path: String
        var cluster: String
        var topics: [Topic] = []
        /// What it lacks; empty for a whole backup.
        var lacks: [String]
    }

    struct Topic: Encodable {
        var name: String
        var partitions: Int
        var bytes: Int
        var problems: [String]
    }

    /// Replicas of a group that were compared.
    struct Comparison: Encodable {
        var group: UInt64
        var paths: [String]
        var throughIndex: UInt64
        /// Left out where they are equal.
        var difference: String?
    }

    /// 0 if everything is sound.
    var problems = 0
    var directories: [Directory] = []
    var backups: [Backup] = []
    var comparisons: [Comparison] = []
}
