import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// Finds the records that a member has acquired in the whole batches that a broker sends.
///
/// A member that takes few records at a time gets the same batch again and again. So the last batch
/// of each partition is kept as records, up to a limit.
struct AcquiredRecords {
    typealias Range = ShareFetchResponse.ShareFetchableTopicResponse.PartitionData.AcquiredRecords

    /// What the acquired offsets of one partition hold.
    struct Found {
        var records: [(record: FetchedRecord, deliveryCount: Int16)] = []
        /// Offsets without a record for consumers: markers, and what compaction has removed.
        var gaps: [ClosedRange<Int64>] = []
    }

    private var last: [PartitionName: (header: RecordBatchHeader, records: [FetchedRecord])] = [:]
    private var keptBytes = 0
    private static let keptBytesMax = 16 << 20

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
        for range in ranges {
            var next = range.firstOffset
            for batch in batches
            where batch.next > next && batch.header.baseOffset.rawValue <= range.lastOffset {
                for record in try records(of: batch)
                where record.offset >= next && record.offset <= range.lastOffset {
                    if record.offset > next { found.gaps.append(next...record.offset - 1) }
                    found.records.append((record, range.deliveryCount))
                    next = record.offset + 1
                }
            }
            if next <= range.lastOffset { found.gaps.append(next...range.lastOffset) }
        }
        return found
    }

    private mutating func records(
        of batch: FetchedBatch
    ) throws(KafkaClientError) -> [FetchedRecord] {
        if let kept = last[batch.partition], kept.header == batch.header { return kept.records }
        let records = try batch.records()
        let size = records.reduce(0) { size, record in
            let headers = record.headers.reduce(0) {
                $0 + 64 + $1.key.count + ($1.value ?? []).count
            }
            return size + 128 + (record.key ?? []).count + (record.value ?? []).count + headers
        }
        if keptBytes + size > Self.keptBytesMax { (last, keptBytes) = ([:], 0) }
        if size <= Self.keptBytesMax {
            last[batch.partition] = (batch.header, records)
            keptBytes += size
        }
        return records
    }
}
