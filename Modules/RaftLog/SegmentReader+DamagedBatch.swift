import Disk
import Model
import NIOCore
import Raft
import RecordBatch

/// The one batch that is damaged among those whose rows are damaged.
struct DamagedBatch {
    /// Its first byte in the segment.
    var position: UInt64
    /// The byte after it.
    var end: UInt64
    var offsetCount: Int32
    /// The largest timestamp of its records, if its header still says that; otherwise -1.
    var maxTimestamp: Int64 = -1
    /// The terms in which it may have been appended: what its header says, and those around it.
    var epochs: [Int32]

    /// Its row, without the payload's checksum and the running hash.
    func row(after before: LogPoint) -> EntryRow {
        var row = EntryRow(
            index: before.index + 1,
            term: before.term,
            type: .normal,
            // So this row is not written to the disk: its timestamp or length may be wrong.
            flags: .damaged,
            baseOffset: before.nextOffset,
            offsetCount: offsetCount,
            maxTimestamp: maxTimestamp,
            length: Int(end - position),
            payloadCRC: 0,
            chain: 0
        )
        row.position = position
        return row
    }
}

/// Rows that are lost together with one of their batches.
///
/// Kafka's checksums tell which batch is damaged. The rows before it are made from their batches.
/// For the rows after it, the running hash is calculated backwards from the end of the gap. The two
/// hashes that meet at the damaged batch give the checksum of its payload. So only that batch
/// cannot be read.
extension SegmentReader {
    /// How far the next batch is looked for behind one whose header is damaged; bytes.
    private static let searchBytesMax = 1 << 20

    /// The rows of a gap in which one batch is damaged; nil if more are, or something else is.
    func madeAroundDamage(_ gap: RowGap, in span: GroupView.Span) -> [EntryRow]? {
        guard let batch = damagedBatch(in: gap, span) else { return nil }
        // The running hash leads through the gap only with the right term.
        for epoch in Set(batch.epochs) {
            if let rows = made(gap, in: span, around: (batch, epoch)) { return rows }
        }
        return nil
    }

    /// The only damaged batch of a gap; nil if there is none, or more than one.
    private func damagedBatch(in gap: RowGap, _ span: GroupView.Span) -> DamagedBatch? {
        var (position, offset) = (gap.logEnd, gap.before.nextOffset)
        var epoch = gap.epochs.lowerBound
        var damaged: DamagedBatch?
        while offset < gap.nextOffset {
            if let batch = soundBatch(at: position, offset, in: gap, span) {
                epoch = batch.leaderEpoch
                if damaged?.end == position { damaged?.epochs.append(epoch) }
                position += UInt64(batch.count)
                offset += Int64(batch.offsetCount)
                continue
            }
            guard damaged == nil,
                let found = bounds(ofDamagedAt: position, offset, in: gap, span)
            else { return nil }
            damaged = found
            damaged?.epochs += [epoch, gap.epochs.upperBound]
            position = found.end
            offset += Int64(found.offsetCount)
        }
        return damaged
    }

    /// The batch at a place, if it has the offset and its own checksum is right.
    private func soundBatch(
        at position: UInt64,
        _ offset: Offset,
        in gap: RowGap,
        _ span: GroupView.Span
    ) -> BatchPayload? {
        guard let batch = batch(at: position, in: span), gap.isSound(batch, at: offset)
        else { return nil }
        return batch
    }

    /// Where a damaged batch ends: as its header says if what follows agrees, or where the next
    /// batch begins.
    private func bounds(
        ofDamagedAt position: UInt64,
        _ offset: Offset,
        in gap: RowGap,
        _ span: GroupView.Span
    ) -> DamagedBatch? {
        guard let file = try? source(span, "log").open() else { return nil }
        let head = try? file.read(RecordBatchHeader.size, at: position)
        let header = head.flatMap { RecordBatchHeader($0) }
        if let header, header.magic == 2, header.baseOffset == offset, header.offsetCount > 0,
            header.batchSize >= RecordBatchHeader.size
        {
            let (next, end) = (
                offset + Int64(header.offsetCount), position + UInt64(header.batchSize)
            )
            let isLast =
                if next != gap.nextOffset {
                    false
                } else if let logEnd = gap.logEndAfter {
                    logEnd == end
                } else {
                    nextBatch(behind: position, offset, in: gap, span) == nil
                }
            if isLast || (next < gap.nextOffset && soundBatch(at: end, next, in: gap, span) != nil)
            {
                return DamagedBatch(
                    position: position,
                    end: end,
                    offsetCount: header.offsetCount,
                    maxTimestamp: header.maxTimestamp,
                    epochs: [header.leaderEpoch]
                )
            }
        }
        let next =
            nextBatch(behind: position, offset, in: gap, span)
            ?? gap.logEndAfter.map { ($0, gap.nextOffset) }
        guard let (end, nextOffset) = next, end > position,
            let count = Int32(exactly: nextOffset.rawValue - offset.rawValue), count > 0,
            end - position <= UInt64(Int32.max)
        else { return nil }
        return DamagedBatch(
            position: position,
            end: end,
            offsetCount: count,
            epochs: []
        )
    }

    /// The first sound batch behind a damaged one, and its offset.
    ///
    /// After too many wrong batches it gives the last one, which then counts as a second damage.
    private func nextBatch(
        behind position: UInt64,
        _ offset: Offset,
        in gap: RowGap,
        _ span: GroupView.Span
    ) -> (UInt64, Offset)? {
        let start = position + UInt64(RecordBatchHeader.size)
        guard let file = try? source(span, "log").open(),
            let bytes = try? file.read(Self.searchBytesMax, at: start),
            bytes.count > RecordBatchHeader.size
        else { return nil }
        var effort = SearchEffort()
        for place in 0..<bytes.count - RecordBatchHeader.size where bytes[place + 16] == 2 {
            let word = bytes.withUnsafeBytes {
                Int64(bigEndian: $0.loadUnaligned(fromByteOffset: place, as: Int64.self))
            }
            guard word > offset.rawValue, word < gap.nextOffset.rawValue else { continue }
            let found = start + UInt64(place)
            guard let candidate = batch(at: found, in: span) else { continue }
            if gap.isSound(candidate, at: Offset(word)) || effort.isSpent(after: candidate) {
                return (found, Offset(word))
            }
        }
        return nil
    }

    /// The command with which a segment ends, and its place: the last bytes of the side file.
    func endCommand(of span: GroupView.Span) -> (Payload, UInt64)? {
        let count = LogCommand.endSegment(time: 0).payload.count
        guard let file = try? source(span, "side").open(), let size = try? file.size(),
            size >= UInt64(SegmentHeader.bytes + count),
            let bytes = try? file.read(count, at: size - UInt64(count)),
            case .endSegment? = LogCommand(bytes)
        else { return nil }
        return (Payload(bytes), size - UInt64(count))
    }
}

extension BatchPayload {
    /// Whether Kafka's checksum is right, which does not cover the offset, length and epoch.
    var hasRightChecksum: Bool {
        body.withUnsafeReadableBytes { bytes in
            let crc = bytes.loadUnaligned(fromByteOffset: 1, as: UInt32.self)
            return Checksum.crc(UnsafeRawBufferPointer(rebasing: bytes[5...]))
                == UInt32(bigEndian: crc)
        }
    }
}

extension RowGap {
    /// The terms that its batches may have.
    fileprivate var epochs: ClosedRange<Int32> {
        before.term.leaderEpoch...max(before.term, term).leaderEpoch
    }

    /// Whether a batch has an offset, one of these terms, and the right checksum.
    fileprivate func isSound(_ batch: BatchPayload, at offset: Offset) -> Bool {
        batch.baseOffset == offset && batch.offsetCount > 0 && epochs.contains(batch.leaderEpoch)
            && batch.hasRightChecksum
    }

    /// Where the batches end behind the gap, if that is known.
    var logEndAfter: UInt64? {
        guard case .followed(let row) = end, !row.flags.contains(.side) else { return nil }
        return row.position
    }

    /// The running hash at the end of the gap; nil if it is not known.
    private var chainAfter: UInt64? {
        switch end {
        case .place(let place): place.chain
        case .followed(let row):
            row.flags.contains(.lost)
                ? nil
                : Chain.previous(
                    before: row.chain,
                    term: row.term,
                    index: row.index,
                    type: row.typeCode,
                    payloadCRC: row.payloadCRC
                )
        }
    }

    /// Fills in the running hashes from a damaged batch on, and the checksum of its payload.
    ///
    /// - Returns: nil if the rows do not lead from one end of the gap to the other.
    func joined(_ made: [EntryRow], around damaged: Int) -> [EntryRow]? {
        var rows = made
        guard rows.last?.nextOffset == nextOffset, var chain = chainAfter else { return nil }
        for place in rows.indices.reversed() where place > damaged {
            let row = rows[place]
            rows[place].chain = chain
            chain = Chain.previous(
                before: chain,
                term: row.term,
                index: row.index,
                type: row.typeCode,
                payloadCRC: row.payloadCRC
            )
        }
        let row = rows[damaged]
        let payloadCRC = Chain.payloadCRC(
            from: damaged == 0 ? before.chain : rows[damaged - 1].chain,
            to: chain,
            term: row.term,
            index: row.index,
            type: row.typeCode
        )
        guard let payloadCRC else { return nil }
        (rows[damaged].chain, rows[damaged].payloadCRC) = (chain, payloadCRC)
        return rows
    }
}
