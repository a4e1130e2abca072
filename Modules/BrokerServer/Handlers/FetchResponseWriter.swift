import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftLog

/// Encodes fetch answers so that record batches go from the log to the socket uncopied.
///
/// - Shape: FetchResponse, versions 4 to 17 (flexible from 12), written by hand because the
///   generated codec would copy the records into one buffer. A test decodes it with that codec.
struct FetchResponseWriter {
    private var writer: KafkaWriter
    private let version: Int16
    private var parts: [ByteBuffer] = []
    private var hasError = false
    /// The current leaders of partitions that the client asked the wrong broker for.
    private var leaders = CurrentLeaders()

    /// Batches up to this size are copied: a copy is cheaper than two more pieces to send.
    private static let copyBytesMax = 8 << 10

    /// Answers with what was found; of a session's partitions only with what is new.
    static func answer(
        _ request: KafkaRequest,
        _ items: [FetchItem],
        _ session: FetchSession?,
        _ broker: Broker
    ) {
        var response = FetchResponseWriter(
            writer: request.startResponse(),
            version: request.version
        )
        broker.clients.returned.send(ObjectIdentifier(request.connection), items)
        if !items.isEmpty,
            items.allSatisfy({ $0.error == .notLeaderOrFollower || $0.error == .fencedLeaderEpoch })
        {
            request.connection.searches.noteVainFetch()
        } else {
            request.connection.searches.noteServedFetch(at: .now())
        }
        let told = session?.news(of: items) ?? (looksLikeGap(items) ? [] : items)
        if request.version >= 16 {
            response.leaders = CurrentLeaders(of: told, broker, request.brokers(of: broker))
        }
        response.write(.none, session?.id ?? 0, told)
        request.answer(response.finish())
    }

    /// Whether the only partition of a fetch has records for the client, but gives none now.
    ///
    /// brod takes such an answer for a gap, and skips the offset. So the partition is left out,
    /// as Kafka does for a client that is over its quota.
    private static func looksLikeGap(_ items: [FetchItem]) -> Bool {
        guard items.count == 1, let item = items.first else { return false }
        return !item.hasNews && item.bytes == 0 && item.offset.rawValue < item.lastStableOffset
    }

    /// Refuses the whole fetch.
    static func refuse(_ request: KafkaRequest, _ error: KafkaError) {
        var response = FetchResponseWriter(
            writer: request.startResponse(),
            version: request.version
        )
        response.write(error, 0, [])
        request.answer(response.finish())
    }

    init(writer: KafkaWriter, version: Int16) {
        self.writer = writer
        self.version = version
    }

    private var isFlexible: Bool { version >= 12 }

    /// Writes the whole body.
    private mutating func write(_ error: KafkaError, _ session: Int32, _ items: [FetchItem]) {
        writer.writeInteger(Int32(0))
        if version >= 7 {
            writer.writeInteger(error.rawValue)
            writer.writeInteger(session)
        }
        hasError = error != .none
        let topics = Self.runs(of: items)
        writeCount(topics.count)
        for topic in topics {
            let name = items[topic.lowerBound].topic
            if version >= 13 {
                writer.writeUUID(name.id)
            } else {
                writer.writeString(name.name, flexible: isFlexible)
            }
            writeCount(topic.count)
            for place in topic { write(items[place]) }
            writeNoTags()
        }
        writeEndpoints()
    }

    /// The parts end to end; the first one is the answer's head.
    mutating func finish() -> KafkaResponse {
        guard !parts.isEmpty else {
            KafkaRequest.setSize(in: &writer, tailBytes: 0)
            return KafkaResponse(head: writer.buffer, hasError: hasError)
        }
        if writer.buffer.readableBytes > 0 { parts.append(writer.buffer) }
        // It is taken out, so that it is not copied when it gets the size.
        var head = parts.removeFirst()
        let size = parts.reduce(head.readableBytes - 4) { $0 + $1.readableBytes }
        let start = head.readerIndex
        head.setInteger(Int32(clamping: size), at: start)
        return KafkaResponse(head: head, tail: parts, hasError: hasError)
    }

    /// The places of `items` that follow each other with the same topic.
    private static func runs(of items: [FetchItem]) -> [Range<Int>] {
        var runs: [Range<Int>] = []
        for place in items.indices {
            if let last = runs.last, items[place - 1].topic.isSpelled(like: items[place].topic) {
                runs[runs.count - 1] = last.lowerBound..<place + 1
            } else {
                runs.append(place..<place + 1)
            }
        }
        return runs
    }

    private mutating func write(_ item: FetchItem) {
        let mayTell = item.error == .none || item.error == .offsetOutOfRange
        let watermark = mayTell ? item.highWatermark : -1
        writer.writeInteger(item.partitionID)
        // Clients know this error only from version 6 on. Kafka replaces it in the same way.
        let isUnknown = item.error == .kafkaStorageError && version < 6
        writer.writeInteger((isUnknown ? .notLeaderOrFollower : item.error).rawValue)
        if item.error != .none { hasError = true }
        writer.writeInteger(watermark)
        writer.writeInteger(mayTell ? item.lastStableOffset : -1)
        if version >= 5 {
            writer.writeInteger(mayTell ? item.logStartOffset : -1)
        }
        writeCount(item.aborted.count)
        for transaction in item.aborted {
            writer.writeInteger(transaction.producerID)
            writer.writeInteger(transaction.firstOffset.rawValue)
            writeNoTags()
        }
        if version >= 11 { writer.writeInteger(item.nearer?.rawValue ?? -1) }
        write(records: item)
        writeTags(item)
    }

    private mutating func write(records item: FetchItem) {
        let bytes = item.bytes
        writer.writeLength(bytes, flexible: isFlexible)
        if let records = item.records { append(records) }
        for batch in item.batches {
            batch.withUnsafeHead { writer.writeRawBytes($0) }
            append(batch.body)
        }
    }

    private mutating func append(_ bytes: ByteBuffer) {
        guard bytes.readableBytes > Self.copyBytesMax else {
            writer.writeRawBytes(bytes)
            return
        }
        parts.append(writer.buffer)
        parts.append(bytes)
        writer = KafkaWriter()
    }

    private mutating func writeCount(_ count: Int) {
        writer.writeLength(count, flexible: isFlexible)
    }

    private mutating func writeNoTags() {
        if isFlexible { writer.writeUnsignedVarint(0) }
    }

    // MARK: Tags

    private typealias Answer = FetchResponse.FetchableTopicResponse.PartitionData

    /// Writes where the client's log begins to differ from this one, and who leads.
    private mutating func writeTags(_ item: FetchItem) {
        let leader = leaders[item]
        guard isFlexible, item.divergence != nil || leader != nil else { return writeNoTags() }
        let version = version
        writer.writeUnsignedVarint((item.divergence == nil ? 0 : 1) + (leader == nil ? 0 : 1))
        if let end = item.divergence {
            var divergence = Answer.EpochEndOffset()
            (divergence.epoch, divergence.endOffset) = (end.epoch, end.offset)
            writer.writeTaggedField(0) { divergence.write(to: &$0, version: version) }
        }
        if let leader {
            var current = Answer.LeaderIdAndEpoch()
            (current.leaderId, current.leaderEpoch) = (leader.broker.rawValue, leader.epoch)
            writer.writeTaggedField(1) { current.write(to: &$0, version: version) }
        }
    }

    /// Writes the addresses of the leaders that the answer names.
    private mutating func writeEndpoints() {
        guard !leaders.brokers.isEmpty else { return writeNoTags() }
        let (version, brokers) = (version, leaders.brokers)
        writer.writeUnsignedVarint(1)
        writer.writeTaggedField(0) { body in
            body.writeArray(brokers, flexible: true) { inner, leader in
                var endpoint = FetchResponse.NodeEndpoint()
                endpoint.nodeId = leader.info.id.rawValue
                endpoint.host = leader.address.host
                endpoint.port = Int32(leader.address.port)
                endpoint.rack = leader.info.rack
                endpoint.write(to: &inner, version: version)
            }
        }
    }
}

// MARK: Share fetches

extension FetchResponseWriter {
    private typealias Shared = ShareFetchResponse.ShareFetchableTopicResponse.PartitionData

    /// Writes the body of a ShareFetchResponse, versions 1 and 2, as the generated codec does.
    mutating func write(shareFetch response: ShareFetchResponse) {
        let version = version
        writer.writeInteger(response.throttleTimeMs)
        writer.writeError(response.errorCode)
        writer.writeErrorMessage(response.errorMessage, flexible: true)
        writer.writeInteger(response.acquisitionLockTimeoutMs)
        writer.writeLength(response.responses.count, flexible: true)
        for topic in response.responses {
            writer.writeUUID(topic.topicId)
            writer.writeLength(topic.partitions.count, flexible: true)
            for partition in topic.partitions { write(shared: partition) }
            writer.writeUnsignedVarint(0)
        }
        writer.writeArray(response.nodeEndpoints, flexible: true) { inner, node in
            node.write(to: &inner, version: version)
        }
        writer.writeUnsignedVarint(0)
        if writer.hasError { hasError = true }
    }

    private mutating func write(shared partition: Shared) {
        let version = version
        let records = partition.records ?? ByteBuffer()
        writer.writeInteger(partition.partitionIndex)
        writer.writeError(partition.errorCode)
        writer.writeErrorMessage(partition.errorMessage, flexible: true)
        writer.writeInteger(partition.acknowledgeErrorCode)
        writer.writeErrorMessage(partition.acknowledgeErrorMessage, flexible: true)
        partition.currentLeader.write(to: &writer, version: version)
        writer.writeLength(records.readableBytes, flexible: true)
        // Behind large records a new writer begins, which knows nothing of earlier errors.
        if writer.hasError { hasError = true }
        append(records)
        writer.writeArray(partition.acquiredRecords, flexible: true) { inner, acquired in
            acquired.write(to: &inner, version: version)
        }
        writer.writeUnsignedVarint(0)
    }
}
