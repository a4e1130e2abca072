public import Model

/// What a command changed.
public enum Effect: Equatable, Sendable {
    /// The cluster has got its id.
    case clusterNamed(ClusterID)
    /// The feature level was raised.
    case featureLevelRaised(Int)
    /// A controller's log holds entries of the cluster for the first time.
    case controllerJoined(ControllerID)
    /// The first controllers are committed.
    case controllersFounded
    /// A controller is to join the group as this replica.
    case controllerPlaced(ControllerReplica)
    /// A controller has another address, or its data directory is known now.
    case controllerMoved(ControllerReplica)
    /// A controller has all entries and votes from now on.
    case controllerVotes(ControllerReplica)
    /// A controller is to leave the group.
    case controllerLeaving(ControllerID)
    /// A replica was removed from the controllers' group.
    case controllerRemoved(ControllerReplica)
    /// A broker registered; `isNewRun` is false if it only repeated its registration.
    case brokerRegistered(BrokerID, isNewRun: Bool)
    /// A broker is online now.
    case brokerOnline(BrokerID)
    /// A broker is offline now.
    case brokerOffline(BrokerID)
    /// Another machine may take a broker's number now.
    case brokerReleased(BrokerID)
    /// A broker's number was released, nobody has taken it, and it is not free any more.
    case brokerKept(BrokerID)
    /// A broker is being decommissioned.
    case brokerLeaving(BrokerID)
    /// A broker is not decommissioned any more.
    case brokerStays(BrokerID)
    /// A decommissioned broker was removed from the metadata.
    case brokerRemoved(BrokerID)
    /// A topic was created.
    case topicCreated(TopicName, TopicID)
    /// A topic has got more partitions; the number of the first new one.
    case partitionsCreated(TopicName, TopicID, first: PartitionID)
    /// A topic was deleted; its last state.
    case topicDeleted(TopicInfo)
    /// A topic has other settings now.
    case topicConfigured(TopicName, TopicID)
    /// These replicas are started.
    case replicasStarted([ReplicaReference])
    /// The data of these replicas are deleted.
    case replicasPurged([ReplicaReference])
    /// A partition has another target for its replicas, or another preferred leader.
    case reassignmentChanged(RaftGroupID)
    /// A partition has reached its target.
    case reassignmentFinished(RaftGroupID)
    /// A replica is lost or damaged, and another one on the same broker takes its place.
    case replicaReplaced(ReplicaReference, by: NodeID)
    /// These replicas were removed from their groups.
    case replicasRemoved([ReplicaReference])
    /// A partition has given up all its replicas, and begins again without records.
    case partitionEmptied(RaftGroupID)
    /// The data of all removed replicas of a group are deleted, and so is its tombstone.
    case tombstoneRemoved(RaftGroupID)
    /// These producer ids were allocated.
    case producerIDsAllocated(first: Int64, count: Int32)
    /// Other settings hold for all brokers now.
    case brokerConfigsChanged
    /// This group has other settings now.
    case groupConfigsChanged(String)
    /// These clients have another quota now.
    case clientQuotaChanged(QuotaEntity)
    /// These rules that say who may do what are new, and those are gone.
    case accessRulesChanged(added: [AccessRule], removed: [AccessRule])
    /// A user logs in with something else now, or is new.
    case userChanged(String)
    /// A user is gone.
    case userRemoved(String)
    /// The command did not fit the metadata and changed nothing.
    case refused(MetadataRefusal)
}

/// Why a command changed nothing.
public enum MetadataRefusal: Equatable, Sendable, CustomStringConvertible {
    /// The cluster has another id.
    case clusterIDDiffers(ClusterID)
    /// The feature level is at least this high already.
    case featureLevelNotAbove(Int)
    /// The first controllers are not committed yet.
    case controllersUnknown
    /// The controller's data directory belongs to a replica that was removed.
    case controllerReplicaUnknown(NodeID)
    /// The cluster has the greatest allowed number of controllers.
    case tooManyControllers
    /// The controller is the only one that votes.
    case lastController(ControllerID)
    /// No such broker has registered.
    case unknownBroker(BrokerID)
    /// The broker has registered again since, or already is in that state.
    case staleBrokerRun(BrokerID)
    /// The broker holds replicas, or a reassignment could return to it.
    case brokerInUse(BrokerID)
    /// The name is not allowed for a topic.
    case invalidTopicName(String)
    /// A topic of this name exists.
    case topicExists(TopicName)
    /// No such topic exists.
    case unknownTopic(TopicID)
    /// A topic has or had this id.
    case topicIDUsed(TopicID)
    /// The assignments are empty, or name a broker twice for one partition.
    case invalidAssignment
    /// The topic has another number of partitions now.
    case partitionCountDiffers(Int)
    /// No such group holds a partition.
    case unknownGroup(RaftGroupID)
    /// The partition has no reassignment that could be cancelled.
    case notReassigned(RaftGroupID)
    /// The partition has other replicas than those that were found to be lost.
    case replicasDiffer(RaftGroupID)
    /// The number of producer ids is below 1, or too few are left.
    case invalidProducerIDCount(Int32)
    /// There are as many quotas as there can be.
    case tooManyQuotas
    /// As many groups have settings as can have.
    case tooManyConfiguredGroups
    /// A group cannot have these settings, for this reason.
    case invalidGroupConfigs(String)
    /// There would be more rules that say who may do what than there can be.
    case tooManyAccessRules
    /// There are as many users as there can be.
    case tooManyUsers
    /// Nobody can have this name, or these credentials.
    case invalidUser(String)

    /// A sentence for the log.
    public var description: String {
        switch self {
        case .clusterIDDiffers(let id): "the cluster is \(id)"
        case .featureLevelNotAbove(let level): "the feature level is \(level) already"
        case .controllersUnknown: "the controllers are not recorded yet"
        case .controllerReplicaUnknown(let node):
            """
            controller \(node.owner) holds the data of a member that was removed (incarnation \
            \(node.incarnation)): stop it, empty its data directory and start it again
            """
        case .tooManyControllers:
            "there are \(ClusterMetadata.controllersMax) controllers, and there cannot be more"
        case .lastController(let id):
            "controller \(id) cannot go: no other controller has the cluster's metadata"
        case .unknownBroker(let broker): "unknown broker \(broker)"
        case .staleBrokerRun(let broker): "broker \(broker) has registered again since"
        case .brokerInUse(let broker): "broker \(broker) still holds replicas"
        case .invalidTopicName(let name): "invalid topic name \(name)"
        case .topicExists(let name): "Topic '\(name)' already exists."
        case .unknownTopic(let id): "unknown topic \(id)"
        case .topicIDUsed(let id): "topic id \(id) is used already"
        case .invalidAssignment: "invalid assignment of replicas"
        case .partitionCountDiffers(let count): "the topic has \(count) partitions"
        case .unknownGroup(let group): "unknown Raft group \(group)"
        case .notReassigned: "no reassignment is in progress"
        case .replicasDiffer: "the partition has got other replicas meanwhile"
        case .invalidProducerIDCount(let count): "invalid number of producer ids: \(count)"
        case .tooManyQuotas: "there are \(ClusterMetadata.clientQuotasMax) quotas already"
        case .tooManyConfiguredGroups:
            "\(ClusterMetadata.configuredGroupsMax) groups have settings already"
        case .invalidGroupConfigs(let reason): reason
        case .tooManyAccessRules:
            "there can be \(ClusterMetadata.accessRulesMax) access rules, and not more"
        case .tooManyUsers: "there are \(ClusterMetadata.usersMax) users already"
        case .invalidUser(let name): "invalid user \(name)"
        }
    }
}
