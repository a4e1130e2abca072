import Metadata
import Model
import Testing

/// Draws commands that fit about as often as not.
private struct CommandSource {
    var random: Drawn
    var topics: [TopicID] = []

    mutating func next(_ metadata: ClusterMetadata) -> MetadataCommand {
        let broker = Int32.random(in: 1...5, using: &random)
        switch Int.random(in: 0..<24, using: &random) {
        case 0: return .setClusterID(ClusterID(uuid(UInt64.random(in: 1...2, using: &random))))
        case 1:
            return Bool.random(using: &random)
                ? .setFeatureLevel(Int.random(in: 1...FeatureLevel.newest, using: &random))
                : .controllerJoined(ControllerID(broker))
        case 2, 3: return .registerBroker(newRun(of: broker))
        case 4: return .brokerOffline(run(of: BrokerID(broker), metadata))
        case 5: return .brokerOnline(run(of: BrokerID(broker), metadata))
        case 6, 7: return createTopic()
        case 8: return .deleteTopic(topics.randomElement(using: &random) ?? TopicID(.zero))
        case 9: return .replicasStarted(references(metadata))
        case 10: return .replicasPurged(references(metadata))
        case 11, 12: return .reassignPartition(move(metadata))
        case 13 where broker > 3: return emptying(metadata)
        case 13: return .replaceReplicas(lost(metadata))
        case 14, 15: return .membersChanged(members(metadata))
        case 16, 17: return controllers(metadata)
        case 18: return change(of: run(of: BrokerID(broker), metadata))
        case 19 where broker > 2:
            let keys = ["share.delivery.count.limit", "share.partition.max.record.locks"]
            let change = GroupConfigChange(group: "g\(broker)", configs: delta(of: keys, broker))
            return .changeGroupConfigs(change)
        case 19:
            let keys = ["log.retention.ms", "message.max.bytes"]
            return .changeBrokerConfigs(delta(of: keys, broker))
        case 20:
            let names: [QuotaSubject?] = [nil, .others, QuotaSubject(name: "n\(broker)")]
            let entity = QuotaEntity(
                user: names.randomElement(using: &random) ?? nil,
                clientID: names.randomElement(using: &random) ?? nil,
                address: names.randomElement(using: &random) ?? nil
            )
            let limits = delta(of: ["producer_byte_rate", "request_percentage"], broker)
            return .changeClientQuota(ClientQuotaChange(entity: entity, limits: limits))
        case 21: return rules(of: broker)
        case 22:
            let key = SecretBytes([UInt8](repeating: UInt8(broker), count: 32))
            let credential = ScramCredential(
                mechanism: .scramSHA256,
                iterations: 4_096,
                salt: SecretBytes([UInt8.random(in: 0...1, using: &random)]),
                storedKey: key,
                serverKey: key
            )
            let isNew = Bool.random(using: &random)
            return .changeUser(
                UserChange(
                    name: "u\(broker)",
                    set: isNew ? [credential] : [],
                    removed: isNew ? [] : [.scramSHA256],
                    loginSecret: key
                )
            )
        default:
            guard let topic = topics.randomElement(using: &random) else {
                return .allocateProducerIDs(5)
            }
            let configs = TopicConfigs([ConfigEntry("retention.ms", "\(broker)")])
            return .setTopicConfigs(TopicConfigChange(topicID: topic, configs: configs))
        }
    }

    private mutating func newRun(of broker: Int32) -> BrokerRegistration {
        let session = UInt64.random(in: 1...3, using: &random)
        let directory = Bool.random(using: &random) ? 77 : UInt64(broker)
        var registration = registration(broker, session: session, directory: directory)
        let others = [100, 200, 300].map { DirectoryID(uuid(UInt64($0) + UInt64(broker))) }
        let open = others.filter { _ in Bool.random(using: &random) }
        let missing = others.filter { !open.contains($0) }
        if !open.isEmpty {
            registration.moreDirectories = open.map {
                DirectoryLog(directoryID: $0, reached: 1)
            }
        }
        if Bool.random(using: &random), !missing.isEmpty {
            registration.missingDirectories = missing
        }
        return registration
    }

    /// What becomes of a broker besides that it comes and goes.
    private mutating func change(of run: BrokerRun) -> MetadataCommand {
        switch Int.random(in: 0..<8, using: &random) {
        case 0: return .releaseBroker(run)
        case 1: return .keepBroker(run)
        case 2: return .decommissionBroker(run.broker)
        case 3: return .recommissionBroker(run.broker)
        case 4: return .removeBroker(run)
        case 5, 6:
            let number: UInt64 = 100 * UInt64.random(in: 0...3, using: &random)
            let directory = DirectoryID(uuid(number + UInt64(run.broker.rawValue)))
            return .directoriesFull(FullDirectories(run: run, directories: [directory]))
        default:
            let reached = UInt64.random(in: 1...9, using: &random)
            return .logReached(LogProgress(run: run, reached: reached))
        }
    }

    /// Adds two access rules of a user, and deletes one.
    private mutating func rules(of user: Int32) -> MetadataCommand {
        let rules = (0..<3).map { _ in
            let operation = [AccessOperation.read, .write, .all].randomElement(using: &random)
            return AccessRule(.allow, "User:u\(user)", operation ?? .read, .topic("t"))
        }
        return .changeAccessRules(
            AccessRuleChange(added: [rules[0], rules[1]], removed: [rules[2]])
        )
    }

    /// Sets one of the keys, or none, and removes another one.
    private mutating func delta(of keys: [String], _ value: Int32) -> ConfigDelta {
        let (set, removed) = (
            keys.randomElement(using: &random), keys.randomElement(using: &random)
        )
        return ConfigDelta(
            set: TopicConfigs(
                Bool.random(using: &random) ? [ConfigEntry(set ?? "", "\(value)")] : []
            ),
            removed: removed.map { [$0] } ?? []
        )
    }

    private mutating func controllers(_ metadata: ClusterMetadata) -> MetadataCommand {
        let id = Int32.random(in: 1...4, using: &random)
        let nodes = metadata.controllerReplicas.map(\.node)
        switch Int.random(in: 0..<4, using: &random) {
        case 0:
            let node = NodeID(owner: 1, incarnation: 1)
            let founder = ControllerReplica(
                node: node,
                directoryID: nil,
                address: "c1:9190",
                state: .voting
            )
            return .controllersFounded([founder])
        case 1:
            let directory = UInt64.random(in: 1...3, using: &random)
            return .placeController(
                ControllerPlacement(
                    id: ControllerID(id),
                    node: nil,
                    directoryID: DirectoryID(uuid(directory)),
                    address: "c\(id):9190"
                )
            )
        case 2: return .removeController(ControllerID(id))
        default:
            let voters = nodes.filter { _ in Bool.random(using: &random) }
            let learners = nodes.filter { !voters.contains($0) }.prefix(1)
            return .controllersChanged(
                ControllerMembers(voters: voters, learners: Array(learners))
            )
        }
    }

    private func run(of broker: BrokerID, _ metadata: ClusterMetadata) -> BrokerRun {
        BrokerRun(
            broker: broker,
            registrationEpoch: metadata.broker(broker)?.registrationEpoch ?? 0
        )
    }

    private mutating func createTopic() -> MetadataCommand {
        let text = "topic-\(Int.random(in: 0..<8, using: &random))"
        let id = TopicID(UniqueID(using: &random))
        topics.append(id)
        var assignments: [[BrokerID]] = []
        for _ in 0..<Int.random(in: 1...3, using: &random) {
            let ids = (1...5).map { BrokerID(Int32($0)) }.shuffled(using: &random)
            assignments.append(Array(ids.prefix(Int.random(in: 1...3, using: &random))))
        }
        guard let name = TopicName(text) else { return .deleteTopic(id) }
        return .createTopic(TopicCreation(name: name, topicID: id, assignments: assignments))
    }

    private mutating func group(_ metadata: ClusterMetadata) -> RaftGroupID {
        let last = max(1001, metadata.nextGroupID.rawValue)
        return RaftGroupID(UInt64.random(in: 1001...last, using: &random))
    }

    private mutating func move(_ metadata: ClusterMetadata) -> PartitionReassignment {
        let ids = (1...5).map { BrokerID(Int32($0)) }.shuffled(using: &random)
        let count = Int.random(in: 0...3, using: &random)
        return PartitionReassignment(
            group: group(metadata),
            brokers: count == 0 ? nil : Array(ids.prefix(count))
        )
    }

    private mutating func lost(_ metadata: ClusterMetadata) -> [ReplicaReference] {
        let group = group(metadata)
        let replicas = metadata.partition(group)?.info.desired ?? []
        return replicas.prefix(1).map { ReplicaReference(group: group, node: $0.node) }
    }

    private mutating func emptying(_ metadata: ClusterMetadata) -> MetadataCommand {
        let move = move(metadata)
        guard let info = metadata.partition(move.group)?.info else {
            return .reassignPartition(move)
        }
        let origin = PartitionOrigin(offset: 7, term: 9)
        return .emptyPartition(
            PartitionEmptying(of: info, in: metadata, brokers: move.brokers ?? [], origin: origin)
        )
    }

    /// What the group wants, or a part of it.
    private mutating func members(_ metadata: ClusterMetadata) -> GroupMembers {
        let info = metadata.reassignments.randomElement(using: &random)?.info
        let target = info?.reassignment?.target ?? []
        let isWhole = Bool.random(using: &random)
        return GroupMembers(
            group: info?.group ?? 1001,
            version: info?.reassignment?.version ?? 1,
            voters: isWhole ? target : target.dropLast(),
            learners: isWhole ? [] : target.suffix(1)
        )
    }

    private mutating func references(_ metadata: ClusterMetadata) -> [ReplicaReference] {
        let group = group(metadata)
        return (1...5).map {
            ReplicaReference(group: group, node: NodeID(owner: $0, incarnation: 1))
        }
    }
}

@Suite struct DeterminismTests {
    @Test(arguments: 1...40)
    func `the same commands give the same bytes, also through JSON and snapshots`(
        seed: UInt64
    ) throws {
        var source = CommandSource(random: Drawn(state: seed))
        var first = ClusterMetadata()
        var second = ClusterMetadata()
        for step in 1...120 {
            let command = source.next(first)
            let version = MetadataVersion(UInt64(step * 2))
            let effects = first.apply(command, at: version)
            let read = try MetadataCommand(json: command.json)
            #expect(read == command)
            #expect(second.apply(read, at: version) == effects)
            if step % 10 == 0 {
                #expect(first.json == second.json)
                second = try ClusterMetadata(json: second.json)
                #expect(first == second)
            }
            checkInvariants(first)
        }
        #expect(first.json == second.json)
    }

    private func checkInvariants(_ metadata: ClusterMetadata) {
        var groups: [RaftGroupID] = []
        for topic in metadata.topics {
            #expect(metadata.topic(topic.topicID) == topic)
            for info in topic.partitions {
                groups.append(info.group)
                #expect(metadata.partition(info.group)?.info == info)
                #expect(info.group < metadata.nextGroupID)
                #expect(info.replicas.allSatisfy { $0.node.incarnation < info.nextIncarnation })
                let desired = info.desired.map(\.broker)
                #expect(!desired.isEmpty && Set(desired).count == desired.count)
                let undeleted = metadata.tombstone(info.group)?.unconfirmed ?? []
                #expect(undeleted.allSatisfy { info.wasRemoved($0) })
            }
        }
        #expect(Set(groups).count == groups.count)
        let moving = metadata.topics.flatMap(\.partitions).filter { $0.reassignment != nil }
        #expect(moving.count == metadata.reassignmentCount)
        #expect(metadata.tombstones.allSatisfy { !$0.unconfirmed.isEmpty })
    }

    @Test func `a command's bytes are fixed`() throws {
        let command = MetadataCommand.createTopic(
            TopicCreation(
                name: try name("t"),
                topicID: TopicID(uuid(1)),
                assignments: [[1, 2]],
                configs: TopicConfigs([
                    ConfigEntry("retention.ms", "1"), ConfigEntry("cleanup.policy", "compact"),
                ])
            )
        )
        #expect(
            command.jsonText == """
                {"body":{"assignments":[[1,2]],"configs":[{"key":"cleanup.policy",\
                "value":"compact"},{"key":"retention.ms","value":"1"}],"name":"t",\
                "topic_id":"00000000-0000-0007-0000-000000000001"},"type":"createTopic",\
                "version":1}
                """
        )
    }

    @Test func `an unknown command or version is refused by name`() {
        func error(_ text: String) -> MetadataError? {
            do throws(MetadataError) {
                _ = try MetadataCommand(json: Array(text.utf8))
                return nil
            } catch {
                return error
            }
        }
        #expect(
            error(String(repeating: "[", count: 513))
                == .malformed("JSON nested more than 64 times")
        )
        #expect(
            error(#"{"type":"dropEverything","version":1,"body":1}"#)
                == .unknownCommand("dropEverything")
        )
        #expect(
            error(#"{"type":"deleteTopic","version":2,"body":1}"#)
                == .unsupportedCommandVersion("deleteTopic", 2)
        )
        #expect(
            error(#"{"type":"deleteTopic","body":1}"#) == .malformed("missing field: version")
        )
        #expect(error("nonsense") == .malformed("not JSON"))
        #expect(
            error(#"{"type":"deleteTopic","version":1,"body":1}"#)
                == .malformed("invalid field: body")
        )
    }

    @Test func `what a later release has written names the release that is needed`() throws {
        func error(_ text: String) -> String? {
            do throws(MetadataError) {
                _ = try MetadataCommand(json: Array(text.utf8))
                return nil
            } catch {
                return error.description
            }
        }
        #expect(
            error(#"{"body":1,"since":"0.9.0","type":"fly","version":1}"#)
                == "unknown metadata command fly: Martlet 0.9.0 or later is needed"
        )
        #expect(
            error(#"{"body":99,"since":"0.9.0","type":"setFeatureLevel","version":1}"#)
                == """
                the cluster uses feature level 99, which is not known here: Martlet 0.9.0 or later \
                is needed
                """
        )
        #expect(
            error(#"{"body":1,"type":"fly","version":1}"#)
                == "unknown metadata command fly: a later release of Martlet is needed"
        )
        var metadata = ClusterMetadata()
        _ = metadata.apply(.setFeatureLevel(2), at: 1)
        let text = String(decoding: metadata.json, as: UTF8.self)
        #expect(try ClusterMetadata(json: Array(text.utf8)) == metadata)
        let later = text.replacing("\"feature_level\":2", with: "\"feature_level\":99")
            .replacing("\"since\":\"0.2.0\"", with: "\"since\":\"0.9.0\"")
        #expect(throws: MetadataError.unsupportedFeatureLevel(99, since: "0.9.0")) {
            try ClusterMetadata(json: Array(later.utf8))
        }
    }

    @Test func `the newest level has a release, and a command that needs one names it`() {
        #expect(FeatureLevel.release(of: FeatureLevel.newest) != nil)
        #expect(FeatureLevel.release(of: FeatureLevel.newest + 1) == nil)
        #expect(FeatureLevel.release(of: 0) == nil)
        #expect(
            MetadataCommand.setFeatureLevel(2).jsonText
                == #"{"body":2,"since":"0.2.0","type":"setFeatureLevel","version":1}"#
        )
        let run = BrokerRun(broker: 2, registrationEpoch: 7)
        #expect(MetadataCommand.releaseBroker(run).level == FeatureLevel.releasedBrokers)
        #expect(
            MetadataCommand.releaseBroker(run).jsonText == """
                {"body":{"broker":2,"registration_epoch":7},"since":"0.4.0","type":"releaseBroker",\
                "version":1}
                """
        )
        let progress = MetadataCommand.logReached(LogProgress(run: run, reached: 40))
        #expect(
            progress.jsonText == """
                {"body":{"reached":40,"run":{"broker":2,"registration_epoch":7}},"since":"0.5.0",\
                "type":"logReached","version":1}
                """
        )
        var new = registration(2)
        #expect(MetadataCommand.registerBroker(new).level == 1)
        new.logReached = 40
        #expect(MetadataCommand.registerBroker(new).level == FeatureLevel.logAges)
    }

    @Test func `a snapshot of another form or out of order is refused`() throws {
        let text = String(decoding: ClusterMetadata().json, as: UTF8.self)
        let newer = text.replacing("\"snapshot_version\":1", with: "\"snapshot_version\":9")
        #expect(throws: MetadataError.unsupportedSnapshotVersion(9)) {
            try ClusterMetadata(json: Array(newer.utf8))
        }
        let cluster = Cluster.withBrokers(2)
        let ordered = String(decoding: cluster.metadata.json, as: UTF8.self)
        let swapped = ordered.replacing("\"id\":1,", with: "\"id\":3,")
        #expect(swapped != ordered)
        #expect(throws: MetadataError.malformed("brokers out of order")) {
            try ClusterMetadata(json: Array(swapped.utf8))
        }
    }

    @Test(arguments: [
        ("next_incarnation", 2, 1 as UInt64), ("next_incarnation", 2, UInt64(UInt32.max)),
        ("next_group_id", 1002, UInt64.max),
    ])
    func `a snapshot whose next number is in use, or the last one, is refused`(
        field: String,
        right: Int,
        wrong: UInt64
    ) throws {
        var cluster = Cluster.withBrokers(1)
        try cluster.createTopic("t", 1, [[1]])
        let text = String(decoding: cluster.metadata.json, as: UTF8.self)
        let spoilt = text.replacing("\"\(field)\":\(right)", with: "\"\(field)\":\(wrong)")
        #expect(spoilt != text)
        // Taken for true, it would end the daemon at the next replica or topic.
        #expect(throws: MetadataError.self) { try ClusterMetadata(json: Array(spoilt.utf8)) }
    }

    @Test func `a snapshot with two replicas on one broker is refused`() throws {
        var cluster = Cluster.withBrokers(2)
        try cluster.createTopic("t", 1, [[1, 2]])
        let text = String(decoding: cluster.metadata.json, as: UTF8.self)
        let (second, other) = (NodeID(owner: 2, incarnation: 1), NodeID(owner: 1, incarnation: 0))
        let spoilt = text.replacing("\"node\":\(second)", with: "\"node\":\(other)")
        #expect(spoilt != text)
        #expect(throws: MetadataError.self) { try ClusterMetadata(json: Array(spoilt.utf8)) }
    }

    @Test func `numbers of 64 bits survive JSON`() throws {
        let node = NodeID(owner: Int32.max, incarnation: UInt32.max)
        let command = MetadataCommand.replicasStarted([
            ReplicaReference(group: RaftGroupID(UInt64.max), node: node)
        ])
        #expect(try MetadataCommand(json: command.json) == command)
    }
}
