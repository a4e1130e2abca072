import InterBroker
import InterBrokerProtocol
import Logging
import Metadata
import Model
import Raft
import Systemd

/// The controller's log lines: text, level and fields.
///
/// The lines about start and stop of groups are an interface: operators and tests search for them,
/// so their text is fixed and a test compares it.
enum LogLines {
    // MARK: Start and stop of Raft groups

    static func startingRaftGroups(_ partitions: Int, _ logger: Logger) {
        logger.info(
            "Starting Raft groups for \(partitions) partitions across multiple brokers",
            metadata: id(.raftGroupsStarting)
        )
    }

    static func stoppingRaftGroups(_ partitions: Int, _ logger: Logger) {
        logger.info(
            "Stopping Raft groups for \(partitions) partitions across multiple brokers",
            metadata: id(.raftGroupsStopping)
        )
    }

    static func startsFailed(
        _ count: Int,
        on target: InterBrokerTarget,
        _ reason: String,
        _ logger: Logger
    ) {
        logger.warning(
            "\(count) Raft groups did not start on broker \(target.id), trying again: \(reason)",
            metadata: peer(target)
        )
    }

    static func stopsFailed(
        _ count: Int,
        on target: InterBrokerTarget,
        _ reason: String,
        _ logger: Logger
    ) {
        logger.warning(
            "\(count) Raft groups did not stop on broker \(target.id), trying again: \(reason)",
            metadata: peer(target)
        )
    }

    /// Lists the settings of a topic that have no effect, if there are any.
    static func configsWithoutEffect(_ topic: TopicInfo, _ logger: Logger) {
        let keys = topic.configs.keysWithoutEffect
        guard !keys.isEmpty else { return }
        logger.warning(
            """
            Topic \(topic.name) has settings that Martlet does not act on yet: \
            \(keys.joined(separator: ", "))
            """,
            metadata: ["MARTLET_TOPIC": "\(topic.name)"]
        )
    }

    static func unknownGroupStopped(_ replica: ReplicaReference, _ logger: Logger) {
        logger.error(
            """
            Broker \(replica.node.broker) runs Raft group \(replica.group), which the metadata \
            does not know: it is stopped and its data is kept
            """,
            metadata: group(replica.group, id(.raftGroupKept))
        )
    }

    static func replicaMissing(
        _ replica: ReplicaReference,
        of partition: String,
        _ logger: Logger
    ) {
        let argument = partition.hasPrefix("-") ? "-- \(partition)" : partition
        logger.error(
            """
            Broker \(replica.node.broker) does not run its replica of \(partition) (Raft group \
            \(replica.group)), which was started before: its data directory has lost it, or \
            controllers with older data have stopped it (then restart the broker). If the \
            partition has no leader, martlet topic recover \(argument) goes on from the best \
            copy; if none is left, --empty lets it begin again without records
            """,
            metadata: group(replica.group)
        )
    }

    static func directoryReplaced(_ broker: BrokerID, replicas: Int, _ logger: Logger) {
        logger.error(
            """
            Broker \(broker) came back with another data directory: \(replicas) replicas are lost \
            there and will be filled again from the others
            """,
            metadata: ["MARTLET_PEER": "broker \(broker)"]
        )
    }

    static func directoryMissing(
        _ broker: BrokerID,
        replicas: Int,
        wait: Duration,
        _ logger: Logger
    ) {
        logger.error(
            """
            Broker \(broker) came back without a data directory that it had: \(replicas) replicas \
            are missing. If the directory is not back within \(wait.components.seconds) s, they \
            are filled again from the others, in the broker's other directories
            """,
            metadata: id(.directoryMissing).with("MARTLET_PEER", "broker \(broker)")
        )
    }

    // MARK: Brokers

    static func brokerRegistered(_ broker: BrokerInfo, _ logger: Logger) {
        logger.info(
            """
            Broker \(broker.id) registered at \(broker.peerAddress), incarnation \
            \(broker.incarnation)
            """,
            metadata: ["MARTLET_PEER": "\(broker.peerAddress)"]
        )
    }

    static func brokerOnline(_ broker: BrokerID, _ logger: Logger) {
        logger.info(
            "Broker \(broker) is online",
            metadata: id(.brokerOnline).with("MARTLET_PEER", "broker \(broker)")
        )
    }

    static func brokerOffline(_ broker: BrokerID, _ logger: Logger) {
        logger.warning(
            "Broker \(broker) is offline: it has been silent for too long",
            metadata: id(.brokerOffline).with("MARTLET_PEER", "broker \(broker)")
        )
    }

    static func brokerStopped(_ broker: BrokerID, _ logger: Logger) {
        logger.info(
            "Broker \(broker) has stopped",
            metadata: id(.brokerStopped).with("MARTLET_PEER", "broker \(broker)")
        )
    }

    // MARK: Topics

    static func topicGetsCopies(_ topic: TopicName, _ before: Int, _ after: Int, _ logger: Logger) {
        logger.info(
            """
            Topic \(topic) gets \(after) copies instead of \(before): there are brokers enough now
            """,
            metadata: id(.topicGrows).with("MARTLET_TOPIC", "\(topic)")
        )
    }

    static func topicHasNoRoom(
        _ topic: TopicName,
        partitionsPerBrokerMax limit: Int,
        _ logger: Logger
    ) {
        logger.warning(
            """
            Topic \(topic) and perhaps others get no more copies for now: too few brokers have \
            room for them, as the controllers' setting partitions_per_broker_max is \(limit) and \
            a tenth of it is left to new topics
            """,
            metadata: ["MARTLET_TOPIC": "\(topic)"]
        )
    }

    static func deletionConfirmed(_ group: RaftGroupID, _ logger: Logger) {
        logger.debug(
            "Deleted all data of removed replicas of Raft group \(group)",
            metadata: self.group(group)
        )
    }

    // MARK: Reassignments

    static func reassignmentChanged(_ partition: HostedPartition, _ logger: Logger) {
        let info = partition.info
        logger.info(
            """
            Moving partition \(partition.topicPartition) to brokers \(list(info.desired)) \
            (adding \(list(info.adding)), removing \(list(info.removing)))
            """,
            metadata: fields(partition, .reassignmentStarted)
        )
    }

    static func reassignmentFinished(_ partition: HostedPartition, _ logger: Logger) {
        logger.info(
            """
            Moved partition \(partition.topicPartition) to brokers \
            \(list(partition.info.desired))
            """,
            metadata: fields(partition, .reassignmentFinished)
        )
    }

    static func replicaReplaced(
        _ lost: NodeID,
        by node: NodeID,
        of partition: HostedPartition,
        _ logger: Logger
    ) {
        logger.warning(
            """
            The replica of partition \(partition.topicPartition) on broker \(lost.broker) is lost \
            or damaged (incarnation \(lost.incarnation)); incarnation \(node.incarnation) takes \
            its place if other copies can fill it
            """,
            metadata: fields(partition, .replicaReplaced)
        )
    }

    private static func list(_ replicas: [ReplicaInfo]) -> String {
        guard !replicas.isEmpty else { return "none" }
        return replicas.map { "\($0.broker)" }.joined(separator: ",")
    }

    private static func fields(
        _ partition: HostedPartition,
        _ event: MessageID
    ) -> Logger.Metadata {
        group(partition.info.group, id(event)).with("MARTLET_TOPIC", "\(partition.topic)")
            .with("MARTLET_PARTITION", "\(partition.info.partition)")
    }

    // MARK: Controllers

    static func leadershipBegan(_ id: ControllerID, _ epoch: ControllerEpoch, _ logger: Logger) {
        logger.info(
            "Controller \(id) leads the cluster in epoch \(epoch)",
            metadata: self.id(.controllerElected).with("MARTLET_TERM", "\(epoch)")
        )
    }

    static func leadershipEnded(_ id: ControllerID, _ epoch: ControllerEpoch, _ logger: Logger) {
        logger.info(
            "Controller \(id) no longer leads the cluster (epoch \(epoch))",
            metadata: ["MARTLET_TERM": "\(epoch)"]
        )
    }

    static func cutOffFromBrokers(successor: ControllerID, _ logger: Logger) {
        logger.notice(
            "No broker reaches this controller: controller \(successor) hears some, and is to lead"
        )
    }

    static func clusterCreated(_ cluster: ClusterID, _ logger: Logger) {
        logger.notice("Created cluster \(cluster)", metadata: id(.clusterCreated))
    }

    static func clusterJoined(_ cluster: ClusterID, _ logger: Logger) {
        logger.notice("Joined cluster \(cluster)")
    }

    static func bootstrapWaits(_ reason: String, _ logger: Logger) {
        logger.notice("Waiting before the controllers can start: \(reason)")
    }

    static func waitsForPlace(_ reason: String, _ logger: Logger) {
        logger.notice("Waiting to be added: \(reason)", metadata: id(.controllerNotAdded))
    }

    static func controllerPlaced(_ replica: ControllerReplica, _ logger: Logger) {
        logger.info(
            """
            Adding controller \(replica.id) at \(replica.address) as incarnation \
            \(replica.node.incarnation)
            """,
            metadata: peer(replica)
        )
    }

    static func controllerVotes(_ replica: ControllerReplica, _ logger: Logger) {
        logger.notice(
            """
            Controller \(replica.id) (incarnation \(replica.node.incarnation)) has all entries \
            and votes from now on
            """,
            metadata: id(.controllerAdded).merging(peer(replica)) { _, new in new }
        )
    }

    static func controllerMoved(_ replica: ControllerReplica, _ logger: Logger) {
        logger.info(
            "The address of controller \(replica.id) is \(replica.address) now",
            metadata: peer(replica)
        )
    }

    static func controllerLeaving(_ controller: ControllerID, _ logger: Logger) {
        logger.info(
            "Removing controller \(controller)",
            metadata: ["MARTLET_PEER": "controller \(controller)"]
        )
    }

    static func controllerRemoved(_ replica: ControllerReplica, _ logger: Logger) {
        logger.notice(
            """
            Controller \(replica.id) (incarnation \(replica.node.incarnation)) is no member of \
            the controllers any more
            """,
            metadata: id(.controllerRemoved).merging(peer(replica)) { _, new in new }
        )
    }

    static func removedHere(_ controller: ControllerID, _ logger: Logger) {
        logger.notice(
            """
            This controller, \(controller), is no member of the cluster's controllers any more: \
            it may be stopped. If it should be one, it may run on data from before it was \
            replaced: see martlet cluster doctor
            """,
            metadata: id(.controllerRemoved)
        )
    }

    static func featureLevelRaised(_ level: Int, _ logger: Logger) {
        let release = FeatureLevel.release(of: level) ?? "a later one"
        logger.notice(
            """
            The cluster uses feature level \(level) from now on: daemons of releases before \
            \(release) can no longer take part
            """,
            metadata: id(.featureLevelRaised)
        )
    }

    static func brokerNotAdmitted(_ broker: BrokerID, _ reason: String, _ logger: Logger) {
        logger.error(
            "Refused broker \(broker): it \(reason)",
            metadata: ["MARTLET_PEER": "broker \(broker)"]
        )
    }

    static func featureLevelWaits(_ level: Int, _ obstacle: String, _ logger: Logger) {
        logger.info("The cluster cannot use feature level \(level) yet: \(obstacle)")
    }

    /// A line of the audit: if there is no other copy to give up, no command tells of a recovery.
    static func partitionRecovered(
        _ copy: PartitionCopy,
        of partition: HostedPartition,
        for requester: Requester?,
        _ logger: Logger
    ) {
        let end = copy.state?.endOffset ?? 0
        let who = requester.map { " (\($0.principal) at \($0.address ?? "?"))" } ?? ""
        let user = (principal: requester?.principal.description, address: requester?.address)
        let topic = AccessResource.topic(partition.topic.text)
        audit("ElectLeaders", of: topic.description, by: user, logger).warning(
            """
            Partition \(partition.topicPartition) continues on broker \(copy.node.broker) alone, \
            as an operator has asked. Records from offset \(end) on that only the other copies had \
            are lost\(who)
            """,
            metadata: fields(partition, .partitionRecovered)
        )
    }

    static func partitionEmptied(_ partition: HostedPartition, _ logger: Logger) {
        logger.warning(
            """
            Partition \(partition.topicPartition) begins again at offset \
            \(partition.info.origin?.offset ?? 0), as an operator has asked. All its records \
            are lost
            """,
            metadata: fields(partition, .partitionRecovered)
        )
    }

    static func brokerReleased(_ broker: BrokerInfo, _ logger: Logger) {
        logger.notice(
            """
            Released broker \(broker.id) at \(broker.peerAddress): another machine may take its \
            number
            """
        )
    }

    static func olderCopyAccepted(_ broker: BrokerID, replaced: Int, _ logger: Logger) {
        logger.warning(
            """
            Broker \(broker) runs on an older copy of its data directory, which an operator has \
            accepted. \(replaced) replicas are replaced if other brokers can fill them; where most \
            copies are lost, use martlet topic recover. The others continue with the data of the \
            copy, and partitions that are newer than the copy start without records
            """,
            metadata: ["MARTLET_PEER": "broker \(broker)"]
        )
    }

    static func brokerKept(_ broker: BrokerID, _ logger: Logger) {
        logger.notice(
            "Broker \(broker) is not released any more: no other machine has taken its number"
        )
    }

    static func controllerStep(_ step: QuorumStep, _ logger: Logger) {
        switch step {
        case .record: logger.debug("Committing the members of the controllers")
        case .members(.wait(let delay)):
            logger.info("Changing the controllers has to wait: \(words(delay))")
        case .members(.change(let changes)):
            let steps = changes.map { change in
                let name = "controller \(change.node.owner)"
                return switch change.type {
                case .addNode: "\(name) gets a vote"
                case .removeNode: "\(name) is removed"
                case .addLearnerNode: "\(name) gets the log"
                case .updateNode: "\(name) stays"
                }
            }
            logger.info("Changing the controllers: \(steps.joined(separator: ", "))")
        case .members(.transfer(let node)):
            logger.info(
                "Handing the leadership to controller \(node.owner): this one is being removed"
            )
        }
    }

    private static func words(_ delay: MembershipDelay) -> String {
        switch delay {
        case .leavingJoint: "the last change of members is not complete yet"
        case .notStarted(let node): "controller \(node.owner) has not started"
        case .catchingUp(let node):
            """
            controller \(node.owner) (incarnation \(node.incarnation)) does not have all entries \
            yet
            """
        case .noMajority: "too many of the remaining controllers do not answer"
        }
    }

    static func metadataUnreadable(_ reason: String, at index: LogIndex, _ logger: Logger) {
        logger.critical(
            "This release cannot read the entry \(index) of the metadata log: \(reason)"
        )
    }

    static func proposalFailed(_ command: String, _ reason: String, _ logger: Logger) {
        logger.warning("Metadata command \(command) was not committed: \(reason)")
    }

    // MARK: Fields

    private static func id(_ event: MessageID) -> Logger.Metadata { ["message-id": "\(event)"] }

    private static func peer(_ target: InterBrokerTarget) -> Logger.Metadata {
        ["MARTLET_PEER": "\(target.address)"]
    }

    private static func peer(_ replica: ControllerReplica) -> Logger.Metadata {
        ["MARTLET_PEER": "\(replica.address)"]
    }

    private static func group(
        _ group: RaftGroupID,
        _ fields: Logger.Metadata = [:]
    ) -> Logger.Metadata {
        fields.with("MARTLET_GROUP", "\(group)")
    }
}

extension Logger.Metadata {
    fileprivate func with(_ key: String, _ value: String) -> Logger.Metadata {
        merging([key: "\(value)"]) { _, new in new }
    }
}
