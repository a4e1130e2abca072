import KafkaProtocol
import Model
import NIOCore

/// The records of consumer groups and share groups in `__consumer_offsets`, in Kafka's formats.
///
/// - Shape: a key is an int16 that says which record it is, the group, and in some a member or a
///   pattern; texts have int16 lengths. Values begin with their version, 0.
/// - Source: Apache Kafka, ConsumerGroup*Value.json and ShareGroup*Value.json.
enum ModernRecordCodec {
    /// The numbers with which keys begin.
    private enum Key: Int16 {
        case consumerEpoch = 3
        case consumerSubscription = 5
        case consumerStamp = 6
        case consumerTarget = 7
        case consumerAssignment = 8
        case shareSubscription = 10
        case shareEpoch = 11
        case shareStamp = 12
        case shareTarget = 13
        case shareAssignment = 14
        case shareTopics = 15
        case pattern = 16

        var kind: ModernGroupKind { (10...15).contains(rawValue) ? .share : .consumer }
    }

    /// The key and the value of a record.
    static func bytes(
        of record: ModernRecord,
        _ group: String,
        _ kind: ModernGroupKind
    ) -> (key: [UInt8], value: [UInt8]?) {
        func pair(_ key: Key, _ name: String? = nil, _ value: (some KafkaMessage)?)
            -> ([UInt8], [UInt8]?)
        {
            var writer = KafkaWriter()
            writer.writeInteger(key.rawValue)
            writer.writeString(group, flexible: false)
            if let name { writer.writeString(name, flexible: false) }
            let bytes = value.map { OffsetsRecordCodec.bytes(of: $0, version: 0) }
            return (Array(writer.buffer.readableBytesView), bytes)
        }
        let isShare = kind == .share
        switch record {
        case .epoch(let epoch) where isShare:
            return pair(.shareEpoch, nil, epoch.map { ShareGroupMetadataValue(epoch: $0) })
        case .epoch(let epoch):
            return pair(.consumerEpoch, nil, epoch.map { ConsumerGroupMetadataValue(epoch: $0) })
        case .stamp(let stamp):
            return pair(isShare ? .shareStamp : .consumerStamp, nil, stamp?.message)
        case .subscription(let member, let value) where isShare:
            return pair(.shareSubscription, member, value?.shareMessage)
        case .subscription(let member, let value):
            return pair(.consumerSubscription, member, value?.message)
        case .target(let member, let value):
            return pair(isShare ? .shareTarget : .consumerTarget, member, value?.message)
        case .assignment(let member, let value) where isShare:
            return pair(.shareAssignment, member, value?.shareMessage)
        case .assignment(let member, let value):
            return pair(.consumerAssignment, member, value?.message)
        case .pattern(let pattern, let value): return pair(.pattern, pattern, value?.message)
        case .shareTopics(let value): return pair(.shareTopics, nil, value?.message)
        }
    }

    /// The meaning of one record; nil if it is none of these, or damaged.
    static func read(key: [UInt8], value: [UInt8]?) -> OffsetsRecord? {
        var reader = KafkaReader(ByteBuffer(bytes: key))
        guard let number = try? reader.readInteger(as: Int16.self), let key = Key(rawValue: number),
            let group = try? reader.readString(flexible: false),
            let record = try? read(key, &reader, value)
        else { return nil }
        return .modern(group, key.kind, record)
    }

    private static func read(
        _ key: Key,
        _ reader: inout KafkaReader,
        _ bytes: [UInt8]?
    ) throws -> ModernRecord {
        func name() throws -> String { try reader.readString(flexible: false) }
        func value<Message: KafkaMessage>(_ type: Message.Type) throws -> Message? {
            guard let bytes else { return nil }
            guard let message: Message = OffsetsRecordCodec.message(bytes) else {
                throw KafkaCodecError.truncated
            }
            return message
        }
        switch key {
        case .consumerEpoch: return .epoch(try value(ConsumerGroupMetadataValue.self)?.epoch)
        case .shareEpoch: return .epoch(try value(ShareGroupMetadataValue.self)?.epoch)
        case .consumerStamp, .shareStamp:
            return .stamp(try value(ConsumerGroupTargetAssignmentMetadataValue.self)?.meaning)
        case .consumerSubscription:
            let message = try value(ConsumerGroupMemberMetadataValue.self)
            return .subscription(member: try name(), message?.meaning)
        case .shareSubscription:
            let message = try value(ShareGroupMemberMetadataValue.self)
            return .subscription(member: try name(), message?.meaning)
        case .consumerTarget, .shareTarget:
            let message = try value(ConsumerGroupTargetAssignmentMemberValue.self)
            return .target(member: try name(), message?.meaning)
        case .consumerAssignment:
            let message = try value(ConsumerGroupCurrentMemberAssignmentValue.self)
            return .assignment(member: try name(), message?.meaning)
        case .shareAssignment:
            let message = try value(ShareGroupCurrentMemberAssignmentValue.self)
            return .assignment(member: try name(), message?.meaning)
        case .pattern:
            return .pattern(
                try name(),
                try value(ConsumerGroupRegularExpressionValue.self)?.meaning
            )
        case .shareTopics:
            return .shareTopics(try value(ShareGroupStatePartitionMetadataValue.self)?.meaning)
        }
    }
}

// MARK: The group

extension ConsumerGroupMetadataValue {
    fileprivate init(epoch: Int32) {
        self.init()
        self.epoch = epoch
    }
}

extension ShareGroupMetadataValue {
    fileprivate init(epoch: Int32) {
        self.init()
        self.epoch = epoch
    }
}

extension AssignmentStamp {
    fileprivate var message: ConsumerGroupTargetAssignmentMetadataValue {
        var message = ConsumerGroupTargetAssignmentMetadataValue()
        message.assignmentEpoch = epoch
        message.assignmentTimestamp = timestamp
        return message
    }
}

extension ConsumerGroupTargetAssignmentMetadataValue {
    fileprivate var meaning: AssignmentStamp {
        AssignmentStamp(epoch: assignmentEpoch, timestamp: Int64(storedTime: assignmentTimestamp))
    }
}

extension PatternMatches {
    fileprivate var message: ConsumerGroupRegularExpressionValue {
        var message = ConsumerGroupRegularExpressionValue()
        message.topics = topics
        message.metadataVersion = Int64(bitPattern: version.rawValue)
        message.timestamp = timestamp
        return message
    }
}

extension ConsumerGroupRegularExpressionValue {
    fileprivate var meaning: PatternMatches {
        let version = MetadataVersion(UInt64(bitPattern: metadataVersion))
        return PatternMatches(topics: topics, version: version, timestamp: timestamp)
    }
}

extension [GroupTopic] {
    fileprivate var message: ShareGroupStatePartitionMetadataValue {
        var message = ShareGroupStatePartitionMetadataValue()
        message.initializedTopics = map { topic in
            var one = ShareGroupStatePartitionMetadataValue.TopicPartitionsInfo()
            one.topicId = topic.id.id
            one.topicName = topic.name
            one.partitions = [Int32](0..<topic.partitionCount)
            return one
        }
        return message
    }
}

extension ShareGroupStatePartitionMetadataValue {
    fileprivate var meaning: [GroupTopic] {
        initializedTopics.map {
            let count = Int32(clamping: $0.partitions.count)
            return GroupTopic(id: TopicID($0.topicId), name: $0.topicName, partitionCount: count)
        }
    }
}

// MARK: Subscriptions

extension MemberSubscription {
    fileprivate var message: ConsumerGroupMemberMetadataValue {
        typealias Metadata = ConsumerGroupMemberMetadataValue.ClassicMemberMetadata
        var message = ConsumerGroupMemberMetadataValue()
        message.instanceId = instanceID
        message.rackId = rackID
        message.clientId = clientID
        message.clientHost = clientHost
        message.subscribedTopicNames = topics
        message.subscribedTopicRegex = pattern
        message.rebalanceTimeoutMs = rebalanceTimeoutMilliseconds
        message.serverAssignor = assignor?.rawValue
        message.classicMemberMetadata = classic.map { classic in
            var metadata = Metadata()
            metadata.sessionTimeoutMs = classic.sessionTimeoutMilliseconds
            metadata.supportedProtocols = classic.protocols.map { offered in
                var one = Metadata.ClassicProtocol()
                one.name = offered.name
                one.metadata = ByteBuffer(bytes: offered.metadata)
                return one
            }
            return metadata
        }
        return message
    }

    fileprivate var shareMessage: ShareGroupMemberMetadataValue {
        var message = ShareGroupMemberMetadataValue()
        message.rackId = rackID
        message.clientId = clientID
        message.clientHost = clientHost
        message.subscribedTopicNames = topics
        return message
    }
}

extension ConsumerGroupMemberMetadataValue {
    fileprivate var meaning: MemberSubscription {
        MemberSubscription(
            instanceID: instanceId,
            rackID: rackId,
            clientID: clientId,
            clientHost: clientHost,
            topics: subscribedTopicNames,
            pattern: subscribedTopicRegex,
            rebalanceTimeoutMilliseconds: rebalanceTimeoutMs,
            assignor: serverAssignor.flatMap { GroupAssignor(rawValue: $0) },
            classic: classicMemberMetadata.map { metadata in
                MemberSubscription.Classic(
                    sessionTimeoutMilliseconds: metadata.sessionTimeoutMs,
                    protocols: metadata.supportedProtocols.map {
                        MemberProtocol(
                            name: $0.name,
                            metadata: Array($0.metadata.readableBytesView)
                        )
                    }
                )
            }
        )
    }
}

extension ShareGroupMemberMetadataValue {
    fileprivate var meaning: MemberSubscription {
        MemberSubscription(
            rackID: rackId,
            clientID: clientId,
            clientHost: clientHost,
            topics: subscribedTopicNames
        )
    }
}

// MARK: Partitions

extension Set<GroupPartition> {
    fileprivate var message: ConsumerGroupTargetAssignmentMemberValue {
        var message = ConsumerGroupTargetAssignmentMemberValue()
        message.topicPartitions = byTopic.map { topic, partitions in
            var one = ConsumerGroupTargetAssignmentMemberValue.TopicPartitions()
            (one.topicId, one.partitions) = (topic.id, partitions)
            return one
        }
        return message
    }
}

extension ConsumerGroupTargetAssignmentMemberValue {
    fileprivate var meaning: Set<GroupPartition> {
        Set(byTopic: topicPartitions.map { ($0.topicId, $0.partitions) })
    }
}

/// Kafka's numbers for what a member is doing.
private enum StoredMemberState: Int8 {
    case stable = 0
    case revoking = 1
    case waiting = 2
}

extension MemberAssignment {
    fileprivate var message: ConsumerGroupCurrentMemberAssignmentValue {
        typealias Listed = ConsumerGroupCurrentMemberAssignmentValue.TopicPartitions
        func list(_ held: [GroupPartition: Int32]) -> [Listed] {
            held.keys.byTopic.map { topic, partitions in
                var one = Listed()
                (one.topicId, one.partitions) = (topic.id, partitions)
                one.assignmentEpochs = partitions.map {
                    held[GroupPartition(topic: topic, partition: $0)] ?? epoch
                }
                return one
            }
        }
        var message = ConsumerGroupCurrentMemberAssignmentValue()
        message.memberEpoch = epoch
        message.previousMemberEpoch = previousEpoch
        let state: StoredMemberState =
            if !revoking.isEmpty { .revoking } else if isWaiting { .waiting } else { .stable }
        message.state = state.rawValue
        message.assignedPartitions = list(assigned)
        message.partitionsPendingRevocation = list(revoking)
        return message
    }

    fileprivate var shareMessage: ShareGroupCurrentMemberAssignmentValue {
        var message = ShareGroupCurrentMemberAssignmentValue()
        message.memberEpoch = epoch
        message.previousMemberEpoch = previousEpoch
        message.assignedPartitions = assigned.keys.byTopic.map { topic, partitions in
            var one = ShareGroupCurrentMemberAssignmentValue.TopicPartitions()
            (one.topicId, one.partitions) = (topic.id, partitions)
            return one
        }
        return message
    }
}

extension ConsumerGroupCurrentMemberAssignmentValue {
    fileprivate var meaning: MemberAssignment {
        func held(_ listed: [TopicPartitions]) -> [GroupPartition: Int32] {
            var held: [GroupPartition: Int32] = [:]
            for one in listed {
                let hasEpochs = one.assignmentEpochs.count == one.partitions.count
                for (place, number) in one.partitions.enumerated() {
                    held[GroupPartition(topic: TopicID(one.topicId), partition: number)] =
                        hasEpochs ? one.assignmentEpochs[place] : memberEpoch
                }
            }
            return held
        }
        return MemberAssignment(
            epoch: memberEpoch,
            previousEpoch: previousMemberEpoch,
            assigned: held(assignedPartitions),
            revoking: held(partitionsPendingRevocation),
            isWaiting: state == StoredMemberState.waiting.rawValue
        )
    }
}

extension ShareGroupCurrentMemberAssignmentValue {
    fileprivate var meaning: MemberAssignment {
        let partitions = Set(byTopic: assignedPartitions.map { ($0.topicId, $0.partitions) })
        return MemberAssignment(
            epoch: memberEpoch,
            previousEpoch: previousMemberEpoch,
            assigned: Dictionary(uniqueKeysWithValues: partitions.map { ($0, 0) })
        )
    }
}
