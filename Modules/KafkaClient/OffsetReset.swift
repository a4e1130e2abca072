/// Where a group is to go on reading.
public enum OffsetTarget: Equatable, Sendable {
    /// A place in each partition.
    case position(OffsetPosition)
    /// This number of records further than now, or back if it is negative.
    case shift(Int64)
    /// An offset for each partition.
    case offsets([PartitionName: Int64])
}

/// A partition's part of a reset.
public struct PlannedOffset: Equatable, Sendable {
    /// The partition.
    public var partition: PartitionName
    /// What the group has committed; nil if nothing.
    public var committed: Int64?
    /// What it will have committed.
    public var target: Int64
    /// Where the partition ends.
    public var end: Int64

    /// Describes a change.
    public init(partition: PartitionName, committed: Int64?, target: Int64, end: Int64) {
        self.partition = partition
        self.committed = committed
        self.target = target
        self.end = end
    }
}

/// What a reset of a group's offsets would do.
public struct OffsetResetPlan: Equatable, Sendable {
    /// The partitions, in order.
    public var changes: [PlannedOffset] = []
    /// Partitions whose target lies outside of what they hold: the nearest offset is planned.
    public var adjusted: [PartitionName] = []
    /// Partitions that cannot be planned for, since their leader does not tell where they begin and
    /// end.
    public var unknown: [PartitionName] = []
    /// Partitions that cannot be shifted, since nothing is committed for them.
    public var uncommitted: [PartitionName] = []

    /// Makes a plan from what is known.
    ///
    /// - Parameters:
    ///   - partitions: those to be reset.
    ///   - wanted: the offset that each is to have, as far as known; not used for a shift.
    ///   - shift: how many records further, instead.
    ///   - committed: what the group has committed.
    ///   - starts: where the partitions begin.
    ///   - ends: where they end.
    init(
        for partitions: [PartitionName],
        wanted: [PartitionName: Int64],
        shift: Int64?,
        committed: [PartitionName: GroupOffset],
        starts: [PartitionName: Int64],
        ends: [PartitionName: Int64]
    ) {
        for name in partitions.sorted(by: { ($0.topic, $0.partition) < ($1.topic, $1.partition) }) {
            let now = committed[name]?.offset
            guard let start = starts[name], let end = ends[name], start <= end else {
                unknown.append(name)
                continue
            }
            let target: Int64
            if let shift {
                guard let now else {
                    uncommitted.append(name)
                    continue
                }
                let (sum, overflow) = now.addingReportingOverflow(shift)
                target = overflow ? (shift < 0 ? start : end) : sum
            } else {
                guard let offset = wanted[name] else {
                    unknown.append(name)
                    continue
                }
                target = offset
            }
            let possible = min(max(target, start), end)
            if possible != target { adjusted.append(name) }
            changes.append(
                PlannedOffset(partition: name, committed: now, target: possible, end: end)
            )
        }
    }
}

extension ClusterClient {
    /// Plans a reset of a group's offsets; nothing is changed.
    ///
    /// - Parameter partitions: those to be reset, each of which exists.
    public func planReset(
        ofGroup name: String,
        kind: GroupKind = .classic,
        _ partitions: [PartitionName],
        to target: OffsetTarget
    ) async throws(KafkaClientError) -> OffsetResetPlan {
        let committed = try await positions(ofGroup: name, kind: kind)
        let starts = try await offsets(of: partitions, at: .earliest)
        let ends = try await offsets(of: partitions, at: .latest)
        var wanted: [PartitionName: Int64] = [:]
        var shift: Int64?
        switch target {
        case .position(.earliest): wanted = starts
        case .position(.latest): wanted = ends
        case .position(let position): wanted = try await offsets(of: partitions, at: position)
        case .shift(let count): shift = count
        case .offsets(let offsets): wanted = offsets
        }
        return OffsetResetPlan(
            for: partitions,
            wanted: wanted,
            shift: shift,
            committed: committed,
            starts: starts,
            ends: ends
        )
    }
}
