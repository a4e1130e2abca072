import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// Tells another broker how new the settings are that this one knows.
struct GetSettingsVersionHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: GetSettingsVersionRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> GetSettingsVersionResponse {
        let sender = BrokerID(context.header.senderID)
        let answer = try? await broker.run { Self.answer(sender, by: $0) }
        return answer ?? GetSettingsVersionResponse(version: 0)
    }

    /// What a broker tells one that hears no controller leader.
    static func answer(_ sender: BrokerID, by broker: Broker) -> GetSettingsVersionResponse {
        let metadata = broker.metadata
        var answer = GetSettingsVersionResponse(version: metadata.settingsVersion)
        // If the controllers heard the sender, it would be given its leaderships back.
        if !broker.lacksControllers, broker.shard.hasCaughtUp,
            !metadata.isHeardByControllers(sender)
        {
            answer.nextGroupID = metadata.cluster.nextGroupID
        }
        return answer
    }
}
