import DequeModule
import Model
import NIOCore
import RaftLog

/// A partition's state at one position of its log.
///
/// It is saved there, and sent to replicas that lack the entries before it.
///
/// - Shape, big endian, with sizes in bytes:
///   - version (4), high watermark (8), accepted target (8);
///   - the history: start (8), count (4), the ended segments and the open one (32 each);
///   - the producers: last lost entry (8), count (4), and for each one id (8), epoch (2),
///     index (8), count (1) and its batches (16 each);
///   - from version 2 on the transactions: see `TransactionHistory`;
///   - in version 3 the sections: count (1), and for each one tag (1), length (4) and its bytes;
///   - batches of a coordinator's records, each after its length (4).
struct PartitionState: Sendable {
    /// A part that only some partitions have.
    ///
    /// Its number is also the first byte of the notes in the log that change it.
    enum Section: UInt8, CaseIterable, Sendable {
        /// What share groups have done with the records.
        case shares = 1
        /// Which messages are held back.
        case delays = 2
    }

    var highWatermark: Offset
    var acceptedTarget: MetadataVersion
    var history: LogHistory
    var producers: ProducerState
    /// The records that say what groups or transactional ids have stored; made when the state is
    /// encoded.
    var coordinatorRecords: @Sendable () -> [[UInt8]] = { [] }
    /// The sections that this partition has; made when the state is encoded.
    var sections: [Section: @Sendable () -> [UInt8]] = [:]

    /// The first one, which is written while the state has neither transactions nor sections: older
    /// releases know no other.
    private static let version: UInt32 = 1
    private static let versionWithTransactions: UInt32 = 2
    private static let versionWithSections: UInt32 = 3

    func encoded() -> [UInt8] {
        var buffer = ByteBuffer()
        var version = producers.hasTransactions ? Self.versionWithTransactions : Self.version
        if !sections.isEmpty { version = Self.versionWithSections }
        buffer.writeMultipleIntegers(
            version,
            highWatermark.rawValue,
            acceptedTarget.rawValue,
            history.start.rawValue,
            UInt32(history.ended.count)
        )
        for segment in history.ended + [history.countedOpen] {
            buffer.writeMultipleIntegers(
                segment.end.rawValue,
                segment.bytes,
                segment.maxTimestamp,
                segment.time
            )
        }
        producers.write(to: &buffer)
        if version >= Self.versionWithTransactions { producers.writeTransactions(to: &buffer) }
        if version >= Self.versionWithSections { writeSections(to: &buffer) }
        for batch in coordinatorRecords() {
            buffer.writeInteger(UInt32(batch.count))
            buffer.writeBytes(batch)
        }
        return Array(buffer.readableBytesView)
    }

    private func writeSections(to buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt8(sections.count))
        for section in Section.allCases {
            guard let bytes = sections[section]?() else { continue }
            buffer.writeMultipleIntegers(section.rawValue, UInt32(bytes.count))
            buffer.writeBytes(bytes)
        }
    }

    /// Nil if they are not whole, or one of them is not known to this release.
    private static func readSections(
        _ buffer: inout ByteBuffer
    ) -> [Section: @Sendable () -> [UInt8]]? {
        guard let count = buffer.readInteger(as: UInt8.self) else { return nil }
        var sections: [Section: @Sendable () -> [UInt8]] = [:]
        for _ in 0..<count {
            guard let (tag, size) = buffer.readMultipleIntegers(as: (UInt8, UInt32).self),
                let section = Section(rawValue: tag),
                let bytes = buffer.readBytes(length: Int(size))
            else { return nil }
            sections[section] = { bytes }
        }
        return sections
    }

    /// Reads a state; nil when it is none that this release knows.
    ///
    /// - Parameter producersMax: how many producers are remembered from now on.
    init?(_ bytes: [UInt8], producersMax: Int) {
        var buffer = ByteBuffer(bytes: bytes)
        guard
            let (version, watermark, target, start, count) = buffer.readMultipleIntegers(
                as: (UInt32, Int64, UInt64, Int64, UInt32).self
            ),
            (Self.version...Self.versionWithSections).contains(version),
            watermark >= 0, start >= 0,
            Int(count) < buffer.readableBytes / 32
        else { return nil }
        var segments: Deque<LogHistory.Segment> = []
        for _ in 0...count {
            guard
                let (end, bytes, maxTimestamp, time) = buffer.readMultipleIntegers(
                    as: (Int64, UInt64, Int64, Int64).self
                )
            else { return nil }
            segments.append(
                LogHistory.Segment(
                    end: Offset(stored: end),
                    bytes: bytes,
                    maxTimestamp: maxTimestamp,
                    time: time
                )
            )
        }
        let open = segments.removeLast()
        guard
            let producers = ProducerState(
                reading: &buffer,
                producersMax: producersMax,
                hasTransactions: version >= Self.versionWithTransactions
            ),
            let sections = version >= Self.versionWithSections ? Self.readSections(&buffer) : [:]
        else { return nil }
        var batches: [[UInt8]] = []
        while buffer.readableBytes > 0 {
            guard let size = buffer.readInteger(as: UInt32.self),
                let batch = buffer.readBytes(length: Int(size))
            else { return nil }
            batches.append(batch)
        }
        highWatermark = Offset(stored: watermark)
        acceptedTarget = MetadataVersion(target)
        history = LogHistory(start: Offset(stored: start), ended: segments, open: open)
        self.producers = producers
        self.sections = sections
        let read = batches
        coordinatorRecords = { read }
    }

    init(
        highWatermark: Offset,
        acceptedTarget: MetadataVersion,
        history: LogHistory,
        producers: ProducerState
    ) {
        self.highWatermark = highWatermark
        self.acceptedTarget = acceptedTarget
        self.history = history
        self.producers = producers
    }
}

extension ProducerState {
    /// Writes what is committed; what is in flight lies behind every state point.
    fileprivate func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(lostIndex, UInt32(committed.count))
        for (id, producer) in committed.sorted(by: { $0.key < $1.key }) {
            buffer.writeMultipleIntegers(
                id,
                producer.epoch,
                producer.index,
                UInt8(producer.batches.count)
            )
            for batch in producer.batches {
                buffer.writeMultipleIntegers(
                    batch.firstSequence,
                    batch.lastSequence,
                    batch.baseOffset
                )
            }
        }
    }

    fileprivate init?(
        reading buffer: inout ByteBuffer,
        producersMax: Int,
        hasTransactions: Bool
    ) {
        guard let (lost, count) = buffer.readMultipleIntegers(as: (UInt64, UInt32).self) else {
            return nil
        }
        var producers: [Int64: Producer] = [:]
        for _ in 0..<count {
            guard
                let (id, epoch, index, batchCount) = buffer.readMultipleIntegers(
                    as: (Int64, Int16, UInt64, UInt8).self
                )
            else { return nil }
            var batches: [Remembered] = []
            for _ in 0..<batchCount {
                guard
                    let (first, last, offset) = buffer.readMultipleIntegers(
                        as: (Int32, Int32, Int64).self
                    )
                else { return nil }
                batches.append(
                    Remembered(firstSequence: first, lastSequence: last, baseOffset: offset)
                )
            }
            // A longer list would grow with each batch, until its count no longer fits a byte.
            batches.removeFirst(max(0, batches.count - Self.batchesMax))
            producers[id] = Producer(epoch: epoch, batches: batches, index: index)
        }
        var transactions = TransactionHistory()
        if hasTransactions {
            guard let read = TransactionHistory(reading: &buffer, into: &producers) else {
                return nil
            }
            transactions = read
        }
        self.init(
            producersMax: producersMax,
            committed: producers,
            lostIndex: lost,
            transactions: transactions
        )
    }
}
