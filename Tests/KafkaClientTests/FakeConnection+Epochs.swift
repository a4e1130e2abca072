import KafkaProtocol

extension FakeConnection {
    /// Answers like a leader that has cleaned all of its log, and forgotten where epochs ended.
    func epochEnds(_ request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        typealias Topic = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult
        var response = OffsetForLeaderEpochResponse()
        response.topics = request.topics.map { topic in
            var answers = Topic()
            answers.topic = topic.topic
            answers.partitions = topic.partitions.map { wanted in
                var answer = Topic.EpochEndOffset()
                answer.partition = wanted.partition
                answer.endOffset =
                    state.topics[topic.topic]?[Int(wanted.partition)].nextOffset ?? -1
                return answer
            }
            return answers
        }
        return response
    }
}
