import KafkaProtocol
import Model

@testable import KafkaClient

extension FakeBroker {
    /// A transaction as the fake coordinator keeps it, and as partitions remember its producer.
    struct Transaction: Equatable, Sendable {
        var producerID: Int64
        var epoch: Int16 = 3
        var state = "Ongoing"
        var partitions: [PartitionName] = []
    }
}

/// The fake broker as the coordinator of all transactions.
extension FakeConnection {
    /// Answers an API of transactions; any other ends the connection.
    func transactionAnswer(
        _ api: ApiKey,
        _ version: Int16,
        _ reader: inout KafkaReader
    ) throws -> any KafkaMessage {
        switch api {
        case .listTransactions:
            return list(try ListTransactionsRequest(reading: &reader, version: version))
        case .describeTransactions:
            return describe(try DescribeTransactionsRequest(reading: &reader, version: version))
        case .describeProducers:
            return producers(try DescribeProducersRequest(reading: &reader, version: version))
        case .writeTxnMarkers:
            return end(try WriteTxnMarkersRequest(reading: &reader, version: version))
        case .describeChanges:
            _ = try DescribeChangesRequest(reading: &reader, version: version)
            return state.changes ?? DescribeChangesResponse()
        case .describeCluster:
            guard let lacks = state.lacksControllers else { throw KafkaCodecError.truncated }
            var response = DescribeClusterResponse()
            response.lacksControllers = lacks
            response.release = state.release
            response.clusterAuthorizedOperations = state.changes == nil ? 0 : .max
            response.brokers = state.clusterBrokers.map { id, address in
                var broker = DescribeClusterResponse.DescribeClusterBroker()
                (broker.brokerId, broker.host) = (id, address.host)
                broker.port = Int32(address.port)
                return broker
            }
            return response
        default: throw KafkaCodecError.truncated
        }
    }

    /// Ends the open transaction of an id that somebody takes; 51 until it has ended.
    func takeTransaction(_ id: String, timeout: Int32) -> InitProducerIdResponse {
        var response = InitProducerIdResponse()
        guard timeout <= state.transactionTimeoutMax else {
            response.errorCode = KafkaError.invalidTransactionTimeout.rawValue
            return response
        }
        var transaction = state.transactions[id] ?? FakeBroker.Transaction(producerID: 1)
        if transaction.state == "Ongoing" {
            transaction.state = "PrepareEpochFence"
            response.errorCode = KafkaError.concurrentTransactions.rawValue
        } else {
            transaction.state = "CompleteAbort"
            transaction.partitions = []
        }
        state.transactions[id] = transaction
        response.producerId = transaction.producerID
        return response
    }

    private func list(_ request: ListTransactionsRequest) -> ListTransactionsResponse {
        var response = ListTransactionsResponse()
        for (id, transaction) in state.transactions {
            let (states, ids) = (request.stateFilters, request.producerIdFilters)
            guard states.isEmpty || states.contains(transaction.state),
                ids.isEmpty || ids.contains(transaction.producerID)
            else { continue }
            var one = ListTransactionsResponse.TransactionState()
            one.transactionalId = id
            one.producerId = transaction.producerID
            one.transactionState = transaction.state
            response.transactionStates.append(one)
        }
        return response
    }

    private func describe(_ request: DescribeTransactionsRequest) -> DescribeTransactionsResponse {
        typealias State = DescribeTransactionsResponse.TransactionState
        var response = DescribeTransactionsResponse()
        response.transactionStates = request.transactionalIds.map { id in
            var one = State()
            one.transactionalId = id
            guard let transaction = state.transactions[id] else {
                one.errorCode = KafkaError.transactionalIDNotFound.rawValue
                return one
            }
            one.transactionState = transaction.state
            one.producerId = transaction.producerID
            one.producerEpoch = transaction.epoch
            one.transactionTimeoutMs = 60_000
            one.transactionStartTimeMs = transaction.partitions.isEmpty ? -1 : 1_000
            one.topics = transaction.partitions.map { partition in
                var topic = State.TopicData()
                topic.topic = partition.topic
                topic.partitions = [partition.partition]
                return topic
            }
            return one
        }
        return response
    }

    private func producers(_ request: DescribeProducersRequest) -> DescribeProducersResponse {
        typealias Topic = DescribeProducersResponse.TopicResponse
        var response = DescribeProducersResponse()
        response.topics = request.topics.map { asked in
            var topic = Topic()
            topic.name = asked.name
            topic.partitions = asked.partitionIndexes.map { number in
                var partition = Topic.PartitionResponse()
                partition.partitionIndex = number
                let key = FakeBroker.PartitionKey(topic: asked.name, partition: number)
                partition.activeProducers = (state.openTransactions[key] ?? [:]).map { id, start in
                    var producer = Topic.PartitionResponse.ProducerState()
                    producer.producerId = id
                    producer.producerEpoch = 3
                    producer.coordinatorEpoch = 7
                    producer.currentTxnStartOffset = start
                    return producer
                }
                return partition
            }
            return topic
        }
        return response
    }

    private func end(_ request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
        typealias Result = WriteTxnMarkersResponse.WritableTxnMarkerResult
        var response = WriteTxnMarkersResponse()
        response.markers = request.markers.map { marker in
            var result = Result()
            result.producerId = marker.producerId
            result.topics = marker.topics.map { asked in
                var topic = Result.WritableTxnMarkerTopicResult()
                topic.name = asked.name
                topic.partitions = asked.partitionIndexes.map { number in
                    var partition = Result.WritableTxnMarkerTopicResult
                        .WritableTxnMarkerPartitionResult()
                    partition.partitionIndex = number
                    let key = FakeBroker.PartitionKey(topic: asked.name, partition: number)
                    if marker.coordinatorEpoch < 7 {
                        partition.errorCode = KafkaError.invalidTransactionState.rawValue
                    } else if !marker.transactionResult {
                        state.openTransactions[key]?[marker.producerId] = nil
                    }
                    return partition
                }
                return topic
            }
            return result
        }
        return response
    }
}
