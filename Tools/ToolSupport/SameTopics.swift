public import KafkaClient
import Model

extension ClusterClient {
    /// Throws if one of the names now stands for a topic that a person was not asked about.
    ///
    /// - Parameter shown: what these names stood for before the question.
    public func refuseNewTopics(among names: [String], shown: [TopicDescription]) async throws {
        let ids = Set(shown.map(\.id))
        for topic in try await describe(topics: names).topics
        where topic.id != .zero && !ids.contains(topic.id) {
            throw ToolFailure(
                .refused,
                "topic '\(topic.name)' was created while the question waited; nothing was changed"
            )
        }
    }
}
