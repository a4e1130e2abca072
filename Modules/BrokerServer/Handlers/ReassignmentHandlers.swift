import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// AlterPartitionReassignments and ListPartitionReassignments: where replicas are to be.
enum ReassignmentHandlers {
    /// Asks the controller leader, and answers once this broker's copy of the metadata shows what
    /// was decided; the moves themselves take their time.
    static func alter(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AlterPartitionReassignmentsRequest(
            reading: &reader,
            version: request.version
        )
        guard request.allowsOrRefuses(.alter, as: AlterPartitionReassignmentsResponse.self) else {
            return
        }
        let moves = body.topics.flatMap { topic in
            topic.partitions.map { partition in
                PartitionMove(
                    topicName: topic.name,
                    partitionID: PartitionID(partition.partitionIndex),
                    replicas: partition.replicas?.map { BrokerID($0) }
                )
            }
        }
        guard let controllers = broker.controllers, !moves.isEmpty else {
            return answer(request, body, [])
        }
        let timeout = TimeAmount.timeout(body.timeoutMs)
        let end = broker.eventLoop.now + timeout
        let order = ReassignPartitionsRequest(partitions: moves)
        controllers.forward(
            order,
            items: \.partitions,
            outcomes: \.partitions,
            of: request,
            waiting: timeout
        ) { result in
            switch result {
            case .failure(let refusal):
                answer(request, body, [], refusal)
            case .success(let response):
                broker.metadata.wait(
                    for: { broker.metadata.version >= response.metadataVersion },
                    atMost: max(.zero, end - broker.eventLoop.now),
                    then: { answer(request, body, response.partitions) }
                )
            }
        }
    }

    private static func answer(
        _ request: KafkaRequest,
        _ body: AlterPartitionReassignmentsRequest,
        _ results: [PartitionResult],
        _ failure: Refusal = Refusal("the controllers did not answer")
    ) {
        var response = AlterPartitionReassignmentsResponse()
        var place = 0
        response.responses = body.topics.map { topic in
            var answer = AlterPartitionReassignmentsResponse.ReassignableTopicResponse()
            answer.name = topic.name
            answer.partitions = topic.partitions.map { partition in
                var part = AlterPartitionReassignmentsResponse.ReassignableTopicResponse
                    .ReassignablePartitionResponse()
                part.partitionIndex = partition.partitionIndex
                if place < results.count {
                    part.errorCode = results[place].errorCode
                    part.errorMessage = part.errorCode == 0 ? nil : results[place].message
                } else {
                    part.errorCode = failure.clientError.rawValue
                    part.errorMessage = failure.description
                }
                place += 1
                return part
            }
            return answer
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    // MARK: Listing

    /// Tells what is under way, from this broker's own copy of the metadata.
    static func list(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ListPartitionReassignmentsRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describe, as: ListPartitionReassignmentsResponse.self) else {
            return
        }
        // By topic; nil where all are wanted.
        let wanted = body.topics.map { topics in
            Dictionary(
                topics.map { ($0.name, Set($0.partitionIndexes)) },
                uniquingKeysWith: { $0.union($1) }
            )
        }
        var response = ListPartitionReassignmentsResponse()
        var places: [String: Int] = [:]
        for hosted in broker.metadata.reassignments {
            let name = hosted.topic.text
            if let wanted, wanted[name]?.contains(hosted.info.partition.rawValue) != true {
                continue
            }
            let place = places[name] ?? response.topics.count
            if place == response.topics.count {
                var topic = ListPartitionReassignmentsResponse.OngoingTopicReassignment()
                topic.name = name
                response.topics.append(topic)
                places[name] = place
            }
            let move = describe(hosted.info, withLost: body.includeLostCopies)
            response.topics[place].partitions.append(move)
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    private static func describe(
        _ info: PartitionInfo,
        withLost: Bool
    ) -> ListPartitionReassignmentsResponse.OngoingTopicReassignment.OngoingPartitionReassignment {
        var answer = ListPartitionReassignmentsResponse.OngoingTopicReassignment
            .OngoingPartitionReassignment()
        answer.partitionIndex = info.partition.rawValue
        answer.replicas = info.brokers.map(\.rawValue)
        // A broker that fills its own replica again neither comes nor leaves.
        let before = info.reassignment?.original ?? []
        let after = info.desired.map(\.broker)
        answer.addingReplicas = after.filter { !before.contains($0) }.map(\.rawValue)
        answer.removingReplicas = info.brokers.filter { !after.contains($0) }.map(\.rawValue)
        // A copy of an earlier target stands in for the one that it has replaced.
        let present = answer.replicas.count { !answer.addingReplicas.contains($0) }
        if withLost { answer.lostCopies = Int32(max(0, before.count - present)) }
        return answer
    }
}
