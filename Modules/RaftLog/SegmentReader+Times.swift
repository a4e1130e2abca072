public import Model
import Synchronization

/// The largest timestamp of each block of rows in a segment, for blocks that a search has read.
///
/// Timestamps may go back from entry to entry, so a binary search is impossible. With these, a
/// search reads only one block of rows.
///
/// - Invariant: no entry of a block has a larger one. Written rows do not change, except for
///   damaged ones, and blocks with these are not noted.
/// - Thread: any.
final class SegmentTimes: Sendable {
    /// How many rows a block has; the last one may have fewer.
    static let blockRows: UInt64 = 1024

    private let largest = Mutex<[(timestamp: Int64, rows: Int)]>([])

    /// A timestamp that no row of a block exceeds; the greatest there is if the block has grown
    /// since.
    func largest(of rows: Int, inBlock block: Int) -> Int64 {
        largest.withLock { largest in
            guard block < largest.count, largest[block].rows == rows else { return .max }
            return largest[block].timestamp
        }
    }

    func note(_ timestamp: Int64, of rows: Int, inBlock block: Int) {
        largest.withLock { largest in
            while largest.count <= block { largest.append((.max, 0)) }
            largest[block] = (timestamp, rows)
        }
    }
}

/// How far a search for a time has come.
enum TimeSearch {
    /// The first row with records that are not all earlier.
    case found(EntryRow)
    /// There is none before an offset, and that is enough for one job.
    case unfinished(Offset)
    /// There is none in the segments, which end at an offset.
    case nothing(Offset)
}

extension SegmentReader {
    /// Looks for the first batch with records from `offset` on whose largest timestamp is at least
    /// `timestamp`.
    ///
    /// - Parameter rowsMax: the search stops after so many rows, which is about two milliseconds of
    ///   work.
    func search(
        for timestamp: Int64,
        from offset: Offset,
        rowsMax: Int = 32 * Int(SegmentTimes.blockRows)
    ) throws(RaftLogError) -> TimeSearch {
        func isWanted(_ row: EntryRow) -> Bool {
            row.isBatch && row.maxTimestamp >= timestamp && row.nextOffset > offset
        }
        var rowsLeft = rowsMax
        for (place, span) in view.spans.enumerated() where span.last >= span.first {
            // In a damaged group these offsets are unknown, and zero.
            let next = place + 1 < view.spans.count ? view.spans[place + 1].firstOffset : 0
            guard next == 0 || next > offset else { continue }
            var index = max(span.first, view.start.index + 1)
            if offset > span.firstOffset {
                index = max(index, try self.index(endingAfter: offset, in: span, isFinal: true))
            }
            while index <= span.last {
                let block = (index - span.first) / SegmentTimes.blockRows
                let start = span.first + block * SegmentTimes.blockRows
                let end = min(span.last + 1, start + SegmentTimes.blockRows)
                let largest = span.times.largest(of: Int(end - start), inBlock: Int(block))
                guard largest >= timestamp else {
                    index = end
                    continue
                }
                let count = Int(end - index)
                let rows = try checkedRows(from: index, count: count, in: span, isLast: isWanted)
                if index == start { note(rows, inBlock: Int(block), of: span) }
                let found = rows.first(where: isWanted)
                // A row that the disk refuses to read may be the one.
                for row in rows.prefix(while: { $0.index != found?.index })
                where row.flags.contains(.lost) && !isLostForEver(row, in: span) {
                    throw lost(row, in: span)
                }
                if let found { return .found(found) }
                rowsLeft -= rows.count
                // An offset tells where to go on, so there must be records in between.
                if rowsLeft <= 0, let next = rows.last?.nextOffset, next > offset {
                    return .unfinished(next)
                }
                index = end
            }
        }
        return .nothing(view.written.nextOffset)
    }

    /// Notes the largest timestamp of a whole block, unless some of its rows may still change.
    private func note(_ rows: [EntryRow], inBlock block: Int, of span: GroupView.Span) {
        guard rows.allSatisfy({ $0.flags.isDisjoint(with: [.lost, .damaged]) }) else { return }
        let largest = rows.reduce(-1) { max($0, $1.maxTimestamp) }
        span.times.note(largest, of: rows.count, inBlock: block)
    }
}

extension LogDirectory {
    /// Finds the first record at or after a time, as ListOffsets asks for it.
    ///
    /// The answer is the offset and timestamp of the first batch whose largest timestamp is not
    /// earlier; its own records are not looked into. nil when there is none.
    ///
    /// - Parameters:
    ///   - first: batches whose records all lie before this offset are passed over.
    ///   - end: the offset up to which there may be one.
    ///   - completion: called on the reader's thread.
    public func offset(
        at timestamp: Int64,
        from first: Offset = 0,
        below end: Offset = Offset(Int64.max),
        of group: RaftGroupID,
        completion:
            @escaping @Sendable (Result<(offset: Offset, timestamp: Int64)?, RaftLogError>) -> Void
    ) {
        search(for: timestamp, first..<max(first, end), group, isFlushed: false) { result in
            completion(result.map { $0.map { ($0.baseOffset, $0.maxTimestamp) } })
        }
    }

    /// Searches the segments first, and only then the entries that are on their way to them.
    private func search(
        for timestamp: Int64,
        _ offsets: Range<Offset>,
        _ group: RaftGroupID,
        isFlushed: Bool,
        completion: @escaping @Sendable (Result<EntryRow?, RaftLogError>) -> Void
    ) {
        let end = offsets.upperBound
        let isEnough = { @Sendable (view: GroupView) in
            !isFlushed || view.written.nextOffset >= end
        }
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> TimeSearch in
            try reader.searchFromBase(for: timestamp, from: offsets.lowerBound)
        }
        read(group, until: isEnough, body) { [self] result in
            let (next, flushes): (Offset, Bool)
            switch result {
            case .failure(let error): return completion(.failure(error))
            case .success(.found(let row)): return completion(.success(row))
            case .success(.unfinished(let offset)): (next, flushes) = (offset, isFlushed)
            case .success(.nothing(let offset)):
                guard offset < end, !isFlushed else { return completion(.success(nil)) }
                (next, flushes) = (max(offset, offsets.lowerBound), true)
            }
            guard next < end else { return completion(.success(nil)) }
            search(
                for: timestamp,
                next..<end,
                group,
                isFlushed: flushes,
                completion: completion
            )
        }
    }
}
