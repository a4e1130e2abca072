import Compaction
import InterBroker
import InterBrokerProtocol
import Logging
import Model
import Raft
import RaftLog
import Systemd

/// The broker's events, each with its text, level and fields.
///
/// The lines of start and stop are an interface: operators and tests search for them, so their
/// words are fixed and a test compares them.
enum BrokerLogLines {
    // MARK: Start and stop of Raft groups

    static func received(_ request: StartPartitionRaftGroupRequest, _ logger: Logger) {
        logger.info(
            """
            Received StartPartitionRaftGroup request: GroupID=\(request.raftGroupID), \
            Topic=\(request.topicName), Partition=\(request.partitionID), Join=\(request.join)
            """,
            metadata: fields(request.raftGroupID, request.topicName, request.partitionID)
        )
    }

    static func started(_ request: StartPartitionRaftGroupRequest, _ logger: Logger) {
        logger.info(
            """
            Successfully started Raft group \(request.raftGroupID) for partition \
            \(request.topicName)-\(request.partitionID) (join=\(request.join))
            """,
            metadata: fields(
                request.raftGroupID,
                request.topicName,
                request.partitionID,
                .raftGroupStarted
            )
        )
    }

    static func startFailed(
        _ request: StartPartitionRaftGroupRequest,
        _ reason: String,
        _ logger: Logger
    ) {
        logger.error(
            """
            Cannot start Raft group \(request.raftGroupID) for partition \
            \(request.topicName)-\(request.partitionID): \(reason)
            """,
            metadata: fields(request.raftGroupID, request.topicName, request.partitionID)
        )
    }

    static func received(_ request: StopPartitionRaftGroupRequest, _ logger: Logger) {
        logger.info(
            """
            Received StopPartitionRaftGroup request: GroupID=\(request.raftGroupID), \
            Topic=\(request.topicName), Partition=\(request.partitionID)
            """,
            metadata: fields(request.raftGroupID, request.topicName, request.partitionID)
        )
    }

    static func stopped(_ request: StopPartitionRaftGroupRequest, _ logger: Logger) {
        logger.info(
            """
            Successfully stopped Raft group \(request.raftGroupID) for partition \
            \(request.topicName)-\(request.partitionID)
            """,
            metadata: fields(
                request.raftGroupID,
                request.topicName,
                request.partitionID,
                .raftGroupStopped
            )
        )
    }

    static func stopFailed(
        _ request: StopPartitionRaftGroupRequest,
        _ reason: String,
        _ logger: Logger
    ) {
        logger.error(
            """
            Cannot stop Raft group \(request.raftGroupID) for partition \
            \(request.topicName)-\(request.partitionID): \(reason)
            """,
            metadata: fields(request.raftGroupID, request.topicName, request.partitionID)
        )
    }

    static func fields(
        _ group: RaftGroupID,
        _ topic: String,
        _ partition: PartitionID,
        _ event: MessageID? = nil
    ) -> Logger.Metadata {
        var fields: Logger.Metadata = [
            "MARTLET_GROUP": "\(group)", "MARTLET_TOPIC": "\(topic)",
            "MARTLET_PARTITION": "\(partition)",
        ]
        if let event { fields["message-id"] = "\(event)" }
        return fields
    }

    // MARK: Reassignments

    static func reassignment(
        _ step: ReassignmentStep,
        of partition: Partition,
        _ logger: Logger
    ) {
        let fields = fields(
            partition.identity.group,
            partition.topic,
            partition.identity.partition
        )
        let name = "\(partition.topic)-\(partition.id)"
        switch step {
        case .waitForMetadata:
            logger.info(
                """
                Reassignment of \(name) waits: this broker's metadata are older than the group's \
                target
                """,
                metadata: fields
            )
        case .waitForRepair:
            let reason = "each copy that stays is damaged or slow, or was so in the last minute"
            logger.info("Reassignment of \(name) waits: \(reason)", metadata: fields)
        case .verify:
            let reason = "the only copy that stays is being verified"
            logger.info("Reassignment of \(name) waits: \(reason)", metadata: fields)
        case .wait(let delay):
            logger.info("Reassignment of \(name) waits: \(words(delay))", metadata: fields)
        case .accept:
            logger.debug("Reassignment of \(name): accepting the target", metadata: fields)
        case .change(let changes):
            logger.info("Reassignment of \(name): \(words(changes))", metadata: fields)
        case .transfer(let node):
            logger.info(
                "Reassignment of \(name): leadership goes to broker \(node.broker)",
                metadata: fields
            )
        case .finished:
            logger.info("Reassignment of \(name): the members are complete", metadata: fields)
        }
    }

    static func returnsToPreferredLeader(
        _ partition: Partition,
        _ node: NodeID,
        _ logger: Logger
    ) {
        logger.info(
            """
            Partition \(partition.topic)-\(partition.id) goes to its preferred leader, \
            broker \(node.broker)
            """,
            metadata: fields(
                partition.identity.group,
                partition.topic,
                partition.identity.partition
            )
        )
    }

    private static func words(_ changes: [ConfChangeSingle]) -> String {
        changes.map { change in
            let broker = "broker \(change.node.broker)"
            return switch change.type {
            case .addNode: "\(broker) gets a vote"
            case .addLearnerNode: "\(broker) is filled"
            case .removeNode: "\(broker) leaves"
            case .updateNode: "\(broker) stays"
            }
        }.joined(separator: ", ")
    }

    private static func words(_ delay: MembershipDelay) -> String {
        switch delay {
        case .leavingJoint: "the joint configuration is being left"
        case .notStarted(let node): "broker \(node.broker) has not started its replica"
        case .catchingUp(let node): "broker \(node.broker) is being filled"
        case .noMajority: "too many of the replicas that would be left do not answer"
        }
    }

    // MARK: Retention and compaction

    /// How many partitions a line about deleted records names.
    private static let expiredNamedMax = 10

    /// - Parameter parts: at least one.
    static func recordsExpired(_ parts: [ExpiredRecords.Part], _ logger: Logger) {
        var names = parts.prefix(expiredNamedMax).map { part in
            "\(part.topic)-\(part.partition) before offset \(part.start) (\(part.bytes) bytes)"
        }
        if parts.count > names.count {
            names.append("\(parts.count - names.count) more partitions")
        }
        let bytes = parts.reduce(0) { $0 &+ $1.bytes }
        let topics = Set(parts.map(\.topic))
        logger.info(
            """
            Retention has deleted \(bytes) bytes of old records: \(names.joined(separator: ", "))
            """,
            metadata: topics.count == 1 ? ["MARTLET_TOPIC": "\(parts[0].topic)"] : [:]
        )
    }

    static func cleaned(
        _ partition: Partition,
        _ tally: BatchCleaner.Tally,
        _ report: CleaningReport,
        _ logger: Logger
    ) {
        let keyless = tally.keyless == 0 ? "" : ", \(tally.keyless) of them for want of a key"
        let unreadable =
            tally.unreadable == 0 ? "" : "; \(tally.unreadable) batches cannot be read and stay"
        let later =
            tally.lacksMemory
            ? "; compaction_memory_bytes has no room for more keys, and the rest follows" : ""
        logger.info(
            """
            Compacted partition \(partition.topic)-\(partition.id): \(tally.removed) of \
            \(tally.records) records are gone\(keyless), \(report.bytesAfter) of \
            \(report.bytesBefore) bytes are left\(unreadable)\(later)
            """,
            metadata: fields(
                partition.identity.group,
                partition.topic,
                partition.identity.partition
            )
        )
    }

    static func cleaningFailed(_ partition: Partition, _ error: RaftLogError, _ logger: Logger) {
        logger.warning(
            """
            Partition \(partition.topic)-\(partition.id) is not compacted now, and nothing of it \
            is changed: \(error)
            """,
            metadata: fields(
                partition.identity.group,
                partition.topic,
                partition.identity.partition
            )
        )
    }

    // MARK: Recovery

    static func recovered(groups: Int, milliseconds: Int, by shards: OtherShards, _ logger: Logger)
    {
        let part = shards.areNone ? "" : " (shard \(shards.number + 1) of \(shards.map.count))"
        logger.info("Recovered \(groups) partitions from disk in \(milliseconds) ms\(part)")
    }

    static func directoryMissing(_ missing: FurtherDirectories.Missing, _ logger: Logger) {
        logger.error(
            """
            The data directory \(missing.path) cannot be used, and the broker goes on without its \
            replicas: \(missing.reason)
            """,
            metadata: ["message-id": "\(MessageID.directoryMissing)"]
        )
    }

    static func isIdle(_ log: GroupLog, besides running: GroupLog, _ logger: Logger) {
        let identity = log.identity
        logger.notice(
            """
            Partition \(identity.topicName)-\(identity.partition) has two replicas here, since it \
            was filled again while a data directory was missing: incarnation \
            \(running.identity.node.incarnation) runs, and the controllers have incarnation \
            \(identity.node.incarnation) deleted
            """,
            metadata: fields(identity.group, identity.topicName, identity.partition)
        )
    }

    static func serving(_ address: String, _ logger: Logger) {
        logger.info("Serving Kafka clients on \(address)")
    }

    // MARK: Clients

    static func connectionClosed(_ peer: String, _ reason: KafkaCloseReason, _ logger: Logger) {
        let level: Logger.Level = reason == .idle || reason == .shutdown ? .debug : .info
        logger.log(
            level: level,
            "Closed the connection of client \(peer): \(reason)",
            metadata: ["MARTLET_PEER": "\(peer)", "MARTLET_REASON": "\(reason.label)"]
        )
    }

    static func moreConnectionsClosed(_ peer: String, _ count: Int, _ logger: Logger) {
        logger.info(
            "Closed \(count) more connections of client \(peer)",
            metadata: ["MARTLET_PEER": "\(peer)"]
        )
    }

    static func producesDropped(_ peer: String, _ reason: String, _ logger: Logger) {
        logger.info(
            "Dropped produces with acks=0 of client \(peer), whose connection is closed: \(reason)",
            metadata: ["MARTLET_PEER": "\(peer)"]
        )
    }

    static func moreProducesDropped(_ peer: String, _ count: Int, _ logger: Logger) {
        logger.info(
            "Dropped produces with acks=0 of \(count) more connections of client \(peer)",
            metadata: ["MARTLET_PEER": "\(peer)"]
        )
    }

    static func connectionFailed(_ peer: String, _ error: any Error, _ logger: Logger) {
        logger.debug(
            "The connection of client \(peer) failed: \(error)",
            metadata: ["MARTLET_PEER": "\(peer)"]
        )
    }

    static func connectionRefused(
        _ peer: String,
        _ refusal: ConnectionLimits.Refusal,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        logger.warning(
            "Refused the connection of client \(peer): \(refusal)\(more(unlogged))",
            metadata: ["MARTLET_PEER": "\(peer)", "message-id": "\(MessageID.clientRefused)"]
        )
    }

    static func transactionsRefused(_ peer: String, _ unlogged: Int, _ logger: Logger) {
        logger.warning(
            "Refused client \(peer): \(TransactionRefusals.notServed)\(more(unlogged))",
            metadata: ["MARTLET_PEER": "\(peer)"]
        )
    }

    static func creationsPostponed(
        _ topics: Int,
        perSecond: Int,
        _ unlogged: Int,
        _ logger: Logger
    ) {
        logger.warning(
            """
            A client names \(topics) new topics more than may be created in a second \
            (auto_create_topics_per_second is \(perSecond)): it must ask again\(more(unlogged))
            """
        )
    }

    static func more(_ unlogged: Int) -> String {
        unlogged == 0 ? "" : " (\(unlogged) more of this kind were not logged)"
    }

    // MARK: Controllers

    static func registered(_ leader: String, _ cluster: ClusterID, _ logger: Logger) {
        logger.info(
            "Registered with controller leader \(leader) of cluster \(cluster)",
            metadata: ["MARTLET_PEER": "\(leader)"]
        )
    }

    static func registrationRefused(_ refusal: Refusal, by leader: String, _ logger: Logger) {
        logger.error(
            "Controller leader \(leader) does not take this broker into the cluster: \(refusal)",
            metadata: ["MARTLET_PEER": "\(leader)", "message-id": "\(MessageID.brokerRefused)"]
        )
    }

    static func leaderShowsNoKey(_ leader: String, _ logger: Logger) {
        logger.warning(
            """
            Controller leader \(leader) is of an older release and shows no key with its orders: \
            until it is upgraded, orders are obeyed from anybody who reaches the peer listener
            """,
            metadata: ["MARTLET_PEER": "\(leader)"]
        )
    }

    static func controllersUnreachable(_ reason: String, _ logger: Logger) {
        logger.warning("No controller leader answers: \(reason)")
    }

    static func controllersKnown(_ controllers: [InterBrokerTarget], _ logger: Logger) {
        let list = controllers.map { "\($0.id)@\($0.address)" }.joined(separator: ", ")
        logger.info("The controllers are \(list) from now on")
    }

    static func strangeController(
        _ controller: InterBrokerTarget,
        theirs: ClusterID,
        ours: ClusterID,
        _ logger: Logger
    ) {
        logger.error(
            """
            Controller \(controller.id) at \(controller.address) belongs to cluster \(theirs), \
            and this broker to \(ours): it is not obeyed
            """,
            metadata: ["message-id": "\(MessageID.clusterMismatch)"]
        )
    }

    static func wrongCluster(ours: ClusterID, theirs: ClusterID, _ logger: Logger) {
        logger.critical(
            """
            The controllers belong to cluster \(theirs), and this data directory to \(ours): \
            nothing is served until the configuration or the directory is changed
            """,
            metadata: ["message-id": "\(MessageID.clusterMismatch)"]
        )
    }

    static func metadataPulled(_ version: MetadataVersion, full: Bool, _ logger: Logger) {
        logger.debug("Pulled cluster metadata up to version \(version) (full=\(full))")
    }

    static func metadataUnreadable(_ reason: String, _ logger: Logger) {
        logger.error("Cannot understand the controllers' metadata: \(reason)")
    }

    static func metadataCopyUnreadable(_ path: String, _ reason: String, _ logger: Logger) {
        logger.warning(
            "\(path) cannot be read, the metadata comes from the controllers: \(reason)"
        )
    }

    static func metadataCopyDamaged(
        _ path: String,
        _ version: MetadataVersion,
        _ reason: String,
        _ logger: Logger
    ) {
        logger.warning(
            """
            \(path) can be read up to version \(version) of the metadata, the rest comes from \
            the controllers: \(reason)
            """
        )
    }

    static func metadataCopyNotWritten(_ reason: String, _ logger: Logger) {
        logger.warning("The copy of the metadata on disk is out of date: \(reason)")
    }

    static func topicNotCreated(_ topic: String, _ reason: String, _ logger: Logger) {
        logger.warning(
            "Topic \(topic) is not created: \(reason)",
            metadata: ["MARTLET_TOPIC": "\(topic)"]
        )
    }

    static func clockDiffers(by seconds: Int64, _ logger: Logger) {
        guard seconds != 0 else {
            return logger.notice("This machine's clock agrees with the controllers' again")
        }
        let direction = seconds > 0 ? "ahead of" : "behind"
        logger.warning(
            """
            This machine's clock is \(abs(seconds)) s \(direction) the controller leader's: \
            martlet cluster doctor names the one to set right. \
            Records are deleted only when they are too old by both
            """
        )
    }
}
