/// Raises the cluster's feature level.
public struct ControllerUpdateFeaturesRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerUpdateFeaturesResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.updateFeatures

    /// The new level.
    public var level: Int
    /// Whether to check only, and change nothing.
    public var validateOnly: Bool

    /// Makes a value from its fields.
    public init(level: Int, validateOnly: Bool = false) {
        self.level = level
        self.validateOnly = validateOnly
    }

    private enum CodingKeys: String, CodingKey {
        case level
        case validateOnly = "validate_only"
    }
}

/// Whether the level was raised, or could be.
public struct ControllerUpdateFeaturesResponse: Codable, Equatable, Sendable {
    /// Why it was not; nil if it was, or could be.
    public var refusal: String?

    /// Makes a value from its fields.
    public init(refusal: String? = nil) { self.refusal = refusal }
}
