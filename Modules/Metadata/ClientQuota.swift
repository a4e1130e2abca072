import Model

/// How much the clients of an entity may ask of each broker.
public struct ClientQuota: Codable, Equatable, Sendable {
    /// The clients that are meant.
    public var entity: QuotaEntity
    /// The limits by Kafka's names, as text; never empty.
    public var limits: TopicConfigs

    /// A limit that is enforced, if it is set; a number above 0.
    public func limit(_ kind: QuotaKind) -> Double? {
        limits[kind.rawValue].flatMap { Double($0) }.flatMap { $0 > 0 && $0.isFinite ? $0 : nil }
    }
}

/// What is limited; the raw values are Kafka's names.
public enum QuotaKind: String, CaseIterable, Sendable {
    /// Bytes of produce requests in a second.
    case produce = "producer_byte_rate"
    /// Bytes of answers to fetches in a second.
    case fetch = "consumer_byte_rate"
    /// The time of an event loop that requests take, in per cent: 100 is all the time of one.
    case request = "request_percentage"
    /// Partitions that are created and deleted in a second.
    case mutation = "controller_mutation_rate"
    /// Connections that one address makes in a second.
    case connection = "connection_creation_rate"

    /// Why a limit cannot be set to a value; nil if it can.
    public func refusal(of value: Double) -> String? {
        guard value > 0, value.isFinite, value < 1e15 else {
            return "\(rawValue) must be a number above 0 and below 1e15"
        }
        guard mayBeFraction || value == value.rounded() else {
            return "\(rawValue) must be a whole number"
        }
        return nil
    }

    private var mayBeFraction: Bool { self == .request || self == .mutation }

    /// The value as the metadata have it.
    public func text(of value: Double) -> String {
        mayBeFraction ? "\(value)" : "\(Int64(value))"
    }
}

/// The clients that a quota is for: those of a user, those with a client id, those with both, or
/// those at an address.
public struct QuotaEntity: Codable, Hashable, Comparable, Sendable {
    /// The user; nil if the quota is for any.
    public var user: QuotaSubject?
    /// The client id; nil if the quota is for any.
    public var clientID: QuotaSubject?
    /// The address that they connect from; nil if the quota is for users and client ids.
    ///
    /// Only at ``FeatureLevel/addressQuotas``.
    public var address: QuotaSubject?

    /// Describes the clients.
    public init(
        user: QuotaSubject? = nil,
        clientID: QuotaSubject? = nil,
        address: QuotaSubject? = nil
    ) {
        self.user = user
        self.clientID = clientID
        self.address = address
    }

    private enum CodingKeys: String, CodingKey {
        case user
        case clientID = "client_id"
        case address = "ip"
    }

    /// Whether a quota for these clients can limit that: new connections by address, all else by
    /// user and client id.
    public func mayLimit(_ kind: QuotaKind) -> Bool { (kind == .connection) == (address != nil) }

    /// Orders by user, then by client id, then by address.
    public static func < (lhs: QuotaEntity, rhs: QuotaEntity) -> Bool {
        let (left, right) = (QuotaSubject.order(lhs.user), QuotaSubject.order(rhs.user))
        guard left == right else { return left < right }
        let (first, second) = (QuotaSubject.order(lhs.clientID), QuotaSubject.order(rhs.clientID))
        guard first == second else { return first < second }
        return QuotaSubject.order(lhs.address) < QuotaSubject.order(rhs.address)
    }

    /// The entities whose quota a client may have, the one that counts first.
    ///
    /// - Source: Kafka's documentation, "Quotas": the eight levels.
    public static func levels(user: String, clientID: String) -> [QuotaEntity] {
        let (user, client) = (QuotaSubject(name: user), QuotaSubject(name: clientID))
        return [
            QuotaEntity(user: user, clientID: client),
            QuotaEntity(user: user, clientID: .others),
            QuotaEntity(user: user),
            QuotaEntity(user: .others, clientID: client),
            QuotaEntity(user: .others, clientID: .others),
            QuotaEntity(user: .others),
            QuotaEntity(clientID: client),
            QuotaEntity(clientID: .others),
        ]
    }

    /// Who shares one quota of this entity: each client that `others` stands for has its own.
    public func group(user: String, clientID: String) -> QuotaEntity {
        QuotaEntity(
            user: self.user == nil ? nil : QuotaSubject(name: user),
            clientID: self.clientID == nil ? nil : QuotaSubject(name: clientID)
        )
    }
}

/// A user, a client id or an address that a quota names, or all that no quota names.
public struct QuotaSubject: Codable, Hashable, Sendable {
    /// The name; nil for all others, each of which has a quota of its own.
    public var name: String?

    /// Names one, or with nil all others.
    public init(name: String?) { self.name = name }

    /// All that no quota names.
    public static let others = QuotaSubject(name: nil)

    /// The longest name, in bytes.
    public static let nameBytesMax = 255

    /// None before others, those before names.
    fileprivate static func order(_ subject: QuotaSubject?) -> (Int, NormalName) {
        guard let subject else { return (0, NormalName("")) }
        return (subject.name == nil ? 1 : 2, NormalName(subject.name ?? ""))
    }
}

/// A change of settings: some get a value, others return to their defaults.
public struct ConfigDelta: Codable, Equatable, Sendable {
    /// The new values.
    public var set: TopicConfigs
    /// The keys that return to their defaults.
    public var removed: [String]

    /// Describes a change.
    public init(set: TopicConfigs = .defaults, removed: [String] = []) {
        self.set = set
        self.removed = removed
    }

    /// Makes the change.
    public func apply(to configs: inout TopicConfigs) {
        for key in removed { configs[key] = nil }
        for entry in set.entries { configs[entry.key] = entry.value }
    }
}

/// A change of an entity's quota.
public struct ClientQuotaChange: Codable, Equatable, Sendable {
    /// The clients that are meant.
    public var entity: QuotaEntity
    /// The limits that change.
    public var limits: ConfigDelta

    /// Describes a change.
    public init(entity: QuotaEntity, limits: ConfigDelta) {
        self.entity = entity
        self.limits = limits
    }
}

extension ClusterMetadata {
    /// The most quotas that there can be.
    public static let clientQuotasMax = 10_000

    /// The quota of exactly this entity.
    public func clientQuota(of entity: QuotaEntity) -> ClientQuota? {
        let position = clientQuotas.firstPosition { $0.entity >= entity }
        guard position < clientQuotas.count, clientQuotas[position].entity == entity else {
            return nil
        }
        return clientQuotas[position]
    }

    mutating func change(_ change: ClientQuotaChange) -> [Effect] {
        let position = clientQuotas.firstPosition { $0.entity >= change.entity }
        let isKnown =
            position < clientQuotas.count && clientQuotas[position].entity == change.entity
        guard isKnown || clientQuotas.count < Self.clientQuotasMax else {
            return [.refused(.tooManyQuotas)]
        }
        let before = isKnown ? clientQuotas[position].limits : .defaults
        var limits = before
        change.limits.apply(to: &limits)
        guard limits != before else { return [] }
        if isKnown { clientQuotas.remove(at: position) }
        if !limits.entries.isEmpty {
            let quota = ClientQuota(entity: change.entity, limits: limits)
            clientQuotas.insert(quota, at: position)
        }
        return [.clientQuotaChanged(change.entity)]
    }
}
