public import KafkaClient
import Model

extension ClusterOptions {
    /// Like `withClient`, for verbs that go by what one broker knows of topics, users or rules.
    ///
    /// - Parameter topics: those whose leaders the verb needs; nil for all.
    public func withLedClient<T: Sendable>(
        _ clientID: String,
        leadersOf topics: [String]? = [],
        _ body: (ClusterClient) async throws -> T
    ) async throws -> T {
        try await withClient(clientID) { options in
            options.waitsForControllers = givenTimeout != nil
        } _: { client in
            _ = try await client.findCurrentMetadata(leadersOf: topics)
            return try await body(client)
        }
    }

    /// Like `withLedClient`, for verbs that need the coordinators of groups.
    public func withGroupClient<T: Sendable>(
        _ clientID: String,
        _ body: (ClusterClient) async throws -> T
    ) async throws -> T {
        try await withLedClient(clientID, leadersOf: [TopicName.consumerOffsets.text], body)
    }
}

extension ClusterClient {
    /// Turns away from a broker that hears no controller leader, and says so.
    ///
    /// - Returns: false if no other can take its place, so that answers may be old.
    public func findCurrentMetadata(leadersOf topics: [String]? = []) async throws -> Bool {
        switch try await turnToLedBroker(forLeadersOf: topics) {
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

    /// Waits for a broker that knows what the controller leader knows; for checks before a change.
    ///
    /// The change would wait for the controllers, too, and be made whatever they know.
    public func requireCurrentMetadata() async throws {
        let isLed = try await findCurrentMetadata()
        if !isLed { Terminal.say("martlet: waiting for a broker that hears one (--timeout)") }
        if try await waitForCurrentMetadata() { return }
        throw ToolFailure(
            .refused,
            "no broker that answers hears a controller leader and knows its last change; "
                + "nothing was changed",
            advice: "`martlet cluster doctor` says why."
        )
    }
}
