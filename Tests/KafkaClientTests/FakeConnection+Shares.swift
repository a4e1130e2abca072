import KafkaProtocol
import Model
import NIOCore
import RecordBatch

extension FakeBroker {
    /// The one share group, which reads the topic `orders`.
    struct ShareGroup {
        enum Delivery: Equatable {
            case held(by: String)
            case done(type: Int8)
        }

        static let topicID = UniqueID(high: 1, low: 2)

        var epochs: [String: Int32] = [:]
        var joins = 0
        /// By partition and offset; records that are not here are free.
        var records: [Int32: [Int64: Delivery]] = [:]
        var deliveries: [Int32: [Int64: Int16]] = [:]
        var renewals = 0
        var lockMs: Int32 = 60_000
        /// What every heartbeat is answered.
        var refusal = KafkaError.none

        var heldCount: Int {
            records.values.flatMap(\.values).count { if case .held = $0 { true } else { false } }
        }
    }
}

/// The fake broker as coordinator and leader of a share group; fetches never wait.
extension FakeConnection {
    func shareAnswer(
        _ api: ApiKey,
        _ version: Int16,
        _ reader: inout KafkaReader
    ) throws -> any KafkaMessage {
        switch api {
        case .shareFetch: fetch(try ShareFetchRequest(reading: &reader, version: version))
        case .shareAcknowledge:
            acknowledge(try ShareAcknowledgeRequest(reading: &reader, version: version))
        default: beat(try ShareGroupHeartbeatRequest(reading: &reader, version: version))
        }
    }

    private func beat(_ request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
        var response = ShareGroupHeartbeatResponse()
        (response.heartbeatIntervalMs, response.errorCode) = (20, state.share.refusal.rawValue)
        guard state.share.refusal == .none else { return response }
        if request.memberEpoch == -1 {
            state.share.epochs[request.memberId] = nil
        } else if request.memberEpoch == 0, request.subscribedTopicNames == ["orders"] {
            state.share.joins += 1
            state.share.epochs[request.memberId] = 7
            var topic = ShareGroupHeartbeatResponse.Assignment.TopicPartitions()
            topic.topicId = FakeBroker.ShareGroup.topicID
            topic.partitions = (state.topics["orders"] ?? []).indices.map { Int32($0) }
            response.assignment = ShareGroupHeartbeatResponse.Assignment()
            response.assignment?.topicPartitions = [topic]
        } else if state.share.epochs[request.memberId] != request.memberEpoch {
            response.errorCode = KafkaError.unknownMemberID.rawValue
        }
        response.memberEpoch = state.share.epochs[request.memberId] ?? -1
        return response
    }

    /// Whether a request is the next one of this connection's session.
    private func isNext(_ epoch: Int32) -> Bool {
        guard epoch <= 0 || epoch == shareEpoch else { return false }
        shareEpoch = epoch + 1
        return true
    }

    private func leads(_ partition: Int32) -> Bool {
        state.leaders[.init(topic: "orders", partition: partition)] ?? 0 == id
    }

    private func fetch(_ request: ShareFetchRequest) -> ShareFetchResponse {
        typealias Topic = ShareFetchResponse.ShareFetchableTopicResponse
        var response = ShareFetchResponse()
        response.acquisitionLockTimeoutMs = state.share.lockMs
        guard isNext(request.shareSessionEpoch) else {
            response.errorCode = KafkaError.invalidShareSessionEpoch.rawValue
            return response
        }
        var (topic, left) = (Topic(), request.maxRecords)
        topic.topicId = FakeBroker.ShareGroup.topicID
        for index in request.topics.flatMap(\.partitions).map(\.partitionIndex) {
            var data = Topic.PartitionData()
            data.partitionIndex = index
            defer { topic.partitions.append(data) }
            guard leads(index), let log = state.topics["orders"]?[Int(index)] else {
                data.errorCode = KafkaError.notLeaderOrFollower.rawValue
                continue
            }
            data.records = ByteBuffer(bytes: log.batches.joined())
            for offset in 0..<log.nextOffset
            where left > 0 && state.share.records[index]?[offset] == nil {
                left -= 1
                state.share.records[index, default: [:]][offset] = .held(by: request.memberId ?? "")
                state.share.deliveries[index, default: [:]][offset, default: 0] += 1
                var range = Topic.PartitionData.AcquiredRecords()
                (range.firstOffset, range.lastOffset) = (offset, offset)
                range.deliveryCount = state.share.deliveries[index]?[offset] ?? 0
                data.acquiredRecords.append(range)
            }
        }
        response.responses = [topic]
        return response
    }

    private func acknowledge(_ request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse {
        typealias Topic = ShareAcknowledgeResponse.ShareAcknowledgeTopicResponse
        var response = ShareAcknowledgeResponse()
        response.acquisitionLockTimeoutMs = state.share.lockMs
        guard request.shareSessionEpoch != 0, isNext(request.shareSessionEpoch) else {
            response.errorCode = KafkaError.invalidShareSessionEpoch.rawValue
            return response
        }
        var topic = Topic()
        topic.topicId = FakeBroker.ShareGroup.topicID
        for partition in request.topics.flatMap(\.partitions) {
            let (index, batches) = (partition.partitionIndex, partition.acknowledgementBatches)
            var data = Topic.PartitionData()
            data.partitionIndex = index
            defer { topic.partitions.append(data) }
            let isHeld = batches.allSatisfy {
                state.share.records[index]?[$0.firstOffset] == .held(by: request.memberId ?? "")
            }
            guard leads(index), isHeld else {
                let error: KafkaError = leads(index) ? .invalidRecordState : .notLeaderOrFollower
                data.errorCode = error.rawValue
                continue
            }
            for batch in batches {
                switch batch.acknowledgeTypes[0] {
                case 2: state.share.records[index]?[batch.firstOffset] = nil
                case 4: state.share.renewals += request.isRenewAck ? 1 : 0
                case let type: state.share.records[index]?[batch.firstOffset] = .done(type: type)
                }
            }
        }
        response.responses = [topic]
        return response
    }
}
