import KafkaProtocol
import Metadata
import Model
import NIOCore

/// FindCoordinator: which broker coordinates a group or a transactional id, or since version 4 each
/// of many.
enum FindCoordinatorHandler {
    private static let groupKey: Int8 = 0
    private static let transactionKey: Int8 = 1

    /// What is said of one key.
    private typealias Found = Result<LeaderDirectory.Coordinator, KafkaError>

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try FindCoordinatorRequest(reading: &reader, version: request.version)
        let keys = request.version < 4 ? [body.key] : body.coordinatorKeys.once(by: \.self)
        func refuse(_ error: KafkaError, _ message: String) {
            answer(request, keys.map { ($0, .failure(error)) }, message)
        }
        let isGroup = body.keyType == groupKey
        guard isGroup || body.keyType == transactionKey else {
            return refuse(.invalidRequest, "unknown key type \(body.keyType)")
        }
        let refused = Set(
            keys.filter { !request.allows(.describe, isGroup ? .group($0) : .transactionalID($0)) }
        )
        guard isGroup || broker.servesTransactions || refused.count == keys.count else {
            // Without any metadata nobody can say that the cluster is too old.
            guard broker.metadata.version > 0 else {
                return refuse(.coordinatorNotAvailable, "this broker has not joined a cluster yet")
            }
            broker.refuseTransactions(of: request.connection)
            let error = TransactionRefusals.searchError(for: request.connection.softwareName)
            return refuse(error, TransactionRefusals.notServed)
        }
        let topic = isGroup ? TopicName.consumerOffsets : .transactionState
        let brokers = request.brokers(of: broker)
        let find: (String) -> Found = { key in
            guard !refused.contains(key) else {
                return .failure(
                    isGroup ? .groupAuthorizationFailed : .transactionalIDAuthorizationFailed
                )
            }
            // As in Kafka, the group without a name can have offsets, though no members.
            guard isGroup || !key.isEmpty else { return .failure(.invalidRequest) }
            return broker.leaders.coordinator(of: key, in: topic, brokers).map(Result.success)
                ?? .failure(.coordinatorNotAvailable)
        }
        let areFound: () -> Bool = {
            keys.allSatisfy { key in
                (key.isEmpty && !isGroup) || refused.contains(key)
                    || broker.leaders.coordinator(of: key, in: topic, brokers) != nil
            }
        }
        // The first use creates the topic, and then its leaders must be elected.
        if !areFound(), broker.metadata.topic(named: topic.text) == nil {
            if isGroup {
                broker.topicCreator.createOffsetsTopic()
            } else {
                broker.topicCreator.createTransactionTopic()
            }
        }
        broker.metadata.wait(
            for: areFound,
            atMost: request.connection.searches.coordinatorWait(
                isLed: broker.controllers?.standing == .led
            ),
            then: {
                let isMissing = !areFound()
                request.connection.searches.lacksCoordinator = isMissing
                if isMissing, request.endsVainSearch() { return }
                answer(request, keys.map { ($0, find($0)) })
            }
        )
    }

    private static func answer(
        _ request: KafkaRequest,
        _ found: [(key: String, result: Found)],
        _ message: String? = nil
    ) {
        var response = FindCoordinatorResponse()
        response.coordinators = found.map { key, result in
            var one = FindCoordinatorResponse.Coordinator()
            one.key = key
            switch result {
            case .success(let coordinator):
                one.nodeId = coordinator.id.rawValue
                one.host = coordinator.address.host
                one.port = Int32(coordinator.address.port)
            case .failure(let error):
                one.errorCode = error.rawValue
                one.errorMessage = message
                one.nodeId = -1
                one.port = -1
            }
            return one
        }
        // Before version 4 there is one answer, in fields of the response itself.
        if request.version < 4, let only = response.coordinators.first {
            response.errorCode = only.errorCode
            response.errorMessage = only.errorMessage
            response.nodeId = only.nodeId
            response.host = only.host
            response.port = only.port
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
