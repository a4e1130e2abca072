import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// ElectLeaders and UnregisterBroker: what a person decides when machines are lost for ever.
///
/// The controller leader decides; brokers pass on.
enum RecoveryHandlers {
    /// How many partitions one request may name; each of them is asked about one after the other.
    static let partitionsMax = 1_000

    /// Kafka's election types: the preferred leader, or any that is left.
    private static let (preferred, unclean): (Int8, Int8) = (0, 1)
    /// Martlet's own type: no copy is left, and the partition begins again without records.
    private static let empty: Int8 = 100

    typealias Place = (topic: String, partition: Int32)
    typealias Outcome = (place: Place, error: KafkaError, message: String)

    /// Lets preferred leaders take over, or starts partitions again from the best copy left, which
    /// Kafka calls an unclean election.
    static func electLeaders(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ElectLeadersRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.alter, as: ElectLeadersResponse.self) else { return }
        let places = body.topicPartitions?.flatMap { topic in
            topic.partitions.map { (topic: topic.topic, partition: $0) }
        }
        guard places?.count ?? 0 <= partitionsMax else {
            let text = "a request may name \(partitionsMax) partitions at most"
            return answer(request, (places ?? []).map { ($0, .invalidRequest, text) })
        }
        if body.electionType == preferred {
            let time = TimeAmount.milliseconds(Int64(max(0, body.timeoutMs)))
            return PreferredElection.hold(places, atMost: time, broker) { answer(request, $0) }
        }
        guard [unclean, empty].contains(body.electionType), let places, !places.isEmpty,
            let controllers = broker.controllers
        else {
            let text = """
                there are elections of type \(preferred) (preferred) and \(unclean) (unclean), \
                and those of type \(unclean) only of partitions that are named
                """
            let refused: [Outcome] = (places ?? []).map { ($0, .invalidRequest, text) }
            return answer(request, refused, refused.isEmpty ? .invalidRequest : .none)
        }
        let emptyAt = body.electionType == empty ? Offset(body.firstOffset) : nil
        let level = FeatureLevel.emptiedPartitions
        guard emptyAt == nil || broker.metadata.featureLevel >= level else {
            let text = "this needs feature level \(level): \(FeatureLevel.requirement(of: level))"
            return answer(request, places.map { ($0, .invalidRequest, text) })
        }
        let election = UncleanElection(places) { place, done in
            let recovery = RecoverPartitionRequest(
                topicName: place.topic,
                partitionID: PartitionID(place.partition),
                recovers: emptyAt == nil,
                emptyAt: emptyAt,
                verifies: !body.skipsVerification
            )
            controllers.ask(recovery, for: request.requester) { result in
                switch result {
                case .failure(let refusal): done(.requestTimedOut, refusal.description)
                case .success(let response):
                    done(KafkaError(code: response.errorCode), response.message)
                }
            }
        }
        let time = TimeAmount.milliseconds(Int64(body.timeoutMs))
        election.hold(atMost: time, on: broker.eventLoop) { answer(request, $0) }
    }

    private static func answer(
        _ request: KafkaRequest,
        _ outcomes: [Outcome],
        _ error: KafkaError = .none
    ) {
        typealias Election = ElectLeadersResponse.ReplicaElectionResult
        var response = ElectLeadersResponse()
        response.errorCode = error.rawValue
        for outcome in outcomes {
            var partition = Election.PartitionResult()
            partition.partitionId = outcome.place.partition
            partition.errorCode = outcome.error.rawValue
            partition.errorMessage = outcome.error == .none ? nil : outcome.message
            if response.replicaElectionResults.last?.topic != outcome.place.topic {
                var topic = Election()
                topic.topic = outcome.place.topic
                response.replicaElectionResults.append(topic)
            }
            let last = response.replicaElectionResults.count - 1
            response.replicaElectionResults[last].partitionResult.append(partition)
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    /// Lets another daemon take a broker's number.
    static func unregisterBroker(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try UnregisterBrokerRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.alter, as: UnregisterBrokerResponse.self) else { return }
        let answer = { (code: Int16, message: String?) in
            var response = UnregisterBrokerResponse()
            response.errorCode = code
            response.errorMessage = message
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard let controllers = broker.controllers else {
            return answer(KafkaError.requestTimedOut.rawValue, "this broker has no controllers")
        }
        let order = ReleaseBrokerRequest(brokerID: BrokerID(body.brokerId))
        controllers.ask(order, for: request.requester) { result in
            switch result {
            case .failure(let refusal):
                answer(KafkaError.requestTimedOut.rawValue, refusal.description)
            case .success(let response):
                answer(response.errorCode, response.errorCode == 0 ? nil : response.message)
            }
        }
    }
}
