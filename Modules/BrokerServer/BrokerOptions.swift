public import InterBrokerProtocol
public import Model
public import NIOCore

/// A listener for clients as tools are told of it.
public struct ListenerDescription: Sendable {
    /// The same on all brokers.
    public var name: String
    /// Where it listens.
    public var address: Address
    /// What clients are told to connect to.
    public var advertised: Address

    /// Describes a listener.
    public init(name: String, address: Address, advertised: Address) {
        self.name = name
        self.address = address
        self.advertised = advertised
    }
}

/// What a broker is told by its settings.
public struct BrokerOptions: Sendable {
    /// This broker.
    public var brokerID: BrokerID
    /// What Metadata answers tell clients of this broker.
    public var advertisedClient: Address
    /// Where this broker listens for clients without TLS and logins, if that is not the same
    /// address; nil as well if it has only further listeners.
    public var listener: Address?
    /// Its further listeners for clients.
    public var moreListeners: [ListenerDescription] = []
    /// Its data directories, as clients are told of them.
    public var dataDirectories: [String] = []
    /// The rack, if told.
    public var rack: String?
    /// Whether a Metadata request for an unknown topic creates it; default true.
    public var autoCreateTopics = true
    /// How many topics clients' requests create in a second, and so in one request; default 20.
    public var autoCreateTopicsPerSecond = 20
    /// Partitions of a topic that is created without a number; default 1.
    public var defaultPartitions: Int32 = 1
    /// Replicas of a topic that is created without a number; nil for `auto`, the default.
    public var defaultReplicationFactor: Int16?
    /// Partitions of `__consumer_offsets`; default 50, and never changed in a cluster.
    public var offsetsTopicPartitions: Int32 = 50
    /// Replicas of `__consumer_offsets`; nil for `auto`, the default.
    public var offsetsTopicReplicationFactor: Int16?
    /// Partitions of `__transaction_state`; default 50, and never changed in a cluster.
    public var transactionTopicPartitions: Int32 = 50
    /// Replicas of `__transaction_state`; nil for `auto`, the default.
    public var transactionTopicReplicationFactor: Int16?
    /// The times and limits of transactions.
    public var transactions = TransactionCoordinatorSettings()
    /// The limit of delayed messages, and who is asked about half messages.
    public var delays = DelaySettings()
    /// The times and limits of consumer groups.
    public var consumerGroups = ConsumerGroupSettings()
    /// Whether partitions return to their preferred leaders by themselves; default true.
    public var autoLeaderRebalance = true
    /// The largest record batch of topics that say nothing else.
    ///
    /// The default here is Kafka's; that of the settings is 1 MiB.
    public var messageBytesMax = 1_048_588
    /// Whether every record of a batch is checked before it enters the log; default true.
    public var checksRecords = true
    /// Producers that each partition remembers; default 20,000.
    public var producersMax = 20_000
    /// Producers that all partitions remember together; default 1,048,576.
    public var producersOfBrokerMax = 1 << 20
    /// Memory for each kind of state that partitions cannot forget; default 256 MiB.
    public var partitionStateBytesMax = 256 << 20
    /// Memory for the keys of the log that is being compacted; default 64 MiB, for 2 million keys.
    public var compactionMemoryBytes = 64 << 20
    /// Producer ids that are reserved at a time; default and limit 1,000.
    public var producerIDBlock: Int32 = 1_000
    /// Producer ids that each shard keeps for a time without controllers; fewer than a block.
    public var spareProducerIDs: Int64 = 500
    /// In which time all that is on disk is read once and verified; 0 for never, default a week.
    public var scrubPeriod = TimeAmount.hours(7 * 24)
    /// Groups on this disk, and new ones without other voters, elect in later terms; default 0.
    public var lastTerm: Term = 0
    /// The paths of data directories that the broker has had and goes on without; default none.
    public var missingDirectories: [String] = []
    /// Who may do everything while all others need rights; nil, the default, if nobody needs any.
    public var superUsers: [Principal]?
    /// How long a login counts before the client has to log in again; 0 for ever, the default.
    public var loginLifetime = TimeAmount.zero
    /// What should be the same on all brokers, by the keys of the settings file; default none.
    public var commonSettings: [String: String] = [:]
    /// The certificates that this daemon uses at present; default none.
    public var certificates: @Sendable () -> [CertificateReport] = { [] }
    /// Whether the last reload has refused the settings file; default no.
    public var hasRefusedSettings: @Sendable () -> Bool = { false }
    /// The client listener's limits.
    public var limits = ListenerLimits()

    /// The defaults for a broker.
    public init(brokerID: BrokerID, advertisedClient: Address) {
        self.brokerID = brokerID
        self.advertisedClient = advertisedClient
    }

    /// The names of its listeners for clients.
    var listenerNames: [String] {
        let hasUsual = listener != nil || moreListeners.isEmpty
        return (hasUsual ? [ListenerAddress.usualName] : []) + moreListeners.map(\.name)
    }
}
