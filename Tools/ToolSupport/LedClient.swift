public import KafkaClient
import Model

extension ClusterOptions {
    /// Like `withClient`, for verbs that go by what one broker knows of topics, users or rules.
    public func withLedClient<T: Sendable>(
        _ clientID: String,
        _ body: (ClusterClient) async throws -> T
    ) async throws -> T {
        try await withClient(clientID) { client in
            _ = try await client.findCurrentMetadata()
            return try await body(client)
        }
    }
}

extension ClusterClient {
    /// Turns away from a broker that hears no controller leader, and says so.
    ///
    /// - Returns: false if no other hears one either, so that answers may be old.
    public func findCurrentMetadata() async throws -> Bool {
        switch try await turnToLedBroker() {
        case .first: return true
        case .other(let other, let first):
            Terminal.say(
                "martlet: the broker at \(first) hears no controller leader: asking \(other)"
            )
            return true
        case .unled(let first):
            Terminal.say(
                "martlet: warning: the broker at \(first) hears no controller leader: what it "
                    + "says may be old"
            )
            return false
        }
    }
}
