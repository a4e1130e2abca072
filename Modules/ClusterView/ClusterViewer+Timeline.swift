import ActivityLog
public import KafkaClient
import Wording

extension ClusterViewer {
    /// What has happened, the newest first; for users who may describe the cluster.
    ///
    /// - Parameters:
    ///   - since: older events are left out; milliseconds since 1970.
    ///   - limit: the most events; at most 1,000.
    public func timeline(
        since: Int64 = 0,
        limit: Int = 200
    ) async throws(KafkaClientError) -> Timeline {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            let events = try await currentEvents()
            let gaps = events.gaps + (await readChanges())
            let limit = min(max(1, limit), 1_000)
            let all = (events.lines(since: since, limit: limit + 1) + (await changes.lines))
                .filter { $0.lastTime >= since }.sorted { $0.time > $1.time }
            return Timeline(
                events: Array(all.prefix(limit)),
                hasMore: all.count > limit,
                gaps: gaps
            )
        }
    }

    /// The events that the brokers keep.
    func currentEvents() async throws(KafkaClientError) -> ClusterEvents {
        try await events.value { [self] () throws(KafkaClientError) in
            let cluster = try await currentSurvey().cluster
            let answers = await cluster.brokers.mapTogether { [client] broker in
                await outcome { () throws(KafkaClientError) in
                    try await client.events(since: 0, at: broker.address).map(LoggedEvent.init)
                }
            }
            var found: [Int32: [LoggedEvent]] = [:]
            for (broker, answer) in zip(cluster.brokers, answers) {
                if case .failure(let error) = answer, case .refused = error { throw error }
                found[broker.id] = try? answer.get()
            }
            let holders = cluster.topics.lazy.flatMap(\.partitions).flatMap(\.replicas)
            let events = ClusterEvents(
                found,
                brokers: Set(holders).union(cluster.brokers.map(\.id))
            )
            return (events, Self.life(2 * found.values.reduce(0) { $0 + $1.count }))
        }
    }

    /// Reads the changes of the last week that are not known yet; says so if that fails.
    private func readChanges() async -> [String] {
        let gap = ["Who changed what lately is missing: no controller leader answers."]
        guard let survey = try? await currentSurvey(), let activity = try? await currentActivity(),
            activity.unled.count < survey.cluster.brokers.count,
            let list = try? await client.changes(
                since: Self.now - 7 * 86_400_000,
                after: changes.version
            )
        else { return gap }
        changes.add(list.changes)
        return []
    }
}
