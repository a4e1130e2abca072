import KafkaProtocol

extension OffsetCommitRequest {
    /// Commits an offset for partition 0 of the topic "t".
    static func sample(_ offset: Int64, group: String = "g", note: String? = nil) -> Self {
        var partition = OffsetCommitRequestTopic.OffsetCommitRequestPartition()
        partition.committedOffset = offset
        partition.committedMetadata = note
        var topic = OffsetCommitRequestTopic()
        (topic.name, topic.partitions) = ("t", [partition])
        var request = OffsetCommitRequest()
        (request.groupId, request.topics) = (group, [topic])
        return request
    }
}

extension OffsetFetchRequest {
    /// Asks for the offset of the group "g" in partition 0 of the topic "t"; up to version 7.
    static func sample() -> Self {
        var topic = OffsetFetchRequestTopic()
        (topic.name, topic.partitionIndexes) = ("t", [0])
        var request = OffsetFetchRequest()
        request.groupId = "g"
        request.topics = [topic]
        return request
    }
}
