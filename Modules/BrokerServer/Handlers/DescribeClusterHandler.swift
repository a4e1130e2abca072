import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model

/// DescribeCluster: the cluster's id and its brokers, and beside Kafka's fields how this one is.
enum DescribeClusterHandler {
    /// Kafka's types of endpoints.
    private static let (brokers, controllers): (Int8, Int8) = (1, 2)

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeClusterRequest(reading: &reader, version: request.version)
        let known = request.brokers(of: broker)
        var response = DescribeClusterResponse()
        guard body.endpointType == brokers else {
            // Controllers have no listener for clients. A client that asks for them must not get
            // the brokers instead.
            let isKnown = body.endpointType == controllers
            let error = isKnown ? KafkaError.mismatchedEndpointType : .unsupportedEndpointType
            response.errorCode = error.rawValue
            response.errorMessage =
                isKnown
                ? "this is a broker, not a controller: name brokers in bootstrap.servers"
                : "there is no endpoint type \(body.endpointType)"
            return request.answer { response.write(to: &$0, version: request.version) }
        }
        response.clusterId = broker.clusterID?.description ?? ""
        response.controllerId = known.controllerID(seenBy: broker)?.rawValue ?? -1
        // Kafka calls a broker fenced that is known and not heard.
        let brokers = body.includeFencedBrokers ? known.all : known.reachable
        response.brokers = brokers.map { info, address in
            var answer = DescribeClusterResponse.DescribeClusterBroker()
            answer.brokerId = info.id.rawValue
            answer.host = address.host
            answer.port = Int32(address.port)
            answer.rack = info.rack
            answer.isFenced = !broker.metadata.isOnline(info.id)
            return answer
        }
        response.clusterAuthorizedOperations =
            body.includeClusterAuthorizedOperations
            ? AuthorizedOperations.cluster(request.access) : AuthorizedOperations.unasked
        // Every client may list the brokers; only clients that may describe the cluster see their
        // health.
        let seesCluster = request.access.sees(.cluster)
        response.isPartial = !seesCluster || !seesAllTopics(broker, request.access)
        guard seesCluster else {
            return request.answer { response.write(to: &$0, version: request.version) }
        }
        response.brokersWithoutListener = known.withoutListener.map(\.rawValue)
        addCondition(to: &response, broker, request)
        if body.includeCertificates > 0 {
            let own = broker.options.certificates()
            response.daemons = [daemon(broker.options.brokerID.rawValue, .success(own))]
        }
        guard body.includeCertificates > 1, let controllers = broker.controllers else {
            return request.answer { response.write(to: &$0, version: request.version) }
        }
        controllers.askForCertificates { [response] found in
            var response = response
            response.daemons += found.map { daemon($0.id, $0.certificates, isController: true) }
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Adds how this broker is.
    private static func addCondition(
        to response: inout DescribeClusterResponse,
        _ broker: Broker,
        _ request: KafkaRequest
    ) {
        // These tags would be in every answer, and some clients cannot skip tags.
        if request.connection.softwareName == "martlet" {
            response.release = Release.version
            response.authorization = broker.options.superUsers == nil ? 1 : 2
        }
        response.diskState = broker.health.disk.rawValue
        response.damagedCopies = Int32(clamping: broker.health.damaged)
        response.crowdedDirectories = broker.health.crowdedDirectories
        response.missingDirectories = broker.health.missingDirectories
        response.releasedBrokers = broker.metadata.releasedBrokers.map(\.rawValue)
        let hanging = broker.shard.shared.limits.topicMetrics.hangingTransactions
        response.hangingTransactions = hanging.prefix(namedMax).map { found in
            var one = DescribeClusterResponse.HangingTransaction()
            one.topic = found.topic
            one.partition = found.partition
            one.producerId = found.transaction.producerID
            one.startOffset = found.transaction.firstOffset.rawValue
            if let id = found.transactionalID, request.access.sees(.transactionalID(id)) {
                one.transactionalId = id
            }
            return one
        }
        response.waitingDeadLetters = waitingDeadLetters(broker, request.access)
        response.lacksControllers = (broker.controllers?.standing ?? .led) != .led
        response.hasHangingWrites = broker.troubles.contains { $0.kind == .hangingWrites }
        response.troubles = broker.troubles.filter { trouble in
            trouble.topic.map { request.access.sees(.topic($0)) } ?? true
        }.map { trouble in
            var one = DescribeClusterResponse.Trouble()
            (one.what, one.advice) = (trouble.what, trouble.advice)
            return one
        }
    }

    private static func waitingDeadLetters(
        _ broker: Broker,
        _ access: ClientAccess
    ) -> [DescribeClusterResponse.WaitingDeadLetters] {
        // The notes are up to ten seconds old: a topic that was created since then ends the wait.
        let waiting = broker.shard.shared.limits.topicMetrics.waitingDeadLetters.filter {
            access.operations(on: .topic($0.key.topic)).contains(.describeConfigs)
                && broker.metadata.topic(named: $0.key.deadLetterTopic)?.name.isInternal != false
        }
        return waiting.sorted { $0.key.topic < $1.key.topic }.prefix(namedMax).map { route, count in
            var one = DescribeClusterResponse.WaitingDeadLetters()
            (one.topic, one.deadLetterTopic) = (route.topic, route.deadLetterTopic)
            one.letterCount = count
            return one
        }
    }

    private static func daemon(
        _ id: Int32,
        _ certificates: Result<[CertificateReport], Refusal>,
        isController: Bool = false
    ) -> DescribeClusterResponse.DescribedDaemon {
        var daemon = DescribeClusterResponse.DescribedDaemon()
        (daemon.id, daemon.isController) = (id, isController)
        switch certificates {
        case .failure(let refusal): daemon.problem = refusal.description
        case .success(let reports):
            daemon.certificates = reports.map { report in
                var one = DescribeClusterResponse.DescribedDaemon.DescribedCertificate()
                (one.purpose, one.name, one.issuer) = (report.purpose, report.name, report.issuer)
                (one.serial, one.notAfter) = (report.serial, report.notAfter)
                return one
            }
        }
        return daemon
    }

    /// How many hanging transactions an answer names, and how many topics with dead letters.
    private static let namedMax = 100

    /// Whether the client may see every topic and its settings, which the cluster's health depends
    /// on.
    private static func seesAllTopics(_ broker: Broker, _ access: ClientAccess) -> Bool {
        guard access.isLimited else { return true }
        let needed = AccessOperations([.describe, .describeConfigs])
        return broker.metadata.topics.allSatisfy { topic in
            access.operations(on: .topic(topic.name.text)).intersection(needed) == needed
        }
    }
}
