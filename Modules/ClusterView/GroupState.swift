import KafkaClient
import Wording

/// The groups of the brokers that answer.
struct GroupList: Sendable {
    /// By name.
    let states: [GroupState]
    let isIncomplete: Bool
}

/// All that is known of a group.
struct GroupState: Sendable {
    var listed: ListedGroup
    /// Nil if its coordinator was not asked, or has not answered.
    var members: [GroupMember]?
    /// The next offset that it wants of each partition.
    var positions: [PartitionName: Int64] = [:]
    /// The lag as a share group's leaders count it: records behind the position may be done.
    var shareLags: [PartitionName: Int64] = [:]
    /// A share group's partitions whose leaders, which alone know the position, have not answered.
    var silent: Set<PartitionName> = []
    var starts: [PartitionName: Int64] = [:]
    var ends: [PartitionName: Int64] = [:]
    /// The partitions in which retention will soon delete what it has not read.
    var endangered: Set<PartitionName> = []

    /// The partitions that it reads or has a position in.
    var names: Set<PartitionName> {
        silent.union(positions.keys).union((members ?? []).flatMap(\.partitions))
    }

    /// Records that are deleted are not counted: the group cannot read them any more.
    func lag(_ name: PartitionName) -> Int64? {
        guard let position = positions[name], let end = ends[name] else { return shareLags[name] }
        return shareLags[name] ?? max(0, end &- max(position, starts[name] ?? 0))
    }

    func missed(_ name: PartitionName) -> Int64 {
        guard let position = positions[name], let start = starts[name] else { return 0 }
        return max(0, start &- position)
    }

    /// Where it stands, for the page of a topic; nil if its name is longer than 255 bytes.
    ///
    /// That page repeats the name for each partition, and a client may choose one of 32 KiB.
    func position(in name: PartitionName) -> GroupPosition? {
        guard listed.name.utf8.count <= 255 else { return nil }
        return positions[name].map { GroupPosition(group: listed.name, offset: $0) }
    }

    /// The group as far as it is about one topic; nil if it does not read that.
    func reading(_ topic: String) -> GroupState? {
        guard names.contains(where: { $0.topic == topic }) else { return nil }
        var part = self
        part.positions = positions.filter { $0.key.topic == topic }
        part.silent = silent.filter { $0.topic == topic }
        part.endangered = endangered.filter { $0.topic == topic }
        return part
    }

    var summary: GroupSummary {
        let lags = positions.keys.compactMap(lag)
        let isWhole = silent.isEmpty && lags.count == positions.count
        return GroupSummary(
            name: listed.name,
            kind: listed.kind.rawValue,
            state: listed.state,
            coordinator: listed.coordinator,
            members: members?.count,
            topics: Array(Set(names.map(\.topic)).sorted().prefix(10)),
            // A part of the sum would look as if the group had caught up.
            lag: lags.isEmpty || !isWhole ? nil : lags.totalLag,
            warning: warning
        )
    }

    private var warning: String? {
        let passed = positions.keys.filter { missed($0) > 0 }
        if let topic = passed.map(\.topic).min() {
            let count = passed.filter { $0.topic == topic }.map(missed).reduce(0, &+)
            return "It has fallen behind the start of \(topic): "
                + "\(Words.count(Int(count), "record")) went before it has read them."
        }
        // The ends are asked for after the positions, so a group that only reads fast is not ahead.
        let ahead = positions.filter { $0.value > ends[$0.key] ?? .max && listed.kind != .share }
        if let topic = ahead.keys.map(\.topic).min() {
            return "It is beyond the end of \(topic), and may skip records. "
                + "martlet cluster doctor says what to do."
        }
        return endangered.map(\.topic).min().map {
            "Retention will soon delete records of \($0) that it has not read."
        }
    }

    func detail(_ rows: RowRange) -> GroupDetail {
        var readers: [PartitionName: String] = [:]
        for member in (members ?? []).reversed() {
            for name in member.partitions { readers[name] = member.id }
        }
        let all = names.sorted { ($0.topic, $0.partition) < ($1.topic, $1.partition) }.map { name in
            GroupPartition(
                topic: name.topic,
                partition: name.partition,
                committed: positions[name],
                logStart: starts[name],
                highWatermark: ends[name],
                lag: lag(name),
                missed: missed(name),
                member: readers[name]
            )
        }
        return GroupDetail(
            summary: summary,
            members: (members ?? []).prefix(200).map(MemberDetail.init),
            partitions: Listing(all, rows)
        )
    }
}

extension MemberDetail {
    fileprivate init(_ member: GroupMember) {
        let byTopic = Dictionary(grouping: member.partitions, by: \.topic)
        self.init(
            id: member.id,
            instanceID: member.instanceID,
            clientID: member.clientID,
            host: String(member.host.trimmingPrefix("/")),
            holds: byTopic.sorted { $0.key < $1.key }.prefix(20).map {
                Holding(topic: $0.key, partitions: Words.ranges($0.value.map(\.partition)))
            },
            partitionCount: member.partitions.count
        )
    }
}

/// What retention is about to delete of a topic: what has lived nine tenths of its time.
struct RetentionRisk: Sendable {
    /// Nil if the user may not see the settings.
    let rules: RetentionRules?
    /// Until when this is believed.
    let end: ContinuousClock.Instant
    /// The first offset of each partition that is younger; -1 if none is.
    var young: [PartitionName: Int64] = [:]
    /// The bytes of each partition, if their number is limited and the user may see it.
    var sizes: [PartitionName: Int64] = [:]

    /// Whether a group that stands at `position` has not read such records.
    func threatens(_ name: PartitionName, position: Int64, log: Range<Int64>) -> Bool {
        guard log.contains(position) else { return false }
        if let offset = young[name], offset < 0 || position < offset { return true }
        guard let limit = rules?.bytes else { return false }
        // Where the size is not known, records that are gone are the only sign of a full log.
        let isFull = log.lowerBound > 0 && sizes[name] ?? limit >= limit / 10 * 9
        return isFull
            && position - log.lowerBound < (log.upperBound - log.lowerBound) / 10
    }
}
