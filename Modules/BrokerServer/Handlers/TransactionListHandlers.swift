import KafkaProtocol
import Model

/// DescribeTransactions and ListTransactions: what administrators ask about transactions.
enum TransactionListHandlers {
    private typealias Described = DescribeTransactionsResponse.TransactionState

    /// What is stored of the ids that are named and coordinated here.
    static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeTransactionsRequest(reading: &reader, version: request.version)
        let ids = body.transactionalIds.once(by: \.self)
        let access = request.access
        let pending = PendingAnswers<Result<TransactionMetadata, KafkaError>>(
            count: ids.count
        ) { results in
            let items = results.reduce(results.count) { count, result in
                guard case .success(let metadata) = result else { return count }
                return metadata.partitions.values.reduce(count) { $0 + $1.count }
            }
            broker.longRequests.make(
                {
                    var response = DescribeTransactionsResponse()
                    response.transactionStates = zip(ids, results).map { describe($0, $1, access) }
                    return response
                },
                then: { broker.longRequests.answer(request, items: items, $0) }
            )
        }
        for (place, id) in ids.enumerated() {
            guard request.allows(.describe, .transactionalID(id)) else {
                pending.settle(place, .failure(.transactionalIDAuthorizationFailed))
                continue
            }
            broker.ask(broker.shard(coordinating: id, in: .transactionState)) { broker, answer in
                answer(broker.transactions.describe(id))
            } then: {
                pending.settle(place, $0)
            }
        }
        pending.started()
    }

    private static func describe(
        _ id: String,
        _ result: Result<TransactionMetadata, KafkaError>,
        _ access: ClientAccess
    ) -> Described {
        var one = Described()
        one.transactionalId = id
        switch result {
        case .failure(let error): one.errorCode = error.rawValue
        case .success(let metadata):
            one.transactionState = metadata.state.name
            one.transactionTimeoutMs = metadata.timeoutMilliseconds
            one.transactionStartTimeMs = metadata.started
            one.producerId = metadata.producer.id
            one.producerEpoch = metadata.producer.epoch
            // As in Kafka, topics that the client may not see are left out.
            let visible = metadata.partitions.filter { access.sees(.topic($0.key)) }
            one.topics = visible.sorted { $0.key < $1.key }.map { topic, partitions in
                var data = Described.TopicData()
                data.topic = topic
                data.partitions = partitions.sorted()
                return data
            }
        }
        return one
    }

    /// The ids that are coordinated here.
    static func list(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ListTransactionsRequest(reading: &reader, version: request.version)
        let access = request.access
        let now = broker.shard.clusterTime
        broker.askAll { broker, answer in
            answer(broker.transactions.listing)
        } then: { listings in
            broker.longRequests.make(
                { response(to: body, listings.flatMap(\.stored), access, now) },
                then: { response in
                    var response = response
                    if listings.contains(where: \.isLoading) {
                        response.errorCode = KafkaError.coordinatorLoadInProgress.rawValue
                    }
                    broker.longRequests.answer(
                        request,
                        items: response.transactionStates.count,
                        response
                    )
                }
            )
        }
    }

    private static func response(
        to request: ListTransactionsRequest,
        _ stored: [NameTable<TransactionMetadata>],
        _ access: ClientAccess,
        _ now: Int64
    ) -> ListTransactionsResponse {
        var response = ListTransactionsResponse()
        let names = Dictionary(
            uniqueKeysWithValues: TransactionState.allCases.map { ($0.name, $0) }
        )
        let states = Set(request.stateFilters.compactMap { names[$0] })
        response.unknownStateFilters = request.stateFilters.filter { names[$0] == nil }
        let producers = Set(request.producerIdFilters)
        let isTimed = request.durationFilter >= 0
        // Unlike Kafka. An operator who looks for a producer's coordinator would take silence for
        // "there is none", and abort one part of a transaction that goes on. Flink names a
        // state too, and looks only for its own ids.
        let refusesHidden =
            !producers.isEmpty && request.stateFilters.isEmpty
            && access.sees(.topic(TopicName.transactionState.text))
        for (id, metadata) in stored.joined() {
            guard request.stateFilters.isEmpty || states.contains(metadata.state),
                producers.isEmpty || producers.contains(metadata.producer.id),
                !isTimed
                    || metadata.started >= 0
                        && now - metadata.started >= request.durationFilter
            else { continue }
            guard access.sees(.transactionalID(id)) else {
                if refusesHidden {
                    response.errorCode = KafkaError.transactionalIDAuthorizationFailed.rawValue
                }
                continue
            }
            var one = ListTransactionsResponse.TransactionState()
            one.transactionalId = id
            one.producerId = metadata.producer.id
            one.transactionState = metadata.state.name
            response.transactionStates.append(one)
        }
        response.transactionStates.sort { $0.transactionalId.hasBytes(before: $1.transactionalId) }
        return response
    }
}
