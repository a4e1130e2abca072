/// Where a group of any kind stands; the raw values are the names that clients are told.
enum GroupState: String, CaseIterable, Sendable {
    case empty = "Empty"
    case preparingRebalance = "PreparingRebalance"
    case completingRebalance = "CompletingRebalance"
    /// The coordinator has to compute new targets.
    case assigning = "Assigning"
    /// Members are on the way to their targets.
    case reconciling = "Reconciling"
    case stable = "Stable"
    case dead = "Dead"
}

extension ClassicGroup.State {
    /// The same among the states of all groups.
    var shown: GroupState {
        switch self {
        case .empty: .empty
        case .preparingRebalance: .preparingRebalance
        case .completingRebalance: .completingRebalance
        case .stable: .stable
        case .dead: .dead
        }
    }
}

/// The groups of one partition of `__consumer_offsets` at one moment.
struct ConsumerGroupList: Sendable {
    let live: NameTable<ClassicGroup>
    let modern: NameTable<(kind: ModernGroupKind, state: GroupState)>
    let stored: NameTable<StoredGroups.Group>

    /// At least as many as there are.
    var count: Int { live.count + modern.count + stored.count }

    /// Every group, in the order of their names; `type` is Kafka's name for its kind.
    func list() -> [(id: String, type: String, protocolType: String, state: GroupState)] {
        var names = NameTable<Void>()
        for name in live.keys + modern.keys + stored.keys { names[name] = () }
        return names.keys.sortedByBytes().map { id in
            if let (kind, state) = modern[id] { return (id, kind.rawValue, kind.rawValue, state) }
            return (id, "classic", live[id]?.protocolType ?? "", live[id]?.state.shown ?? .empty)
        }
    }
}
