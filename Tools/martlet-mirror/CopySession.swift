import KafkaClient
import Model
import NIOCore
import Synchronization
import ToolSupport

/// Copies partitions from one cluster to another one, until it is ended or something fails.
///
/// Batches go over whole, as they come: from the source's event loop to that of the target.
final class CopySession: Sendable {
    /// Why the copying has ended; no partition if the positions could not be noted.
    struct Failure: Error {
        let partition: PartitionName?
        let error: KafkaClientError

        /// The partition, if its leader says that another mirror may have been faster.
        var overtaken: PartitionName? {
            guard case .refused(.producerFenced, _) = error else { return nil }
            return partition
        }
    }

    private let copying: Copying
    private let producer: Producer

    /// Prepares everything; `starts` says from where each partition goes on, and `tails` what must
    /// be compared first.
    ///
    /// `ids` are those of the topics here, and `limits` their `max.message.bytes`. `sourceID` is
    /// the id of the cluster there.
    init(
        to target: ClusterClient,
        _ starts: [PartitionName: CopyStart],
        tails: [PartitionName: CopiedTail],
        ids: [String: UniqueID] = [:],
        limits: [String: Int] = [:],
        sourceID: String = ""
    ) async {
        let copying = Copying(starts, tails, limits, sourceID)
        var options = ProducerOptions()
        options.topicIDs = ids
        // The copying holds back the source itself.
        options.bufferedBytesMax = 1 << 40
        options.deliveryTimeout = max(target.options.deadline, .seconds(60))
        producer = await Producer(target, options: options) { copying.take($1, of: $0) }
        self.copying = copying
    }

    /// Begins to read; `ids` are those of the topics there.
    func start(from source: ClusterClient, ids: [String: UniqueID] = [:]) async {
        let (copying, producer) = (copying, producer)
        var options = ConsumerOptions()
        options.topicIDs = ids
        options.isCommittedOnly = true
        options.epochs = progress.compactMapValues(\.epoch)
        let places = progress.sorted { "\($0.key)" < "\($1.key)" }.map { ($0.key, $0.value.source) }
        let consumer = await Consumer(source, from: places, options: options) {
            copying.take($0, producer)
        }
        copying.attach(consumer)
    }

    /// What has gone wrong, if anything.
    var failure: Failure? { copying.failure }
    /// Whether a copy has lost records that it had taken.
    var hasLostRecords: Bool { copying.hasLostRecords }
    /// How many records were written, as far as the brokers have confirmed.
    var recordCount: Int { copying.recordCount }
    /// Whether records are on their way that the brokers have not confirmed.
    var isWriting: Bool { copying.isWriting }
    /// How many records were in the copy already, behind the positions at the start.
    var foundCount: Int { copying.foundCount }
    /// The partitions that have got records which they had already.
    var doubled: Set<PartitionName> { copying.doubled }
    /// How far each partition is.
    var progress: [PartitionName: CopyProgress] { copying.progress }
    /// How many records there wait to be copied, as far as brokers have told.
    var lag: Int64 { copying.lag }
    /// Where the partitions there end, as far as brokers have told.
    var sourceEnds: [PartitionName: Int64] { copying.sourceEnds }

    /// How many offsets of the source are not written yet that are before some ends.
    func lag(to ends: [PartitionName: Int64]) -> Int64 {
        progress.reduce(0) { $0 + max(0, (ends[$1.key] ?? 0) - $1.value.source) }
    }

    /// Writes further records, such as positions; a failure is that of the session.
    func send(_ records: [OutgoingRecord]) async throws(KafkaClientError) {
        try await producer.send(records)
    }

    /// Waits until everything is written that was read or sent.
    func flush() async { await producer.flush() }

    /// Reads nothing more.
    func stop() async { await copying.consumer?.stop() }

    /// Ends at once.
    func close() async {
        await stop()
        await producer.close()
    }
}

/// What both event loops share.
private final class Copying: Sendable {
    private struct Partition {
        var progress: CopyProgress
        var tail: CopiedTail
        /// Where the copy ended when the session began.
        let end: Int64
        /// The end of the source, as the last answer had it.
        var sourceEnd: Int64 = 0
        var foundCount = 0
        /// How many records were handed to the producer.
        var sentCount: Int64 = 0
    }

    private struct State {
        var partitions: [PartitionName: Partition] = [:]
        var bytesInFlight = 0
        var isPaused = false
        var failure: CopySession.Failure?
        /// Whether a batch was not written: what is written behind it does not count.
        var hasLostBatch = false
        var recordCount = 0
        var consumer: Consumer?
    }

    /// Beyond this the source is not asked for more, until half of it is written.
    private static let bytesInFlightMax = 64 << 20

    private let state: Mutex<State>
    private let limits: [String: Int]
    private let sourceID: String

    init(
        _ starts: [PartitionName: CopyStart],
        _ tails: [PartitionName: CopiedTail],
        _ limits: [String: Int],
        _ sourceID: String
    ) {
        self.limits = limits
        self.sourceID = sourceID
        var state = State()
        for (name, start) in starts {
            let tail = tails[name] ?? CopiedTail()
            let end = start.tail.upperBound
            state.partitions[name] = Partition(
                progress: CopyProgress(
                    source: start.source,
                    target: tail.isEmpty ? end : start.tail.lowerBound,
                    map: start.map
                ),
                tail: tail,
                end: end
            )
            state.partitions[name]?.progress.epoch = start.epoch
            state.partitions[name]?.progress.time = start.time
        }
        self.state = Mutex(state)
    }

    var consumer: Consumer? { state.withLock { $0.consumer } }
    var failure: CopySession.Failure? { state.withLock { $0.failure } }
    var hasLostRecords: Bool {
        state.withLock { state in state.partitions.values.contains { $0.progress.hasLostRecords } }
    }
    var recordCount: Int { state.withLock { $0.recordCount } }
    var isWriting: Bool { state.withLock { $0.bytesInFlight > 0 } }
    var foundCount: Int { state.withLock { $0.partitions.values.reduce(0) { $0 + $1.foundCount } } }
    var doubled: Set<PartitionName> {
        state.withLock { Set($0.partitions.lazy.filter(\.value.tail.hasDoubles).map(\.key)) }
    }
    var progress: [PartitionName: CopyProgress] {
        state.withLock { $0.partitions.mapValues(\.progress) }
    }
    var sourceEnds: [PartitionName: Int64] {
        state.withLock { $0.partitions.mapValues(\.sourceEnd) }
    }
    var lag: Int64 {
        state.withLock { state in
            state.partitions.values.reduce(0) { $0 + max(0, $1.sourceEnd - $1.progress.source) }
        }
    }

    func attach(_ consumer: Consumer) {
        state.withLock {
            $0.consumer = consumer
            if $0.isPaused { consumer.pause(true) }
        }
    }

    // MARK: On the source's event loop

    func take(_ event: ConsumerEvent, _ producer: Producer) {
        switch event {
        case .batch(let batch):
            do throws(KafkaClientError) {
                for copy in try copies(batch) {
                    // The report tells both: the count in the upper half, the size in the lower.
                    let tag = UInt64(copy.recordCount) << 32 | UInt64(copy.size)
                    producer.onLoop {
                        // A producer that was closed has reported why.
                        _ = $0.append(copy, to: batch.partition, tag: tag)
                    }
                }
            } catch {
                fail(batch.partition, error)
            }
        case .failed(let partition, .refused(.offsetOutOfRange, nil)):
            let message = "records of \(partition) were deleted there before they were read"
            fail(partition, .refused(.offsetOutOfRange, message: message))
        case .failed(let partition, let error): fail(partition, error)
        case .end(let partition, let offset):
            // Compaction may have left nothing before the end.
            state.withLock { state in
                // After a failure batches are dropped, and the next session has to read them again.
                guard state.failure == nil else { return }
                state.partitions[partition]?.progress.skip(to: offset)
            }
        }
    }

    /// What of a batch must be written.
    private func copies(_ batch: FetchedBatch) throws(KafkaClientError) -> [BatchCopy] {
        try state.withLock { state throws(KafkaClientError) in
            // Taken out, so that it is changed where it lies.
            guard state.failure == nil,
                var partition = state.partitions.removeValue(forKey: batch.partition)
            else { return [] }
            defer { state.partitions[batch.partition] = partition }
            partition.sourceEnd = batch.highWatermark
            // A recovery there gives the same offsets to other records, in a new epoch.
            if batch.hasRecords, batch.epoch > partition.progress.epoch ?? .max {
                partition.tail.stopPassingOver()
            }
            partition.progress.epoch = partition.progress.epoch.map { max($0, batch.epoch) }
            partition.progress.read(batch, now: Terminal.wallClockMilliseconds)
            let from = try Self.passOver(&partition, batch)
            let limit = limits[batch.partition.topic] ?? MessageSize.bytesMax
            let parts = try BatchCopy.parts(of: batch, from: from, bytesMax: limit)
            if parts.isEmpty { partition.progress.skip(to: batch.next) }
            var claimed: [BatchCopy] = []
            for part in parts {
                let end = partition.end &+ partition.sentCount
                claimed.append(part.copy.claiming(end, from: sourceID))
                partition.sentCount += Int64(part.copy.recordCount)
                partition.progress.send(part.copy, next: part.next)
                state.bytesInFlight += part.copy.size
            }
            if state.bytesInFlight > Self.bytesInFlightMax, !state.isPaused {
                state.isPaused = true
                state.consumer?.pause(true)
            }
            return claimed
        }
    }

    /// Passes over the records that are copied already; gives the offset of the first that is not.
    private static func passOver(
        _ partition: inout Partition,
        _ batch: FetchedBatch
    ) throws(KafkaClientError) -> Int64 {
        guard !partition.tail.isEmpty else {
            if partition.tail.looksForDoubles {
                partition.tail.noteCopied(try batch.records()[...])
            }
            return 0
        }
        defer { if partition.tail.isEmpty { partition.progress.begin(at: partition.end) } }
        let records = try batch.records()
        for (index, record) in records.enumerated() {
            guard let place = partition.tail.find(record) else {
                partition.tail.noteCopied(records[index...])
                return record.offset
            }
            partition.progress.found(record.offset, at: place)
            partition.foundCount += 1
        }
        return batch.next
    }

    private func fail(_ partition: PartitionName?, _ error: KafkaClientError) {
        state.withLock {
            $0.failure = $0.failure ?? CopySession.Failure(partition: partition, error: error)
        }
    }

    // MARK: On the target's event loop

    func take(_ report: DeliveryReport, of producer: LoopProducer) {
        let isPosition = report.partition.topic == PositionTopic.name
        let tag = report.tags.first ?? 0
        let isFirstFailure = state.withLock { state in
            if !isPosition { state.bytesInFlight -= Int(tag & 0xffff_ffff) }
            guard !state.hasLostBatch else { return false }
            if let error = report.error {
                state.hasLostBatch = true
                state.failure =
                    state.failure
                    ?? CopySession.Failure(
                        partition: isPosition ? nil : report.partition,
                        error: error
                    )
                return true
            }
            guard !isPosition else { return false }
            state.partitions[report.partition]?.progress.written(at: report.baseOffset)
            state.recordCount += Int(tag >> 32)
            if state.isPaused, state.bytesInFlight < Self.bytesInFlightMax / 2 {
                state.isPaused = false
                state.consumer?.pause(false)
            }
            return false
        }
        // Nothing behind the batch may be written before it.
        if isFirstFailure { producer.close() }
    }
}
