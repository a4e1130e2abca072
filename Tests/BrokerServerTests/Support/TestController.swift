import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog

@testable import BrokerServer

/// Brings the questions of a further event loop to the controller that is on the first one.
final class DistantController: ControllerAccess {
    private let first: NIOLoopBound<Broker>
    private let eventLoop: any EventLoop
    let standing = ClusterHealth.Controllers.led

    init(_ first: NIOLoopBound<Broker>, from eventLoop: any EventLoop) {
        (self.first, self.eventLoop) = (first, eventLoop)
    }

    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        let (first, eventLoop) = (first, eventLoop)
        let bound = NIOLoopBound(completion, eventLoop: eventLoop)
        first.eventLoop.execute {
            first.value.controllers?.ask(request, for: requester) { result in
                eventLoop.execute { bound.value(result) }
            }
        }
    }
}

/// Does at once, on the broker's own loop, what controllers do with their log.
final class TestController: ControllerAccess {
    static let cluster = ClusterID(UniqueID(high: 0xc1, low: 0x05))

    private weak var servedBroker: Broker?
    private(set) var cluster: ClusterMetadata
    var standing = ClusterHealth.Controllers.led
    /// For whom something was asked, in order; nil where the broker itself wanted it.
    private(set) var askers: [Requester?] = []
    /// Answers what is asked about the controllers themselves.
    var quorum: ((Any) -> Any?)?
    /// The error code with which all new topics are refused; nil if they are created.
    var creationError: Int16?
    /// A new topic meets a change of the leader once for each time that it is named here.
    var interrupted: [String] = []
    /// Whether every other change of settings, quotas, users, rules or replicas meets a handover.
    var handsOver = false
    private var wasHandingOver = false
    /// Whether the partitions of new topics are started.
    var startsTopics = true
    /// Whether nothing is answered.
    var isAway = false

    /// Begins with what controllers knew before; nil for a new cluster.
    init(_ known: ClusterMetadata?) { cluster = known ?? ClusterMetadata() }

    private var broker: Broker {
        guard let servedBroker else { preconditionFailure("no broker to serve") }
        return servedBroker
    }

    /// Tells a broker what is known, and takes it into the cluster.
    func begin(with broker: Broker) {
        servedBroker = broker
        if cluster.version > 0 {
            let json = String(decoding: cluster.json, as: UTF8.self)
            push(GetTopicMetadataResponse(version: cluster.version, full: true), json)
        } else {
            commit(.setClusterID(Self.cluster))
        }
        commit(
            .registerBroker(
                BrokerRegistration(
                    id: 1,
                    session: SessionID(UniqueID(high: 5, low: 5)),
                    directoryID: broker.manager.directory.directoryID,
                    clientHost: "127.0.0.1",
                    clientPort: 9092,
                    peerAddress: "127.0.0.1:9192"
                )
            )
        )
    }

    @discardableResult
    func commit(_ command: MetadataCommand) -> [Effect] {
        let from = cluster.version
        let effects = cluster.apply(command, at: from + 1)
        let json = String(decoding: command.json, as: UTF8.self)
        let push = MetadataChangedRequest(
            version: cluster.version,
            fromVersion: from,
            commands: [VersionedCommand(version: cluster.version, command: json)]
        )
        do {
            broker.apply(try MetadataUpdate(push))
        } catch {
            preconditionFailure("\(error)")
        }
        return effects
    }

    private func push(_ response: GetTopicMetadataResponse, _ json: String) {
        do {
            broker.apply(try MetadataUpdate(response, snapshot: json))
        } catch {
            preconditionFailure("\(error)")
        }
    }

    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        askers.append(requester)
        if isAway { return completion(.failure(Refusal("no controller leader answers"))) }
        if handsOver, let refusal = Self.notController(request) as? Request.Response {
            wasHandingOver.toggle()
            if wasHandingOver { return completion(.success(refusal)) }
        }
        let response: Any
        switch request {
        case let request as ControllerCreateTopicsRequest: response = create(request)
        case let request as ControllerDeleteTopicsRequest: response = delete(request)
        case let request as ReassignPartitionsRequest: response = reassign(request)
        case let request as ControllerAlterConfigsRequest: response = alter(request)
        case let request as ControllerCreatePartitionsRequest: response = grow(request)
        case let request as AllocateProducerIDsRequest:
            commit(.allocateProducerIDs(request.count))
            response = AllocateProducerIDsResponse(
                first: Int64(cluster.version.rawValue) * 1000,
                count: request.count
            )
        default:
            guard let played = quorum?(request) else {
                return completion(.failure(Refusal("not answered here")))
            }
            response = played
        }
        guard let response = response as? Request.Response else {
            return completion(.failure(Refusal("another answer was expected")))
        }
        completion(.success(response))
    }

    /// What a leader answers while it hands over; nil for other requests.
    private static func notController(_ request: Any) -> (any Sendable)? {
        func results(_ items: [some Any]) -> [NamedResult] {
            items.map { _ in NamedResult(name: "", errorCode: 41) }
        }
        switch request {
        case let request as ControllerAlterConfigsRequest:
            return ControllerAlterConfigsResponse(resources: results(request.resources))
        case let request as ControllerAlterClientQuotasRequest:
            return ControllerAlterClientQuotasResponse(quotas: results(request.quotas))
        case let request as AlterUsersRequest:
            return AlterUsersResponse(users: results(request.users))
        case let request as AlterAccessRulesRequest:
            let removed = request.removed.map { _ in RemovedAccessRules(errorCode: 41) }
            return AlterAccessRulesResponse(added: results(request.added), removed: removed)
        case let request as ReassignPartitionsRequest:
            let moves = request.partitions.map {
                PartitionResult(topicName: $0.topicName, partitionID: $0.partitionID, errorCode: 41)
            }
            return ReassignPartitionsResponse(partitions: moves, metadataVersion: 0)
        default: return nil
        }
    }

    private func create(
        _ request: ControllerCreateTopicsRequest
    ) -> ControllerCreateTopicsResponse {
        var random = SystemRandomNumberGenerator()
        return ControllerCreateTopicsResponse(
            topics: request.topics.map { topic in
                let id = TopicID(using: &random)
                if let place = interrupted.firstIndex(of: topic.name) {
                    interrupted.remove(at: place)
                    return CreatedTopic(name: topic.name, topicID: id, errorCode: 41)
                }
                guard let name = TopicName(topic.name), cluster.topic(name) == nil else {
                    return CreatedTopic(name: topic.name, topicID: id, errorCode: 36)
                }
                if request.validateOnly {
                    return CreatedTopic(name: topic.name, topicID: id, errorCode: 0)
                }
                if let code = creationError {
                    return CreatedTopic(name: topic.name, topicID: id, errorCode: code)
                }
                let configs = TopicConfigs(topic.configs.map { ConfigEntry($0.key, $0.value) })
                commit(
                    .createTopic(
                        TopicCreation(
                            name: name,
                            topicID: id,
                            assignments: Array(repeating: [1], count: Int(topic.partitions)),
                            configs: configs
                        )
                    )
                )
                if startsTopics, let info = cluster.topic(id) { start(info) }
                return CreatedTopic(
                    name: topic.name,
                    topicID: id,
                    errorCode: 0,
                    partitions: topic.partitions,
                    replicationFactor: 1
                )
            }
        )
    }

    /// Commits the moves; who is named must have been registered with `register`.
    private func reassign(_ request: ReassignPartitionsRequest) -> ReassignPartitionsResponse {
        let results = request.partitions.map { move in
            var result = PartitionResult(
                topicName: move.topicName,
                partitionID: move.partitionID,
                errorCode: 0
            )
            let name = TopicName(move.topicName)
            guard let info = name.flatMap({ cluster.topic($0) })?.partition(move.partitionID) else {
                result.errorCode = 3
                return result
            }
            let command = PartitionReassignment(group: info.group, brokers: move.replicas)
            for case .refused(let refusal) in commit(.reassignPartition(command)) {
                result.errorCode = move.replicas == nil ? 85 : 39
                result.message = refusal.description
            }
            return result
        }
        return ReassignPartitionsResponse(partitions: results, metadataVersion: cluster.version)
    }

    /// Takes another broker into the cluster, of which only the metadata know.
    func register(_ id: Int32) {
        commit(
            .registerBroker(
                BrokerRegistration(
                    id: BrokerID(id),
                    session: SessionID(UniqueID(high: 5, low: UInt64(id))),
                    directoryID: DirectoryID(UniqueID(high: 6, low: UInt64(id))),
                    clientHost: "127.0.0.1",
                    clientPort: 9092 + id,
                    peerAddress: "127.0.0.1:1"
                )
            )
        )
    }

    /// Creates a topic of one partition with copies on these brokers; the one here is started.
    func place(_ name: String, on brokers: [BrokerID]) {
        var random = SystemRandomNumberGenerator()
        guard let name = TopicName(name) else { preconditionFailure("no name: \(name)") }
        let id = TopicID(using: &random)
        commit(.createTopic(TopicCreation(name: name, topicID: id, assignments: [brokers])))
        if let info = cluster.topic(id) { start(info) }
    }

    /// Starts the partitions of a topic, from a number on.
    func start(_ topic: TopicInfo, from first: Int = 0) {
        var random = SystemRandomNumberGenerator()
        for info in topic.partitions.dropFirst(first) {
            let request = StartPartitionRaftGroupRequest(
                raftGroupID: info.group,
                topicID: topic.topicID,
                topicName: topic.name.text,
                partitionID: info.partition,
                nodeMembers: Dictionary(
                    uniqueKeysWithValues: info.replicas.map {
                        ("\($0.node)", "127.0.0.1:9192")
                    }
                ),
                join: false,
                directoryID: broker.manager.directory.directoryID
            )
            let id = RequestID(using: &random)
            broker.tell(info.group) { $0.shard.start(request, id) { _ in } }
        }
    }

    private func delete(
        _ request: ControllerDeleteTopicsRequest
    ) -> ControllerDeleteTopicsResponse {
        ControllerDeleteTopicsResponse(
            topics: request.topics.map { reference in
                guard let name = reference.name.flatMap({ TopicName($0) }),
                    let topic = cluster.topic(name)
                else {
                    return DeletedTopic(
                        name: reference.name ?? "",
                        topicID: TopicID(.zero),
                        errorCode: 3
                    )
                }
                commit(.deleteTopic(topic.topicID))
                for info in topic.partitions {
                    let order = StopPartitionRaftGroupRequest(
                        raftGroupID: info.group,
                        topicID: topic.topicID,
                        topicName: name.text,
                        partitionID: info.partition,
                        purge: true
                    )
                    broker.tell(info.group) { $0.shard.stop(order) { _ in } }
                }
                return DeletedTopic(name: name.text, topicID: topic.topicID, errorCode: 0)
            }
        )
    }
}
