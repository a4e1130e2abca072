import Compression
import Model
import NIOCore
import RecordBatch

// A member that asks for an exact number of records could else get nothing but empty offsets.
// Java's client then waits for the rest of its poll before it asks for the next few.
extension ShareBatch {
    /// So many bytes of records are looked at for one fetch: that happens on the event loop.
    static let openedBytesMax = 1 << 20

    /// The parts of the batch that have records, and its end if that has none.
    ///
    /// A batch that is too large or cannot be read stays whole: members tell of its gaps.
    ///
    /// - Parameters:
    ///   - bytes: the whole batch.
    ///   - room: how many bytes may still be decompressed.
    func withoutGaps(_ header: RecordBatchHeader, _ bytes: ByteBuffer, room: inout Int)
        -> [ShareBatch]
    {
        guard !isSkipped, header.recordCount <= header.lastOffsetDelta, room > 0 else {
            return [self]
        }
        let plain = bytes.withUnsafeReadableBytes { [room] bytes in
            let packed = UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...])
            return try? CompressionCodec.records(packed, of: header, limit: room)
        }
        room -= plain?.count ?? room
        return (try? plain?.withUnsafeBytes { try parts(of: $0, header) }) ?? [self]
    }

    private func parts(
        of records: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader
    ) throws -> [ShareBatch] {
        var (walk, parts) = (RecordWalk(records, of: header), [ShareBatch]())
        while let step = try walk.next() {
            let offset = first + Int64(step.offsetDelta)
            let begin = parts.last?.last == offset - 1 ? parts.removeLast().first : offset
            parts.append(ShareBatch(first: begin, last: offset))
        }
        guard let end = parts.last?.last else { return [self] }
        if end < last { parts.append(ShareBatch(first: end + 1, last: last, isSkipped: true)) }
        return parts
    }
}

extension ShareStep {
    /// Whether it may lock nothing but empty offsets, as far as its first lock and headers tell.
    ///
    /// librdkafka says nothing about such an answer, so these locks would hold up the partition.
    func mayLockOnlyGaps(in headers: [RecordBatchHeader]) -> Bool {
        guard let run = changes.first(where: { $0.lock != nil }) else { return false }
        return !headers.contains { header in
            let (first, last) = (header.baseOffset.rawValue, header.lastOffset.rawValue)
            let locked = min(run.last, last) - max(run.first, first) + 1
            let empty = last - first + 1 - Int64(header.recordCount)
            return locked > empty
        }
    }
}
