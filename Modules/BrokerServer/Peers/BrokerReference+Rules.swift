import Metadata
public import Model

extension BrokerReference {
    /// The access rules as this broker knows them.
    public func accessRules() async throws -> [AccessRule] {
        try await run { $0.metadata.cluster.accessRules }
    }

    /// What this broker knows of a user's password; nothing if there is no such user.
    public func credentials(of user: String) async throws -> [ScramCredential] {
        try await run { $0.metadata.cluster.user(user)?.credentials ?? [] }
    }
}
