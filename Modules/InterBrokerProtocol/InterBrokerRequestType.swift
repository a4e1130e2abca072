/// The type of a request: the first integer on the wire.
///
/// - Shape: int32, big endian; numbers are never used again.
public enum InterBrokerRequestType: Int32, CaseIterable, Sendable {
    /// Ask a daemon who it is, and which leader of the controllers it knows.
    case controllerDiscover = 1000
    /// Ask a controller whether it leads its cluster.
    case controllerVerify = 1001
    /// Read the cluster's metadata, in pages or as changes since a version.
    case getTopicMetadata = 1002
    /// Start a partition's Raft group on a broker.
    case startPartitionRaftGroup = 1003
    /// Stop a partition's Raft group on a broker.
    case stopPartitionRaftGroup = 1004
    /// Register a broker with the controller leader.
    case registerBroker = 1005
    /// Show that a broker is alive, and what it runs.
    case brokerHeartbeat = 1006
    /// Report which partitions a broker leads.
    case reportLeaders = 1007
    /// Push changes of the metadata to a broker.
    case metadataChanged = 1008
    /// Create topics.
    case createTopics = 1009
    /// Delete topics.
    case deleteTopics = 1010
    /// Add partitions to topics.
    case createPartitions = 1011
    /// Change settings of topics or brokers.
    case alterConfigs = 1012
    /// Allocate a block of producer ids.
    case allocateProducerIDs = 1013
    /// Turn the connection into a stream of Raft messages.
    case raftStream = 1014
    /// Move replicas of partitions to other brokers.
    case reassignPartitions = 1015
    /// End transactions in partitions that a broker leads.
    case writeTransactionMarkers = 1016
    /// Add a controller to the cluster.
    case addController = 1017
    /// Remove a controller from the cluster.
    case removeController = 1018
    /// Describe the controllers and how much of the log each has.
    case describeControllers = 1019
    /// Ask whether this broker or controller may stop now.
    case controlledShutdown = 1020
    /// Raise the cluster's feature level.
    case updateFeatures = 1021
    /// Ask what a replica holds, or let it continue without the lost members of its group.
    case recoverReplica = 1022
    /// Ask what the copies of a partition hold, or start it again from the best one.
    case recoverPartition = 1023
    /// Let another daemon take the number of a broker that will not come back.
    case releaseBroker = 1024
    /// Change how much clients may ask of each broker.
    case alterClientQuotas = 1026
    /// Plan how replicas are spread, or begin or end the decommissioning of a broker.
    case balanceCluster = 1027
    /// Change what users log in with.
    case alterUsers = 1028
    /// Change the rules that say who may do what.
    case alterAccessRules = 1029
    /// Read who changed what.
    case describeChanges = 1030
    /// Ask a coordinator whether partitions belong to its transactions.
    case verifyTransactions = 1031
    /// Append a broker's own records to a partition that another broker leads.
    case writeRecords = 1032
    /// Ask a broker which partitions it leads.
    case listLeaders = 1033
    /// Ask a broker how new the settings are that it knows.
    case getSettingsVersion = 1034
    /// Ask partitions how far share groups have come, or have them change that.
    case shareOffsets = 1050

    /// The name in log lines and metrics.
    public var name: String {
        switch self {
        case .controllerDiscover: "ControllerDiscover"
        case .controllerVerify: "ControllerVerify"
        case .getTopicMetadata: "GetTopicMetadata"
        case .startPartitionRaftGroup: "StartPartitionRaftGroup"
        case .stopPartitionRaftGroup: "StopPartitionRaftGroup"
        case .registerBroker: "RegisterBroker"
        case .brokerHeartbeat: "BrokerHeartbeat"
        case .reportLeaders: "ReportLeaders"
        case .metadataChanged: "MetadataChanged"
        case .createTopics: "CreateTopics"
        case .deleteTopics: "DeleteTopics"
        case .createPartitions: "CreatePartitions"
        case .alterConfigs: "AlterConfigs"
        case .allocateProducerIDs: "AllocateProducerIDs"
        case .raftStream: "RaftStream"
        case .reassignPartitions: "ReassignPartitions"
        case .writeTransactionMarkers: "WriteTransactionMarkers"
        case .addController: "AddController"
        case .removeController: "RemoveController"
        case .describeControllers: "DescribeControllers"
        case .controlledShutdown: "ControlledShutdown"
        case .updateFeatures: "UpdateFeatures"
        case .shareOffsets: "ShareOffsets"
        case .recoverReplica: "RecoverReplica"
        case .recoverPartition: "RecoverPartition"
        case .releaseBroker: "ReleaseBroker"
        case .alterClientQuotas: "AlterClientQuotas"
        case .balanceCluster: "BalanceCluster"
        case .alterUsers: "AlterUsers"
        case .alterAccessRules: "AlterAccessRules"
        case .describeChanges: "DescribeChanges"
        case .verifyTransactions: "VerifyTransactions"
        case .writeRecords: "WriteRecords"
        case .listLeaders: "ListLeaders"
        case .getSettingsVersion: "GetSettingsVersion"
        }
    }

    /// The most bytes of a request's JSON: 16 MiB if it contains lists, else 64 KiB.
    ///
    /// The JSON has to be read before the sender is known, so strangers can make a daemon read this
    /// much.
    public var bytesMax: Int {
        switch self {
        case .brokerHeartbeat, .reportLeaders, .metadataChanged, .createTopics, .deleteTopics,
            .createPartitions, .alterConfigs, .reassignPartitions, .alterClientQuotas,
            .alterAccessRules, .alterUsers, .shareOffsets, .writeTransactionMarkers,
            .verifyTransactions,
            .writeRecords:
            InterBrokerLimits.frameBytesMax
        case .controllerDiscover, .controllerVerify, .getTopicMetadata, .startPartitionRaftGroup,
            .stopPartitionRaftGroup, .registerBroker, .allocateProducerIDs, .raftStream,
            .addController, .removeController, .describeControllers, .controlledShutdown,
            .updateFeatures, .recoverReplica, .recoverPartition, .releaseBroker,
            .balanceCluster, .describeChanges, .listLeaders, .getSettingsVersion:
            64 << 10
        }
    }

    /// Whether a request must carry the epoch of the controller leader that sends it.
    public var needsControllerEpoch: Bool {
        switch self {
        case .startPartitionRaftGroup, .stopPartitionRaftGroup, .metadataChanged, .recoverReplica:
            true
        default: false
        }
    }

    /// Whether a request must come from an address at which the cluster knows its sender.
    ///
    /// New daemons have no known address yet, and orders to brokers are checked by their key.
    public var needsKnownAddress: Bool {
        switch self {
        case .controllerDiscover, .controllerVerify, .registerBroker: false
        default: !needsControllerEpoch
        }
    }

    /// Whether a sender that does not belong to a cluster yet may send this.
    ///
    /// A new controller finds its peers and joins their Raft group before it knows the cluster id.
    /// A new broker gets the id in the answer to its registration.
    public var allowsUnknownCluster: Bool {
        switch self {
        case .controllerDiscover, .controllerVerify, .getTopicMetadata, .registerBroker,
            .raftStream:
            true
        default: false
        }
    }

    /// Whether a daemon with the role `sender` may send this to a daemon with the role `receiver`.
    public func isAllowed(from sender: SenderRole, to receiver: SenderRole) -> Bool {
        switch self {
        case .controllerDiscover: true
        case .controllerVerify, .getTopicMetadata, .controlledShutdown: receiver == .controller
        case .startPartitionRaftGroup, .stopPartitionRaftGroup, .metadataChanged, .recoverReplica:
            sender == .controller && receiver == .broker
        case .registerBroker, .brokerHeartbeat, .reportLeaders, .createTopics, .deleteTopics,
            .createPartitions, .alterConfigs, .allocateProducerIDs, .reassignPartitions,
            .addController, .removeController, .recoverPartition, .releaseBroker,
            .describeControllers, .updateFeatures, .alterClientQuotas, .balanceCluster,
            .alterAccessRules, .alterUsers, .describeChanges:
            sender == .broker && receiver == .controller
        case .raftStream: sender == receiver
        case .shareOffsets, .writeTransactionMarkers, .verifyTransactions, .writeRecords,
            .listLeaders, .getSettingsVersion:
            sender == .broker && receiver == .broker
        }
    }

    /// To which kind of daemon `sender` sends this; questions who a daemon is go to controllers.
    public func receiver(from sender: SenderRole) -> SenderRole {
        isAllowed(from: sender, to: .controller) ? .controller : .broker
    }
}

/// The two kinds of daemons.
public enum SenderRole: String, Codable, Sendable, CaseIterable {
    /// A `brokerd`.
    case broker
    /// A `controllerd`.
    case controller
}
