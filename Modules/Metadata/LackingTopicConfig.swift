/// A key that Kafka's topics have, for something that Martlet does not do.
///
/// Tools that export a topic from Kafka name them all.
public struct LackingTopicConfig: Sendable {
    /// The value that switches it off: the only one that is taken.
    public let offValue: String
    /// What Martlet lacks, in words.
    let feature: String

    /// The key of this name.
    public static func named(_ name: String) -> LackingTopicConfig? {
        switch name {
        case "follower.replication.throttled.replicas", "leader.replication.throttled.replicas":
            LackingTopicConfig(offValue: "", feature: "throttled replicas")
        case "local.retention.bytes", "local.retention.ms":
            LackingTopicConfig(offValue: "-2", feature: "tiered storage")
        case "remote.log.copy.disable", "remote.log.delete.on.disable", "remote.storage.enable":
            LackingTopicConfig(offValue: "false", feature: "tiered storage")
        default: nil
        }
    }
}
