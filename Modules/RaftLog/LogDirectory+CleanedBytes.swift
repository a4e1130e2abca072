public import Model

extension LogDirectory {
    /// Finds out how many bytes cleaning has left before each of some offsets.
    ///
    /// - Thread: the log's event loop.
    /// - Parameter completion: called on the housekeeper's thread. It fails if the log has been
    ///   cleaned again meanwhile, or if damage hides the place of an offset.
    public func measureCleaned(
        _ log: GroupLog,
        before offsets: [Offset],
        completion: @escaping @Sendable (Result<[UInt64], RaftLogError>) -> Void
    ) {
        let mark = log.base?.mark
        let body = { @Sendable (reader: SegmentReader) throws(RaftLogError) -> [UInt64] in
            guard let base = reader.view.base, base.mark == mark else { throw .compacted }
            return try reader.readBase(base) { reader throws(RaftLogError) in
                try offsets.map { offset throws(RaftLogError) in try reader.bytes(before: offset) }
            }
        }
        read(
            log.identity.group,
            on: writer.background,
            until: { _ in true },
            body,
            completion: completion
        )
    }
}

extension SegmentReader {
    /// The bytes of the batches of a base that end at or before an offset.
    fileprivate func bytes(before offset: Offset) throws(RaftLogError) -> UInt64 {
        guard offset > view.start.nextOffset else { return 0 }
        guard offset < view.written.nextOffset else {
            return view.spans.reduce(0) { $0 + $1.bytes }
        }
        let (next, span) = try row(holding: offset)
        return view.spans.prefix { $0.first < span.first }.reduce(next.position) { $0 &+ $1.bytes }
    }
}
