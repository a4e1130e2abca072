public import Model

/// Reads the cluster's metadata: the changes since a version, or a page of everything.
public struct GetTopicMetadataRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = GetTopicMetadataResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.getTopicMetadata

    /// The version that the sender has; 0 if none.
    public var sinceVersion: MetadataVersion
    /// The number of the page, from 0.
    public var page: Int
    /// The version whose pages are being read; nil for page 0.
    public var pageVersion: MetadataVersion?

    /// Makes a value from its fields.
    public init(
        sinceVersion: MetadataVersion,
        page: Int = 0,
        pageVersion: MetadataVersion? = nil
    ) {
        self.sinceVersion = sinceVersion
        self.page = page
        self.pageVersion = pageVersion
    }

    private enum CodingKeys: String, CodingKey {
        case sinceVersion = "since_version"
        case page
        case pageVersion = "page_version"
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        sinceVersion = try fields.decode(MetadataVersion.self, forKey: .sinceVersion)
        page = try fields.decodeIfPresent(Int.self, forKey: .page) ?? 0
        pageVersion = try fields.decodeIfPresent(MetadataVersion.self, forKey: .pageVersion)
    }
}

/// Changes since a version, or one page of the whole metadata.
public struct GetTopicMetadataResponse: Codable, Equatable, Sendable {
    /// The version that the receiver has when it has applied everything.
    public var version: MetadataVersion
    /// Whether this is a page of everything; if not, `commands` contains the changes.
    public var full: Bool
    /// The number of the page, from 0.
    public var page: Int
    /// How many pages there are.
    public var pages: Int
    /// The changes since the version in the request, in order.
    public var commands: [VersionedCommand]
    /// A piece of the metadata's JSON text; all pages together are the whole text.
    public var snapshot: String
    /// The leaders that brokers have reported; only on the last page.
    public var leaders: [LeaderReport]

    /// Makes a value from its fields.
    public init(
        version: MetadataVersion,
        full: Bool,
        page: Int = 0,
        pages: Int = 1,
        commands: [VersionedCommand] = [],
        snapshot: String = "",
        leaders: [LeaderReport] = []
    ) {
        self.version = version
        self.full = full
        self.page = page
        self.pages = pages
        self.commands = commands
        self.snapshot = snapshot
        self.leaders = leaders
    }

    private enum CodingKeys: String, CodingKey {
        case version
        case full
        case page
        case pages
        case commands
        case snapshot
        case leaders
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        version = try fields.decode(MetadataVersion.self, forKey: .version)
        full = try fields.decode(Bool.self, forKey: .full)
        page = try fields.decodeIfPresent(Int.self, forKey: .page) ?? 0
        pages = try fields.decodeIfPresent(Int.self, forKey: .pages) ?? 1
        commands = try fields.decodeIfPresent([VersionedCommand].self, forKey: .commands) ?? []
        snapshot = try fields.decodeIfPresent(String.self, forKey: .snapshot) ?? ""
        leaders = try fields.decodeIfPresent([LeaderReport].self, forKey: .leaders) ?? []
    }
}

/// One command of the metadata log.
public struct VersionedCommand: Codable, Equatable, Sendable {
    /// The version of the metadata after the command.
    public var version: MetadataVersion
    /// The command as JSON text.
    public var command: String

    /// Makes a value from its fields.
    public init(version: MetadataVersion, command: String) {
        self.version = version
        self.command = command
    }

    private enum CodingKeys: String, CodingKey {
        case version
        case command
    }
}

/// Pushes changes of the metadata to a broker.
///
/// If the broker's version is not `fromVersion`, it reads what it lacks with GetTopicMetadata.
public struct MetadataChangedRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = MetadataChangedResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.metadataChanged

    /// The version after the last command.
    public var version: MetadataVersion
    /// The version before the first command.
    public var fromVersion: MetadataVersion
    /// The changes, in order.
    public var commands: [VersionedCommand]
    /// Leaders that have changed since the last push.
    public var leaders: [LeaderReport]

    /// Makes a value from its fields.
    public init(
        version: MetadataVersion,
        fromVersion: MetadataVersion,
        commands: [VersionedCommand] = [],
        leaders: [LeaderReport] = []
    ) {
        self.version = version
        self.fromVersion = fromVersion
        self.commands = commands
        self.leaders = leaders
    }

    private enum CodingKeys: String, CodingKey {
        case version
        case fromVersion = "from_version"
        case commands
        case leaders
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        version = try fields.decode(MetadataVersion.self, forKey: .version)
        fromVersion = try fields.decode(MetadataVersion.self, forKey: .fromVersion)
        commands = try fields.decodeIfPresent([VersionedCommand].self, forKey: .commands) ?? []
        leaders = try fields.decodeIfPresent([LeaderReport].self, forKey: .leaders) ?? []
    }
}

/// The answer to a push.
public struct MetadataChangedResponse: Codable, Equatable, Sendable {
    /// The version of the metadata that the broker has.
    public var metadataVersion: MetadataVersion

    /// Makes a value from its fields.
    public init(metadataVersion: MetadataVersion) {
        self.metadataVersion = metadataVersion
    }

    private enum CodingKeys: String, CodingKey {
        case metadataVersion = "metadata_version"
    }
}
