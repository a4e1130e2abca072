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
    ///   - start: records before this offset count as gaps.
    ///   - partsMax: the list ends after so many parts with records; no batch may follow it then.
    ///   - room: how many bytes may still be decompressed.
    func withoutGaps(
        _ header: RecordBatchHeader,
        _ bytes: ByteBuffer,
        from start: Int64 = 0,
        partsMax: Int = .max,
        room: inout Int
    ) -> [ShareBatch] {
        guard !isSkipped, header.recordCount <= header.lastOffsetDelta, room > 0 else {
            return [self]
        }
        let plain = bytes.withUnsafeReadableBytes { [room] bytes in
            let packed = UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...])
            return try? CompressionCodec.records(packed, of: header, limit: room)
        }
        room -= plain?.count ?? room
        let found = try? plain?.withUnsafeBytes { try parts(of: $0, header, start, partsMax) }
        return found ?? [self]
    }

    private func parts(
        of records: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        _ start: Int64,
        _ partsMax: Int
    ) throws -> [ShareBatch] {
        var (walk, parts) = (RecordWalk(records, of: header), [ShareBatch]())
        while let step = try walk.next() {
            let offset = first + Int64(step.offsetDelta)
            guard offset >= start else { continue }
            let begin = parts.last?.last == offset - 1 ? parts.removeLast().first : offset
            guard parts.count < partsMax else { return parts }
            parts.append(ShareBatch(first: begin, last: offset))
        }
        let end = parts.last?.last ?? first - 1
        if end < last { parts.append(ShareBatch(first: end + 1, last: last, isSkipped: true)) }
        return parts
    }
}

extension ShareLeader {
    /// Finds the parts of a batch that is too large for the event loop, from an offset on.
    ///
    /// That takes turns with searches by time. Without a turn the batch stays whole.
    func openElsewhere(
        _ whole: ShareBatch,
        _ batch: (header: RecordBatchHeader, bytes: ByteBuffer),
        from offset: Int64,
        completion: @escaping ([ShareBatch]) -> Void
    ) {
        guard let shard = service.shard else { return completion([whole]) }
        shard.searches.run(for: "share groups") { [service] done in
            service.makeElsewhere {
                var room = max(RecordRules.decompressedBytesLeast, batch.bytes.readableBytes)
                return whole.withoutGaps(
                    batch.header,
                    batch.bytes,
                    from: offset,
                    partsMax: Int(ShareRules.unfinishedMax),
                    room: &room
                )
            } then: { parts in
                completion(parts)
                done()
            }
        } refused: {
            completion([whole])
        }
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
