import Model
import NIOCore
import Raft

// Entries that found no room in a segment are acknowledged like all others, so they are read like
// all others: from the memory in which they wait.
extension SegmentReader {
    /// Like ``batches(from:below:maxBytes:)``, of entries that wait for room.
    func unwrittenBatches(
        from: Offset,
        below: Offset,
        maxBytes: Int
    ) throws(RaftLogError) -> ByteBuffer {
        let entries = view.unwritten.drop { $0.row.nextOffset <= from }
        guard from >= view.start.nextOffset, let first = entries.first, first.row.baseOffset <= from
        else { throw .outOfRange }
        var buffer = ByteBuffer()
        for entry in entries where entry.row.isBatch {
            let isEmpty = buffer.readableBytes == 0
            guard entry.row.nextOffset <= below,
                isEmpty || buffer.readableBytes + Int(entry.row.length) <= maxBytes
            else { break }
            do throws(RaftLogError) {
                buffer.writeBytes(try wholePayload(of: entry).copyBytes())
            } catch {
                // The batches before it are whole, and are given.
                if isEmpty { throw error }
                break
            }
        }
        return buffer
    }

    /// Like ``entries(from:to:maxBytes:)``, from a segment or of those that wait for room.
    func durableEntries(from: LogIndex, to: LogIndex, maxBytes: Int) throws(RaftLogError) -> [Entry]
    {
        guard from < to else { throw .outOfRange }
        guard from <= view.written.index else {
            return try unwrittenEntries(from: from, to: to, maxBytes: maxBytes)
        }
        return try entries(from: from, to: min(to, view.written.index + 1), maxBytes: maxBytes)
    }

    private func unwrittenEntries(
        from: LogIndex,
        to: LogIndex,
        maxBytes: Int
    ) throws(RaftLogError) -> [Entry] {
        guard from > view.start.index else { throw .compacted }
        var entries: [Entry] = []
        var (index, bytes) = (from, 0)
        while index < to, let entry = view.unwritten(at: index) {
            let row = entry.row
            bytes += Int(row.length) + Entry.overheadBytes
            if bytes > maxBytes, !entries.isEmpty { break }
            do throws(RaftLogError) {
                let payload = try wholePayload(of: entry)
                entries.append(
                    Entry(term: row.term, index: index, type: row.type, payload: payload)
                )
            } catch {
                if entries.isEmpty { throw error }
                break
            }
            index = index + 1
        }
        guard !entries.isEmpty else { throw .outOfRange }
        return entries
    }

    /// The payload of an entry that waits, unless recovery has found it damaged.
    ///
    /// Such an entry can be repaired only in its segment, so it counts as not there until then.
    private func wholePayload(of entry: LoggedEntry) throws(RaftLogError) -> Payload {
        guard entry.row.flags.isDisjoint(with: [.lost, .damaged]) else { throw .outOfRange }
        do throws(RaftLogError) { return try payload(of: entry) } catch {
            throw error.isDamage ? .outOfRange : error
        }
    }
}
