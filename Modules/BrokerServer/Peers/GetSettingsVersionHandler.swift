import InterBroker
import InterBrokerProtocol
import Model

/// Tells another broker how new the settings are that this one knows.
struct GetSettingsVersionHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: GetSettingsVersionRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> GetSettingsVersionResponse {
        let version = try? await broker.run { $0.metadata.settingsVersion }
        return GetSettingsVersionResponse(version: version ?? 0)
    }
}
