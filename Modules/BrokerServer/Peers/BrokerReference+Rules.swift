import Metadata
public import Model

extension BrokerReference {
    /// The access rules as this broker knows them.
    public func accessRules() async throws -> [AccessRule] {
        try await run { $0.metadata.cluster.accessRules }
    }
}
