import Compression
import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// ListOffsets: the first and the last offset, the first one at or after a time, and that of the
/// latest time.
enum ListOffsetsHandler {
    /// Kafka's names for special times.
    private enum Special: Int64 {
        case latest = -1
        case earliest = -2
        /// The record with the largest timestamp.
        case maxTimestamp = -3
        /// The first record on the broker's own disks: here that is the first one.
        case earliestLocal = -4
        /// The last record in tiered storage, which Martlet does not have.
        case latestTiered = -5

        /// The first version of the request that knows it.
        var firstVersion: Int16 {
            switch self {
            case .latest, .earliest: 0
            case .maxTimestamp: 7
            case .earliestLocal: 8
            case .latestTiered: 9
            }
        }
    }

    /// What one partition answers.
    enum Finding: Sendable {
        case found(_ offset: Int64, _ timestamp: Int64, _ epoch: Int32)
        case failed(KafkaError)
    }

    typealias Wanted = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition
    private typealias Topic = ListOffsetsResponse.ListOffsetsTopicResponse
    private typealias Answer = Topic.ListOffsetsPartitionResponse

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let version = request.version
        let body = try ListOffsetsRequest(reading: &reader, version: version)
        request.connection.expectNewPartitions()
        let count = body.topics.reduce(0) { $0 + $1.partitions.count }
        let pending = PendingAnswers<Answer>(count: count) { answer(request, body, $0) }
        let readsCommitted = body.isolationLevel == 1
        let address = request.connection.peer
        var place = 0
        var named = NamedPartitions()
        for topic in body.topics {
            let (name, hosted) = (topic.name, broker.hostedTopic(topic.name, request.connection))
            let isVisible = request.allows(.describe, .topic(name))
            for wanted in topic.partitions {
                let settled = place
                // Kafka refuses a partition that is named twice, too.
                guard isVisible, named.isNew(name, wanted.partitionIndex) else {
                    let error: KafkaError = isVisible ? .invalidRequest : .topicAuthorizationFailed
                    pending.settle(settled, written(.failed(error), for: wanted))
                    place += 1
                    continue
                }
                broker.ask(
                    name,
                    wanted.partitionIndex,
                    in: hosted,
                    { broker, partition, answer in
                        guard let partition else {
                            let error = broker.absenceError(name, wanted.partitionIndex)
                            return answer(written(.failed(error), for: wanted))
                        }
                        let tell = { (finding: Finding) in
                            let start = version == 0 ? partition.logStartOffset : nil
                            answer(written(finding, for: wanted, oldStyleFrom: start))
                        }
                        takeTurn(for: wanted, of: address, broker, tell) { found in
                            look(up: wanted, in: partition, version, readsCommitted, found)
                        }
                    },
                    then: { pending.settle(settled, $0) }
                )
                place += 1
            }
        }
        pending.started()
    }

    /// Looks at once for what is in memory, and for times when it is the address's turn.
    private static func takeTurn(
        for wanted: Wanted,
        of address: String,
        _ broker: Broker,
        _ answer: @escaping (Finding) -> Void,
        _ look: @escaping (_ found: @escaping (Finding) -> Void) -> Void
    ) {
        guard wanted.timestamp >= 0 || wanted.timestamp == Special.maxTimestamp.rawValue else {
            return look(answer)
        }
        broker.shard.searches.run(for: address) { done in
            look { finding in
                answer(finding)
                done()
            }
        } refused: {
            answer(.failed(.requestTimedOut))
        }
    }

    private static func look(
        up wanted: Wanted,
        in partition: Partition,
        _ version: Int16,
        _ readsCommitted: Bool,
        _ answer: @escaping (Finding) -> Void
    ) {
        if let error = partition.epochError(wanted.currentLeaderEpoch) {
            return answer(.failed(error))
        }
        guard partition.leadership.isLeader else { return answer(.failed(.notLeaderOrFollower)) }
        // Before the term's first commit the watermark may be older than what was acknowledged.
        guard partition.leadership.isConfirmed else {
            return answer(.failed(version >= 5 ? .offsetNotAvailable : .leaderNotAvailable))
        }
        let answerStable = { (finding: Finding) in
            // The record's transaction is still open, so it may yet be aborted.
            if readsCommitted, case .found(let offset, _, _) = finding,
                offset >= partition.lastStableOffset.rawValue
            {
                return answer(.found(-1, -1, -1))
            }
            answer(finding)
        }
        guard wanted.timestamp < 0 else {
            guard version == 0 else { return findByTime(wanted.timestamp, partition, answerStable) }
            // Version 0 tells where to begin, and that is the end if all records are older. It is
            // noted before the search, so that records which come meanwhile are not skipped.
            let end = partition.highWatermark.rawValue
            return findByTime(wanted.timestamp, partition) { finding in
                guard case .found(-1, _, _) = finding else { return answer(finding) }
                answer(.found(end, -1, -1))
            }
        }
        guard let special = Special(rawValue: wanted.timestamp), version >= special.firstVersion
        else { return answer(.failed(.unsupportedVersion)) }
        switch special {
        case .latest:
            let end = readsCommitted ? partition.lastStableOffset : partition.highWatermark
            // An open transaction may have begun under an earlier leader.
            let isLast = end == partition.highWatermark
            let epoch = isLast ? partition.leaderEpoch : partition.epoch(of: end)
            answer(.found(end.rawValue, -1, epoch))
        case .earliest, .earliestLocal:
            let start = partition.logStartOffset
            answer(.found(start.rawValue, -1, partition.epoch(of: start)))
        case .latestTiered: answer(.found(-1, -1, -1))
        case .maxTimestamp:
            findLatestTime(0, partition.history.maxTimestamp, partition, answerStable)
        }
    }

    /// Finds the record with the largest timestamp, which is at least `low` and at most `high`.
    ///
    /// That is the largest one that was ever in the log's segments, unless its record is forgotten
    /// or cleaned away. Only then it is searched for, with a few dozen looks into the segments.
    private static func findLatestTime(
        _ low: Int64,
        _ high: Int64,
        _ partition: Partition,
        guess: Int64? = nil,
        _ answer: @escaping (Finding) -> Void
    ) {
        guard low <= high else { return answer(.found(-1, -1, -1)) }
        let guess = guess ?? high
        findBatch(at: guess, in: partition) { result in
            switch result {
            case .success(let offset?) where guess == high:
                findInBatch(guess, at: offset, partition, answer)
            case .success(let offset):
                let (low, high) = offset == nil ? (low, guess - 1) : (guess, high)
                // Rounded up, so that it ends.
                let middle = low + (high - low) / 2 + (high - low) % 2
                findLatestTime(low, high, partition, guess: middle, answer)
            case .failure(let error): answer(.failed(partition.readFailed(error)))
            }
        }
    }

    /// Finds the first record at or after a time; its offset is -1 if there is none.
    static func findByTime(
        _ timestamp: Int64,
        _ partition: Partition,
        _ answer: @escaping (Finding) -> Void
    ) {
        findBatch(at: timestamp, in: partition) { result in
            switch result {
            case .success(let offset?): findInBatch(timestamp, at: offset, partition, answer)
            case .success: answer(.found(-1, -1, -1))
            case .failure(let error): answer(.failed(partition.readFailed(error)))
            }
        }
    }

    /// Finds the batch that holds the first record at or after a time; deleted ones do not count.
    ///
    /// The log may begin within a batch, whose header still tells the times of deleted records.
    private static func findBatch(
        at timestamp: Int64,
        in partition: Partition,
        _ completion: @escaping (Result<Offset?, RaftLogError>) -> Void
    ) {
        partition.findBatch(at: timestamp) { result in
            let start = partition.logStartOffset
            guard case .success(let offset?) = result, offset < start else {
                return completion(result)
            }
            let look = { @Sendable (batch: ByteBuffer) in
                end(of: batch, ifOlderThan: timestamp, from: start)
            }
            partition.readCold(from: start, bytesMax: 1, look) { end in
                // If the batch cannot be read, the next look into it says so.
                guard case .success(let end?) = end else { return completion(result) }
                partition.findBatch(at: timestamp, from: end, completion: completion)
            }
        }
    }

    /// The offset after a batch whose records from `start` on are all older than a time; else nil.
    private static func end(
        of batch: ByteBuffer,
        ifOlderThan timestamp: Int64,
        from start: Offset
    ) -> Offset? {
        batch.withUnsafeReadableBytes { bytes -> Offset? in
            guard let header = RecordBatchHeader(bytes),
                let records = records(in: bytes, header),
                records.withUnsafeBytes({ search($0, header, timestamp, start) }) == nil
            else { return nil }
            return Offset(header.lastOffset.rawValue + 1)
        }
    }

    /// Looks into the batch that holds the first record at or after a time, on the reader's thread.
    private static func findInBatch(
        _ timestamp: Int64,
        at offset: Offset,
        _ partition: Partition,
        _ answer: @escaping (Finding) -> Void
    ) {
        // The log may begin within the batch.
        let start = partition.logStartOffset
        let look = { @Sendable (batch: ByteBuffer) in
            firstRecord(at: timestamp, from: start, in: batch)
        }
        partition.readCold(from: offset, bytesMax: 1, look) { found in
            switch found {
            case .success(let found?):
                let epoch = partition.epoch(of: Offset(found.offset))
                answer(.found(found.offset, found.timestamp, epoch))
            case .success: answer(.failed(.kafkaStorageError))
            case .failure(let error):
                let refusal = partition.readFailed(error)
                // The records of a damaged batch cannot be read: the answer is its first offset.
                if case .entryDamaged(let entry) = error {
                    let offset = max(entry.baseOffset, start).rawValue
                    let epoch = partition.epoch(of: Offset(offset))
                    return answer(.found(offset, timestamp, epoch))
                }
                answer(.failed(refusal))
            }
        }
    }

    /// The first record of a batch that is not older than a time; its first one if all are.
    ///
    /// - Parameter start: records before this offset do not count.
    static func firstRecord(
        at timestamp: Int64,
        from start: Offset = 0,
        in batch: ByteBuffer
    ) -> (offset: Int64, timestamp: Int64)? {
        batch.withUnsafeReadableBytes { bytes in
            guard let header = RecordBatchHeader(bytes) else { return nil }
            let offset = max(header.baseOffset, start).rawValue
            let first = (offset: offset, timestamp: header.appendTime ?? header.baseTimestamp)
            // Only the broker's time is known to be that of the first record. A producer may choose
            // any base timestamp: KafkaJS takes the smallest one.
            if let time = header.appendTime, time >= timestamp, !header.isCleaned { return first }
            // A batch that cannot be opened is given from its start on, so no record is missed.
            let records = records(in: bytes, header)
            return records?.withUnsafeBytes { search($0, header, timestamp, start) } ?? first
        }
    }

    /// The records of a batch without compression; nil if it cannot be opened.
    private static func records(
        in batch: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader
    ) -> [UInt8]? {
        let packed = UnsafeRawBufferPointer(rebasing: batch[RecordBatchHeader.size...])
        let limit = RecordRules.decompressedBytesLeast
        return try? CompressionCodec.records(packed, of: header, limit: limit)
    }

    private static func search(
        _ records: UnsafeRawBufferPointer,
        _ header: RecordBatchHeader,
        _ timestamp: Int64,
        _ start: Offset
    ) -> (offset: Int64, timestamp: Int64)? {
        var walk = RecordWalk(records, of: header)
        while let record = try? walk.next() {
            let time = header.appendTime ?? (header.baseTimestamp &+ record.timestampDelta)
            let offset = header.baseOffset.rawValue &+ Int64(record.offsetDelta)
            if time >= timestamp, offset >= start.rawValue { return (offset, time) }
        }
        return nil
    }

    /// A finding as it stands in the response.
    ///
    /// - Parameter start: the log's first offset, for version 0. In that version Kafka lists where
    ///   segments begin, from the newest one that is wanted down to the first. Here the list has
    ///   only what was found, and the start.
    private static func written(
        _ finding: Finding,
        for wanted: Wanted,
        oldStyleFrom start: Offset? = nil
    ) -> Answer {
        var answer = Answer()
        answer.partitionIndex = wanted.partitionIndex
        switch finding {
        case .found(let offset, let timestamp, let epoch):
            answer.offset = offset
            answer.timestamp = timestamp
            answer.leaderEpoch = epoch
            guard let start = start?.rawValue, wanted.maxNumOffsets > 0 else { break }
            let hasTwo = wanted.maxNumOffsets > 1 && start < offset
            answer.oldStyleOffsets = hasTwo ? [offset, start] : [offset]
        case .failed(let error): answer.errorCode = error.rawValue
        }
        return answer
    }

    private static func answer(
        _ request: KafkaRequest,
        _ body: ListOffsetsRequest,
        _ partitions: [Answer]
    ) {
        var rest = partitions[...]
        var response = ListOffsetsResponse()
        response.topics = body.topics.map { topic in
            var answers = Topic()
            answers.name = topic.name
            answers.partitions = topic.partitions.map { _ in rest.removeFirst() }
            return answers
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
