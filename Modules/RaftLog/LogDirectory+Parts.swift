public import Model
import NIOCore
import Raft

/// A stretch of one entry's payload.
public struct PayloadPart: Equatable, Sendable {
    /// The entry.
    public var index: LogIndex
    /// Where in its payload the stretch begins.
    public var position: Int
    /// How many bytes it has.
    public var length: Int

    /// Describes a stretch.
    public init(index: LogIndex, position: Int, length: Int) {
        self.index = index
        self.position = position
        self.length = length
    }
}

extension LogDirectory {
    /// Reads stretches of durable entries that are no record batches, and nothing around them.
    ///
    /// An entry's checksum cannot verify a stretch, so the caller has one of its own. Where that
    /// fails, the whole entry is read and verified: damage is then reported as for any entry.
    ///
    /// - Parameters:
    ///   - isWhole: whether the bytes of a stretch are right.
    ///   - completion: called on a reader's thread, with a result for each stretch.
    public func readParts(
        _ group: RaftGroupID,
        _ parts: [PayloadPart],
        isWhole: @escaping @Sendable ([UInt8]) -> Bool,
        completion: @escaping @Sendable ([Result<[UInt8], RaftLogError>]) -> Void
    ) {
        let last = parts.map(\.index).max() ?? 0
        let isEnough = { @Sendable (view: GroupView) in view.written.index >= last }
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) in
            try reader.parts(parts, isWhole: isWhole)
        }
        read(group, until: isEnough, body) { result in
            switch result {
            case .success(let results): completion(results)
            case .failure(let error): completion(parts.map { _ in .failure(error) })
            }
        }
    }
}

extension SegmentReader {
    fileprivate func parts(
        _ parts: [PayloadPart],
        isWhole: ([UInt8]) -> Bool
    ) throws(RaftLogError) -> [Result<[UInt8], RaftLogError>] {
        var results: [Result<[UInt8], RaftLogError>] = []
        var last: EntryRow?
        for part in parts {
            do throws(RaftLogError) {
                if let entry = view.unwritten(at: part.index) {
                    results.append(.success(try Self.cut(part, from: entry.payload)))
                    continue
                }
                let row =
                    if let last, last.index == part.index { last } else { try row(at: part.index) }
                last = row
                results.append(.success(try bytes(of: part, row, isWhole: isWhole)))
            } catch {
                // The caller finds out first whether files went while they were being read.
                if error.isDamage, !takesMissingForDamage { throw error }
                results.append(.failure(error))
            }
        }
        return results
    }

    private func bytes(
        of part: PayloadPart,
        _ row: EntryRow,
        isWhole: ([UInt8]) -> Bool
    ) throws(RaftLogError) -> [UInt8] {
        guard let span = view.span(holding: row.index) else { throw .outOfRange }
        if row.flags.contains(.side), !row.flags.contains(.lost), part.fits(row.length) {
            var buffer = ByteBufferAllocator().buffer(capacity: part.length)
            let position = row.position + UInt64(part.position)
            try? read(source(span, "side"), part.length, at: position, into: &buffer)
            let bytes = buffer.withUnsafeReadableBytes { Array($0) }
            if bytes.count == part.length, isWhole(bytes) { return bytes }
        }
        let bytes = try Self.cut(part, from: payload(of: row, in: span))
        guard isWhole(bytes) else { throw .outOfRange }
        return bytes
    }

    private static func cut(_ part: PayloadPart, from payload: Payload) throws(RaftLogError)
        -> [UInt8]
    {
        guard part.fits(payload.count) else { throw .outOfRange }
        return Array(payload.copyBytes()[part.position..<part.position + part.length])
    }
}

extension PayloadPart {
    fileprivate func fits(_ count: Int) -> Bool {
        position >= 0 && length >= 0 && length <= count && position <= count - length
    }
}
