import ActivityLog
import Compression
import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import Telemetry

/// A fetch from partitions of this shard while its answer is gathered.
///
/// - Thread: the shard's event loop.
/// - Invariant: partitions are filled in the request's order. The first partition with data gives
///   at least one whole batch whatever the limits; later ones give what fits. If the first one is
///   read from disk, one later batch from memory may be larger than its partition's limit.
final class PendingFetch: WaitingFetch {
    /// The receiver of the fetched records.
    enum Asker {
        /// A client of this event loop, perhaps with a session.
        case client(KafkaRequest, FetchSession?)
        /// A `SpreadFetch`, on this shard or on another one.
        case shard(([FetchItem]) -> Void)
    }

    private let asker: Asker
    private var items: [FetchItem]
    /// In the order of `items`; nil for those that are not hosted here.
    private let partitions: [Partition?]
    private let broker: Broker
    private let limits: FetchLimits
    private var parked: ParkedFetch?
    /// Whether it answers early: another shard has enough, or its connection cannot wait.
    private var isHurried = false
    /// Whether it has answered without waiting for its read from disk.
    private var hasAbandonedRead = false
    /// What all items hold.
    private var bytes = 0
    /// The part of these bytes that was read from disk.
    private var coldBytes = 0
    /// What is counted for the read from disk that is under way.
    private var reservedBytes = 0
    /// The place of the first partition with data, if these are only on disk.
    private var coldFirst: Int?
    /// When it began to read committed records from disk.
    private var coldStart = NIODeadline.distantFuture
    /// How many reads from disk have brought a batch that was too large to be sent.
    private var wastedReads = 0

    /// After so many it answers with what it has.
    ///
    /// A full answer nearly always has some bytes left. Without this limit, a whole batch of each
    /// further partition would be read only to find that it does not fit.
    static let wastedReadsMax = 3

    init(
        _ broker: Broker,
        _ items: [FetchItem],
        _ partitions: [Partition?],
        _ limits: FetchLimits,
        for asker: Asker
    ) {
        self.broker = broker
        self.items = items
        self.partitions = partitions
        self.limits = limits
        self.asker = asker
    }

    /// The client's connection; nil for a part of a spread fetch.
    private var connection: KafkaConnection? {
        if case .client(let request, _) = asker { request.connection } else { nil }
    }

    /// Gathers what is there, and answers, reads from disk or parks.
    func look(mayPark: Bool) {
        bytes = 0
        guard !limits.isOverQuota, broker.memory.held <= limits.heldMax else { return answer() }
        // One batch can wake thousands of fetches, and TLS makes a copy of it for each.
        if let connection, broker.memory.refusesLongAnswer(to: connection) { return answer() }
        let bytesMax = min(limits.bytesMax, connection?.answerBytesMax ?? .max)
        var mustAnswer = false
        var mustRead = false
        for place in items.indices {
            let room = max(0, min(items[place].bytesMax, bytesMax - bytes))
            guard bytes == 0 || room > 0 else { break }
            switch find(place, room, isFirst: bytes == 0) {
            case .batches(let batches):
                items[place].batches = batches
                bytes += items[place].bytes
            case .cold:
                items[place].isCold = true
                if bytes == 0, !mustRead { coldFirst = place }
                mustRead = true
            case .failed(let error):
                items[place].error = error
                mustAnswer = true
            case .diverged(let end):
                items[place].divergence = end
                mustAnswer = true
            case .nearer(let replica):
                items[place].nearer = replica
                mustAnswer = true
            case .early(let error):
                // Waits like an empty partition; if time runs out, the client asks elsewhere.
                if !mayPark, !isHurried { items[place].error = error }
            }
        }
        if mustRead {
            if limits.readsCommitted { coldStart = .now() }
            return readCold(from: 0, bytesMax: bytesMax)
        }
        guard mayPark, !mustAnswer, !hasEnough(min(limits.bytesMin, bytesMax)) else {
            return answer()
        }
        park(bytesFound: bytes)
    }

    /// Whether the partitions have the minimum of bytes that the client waits for.
    ///
    /// A partition whose next batch does not fit counts with its whole limit, as in Kafka. Answers
    /// hold only whole batches, so no wait would fill the rest.
    private func hasEnough(_ bytesMin: Int) -> Bool {
        guard bytes > 0, bytes < bytesMin else { return bytes >= bytesMin }
        var counted = 0
        for (item, partition) in zip(items, partitions) {
            guard let partition else { continue }
            let end = limits.readsCommitted ? partition.lastStableOffset : partition.highWatermark
            let hasMore = (item.endOffset ?? item.offset) < end
            counted += hasMore ? max(item.bytes, item.bytesMax) : item.bytes
        }
        return counted >= bytesMin
    }

    private func find(_ place: Int, _ room: Int, isFirst: Bool) -> FetchFind {
        let item = items[place]
        guard !item.isDenied else { return .failed(item.error) }
        guard let partition = partitions[place] else {
            return .failed(broker.absenceError(item.topic, item.partitionID))
        }
        // Older clients may not know the codec that all batches are stored with.
        guard limits.version >= 10 || partition.recordRules.codec != .zstd else {
            return .failed(.unsupportedCompressionType)
        }
        let find = partition.find(
            item,
            bytesMax: room,
            mayFollow: !limits.rack.isEmpty,
            readsCommitted: limits.readsCommitted
        )
        switch find {
        case .batches, .cold:
            if !item.staysHere,
                let nearer = broker.nearerReplica(of: partition, limits, item.offset)
            {
                return .nearer(nearer)
            }
            guard case .batches(let batches) = find, !isFirst, let first = batches.first,
                first.count > room
            else { return find }
            return .batches([])
        default: return find
        }
    }

    /// Gives an error to an item whose client would wrongly think that it has read everything,
    /// since the high watermark is old or missing.
    ///
    /// That is an item which was not looked at, or which would have waited if it were alone.
    private func refuseIfEndIsUnknown(_ place: Int) {
        let item = items[place]
        guard !item.hasNews, item.bytes == 0 else { return }
        guard let partition = partitions[place] else {
            items[place].error = broker.absenceError(item.topic, item.partitionID)
            return
        }
        if partition.leadership.isLeader {
            // Clients pause after an error, so a new leader gives one only if it must. There is no
            // need if the client can see that more will come, or if it has the whole log.
            let end = limits.readsCommitted ? partition.lastStableOffset : partition.highWatermark
            let missesNothing = max(item.offset, partition.highWatermark) >= partition.knownEnd
            if item.offset < end || missesNothing { return }
        } else if !limits.rack.isEmpty, partition.isFollowing {
            return
        }
        items[place].error = .notLeaderOrFollower
    }

    private func answer() {
        for (place, partition) in partitions.enumerated() {
            if partition?.isConfirmedLeader != true { refuseIfEndIsUnknown(place) }
            guard let partition else { continue }
            if partition.abortedGone.since >= coldStart {
                // Aborted transactions were forgotten during the read, so their records could pass
                // for committed ones. The client gets nothing, and asks again.
                bytes -= items[place].bytes
                items[place].clear()
            }
            bytes -= items[place].finish(with: partition, readsCommitted: limits.readsCommitted)
            let uncounted = max(0, items[place].bytes - items[place].countedBytes)
            items[place].countedBytes += uncounted
            partition.traffic.bytesOut &+= Int64(uncounted)
        }
        switch asker {
        case .client(let request, let session):
            // From now on the bytes from disk count as memory of the answer.
            if coldBytes > 0 { reserve(-coldBytes) }
            broker.metrics.fetched(bytes: bytes)
            FetchResponseWriter.answer(request, items, session, broker)
        case .shard(let take):
            // All of it counts until the other shard has answered: see `SpreadFetch`.
            broker.memory.change(by: bytes - coldBytes)
            take(items)
        }
    }
}

// MARK: Waiting

extension PendingFetch {
    private func park(bytesFound: Int) {
        for place in items.indices { items[place].batches = [] }
        var waits: [ParkedFetch.Item] = []
        for (place, partition) in partitions.enumerated() {
            guard let partition else { continue }
            waits.append(
                ParkedFetch.Item(
                    partition,
                    readsCommitted: limits.readsCommitted,
                    bytesMax: items[place].bytesMax
                )
            )
        }
        let missing = max(1, limits.bytesMin - bytesFound)
        let parked = ParkedFetch(items: waits, bytesMissing: missing) { self.wakeInTurn() }
        self.parked = parked
        if let connection {
            connection.parkedFetch = self
            broker.metrics.fetchesWaiting.add(1)
        }
        broker.shard.purgatory.park(parked, wait: limits.deadline - .now())
    }

    /// Wakes it, or queues it if it has many partitions: one record may wake many such fetches.
    private func wakeInTurn() {
        guard items.count >= WideTurns.wakePartitionsMin else { return wake() }
        let isWide = items.count >= WideTurns.partitionsMin
        let turns = isWide ? broker.shard.wideTurns : broker.shard.wakeTurns
        if turns.runNow(wake) { return }
        // `parked` keeps it alive until it is woken, hurried or given up.
        turns.runLater(for: connection?.peer ?? "") { [weak self] in
            if self?.parked != nil { self?.wake() }
        }
    }

    private func wake() {
        unpark()
        look(mayPark: false)
    }

    private func unpark() {
        parked = nil
        guard let connection else { return }
        connection.parkedFetch = nil
        broker.metrics.fetchesWaiting.add(-1)
    }

    /// Answers with what there is, if it waits for more.
    func hurry() {
        guard let parked else { return }
        broker.shard.purgatory.cancel(parked)
        isHurried = true
        wake()
    }

    /// Ends a fetch that waits and whose client is gone.
    func giveUp() {
        guard let parked else { return }
        broker.shard.purgatory.cancel(parked)
        unpark()
        switch asker {
        case .client(let request, _): request.answerNothing()
        // The result is no longer needed.
        case .shard(let take): take([])
        }
    }
}

// MARK: Cold reads

extension PendingFetch {
    /// Counts memory for what is read from disk.
    private func reserve(_ bytes: Int) {
        if let connection { connection.reserve(bytes) } else { broker.memory.change(by: bytes) }
    }

    /// Whether a first batch cannot be kept that is larger than the room for it.
    private var lacksMemory: Bool {
        if let connection { return broker.memory.refusesLongAnswer(to: connection) }
        return broker.memory.isFarOverBudget && broker.memory.held > limits.heldMax
    }

    /// Whether an item has records on disk that are not known to be too large for this answer.
    private func isWorthReading(_ place: Int, _ bytesMax: Int) -> Bool {
        let item = items[place]
        guard place != coldFirst, bytes > 0, let known = partitions[place]?.unsentBatch,
            known.offset == item.offset
        else { return item.isCold }
        return item.isCold && known.bytes <= min(item.bytesMax, bytesMax - bytes)
    }

    /// Reads the cold partitions one after the other, each with the room that is left.
    private func readCold(from start: Int, bytesMax: Int) {
        guard wastedReads < Self.wastedReadsMax,
            let place = (start..<items.count).first(where: { isWorthReading($0, bytesMax) }),
            let partition = partitions[place]
        else { return answer() }
        // The first partition with data gets its full room, whatever later ones found in memory.
        let taken = place == coldFirst ? 0 : bytes
        let room = min(items[place].bytesMax, bytesMax - taken)
        guard room > 0 || taken == 0 else { return answer() }
        // The first batch is read whole, however little room there is. If only the room counted,
        // a crowd of consumers would begin reads for many times the memory.
        reservedBytes = max(room, partition.coldBatchBytes)
        reserve(reservedBytes)
        if partition.leadership.isLeader {
            partition.readingFetches[ObjectIdentifier(self)] = { [weak self] in
                self?.abandonRead(place)
            }
        }
        partition.readColdRecords(
            from: items[place].offset,
            bytesMax: max(1, room),
            readsCommitted: limits.readsCommitted
        ) { result in
            guard !self.hasAbandonedRead else { return }
            partition.readingFetches[ObjectIdentifier(self)] = nil
            self.coldReadReturned(place, result, room: room, bytesMax: bytesMax)
        }
    }

    /// Sends the client to the new leader while the disk is stuck; see `Shard.leaveStuckReaders`.
    private func abandonRead(_ place: Int) {
        hasAbandonedRead = true
        items[place].error = .notLeaderOrFollower
        reserve(-reservedBytes)
        answer()
    }

    private func coldReadReturned(
        _ place: Int,
        _ result: Result<ByteBuffer, RaftLogError>,
        room: Int,
        bytesMax: Int
    ) {
        var taken = 0
        switch result {
        case .success(let records)
        where place != coldFirst && bytes > 0 && records.readableBytes > room:
            wastedReads += 1
            partitions[place]?.unsentBatch = (items[place].offset, records.readableBytes)
        case .success(let records) where records.readableBytes > room && lacksMemory:
            wastedReads += 1
        case .success(let records):
            items[place].records = records
            taken = records.readableBytes
        case .failure(let error):
            items[place].error =
                partitions[place]?.readFailed(error, at: items[place].offset) ?? .kafkaStorageError
        }
        bytes += taken
        coldBytes += taken
        reserve(taken - reservedBytes)
        items[place].isCold = false
        if place == coldFirst, taken > 0 { dropBatches(behind: place, toFit: bytesMax) }
        // Without a budget, the reads of many fetches could keep the loop from its sockets.
        broker.shard.coldReadBudget.run { self.readCold(from: place + 1, bytesMax: bytesMax) }
    }

    /// Drops what later partitions have from memory, beginning with the last, until the rest fits.
    private func dropBatches(behind first: Int, toFit bytesMax: Int) {
        for place in (first + 1..<items.count).reversed() where bytes > bytesMax {
            bytes -= items[place].bytes
            items[place].batches = []
        }
    }
}
