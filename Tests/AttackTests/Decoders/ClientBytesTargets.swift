import Compression
import KafkaProtocol
import Metadata
import NIOCore
import RecordBatch

@testable import BrokerServer

/// What a broker reads in the fields that Kafka's requests only carry as bytes.
extension FuzzTarget {
    /// A producer's records in a topic with delays, and the markers that end transactions.
    static let producedRecords = FuzzTarget("produced-records") {
        try producedBatches()
    } _: { bytes in
        admitBatch(sealed(bytes))
    }

    private static let produceTime: Int64 = 1_700_000_000_000

    private static func producedBatches() throws -> [[UInt8]] {
        let wishes: [[(String, String)]] = [
            [(MartletHeader.delay, "5s")],
            [(MartletHeader.deliverAt, "1700000005000"), (MartletHeader.prepare, "a")],
            [(MartletHeader.commit, "a")],
            [
                (MartletHeader.retry, "why"), (MartletHeader.deliveryCount, "2"),
                (MartletHeader.retryHistory, "1 first\n2 second"),
            ],
        ]
        let marker = TransactionMarker(
            producerID: 7,
            producerEpoch: 1,
            coordinatorEpoch: 3,
            isCommit: true,
            number: 4
        )
        var batches: [[UInt8]] = [marker.batch(time: produceTime)]
        var all = RecordBatchBuilder()
        for wish in wishes {
            var headers: [Record.Header] = []
            for (name, text) in wish { headers.append(Record.Header(name: name, text: text)) }
            var one = RecordBatchBuilder()
            one.append(key: [1], value: [2], timestamp: produceTime)
            one.append(key: [3], value: [4], headers: headers, timestamp: produceTime)
            batches.append(one.build())
            all.append(key: [3], value: [4], headers: headers, timestamp: produceTime)
        }
        for codec in CompressionCodec.allCases {
            let batch: [UInt8] = try all.build(codec: codec.rawValue) { try codec.compress($0) }
            batches.append(batch)
        }
        return batches
    }

    private static func admitBatch(_ batch: [UInt8]) -> Int {
        guard TransactionMarker(batch: batch) == nil else { return 1 }
        let checked = batch.withUnsafeBytes { RecordBatchHeader.validate($0) }
        guard case .success(let header) = checked else { return 0 }
        var rules = RecordRules()
        rules.delays = DelayRules()
        rules.decompressedBytesMax = 1 << 16
        let outcome = rules.admit(ByteBuffer(bytes: batch), header, now: produceTime)
        guard case .success(let admitted) = outcome else { return 0 }
        if let note = admitted.held?.records.note {
            let head: [UInt8] = note.head()
            let again: DelayNote? = DelayNote.read(head[...])?.note
            precondition(again == note, "a note is not read as it was written")
        }
        return 2 + admitted.bytesMade
    }

    /// What a consumer of a classic group says that it wants to read.
    static let subscriptions = FuzzTarget("subscriptions") {
        [subscriptionSeed(version: 0), subscriptionSeed(version: 1)]
    } _: { bytes in
        readSubscription(bytes)
    }

    private static func subscriptionSeed(version: Int16) -> [UInt8] {
        var subscription = ConsumerProtocolSubscription()
        subscription.topics = ["t", "orders"]
        var writer = KafkaWriter()
        writer.writeInteger(version)
        subscription.write(to: &writer, version: version)
        return Array(writer.buffer.readableBytesView)
    }

    private static func readSubscription(_ bytes: [UInt8]) -> Int {
        var reader = KafkaReader(ByteBuffer(bytes: bytes))
        if let version = try? reader.readInteger(as: Int16.self),
            ConsumerProtocolSubscription.versions.contains(version)
        {
            _ = try? ConsumerProtocolSubscription(reading: &reader, version: version)
        }
        guard let topics = subscribedTopics(bytes) else { return 0 }
        return 1 + topics.count
    }
}
