import Model
import Raft

/// Gives entries their place in a group's log: rows, checksums and the running hash.
struct EntryPlacement: Sendable {
    let group: RaftGroupID
    let entryBytesMax: Int

    /// The entries with their rows, if each follows the one before it.
    func rows(
        for entries: EntryList,
        after before: LogPoint
    ) throws(RaftLogError) -> [LoggedEntry] {
        var logged: [LoggedEntry] = []
        logged.reserveCapacity(entries.count)
        var place = before
        try entries.visit { entry throws(RaftLogError) in
            guard entry.index == place.index + 1, entry.term >= place.term else {
                throw malformed(entry.index, "index or term does not follow \(place.index)")
            }
            guard entry.payload.count <= entryBytesMax else {
                throw .entryTooLarge(bytes: entry.payload.count, bytesMax: entryBytesMax)
            }
            let one = try loggedEntry(entry, after: place)
            place = LogPoint(after: one.row)
            logged.append(one)
        }
        return logged
    }

    /// One entry with its row; what it holds must fit the place that it is for.
    func loggedEntry(
        _ entry: Entry,
        after place: LogPoint
    ) throws(RaftLogError) -> LoggedEntry {
        var payload = entry.payload
        var (count, timestamp): (Int32, Int64) = (0, -1)
        var flags: EntryFlags = []
        if payload.count > 0 {
            if entry.type != .normal {
                flags = .side
            } else if let batch = try batch(in: entry, at: place.nextOffset) {
                if payload.storage !== batch { payload = Payload(batch) }
                (count, timestamp) = (batch.offsetCount, batch.maxTimestamp)
            } else {
                flags = try self.flags(ofCommand: entry)
            }
        }
        var crc: UInt32 = 0
        payload.storage?.withUnsafeParts { crc = Checksum.crc($0, seed: crc) }
        let chain = Chain.next(
            after: place.chain,
            term: entry.term,
            index: entry.index,
            type: entry.type.rawValue,
            payloadCRC: crc
        )
        let row = EntryRow(
            index: entry.index,
            term: entry.term,
            type: entry.type,
            flags: flags,
            baseOffset: place.nextOffset,
            offsetCount: count,
            maxTimestamp: timestamp,
            length: payload.count,
            payloadCRC: crc,
            chain: chain
        )
        return LoggedEntry(row: row, payload: payload)
    }

    private func flags(ofCommand entry: Entry) throws(RaftLogError) -> EntryFlags {
        switch LogCommand(entry.payload.copyBytes()) {
        case .endSegment: return [.side, .endsSegment]
        case .trim, .note: return .side
        case nil:
            throw malformed(entry.index, "neither a record batch nor a command that is known here")
        }
    }

    /// The record batch in an entry; nil if its payload is none.
    private func batch(in entry: Entry, at offset: Offset) throws(RaftLogError) -> BatchPayload? {
        let batch: BatchPayload
        if let known = entry.payload.storage as? BatchPayload {
            batch = known
        } else if let parsed = BatchPayload(bytes: entry.payload.copyBytes()) {
            batch = parsed
        } else {
            return nil
        }
        guard batch.baseOffset == offset else {
            throw malformed(entry.index, "base offset \(batch.baseOffset) instead of \(offset)")
        }
        guard batch.leaderEpoch == entry.term.leaderEpoch else {
            throw malformed(entry.index, "epoch \(batch.leaderEpoch) in term \(entry.term)")
        }
        guard batch.offsetCount > 0, offset.rawValue <= Int64.max >> 1 else {
            throw malformed(entry.index, "\(batch.offsetCount) offsets")
        }
        return batch
    }

    func malformed(_ index: LogIndex, _ reason: String) -> RaftLogError {
        .malformedEntry(group: group, index: index, reason: reason)
    }
}
