public import Model

/// Asks a broker how new its settings are; sent by a broker that hears no controller leader.
public struct GetSettingsVersionRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = GetSettingsVersionResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.getSettingsVersion

    /// Makes the request, which has no fields.
    public init() {}
}

/// How new the settings of topics, groups and brokers are that a broker knows.
public struct GetSettingsVersionResponse: Codable, Equatable, Sendable {
    /// They have not changed after this version of the metadata; their last change may be older.
    public var version: MetadataVersion
    /// The id that the next new partition will get; nil unless the broker hears the controllers and
    /// they do not hear the one that asks.
    public var nextGroupID: RaftGroupID?

    /// Makes a value from its fields.
    public init(version: MetadataVersion) { self.version = version }

    private enum CodingKeys: String, CodingKey {
        case version
        case nextGroupID = "next_group_id"
    }
}
