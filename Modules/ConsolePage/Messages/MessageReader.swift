import ClusterView
import KafkaClient
import Model
import NIOCore
import RecordBatch

/// Reads stretches of partitions forwards or backwards, and merges their records by time.
///
/// - Invariant: whatever ends the reading, each partition's ``Lane/rest`` holds exactly the offsets
///   that were neither given out nor passed over by the search.
struct MessageReader {
    typealias Fetch = ([(PartitionName, Int64)]) async -> ClusterClient.Peeked

    /// One partition.
    struct Lane {
        let name: PartitionName
        /// The offsets that were not looked at yet.
        fileprivate var unread: Range<Int64>
        /// How many offsets the next fetch goes back.
        fileprivate var window: Int64 = 1
        /// What was found and not given out, the next one last.
        fileprivate var found: [ShownMessage] = []
        fileprivate var hasFailed = false

        init(_ name: PartitionName, _ range: Range<Int64>) {
            self.name = name
            unread = range
        }

        /// What a later request has to read.
        var rest: Range<Int64> {
            guard let next = found.last?.offset else { return unread }
            return min(next, unread.lowerBound)..<max(next + 1, unread.upperBound)
        }

        fileprivate var needsFetch: Bool { found.isEmpty && !unread.isEmpty && !hasFailed }
    }

    /// The most bytes that the records of a compressed batch may take.
    static let batchBytesMax = 16 << 20
    /// So many headers of a message are read: millions would take half a gigabyte of memory.
    private static let headersMax = 1_000
    private static let windowMax: Int64 = 1 << 40
    /// What is left of the work that one request may cause, in bytes that are decoded.
    var bytesLeft = 32 << 20
    var deadline = ContinuousClock.now + .seconds(2)

    private(set) var lanes: [Lane]
    /// How many records were looked at.
    private(set) var recordCount = 0
    /// What could not be read, in sentences.
    private(set) var gaps: [String] = []
    /// The first error of a partition.
    private(set) var failure: KafkaClientError?
    private var hasAdvanced = false
    private let isBackwards: Bool
    private let limit: Int
    private let search: TextSearch?

    init(_ lanes: [Lane], isBackwards: Bool, limit: Int, search: TextSearch?) {
        self.lanes = lanes
        self.isBackwards = isBackwards
        self.limit = limit
        self.search = search
        let window = search == nil ? min(limit, max(4, limit * 2 / max(1, lanes.count))) : 500
        for place in lanes.indices { self.lanes[place].window = Int64(window) }
    }

    /// Reads until there are enough messages, there are no more, or the work is used up.
    mutating func read(_ fetch: Fetch) async -> [ShownMessage] {
        var messages: [ShownMessage] = []
        while messages.count < limit {
            let hungry = lanes.indices.filter { lanes[$0].needsFetch }
            // Each request has to get somewhere, however late it is.
            if !hungry.isEmpty, bytesLeft > 0, !hasAdvanced || .now < deadline {
                take(await fetch(hungry.map { (lanes[$0].name, start(of: lanes[$0])) }), hungry)
                continue
            }
            let heads = lanes.indices.compactMap { place in
                lanes[place].found.last.map { (place: place, time: $0.time) }
            }
            let next = heads.min { isBackwards ? $0.time > $1.time : $0.time < $1.time }
            guard let next else { break }
            messages.append(lanes[next.place].found.removeLast())
        }
        return messages
    }

    private func start(of lane: Lane) -> Int64 {
        let first = lane.unread.lowerBound
        return isBackwards ? max(first, lane.unread.upperBound - lane.window) : first
    }

    private mutating func take(_ answers: ClusterClient.Peeked, _ places: [Int]) {
        // Then no answer was full, and there is nothing more.
        let areEmpty = answers.values.allSatisfy { (try? $0.get())?.isEmpty ?? true }
        for place in places where bytesLeft > 0 {
            var lane = lanes[place]
            switch answers[lane.name] ?? .success([]) {
            case .failure(let error):
                lane.hasFailed = true
                failure = failure ?? error
                note("Partition \(lane.name.partition) cannot be read: \(error)")
            case .success(let batches) where batches.isEmpty:
                guard areEmpty else { break }
                let (first, end) = (lane.unread.lowerBound, lane.unread.upperBound)
                lane.unread = isBackwards ? first..<start(of: lane) : end..<end
                lane.window = min(lane.window * 4, Self.windowMax)
            case .success(let batches):
                if isBackwards { goBack(&lane, batches) } else { goOn(&lane, batches) }
            }
            if lane.hasFailed || lane.unread != lanes[place].unread { hasAdvanced = true }
            lanes[place] = lane
        }
    }

    private mutating func goOn(_ lane: inout Lane, _ batches: [FetchedBatch]) {
        var found: [ShownMessage] = []
        for batch in batches where found.count < limit && bytesLeft > 0 && !lane.unread.isEmpty {
            found += messages(of: batch, in: lane.unread, countMax: limit - found.count)
            let next = found.count == limit ? found[limit - 1].offset + 1 : batch.next
            lane.unread = lane.unread.clamped(to: next..<Int64.max)
        }
        lane.found = found.reversed()
    }

    private mutating func goBack(_ lane: inout Lane, _ batches: [FetchedBatch]) {
        let (start, end) = (start(of: lane), lane.unread.upperBound)
        if let reached = batches.last?.next, reached < end {
            // The answer was full before the newest records: the window shrinks to half or less.
            lane.window = max(1, min(end - reached, reached - start))
            return
        }
        var found: [ShownMessage] = []
        var reached = start
        for (place, batch) in batches.enumerated().reversed() {
            found = messages(of: batch, in: start..<end, countMax: limit - found.count) + found
            if found.count == limit {
                reached = found[0].offset
            } else if bytesLeft <= 0, place > 0 {
                reached = batch.header.baseOffset.rawValue
            } else {
                continue
            }
            break
        }
        lane.unread = lane.unread.clamped(to: Int64.min..<reached)
        lane.found = found
        // Compaction and transactions leave offsets without records.
        lane.window = min(lane.window * (found.isEmpty ? 4 : 2), Self.windowMax)
    }

    /// The first records of a batch that fit, or the last ones when reading backwards.
    private mutating func messages(
        of batch: FetchedBatch,
        in range: Range<Int64>,
        countMax: Int
    ) -> [ShownMessage] {
        guard batch.header.baseOffset.rawValue < range.upperBound else { return [] }
        let size = batch.bytes.readableBytes
        var kept = CircularBuffer<FetchedRecord>()
        var (count, plainBytes, isCut) = (0, 0, false)
        do {
            let limit = max(Self.batchBytesMax, size)
            let fits = try batch.forEachRecord(bytesMax: limit, headersMax: Self.headersMax) {
                record in
                if record.packedHeaders.count == Self.headersMax { isCut = true }
                plainBytes += 16 + (record.key?.count ?? 0) + (record.value?.count ?? 0)
                for header in record.packedHeaders {
                    plainBytes += 16 + header.key.count + (header.value?.count ?? 0)
                }
                guard range.contains(record.offset), isBackwards || kept.count < countMax else {
                    return
                }
                count += 1
                guard search?.isIn(record) ?? true else { return }
                kept.append(record)
                if kept.count > countMax { kept.removeFirst() }
            }
            if !fits {
                plainBytes = Self.batchBytesMax
                note(Self.tooLarge(batch))
            } else if isCut {
                plainBytes = Self.batchBytesMax
                note("Only the first \(Self.headersMax) headers of a message are read and counted.")
            }
        } catch {
            plainBytes = Self.batchBytesMax
            note("A batch is left out: \(error)")
        }
        recordCount += count
        bytesLeft -= max(size, plainBytes)
        return kept.map { ShownMessage($0, in: batch) }
    }

    /// Says that a batch holds more than ``batchBytesMax``.
    static func tooLarge(_ batch: FetchedBatch) -> String {
        "Offsets \(batch.header.baseOffset.rawValue) to \(batch.header.lastOffset.rawValue) of "
            + "partition \(batch.partition.partition) are too large for the console: their batch "
            + "has more than \(batchBytesMax >> 20) MiB when decompressed. "
            + "Read them with martlet consume."
    }

    private mutating func note(_ gap: String) { if gaps.count < 10 { gaps.append(gap) } }
}
