import ClusterView
import KafkaClient
import ToolSupport

extension ClusterReport {
    /// Asks the brokers; refuses if they do not show all to this user.
    static func read(_ client: ClusterClient) async throws -> ClusterReport {
        try await read(client, of: client.wholeSurvey())
    }
}

extension ClusterClient {
    /// Asks every broker for all topics, for a judgement that would be wrong if some were hidden.
    func wholeSurvey() async throws -> ClusterDescription {
        let cluster = try await survey()
        guard !cluster.isPartial else {
            throw ToolFailure(
                .hidden,
                "this user may not see all of the cluster",
                advice: "An administrator can allow it: martlet acl allow --context ADMIN USER "
                    + "--operation describe describe-configs --on cluster '*'"
            )
        }
        let unseen = cluster.brokersWithoutListener
        guard unseen.isEmpty else {
            throw ToolFailure(
                .hidden,
                "the cluster cannot be judged at this listener: it is missing on "
                    + "\(unseen.count == 1 ? "broker" : "brokers") \(Words.list(unseen))",
                advice: "Until they have it, name a port that all brokers have with --bootstrap."
            )
        }
        return cluster
    }
}
