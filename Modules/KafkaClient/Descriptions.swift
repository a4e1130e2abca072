public import Model

/// A broker as the cluster describes it.
public struct BrokerDescription: Equatable, Sendable {
    /// Its number.
    public var id: Int32
    /// Where it says that clients reach it.
    public var address: Address
    /// Its rack, if it has one.
    public var rack: String?
    /// What it says of itself; nil if it does not, or was not asked.
    public var condition: BrokerCondition?
}

/// What a broker says of its own disk and data, and of brokers that are gone.
public struct BrokerCondition: Equatable, Sendable {
    /// The room on its disk, as the metric `martlet_disk_state` has it: 0 enough, 1 little, 2 too
    /// little for clients' records.
    public var diskState: Int8
    /// How many of its copies of partitions are damaged.
    public var damagedCopies: Int
    /// The brokers whose numbers another machine may take, as far as it has heard.
    public var releasedBrokers: [Int32]
    /// Its data directories on the disks that ``diskState`` is about; empty if that is all of them.
    public var crowdedDirectories: [String] = []
    /// The data directories that it goes on without.
    public var missingDirectories: [String] = []
    /// The transactions that nobody ends, in partitions that it leads; of many the first ones.
    public var hangingTransactions: [HangingTransaction] = []
    /// The dead letters that have no topic to go to, in partitions that it leads.
    public var waitingDeadLetters: [WaitingDeadLetters] = []
    /// What else hurts its clients.
    public var troubles: [DaemonTrouble] = []
    /// Whether its answer has not come, so that nothing else here is known.
    public var isSilent = false
    /// Whether it has no controller leader that answers it.
    public var lacksControllers = false
    /// Whether a write to one of its disks hangs.
    public var hasHangingWrites = false
    /// Whether its clients need rights; nil if it does not tell.
    public var checksRights: Bool?
    /// The release that it runs; nil if it does not tell.
    public var release: String?
    /// Whether it hides how it is, or some topics, because the client has no right to see them.
    public var isPartial = false
    /// The brokers that are online, and that it leaves out since they lack the client's listener.
    public var brokersWithoutListener: [Int32] = []

    /// Describes a broker's disk and data.
    public init(diskState: Int8 = 0, damagedCopies: Int = 0, releasedBrokers: [Int32] = []) {
        self.diskState = diskState
        self.damagedCopies = damagedCopies
        self.releasedBrokers = releasedBrokers
    }

    /// Whether it refuses clients' records for all partitions that it leads.
    public var isFull: Bool { diskState >= 2 && crowdedDirectories.isEmpty }

    /// The data directories whose disks are full, if others have room.
    public var fullDirectories: [String] { diskState >= 2 ? crowdedDirectories : [] }
}

/// Something that is wrong, in the words of the daemon that has found it.
public struct DaemonTrouble: Equatable, Sendable {
    /// What is wrong, as a part of a sentence.
    public var what: String
    /// What to do about it.
    public var advice: String
}

/// Dead letters of one topic that have no topic to go to.
public struct WaitingDeadLetters: Equatable, Sendable {
    /// The topic in which they wait.
    public var topic: String
    /// Its dead letter topic, which does not exist; nil if it names none.
    public var deadLetterTopic: String?
    /// How many wait.
    public var count: Int

    /// Describes letters that wait.
    public init(topic: String, deadLetterTopic: String?, count: Int) {
        (self.topic, self.deadLetterTopic, self.count) = (topic, deadLetterTopic, count)
    }
}

/// A transaction that nobody ends, so that readers of committed records wait.
public struct HangingTransaction: Equatable, Sendable {
    /// Where it is open.
    public var partition: PartitionName
    /// The number of its producer.
    public var producerID: Int64
    /// The offset of its first record, where readers wait.
    public var offset: Int64
    /// The `transactional.id` of its producer; nil if the partition's leader does not tell.
    public var transactionalID: String?

    /// Describes a transaction.
    public init(
        partition: PartitionName,
        producerID: Int64,
        offset: Int64,
        transactionalID: String?
    ) {
        self.transactionalID = transactionalID
        self.partition = partition
        self.producerID = producerID
        self.offset = offset
    }
}

/// A partition as the cluster describes it.
public struct PartitionDescription: Equatable, Sendable {
    /// Its number in the topic.
    public var id: Int32
    /// The broker that leads it, or -1.
    public var leader: Int32
    /// The leader's epoch, or -1.
    public var leaderEpoch: Int32
    /// The brokers that hold a copy; the preferred leader first.
    public var replicas: [Int32]
    /// The copies that are up to date.
    public var inSync: [Int32]
    /// The copies whose brokers are away.
    public var offline: [Int32]
    /// What is wrong with it.
    public var error: KafkaError?
}

/// A topic as the cluster describes it.
public struct TopicDescription: Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Its identity; zero when the broker does not tell.
    public var id: UniqueID
    /// Whether it belongs to the cluster itself.
    public var isInternal: Bool
    /// Its partitions, by number.
    public var partitions: [PartitionDescription]
    /// What is wrong with it.
    public var error: KafkaError?

    /// Whether it is certain that there is no such topic.
    public var isUnknown: Bool { error == .unknownTopicOrPartition }
}

/// A cluster's brokers and, as far as asked for, its topics.
public struct ClusterDescription: Equatable, Sendable {
    /// The cluster's identity, if it has one.
    public var clusterID: String?
    /// The broker that takes administrative requests, or -1.
    public var controllerID: Int32
    /// The brokers, by number.
    public var brokers: [BrokerDescription]
    /// The topics, by name.
    public var topics: [TopicDescription]
    /// The brokers that the cluster hears and that did not answer a survey, by number.
    ///
    /// One that has just died is among them for a few seconds.
    public var unreachedBrokers: [Int32] = []
}

/// A topic to be created.
public struct NewTopic: Equatable, Sendable {
    /// Its name.
    public var name: String
    /// How many partitions; -1 takes the cluster's default.
    public var partitions: Int32
    /// How many copies of each; -1 takes the cluster's default.
    public var replicationFactor: Int16
    /// Its settings.
    public var configs: [(name: String, value: String)]

    /// Describes a topic.
    public init(
        name: String,
        partitions: Int32 = -1,
        replicationFactor: Int16 = -1,
        configs: [(name: String, value: String)] = []
    ) {
        self.name = name
        self.partitions = partitions
        self.replicationFactor = replicationFactor
        self.configs = configs
    }

    /// Compares all fields.
    public static func == (lhs: NewTopic, rhs: NewTopic) -> Bool {
        lhs.name == rhs.name && lhs.partitions == rhs.partitions
            && lhs.replicationFactor == rhs.replicationFactor
            && lhs.configs.elementsEqual(rhs.configs) { $0 == $1 }
    }
}

/// What became of a topic that was to be created or deleted.
public struct TopicOutcome: Equatable, Sendable {
    /// The topic's name.
    public var name: String
    /// Its partitions, where the broker tells; -1 otherwise.
    public var partitions: Int32
    /// Its copies, where the broker tells; -1 otherwise.
    public var replicationFactor: Int16
    /// Why it was refused; nil when it was done.
    public var error: KafkaClientError?
}

/// What became of a move of a partition's copies that was ordered.
public struct ReassignmentOutcome: Equatable, Sendable {
    /// The partition.
    public var partition: PartitionName
    /// Why it was refused; nil when it has begun, or there is nothing to do.
    public var error: KafkaClientError?
}

/// A move of a partition's copies that is under way.
public struct ReassignmentDescription: Equatable, Sendable {
    /// The partition.
    public var partition: PartitionName
    /// The brokers that hold a copy or are to hold one.
    public var replicas: [Int32]
    /// Those that are to hold one and were not asked to before.
    public var adding: [Int32]
    /// Those that hold one and are to lose it.
    public var removing: [Int32]
    /// How many fewer copies there are than before the move, without `adding`; as after a recovery.
    ///
    /// Brokers before release 0.10.41 do not tell that.
    public var lostCopies: Int

    /// Describes a move.
    public init(
        partition: PartitionName,
        replicas: [Int32],
        adding: [Int32],
        removing: [Int32],
        lostCopies: Int = 0
    ) {
        self.partition = partition
        self.replicas = replicas
        self.adding = adding
        self.removing = removing
        self.lostCopies = lostCopies
    }

    /// The new copies that nobody misses yet: none until the lost ones are made up for.
    public func spareCopies(of partition: PartitionDescription) -> [Int32] {
        let filled = adding.count {
            partition.inSync.contains($0) && !partition.offline.contains($0)
        }
        return filled >= lostCopies ? adding : []
    }

    /// The brokers that are to get a copy and have no room for it: the move waits for them.
    public func fullTakers(among brokers: [BrokerDescription]) -> [Int32] {
        brokers.filter { $0.condition?.isFull == true && adding.contains($0.id) }.map(\.id)
    }
}

/// The cluster's controllers, as the one that leads sees them.
public struct QuorumDescription: Equatable, Sendable {
    /// The controller that leads.
    public var leader: Int32
    /// Its epoch.
    public var epoch: Int32
    /// The last entry of the metadata log that is committed.
    public var committed: Int64
    /// Every controller, voters first, each part in order of numbers.
    public var controllers: [ControllerDescription]
    /// What the leader finds wrong with controllers' disks and certificates, and daemons' clocks.
    public var troubles: [DaemonTrouble] = []
    /// The settings that all controllers should share, by controller and key, as far as told.
    public var settings: [Int32: [String: String]] = [:]
}

/// One controller.
public struct ControllerDescription: Equatable, Sendable {
    /// Its number.
    public var id: Int32
    /// Where brokers and other controllers reach it, where the broker tells.
    public var address: Address?
    /// Whether it votes; else it is only filled.
    public var isVoter: Bool
    /// Whether the leader has heard it lately.
    public var isActive: Bool
    /// The last entry of the metadata log that it is known to hold.
    public var end: Int64
    /// False for a voter whose certificate is refused, so that only its old connections work.
    public var takesConnections = true
    /// The release that it runs; nil if that is not known.
    public var release: String?
}

/// One setting of a topic.
public struct ConfigDescription: Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Its value; nil when it is secret.
    public var value: String?
    /// Whether the value is the default and not set for the topic.
    public var isDefault: Bool
    /// The value that a topic has after a reset; nil if the broker does not tell.
    public var inherited: String?
    /// Whether the value is configured for brokers, and not for a topic or a group.
    public var isFromBrokers = false
}

/// A partition by the names that Kafka's wire has for it.
public struct PartitionName: Hashable, Sendable, CustomStringConvertible {
    /// The topic.
    public var topic: String
    /// The partition's number.
    public var partition: Int32

    /// Names a partition.
    public init(_ topic: String, _ partition: Int32) {
        self.topic = topic
        self.partition = partition
    }

    /// `topic-partition`, as Kafka prints it.
    public var description: String { "\(topic)-\(partition)" }
}

/// A place in a partition.
public enum OffsetPosition: Equatable, Sendable {
    /// The first record that is kept.
    case earliest
    /// Behind the last record that consumers may see.
    case latest
    /// The first record at or after a time, in milliseconds since 1970; the end if there is none.
    case timestamp(Int64)
    /// An offset.
    case offset(Int64)
}
