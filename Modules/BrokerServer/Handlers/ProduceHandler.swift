import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// Produce: appends record batches to partitions that this broker leads.
enum ProduceHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let produces = broker.shard.produces
        let number = try produces.open(request, &reader)
        guard let acknowledgement = produces.acknowledgement(of: number) else {
            return produces.failAll(number, .invalidRequiredAcks)
        }
        if let id = produces.transactionalID(of: number) {
            guard !broker.refusesTransactions else {
                return produces.failAll(
                    number,
                    TransactionRefusals.error,
                    TransactionRefusals.notServed
                )
            }
            guard request.allows(.write, .transactionalID(id)) else {
                return produces.failAll(number, .transactionalIDAuthorizationFailed)
            }
        }
        var (lastTopic, hosted, mayWrite) = (-1, HostedTopic?.none, true)
        produces.forEachPart(of: number) { part, topic in
            if topic != lastTopic {
                lastTopic = topic
                mayWrite = request.allows(.write, .topic(produces.topicName(of: topic)))
                hosted = broker.hostedTopic(produces.topicName(of: topic), request.connection)
            }
            guard mayWrite else { return produces.fail(part, .topicAuthorizationFailed) }
            if broker.rights.rights != nil,
                !request.ownsProducer(
                    of: produces.parts[part].records,
                    in: produces.topicName(of: topic)
                )
            {
                let reason = "the producer id was given to somebody else"
                return produces.fail(part, .clusterAuthorizationFailed, reason)
            }
            let produce = PartitionProduce(
                broker: broker,
                produces: produces,
                connection: request.connection,
                client: ObjectIdentifier(request.connection),
                version: request.version,
                part: part,
                acknowledgement: acknowledgement
            )
            produce.begin(in: hosted, topic)
        }
        produces.started(number)
    }

    /// Takes a batch that another shard has sent on.
    static func take(_ forwarded: ForwardedProduce, _ broker: Broker) {
        let produces = broker.shard.produces
        let part = produces.open(forwarded)
        guard let partition = broker.shard.table.partition(of: forwarded.group) else {
            // It may have moved away, or been deleted, while the batch was on its way.
            let exists = broker.shard.info(of: forwarded.group) != nil
            return produces.fail(part, exists ? .notLeaderOrFollower : broker.unknownTopicError)
        }
        let produce = PartitionProduce(
            broker: broker,
            produces: produces,
            connection: nil,
            client: forwarded.client,
            version: forwarded.version,
            part: part,
            acknowledgement: forwarded.acknowledgement
        )
        produce.check(for: partition, isInternal: !partition.holdsClientRecords)
    }
}

/// A batch that was checked, on its way to its partition on the same shard.
struct CheckedBatch: Sendable {
    /// One batch, header included.
    var records: ByteBuffer
    /// The idempotent producer that has sent it, if one has.
    var producer: ProducerBatch?
    /// The greatest time of its records, if the broker corrects or sets it; Unix milliseconds.
    var maxTimestamp: Int64?
    /// Whether that is the time of every record from now on.
    var isAppendTime = false
    /// The records that are held back; they stay in `records` only if all records are held.
    var held: HeldBatch?
}

/// The way of one batch from a request to its partition.
private struct PartitionProduce {
    let broker: Broker
    let produces: ProduceTable
    /// Nil if another shard has sent the batch on.
    let connection: KafkaConnection?
    /// The client's connection, wherever it is.
    let client: ObjectIdentifier
    /// The API version of the request.
    let version: Int16
    /// The batch's place in the table of produces.
    let part: Int
    let acknowledgement: Acknowledgement

    /// Whether the producer would send a refused batch again; with `acks=0` it would be lost.
    private var hearsRefusals: Bool { produces.requests[produces.parts[part].request].acks != 0 }

    /// Finds the partition and checks the batch.
    func begin(in topic: HostedTopic?, _ topicPart: Int) {
        let number = produces.partitionNumber(of: part)
        let partition = topic?.partition(number)
        // The name is an autoclosure: a broker with one shard never copies it.
        if let group = broker.groupElsewhere(
            produces.topicName(of: topicPart),
            number,
            besides: partition
        ) {
            return produces.forward(part, to: group, version, acknowledgement)
        }
        guard let partition else {
            let name = produces.topicName(of: topicPart)
            return produces.fail(part, broker.absenceError(name, number))
        }
        check(for: partition, isInternal: topic?.isInternal == true)
    }

    /// Checks the batch for its partition, which is here.
    func check(for partition: Partition, isInternal: Bool) {
        produces.found(partition, for: part)
        guard !isInternal else {
            return produces.fail(part, .invalidTopicException, "an internal topic")
        }
        guard let records = produces.takeRecords(of: part) else {
            return produces.fail(part, .invalidRecord)
        }
        let bytesMax = partition.messageBytesMax
        // The topic's settings may allow more than the default. Until they are known, the client
        // is told to try again: after "too large" it would give up.
        let isEarly = records.readableBytes > bytesMax && !partition.knowsSettings
        guard partition.acceptsBatches, !isEarly, !broker.awaitsSettings(of: partition) else {
            // This replica may lead when the producer's next batch comes. That batch must not
            // overtake this one.
            let header = records.withUnsafeReadableBytes { RecordBatchHeader($0) }
            if let producer = header.flatMap({ ProducerBatch($0) }) {
                partition.recentRejections.note(producer)
            }
            return produces.fail(part, .notLeaderOrFollower)
        }
        let transactionRefusal =
            produces.hasTransaction(part)
            ? nil
            : broker.servesTransactions
                ? TransactionRefusals.missingID : TransactionRefusals.notServed
        let result = ProduceValidation.check(
            records,
            bytesMax: bytesMax,
            version: version,
            transactionRefusal: transactionRefusal
        )
        switch result {
        case .invalid(let error, let reason): produces.fail(part, error, reason)
        case .valid(let header): inspect(records, header, for: partition)
        }
    }

    private func inspect(
        _ records: ByteBuffer,
        _ header: RecordBatchHeader,
        for partition: Partition
    ) {
        var batch = RecordInspector.Batch(records, header, partition.recordRules)
        if batch.rules.delays == nil, broker.shard.doubtsSettings, hearsRefusals {
            // Delays may have been enabled while this broker was away: no message may come early.
            batch.rules.delays = DelayRules(knowsSettings: false)
            // Where only headers are validated, limits for times have no effect.
            if !batch.rules.checksRecords {
                (batch.rules.pastMax, batch.rules.futureMax) = (.max, .max)
            }
            batch.rules.checksRecords = true
        }
        if batch.rules.delays != nil || batch.rules.limitsTimes {
            // In this order: a time from before the clocks were compared may be wrong.
            batch.rules.delays?.knowsTime = !(hearsRefusals && broker.shard.awaitsClusterTime)
            batch.now = broker.shard.delays.now()
        }
        if let result = broker.shard.inspector.inspectAtOnce(batch, of: client) {
            return append(records, header, result, to: partition)
        }
        let group = partition.identity.group
        broker.shard.inspector.inspect(batch, of: client, from: produces.address(of: part)) {
            result in
            // The partition may have gone meanwhile.
            guard let partition = broker.shard.table.partition(of: group) else {
                broker.shard.inspector.release(result.bytesMade)
                return produces.fail(part, .notLeaderOrFollower)
            }
            append(records, header, result, to: partition)
        }
    }

    private func append(
        _ records: ByteBuffer,
        _ header: RecordBatchHeader,
        _ inspected: RecordInspector.Inspected,
        to partition: Partition
    ) {
        switch inspected {
        case .failure(let refusal):
            // The producer's next batches are on their way, and must not be taken for a gap.
            if refusal.error.isRetriable, let producer = ProducerBatch(header) {
                partition.recentRejections.note(producer)
            }
            produces.fail(part, refusal)
        case .success(let admitted):
            var batch = CheckedBatch(
                records: admitted.recompressed ?? records,
                producer: ProducerBatch(header),
                maxTimestamp: admitted.maxTimestamp,
                held: admitted.held
            )
            let bytesMade = admitted.bytesMade
            if let held = admitted.held,
                let refusal = partition.refusal(of: held.records, from: batch.producer)
            {
                broker.shard.inspector.release(bytesMade)
                return produces.fail(part, refusal)
            }
            if partition.recordRules.usesAppendTime, admitted.held?.records.isAll != true {
                (batch.maxTimestamp, batch.isAppendTime) = (broker.shard.clusterTime, true)
            }
            if bytesMade > 0 { ProduceTable.reserve(bytesMade, of: connection, broker.shard) }
            let ticket = produces.appending(
                batch,
                recordCount: header.recordCount,
                recompressedBytes: bytesMade,
                for: part
            )
            partition.produce(batch, acknowledgement, ticket)
        }
    }
}

extension CheckedBatch {
    /// The batch as it enters the log, with the offset and the epoch of `stamp`.
    func payload(stamp: BatchStamp) -> BatchPayload {
        guard let payload = BatchPayload(batch: records, stamp: stamp) else {
            preconditionFailure("a batch that was checked is none")
        }
        guard let maxTimestamp else { return payload }
        return payload.dated(maxTimestamp, isAppendTime: isAppendTime)
    }
}

extension ProduceRequest {
    /// Whether a version writes lengths as varints, and ends with tagged fields.
    static func isFlexible(_ version: Int16) -> Bool {
        version >= KafkaVersions.firstFlexible(.produce)
    }
}
