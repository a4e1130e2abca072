import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// The produce requests that are under way, and what became of each of their partitions so far.
///
/// They stand in two arrays, `requests` and `parts`. Free places are used again, so a request
/// allocates nothing. Its parts form a linked list in the order of the request. A batch on its way
/// into the log has a ticket, which names the place of its part.
///
/// - Thread: the event loop of its shard.
/// - Invariant: each partition ends once. A request's places are free again when all of its
///   partitions have ended and its answer has been written, or is not wanted any more.
final class ProduceTable {
    /// What a request asks of one partition, and what became of it.
    struct Part {
        var generation: UInt32 = 0
        var request = -1
        /// The next one of the same request, or the next free place.
        var next = -1
        var isEnded = false
        /// In a topic's first part: how many of its partitions the request names.
        ///
        /// A topic without any still has one part, with 0 here.
        var topicPartitions = 0
        var result = PartitionProduceResult()
        /// The topic's name, if this is its first partition.
        var topic = ""
        /// The partition's number.
        var partition: Int32 = -1
        /// The records that came for it, until they are on their way into the log.
        var records: ByteBuffer?
        /// The group that gets the batch; 0 if none here does.
        var group: RaftGroupID = 0
        /// The idempotent producer of the batch, if it has one.
        var producer: ProducerBatch?
        /// What a mirror has said with the batch.
        var claim: CopyClaim?
        var recordCount: Int32 = 0
        var bytes = 0
        /// The memory of a recompressed batch, beside that of its request.
        var recompressedBytes = 0
        /// The time that the broker gives the records, in milliseconds since 1970, or -1.
        var appendTime: Int64 = -1
        /// The first offset that clients see.
        var logStartOffset: Int64 = -1
    }

    struct Request {
        /// Nil while the place is free, and for a batch that another shard has sent on.
        var request: KafkaRequest?
        /// Where such a batch has come from.
        var origin: ForwardedProduce.Origin?
        /// The address of its client.
        var forwardedAddress = ""
        var acks: Int16 = 0
        var timeout: Int32 = 0
        /// The API version of the request.
        var version: Int16 = 0
        /// Whose transaction the batches belong to; nil if to none.
        var transactionalID: String?
        var topicCount = 0
        var partCount = 0
        /// Its first place in `parts`; while it is free, the next free place in `requests`.
        var first = -1
        /// Its last place in `parts`.
        var last = -1
        /// How many partitions have not ended.
        var missing = 0
        var hasError = false
        /// Whether all batches were handed to their partitions.
        var isStarted = false
        /// Whether the connection has heard that the answer is ready.
        var isAnswered = false
        /// Whether the answer was written, or is not wanted any more.
        var isWritten = false
        /// How long its client is to wait before it sends more.
        var throttleTimeMs: Int32 = 0
        /// The memory of the partitions that counts as its client's.
        var countedPartBytes = 0
        /// The memory that its batches hold.
        var bytes = 0
        /// Whether it has timed out, and `bytes` still count as its client's memory.
        var isOverdue = false
    }

    unowned let shard: Shard
    private let metrics: BrokerMetrics
    var parts: [Part] = []
    var requests: [Request] = []
    private var freePart = -1
    private var freeRequest = -1
    /// How many requests have a place.
    private(set) var count = 0
    var timeouts = ProduceTimeouts()

    /// Larger tables are not kept once they are empty.
    private static let sparePartsMax = 8192

    init(_ shard: Shard) {
        self.shard = shard
        metrics = shard.metrics
    }
}

// MARK: Requests

extension ProduceTable {
    /// Reads a whole request and gives it a number; nothing is kept if it cannot be read.
    func open(
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) -> Int {
        let number = takeRequest(request)
        requests[number].bytes = request.part == nil ? request.memory : reader.rest.readableBytes
        do throws(KafkaCodecError) {
            try read(number, request, &reader)
        } catch {
            requests[number].missing = 0
            requests[number].isWritten = true
            freeIfDone(number)
            throw error
        }
        countParts(of: number)
        return number
    }

    private func read(
        _ number: Int,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let flexible = ProduceRequest.isFlexible(request.version)
        requests[number].version = request.version
        requests[number].transactionalID = try reader.readNullableString(flexible: flexible)
        requests[number].acks = try reader.readInteger()
        requests[number].timeout = try reader.readInteger()
        let topics = try reader.readCount(flexible: flexible)
        // Most requests name the topic that the connection's last one did.
        let likely = request.connection.cachedTopic?.topic.name ?? ""
        for _ in 0..<topics {
            let name = try reader.readString(flexible: flexible, likely: likely)
            let partitions = try reader.readCount(flexible: flexible)
            for place in 0..<partitions {
                let partition: Int32 = try reader.readInteger()
                let records = try reader.readNullableBytes(flexible: flexible)
                let part = addPart(to: number)
                if flexible { parts[part].claim = try CopyClaim.read(from: &reader) }
                parts[part].partition = partition
                parts[part].records = records
                guard place == 0 else { continue }
                parts[part].topic = name
                parts[part].topicPartitions = partitions
            }
            if flexible { try reader.skipTaggedFields() }
            if partitions == 0 {
                let part = addPart(to: number)
                parts[part].topic = name
                parts[part].isEnded = true
                requests[number].missing -= 1
            }
            requests[number].topicCount += 1
        }
        if flexible { try reader.skipTaggedFields() }
    }

    /// What the request wants to wait for; nil if its `acks` is not valid.
    func acknowledgement(of number: Int) -> Acknowledgement? {
        switch requests[number].acks {
        // With 0 nobody is told. But only a request that waits for the disk counts as memory of
        // its client, and so slows down a client that sends faster than the disk writes.
        case 0, 1: .durable
        case -1: .committed
        default: nil
        }
    }

    /// Refuses the whole request.
    func failAll(_ number: Int, _ error: KafkaError, _ message: String? = nil) {
        var part = requests[number].first
        while part >= 0 {
            let next = parts[part].next
            if !parts[part].isEnded { fail(part, error, message) }
            part = next
        }
        started(number)
    }
}

// MARK: Partitions

extension ProduceTable {
    /// Calls `body` with each of the request's partitions and the first one of its topic.
    func forEachPart(of number: Int, _ body: (_ part: Int, _ topic: Int) -> Void) {
        var topic = requests[number].first
        for _ in 0..<requests[number].topicCount {
            var part = topic
            for _ in 0..<parts[topic].topicPartitions {
                let next = parts[part].next
                body(part, topic)
                part = next
            }
            topic = parts[topic].topicPartitions == 0 ? parts[topic].next : part
        }
    }

    /// The name of a topic, by its first partition.
    func topicName(of topic: Int) -> String { parts[topic].topic }

    /// A partition's number.
    func partitionNumber(of part: Int) -> Int32 { parts[part].partition }

    /// Notes which partition is meant.
    func found(_ partition: Partition, for part: Int) {
        parts[part].group = partition.identity.group
        parts[part].logStartOffset = partition.logStartOffset.rawValue
    }

    /// Notes the batch that is about to be appended, and names it by a ticket.
    ///
    /// - Parameter recompressedBytes: its memory, if that is not the request's own; else 0.
    func appending(
        _ batch: CheckedBatch,
        recordCount: Int32,
        recompressedBytes: Int,
        for part: Int
    ) -> ProposalTicket {
        parts[part].producer = batch.producer
        parts[part].bytes = batch.records.readableBytes
        parts[part].recordCount = recordCount
        parts[part].recompressedBytes = recompressedBytes
        if batch.isAppendTime { parts[part].appendTime = batch.maxTimestamp ?? -1 }
        return ProposalTicket(place: UInt32(part), generation: parts[part].generation)
    }

    /// Takes a partition's records out of the table.
    func takeRecords(of part: Int) -> ByteBuffer? { parts[part].records.take() }

    /// The idempotent producer of a batch on its way, if it has one.
    func producer(of ticket: ProposalTicket) -> ProducerBatch? { parts[part(ticket)].producer }

    func part(_ ticket: ProposalTicket) -> Int {
        let part = Int(ticket.place)
        precondition(
            parts[part].generation == ticket.generation && !parts[part].isEnded,
            "a produce to group \(parts[part].group) has ended twice"
        )
        return part
    }

    /// Learns how a produce to one partition ended.
    func end(_ ticket: ProposalTicket, _ outcome: ProduceOutcome) {
        let part = part(ticket)
        if parts[part].recompressedBytes > 0 { releaseRecompressed(part) }
        switch outcome {
        case .appended(let baseOffset):
            metrics.produced(bytes: parts[part].bytes, records: Int(parts[part].recordCount))
            succeed(part, baseOffset, parts[part].appendTime)
        case .duplicate(let baseOffset):
            metrics.producedAgain()
            guard parts[part].appendTime >= 0 else { return succeed(part, baseOffset, -1) }
            findAppendTime(of: Offset(baseOffset), for: part) { self.succeed(part, baseOffset, $0) }
        case .failed(.kafkaStorageError):
            fail(part, .kafkaStorageError, "too little room on the disks")
        case .failed(.policyViolation):
            fail(part, .policyViolation, "the partition or coordinator has too many transactions")
        case .failed(let error): fail(part, error)
        }
    }

    private func succeed(_ part: Int, _ baseOffset: Int64, _ appendTime: Int64) {
        parts[part].result.baseOffset = baseOffset
        parts[part].result.appendTime = appendTime
        settle(part)
    }

    /// Refuses what came for one partition.
    func fail(_ part: Int, _ error: KafkaError, _ message: String? = nil) {
        parts[part].result.error = error
        parts[part].result.message = message
        settle(part)
    }

    /// Refuses what came for one partition, and names the records that are at fault.
    func fail(_ part: Int, _ refusal: ProduceRefusal) {
        parts[part].result.records = refusal.records
        fail(part, refusal.error, refusal.message)
    }

    func settle(_ part: Int) {
        parts[part].isEnded = true
        parts[part].records = nil
        let number = parts[part].request
        if parts[part].result.error != .none { requests[number].hasError = true }
        requests[number].missing -= 1
        guard requests[number].missing == 0, requests[number].isStarted else { return }
        if requests[number].isAnswered { freeIfDone(number) } else { answer(number) }
    }

    /// Reads the append time of a batch that its producer has sent again; -1 if it is not known.
    ///
    /// The whole stored batch is read, however short the repetition is: so addresses take turns.
    private func findAppendTime(of offset: Offset, for part: Int, then: @escaping (Int64) -> Void) {
        guard let partition = shard.table.partition(of: parts[part].group) else { return then(-1) }
        shard.searches.run(for: address(of: part), within: .seconds(1)) { done in
            partition.readCold(from: offset, bytesMax: 1) { batch in
                batch.withUnsafeReadableBytes { RecordBatchHeader($0)?.appendTime }
            } completion: { result in
                then((try? result.get()) ?? -1)
                done()
            }
        } refused: {
            then(-1)
        }
    }

    /// Gives back the memory of a recompressed batch.
    private func releaseRecompressed(_ part: Int) {
        let (bytes, number) = (parts[part].recompressedBytes, parts[part].request)
        Self.reserve(-bytes, of: requests[number].request?.connection, shard)
        shard.inspector.release(bytes)
    }
}

// MARK: Answers

extension ProduceTable {
    func answer(_ number: Int) {
        timeouts.remove(number)
        requests[number].isAnswered = true
        if let origin = requests[number].origin { return sendBack(number, to: origin) }
        guard let request = requests[number].request else {
            preconditionFailure("produce \(number) is answered and was never asked")
        }
        if requests[number].acks == 0 {
            let error = firstError(of: number)
            drop(number)
            guard let error else { return request.answerNothing() }
            return request.close(.unacknowledgedError(error))
        }
        guard request.part == nil else {
            // This is a piece of a long request: the answers to all pieces are joined.
            let response = request.encode {
                writeBody(of: number, version: request.version, to: &$0)
            }
            drop(number)
            return request.answer(response)
        }
        // From now on its memory counts as that of an answer.
        uncountParts(of: number)
        let bytes = requests[number].partBytes
        let hasError = requests[number].hasError || requests[number].missing > 0
        request.answer(produce: number, bytes: bytes, hasError: hasError)
    }

    private func firstError(of number: Int) -> KafkaError? {
        var part = requests[number].first
        while part >= 0 {
            let error = error(of: part)
            if error != .none { return error }
            part = parts[part].next
        }
        return nil
    }

    private func error(of part: Int) -> KafkaError {
        parts[part].isEnded ? parts[part].result.error : .requestTimedOut
    }

    /// Writes the answer, size and header included, behind others of its connection.
    func write(_ number: Int, to writer: inout KafkaWriter) {
        guard let request = requests[number].request else {
            preconditionFailure("produce \(number) is answered and was never asked")
        }
        let start = writer.count
        request.startResponse(in: &writer)
        writeBody(of: number, version: request.version, to: &writer)
        writer.setInteger(Int32(clamping: writer.count - start - 4), at: start)
        drop(number)
    }

    /// Learns that nobody needs the answer any more.
    func drop(_ number: Int) {
        requests[number].isWritten = true
        freeIfDone(number)
    }

    /// Writes what `ProduceResponse` would, without making one.
    private func writeBody(of number: Int, version: Int16, to writer: inout KafkaWriter) {
        let flexible = ProduceRequest.isFlexible(version)
        writer.writeLength(requests[number].topicCount, flexible: flexible)
        var part = requests[number].first
        for _ in 0..<requests[number].topicCount {
            let count = parts[part].topicPartitions
            writer.writeString(parts[part].topic, flexible: flexible)
            writer.writeLength(count, flexible: flexible)
            for _ in 0..<count {
                response(of: part, version: version).write(to: &writer, version: version)
                part = parts[part].next
            }
            if count == 0 { part = parts[part].next }
            if flexible { writer.writeUnsignedVarint(0) }
        }
        writer.writeInteger(requests[number].throttleTimeMs)
        if flexible { writer.writeUnsignedVarint(0) }
    }

    private typealias PartResponse = ProduceResponse.TopicProduceResponse.PartitionProduceResponse

    private func response(of part: Int, version: Int16) -> PartResponse {
        var response = PartResponse()
        response.index = parts[part].partition
        // Clients know this error only from version 4 on. Kafka replaces it in the same way.
        let isUnknown = version < 4 && error(of: part) == .kafkaStorageError
        response.errorCode = (isUnknown ? KafkaError.notLeaderOrFollower : error(of: part)).rawValue
        response.baseOffset = parts[part].result.baseOffset
        response.logAppendTimeMs = parts[part].result.appendTime
        response.logStartOffset = parts[part].logStartOffset
        response.errorMessage = parts[part].result.message
        let records = parts[part].result.records
        guard !records.isEmpty else { return response }
        response.recordErrors = records.map { record in
            var fault = PartResponse.BatchIndexAndErrorMessage()
            fault.batchIndex = record
            // If several records are named, clients show the batch's message for each.
            if records.count == 1 { fault.batchIndexErrorMessage = response.errorMessage }
            return fault
        }
        return response
    }
}

// MARK: Places

extension ProduceTable {
    func takeRequest(_ request: KafkaRequest?) -> Int {
        count += 1
        var number = freeRequest
        if number < 0 {
            number = requests.count
            requests.append(Request())
        } else {
            freeRequest = requests[number].first
            requests[number] = Request()
        }
        requests[number].request = request
        return number
    }

    func addPart(to number: Int) -> Int {
        var part = freePart
        if part < 0 {
            part = parts.count
            parts.append(Part())
        } else {
            freePart = parts[part].next
            parts[part].next = -1
        }
        parts[part].request = number
        let last = requests[number].last
        if last < 0 { requests[number].first = part } else { parts[last].next = part }
        requests[number].last = part
        requests[number].partCount += 1
        requests[number].missing += 1
        return part
    }

    private func freeIfDone(_ number: Int) {
        guard requests[number].missing == 0, requests[number].isWritten else { return }
        uncountParts(of: number)
        uncountOverdue(number)
        var part = requests[number].first
        while part >= 0 {
            let (next, generation) = (parts[part].next, parts[part].generation)
            parts[part] = Part()
            parts[part].generation = generation &+ 1
            parts[part].next = freePart
            freePart = part
            part = next
        }
        requests[number] = Request()
        requests[number].first = freeRequest
        freeRequest = number
        count -= 1
        guard count == 0, parts.count > Self.sparePartsMax else { return }
        (parts, requests, freePart, freeRequest) = ([], [], -1, -1)
        timeouts = ProduceTimeouts()
    }
}
