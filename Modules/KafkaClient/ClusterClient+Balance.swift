import KafkaProtocol
import Model
import NIOCore

/// What is wanted of the cluster's balance.
public enum BalanceQuestion: Equatable, Sendable {
    /// A plan that spreads copies and preferred leaders evenly.
    case copies
    /// A plan that changes only preferred leaders.
    case leaders
    /// What is still on a broker, and where it could go.
    case broker(Int32)
}

/// A partition that is to get other brokers, or another preferred leader.
public struct PlannedMove: Equatable, Sendable {
    /// The partition.
    public var partition: PartitionName
    /// The present brokers, the preferred leader first.
    public var replicas: [Int32]
    /// The planned brokers, the preferred leader first.
    public var target: [Int32]

    /// Describes a move.
    public init(partition: PartitionName, replicas: [Int32], target: [Int32]) {
        self.partition = partition
        self.replicas = replicas
        self.target = target
    }

    /// The brokers that get a copy.
    public var adding: [Int32] { target.filter { !replicas.contains($0) } }

    /// The brokers that lose their copy.
    public var removing: [Int32] { replicas.filter { !target.contains($0) } }

    /// Whether only the preferred leader changes: no data move.
    public var isOnlyLeader: Bool { adding.isEmpty && removing.isEmpty }
}

/// What is to move, and what cannot.
public struct BalanceDescription: Equatable, Sendable {
    /// The first moves, at most a thousand.
    public var moves: [PlannedMove]
    /// The number of all moves.
    public var moveCount: Int
    /// The first partitions that cannot leave a decommissioned broker, and why not.
    public var blocked: [(partition: PartitionName, reason: String)]
    /// The number of all of them.
    public var blockedCount: Int
    /// The brokers of the cluster that are decommissioned; not those that are removed already.
    public var leavingBrokers: [Int32]
    /// How many copies the named broker has; if it is online, also those that it is to delete.
    public var copyCount: Int
    /// Whether the cluster still has that broker.
    public var isKnown: Bool

    init(_ response: BalanceClusterResponse) {
        moves = response.moves.map {
            PlannedMove(
                partition: PartitionName($0.topicName, $0.partitionIndex),
                replicas: $0.replicas,
                target: $0.target
            )
        }
        moveCount = Int(response.moveCount)
        blocked = response.blocked.map {
            (PartitionName($0.topicName, $0.partitionIndex), $0.reason)
        }
        blockedCount = Int(response.blockedCount)
        leavingBrokers = response.leavingBrokers
        copyCount = Int(response.replicaCount)
        isKnown = response.isKnown
    }

    /// Compares all fields.
    public static func == (lhs: BalanceDescription, rhs: BalanceDescription) -> Bool {
        lhs.moves == rhs.moves && lhs.moveCount == rhs.moveCount
            && lhs.blocked.elementsEqual(rhs.blocked) { $0 == $1 }
            && lhs.blockedCount == rhs.blockedCount && lhs.leavingBrokers == rhs.leavingBrokers
            && lhs.copyCount == rhs.copyCount && lhs.isKnown == rhs.isKnown
    }
}

// How evenly copies and leaders lie on the brokers.
extension ClusterClient {
    /// Plans moves; nothing changes.
    ///
    /// - Parameter movesMax: the number of moves after which the plan ends.
    /// - Throws: `unsupported` if the broker is of a release that does not do this.
    public func plan(
        _ question: BalanceQuestion,
        movesMax: Int32 = 1_000
    ) async throws(KafkaClientError) -> BalanceDescription {
        switch question {
        case .copies: try await balance(0, of: -1, movesMax)
        case .leaders: try await balance(1, of: -1, movesMax)
        case .broker(let id): try await balance(2, of: id, movesMax)
        }
    }

    /// Has everything moved away from a broker, which is removed when it stops; or finds that this
    /// is under way.
    public func decommission(_ id: Int32) async throws(KafkaClientError) -> BalanceDescription {
        try await balance(3, of: id, changes: true)
    }

    /// Lets a decommissioned broker have copies again, also one that is removed and may come back.
    ///
    /// - Returns: what is known of the broker; ``BalanceDescription/isKnown`` is false if it is
    ///   removed.
    /// - Throws: `brokerIDNotRegistered` if there is no such broker.
    public func recommission(_ id: Int32) async throws(KafkaClientError) -> BalanceDescription {
        // The cluster forgets a removed broker by this request, and refuses it when it is repeated.
        // Only a question before it tells that from a wrong number.
        var wasKnown = false
        do {
            _ = try await plan(.broker(id))
            wasKnown = true
        } catch {
            // A plan that is refused must not prevent the cancellation.
            guard case .refused = error, !error.isRetriable else { throw error }
        }
        do {
            return try await balance(4, of: id, changes: true)
        } catch {
            guard wasKnown, case .refused(.brokerIDNotRegistered, _) = error else { throw error }
        }
        var forgotten = BalanceClusterResponse()
        forgotten.isKnown = false
        return BalanceDescription(forgotten)
    }

    /// The brokers of the cluster that are decommissioned; empty where a broker does not tell.
    public func leavingBrokers() async -> [Int32] {
        let plan = try? await balance(1, of: -1, 1, patiently: false)
        return plan?.leavingBrokers ?? []
    }

    /// Whether the controllers have a place for every copy of a decommissioned broker that does not
    /// move yet; false where a broker does not tell.
    public func canEmpty(broker id: Int32) async -> Bool {
        let plan = try? await balance(2, of: id, 1, patiently: false)
        return plan?.blockedCount == 0
    }

    private func balance(
        _ action: Int8,
        of broker: Int32,
        _ movesMax: Int32 = 1_000,
        changes: Bool = false,
        patiently: Bool = true
    ) async throws(KafkaClientError) -> BalanceDescription {
        var request = BalanceClusterRequest()
        request.action = action
        request.brokerId = broker
        request.movesMax = movesMax
        let response: BalanceClusterResponse = try await askBroker(
            .balanceCluster,
            request,
            changes: changes,
            patiently: patiently
        ) { ($0.errorCode, $0.errorMessage) }
        return BalanceDescription(response)
    }

    /// Lets the preferred leaders take over where others lead: of at most a thousand partitions.
    ///
    /// - Returns: the partitions whose preferred leader has not taken over, and why not.
    public func electPreferredLeaders() async throws(KafkaClientError)
        -> [(partition: PartitionName, error: KafkaClientError)]
    {
        var request = ElectLeadersRequest()
        request.electionType = 0
        request.topicPartitions = nil
        request.timeoutMs = Int32(clamping: options.requestTimeout.nanoseconds / 1_500_000)
        return try await elect(request)
    }
}
