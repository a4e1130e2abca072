import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// Finds the records that a member has acquired in the whole batches that a broker sends.
///
/// A member that takes few records at a time gets the same batch again and again. So the last batch
/// of each partition is kept decompressed, up to a limit. Only the acquired records are read: a
/// batch can have millions of others.
struct AcquiredRecords {
    typealias Range = ShareFetchResponse.ShareFetchableTopicResponse.PartitionData.AcquiredRecords

    typealias Picked = (record: FetchedRecord, deliveryCount: Int16, excess: RecordLimits.Excess?)

    /// What the acquired offsets of one partition hold.
    struct Found {
        var records: [Picked] = []
        /// Offsets without a record for consumers: markers, and what compaction has removed.
        var gaps: [ClosedRange<Int64>] = []
    }

    private let limits: RecordLimits
    private var last: [PartitionName: (header: RecordBatchHeader, plain: [UInt8])] = [:]
    private var keptBytes = 0
    private static let keptBytesMax = 16 << 20

    init(limits: RecordLimits = RecordLimits()) { self.limits = limits }

    /// Picks the acquired records, in order.
    mutating func pick(
        _ ranges: [Range],
        from bytes: ByteBuffer,
        of name: PartitionName
    ) throws(KafkaClientError) -> Found {
        let ranges = ranges.sorted { $0.firstOffset < $1.firstOffset }
        var end: Int64 = -1
        for range in ranges {
            guard range.firstOffset > end, range.firstOffset <= range.lastOffset,
                range.lastOffset < .max
            else { throw .badRecords("\(name): the acquired offsets are out of order") }
            end = range.lastOffset
        }
        let batches = try FetchedBatch.split(bytes, partition: name, start: 0, highWatermark: .max)
        // Offsets behind the last batch are not known to be gaps, and a gap is never sent again.
        guard end < batches.last?.next ?? 0 else {
            throw .badRecords("\(name): offset \(end) was acquired and not sent")
        }
        var found = Found()
        for batch in batches where batch.hasRecords {
            let wanted = ranges.filter {
                $0.lastOffset >= batch.header.baseOffset.rawValue && $0.firstOffset < batch.next
            }
            guard !wanted.isEmpty else { continue }
            let bytes = try plain(of: batch)
            do {
                try bytes.withUnsafeBytes {
                    try read(wanted, of: batch, in: $0, to: &found.records)
                }
            } catch {
                throw batch.bad("\(error)")
            }
        }
        var offsets = found.records.map(\.record.offset)[...]
        for range in ranges {
            var next = range.firstOffset
            while let offset = offsets.first, offset <= range.lastOffset {
                if offset > next { found.gaps.append(next...offset - 1) }
                next = offset + 1
                offsets.removeFirst()
            }
            if next <= range.lastOffset { found.gaps.append(next...range.lastOffset) }
        }
        return found
    }

    /// Steps over the decompressed records of a batch, and adds those that are in the ranges.
    private func read(
        _ ranges: [Range],
        of batch: FetchedBatch,
        in bytes: UnsafeRawBufferPointer,
        to picked: inout [Picked]
    ) throws {
        var walk = RecordWalk(bytes, of: batch.header)
        var (ranges, start) = (ranges[...], 0)
        // A broker that does not check records may have stored bytes behind the last one.
        while walk.place < batch.header.recordCount, let step = try walk.next() {
            let place = start..<step.rest.upperBound
            start = place.upperBound
            let offset = batch.header.baseOffset.rawValue &+ Int64(step.offsetDelta)
            while let first = ranges.first, first.lastOffset < offset { ranges.removeFirst() }
            guard let range = ranges.first else { return }
            guard offset >= range.firstOffset, offset > picked.last?.record.offset ?? -1 else {
                continue
            }
            var record = Record(key: nil, value: nil)
            (record.offsetDelta, record.timestampDelta) = (step.offsetDelta, step.timestampDelta)
            var headers = PackedHeaders()
            let excess = limits.excess(of: step, in: bytes)
            if excess == nil {
                var one = RecordIterator([UInt8](bytes[place]), count: 1)
                guard let whole = one.nextPacked() else { throw RecordFlaw.badLength }
                (record, headers) = whole
            }
            picked.append((batch.fetched(record, headers), range.deliveryCount, excess))
        }
    }

    private mutating func plain(of batch: FetchedBatch) throws(KafkaClientError) -> [UInt8] {
        if let kept = last[batch.partition], kept.header == batch.header { return kept.plain }
        guard let plain = try batch.decompressed(bytesMax: FetchedBatch.recordsBytesMax) else {
            throw batch.bad("more than \(FetchedBatch.recordsBytesMax) bytes when decompressed")
        }
        if keptBytes + plain.count > Self.keptBytesMax { (last, keptBytes) = ([:], 0) }
        if plain.count <= Self.keptBytesMax {
            last[batch.partition] = (batch.header, plain)
            keptBytes += plain.count
        }
        return plain
    }
}
