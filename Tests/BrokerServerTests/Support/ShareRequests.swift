import KafkaProtocol
import Model

@testable import BrokerServer

/// The requests of a member of a share group, with the numbers of its session.
struct ShareRequests {
    typealias Fetched = ShareFetchResponse.ShareFetchableTopicResponse.PartitionData

    var group = "g"
    var member: String
    var topic: UniqueID
    var epoch: Int32 = 0

    mutating func fetch(
        _ partitions: [Int32] = [0],
        records: Int32 = 500,
        wait: Int32 = 0,
        isExact: Bool = false,
        saying said: [ShareAcknowledgement] = []
    ) -> ShareFetchRequest {
        typealias Partition = ShareFetchRequest.FetchTopic.FetchPartition
        var wanted = ShareFetchRequest.FetchTopic()
        wanted.topicId = topic
        wanted.partitions = partitions.map { number in
            var partition = Partition()
            partition.partitionIndex = number
            partition.acknowledgementBatches = said.map { one in
                var batch = Partition.AcknowledgementBatch()
                (batch.firstOffset, batch.lastOffset) = (one.first, one.last)
                batch.acknowledgeTypes = [one.verdict.rawValue]
                return batch
            }
            return partition
        }
        var request = ShareFetchRequest()
        (request.groupId, request.memberId, request.shareSessionEpoch) = (group, member, epoch)
        (request.maxRecords, request.maxWaitMs) = (records, wait)
        (request.shareAcquireMode, request.topics) = (isExact ? 1 : 0, [wanted])
        epoch += 1
        return request
    }

    mutating func acknowledge(
        _ said: [ShareAcknowledgement],
        in number: Int32 = 0
    ) -> ShareAcknowledgeRequest {
        typealias Partition = ShareAcknowledgeRequest.AcknowledgeTopic.AcknowledgePartition
        var partition = Partition()
        partition.partitionIndex = number
        partition.acknowledgementBatches = said.map { one in
            var batch = Partition.AcknowledgementBatch()
            (batch.firstOffset, batch.lastOffset) = (one.first, one.last)
            batch.acknowledgeTypes = [one.verdict.rawValue]
            return batch
        }
        var named = ShareAcknowledgeRequest.AcknowledgeTopic()
        (named.topicId, named.partitions) = (topic, [partition])
        var request = ShareAcknowledgeRequest()
        (request.groupId, request.memberId, request.shareSessionEpoch) = (group, member, epoch)
        (request.isRenewAck, request.topics) = (said.contains { $0.verdict == .renew }, [named])
        epoch += 1
        return request
    }

    /// A request of each API of share partitions, about partitions of one topic.
    static func sample(_ api: ApiKey, _ name: String, partitions: [Int32] = [0]) -> any KafkaMessage
    {
        var member = ShareRequests(group: name, member: "m", topic: UniqueID(high: 1, low: 1))
        switch api {
        case .shareFetch: return member.fetch(partitions)
        case .shareAcknowledge:
            member.epoch = 1
            return member.acknowledge(partitions.map { .init(Int64($0), .accept) })
        case .describeShareGroupOffsets: return describe(name, name, partitions)
        case .alterShareGroupOffsets: return alter(name, name, partitions.map { ($0, 0) })
        default: return delete(name, name)
        }
    }

    /// - Parameter topic: nil for all topics.
    static func describe(
        _ group: String,
        _ topic: String?,
        _ partitions: [Int32] = []
    ) -> DescribeShareGroupOffsetsRequest {
        typealias Group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
        var asked = Group()
        asked.groupId = group
        asked.topics = topic.map { name in
            var topic = Group.DescribeShareGroupOffsetsRequestTopic()
            (topic.topicName, topic.partitions) = (name, partitions)
            return [topic]
        }
        var request = DescribeShareGroupOffsetsRequest()
        request.groups = [asked]
        return request
    }

    static func alter(
        _ group: String,
        _ name: String,
        _ offsets: [(Int32, Int64)]
    ) -> AlterShareGroupOffsetsRequest {
        typealias Topic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
        var topic = Topic()
        topic.topicName = name
        topic.partitions = offsets.map {
            var partition = Topic.AlterShareGroupOffsetsRequestPartition()
            (partition.partitionIndex, partition.startOffset) = $0
            return partition
        }
        var request = AlterShareGroupOffsetsRequest()
        (request.groupId, request.topics) = (group, [topic])
        return request
    }

    static func delete(_ group: String, _ name: String) -> DeleteShareGroupOffsetsRequest {
        var topic = DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic()
        topic.topicName = name
        var request = DeleteShareGroupOffsetsRequest()
        (request.groupId, request.topics) = (group, [topic])
        return request
    }
}

extension ShareAcknowledgement {
    init(_ offsets: ClosedRange<Int64>, _ verdict: ShareVerdict) {
        self.init(first: offsets.lowerBound, last: offsets.upperBound, verdict: verdict)
    }

    init(_ offset: Int64, _ verdict: ShareVerdict) { self.init(offset...offset, verdict) }
}
