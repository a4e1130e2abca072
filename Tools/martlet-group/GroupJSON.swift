import KafkaClient

/// What `group list --json` prints of a group; the names of the fields are an interface.
struct GroupInList: Encodable {
    var name: String
    /// `classic`, `consumer` or `share`.
    var kind: String
    var state: String
    /// `consumer`, `connect`, ...; empty for a group that only keeps offsets.
    var protocolType: String
    /// The broker's number.
    var coordinator: Int32

    init(_ group: ListedGroup) {
        kind = group.kind.rawValue
        name = group.name
        state = group.state
        protocolType = group.protocolType
        coordinator = group.coordinator
    }
}

/// What `group describe --json` prints of a group; the names of the fields are an interface.
struct GroupInDetail: Encodable {
    struct Partition: Encodable {
        var topic: String
        var partition: Int32
        /// Absent where nothing is committed; in a share group the first record that is not done.
        var committed: Int64?
        /// Absent while the partition's leader does not answer.
        var end: Int64?
        /// Absent where one of both is.
        var lag: Int64?
        /// The member that reads it, if any.
        var member: String?
        /// The members that share it; only in a share group.
        var members: [String]?
    }

    struct Member: Encodable {
        var id: String
        var instance: String?
        var client: String
        var host: String
        var partitions: Int
        /// How many it is to read when the group is stable; only in a group of kind `consumer`.
        var targetPartitions: Int?
        /// Absent in a classic group.
        var epoch: Int32?
        /// What it has asked for; absent in a classic group.
        var topics: [String]?
        var pattern: String?
        /// The sum over its partitions whose lag is known; absent if there is none.
        var lag: Int64?
    }

    var name: String
    var state: String
    var protocolType: String
    var assignor: String
    /// `classic`, `consumer` or `share`.
    var kind: String
    /// Absent in a classic group.
    var epoch: Int32?
    var coordinator: Int32
    /// The sum over all partitions whose lag is known; absent if there is none.
    var lag: Int64?
    /// How many partitions that sum lacks because their leader has not answered.
    var silentPartitions: Int
    var partitions: [Partition]
    var members: [Member]

    init(_ report: GroupReport) {
        let group = report.group
        name = group.name
        state = group.state
        protocolType = group.protocolType
        assignor = group.protocolName
        kind = group.kind.rawValue
        epoch = group.epoch
        coordinator = group.coordinator
        lag = report.lag
        silentPartitions = GroupReport.silentCount(of: report.partitions)
        partitions = report.partitions.map {
            Partition(
                topic: $0.name.topic,
                partition: $0.name.partition,
                committed: $0.committed,
                end: $0.end,
                lag: $0.lag,
                member: $0.member?.id,
                members: group.kind == .share ? $0.sharers.map(\.id) : nil
            )
        }
        members = group.members.map {
            Member(
                id: $0.id,
                instance: $0.instanceID,
                client: $0.clientID,
                host: $0.address,
                partitions: $0.partitions.count,
                targetPartitions: $0.targetPartitions?.count,
                epoch: $0.epoch,
                topics: group.kind == .classic ? nil : $0.topics,
                pattern: $0.pattern,
                lag: report.lag(of: $0)
            )
        }
    }
}
