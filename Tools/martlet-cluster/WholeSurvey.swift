import ClusterView
import KafkaClient
import Model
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
        let first = try await describe(topics: nil)
        // What one broker has heard of the others may be old: a dead copy may count as in sync.
        let checked = await survey(checking: first, topics: nil)
        if checked == nil, let named = first.brokers.first {
            throw ToolFailure(
                .unreachable,
                "the cluster cannot be judged from here: a broker answers, but none does at the "
                    + "address that it advertises, such as \(named.address)",
                advice: "martlet cluster brokers, with only that address as --bootstrap, shows the "
                    + "error. Look at names, firewalls, and advertised in the brokers' settings."
            )
        }
        let cluster = checked ?? first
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
