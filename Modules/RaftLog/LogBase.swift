import Disk
import Model
import NIOCore
import Raft

/// What cleaning has left of the records before a log's first entry.
///
/// A base belongs to one beginning of its log and never changes; another one may take its place as
/// a whole. It lies in a directory of its own, see ``BaseName``, as segments whose entries are the
/// batches that are left: their indexes count them from 1 on, and there are gaps between their
/// offsets. The last batch before the beginning is always among them, if only without records.
///
/// - Thread: any.
final class LogBase: Sendable {
    /// The last entry that the base stands for.
    let index: LogIndex
    /// Where its batches are: from the first offset that it covers up to the log's beginning.
    let view: GroupView
    /// How many bytes its batches have.
    let bytes: UInt64
    /// Up to where the cleaner has known all keys: only the latest record of each is left there.
    let learntEnd: Offset
    /// Why nothing of it can be read, in a sentence; nil if it can be read.
    let damage: String?

    /// Identifies its batches: no other base has this number.
    var mark: UInt64 { view.written.chain }
    /// The first offset that it covers.
    var firstOffset: Offset { view.start.nextOffset }
    /// Where it lies.
    var directory: String { view.directory }

    init(
        _ index: LogIndex,
        _ view: GroupView,
        bytes: UInt64,
        learntEnd: Offset,
        damage: String? = nil
    ) {
        self.index = index
        self.view = view
        self.bytes = bytes
        self.learntEnd = learntEnd
        self.damage = damage
    }

    /// The same base, whose ``damage`` says that it needs only room and another start.
    func lackingRoomForRows() -> LogBase {
        guard damage != nil else { return self }
        let reason = """
            \(directory): the records are whole, but unreadable, since the disk has no room for \
            their missing index. Do not delete them: make room, then restart the broker
            """
        return LogBase(index, view, bytes: bytes, learntEnd: learntEnd, damage: reason)
    }

    /// The ending of its directory's name.
    static let ending = "base"
    /// The ending while it is written, if it is to replace another base.
    static let copyEnding = "copy"

    /// Where the base of a beginning lies in its group's directory.
    static func directory(
        _ index: LogIndex,
        in group: String,
        _ ending: String = LogBase.ending
    ) -> String {
        "\(group)/\(SnapshotFile.name(index, ending))"
    }

    /// Where the base lies that takes the place of this one, in the same group's directory.
    func successor(in group: String) -> String {
        let replaced = directory.split(separator: "/").last.flatMap { BaseName($0)?.replaced } ?? 0
        return "\(group)/\(BaseName(index, replaced: replaced + 1).text)"
    }

    /// A base whose directory has got another name.
    convenience init(_ base: LogBase, movedTo directory: String) {
        var view = base.view
        view.directory = directory
        self.init(
            base.index,
            view,
            bytes: base.bytes,
            learntEnd: base.learntEnd
        )
    }

    /// A base with which its log no longer begins: only its directory matters, which is to be
    /// removed.
    convenience init(former index: LogIndex, of identity: GroupIdentity, at directory: String) {
        let place = Self.origin(identity, 0)
        let nothing = GroupView(
            identity: identity,
            directory: directory,
            start: place,
            spans: [],
            written: place
        )
        self.init(index, nothing, bytes: 0, learntEnd: 0)
    }

    /// The place before its first batch.
    static func origin(_ identity: GroupIdentity, _ firstOffset: Offset) -> LogPoint {
        LogPoint(index: 0, term: 0, chain: identity.chainStart, nextOffset: firstOffset)
    }

    /// The files and directories that unfinished attempts to make a base have left.
    ///
    /// They can be removed from the last one to the first.
    ///
    /// - Parameter start: the entry before the log's first one; no base of a later place was ever
    ///   used.
    static func leftovers(
        in group: String,
        after start: LogIndex,
        _ files: any FileStore
    ) throws(DiskError) -> [String] {
        var paths: [String] = []
        guard try files.kind(of: group) == .directory else { return [] }
        for name in try files.list(group) {
            let base = BaseName(name).map { $0.index > start }
            guard base ?? (StatePointFiles.index(in: name, copyEnding) != nil) else { continue }
            let directory = "\(group)/\(name)"
            paths.append(directory)
            for file in try files.list(directory) { paths.append("\(directory)/\(file)") }
        }
        return paths
    }

    /// Finds the base with which a log begins.
    ///
    /// If all of it is damaged, ``damage`` says why. Damage to single batches shows when they are
    /// read.
    ///
    /// - Throws: only if the disk fails.
    static func load(
        before start: LogPoint,
        _ identity: GroupIdentity,
        in group: String,
        _ files: any FileStore
    ) throws(RaftLogError) -> LogBase {
        var directory = directory(start.index, in: group)
        do throws(RaftLogError) {
            if let name = try newest(start.index, in: group, files) {
                directory = "\(group)/\(name.text)"
            }
            let parts = BaseParts(directory: directory, identity: identity, files: files)
            let view = try parts.view(upTo: start.nextOffset)
            return LogBase(
                start.index,
                view,
                bytes: view.spans.reduce(0) { $0 + $1.bytes },
                learntEnd: try parts.learntEnd(in: view)
            )
        } catch {
            guard case .damaged(let path, let reason) = error else { throw error }
            var end = origin(identity, 0)
            end.nextOffset = start.nextOffset
            let nothing = GroupView(
                identity: identity,
                directory: directory,
                start: origin(identity, 0),
                spans: [],
                written: end
            )
            return LogBase(
                start.index,
                nothing,
                bytes: 0,
                learntEnd: start.nextOffset,
                damage: "\(path): \(reason)"
            )
        }
    }
}

extension LogBase {
    /// The base of a beginning that counts; nil if there is none.
    private static func newest(
        _ index: LogIndex,
        in group: String,
        _ files: any FileStore
    ) throws(RaftLogError) -> BaseName? {
        guard try files.has(.directory, at: group) else { return nil }
        let names = try readingGroup { () throws(DiskError) in try files.list(group) }
        return names.compactMap { BaseName($0) }.filter { $0.index == index }
            .max { $0.replaced < $1.replaced }
    }
}

// MARK: Reading

extension SegmentReader {
    /// The first batch of a base whose keys were not all known when it was cleaned; the one behind
    /// the last if there is none.
    ///
    /// All before it were known.
    func firstUnlearnt() throws(RaftLogError) -> LogIndex {
        let last = view.written.index
        // Mostly there is none.
        if try row(at: last).flags.contains(.compacted) { return last + 1 }
        var (low, high) = (1 as LogIndex, last)
        while low < high {
            let middle = low + (high - low) / 2
            let isLearnt = try row(at: middle).flags.contains(.compacted)
            if isLearnt { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Reads from the base; what is damaged there is named as the base's.
    func readBase<Value>(
        _ base: LogBase,
        _ body: (SegmentReader) throws(RaftLogError) -> Value
    ) throws(RaftLogError) -> Value {
        if let damage = base.damage {
            throw .baseDamaged(DamagedEntry(base, reason: damage))
        }
        do throws(RaftLogError) {
            var reader = self
            reader.view = base.view
            return try body(reader)
        } catch {
            switch error {
            case .entryDamaged(let entry): throw .baseDamaged(entry)
            case .damaged(let path, let reason):
                throw .baseDamaged(DamagedEntry(base, reason: "\(path): \(reason)"))
            default: throw error
            }
        }
    }

    /// Like ``batches(from:below:maxBytes:)``, from the log's base on.
    ///
    /// The first batch may begin after the offset that was asked for, where records are gone.
    func batchesFromBase(
        from: Offset,
        below: Offset,
        maxBytes: Int
    ) throws(RaftLogError) -> ByteBuffer {
        guard let base = view.base, from < view.start.nextOffset else {
            if from >= view.written.nextOffset, from < below {
                return try unwrittenBatches(from: from, below: below, maxBytes: maxBytes)
            }
            return try batches(from: from, below: below, maxBytes: maxBytes)
        }
        return try readBase(base) { reader throws(RaftLogError) in
            let from = max(from, base.firstOffset)
            return try reader.batches(from: from, below: below, maxBytes: maxBytes)
        }
    }

    /// Like ``search(for:from:)``, from the log's base on.
    func searchFromBase(
        for timestamp: Int64,
        from offset: Offset
    ) throws(RaftLogError) -> TimeSearch {
        if let base = view.base, offset < view.start.nextOffset {
            let found = try readBase(base) { reader throws(RaftLogError) in
                try reader.search(for: timestamp, from: offset)
            }
            guard case .nothing = found else { return found }
        }
        return try search(for: timestamp, from: offset)
    }

    /// Whole batches among the entries from `index` on, of one segment and of about `maxBytes`
    /// together, and the entry behind them.
    ///
    /// - Parameters:
    ///   - keepsDamaged: whether damaged ones are given as they are. Never if the disk refuses to
    ///     read them: that may pass, and then they are whole. Whole batches that only lack their
    ///     rows are an error, too.
    ///   - firstKept: records before it are deleted, so nothing is kept for their sake.
    /// - Throws: `entryDamaged` for one that cannot be read.
    func wholeBatches(
        from index: LogIndex,
        through last: LogIndex,
        maxBytes: Int,
        keepsDamaged: Bool,
        firstKept: Offset
    ) throws(RaftLogError) -> (batches: [StoredBatch], next: LogIndex) {
        guard let span = view.span(holding: index) else { throw .outOfRange }
        var (chosen, size, next): ([EntryRow], Int, LogIndex) = ([], 0, index)
        let count = min(1024, Int(clamping: last - index + 1))
        for row in try checkedRows(from: index, count: count, in: span) {
            if row.flags.contains(.lost), !isLostForEver(row, in: span) {
                throw lost(row, in: span)
            }
            if row.nextOffset > firstKept, try hidesWholeBatch(row, in: span) {
                throw lost(row, in: span)
            }
            if row.isBatch {
                size += row.length
                guard chosen.isEmpty || size <= maxBytes else { break }
                chosen.append(row)
            }
            next = row.index + 1
        }
        guard let first = chosen.first, let end = chosen.last else { return ([], next) }
        // They lie end to end. If one of them is damaged, each is read by itself.
        let bytes = Int(clamping: end.logEnd - min(first.position, end.logEnd))
        var buffer = ByteBufferAllocator().buffer(capacity: bytes)
        if (try? read(source(span, "log"), bytes, at: first.position, into: &buffer)) == nil {
            buffer.clear()
        }
        var batches: [StoredBatch] = []
        for row in chosen {
            let place = Int(clamping: row.position - min(first.position, row.position))
            if !row.flags.contains(.lost),
                let bytes = buffer.getBytes(at: place, length: row.length),
                Checksum.crc(bytes) == row.payloadCRC
            {
                batches.append(StoredBatch(row: row, bytes: bytes))
                continue
            }
            do throws(RaftLogError) {
                let bytes = try payload(of: row, in: span).copyBytes()
                batches.append(StoredBatch(row: row, bytes: bytes))
            } catch {
                guard keepsDamaged, case .entryDamaged = error,
                    let bytes = damagedBytes(of: row, in: span)
                else { throw error }
                // The disk may have failed only for a moment.
                let isWhole = !row.flags.contains(.lost) && Checksum.crc(bytes) == row.payloadCRC
                batches.append(StoredBatch(row: row, bytes: bytes, isDamaged: !isWhole))
            }
        }
        return (batches, next)
    }

    /// Rows for work that passes over lost ones.
    ///
    /// - Parameter isLast: whether the work ends at a row; those behind it are not checked.
    /// - Throws: if the disk refuses the batches of which damaged rows are made again.
    func checkedRows(
        from index: LogIndex,
        count: Int,
        in span: GroupView.Span,
        isLast: (EntryRow) -> Bool = { _ in false }
    ) throws(RaftLogError) -> [EntryRow] {
        let found = try rows(from: index, count: count, in: span)
        // A row that was made for a batch whose header could not be read has no time.
        let end = found.firstIndex(where: isLast) ?? found.count
        let doubtful = found[..<end].first {
            $0.flags.contains(.lost) || ($0.flags.contains(.damaged) && $0.maxTimestamp < 0)
        }
        guard let doubtful, isLostForEver(doubtful, in: span) else { return found }
        return try strictly(files.store) { files throws(RaftLogError) -> [EntryRow] in
            try through(files).rows(from: index, count: count, in: span)
        }
    }

    /// Whether a lost row cannot be made again although the disk gives all that could tell it.
    func staysLost(_ row: EntryRow, in span: GroupView.Span) -> Bool {
        guard isLostForEver(row, in: span) else { return false }
        do throws(RaftLogError) {
            let again = try strictly(files.store) { files throws(RaftLogError) -> [EntryRow] in
                try through(files).rows(from: row.index, count: 1, in: span)
            }
            return again.allSatisfy { $0.flags.contains(.lost) }
        } catch { return error.isDamage }
    }

    /// Whether the disk gives what it has in the place of a row, and that is of no use.
    func isLostForEver(_ row: EntryRow, in span: GroupView.Span) -> Bool {
        let place = SegmentPath.rowPosition(row.index, first: span.first)
        guard let bytes = padded(source(span, "entries"), EntryRow.diskBytes, at: place) else {
            return false
        }
        let found = bytes.withUnsafeBytes {
            EntryRow(verifying: $0, group: view.identity.group, index: row.index)
        }
        return found?.flags.contains(.lost) ?? true
    }

    /// What there is of a damaged batch; nil if the disk refuses to read it.
    private func damagedBytes(of row: EntryRow, in span: GroupView.Span) -> [UInt8]? {
        let filling = [UInt8](repeating: 0, count: max(0, BatchPayload.bytesMin - row.length))
        return padded(source(span, "log"), row.length, at: row.position).map { $0 + filling }
    }

    /// Bytes of a file, with zeros for those that it lacks; nil if the disk refuses to read them.
    private func padded(_ source: Source, _ count: Int, at position: UInt64) -> [UInt8]? {
        var found: [UInt8] = []
        do throws(DiskError) { found = try source.open().read(count, at: position) } catch {
            guard error.isMissing else { return nil }
        }
        return found + [UInt8](repeating: 0, count: count - found.count)
    }
}

extension DamagedEntry {
    /// All batches of a base.
    init(_ base: LogBase, reason: String) {
        let end = base.view.written
        self.init(
            index: 1,
            last: max(end.index, 1),
            baseOffset: base.firstOffset,
            nextOffset: end.nextOffset,
            path: base.directory,
            reason: reason
        )
    }
}
