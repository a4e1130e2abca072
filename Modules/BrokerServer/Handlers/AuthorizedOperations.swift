import Model

/// The operations that a client may do on a resource, as the bit field of Kafka's responses.
///
/// - Source: Kafka's `AclEntry.supportedOperations`.
enum AuthorizedOperations {
    /// What is answered when nobody has asked.
    static let unasked = Int32.min
    private static let ofTopic = AccessOperations([
        .read, .write, .create, .delete, .alter, .describe, .describeConfigs, .alterConfigs,
    ])
    private static let ofGroup = AccessOperations([
        .read, .delete, .describe, .describeConfigs, .alterConfigs,
    ])
    private static let ofCluster = AccessOperations([
        .create, .alter, .describe, .clusterAction, .describeConfigs, .alterConfigs,
        .idempotentWrite,
    ])

    /// What the client may do with a topic.
    static func topic(_ name: String, _ access: ClientAccess) -> Int32 {
        ofTopic.intersection(access.operations(on: .topic(name))).bits
    }

    /// What the client may do with a consumer group.
    static func group(_ name: String, _ access: ClientAccess) -> Int32 {
        ofGroup.intersection(access.operations(on: .group(name))).bits
    }

    /// What the client may do with the cluster; 0 if it may not see it.
    static func cluster(_ access: ClientAccess) -> Int32 {
        guard access.sees(.cluster) else { return 0 }
        return ofCluster.intersection(access.operations(on: .cluster)).bits
    }
}
