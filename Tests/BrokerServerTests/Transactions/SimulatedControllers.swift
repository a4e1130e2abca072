import InterBrokerProtocol
import Metadata
import Model
import RaftHost
import RaftLog

@testable import BrokerServer

/// The controllers as far as transactions need them: metadata that every broker has, and numbers
/// for producers.
final class SimulatedControllers: ControllerAccess {
    private(set) var cluster = ClusterMetadata()
    let standing = ClusterHealth.Controllers.led
    private var nextProducerID: Int64 = 1_000
    private var nextID: UInt64 = 1
    /// The brokers that run.
    var brokers: () -> [Broker] = { [] }

    init() throws {
        try commit(.setClusterID(TestController.cluster))
        try commit(.setFeatureLevel(FeatureLevel.newest))
    }

    private func makeID() -> UniqueID {
        nextID += 1
        return UniqueID(high: 0x7a, low: nextID)
    }

    /// Changes the metadata, and tells every broker.
    func commit(_ command: MetadataCommand) throws {
        let from = cluster.version
        _ = cluster.apply(command, at: from + 1)
        let json = String(decoding: command.json, as: UTF8.self)
        let push = MetadataChangedRequest(
            version: cluster.version,
            fromVersion: from,
            commands: [VersionedCommand(version: cluster.version, command: json)]
        )
        for broker in brokers() { broker.apply(try MetadataUpdate(push)) }
    }

    /// Tells a broker that has just started what there is, and takes it into the cluster.
    func greet(_ broker: Broker, life: Int) throws {
        let json = String(decoding: cluster.json, as: UTF8.self)
        let all = GetTopicMetadataResponse(version: cluster.version, full: true)
        broker.apply(try MetadataUpdate(all, snapshot: json))
        let id = broker.options.brokerID
        try commit(
            .registerBroker(
                BrokerRegistration(
                    id: id,
                    session: SessionID(UniqueID(high: UInt64(life), low: UInt64(id.rawValue))),
                    directoryID: broker.manager.directory.directoryID,
                    clientHost: "127.0.0.1",
                    clientPort: 9092 + id.rawValue,
                    peerAddress: "127.0.0.1:\(9192 + id.rawValue)"
                )
            )
        )
    }

    /// Creates a topic with a copy of each partition on every broker, and starts the copies.
    func create(_ name: TopicName, partitions: Int, configs: TopicConfigs = .defaults) throws {
        let brokers = brokers()
        let ids = brokers.map(\.options.brokerID)
        // Each partition prefers another leader.
        let assignments = (0..<partitions).map { number in
            ids.indices.map { ids[($0 + number) % ids.count] }
        }
        let topicID = TopicID(makeID())
        try commit(
            .createTopic(
                TopicCreation(
                    name: name,
                    topicID: topicID,
                    assignments: assignments,
                    configs: configs
                )
            )
        )
        for info in cluster.topic(topicID)?.partitions ?? [] {
            let members = info.replicas.map { ("\($0.node)", "127.0.0.1:\(9192 + $0.node.owner)") }
            for broker in brokers {
                let request = StartPartitionRaftGroupRequest(
                    raftGroupID: info.group,
                    topicID: topicID,
                    topicName: name.text,
                    partitionID: info.partition,
                    nodeMembers: Dictionary(uniqueKeysWithValues: members),
                    join: false,
                    directoryID: broker.manager.directory.directoryID
                )
                broker.shard.start(request, RequestID(makeID())) { _ in }
            }
        }
    }

    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester?,
        completion: @escaping (Result<Request.Response, Refusal>) -> Void
    ) {
        guard let wanted = request as? AllocateProducerIDsRequest,
            let answer = AllocateProducerIDsResponse(first: nextProducerID, count: wanted.count)
                as? Request.Response
        else { return completion(.failure(Refusal("not answered here"))) }
        nextProducerID += Int64(wanted.count)
        completion(.success(answer))
    }
}
