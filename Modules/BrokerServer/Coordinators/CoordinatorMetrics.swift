import Telemetry

/// What a broker counts for the consumer groups that it coordinates.
struct CoordinatorMetrics {
    let rebalances: CounterMetric
    let commits: CounterMetric
    let commitsRefused: CounterMetric
    /// By state, in the order of `GroupState.allCases`; one coordinator's part.
    private var groups: [GaugePart]

    init(_ registry: MetricsRegistry = .process) {
        rebalances = registry.counter(.groupRebalances)
        commits = registry.counter(.offsetCommits, ["result": "ok"])
        commitsRefused = registry.counter(.offsetCommits, ["result": "error"])
        groups = GroupState.allCases.map {
            GaugePart(registry.gauge(.consumerGroups, ["state": $0.rawValue]))
        }
    }

    /// Shows how many groups are in each state.
    mutating func show(_ states: [GroupState]) {
        for (place, state) in GroupState.allCases.enumerated() {
            groups[place].set(states.count { $0 == state })
        }
    }
}
