import KafkaProtocol
import Metadata
import Model

/// The APIs of transactional producers: decoded here, answered by the `TransactionCoordinator`.
enum TransactionHandlers {
    /// AddPartitionsToTxn: a producer is about to write to partitions.
    ///
    /// From version 4 on it is for brokers, which ask about several transactions at once. Martlet's
    /// brokers use `VerifyTransactionsRequest` instead; tools may use this one.
    static func addPartitions(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AddPartitionsToTxnRequest(reading: &reader, version: request.version)
        guard request.version < 4 else { return addPartitionsOfMany(broker, request, body) }
        let id = body.v3AndBelowTransactionalId
        var errors: [String: KafkaError] = [:]
        let mayWrite = request.allows(.write, .transactionalID(id))
        for topic in body.v3AndBelowTopics where errors[topic.name] == nil {
            errors[topic.name] = mayWrite ? refusal(of: topic, broker, request) : nil
        }
        func answer(_ error: (String) -> KafkaError) {
            var response = AddPartitionsToTxnResponse()
            response.resultsByTopicV3AndBelow = body.v3AndBelowTopics.map { topic in
                var result = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult()
                result.name = topic.name
                result.resultsByPartition = topic.partitions.map { number in
                    var one = Partition()
                    one.partitionIndex = number
                    one.partitionErrorCode = error(topic.name).rawValue
                    return one
                }
                return result
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard mayWrite else { return answer { _ in .transactionalIDAuthorizationFailed } }
        guard errors.isEmpty else { return answer { errors[$0] ?? .operationNotAttempted } }
        let partitions = PartitionsByTopic(
            body.v3AndBelowTopics.map { ($0.name, Set($0.partitions)) },
            uniquingKeysWith: { $0.union($1) }
        )
        let producer = ProducerIdentity(
            id: body.v3AndBelowProducerId,
            epoch: body.v3AndBelowProducerEpoch
        )
        broker.coordinate(
            .add(producer, partitions, clientVersion: 0, group: broker.newestGroup(of: partitions)),
            of: id,
            for: request
        ) { result in
            answer { _ in result.error(understoodFrom: 2, request) }
        }
    }

    private typealias Partition = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
        .AddPartitionsToTxnPartitionResult

    /// Why a producer cannot write to a topic; nil if it can.
    private static func refusal(
        of topic: AddPartitionsToTxnRequest.AddPartitionsToTxnTopic,
        _ broker: Broker,
        _ request: KafkaRequest
    ) -> KafkaError? {
        // As in Kafka, nobody has the right to write to an internal topic.
        guard request.allows(.write, .topic(topic.name)),
            TopicName(topic.name)?.isInternal != true
        else { return .topicAuthorizationFailed }
        guard broker.metadata.version > 0 else { return .coordinatorNotAvailable }
        let areThere = topic.partitions.allSatisfy { broker.metadata.holds(topic.name, $0) }
        return areThere ? nil : .unknownTopicOrPartition
    }

    private static func addPartitionsOfMany(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: AddPartitionsToTxnRequest
    ) {
        guard request.allows(.clusterAction, .cluster) else {
            var response = AddPartitionsToTxnResponse()
            response.errorCode = KafkaError.clusterAuthorizationFailed.rawValue
            return request.answer { response.write(to: &$0, version: request.version) }
        }
        let places = body.transactions.flatMap { transaction in
            transaction.topics.flatMap { topic in
                topic.partitions.map { (transaction, topic.name, $0) }
            }
        }
        let pending = PendingAnswers<KafkaError>(count: places.count) { errors in
            var rest = errors[...]
            var response = AddPartitionsToTxnResponse()
            response.resultsByTransaction = body.transactions.map { transaction in
                result(of: transaction) { _ in rest.popFirst() ?? .unknownServerError }
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
        for (place, (transaction, topic, number)) in places.enumerated() {
            let producer = ProducerIdentity(
                id: transaction.producerId,
                epoch: transaction.producerEpoch
            )
            if !transaction.verifyOnly, let error = refusal(toAdd: topic, number, broker) {
                pending.settle(place, error)
                continue
            }
            let partitions: PartitionsByTopic = [topic: [number]]
            let group = broker.newestGroup(of: partitions)
            let asked =
                transaction.verifyOnly
                ? TransactionRequest.verify(producer, topic: topic, partition: number)
                : .add(producer, partitions, clientVersion: 2, group: group)
            broker.coordinate(asked, of: transaction.transactionalId, for: request) { result in
                let isOld = request.version < 5 && result.error == .transactionAbortable
                pending.settle(place, isOld ? .invalidTransactionState : result.error)
            }
        }
        pending.started()
    }

    /// Why no transaction can have a partition; nil if one can.
    private static func refusal(
        toAdd topic: String,
        _ partition: Int32,
        _ broker: Broker
    ) -> KafkaError? {
        guard broker.metadata.version > 0 else { return .coordinatorNotAvailable }
        guard broker.metadata.holds(topic, partition) else { return .unknownTopicOrPartition }
        return topic == TopicName.transactionState.text ? .topicAuthorizationFailed : nil
    }

    private static func result(
        of transaction: AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction,
        _ error: (Int32) -> KafkaError
    ) -> AddPartitionsToTxnResponse.AddPartitionsToTxnResult {
        typealias Result = AddPartitionsToTxnResponse.AddPartitionsToTxnResult
        var whole = Result()
        whole.transactionalId = transaction.transactionalId
        whole.topicResults = transaction.topics.map { topic in
            var result = Result.TopicResultOfTransaction()
            result.name = topic.name
            result.resultsByPartition = topic.partitions.map { number in
                var one = Result.TopicResultOfTransaction.PartitionResultOfTransaction()
                one.partitionIndex = number
                one.partitionErrorCode = error(number).rawValue
                return one
            }
            return result
        }
        return whole
    }

    /// AddOffsetsToTxn: a producer is about to commit offsets of a consumer group.
    ///
    /// The group's partition of `__consumer_offsets` is part of the transaction then.
    static func addOffsets(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AddOffsetsToTxnRequest(reading: &reader, version: request.version)
        func answer(_ error: KafkaError) { request.refuse(error, as: AddOffsetsToTxnResponse.self) }
        guard request.allows(.write, .transactionalID(body.transactionalId)) else {
            return answer(.transactionalIDAuthorizationFailed)
        }
        guard request.allows(.read, .group(body.groupId)) else {
            return answer(.groupAuthorizationFailed)
        }
        let topic = TopicName.consumerOffsets.text
        guard let count = broker.metadata.partitionCount(of: topic), count > 0 else {
            broker.topicCreator.createOffsetsTopic()
            return answer(.coordinatorNotAvailable)
        }
        let producer = ProducerIdentity(id: body.producerId, epoch: body.producerEpoch)
        let partition = coordinatorPartition(for: body.groupId, of: count)
        let partitions: PartitionsByTopic = [topic: [partition]]
        broker.coordinate(
            .add(producer, partitions, clientVersion: 0, group: broker.newestGroup(of: partitions)),
            of: body.transactionalId,
            for: request
        ) {
            answer($0.error(understoodFrom: 2, request))
        }
    }

    /// EndTxn: a producer commits or aborts; since version 5 it gets its next epoch by that.
    static func end(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try EndTxnRequest(reading: &reader, version: request.version)
        guard request.allows(.write, .transactionalID(body.transactionalId)) else {
            return request.refuse(.transactionalIDAuthorizationFailed, as: EndTxnResponse.self)
        }
        let asked = TransactionRequest.end(
            ProducerIdentity(id: body.producerId, epoch: body.producerEpoch),
            commits: body.committed,
            clientVersion: request.version >= 5 ? 2 : 0
        )
        broker.coordinate(asked, of: body.transactionalId, for: request) { result in
            // A client that asks again here has not given this connection up.
            if result.error == .concurrentTransactions { request.expectAgain() }
            var response = EndTxnResponse()
            response.errorCode = result.error(understoodFrom: 2, request).rawValue
            response.producerId = result.producer.id
            response.producerEpoch = result.producer.epoch
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// WriteTxnMarkers: an administrator ends a transaction that nobody else will end.
    static func writeMarkers(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try WriteTxnMarkersRequest(reading: &reader, version: request.version)
        let places = body.markers.flatMap { marker in
            marker.topics.flatMap { topic in
                topic.partitionIndexes.map { (TransactionMarker(marker), topic.name, $0) }
            }
        }
        let pending = PendingAnswers<KafkaError>(count: places.count) { errors in
            let written = zip(places, errors).filter { $0.1 == .none }.map { $0.0 }
            broker.audit.markersWritten(written, by: request.requester)
            answer(request, body, errors)
        }
        let mayEnd = request.allows(.alter, .cluster)
        for (place, (marker, topic, number)) in places.enumerated() {
            guard mayEnd, broker.servesTransactions else {
                let error = mayEnd ? TransactionRefusals.error : .clusterAuthorizationFailed
                pending.settle(place, error)
                continue
            }
            broker.ask(
                topic,
                number,
                in: broker.hostedTopic(topic, request.connection),
                { broker, partition, answer in
                    guard let partition else { return answer(broker.absenceError(topic, number)) }
                    // A client is no coordinator: with a later epoch than the partition knows, it
                    // would shut the real one out for good.
                    var marker = marker
                    let known = partition.producers.standing(of: marker.producerID)?
                        .coordinatorEpoch
                    marker.coordinatorEpoch = min(marker.coordinatorEpoch, max(0, known ?? 0))
                    partition.endTransaction(marker, completion: answer)
                },
                then: { pending.settle(place, $0) }
            )
        }
        pending.started()
    }

    private static func answer(
        _ request: KafkaRequest,
        _ body: WriteTxnMarkersRequest,
        _ errors: [KafkaError]
    ) {
        typealias Result = WriteTxnMarkersResponse.WritableTxnMarkerResult
        var rest = errors[...]
        var response = WriteTxnMarkersResponse()
        response.markers = body.markers.map { marker in
            var result = Result()
            result.producerId = marker.producerId
            result.topics = marker.topics.map { topic in
                var one = Result.WritableTxnMarkerTopicResult()
                one.name = topic.name
                one.partitions = topic.partitionIndexes.map { number in
                    var partition = Result.WritableTxnMarkerTopicResult
                        .WritableTxnMarkerPartitionResult()
                    partition.partitionIndex = number
                    partition.errorCode = (rest.popFirst() ?? .unknownServerError).rawValue
                    return partition
                }
                return one
            }
            return result
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}

extension TransactionMarker {
    fileprivate init(_ marker: WriteTxnMarkersRequest.WritableTxnMarker) {
        self.init(
            producerID: marker.producerId,
            producerEpoch: marker.producerEpoch,
            coordinatorEpoch: marker.coordinatorEpoch,
            isCommit: marker.transactionResult
        )
    }
}

extension TransactionAnswer {
    /// The error as the client knows it: old ones do not know `producerFenced`.
    ///
    /// - Parameter version: the first version of the API that has this error.
    func error(understoodFrom version: Int16, _ request: KafkaRequest) -> KafkaError {
        error == .producerFenced && request.version < version ? .invalidProducerEpoch : error
    }
}

extension Broker {
    /// Whether every daemon of the cluster can read the records of transactions.
    var servesTransactions: Bool { metadata.featureLevel >= FeatureLevel.transactions }

    /// Whether the cluster is known to be too old for transactions, so that clients should give up.
    ///
    /// A broker without metadata cannot know that. It finds no coordinator, and clients try again.
    var refusesTransactions: Bool { !servesTransactions && metadata.version > 0 }

    /// The highest Raft group of partitions; if it is stored with them, their leaders' questions
    /// need no record of their own.
    fileprivate func newestGroup(of partitions: PartitionsByTopic) -> RaftGroupID {
        var newest: RaftGroupID = 0
        for (topic, numbers) in partitions {
            // Partitions get their groups in order.
            guard let last = numbers.max(), let info = metadata.partition(topic, last) else {
                continue
            }
            newest = max(newest, info.group)
        }
        return newest
    }

    /// Has a client's request answered by the coordinator of a transactional id.
    func coordinate(
        _ asked: TransactionRequest,
        of id: String,
        for request: KafkaRequest,
        completion: @escaping (TransactionAnswer) -> Void
    ) {
        guard !refusesTransactions else {
            refuseTransactions(of: request.connection)
            return completion(.refused(TransactionRefusals.error))
        }
        coordinate(
            asked,
            of: id,
            trustedSince: request.trustedSince,
            requester: request.requester,
            completion: completion
        )
    }
}
