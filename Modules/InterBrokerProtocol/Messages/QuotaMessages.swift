/// Changes how much clients may ask of each broker.
public struct ControllerAlterClientQuotasRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerAlterClientQuotasResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.alterClientQuotas

    /// The changes.
    public var quotas: [QuotaAlteration]
    /// Whether to check only, and change nothing.
    public var validateOnly: Bool

    /// Makes a value from its fields.
    public init(quotas: [QuotaAlteration], validateOnly: Bool = false) {
        self.quotas = quotas
        self.validateOnly = validateOnly
    }

    private enum CodingKeys: String, CodingKey {
        case quotas
        case validateOnly = "validate_only"
    }
}

/// A change of the quota of some clients.
public struct QuotaAlteration: Codable, Equatable, Sendable {
    /// Their user; nil for any.
    public var user: QuotaName?
    /// Their client id; nil for any.
    public var clientID: QuotaName?
    /// The address that they connect from; nil for any.
    public var address: QuotaName?
    /// New limits by Kafka's names.
    public var set: [String: Double]
    /// Limits that are taken away.
    public var removed: [String]

    /// Makes a value from its fields.
    public init(
        user: QuotaName? = nil,
        clientID: QuotaName? = nil,
        address: QuotaName? = nil,
        set: [String: Double] = [:],
        removed: [String] = []
    ) {
        self.user = user
        self.clientID = clientID
        self.address = address
        self.set = set
        self.removed = removed
    }

    private enum CodingKeys: String, CodingKey {
        case user
        case clientID = "client_id"
        case address = "ip"
        case set
        case removed
    }
}

/// A user, a client id or an address, or all that no quota names.
public struct QuotaName: Codable, Equatable, Sendable {
    /// The name; nil for all that no quota names.
    public var name: String?

    /// Makes a value from its field.
    public init(name: String?) { self.name = name }
}

/// The result for each change, in the order of the request.
public struct ControllerAlterClientQuotasResponse: Codable, Equatable, Sendable {
    /// The results; their names are empty.
    public var quotas: [NamedResult]

    /// Makes a value from its fields.
    public init(quotas: [NamedResult]) { self.quotas = quotas }
}
