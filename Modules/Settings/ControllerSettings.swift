public import Model

/// What controllerd reads from its YAML file.
public struct ControllerSettings: Equatable, Sendable {
    /// Addresses by listener.
    public struct Listeners: Equatable, Sendable {
        /// Brokers and other controllers; default 127.0.0.1:9190.
        public var peer: Address
        /// `/metrics` and `/health`; default 127.0.0.1:9645.
        public var http: Address
    }

    /// Addresses that others are told; default the listeners.
    public struct Advertised: Equatable, Sendable {
        /// What brokers and other controllers are told.
        public var peer: Address
    }

    /// `controller_id`: 1 to 2^31 - 1, one of those in `controllers`; required.
    public var controllerID: ControllerID
    /// `data_directory`: a relative one begins where the daemon was started; default
    /// /var/lib/martlet/controller.
    public var dataDirectory: String
    /// `listeners`.
    public var listeners: Listeners
    /// `advertised`.
    public var advertised: Advertised
    /// `tls`: for HTTP.
    public var tls: TLSSettings
    /// Who may read metrics and health.
    public var http: HTTPSettings
    /// Peers and controllers.
    public var peers: PeerSettings
    /// `broker_silence_ms`: silence that makes a broker offline; 500 ms to 10 min, default 3 s.
    public var brokerSilence: Duration
    /// `missing_directory_wait_ms`: how long a data directory that a broker misses may come back
    /// before its replicas are filled again elsewhere; 0 to 1 day, default 10 min.
    public var missingDirectoryWait: Duration
    /// `auto_upgrade_features`: the cluster uses the features of a newer release as soon as every
    /// daemon knows them; default true.
    public var autoUpgradeFeatures: Bool
    /// `partitions_per_broker_max`: new topics place no more replicas on a broker; 1 to 200,000;
    /// default 4,000.
    public var partitionsPerBrokerMax: Int
    /// `change_history_days`: for how long the controllers know who changed what; 0 to 3,650,
    /// default 90.
    public var changeHistoryDays: Int
    /// `change_history_bytes`: the room for these changes; 64 KiB to 64 MiB, default 4 MiB.
    public var changeHistoryBytes: Int
    /// `stop_wait_ms`: how long a stop waits for controllers whose quorum it would take away; 0 to
    /// 10 min, default 1 min.
    public var stopWait: Duration
    /// The log's layout.
    public var log: LogSettings
    /// `log_level`: default info.
    public var logLevel: LogLevelSetting

    /// Reads a file.
    ///
    /// - Throws: ``SettingsError`` with every problem found, each naming its line.
    public static func load(path: String) throws(SettingsError) -> ControllerSettings {
        try SettingsFile.load(path: path) { ControllerSettings($0) }
    }

    /// Reads a text; `file` is only named in errors.
    public static func parse(
        _ text: String,
        file: String = "settings"
    ) throws(SettingsError) -> ControllerSettings {
        try SettingsFile.parse(Array(text.utf8), file: file) { ControllerSettings($0) }
    }

    init?(_ reader: SettingsReader) {
        let id = reader.optionalInteger("controller_id", in: 1...Int(Int32.max))
        if !reader.hasValue("controller_id") {
            reader.missing("controller_id", "the number of one of the controllers")
        }
        dataDirectory = reader.dataDirectory() ?? "/var/lib/martlet/controller"
        let group = reader.group("listeners")
        listeners = Listeners(
            peer: group.optionalAddress("peer") ?? Address(host: "127.0.0.1", port: 9190),
            http: group.optionalAddress("http") ?? Address(host: "127.0.0.1", port: 9645)
        )
        let peer = reader.group("advertised").optionalAddress("peer")
        reader.checkListener(listeners.peer, key: "peer", advertised: peer)
        advertised = Advertised(peer: peer ?? listeners.peer)
        tls = reader.tlsSettings()
        http = reader.httpSettings()
        peers = reader.peerSettings()
        reader.checkPeerListener(listeners.peer, peers)
        brokerSilence = reader.milliseconds(
            "broker_silence_ms",
            default: 3_000,
            in: 500...SettingsReader.millisecondsMax
        )
        missingDirectoryWait = reader.milliseconds(
            "missing_directory_wait_ms",
            default: 600_000,
            in: 0...86_400_000
        )
        autoUpgradeFeatures = reader.flag("auto_upgrade_features", default: true)
        partitionsPerBrokerMax = reader.integer(
            "partitions_per_broker_max",
            default: 4_000,
            in: 1...200_000
        )
        changeHistoryDays = reader.integer("change_history_days", default: 90, in: 0...3_650)
        changeHistoryBytes = reader.bytes(
            "change_history_bytes",
            default: 4 << 20,
            in: (64 << 10)...(64 << 20)
        )
        stopWait = reader.stopWait()
        log = reader.logSettings(
            walFileBytes: 8 << 20,
            walFiles: 2,
            tailCacheBytes: 8 << 20,
            segmentBytes: 64 << 20
        )
        logLevel = reader.choice("log_level", default: .info)
        guard let id else { return nil }
        controllerID = ControllerID(ControllerID.RawValue(id))
        let isListed = peers.controllers.contains { $0.id == controllerID }
        if !isListed && !peers.controllers.isEmpty {
            reader.problems.add(
                reader.line("controller_id"),
                "controller_id is \(id), but controllers does not name that controller"
            )
        }
    }
}
