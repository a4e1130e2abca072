import KafkaProtocol

/// A consumer group in a list.
public struct ListedGroup: Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Kafka's word for where it stands: `Stable`, `Empty`, ...; empty if the broker is too old.
    public var state: String
    /// The kind of group: `consumer`, `connect`, ...; empty for a group that only keeps offsets.
    public var protocolType: String
    /// The broker that coordinates it.
    public var coordinator: Int32
}

/// A consumer group as its coordinator describes it.
public struct GroupDescription: Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Kafka's word for where it stands: `Stable`, `Empty`, ...; `Dead` if there is no such group.
    public var state: String
    /// What its members are to each other; empty for a group that only keeps offsets.
    public var protocolType: String
    /// How its members share the partitions; empty unless the group is stable.
    public var protocolName: String
    /// The broker that coordinates it.
    public var coordinator: Int32
    /// Its members.
    public var members: [GroupMember]

    /// Whether there is no such group.
    public var isAbsent: Bool { state == "Dead" }
}

/// A member of a consumer group.
public struct GroupMember: Equatable, Sendable {
    /// The identity that the coordinator gave it.
    public var id: String
    /// The identity that it brought along (`group.instance.id`), if any.
    public var instanceID: String?
    /// What the client calls itself.
    public var clientID: String
    /// Where it is: `/127.0.0.1`.
    public var host: String
    /// The partitions that it reads, in order.
    public var partitions: [PartitionName]
}

/// What a group has committed for a partition.
public struct GroupOffset: Equatable, Sendable {
    /// The offset of the next record that the group wants.
    public var offset: Int64
    /// The client's note; mostly empty.
    public var note: String

    /// Joins an offset and its note.
    public init(offset: Int64, note: String = "") {
        self.offset = offset
        self.note = note
    }
}

extension GroupDescription {
    /// Puts an answer into our words.
    init(_ group: DescribeGroupsResponse.DescribedGroup, coordinator: Int32) {
        name = group.groupId
        state = group.groupState
        protocolType = group.protocolType
        protocolName = group.protocolData
        self.coordinator = coordinator
        members = group.members.map { member in
            let isConsumer = group.protocolType == "consumer"
            return GroupMember(
                id: member.memberId,
                instanceID: member.groupInstanceId,
                clientID: member.clientId,
                host: member.clientHost,
                partitions: isConsumer ? Self.partitions(KafkaReader(member.memberAssignment)) : []
            )
        }
    }

    /// The partitions in what consumers call an assignment; none if the bytes are not one.
    private static func partitions(_ reader: KafkaReader) -> [PartitionName] {
        var reader = reader
        let versions = ConsumerProtocolAssignment.versions
        // Later versions only add to the end.
        guard let version = try? reader.readInteger(as: Int16.self),
            version >= versions.lowerBound,
            let assignment = try? ConsumerProtocolAssignment(
                reading: &reader,
                version: min(version, versions.upperBound)
            )
        else { return [] }
        return assignment.assignedPartitions.flatMap { topic in
            topic.partitions.map { PartitionName(topic.topic, $0) }
        }.sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
    }
}
