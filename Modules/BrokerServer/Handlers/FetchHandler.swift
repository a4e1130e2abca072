import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// Fetch: record batches, waiting for them if need be.
///
/// They come from partitions that this broker leads. To a client that names its rack they come from
/// partitions that it follows, too, as far as it has applied them (KIP-392).
enum FetchHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let isLong = reader.bytesLeft > ClientMemory.smallMax
        var body = try FetchRequest(reading: &reader, version: request.version)
        // If it waited for records, the half-read requests that wait for its memory would time out.
        if isLong, broker.memory.isAwaited(request.connection) { body.maxWaitMs = 0 }
        let session: FetchSession?
        do throws(KafkaError) {
            session = try FetchSession.find(for: body, request, broker)
        } catch {
            return FetchResponseWriter.refuse(request, error)
        }
        var wanted = WantedPartitions(broker, request)
        if let session {
            for (partition, topic) in session.wanted { wanted.add(partition, of: topic) }
        } else {
            wanted.reserve(body.topics.reduce(0) { $0 + $1.partitions.count })
            var seen: [FetchedTopic: Set<Int32>] = [:]
            for var topic in body.topics {
                let named = broker.topic(of: topic, request)
                // Each repetition would get a list of aborted transactions, which no limit counts.
                if body.isolationLevel == 1, body.topics.count > 1 || topic.partitions.count > 1 {
                    var numbers = seen.removeValue(forKey: named) ?? []
                    topic.partitions = topic.partitions.filter {
                        numbers.insert($0.partition).inserted
                    }
                    seen[named] = numbers
                }
                for partition in topic.partitions { wanted.add(partition, of: named) }
            }
        }
        let limits = FetchLimits(request, body)
        let items = wanted.items
        if wanted.areSpread {
            return SpreadFetch(broker, request, session, items, limits).begin()
        }
        let asker = PendingFetch.Asker.client(request, session)
        let pending = PendingFetch(broker, items, wanted.partitions, limits, for: asker)
        pending.look(mayPark: body.maxWaitMs > 0 && !items.isEmpty)
    }
}

/// A topic as a fetch names it: by its name, or from version 13 on by its id.
struct FetchedTopic: Hashable, Sendable {
    /// Empty if nobody here knows a topic with the id.
    var name: String
    /// Zero if the request has none.
    var id = UniqueID.zero

    /// Whether both are named by the same bytes; unlike `==`, this is quick for any name.
    func isSpelled(like other: FetchedTopic) -> Bool {
        id == other.id && name.hasBytes(of: other.name)
    }
}

/// The partitions that one fetch wants, and where they are.
private struct WantedPartitions {
    private(set) var items: [FetchItem] = []
    /// In the order of `items`; nil for those that are not hosted on this event loop.
    private(set) var partitions: [Partition?] = []
    /// Whether other event loops host some of them.
    private(set) var areSpread = false
    private let broker: Broker
    private let request: KafkaRequest
    private var topic: FetchedTopic?
    private var hosted: HostedTopic?
    /// Why the client gets nothing of the topic; nil if it may read it.
    private var refusal: KafkaError?

    init(_ broker: Broker, _ request: KafkaRequest) {
        self.broker = broker
        self.request = request
    }

    mutating func reserve(_ count: Int) {
        items.reserveCapacity(count)
        partitions.reserveCapacity(count)
    }

    mutating func add(_ wanted: FetchRequest.FetchTopic.FetchPartition, of topic: FetchedTopic) {
        if self.topic?.isSpelled(like: topic) != true {
            self.topic = topic
            hosted = broker.hostedTopic(topic, request.connection)
            // Without a name the topic is unknown here, and there is nothing to protect.
            let name = hosted?.name ?? topic.name
            let mayRead = name.isEmpty || request.allows(.read, .topic(name))
            // Also for a hidden topic: a consumer that hears of an unknown id gives its partitions
            // up, and looks for the topic again only minutes later.
            refusal = mayRead ? nil : .topicAuthorizationFailed
        }
        var item = FetchItem(topic, wanted)
        if let refusal {
            (item.error, item.isDenied) = (refusal, true)
            items.append(item)
            return partitions.append(nil)
        }
        let partition = hosted?.partition(wanted.partition)
        let client = ObjectIdentifier(request.connection)
        item.staysHere = broker.clients.returned.hasReturned(client, item)
        if let group = broker.groupElsewhere(topic.name, wanted.partition, besides: partition),
            topic.id == .zero || broker.elsewhere[group]?.identity.topicID.id == topic.id
        {
            item.groupElsewhere = group
            areSpread = true
        }
        items.append(item)
        partitions.append(partition)
    }
}

/// What is wanted of one partition, and what was found there: values only.
struct FetchItem: Sendable {
    let topic: FetchedTopic
    let partitionID: Int32
    /// The partition's group, if another shard than the connection's hosts it.
    var groupElsewhere: RaftGroupID?
    let offset: Offset
    let bytesMax: Int
    let clientEpoch: Int32
    /// The leader epoch of the last record that the client has, if it says so; else -1.
    let lastEpoch: Int32
    var error = KafkaError.none
    /// Whether the client may not read the topic.
    var isDenied = false
    /// Where the client's log begins to differ from this one, if it does.
    var divergence: EpochEnd?
    /// The replica that the client is to ask instead, since it is in the same rack.
    var nearer: BrokerID?
    /// Whether the client came back from that replica without records; the leader serves it then.
    var staysHere = false
    /// Batches from the log's tail.
    var batches: [BatchPayload] = []
    /// Batches from disk, in place of `batches`.
    var records: ByteBuffer?
    /// Whether there are batches, but only on disk.
    var isCold = false
    /// The first offset that consumers do not see yet, when it was answered; or -1.
    var highWatermark: Int64 = -1
    /// The first offset that clients see, when it was answered; or -1.
    var logStartOffset: Int64 = -1
    /// The offset up to which all transactions have ended, when it was answered; or -1.
    var lastStableOffset: Int64 = -1
    /// The aborted transactions among what was found, for a client with `read_committed`.
    var aborted: [AbortedTransaction] = []
    /// The bytes that the partition's traffic has counted: a spread fetch may find them again.
    var countedBytes = 0

    init(_ topic: FetchedTopic, _ wanted: FetchRequest.FetchTopic.FetchPartition) {
        self.topic = topic
        partitionID = wanted.partition
        offset = Offset(wanted.fetchOffset)
        bytesMax = Int(max(0, wanted.partitionMaxBytes))
        clientEpoch = wanted.currentLeaderEpoch
        lastEpoch = wanted.lastFetchedEpoch
    }

    var bytes: Int {
        batches.reduce(records?.readableBytes ?? 0) { $0 + $1.count }
    }

    /// Whether there is an error or other news that the client must hear at once.
    var hasNews: Bool { error != .none || divergence != nil || nearer != nil }

    /// The offset after the last record that was found; nil if none was.
    var endOffset: Offset? {
        if records == nil { return batches.last.map { $0.baseOffset + Int64($0.offsetCount) } }
        var end: Offset?
        forEachColdBatch { end = $0.baseOffset + Int64($0.offsetCount) }
        return end
    }

    /// Goes through the batches from disk, which are whole and follow each other.
    private func forEachColdBatch(_ body: (RecordBatchHeader) -> Void) {
        guard var records else { return }
        while let header = records.withUnsafeReadableBytes({ RecordBatchHeader($0) }),
            header.length >= 0, header.batchSize <= records.readableBytes
        {
            body(header)
            records.moveReaderIndex(forwardBy: header.batchSize)
        }
    }

    /// Leaves out the aborted transactions of which the batches from disk have no records.
    ///
    /// KafkaJS takes only one transaction from the list for each record. Where cleaning has left
    /// just the markers, it would miss an end, and drop what that producer has committed since.
    private mutating func dropAbortedWithoutRecords() {
        var written: [Int64: [Offset]] = [:]
        forEachColdBatch { header in
            guard header.recordCount > 0, !header.attributes.contains(.control) else { return }
            written[header.producerID, default: []].append(header.lastOffset)
        }
        aborted.removeAll { transaction in
            let offsets = written[transaction.producerID] ?? []
            let first = offsets.firstPosition { $0 >= transaction.firstOffset }
            return first == offsets.count || offsets[first] > transaction.lastOffset
        }
    }

    /// Notes how the partition is at the moment of the answer; returns how many of the bytes that
    /// were found are not sent.
    mutating func finish(with partition: Partition, readsCommitted: Bool) -> Int {
        highWatermark = partition.highWatermark.rawValue
        logStartOffset = partition.logStartOffset.rawValue
        lastStableOffset = partition.lastStableOffset.rawValue
        guard readsCommitted else { return 0 }
        if offset.rawValue < logStartOffset, bytes > 0 {
            // They were deleted during a read from disk: nobody knows now which ones were aborted.
            let found = bytes
            clear()
            error = .offsetOutOfRange
            return found
        }
        if partition.hasAbortedTransactions, let end = endOffset {
            aborted = partition.abortedTransactions(from: offset, to: end)
            let cleanedEnd: Offset = partition.replica?.log.entriesStartOffset ?? 0
            // A read from disk can find cleaned records before this thread knows of the cleaning.
            let mayBeCleaned = partition.compaction != nil || offset < cleanedEnd
            if records != nil, !aborted.isEmpty, mayBeCleaned { dropAbortedWithoutRecords() }
        }
        return 0
    }

    /// Forgets what was found.
    mutating func clear() { (batches, records, isCold, aborted) = ([], nil, false, []) }
}

/// How much a fetch wants, and until when it waits for that.
struct FetchLimits: Sendable {
    /// The version of the request.
    let version: Int16
    /// The client's rack; empty if it names none.
    let rack: String
    /// Whether the client wants nothing of transactions that are open or aborted.
    let readsCommitted: Bool
    /// The name of the listener that the client has connected to.
    let listener: String
    var bytesMin: Int
    var bytesMax: Int
    /// While all clients together hold more bytes than this, a spread fetch gets no records.
    var heldMax = Int.max
    /// Whether it is answered at once and without records, because of the client's quota.
    let isOverQuota: Bool
    let deadline: NIODeadline

    init(_ request: KafkaRequest, _ body: FetchRequest) {
        version = request.version
        rack = body.rackId
        readsCommitted = body.isolationLevel == 1
        listener = request.connection.listener.name
        bytesMin = Int(max(0, body.minBytes))
        bytesMax = Int(max(0, body.maxBytes))
        isOverQuota = request.connection.mustWaitForRecords(request.clientID)
        let (now, wait) = (
            NIODeadline.now(), TimeAmount.milliseconds(Int64(max(0, body.maxWaitMs)))
        )
        let isShort = now < request.connection.shortWaitsEnd
        let end = now + (isShort ? min(wait, KafkaConnection.shortWait) : wait)
        deadline = min(end, request.connection.sessionEnd)
    }
}

/// A fetch that waits, as its connection knows it.
protocol WaitingFetch: AnyObject {
    /// Answers with what there is, if it waits for more.
    func hurry()
    /// Ends it: its client is gone.
    func giveUp()
}

extension KafkaConnection {
    /// How long a fetch waits while its client is about to read further partitions.
    fileprivate static let shortWait = TimeAmount.milliseconds(25)

    /// Keeps fetches from holding up a consumer that asks where to begin in a new partition.
    ///
    /// The answer would wait behind the fetch that is parked. And the client sends its next fetch
    /// before it has read that answer, so the new partition would wait for that one, too.
    func expectNewPartitions() {
        guard let parkedFetch else { return }
        shortWaitsEnd = .now() + .milliseconds(250)
        parkedFetch.hurry()
    }
}

// MARK: Topics by id

extension Broker {
    /// The topic that a fetch means.
    fileprivate func topic(
        of topic: FetchRequest.FetchTopic,
        _ request: KafkaRequest
    ) -> FetchedTopic {
        request.version >= 13
            ? fetchedTopic(topic.topicId, request.connection) : FetchedTopic(name: topic.topic)
    }

    /// The topic with an id; without a name if it is not known here.
    func fetchedTopic(_ id: UniqueID, _ connection: KafkaConnection) -> FetchedTopic {
        if let cached = connection.cachedTopic?.topic, cached.id.id == id {
            return FetchedTopic(name: cached.name, id: id)
        }
        let topic = TopicID(id)
        let name = shard.table.topic(topic)?.name ?? metadata.topic(topic)?.name.text
        return FetchedTopic(name: name ?? "", id: id)
    }

    /// The partitions of a topic that are hosted here, by its id if it has one.
    func hostedTopic(_ topic: FetchedTopic, _ connection: KafkaConnection) -> HostedTopic? {
        guard topic.id != .zero else { return hostedTopic(topic.name, connection) }
        if let cached = connection.cachedTopic, cached.generation == shard.table.generation,
            cached.topic.id.id == topic.id
        {
            return cached.topic
        }
        guard let hosted = shard.table.topic(TopicID(topic.id)) else { return nil }
        connection.cachedTopic = (hosted, shard.table.generation)
        return hosted
    }

    /// Why a partition that is not hosted here cannot be read.
    func absenceError(_ topic: FetchedTopic, _ partition: Int32) -> KafkaError {
        // Another topic may have the name by now, and the client does not mean that one.
        guard topic.id != .zero, metadata.topic(TopicID(topic.id)) == nil else {
            return absenceError(topic.name, partition)
        }
        return metadata.isConfirmed ? .unknownTopicID : .notLeaderOrFollower
    }
}
