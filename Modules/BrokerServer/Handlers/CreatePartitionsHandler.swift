import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore

/// CreatePartitions: topics get more partitions; the controller leader decides.
enum CreatePartitionsHandler {
    private typealias Topic = CreatePartitionsRequest.CreatePartitionsTopic

    /// Asks the controller leader, and answers once the new partitions have leaders.
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try CreatePartitionsRequest(reading: &reader, version: request.version)
        let counts = Dictionary(body.topics.map { ($0.name, 1) }, uniquingKeysWith: +)
        var refused: [String: NamedResult] = [:]
        func refuse(_ topic: Topic, _ error: KafkaError, _ text: String) {
            let name = topic.name
            refused[name] = NamedResult(name: name, errorCode: error.rawValue, message: text)
        }
        var topics = body.topics.filter { topic in
            guard request.allows(.alter, .topic(topic.name)) else {
                refuse(topic, .topicAuthorizationFailed, AccessDenial.message)
                return false
            }
            return counts[topic.name] == 1
        }
        var charges: [QuotaBucket.Charge?] = []
        if !body.validateOnly {
            charges = request.allowedMutations(topics) { cost(of: $0, broker) }
            for topic in topics[charges.count...] {
                refuse(topic, .throttlingQuotaExceeded, KafkaRequest.mutationRefusal)
            }
            topics.removeSubrange(charges.count...)
        }
        guard let controllers = broker.controllers, !topics.isEmpty else {
            return answer(request, body, refused)
        }
        let timeout = TimeAmount.timeout(body.timeoutMs)
        let firsts = topics.map { Int(broker.metadata.partitionCount(of: $0.name) ?? 0) }
        let order = ControllerCreatePartitionsRequest(
            topics: zip(topics, firsts).map { increase($0, from: $1) },
            validateOnly: body.validateOnly,
            timeoutMs: max(0, body.timeoutMs)
        )
        controllers.forward(
            order,
            items: \.topics,
            outcomes: \.topics,
            of: request,
            waiting: timeout
        ) { [refused, topics] result in
            switch result {
            case .failure(let refusal):
                let code = refusal.clientError.rawValue
                let results = topics.map {
                    NamedResult(name: $0.name, errorCode: code, message: refusal.description)
                }
                answer(request, body, byName(results, refused))
            case .success(let response):
                let results = byName(response.topics, refused)
                for (topic, charge) in zip(topics, charges) {
                    let code = results[topic.name]?.errorCode ?? 0
                    charge?.refund(ifRefusedWith: code)
                }
                let grown = zip(topics, firsts).filter { results[$0.0.name]?.errorCode == 0 }
                guard !body.validateOnly, !grown.isEmpty else {
                    return answer(request, body, results)
                }
                broker.metadata.wait(
                    for: { grown.allSatisfy { areServed($0.0, from: $0.1, broker) } },
                    atMost: timeout,
                    then: { answer(request, body, results) }
                )
            }
        }
    }

    /// How many partitions count for the quota; 0 or less if none would be added.
    private static func cost(of topic: Topic, _ broker: Broker) -> Int {
        Int(topic.count) - Int(broker.metadata.partitionCount(of: topic.name) ?? .max)
    }

    /// Whether a topic has so many partitions and the new ones have leaders, or it has gone.
    ///
    /// An old partition may stay without a leader for longer than the client waits.
    private static func areServed(_ topic: Topic, from first: Int, _ broker: Broker) -> Bool {
        guard let count = broker.metadata.partitionCount(of: topic.name) else { return true }
        return count >= topic.count && broker.leaders.areKnown(of: topic.name, from: first)
    }

    /// The same for the controllers, who number the new partitions from the present number on.
    private static func increase(_ topic: Topic, from first: Int) -> PartitionIncrease {
        var increase = PartitionIncrease(name: topic.name, count: topic.count)
        if let assignments = topic.assignments {
            increase.assignments = Dictionary(
                assignments.enumerated().map { place, assignment in
                    ("\(first + place)", assignment.brokerIds.map { BrokerID($0) })
                },
                uniquingKeysWith: { $1 }
            )
        }
        return increase
    }

    private static func byName(
        _ results: [NamedResult],
        _ refused: [String: NamedResult]
    ) -> [String: NamedResult] {
        refused.merging(results.map { ($0.name, $0) }, uniquingKeysWith: { $1 })
    }

    private static func answer(
        _ request: KafkaRequest,
        _ body: CreatePartitionsRequest,
        _ results: [String: NamedResult]
    ) {
        let counts = Dictionary(body.topics.map { ($0.name, 1) }, uniquingKeysWith: +)
        var response = CreatePartitionsResponse()
        let isOverQuota = results.values.contains {
            $0.errorCode == KafkaError.throttlingQuotaExceeded.rawValue
        }
        if isOverQuota { response.throttleTimeMs = request.mutationWait }
        response.results = body.topics.map { topic in
            var answer = CreatePartitionsResponse.CreatePartitionsTopicResult()
            answer.name = topic.name
            if counts[topic.name] != 1 {
                answer.errorCode = KafkaError.invalidRequest.rawValue
                answer.errorMessage = "the topic is named more than once"
            } else if let result = results[topic.name] {
                answer.errorCode = result.errorCode
                answer.errorMessage = result.errorCode == 0 ? nil : result.message
            } else {
                answer.errorCode = KafkaError.requestTimedOut.rawValue
                answer.errorMessage = "the controllers did not answer"
            }
            return answer
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
