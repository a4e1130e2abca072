import Metadata
import Model

/// Chooses the brokers for the topics of one request, and limits what that costs.
///
/// Twenty bytes can ask where 10,000 partitions would be, and a request can do so for each of its
/// topics. What is created is limited by the room on the brokers; what is only tried is limited
/// here.
struct TopicPlacing {
    /// After so many partitions that were placed and not created, a request gets no more.
    ///
    /// - Source: Kafka refuses requests for more than 10,000 partitions, too.
    static let triedMax = TopicInfo.partitionsMax

    /// What the brokers hold; to count that takes a look at every partition of the cluster.
    private struct Loads {
        let version: MetadataVersion
        let assigner: PartitionAssigner
        let capacity: BrokerCapacity
    }

    private let replicasMax: Int
    private let fullBrokers: Set<BrokerID>
    private var counted: Loads?
    private var tried = 0

    /// - Parameter replicasMax: the most that a broker may hold.
    init(replicasMax: Int, fullBrokers: Set<BrokerID>) {
        self.replicasMax = replicasMax
        self.fullBrokers = fullBrokers
    }

    /// The brokers of new partitions.
    ///
    /// - Thread: not the controller's actor, which answers heartbeats meanwhile.
    mutating func place(
        _ partitions: Int,
        of topic: TopicName,
        replicas: Int,
        in metadata: ClusterMetadata
    ) async throws(RequestFailure) -> [[BrokerID]] {
        guard tried < Self.triedMax else {
            throw RequestFailure(
                .policyViolation,
                """
                The request names more than \(Self.triedMax) partitions that are not created: \
                ask for this topic in another one.
                """
            )
        }
        var assigner = loads(metadata).assigner
        assigner.avoid(full: fullBrokers.sorted())
        let present = metadata.topic(topic)?.partitions ?? []
        assigner.continueTopic(present.map { $0.desired.map(\.broker) })
        if !topic.isInternal { assigner.replicasMax = replicasMax }
        do throws(AssignmentError) {
            let placed = try assigner.assign(partitions: partitions, replicationFactor: replicas)
            tried += partitions
            return placed
        } catch {
            throw RequestFailure(.invalidReplicationFactor, error.description)
        }
    }

    /// Throws if brokers would hold too many replicas.
    mutating func checkCapacity(
        for assignments: [[BrokerID]],
        in metadata: ClusterMetadata
    ) throws(RequestFailure) {
        var capacity = loads(metadata).capacity
        try capacity.add(assignments)
    }

    /// Notes that partitions were created.
    mutating func created(_ partitions: Int) { tried = max(0, tried - partitions) }

    private mutating func loads(_ metadata: ClusterMetadata) -> Loads {
        if let counted, counted.version == metadata.version { return counted }
        let loads = Loads(
            version: metadata.version,
            assigner: PartitionAssigner(metadata),
            capacity: BrokerCapacity(metadata, limit: replicasMax)
        )
        counted = loads
        return loads
    }
}
