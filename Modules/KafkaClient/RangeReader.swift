public import Model
import NIOCore
import RecordBatch
import Synchronization

extension ClusterClient {
    /// Reads partitions from one offset up to another one, and ends.
    ///
    /// - Parameters:
    ///   - ranges: what to read; an end must not be behind that of the partition.
    ///   - isCommittedOnly: whether to leave out what transactions have not committed. One that is
    ///     open is waited for.
    ///   - topicIDs: as ``ConsumerOptions/topicIDs``.
    ///   - stopsAtDamage: whether damaged records end all reading, not only that of their
    ///     partition.
    ///   - handler: takes each batch, in the order of its partition; called on the client's event
    ///     loop, which it may block. The last batch may reach beyond the end.
    /// - Returns: the partitions that were read only up to damaged or unreadable records.
    /// - Throws: what the handler throws; ``KafkaClientError`` when a partition cannot be read, or
    ///   when nothing comes for as long as an operation may take.
    @discardableResult
    public func read(
        _ ranges: [PartitionName: Range<Int64>],
        isCommittedOnly: Bool = false,
        topicIDs: [String: UniqueID] = [:],
        stopsAtDamage: Bool = true,
        _ handler: @escaping @Sendable (FetchedBatch) throws -> Void
    ) async throws -> [PartitionName] {
        let open = ranges.filter { !$0.value.isEmpty }
        guard !open.isEmpty else { return [] }
        var options = ConsumerOptions()
        options.isCommittedOnly = isCommittedOnly
        options.topicIDs = topicIDs
        // The consumer needs to know who leads.
        _ = try await describe(topics: Set(open.keys.map(\.topic)).sorted())
        let reading = RangeReading(open.mapValues(\.upperBound), stopsAtDamage, handler)
        let starts = open.map { ($0.key, $0.value.lowerBound) }
        var lastLook = self.options.now()
        let consumer = await Consumer(self, from: starts, options: options) { reading.take($0) }
        var (seen, since) = (0, lastLook)
        while !reading.isDone {
            do {
                try await Task.sleep(for: .milliseconds(10))
            } catch {
                await consumer.stop()
                throw error
            }
            // Time in which the handler has blocked, or the process was stopped, does not count.
            // A smaller request, after an answer that was cut off, gets its own time.
            let reductions = await consumer.reductionCount()
            let (count, now) = (reading.batchCount + reductions, self.options.now())
            let passed = now - lastLook
            lastLook = now
            if passed > .seconds(1) { since = since + passed }
            if count != seen { (seen, since) = (count, now) }
            if now - since > self.options.deadline {
                await waitForArrivingRecords()
                let later = await consumer.reductionCount()
                guard reading.batchCount + later == seen, !Task.isCancelled else { continue }
                // With several copies, brokers hope for a repair and never call records corrupt.
                if !stopsAtDamage { reading.leaveOut(await consumer.unreadable()) }
                reading.giveUp()
            }
        }
        await consumer.stop()
        if let failure = reading.failure { throw failure }
        return reading.damaged
    }
}

/// What is left to read, and what went wrong.
private final class RangeReading: Sendable {
    private struct State {
        var ends: [PartitionName: Int64]
        var batchCount = 0
        var damaged: [PartitionName] = []
        var failure: (any Error)?
    }

    private let state: Mutex<State>
    private let stopsAtDamage: Bool
    private let handler: @Sendable (FetchedBatch) throws -> Void

    init(
        _ ends: [PartitionName: Int64],
        _ stopsAtDamage: Bool,
        _ handler: @escaping @Sendable (FetchedBatch) throws -> Void
    ) {
        state = Mutex(State(ends: ends))
        self.stopsAtDamage = stopsAtDamage
        self.handler = handler
    }

    var isDone: Bool { state.withLock { $0.ends.isEmpty || $0.failure != nil } }
    var batchCount: Int { state.withLock { $0.batchCount } }
    var damaged: [PartitionName] { state.withLock { $0.damaged } }
    var failure: (any Error)? { state.withLock { $0.failure } }

    /// Called on one event loop only, so that batches are handled in order.
    func take(_ event: ConsumerEvent) {
        switch event {
        case .batch(let batch):
            let end = state.withLock { $0.failure == nil ? $0.ends[batch.partition] : nil }
            guard let end else { return }
            guard batch.header.baseOffset.rawValue < end else {
                // Compaction has left nothing before the end.
                return state.withLock { $0.ends[batch.partition] = nil }
            }
            do {
                try handler(batch)
                let isLast = batch.header.lastOffset.rawValue >= end - 1
                state.withLock {
                    $0.batchCount += 1
                    if isLast { $0.ends[batch.partition] = nil }
                }
            } catch {
                fail(error)
            }
        case .failed(let partition, .refused(.corruptMessage, _)):
            guard state.withLock({ $0.ends[partition] != nil }) else { return }
            if stopsAtDamage {
                let message = "\(partition) has damaged records"
                return fail(KafkaClientError.refused(.corruptMessage, message: message))
            }
            leaveOut([partition])
        case .failed(let partition, .refused(.offsetOutOfRange, nil)):
            let message = "records of \(partition) were deleted before they were read"
            take(.failed(partition, .refused(.offsetOutOfRange, message: message)))
        case .failed(let partition, let error):
            if state.withLock({ $0.ends[partition] != nil }) { fail(error) }
        case .end(let partition, let offset):
            state.withLock { state in
                if let end = state.ends[partition], offset >= end { state.ends[partition] = nil }
            }
        }
    }

    /// Reads no more of damaged partitions; those that have reached their ends are whole.
    func leaveOut(_ partitions: [PartitionName]) {
        state.withLock { state in
            for partition in partitions where state.ends[partition] != nil {
                state.damaged.append(partition)
                state.ends[partition] = nil
            }
        }
    }

    func giveUp() {
        let name = state.withLock { $0.ends.keys.first }
        if let name { fail(KafkaClientError.timedOut("\(name) brings nothing more")) }
    }

    private func fail(_ error: any Error) {
        state.withLock { $0.failure = $0.failure ?? error }
    }
}
