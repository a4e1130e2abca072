import KafkaProtocol
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

/// Metadata: brokers, topics, partitions and their leaders, from this broker's own copy.
enum MetadataHandler {
    /// How long a request waits for a topic that it has created.
    private static let creationWait = TimeAmount.seconds(2)
    /// How long a request waits for a successor; answers to others' requests wait behind it.
    static let electionWait = TimeAmount.milliseconds(900)
    /// How long a request waits for the first word from a controller.
    static let confirmationWait = TimeAmount.seconds(2)

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        var body = try MetadataRequest(reading: &reader, version: request.version)
        // With an id, the name is ignored: the Java client sends an empty name along with it.
        for place in (body.topics ?? []).indices where body.topics?[place].topicId != .zero {
            body.topics?[place].name = nil
        }
        var request = request
        if isOfAll(body, request.version) {
            request.isOfAllTopics = true
            if answerInParts(broker, request, body) { return }
        }
        // Only these are waited for: the time must not show that a hidden topic exists.
        let access = request.access
        let topics = (body.topics ?? []).compactMap(\.name).filter { access.sees(.topic($0)) }
        var hasWaited = false
        defer { hasWaited = true }
        // What was made while this broker was away is known in a moment.
        broker.metadata.wait(
            for: { knowsBrokers(broker, request) && canAnswer(body, broker.metadata) },
            atMost: rest(of: confirmationWait, request),
            then: {
                guard knowsBrokers(broker, request) else { return sendElsewhere(request) }
                // So is a new leader. A client that heard of none would pause before it asks again.
                broker.metadata.wait(
                    for: { !topics.contains { broker.leaders.isElecting($0) } },
                    atMost: rest(of: electionWait, request),
                    then: {
                        guard hasWaited else { return answer(broker, request, body) }
                        answerInTurn(broker, request, body)
                    }
                )
            }
        )
    }

    /// Whether there is a broker that the client can be told of, at its listener.
    private static func knowsBrokers(_ broker: Broker, _ request: KafkaRequest) -> Bool {
        let listener = request.connection.listener.name
        return broker.metadata.onlineBrokers.contains { $0.clientAddress(at: listener) != nil }
    }

    /// Makes a client ask another of its bootstrap servers, because this one knows no broker.
    ///
    /// With an empty answer it would go on asking here: clients prefer a connection that is open.
    /// - Source: KIP-1102.
    private static func sendElsewhere(_ request: KafkaRequest) {
        guard request.version >= 13, request.part == nil else { return request.close(.noCluster) }
        var response = MetadataResponse()
        response.errorCode = KafkaError.rebootstrapRequired.rawValue
        request.answer { response.write(to: &$0, version: request.version) }
    }

    /// The time left to wait; all parts of a long request share one deadline.
    private static func rest(of time: TimeAmount, _ request: KafkaRequest) -> TimeAmount {
        request.part == nil ? time : time - (.now() - request.arrival)
    }

    /// Whether all topics are wanted: version 0 has no null, an empty list means them there.
    private static func isOfAll(_ body: MetadataRequest, _ version: Int16) -> Bool {
        body.topics.map { $0.isEmpty && version == 0 } ?? true
    }

    /// Names all topics, if they are more than one turn of the loop should look at.
    private static func answerInParts(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: MetadataRequest
    ) -> Bool {
        let topics = broker.metadata.topics
        let (topicsMax, version) = (RequestDivider.metadataTopicsMax, request.version)
        guard topics.count > topicsMax else { return false }
        broker.longRequests.answer(request, .metadata) {
            RequestDivider.cut(topics, topicsMax).map { piece in
                var part = body
                part.topics = piece.map { info in
                    var topic = MetadataRequest.MetadataRequestTopic()
                    topic.name = info.name.text
                    return topic
                }
                return RequestDivider.body(part, version)
            }
        }
        return true
    }

    /// Whether the answer is more than a guess.
    private static func canAnswer(_ body: MetadataRequest, _ metadata: MetadataCache) -> Bool {
        metadata.isConfirmed
            || (body.topics ?? []).allSatisfy { topic in
                guard let name = topic.name else {
                    return metadata.topic(TopicID(topic.topicId)) != nil
                }
                return metadata.topic(named: name) != nil
            }
    }

    /// One election may end the waits of thousands of clients at once.
    private static func answerInTurn(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: MetadataRequest
    ) {
        let turns = broker.shard.listTurns
        let work = { answer(broker, request, body) }
        if !turns.runNow(work) { turns.runLater(for: request.connection.peer, work) }
    }

    private static func answer(_ broker: Broker, _ request: KafkaRequest, _ body: MetadataRequest) {
        let missing = toCreate(body, broker, request)
        guard !missing.isEmpty else { return describe(broker, request, body) }
        var errors: [String: KafkaError] = [:]
        var created: [String] = []
        var postponed = 0
        let mayCreateAll = request.access.operations(on: .cluster).contains(.create)
        for name in missing {
            guard mayCreateAll || request.allows(.create, .topic(name)) else {
                errors[name] = .topicAuthorizationFailed
                continue
            }
            guard request.mutationWait == 0 else {
                errors[name] = .leaderNotAvailable
                continue
            }
            let isAsked = broker.topicCreator.createForClient(name, of: request) {
                errors[name] = $0
            }
            if isAsked {
                created.append(name)
            } else {
                postponed += 1
                // Clients ask again after this one, and find the topic or another second's turn.
                errors[name] = .leaderNotAvailable
            }
        }
        broker.topicCreator.logPostponed(postponed)
        broker.metadata.wait(
            for: { created.allSatisfy { errors[$0] != nil || broker.leaders.areKnown(of: $0) } },
            atMost: rest(of: creationWait, request),
            then: { describe(broker, request, body, errors) }
        )
    }

    /// The topics that the request names, that do not exist and that it may create; each once.
    static func toCreate(
        _ body: MetadataRequest,
        _ broker: Broker,
        _ request: KafkaRequest
    ) -> [String] {
        // The parts of a request for all topics name them, and one may have been deleted since.
        guard broker.options.autoCreateTopics, !request.isOfAllTopics,
            request.version < 4 || body.allowAutoTopicCreation, broker.metadata.isConfirmed
        else { return [] }
        let access = request.access
        var seen: Set<String> = []
        return (body.topics ?? []).compactMap { topic in
            guard let name = topic.name, let valid = TopicName(name), !valid.isInternal,
                valid != .clusterMetadata, broker.metadata.topic(named: name) == nil,
                seen.insert(name).inserted,
                access.sees(.topic(name))
            else { return nil }
            return name
        }
    }

    private static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ body: MetadataRequest,
        _ errors: [String: KafkaError] = [:]
    ) {
        var response = MetadataResponse()
        let brokers = request.brokers(of: broker)
        response.topics = topics(broker, brokers, request, body, errors)
        let lacksLeader = response.topics.contains { $0.partitions.contains { $0.leaderId < 0 } }
        if lacksLeader, request.endsVainSearch() { return }
        let listed = request.needsOfflineBrokers ? brokers.all : brokers.reachable
        response.brokers = listed.map { info, address in
            var answer = MetadataResponse.MetadataResponseBroker()
            answer.nodeId = info.id.rawValue
            answer.host = address.host
            answer.port = Int32(address.port)
            answer.rack = info.rack
            return answer
        }
        response.clusterId = broker.clusterID?.description
        response.controllerId = brokers.controllerID(seenBy: broker)?.rawValue ?? -1
        let access = request.access
        if body.includeClusterAuthorizedOperations {
            response.clusterAuthorizedOperations = AuthorizedOperations.cluster(access)
        }
        if body.includeTopicAuthorizedOperations {
            // Also for a topic that does not exist, as in Kafka: kafka-python 2 fails without them.
            let refused = KafkaError.topicAuthorizationFailed.rawValue
            for place in response.topics.indices where response.topics[place].errorCode != refused {
                guard let name = response.topics[place].name else { continue }
                response.topics[place].topicAuthorizedOperations =
                    AuthorizedOperations.topic(name, access)
            }
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    /// The topics of the answer; `errors` says why some were not created.
    static func topics(
        _ broker: Broker,
        _ brokers: BrokersAtListener,
        _ request: KafkaRequest,
        _ body: MetadataRequest,
        _ errors: [String: KafkaError]
    ) -> [MetadataResponse.MetadataResponseTopic] {
        let access = request.access
        guard let wanted = body.topics, !isOfAll(body, request.version) else {
            return broker.metadata.topics.filter { access.sees(.topic($0.name.text)) }
                .map { describe($0, broker, brokers) }
        }
        return wanted.once(by: \.reference).compactMap { topic in
            if let name = topic.name {
                if request.isOfAllTopics, !access.sees(.topic(name)) { return nil }
                guard request.allows(.describe, .topic(name)) else {
                    return unknown(name, .topicAuthorizationFailed)
                }
                if let info = broker.metadata.topic(named: name) {
                    return describe(info, broker, brokers)
                }
                // It was deleted while all topics were listed in parts.
                if request.isOfAllTopics { return nil }
                let isValid = TopicName(name) != nil
                let error = errors[name] ?? broker.unknownTopicError
                return unknown(name, isValid ? error : .invalidTopicException)
            }
            let id = TopicID(topic.topicId)
            // A topic that the client may not see is treated like one that does not exist.
            if let info = broker.metadata.topic(id),
                request.allows(.describe, .topic(info.name.text))
            {
                return describe(info, broker, brokers)
            }
            // After a topic without a name, Java's consumer 4.3 never asks for metadata again.
            // Its admin client takes a topic that is left out for an unknown one.
            if request.connection.softwareName == "apache-kafka-java" { return nil }
            var answer = unknown(
                nil,
                broker.metadata.isConfirmed ? .unknownTopicID : .leaderNotAvailable
            )
            answer.topicId = topic.topicId
            return answer
        }
    }

    private static func unknown(
        _ name: String?,
        _ error: KafkaError
    ) -> MetadataResponse.MetadataResponseTopic {
        var answer = MetadataResponse.MetadataResponseTopic()
        answer.errorCode = error.rawValue
        answer.name = name
        return answer
    }

    private static func describe(
        _ topic: TopicInfo,
        _ broker: Broker,
        _ brokers: BrokersAtListener
    ) -> MetadataResponse.MetadataResponseTopic {
        var answer = MetadataResponse.MetadataResponseTopic()
        answer.name = topic.name.text
        answer.topicId = topic.topicID.id
        answer.isInternal = topic.name.isInternal
        answer.partitions = topic.partitions.map { describe($0, broker, brokers) }
        return answer
    }

    /// Describes a partition for a client that knows these brokers.
    static func describe(
        _ partition: PartitionInfo,
        _ broker: Broker,
        _ reachable: BrokersAtListener
    ) -> MetadataResponse.MetadataResponseTopic.MetadataResponsePartition {
        let leader = broker.leaders.leader(of: partition.group)
        var answer = MetadataResponse.MetadataResponseTopic.MetadataResponsePartition()
        answer.partitionIndex = partition.partition.rawValue
        if let leader, reachable.canReach(leader.node.broker) {
            answer.leaderId = leader.node.broker.rawValue
            answer.leaderEpoch = leader.term.leaderEpoch
        } else {
            answer.errorCode = KafkaError.leaderNotAvailable.rawValue
            answer.leaderId = -1
        }
        // A broker stands here once, though it may hold a replica and fill its successor.
        let brokers = partition.brokers
        answer.replicaNodes = brokers.map(\.rawValue)
        let inSync =
            broker.shard.inSyncNodesForClient(of: partition.group)
            ?? broker.elsewhere[partition.group]?.inSync
            ?? broker.metadata.inSyncNodes(of: partition, leader: leader?.node)
        answer.isrNodes = brokers.filter { id in inSync.contains { $0.broker == id } }
            .map(\.rawValue)
        answer.offlineReplicas = brokers.filter { !reachable.canReach($0) }.map(\.rawValue)
        return answer
    }
}

// MARK: Replicas that keep up

extension Partition {
    /// The voters that keep up, as a leader sees them; this one included.
    ///
    /// None where there is no replica.
    var inSyncNodes: [NodeID] {
        guard let replica else { return [] }
        return replica.configuration.inSync(leader: identity.node) { keepsUp($0, replica) }
    }

    /// The same, or nil on a replica that does not lead and cannot know.
    var inSyncNodesIfLeader: [NodeID]? { leadership.isLeader ? inSyncNodes : nil }
}

extension ConfState {
    /// The voters that keep up, as their leader sees them; the leader included.
    ///
    /// While members change jointly, these are the old ones: a new member cannot take over from
    /// them before that has ended, and only then counts as in sync.
    ///
    /// - Parameter isActive: whether a replica answers the leader, and does not lag.
    func inSync(leader: NodeID, isActive: (NodeID) -> Bool) -> [NodeID] {
        var nodes = votersOutgoing.isEmpty ? voters : votersOutgoing
        if !nodes.contains(leader) { nodes.append(leader) }
        return nodes.filter { $0 == leader || isActive($0) }
    }
}
