public import Model
public import RaftLog
import RecordBatch
import Synchronization

/// Decides which records of a compacted partition stay: of each key the latest one.
///
/// First it learns the keys of all batches that were not cleaned before, then it looks at every
/// batch. A record without a value deletes its key. It stays until the delete horizon, which the
/// first cleaning writes into its batch, so that every consumer can hear of it.
///
/// - Thread: any; one call at a time.
/// - Invariant: a record goes only if a later one of its key stays, or if it is a deletion whose
///   horizon has passed and no earlier record of its key is left, or if it has no key, or if its
///   transaction was aborted.
/// - Source: Kafka's `Cleaner` and KIP-534.
public final class BatchCleaner: Sendable {
    /// What one cleaning is told.
    public struct Plan: Equatable, Sendable {
        /// Records before this offset are forgotten already.
        public var start: Offset
        /// Records from this offset on are too young, or not committed.
        public var end: Offset
        /// For how many keys there is memory; a single batch may have more.
        public var keysMax: Int
        /// How long a record that deletes its key stays, in milliseconds.
        public var deleteRetention: Int64
        /// Unix milliseconds.
        public var now: Int64
        /// The aborted transactions before `end`; those of one producer in their order.
        public var aborted: [Aborted]

        /// A producer's transaction that was aborted.
        public struct Aborted: Equatable, Sendable {
            let producerID: Int64
            /// The offsets from its first record to its marker.
            let offsets: ClosedRange<Offset>

            /// Joins the two.
            public init(_ producerID: Int64, _ offsets: ClosedRange<Offset>) {
                (self.producerID, self.offsets) = (producerID, offsets)
            }
        }

        /// Joins the six.
        public init(
            start: Offset,
            end: Offset,
            keysMax: Int,
            deleteRetention: Int64,
            now: Int64,
            aborted: [Aborted] = []
        ) {
            self.start = start
            self.end = end
            self.keysMax = keysMax
            self.deleteRetention = deleteRetention
            self.now = now
            self.aborted = aborted
        }
    }

    /// What came of a cleaning so far.
    public struct Tally: Equatable, Sendable {
        /// How many records were looked at.
        public var records = 0
        /// How many of them went.
        public var removed = 0
        /// How many of these had no key.
        public var keyless = 0
        /// How many batches could not be read, and stay as they are.
        public var unreadable = 0
        /// Whether there was no memory for all keys: those that follow are learnt the next time.
        public var lacksMemory = false
    }

    private struct State {
        var latest: KeyOffsets
        /// The first and the last offset of the records whose keys were learnt.
        var learnt: (first: Offset, last: Offset)?
        /// Whether the batches so far hold records that nobody can tell the keys of.
        var hidesKeys = false
        /// The producers that had records of a transaction before the place that is looked at, and
        /// behind their last marker.
        var writers: Set<Int64> = []
        var tally = Tally()
        var bytesUnpacked = 0
    }

    private let plan: Plan
    /// The aborted transactions of each producer.
    private let aborted: [Int64: [ClosedRange<Offset>]]
    private let state: Mutex<State>

    /// The memory that each key takes; bytes.
    public static let bytesPerKey = KeyOffsets.bytesPerKey
    /// No batch has more bytes of records: none that is larger is accepted from a producer.
    static let recordBytesMax = 64 << 20
    /// A horizon so far away that it never passes; later ones would not fit some clients' clocks.
    static let never: Int64 = 100 * 365 * 86_400_000

    /// Begins a cleaning.
    public init(_ plan: Plan) {
        self.plan = plan
        aborted = Dictionary(grouping: plan.aborted, by: \.producerID).mapValues {
            $0.map(\.offsets)
        }
        state = Mutex(State(latest: KeyOffsets(keysMax: plan.keysMax)))
    }

    /// What came of it so far.
    public var tally: Tally { state.withLock { $0.tally } }

    /// How many bytes were decompressed so far.
    public var bytesUnpacked: Int { state.withLock { $0.bytesUnpacked } }

    /// Reads a batch's records, and counts the work; nil if nobody can read them.
    private func read(
        _ header: RecordBatchHeader,
        _ batch: [UInt8]
    ) throws(RaftLogError) -> StoredRecords? {
        let records = try StoredRecords(header, batch)
        guard header.attributes.codec != 0 else { return records }
        // The flaw of a batch may show only at its end.
        let bytes = records?.withUnsafeBytes { $0.count } ?? Self.recordBytesMax
        state.withLock { $0.bytesUnpacked += bytes }
        return records
    }
}

// MARK: Learning keys

extension BatchCleaner {
    /// Learns the keys of a batch that was not cleaned before, in the order of the log.
    ///
    /// The answer is false if the batch is too young, or if there is no memory left for all of its
    /// keys: then those of its first records are known.
    /// - Throws: a disk error with `ENOMEM` if the batch could be read with more memory.
    public func scan(_ batch: [UInt8]) throws(RaftLogError) -> Bool {
        guard let header = RecordBatchHeader(batch) else { return true }
        guard header.lastOffset < plan.end else { return false }
        guard header.lastOffset >= plan.start, !header.attributes.contains(.control),
            !isAborted(header), let records = try read(header, batch)
        else { return true }
        return state.withLock { state in
            if state.latest.count == 0, header.recordCount > plan.keysMax {
                // The first batch gets what it needs, or no cleaning would ever get past it.
                state.latest = KeyOffsets(keysMax: Int(header.recordCount))
            }
            let isLearnt = records.withUnsafeBytes { Self.learn($0, header, &state) }
            state.tally.lacksMemory = !isLearnt
            return isLearnt
        }
    }

    private static func learn(
        _ bytes: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        _ state: inout State
    ) -> Bool {
        var walk = RecordWalk(bytes, of: header)
        while let record = try? walk.next() {
            let offset = header.offset(of: record)
            if let key = record.key {
                let hash = KeyOffsets.Hash(UnsafeRawBufferPointer(rebasing: bytes[key]))
                guard state.latest.note(hash, at: offset) else { return false }
            }
            state.learnt = (state.learnt?.first ?? header.baseOffset, offset)
        }
        // The last offsets of the batch may have no records, because these were held back.
        state.learnt?.last = header.lastOffset
        return true
    }
}

// MARK: Cleaning

extension BatchCleaner {
    /// What is left of a batch, which may have been cleaned before.
    ///
    /// - Throws: a disk error with `ENOMEM` if the batch could be read with more memory.
    public func clean(_ batch: [UInt8]) throws(RaftLogError) -> CleanedBatch {
        guard let header = RecordBatchHeader(batch) else { return keepUnread() }
        guard header.lastOffset >= plan.start else { return .nothing }
        guard !header.attributes.contains(.control) else { return try cleanMarker(header, batch) }
        if header.attributes.contains(.transactional) {
            state.withLock { _ = $0.writers.insert(header.producerID) }
            if isAborted(header) {
                state.withLock {
                    $0.tally.records += Int(header.recordCount)
                    $0.tally.removed += Int(header.recordCount)
                }
                return .nothing
            }
        }
        guard let records = try read(header, batch) else { return keepUnread() }
        let verdict = state.withLock { state in
            let verdict = records.withUnsafeBytes { judge($0, header, state) }
            state.tally.records += verdict.stays.count
            state.tally.removed += verdict.stays.count - verdict.count
            state.tally.keyless += verdict.keyless
            return verdict
        }
        guard verdict.count > 0 else { return .nothing }
        guard verdict.count < verdict.stays.count || verdict.horizon != nil else { return .whole }
        return try records.withUnsafeBytes { bytes in
            Result { () throws(RaftLogError) in try rebuild(header, bytes, verdict) }
        }.get()
    }

    /// A batch that nobody can read stays as it is: what it holds may still be found out, and
    /// the deletions after it must outlive it.
    private func keepUnread() -> CleanedBatch {
        state.withLock { state in
            state.hidesKeys = true
            state.tally.unreadable += 1
        }
        return .whole
    }

    /// Which records of a batch stay.
    private struct Verdict {
        /// Of each record, in order.
        var stays: [Bool] = []
        /// How many stay.
        var count = 0
        var keyless = 0
        /// The delete horizon that the batch gets; nil if it has one or needs none.
        var horizon: Int64?
    }

    private func judge(
        _ bytes: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        _ state: State
    ) -> Verdict {
        var verdict = Verdict()
        var deletes = false
        var walk = RecordWalk(bytes, of: header)
        while let record = try? walk.next() {
            var stays = true
            let offset = header.offset(of: record)
            // Nothing is known of what follows, nor is that the past yet.
            if let learnt = state.learnt, offset <= learnt.last {
                if let key = record.key {
                    let hash = KeyOffsets.Hash(UnsafeRawBufferPointer(rebasing: bytes[key]))
                    stays = state.latest[hash].map { $0 <= offset } ?? true
                } else {
                    stays = false
                    verdict.keyless += 1
                }
                if stays, !record.hasValue, !state.hidesKeys, let horizon = header.deleteHorizon {
                    stays = plan.now < horizon
                }
            }
            verdict.stays.append(stays)
            if stays {
                verdict.count += 1
                deletes = deletes || !record.hasValue
            }
        }
        if deletes, header.deleteHorizon == nil {
            verdict.horizon = horizon(of: header, learnt: state.learnt)
        }
        return verdict
    }

    /// When the deletions in a batch may go.
    ///
    /// Never, if not all of their keys were learnt: older records of these keys may be left, and
    /// no later cleaning would learn them.
    private func horizon(
        of header: RecordBatchHeader,
        learnt: (first: Offset, last: Offset)?
    ) -> Int64 {
        guard let learnt, header.baseOffset >= learnt.first, header.lastOffset <= learnt.last else {
            return plan.now + Self.never
        }
        return plan.now + min(max(plan.deleteRetention, 0), Self.never)
    }

    /// Makes a batch of the records that stay.
    private func rebuild(
        _ header: RecordBatchHeader,
        _ bytes: UnsafeRawBufferPointer,
        _ verdict: Verdict
    ) throws(RaftLogError) -> CleanedBatch {
        var new = header
        new.recordCount = Int32(verdict.count)
        if let horizon = verdict.horizon {
            new.baseTimestamp = horizon
            new.attributes.insert(.deleteHorizon)
        }
        var output: [UInt8] = []
        output.reserveCapacity(bytes.count)
        var maxTimestamp = Int64.min
        var walk = RecordWalk(bytes, of: header)
        for stays in verdict.stays {
            guard let record = try? walk.next(), stays else { continue }
            let timestamp = header.baseTimestamp &+ record.timestampDelta
            maxTimestamp = max(maxTimestamp, timestamp)
            let delta = timestamp &- new.baseTimestamp
            Varint.append(Int64(1 + Varint.size(delta) + record.rest.count), to: &output)
            output.append(0)
            Varint.append(delta, to: &output)
            output.append(contentsOf: bytes[record.rest])
        }
        // Times that count from a horizon take more bytes. Beyond the limit no cleaning could read
        // the batch again, so it does without one, and its deletions stay.
        if verdict.horizon != nil, output.count > Self.recordBytesMax {
            guard verdict.count < verdict.stays.count else { return .whole }
            var plain = verdict
            (plain.horizon, output) = (nil, [])
            return try rebuild(header, bytes, plain)
        }
        // A time that the broker has set is that of all records.
        if !header.attributes.contains(.logAppendTime) { new.maxTimestamp = maxTimestamp }
        let packed = try StoredRecords.pack(output, as: header)
        return .smaller(new.batch(of: packed), maxTimestamp: new.maxTimestamp)
    }
}

// MARK: Transactions

extension BatchCleaner {
    /// Whether a batch belongs to an aborted transaction.
    private func isAborted(_ header: RecordBatchHeader) -> Bool {
        guard header.attributes.contains(.transactional), let ranges = aborted[header.producerID]
        else { return false }
        // The last one that begins before the batch.
        let later = ranges.firstPosition { $0.lowerBound > header.baseOffset }
        return later > 0 && ranges[later - 1].contains(header.baseOffset)
    }

    /// What is left of a marker.
    ///
    /// One that says "committed" goes like a record that deletes its key: some time after the
    /// records of its transaction have gone. One that says "aborted" stays: readers are told of the
    /// transaction, and pass over all that its producer has written up to the marker.
    private func cleanMarker(
        _ header: RecordBatchHeader,
        _ batch: [UInt8]
    ) throws(RaftLogError) -> CleanedBatch {
        let hasRecords = state.withLock { $0.writers.remove(header.producerID) != nil }
        guard !hasRecords, let records = try read(header, batch),
            records.withUnsafeBytes({ Self.isCommit($0, header) })
        else { return .whole }
        if let horizon = header.deleteHorizon { return plan.now < horizon ? .whole : .nothing }
        let horizon = plan.now + min(max(plan.deleteRetention, 0), Self.never)
        let verdict = Verdict(stays: [true], count: 1, horizon: horizon)
        return try records.withUnsafeBytes { bytes in
            Result { () throws(RaftLogError) in try rebuild(header, bytes, verdict) }
        }.get()
    }

    /// Whether a control batch says "committed": two bytes of version, then two for the kind.
    private static func isCommit(
        _ bytes: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader
    ) -> Bool {
        var walk = RecordWalk(bytes, of: header)
        guard header.recordCount == 1, let key = (try? walk.next())?.key, key.count >= 4 else {
            return false
        }
        return bytes[key.lowerBound + 2] == 0 && bytes[key.lowerBound + 3] == 1
    }
}

extension RecordBatchHeader {
    /// The offset of one of the batch's records.
    fileprivate func offset(of record: RecordWalk.Step) -> Offset {
        Offset(baseOffset.rawValue &+ Int64(record.offsetDelta))
    }
}

extension BatchCleaner: LogCleaner {
    /// Records before this offset are forgotten already.
    public var firstOffset: Offset { plan.start }

    /// Learns the keys of a batch; see ``scan(_:)``.
    public func scan(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> Bool {
        try scan(batch)
    }

    /// What is left of a batch; see ``clean(_:)``.
    public func clean(_ row: EntryRow, _ batch: [UInt8]) throws(RaftLogError) -> CleanedBatch {
        try clean(batch)
    }
}
