public import Model

/// Changes what users log in with.
public struct AlterUsersRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = AlterUsersResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.alterUsers

    /// The changes; each is made as a whole or not at all.
    public var users: [UserAlteration]

    /// Makes a value from its field.
    public init(users: [UserAlteration]) { self.users = users }
}

/// A change of one user; a user without any credential is gone.
public struct UserAlteration: Codable, Equatable, Sendable {
    /// The user's name.
    public var name: String
    /// New credentials, each in place of the one of its mechanism.
    public var set: [ScramCredential]
    /// The mechanisms whose credentials are to go.
    public var removed: [SaslMechanism]
    /// Whether the user must exist already (true) or must not (false); nil if both will do.
    ///
    /// Controllers up to release 0.10.50 skip it.
    public var exists: Bool?

    /// Makes a value from its fields.
    public init(
        name: String,
        set: [ScramCredential] = [],
        removed: [SaslMechanism] = [],
        exists: Bool? = nil
    ) {
        self.name = name
        self.set = set
        self.removed = removed
        self.exists = exists
    }
}

/// The result for each user, in the order of the request.
public struct AlterUsersResponse: Codable, Equatable, Sendable {
    /// The results.
    public var users: [NamedResult]

    /// Makes a value from its field.
    public init(users: [NamedResult]) { self.users = users }
}
