/// Something that is wrong with a daemon, in words for an operator.
public struct TroubleReport: Codable, Equatable, Sendable {
    /// What is wrong, as a part of a sentence.
    public var what: String
    /// What to do about it.
    public var advice: String

    /// Makes a value from its fields.
    public init(what: String, advice: String) {
        self.what = what
        self.advice = advice
    }

    /// What to do about a daemon whose last reload has refused its settings file.
    public static let refusedSettingsAdvice = """
        It runs on with the settings of before. Do not restart it: it would stay down. Its journal \
        names the mistake. Correct the file, try it with the daemon's --check-config, and reload \
        the daemon again (systemctl reload).
        """
}

/// What a controller says of its machine.
public struct ControllerCondition: Codable, Equatable, Sendable {
    /// The room on its disk, as the metric `martlet_disk_state` has it.
    public var diskState: Int8
    /// Its clock, in Unix milliseconds.
    public var unixMilliseconds: Int64
    /// True if a write to its disk does not return; otherwise nil, as from older releases.
    public var hasHangingWrites: Bool?
    /// True if reads from its disk fail or do not return; otherwise nil, as from older releases.
    public var failsToRead: Bool?
    /// The release that it runs; nil from older ones.
    public var release: String?
    /// True if a broker has lately asked it who leads; otherwise nil, as from older releases.
    public var hearsBrokers: Bool?
    /// The settings that all controllers should share, by their keys; nil from older releases.
    public var settings: [String: String]?
    /// True if its last reload has refused its settings; otherwise nil, as from older releases.
    public var hasRefusedSettings: Bool?

    /// Makes a value from its fields.
    public init(
        diskState: Int8,
        unixMilliseconds: Int64,
        hasHangingWrites: Bool? = nil,
        failsToRead: Bool? = nil,
        release: String? = nil,
        hearsBrokers: Bool? = nil,
        settings: [String: String]? = nil,
        hasRefusedSettings: Bool? = nil
    ) {
        self.diskState = diskState
        self.unixMilliseconds = unixMilliseconds
        self.hasHangingWrites = hasHangingWrites
        self.failsToRead = failsToRead
        self.release = release
        self.hearsBrokers = hearsBrokers
        self.settings = settings
        self.hasRefusedSettings = hasRefusedSettings
    }

    private enum CodingKeys: String, CodingKey {
        case diskState = "disk_state"
        case unixMilliseconds = "unix_ms"
        case hasHangingWrites = "hanging_writes"
        case failsToRead = "fails_to_read"
        case release
        case hearsBrokers = "hears_brokers"
        case settings
        case hasRefusedSettings = "refused_settings"
    }
}
