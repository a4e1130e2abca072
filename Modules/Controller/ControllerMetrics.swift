public import Metadata
public import Telemetry

/// The metrics of a controller; made once, and updated without locks.
public struct ControllerMetrics: Sendable {
    let isLeader: GaugeMetric
    let brokersOnline: GaugeMetric
    let brokersOffline: GaugeMetric
    let topics: GaugeMetric
    let reassignments: GaugeMetric
    let underReplicated: GaugeMetric
    let withoutLeader: GaugeMetric
    let hangingWrites: GaugeMetric
    let hangingReads: GaugeMetric
    let leftOut: GaugeMetric
    let refusedSettings: GaugeMetric
    let unreachedBroker: GaugeMetric
    let stalledMove: GaugeMetric
    let stalledDecommission: GaugeMetric
    let reconcilerPending: GaugeMetric
    let pushes: CounterMetric
    let pushesFailed: CounterMetric

    /// Makes the metrics in a registry.
    public init(_ registry: MetricsRegistry = .process) {
        isLeader = registry.gauge(.controllerLeader)
        brokersOnline = registry.gauge(.brokers, ["state": "online"])
        brokersOffline = registry.gauge(.brokers, ["state": "offline"])
        topics = registry.gauge(.topics)
        reassignments = registry.gauge(.partitionsReassigning)
        underReplicated = registry.gauge(.partitionsUnderReplicated)
        withoutLeader = registry.gauge(.partitionsWithoutLeader)
        hangingWrites = registry.gauge(.troubles, ["kind": "hanging_writes"])
        hangingReads = registry.gauge(.troubles, ["kind": "hanging_reads"])
        leftOut = registry.gauge(.troubles, ["kind": "left_out"])
        refusedSettings = registry.gauge(.troubles, ["kind": "refused_settings"])
        unreachedBroker = registry.gauge(.troubles, ["kind": "unreached_broker"])
        stalledMove = registry.gauge(.troubles, ["kind": "stalled_move"])
        stalledDecommission = registry.gauge(.troubles, ["kind": "stalled_decommission"])
        reconcilerPending = registry.gauge(.reconcilerPending)
        pushes = registry.counter(.metadataPushes, ["result": "ok"])
        pushesFailed = registry.counter(.metadataPushes, ["result": "error"])
    }

    /// Updates the metrics about the metadata; every controller does, not only the leader.
    func show(_ metadata: ClusterMetadata) {
        let online = metadata.brokers.count { $0.isOnline }
        brokersOnline.set(online)
        brokersOffline.set(metadata.brokers.count - online)
        topics.set(metadata.topics.count)
        reassignments.set(metadata.reassignmentCount)
    }

    /// Updates the numbers of partitions in the cluster that lack a leader or copies, and whether
    /// this controller can write, read and start again, and takes part in the controllers' work.
    public func show(
        _ health: ClusterHealth,
        failsToRead: Bool = false,
        hasRefusedSettings: Bool = false
    ) {
        refusedSettings.set(hasRefusedSettings ? 1 : 0)
        underReplicated.set(health.underReplicated)
        withoutLeader.set(health.withoutLeader)
        hangingWrites.set(health.hasHangingDisk ? 1 : 0)
        hangingReads.set(failsToRead ? 1 : 0)
        leftOut.set(health.isMember && health.controllers == .led ? 0 : 1)
    }
}

extension ClusterController {
    /// Updates the metrics of what only the leader knows; they are 0 on the others.
    func showLeaderMetrics() {
        metrics.reconcilerPending.set(leaderState?.orders.openCount ?? 0)
        metrics.unreachedBroker.set(reachTroubles.isEmpty ? 0 : 1)
        metrics.stalledMove.set(moveTroubles.isEmpty ? 0 : 1)
        metrics.stalledDecommission.set(hasStalledDecommission ? 1 : 0)
    }
}
