import Disk
import Model
import NIOCore
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// A short seeded run with all kinds of records, in one file of the write-ahead log.
final class GapHistory {
    /// What was acknowledged of one replica.
    struct Truth {
        var records: [Offset: SeenRecord] = [:]
        /// The records whose offsets a later leader has used again.
        var replaced: [SeenRecord] = []
        /// The last entry after each write of entries, by the block of its frame.
        var ends: [Int: LogIndex] = [:]
        /// The block of the frame that has created the replica.
        var created: Int
        /// The block of the last frame that has changed its members.
        var changed: Int
    }

    let harness: Harness
    var random: SeededRandom
    private(set) var truths: [RaftGroupID: Truth] = [:]
    /// What was done, and in which block: for whoever reads a failure.
    private(set) var steps: [String] = []
    /// The blocks at which steps begin that are more than entries and votes.
    private(set) var rareBlocks: [Int] = []
    private var count: UInt32 = 0

    /// Where the next frame begins; each takes one block.
    var block: Int { max(1, Int(harness.directory.writer.position) / WALFormat.blockBytes) }

    init(seed: UInt64) throws {
        random = SeededRandom(seed)
        var options = Harness.options
        (options.walFileBytes, options.walFilesMax) = (384 << 10, 2)
        if random.below(4) == 0 { options.referencedBytesMin = 150 }
        harness = try Harness(options: options)
        let groups: [RaftGroupID] = [1001, 1001, 1001, random.below(3) == 0 ? .metadata : 1002]
        let early = random.below(14)
        for step in 0..<early + 8 + random.below(14) where block < 60 {
            if step == early, step > 0 { checkpoint() }
            let (group, first) = (groups[random.below(groups.count)], block)
            let what = try harness.groups[group].map(act) ?? create(group)
            let log = harness.groups[group]
            log?.adoptBeginning()
            let range = "\(log?.firstIndex ?? 0)-\(log?.lastIndex ?? 0)"
            guard block > first else { continue }
            steps.append("\(first): \(group) \(what) \(range)")
            if !["append", "segment", "vote"].contains(what) { rareBlocks.append(first) }
        }
    }

    private func checkpoint() {
        harness.directory.writer.beginCheckpoint()
        harness.run()
        steps.append("checkpoint")
    }

    private func create(_ group: RaftGroupID) throws -> String {
        count += 1
        truths[group] = Truth(created: block, changed: block)
        let isAlone = random.below(2) == 0
        let log = try harness.create(group.rawValue, incarnation: count, isAlone: isAlone)
        try vote(log)
        return isAlone ? "alone" : "replicated"
    }

    private func act(_ log: GroupLog) throws -> String {
        let (group, directory) = (log.identity.group, harness.directory)
        let commit = log.hardState.commit
        switch random.below(40) {
        case 0 where group != .metadata:
            (harness.groups[group], truths[group]) = (nil, nil)
            try harness.wait { directory.delete(group, completion: $0) }
            return "delete"
        case 1...2:
            try changeMembers(log)
            return "voters=\(log.confState.voters.count)"
        case 3...6:
            try vote(log)
            return "vote"
        case 7 where !log.isSoleVoter:
            try install(log)
            return "install"
        case 8...13 where !log.isSoleVoter && commit < log.lastIndex:
            try vote(log)
            try append(log, from: commit + 1 + UInt64(random.below(Int(log.lastIndex - commit))))
            return "cut"
        case 14...22 where group == .metadata:
            guard commit >= log.firstIndex else { return "" }
            let term = try log.term(at: commit)
            let metadata = SnapshotMetadata(index: commit, term: term, confState: log.confState)
            let snapshot = Snapshot(metadata: metadata, data: Payload([1]))
            try harness.wait { directory.saveSnapshot(group, snapshot, completion: $0) }
            return "snapshot"
        case 14...17:
            let offset = Offset(Int64(random.below(Int(log.nextOffset.rawValue) + 3)))
            try harness.wait { directory.trim(group, below: offset, upTo: commit, completion: $0) }
            return "trim"
        case 18...22:
            _ = try harness.wait {
                directory.clean(group, upTo: commit, by: NewestOfKeys(), completion: $0)
            }
            return "clean"
        case 23...31:
            try append(log)
            let row = try commitEntry(log, LogCommand.endSegment(time: 7).payload)
            if group == .metadata { return "segment" }
            _ = try harness.wait { directory.saveState(group, after: row, { [1] }, completion: $0) }
            return "segment"
        default:
            try append(log)
            return "append"
        }
    }

    /// A batch with a record of a common key, and one of a key of its own.
    func batch() -> BatchPayload? {
        count += 1
        var builder = RecordBatchBuilder()
        for key in ["k\(count % 3)", "only\(count)"] {
            builder.append(key: Array(key.utf8), value: Array("v\(count)".utf8), timestamp: 1)
        }
        return BatchPayload(bytes: builder.build())
    }

    private func append(_ log: GroupLog, from index: LogIndex? = nil) throws {
        let batches = (0...random.below(2)).map { _ in batch() }
        let commit = index == nil && random.below(2) == 0 ? log.lastIndex : nil
        let term = log.hardState.term
        try submit(harness.prepare(log, term: term, from: index, batches, commit: commit))
    }

    private func commitEntry(_ log: GroupLog, _ payload: Payload, type: EntryType = .normal) throws
        -> EntryRow
    {
        var hard = log.hardState
        hard.commit = log.lastIndex + 1
        let entry = Entry(term: hard.term, index: hard.commit, type: type, payload: payload)
        try submit(log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil))
        return try #require(log.row(at: entry.index))
    }

    private func vote(_ log: GroupLog) throws {
        var hard = log.hardState
        hard.term += 1
        hard.vote = log.confState.voters[random.below(log.confState.voters.count)]
        try submit(log.prepare(entries: [], hardState: hard, snapshot: nil))
    }

    private func changeMembers(_ log: GroupLog) throws {
        count += 1
        let isAlone = !log.isSoleVoter && random.below(2) == 0
        let others = isAlone ? [] : [NodeID(owner: 2, incarnation: count)]
        let members = ConfState(voters: [log.identity.node] + others)
        let row = try commitEntry(log, .empty, type: .confChangeV2)
        truths[log.identity.group]?.changed = block
        // Frames may be lost before the checkpoint of a new only copy is durable.
        let writer = harness.directory.writer
        if isAlone { writer.isCheckpointing = true }
        defer { if isAlone { (writer.isCheckpointing, writer.owesCheckpoint) = (false, false) } }
        // As a rule the record shares its frame with the entry that confirms the new members.
        harness.directory.submit([log.prepare(configuration: members, at: row.index)]) { _ in }
        try submit(harness.prepare(log, term: row.term, [nil]))
    }

    private func install(_ log: GroupLog) throws {
        var hard = log.hardState
        hard.commit = log.lastIndex + 2
        let state = SnapshotState(chain: random.next(), nextOffset: log.nextOffset + 3, state: [1])
        let place = SnapshotMetadata(index: hard.commit, term: hard.term, confState: log.confState)
        let snapshot = Snapshot(metadata: place, data: state.payload)
        try submit(log.prepare(entries: [], hardState: hard, snapshot: snapshot))
    }

    private func submit(_ write: GroupWrite) throws {
        let block = block
        for entry in write.entries {
            let bytes = entry.payload.copyBytes()
            truths[write.group]?.ends[block] = entry.row.index
            guard entry.row.isBatch else { continue }
            for record in try SeenRecord.read(bytes).records {
                let old = truths[write.group]?.records.updateValue(record, forKey: record.offset)
                if let old { truths[write.group]?.replaced.append(old) }
            }
        }
        try harness.submit([write])
    }
}

extension Harness {
    /// Runs the threads until something has its answer.
    func wait<Value: Sendable>(
        for begin: (@escaping @Sendable (Result<Value, RaftLogError>) -> Void) -> Void
    ) throws -> Value {
        let done = Box<Result<Value, RaftLogError>>()
        begin { done.set($0) }
        run()
        return try #require(done.value).get()
    }

    /// The records that a consumer gets, and the offsets at which it is told of damage.
    func consume(_ log: GroupLog) throws -> (records: [SeenRecord], damaged: Set<Offset>) {
        var (records, damaged) = ([SeenRecord](), Set<Offset>())
        var offset = log.logStartOffset
        let (group, end) = (log.identity.group, log.nextOffset)
        while offset < end {
            do {
                let bytes = try wait {
                    directory.readBatches(
                        group,
                        from: offset,
                        below: end,
                        maxBytes: 900,
                        completion: $0
                    )
                }
                let (found, next) = try SeenRecord.read(Array(bytes.readableBytesView))
                records += found.filter { $0.offset >= offset }
                offset = max(next ?? offset, offset + 1)
            } catch RaftLogError.entryDamaged, RaftLogError.baseDamaged {
                damaged.insert(offset)
                offset += 1
            }
        }
        return (records, damaged)
    }
}
