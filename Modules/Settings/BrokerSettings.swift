public import Model

/// What brokerd reads from its YAML file.
public struct BrokerSettings: Equatable, Sendable {
    /// Addresses by listener.
    public struct Listeners: Equatable, Sendable {
        /// Kafka clients, without TLS and logins; nil for `off`, default 127.0.0.1:9092.
        public var client: Address?
        /// Other brokers and the controllers; default 127.0.0.1:9192.
        public var peer: Address
        /// The console, `/metrics` and `/health`; default 127.0.0.1:9644.
        public var http: Address
    }

    /// Addresses that others are told; default the listeners.
    public struct Advertised: Equatable, Sendable {
        /// What Metadata answers tell Kafka clients; if `listeners.client` is off, the address of
        /// the first one of `client_listeners`.
        public var client: Address
        /// What the cluster metadata tells peers.
        public var peer: Address
    }

    /// `broker_id`: 0 to 2^31 - 1, unique in the cluster; required.
    public var brokerID: BrokerID
    /// `data_directories`, or `data_directory` for a single one: relative ones begin where the
    /// daemon was started; default /var/lib/martlet/broker.
    ///
    /// The first one also holds what the broker keeps for itself.
    /// - Invariant: 1 to 32 different ones, none inside another.
    public var dataDirectories: [String]
    /// `rack`: a name for the placement of replicas; default none.
    public var rack: String?
    /// `listeners`.
    public var listeners: Listeners
    /// `advertised`.
    public var advertised: Advertised
    /// `client_listeners`: further listeners for Kafka clients, 8 at most; default none.
    public var clientListeners: [ClientListenerSettings]
    /// `insecure_clients`: other machines may reach `listeners.client`; default false.
    public var insecureClients: Bool
    /// `principal_rules`: how the name in a client's certificate becomes that of a user, as Kafka's
    /// `ssl.principal.mapping.rules`; default none: its common name is the user's.
    public var principalRules: [String]
    /// `tls`.
    public var tls: TLSSettings
    /// Who may read metrics and health.
    public var http: HTTPSettings
    /// `console`: the web page and its API.
    public var console: ConsoleSettings
    /// Peers and controllers.
    public var peers: PeerSettings
    /// `auto_create_topics`: a topic is made when a client first names it; default true.
    public var autoCreateTopics: Bool
    /// `auto_create_topics_per_second`: the most topics that are made in this way in a second, 1 to
    /// 10,000; default 20.
    public var autoCreateTopicsPerSecond: Int
    /// `default_partitions`: of topics created without a number, 1 to 10,000; default 1.
    public var defaultPartitions: Int
    /// `default_replication_factor`: of topics created without one, 1 to 9; nil for `auto`, the
    /// default.
    public var defaultReplicationFactor: Int?
    /// `offsets_topic_partitions`: of `__consumer_offsets`, 1 to 1,000; default 50.
    public var offsetsTopicPartitions: Int
    /// `offsets_topic_replication_factor`: 1 to 9; nil for `auto`, the default.
    public var offsetsTopicReplicationFactor: Int?
    /// `auto_leader_rebalance`: partitions return to their preferred leaders; default true.
    public var autoLeaderRebalance: Bool
    /// `shards`: the event loops that partitions and clients' connections are spread over, 1 to 8;
    /// nil for `auto`, the default: one for each core but one, and at least one.
    public var shards: Int?
    /// `message_bytes_max`: the largest record batch, 1 KiB to 32 MiB; default 1 MiB.
    public var messageBytesMax: Int
    /// `client_memory_bytes`: what requests and answers of all clients may hold, 64 MiB to
    /// 64 GiB; default a quarter of the unit's `MemoryMax=`, or 256 MiB where there is none.
    public var clientMemoryBytes: Int?
    /// `record_validation`: what of a batch is checked before it enters the log; default full.
    public var recordValidation: RecordValidationSetting
    /// `compaction_memory_bytes`: for the keys of the log that is being compacted, 16 MiB to 64
    /// GiB; default 64 MiB.
    public var compactionMemoryBytes: Int
    /// Who may do what.
    public var access: AccessSettings
    /// Consumer groups.
    public var groups: GroupSettings
    /// Transactions.
    public var transactions: TransactionSettings
    /// `delayed_messages_max`: how many delayed messages all replicas here hold, 1,000 to
    /// 20,000,000; default 5,000,000.
    public var delayedMessagesMax: Int
    /// `check_backs`: who is asked about half messages; at most 16, by default none.
    public var checkBacks: [CheckBackSettings]
    /// Tokens of clients.
    public var oauth: OAuthSettings
    /// `login_lifetime_minutes`: after so long clients have to log in again, 0 (never) to 525,600
    /// (a year); default 0.
    public var loginLifetime: Duration
    /// `stop_wait_ms`: how long a stop waits for replicas whose quorum it would take away; 0 to
    /// 10 min, default 1 min.
    public var stopWait: Duration
    /// The log's layout.
    public var log: LogSettings
    /// `catch_up_bytes_per_second`: old entries sent to replicas that lag behind, 1 MiB to 16 GiB;
    /// default 64 MiB.
    public var catchUpBytesPerSecond: Int
    /// `catch_up_queue_bytes`: how much of that may wait for one broker, 1 MiB to 1 GiB; default 16
    /// MiB.
    public var catchUpQueueBytes: Int
    /// `scrub_period_hours`: all that is on disk is read and verified once in this time, 0 (never)
    /// to 8,760 hours; default a week.
    public var scrubPeriod: Duration
    /// `log_level`: default info.
    public var logLevel: LogLevelSetting

    /// Reads a file.
    ///
    /// - Throws: ``SettingsError`` with every problem found, each naming its line.
    public static func load(path: String) throws(SettingsError) -> BrokerSettings {
        try SettingsFile.load(path: path) { BrokerSettings($0) }
    }

    /// Reads a text; `file` is only named in errors.
    public static func parse(
        _ text: String,
        file: String = "settings"
    ) throws(SettingsError) -> BrokerSettings {
        try SettingsFile.parse(Array(text.utf8), file: file) { BrokerSettings($0) }
    }

    init?(_ reader: SettingsReader) {
        let id = reader.brokerID()
        dataDirectories = reader.dataDirectories(default: "/var/lib/martlet/broker")
        rack = reader.optionalText("rack")
        let group = reader.group("listeners")
        listeners = Listeners(
            client: group.addressOrOff("client", default: Address(host: "127.0.0.1", port: 9092)),
            peer: group.optionalAddress("peer") ?? Address(host: "127.0.0.1", port: 9192),
            http: group.optionalAddress("http") ?? Address(host: "127.0.0.1", port: 9644)
        )
        let told = reader.group("advertised")
        let client = told.optionalAddress("client")
        let peer = told.optionalAddress("peer")
        if let listener = listeners.client {
            reader.checkListener(listener, key: "client", advertised: client)
        }
        reader.checkListener(listeners.peer, key: "peer", advertised: peer)
        tls = reader.tlsSettings()
        http = reader.httpSettings()
        clientListeners = reader.clientListeners()
        // Beside other listeners `off` may be meant, and the default asks nobody who they are.
        if !clientListeners.isEmpty {
            reader.refuseWithoutValue("listeners")
            group.refuseWithoutValue("client")
        }
        console = reader.consoleSettings()
        insecureClients = reader.flag("insecure_clients", default: false)
        principalRules = reader.principalRules()
        advertised = Advertised(
            client: reader.advertisedClient(listeners.client, client, clientListeners),
            peer: peer ?? listeners.peer
        )
        peers = reader.peerSettings()
        reader.checkPeerListener(listeners.peer, peers)
        autoCreateTopics = reader.flag("auto_create_topics", default: true)
        autoCreateTopicsPerSecond = reader.integer(
            "auto_create_topics_per_second",
            default: 20,
            in: 1...10_000
        )
        defaultPartitions = reader.integer("default_partitions", default: 1, in: 1...10_000)
        defaultReplicationFactor = reader.replicas("default_replication_factor")
        let range = 1...1_000
        offsetsTopicPartitions = reader.integer("offsets_topic_partitions", default: 50, in: range)
        offsetsTopicReplicationFactor = reader.replicas("offsets_topic_replication_factor")
        autoLeaderRebalance = reader.flag("auto_leader_rebalance", default: true)
        shards = reader.integerOrAuto("shards", in: 1...ShardMap.countMax)
        messageBytesMax = reader.bytes("message_bytes_max", default: 1 << 20, in: 1024...(32 << 20))
        clientMemoryBytes = reader.clientMemoryBytes(messageBytesMax: messageBytesMax)
        recordValidation = reader.choice("record_validation", default: .full)
        compactionMemoryBytes = reader.compactionMemoryBytes()
        access = reader.accessSettings()
        groups = reader.groupSettings()
        transactions = reader.transactionSettings()
        (delayedMessagesMax, checkBacks) = (reader.delayedMessagesMax(), reader.checkBacks())
        oauth = reader.oauthSettings()
        reader.check(oauth, for: clientListeners)
        loginLifetime = reader.loginLifetime()
        stopWait = reader.stopWait()
        log = reader.brokerLogSettings(messageBytesMax: messageBytesMax)
        catchUpBytesPerSecond = reader.catchUpBytesPerSecond()
        catchUpQueueBytes = reader.catchUpQueueBytes()
        scrubPeriod = reader.hours("scrub_period_hours", default: 7 * 24, in: 0...8_760)
        logLevel = reader.choice("log_level", default: .info)
        guard let id else { return nil }
        brokerID = id
        reader.checkConsole(of: self)
    }
}

extension SettingsReader {
    fileprivate func brokerID() -> BrokerID? {
        let id = optionalInteger("broker_id", in: 0...Int(Int32.max))
        if !hasValue("broker_id") {
            missing("broker_id", "a number that no other broker of the cluster has")
        }
        return id.map { BrokerID(BrokerID.RawValue($0)) }
    }

    fileprivate func principalRules() -> [String] {
        refuseWithoutValue("principal_rules")
        return list("principal_rules", countMax: 100).map(\.text)
    }

    fileprivate func catchUpBytesPerSecond() -> Int {
        bytes("catch_up_bytes_per_second", default: 64 << 20, in: (1 << 20)...(16 << 30))
    }

    fileprivate func catchUpQueueBytes() -> Int {
        bytes("catch_up_queue_bytes", default: 16 << 20, in: (1 << 20)...(1 << 30))
    }

    fileprivate func compactionMemoryBytes() -> Int {
        bytes("compaction_memory_bytes", default: 64 << 20, in: (16 << 20)...(64 << 30))
    }

    fileprivate func clientMemoryBytes(messageBytesMax: Int) -> Int? {
        let bytes = optionalBytes("client_memory_bytes", in: (64 << 20)...(64 << 30))
        if let bytes, bytes / 4 < messageBytesMax {
            problems.add(
                line("client_memory_bytes"),
                "client_memory_bytes must be at least four times message_bytes_max"
            )
        }
        return bytes
    }
}
