import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// Tells another broker how new the settings are that this one knows, and what it has missed.
struct GetSettingsVersionHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: GetSettingsVersionRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> GetSettingsVersionResponse {
        let sender = BrokerID(context.header.senderID)
        let answer = try? await broker.run { Self.answer(request, of: sender, by: $0) }
        return answer ?? GetSettingsVersionResponse(version: 0)
    }

    /// What a broker tells one that hears no controller leader.
    static func answer(
        _ request: GetSettingsVersionRequest,
        of sender: BrokerID,
        by broker: Broker
    ) -> GetSettingsVersionResponse {
        let metadata = broker.metadata
        var answer = GetSettingsVersionResponse(version: metadata.settingsVersion)
        // If the controllers heard the sender, it would be given its leaderships back.
        if !broker.lacksControllers, broker.shard.hasCaughtUp,
            !metadata.isHeardByControllers(sender)
        {
            answer.nextGroupID = metadata.cluster.nextGroupID
        }
        if let known = request.removalsVersion, known < metadata.version {
            answer.removed = removedReplicas(of: sender, in: metadata.cluster)
        }
        return answer
    }

    private static func removedReplicas(
        of sender: BrokerID,
        in cluster: ClusterMetadata
    ) -> RemovedReplicas {
        var removed = RemovedReplicas(version: cluster.version, replicas: [])
        for tombstone in cluster.tombstones {
            let (group, topicID) = (tombstone.group, tombstone.topicID)
            for node in tombstone.unconfirmed where node.broker == sender {
                removed.replicas.append(.init(group: group, node: node, topicID: topicID))
            }
        }
        return removed
    }
}
