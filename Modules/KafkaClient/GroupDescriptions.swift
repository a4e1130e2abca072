import KafkaProtocol
import Model
import NIOCore

/// How the members of a group get their work, by Kafka's names.
public enum GroupKind: String, CaseIterable, Sendable {
    /// One member assigns the partitions, and all members stop while it does.
    case classic
    /// The coordinator assigns the partitions (`group.protocol=consumer`).
    case consumer
    /// A queue: members share the partitions, and acknowledge each record by itself.
    case share
}

/// A group in a list.
public struct ListedGroup: Equatable, Sendable {
    /// Its name.
    public var name: String
    /// Kafka's word for where it stands: `Stable`, `Empty`, ...; empty if the broker is too old.
    public var state: String
    /// The kind of group: `consumer`, `connect`, ...; empty for a group that only keeps offsets.
    public var protocolType: String
    /// The broker that coordinates it.
    public var coordinator: Int32
    /// How its members get their work.
    public var kind = GroupKind.classic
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
    /// How its members get their work.
    public var kind = GroupKind.classic
    /// A number that rises when members or their topics change; nil for a classic group.
    public var epoch: Int32?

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
    /// The topics that it has asked for by name; none in a classic group.
    public var topics: [String] = []
    /// The regular expression by which it has asked for topics, if any.
    public var pattern: String?
    /// The epoch of the group that it has reached; nil in a classic group.
    public var epoch: Int32?
    /// The partitions that it is to read, in order; nil unless the group's kind is `consumer`.
    public var targetPartitions: [PartitionName]?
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

/// How far a share group has come in a partition.
public struct ShareOffset: Equatable, Sendable {
    /// The offset of the first record that is not done.
    public var start: Int64
    /// How many records are not done; nil if the broker does not say.
    public var lag: Int64?
}

extension GroupDescription {
    /// Puts an answer into our words.
    init(
        _ group: DescribeGroupsResponse.DescribedGroup,
        coordinator: Int32,
        partitionCount: ((String) -> Int)? = nil
    ) {
        var assignments = AssignmentReader(partitionCount: partitionCount)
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
                partitions: isConsumer
                    ? assignments.partitions(KafkaReader(member.memberAssignment)) : []
            )
        }
    }
}

/// Reads what the consumers of one classic group call assignments.
///
/// A member has written these bytes, and no broker has checked them.
private struct AssignmentReader {
    /// How many partitions a topic has; nil if that is not known.
    let partitionCount: ((String) -> Int)?
    /// How many topics and partitions are still read, of all members together.
    var itemsLeft = 100_000

    /// The partitions in order, each once; none if the bytes are no assignment.
    mutating func partitions(_ reader: KafkaReader) -> [PartitionName] {
        var reader = reader
        let found = (try? read(&reader)) ?? [:]
        return found.sorted { $0.key < $1.key }.flatMap { topic, numbers in
            numbers.sorted().map { PartitionName(topic, $0) }
        }
    }

    private mutating func read(
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) -> [String: Set<Int32>] {
        var found: [String: Set<Int32>] = [:]
        // Later versions only add to the end.
        guard try reader.readInteger(as: Int16.self) >= 0 else { return found }
        for _ in 0..<(try reader.readCount(flexible: false)) {
            guard itemsLeft > 0 else { break }
            itemsLeft -= 1
            let topic = try reader.readString(flexible: false)
            let count = try reader.readCount(flexible: false)
            // A broker that is asked about other names may close the connection.
            let existing = TopicName(topic) == nil ? 0 : partitionCount?(topic) ?? Int.max
            // A true list is not longer than the topic.
            let wanted = min(count, existing, itemsLeft)
            itemsLeft -= wanted
            for _ in 0..<wanted {
                let number = try reader.readInteger(as: Int32.self)
                if number >= 0, Int(number) < existing { found[topic, default: []].insert(number) }
            }
            var rest = reader.rest
            guard count - wanted <= rest.readableBytes / 4 else { throw .truncated }
            rest.moveReaderIndex(forwardBy: (count - wanted) * 4)
            reader = KafkaReader(rest)
        }
        return found
    }
}
