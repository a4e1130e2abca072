import Captures
import Compression
import KafkaProtocol
import Model
import NIOCore
import RaftLog
import RecordBatch

@testable import BrokerServer
@testable import KafkaClient

extension FuzzTarget {
    /// What a client gets from a fetch: batches, whatever their codec, and the records in them.
    static let recordBatches = FuzzTarget("record-batches") {
        try CompressionCodec.allCases.map { codec in
            var builder = RecordBatchBuilder()
            builder.producer = (id: 7, epoch: 1, baseSequence: 5)
            for number in UInt8(0)..<3 {
                builder.append(key: [number], value: [1, 2, 3], timestamp: 1_700_000_000_000)
            }
            return try builder.build(codec: codec.rawValue) { try codec.compress($0) }
        }
    } _: { bytes in
        let batch = sealed(bytes)
        let header = batch.withUnsafeBytes { RecordBatchHeader.validate($0) }
        _ = BatchPayload(bytes: batch)
        let batches = try? FetchedBatch.split(
            ByteBuffer(bytes: batch),
            partition: PartitionName("t", 0),
            start: 0,
            highWatermark: .max
        )
        // Whatever comes from another cluster, a broker here takes what is made of it.
        for copy in (batches ?? []).compactMap({ try? BatchCopy($0) }) {
            let isSound = copy.bytes.withUnsafeBytes {
                if case .success = RecordBatchHeader.validate($0) { true } else { false }
            }
            precondition(isSound, "a copy that is no batch")
        }
        let records = (batches ?? []).reduce(0) { $0 + ((try? $1.records())?.count ?? 0) }
        guard case .success(let header) = header else { return records }
        _ = ProducerBatch(header)
        return 1_000 + records
    }

    /// A batch whose size and checksum are right, whatever is in it.
    static func sealed(_ bytes: [UInt8]) -> [UInt8] {
        guard bytes.count >= RecordBatchHeader.size else { return bytes }
        func big(_ value: UInt32) -> [UInt8] { withUnsafeBytes(of: value.bigEndian) { Array($0) } }
        var batch = bytes
        batch[16] = 2
        batch.replaceSubrange(8..<12, with: big(UInt32(batch.count - 12)))
        batch.replaceSubrange(17..<21, with: big(crc32c(Array(batch[21...]))))
        return batch
    }

    /// Streams of each codec; the first byte names it.
    static let compression = FuzzTarget("compression") {
        let plain = Array("the records of a batch, the records of a batch".utf8)
        return try CompressionCodec.allCases.map {
            [UInt8($0.rawValue)] + (try $0.compress(plain))
        }
    } _: { bytes in
        let limit = 1 << 16
        guard let first = bytes.first, let codec = CompressionCodec(rawValue: Int(first % 5)) else {
            return 0
        }
        let packed = Array(bytes[1...])
        _ = packed.withUnsafeBytes { codec.needsRepacking($0, limit: limit) }
        guard let plain = try? codec.decompress(packed, limit: limit) else { return 0 }
        precondition(plain.count <= limit, "\(codec) gives \(plain.count) bytes")
        return plain.count + 1
    }

    /// What consumer groups have written to their topic.
    static let groupRecords = FuzzTarget("group-records") {
        let offset = CommittedOffset(
            offset: 9,
            leaderEpoch: 3,
            metadata: "m",
            commitTimestamp: 1_700_000_000_000
        )
        let member = StoredClassicGroup.Member(
            id: "m",
            instanceID: "i",
            clientID: "c",
            clientHost: "h",
            rebalanceTimeoutMilliseconds: 6_000,
            sessionTimeoutMilliseconds: 6_000,
            subscription: [1, 2],
            assignment: [3]
        )
        let image = StoredClassicGroup(
            protocolType: "consumer",
            generation: 3,
            protocolName: "range",
            leader: "m",
            stateTimestamp: 5,
            members: [member]
        )
        var records: [OffsetsRecord] = [
            .offset(group: "g", topic: "t", partition: 0, offset),
            .offset(group: "g", topic: "t", partition: 1, nil), .group("g", image),
            .group("g", nil),
        ]
        let place = GroupPartition(topic: TopicID(UniqueID(high: 1, low: 2)), partition: 0)
        let classic = MemberSubscription.Classic(
            sessionTimeoutMilliseconds: 6_000,
            protocols: [MemberProtocol(name: "range", metadata: [1, 2])]
        )
        let modern: [ModernRecord] = [
            .epoch(2), .stamp(AssignmentStamp(epoch: 2, timestamp: 5)),
            .subscription(member: "m", MemberSubscription(topics: ["t"], classic: classic)),
            .target(member: "m", [place]),
            .assignment(member: "m", MemberAssignment(epoch: 2, assigned: [place: 1])),
            .pattern("t.*", PatternMatches(topics: ["t"], version: 3, timestamp: 5)),
            .shareTopics([GroupTopic(id: place.topic, name: "t", partitionCount: 2)]),
        ]
        records += modern.flatMap { [.modern("g", .consumer, $0), .modern("s", .share, $0)] }
        return records.flatMap { OffsetsRecordCodec.batches([$0], timestamp: 1) }
            + OffsetsRecordCodec.batches(records, timestamp: 1)
    } _: { bytes in
        var understood = 0
        _ = OffsetsRecordCodec.read(sealed(bytes)) { record in
            understood += 1
            if case .group(let name, let image) = record {
                understood += 100 * (1 + name.utf8.count) + 10_000 * (image?.members.count ?? 0)
            }
        }
        return understood
    }

    /// What coordinators have written of transactions, and what comes of it next.
    static let transactionRecords = FuzzTarget("transaction-records") {
        let producer = BrokerServer.ProducerIdentity(id: 7, epoch: TransactionMetadata.epochMax)
        let states: [TransactionState] = [.empty, .ongoing, .prepareCommit, .completeAbort]
        return states.flatMap { state in
            let metadata = TransactionMetadata(
                producer: producer,
                previousProducerID: 6,
                nextProducerID: 8,
                lastEpoch: 3,
                timeoutMilliseconds: 60_000,
                state: state,
                partitions: ["t": [0, 1]],
                updated: 5,
                started: 4,
                clientVersion: 2
            )
            let record = TransactionRecord(transactionalID: "x", metadata: metadata)
            return TransactionRecordCodec.batches([record], timestamp: 1)
        }
    } _: { bytes in
        var understood = 0
        _ = TransactionRecordCodec.read(sealed(bytes)) { record in
            understood += 1
            guard let stored = record.metadata else { return }
            let requests: [TransactionRequest] = [
                .initialize(timeoutMilliseconds: 1, expected: nil),
                .initialize(timeoutMilliseconds: 1, expected: stored.producer), .timeOut,
                .add(stored.producer, ["u": [1]], clientVersion: 2),
                .end(stored.producer, commits: true, clientVersion: 2),
                .end(stored.producer, commits: false, clientVersion: 0),
            ]
            for request in requests {
                _ = TransactionRules.step(stored, request, freshID: 9, now: 20)
            }
            _ = stored.completed(at: 20)
            understood += 100 * (1 + stored.partitions.count)
        }
        return understood
    }
}
