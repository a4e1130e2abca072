public import KafkaClient
import Wording

/// The brokers that a balance gives no copies, because they have no room for their share.
///
/// Such a broker gets none at all: with as many as fit, its disk would be left nearly full.
public struct CrowdedBrokers: Sendable {
    /// The brokers whose disks are all full.
    var full: [Int32] = []
    /// The directories of the others that are too small.
    public internal(set) var shortages: [RoomShortage] = []

    /// Knows of none yet.
    public init() {}

    /// Whether no broker is left out.
    public var isEmpty: Bool { full.isEmpty && shortages.isEmpty }

    /// Why brokers are left out, as a part of a sentence.
    public var what: String {
        var parts: [String] = []
        if !full.isEmpty {
            parts.append("copies would move to the full disk of broker \(Words.list(full))")
        }
        if !shortages.isEmpty {
            let list: String = shortages.map { $0.what }.joined(separator: "; ")
            parts.append("new copies would not fit: \(list)")
        }
        return parts.joined(separator: "; ")
    }

    /// Why a move is left out; nil if it brings no copy to one of these brokers.
    public func reason(against move: PlannedMove) -> String? {
        let adding: [Int32] = move.adding
        if let id = adding.first(where: { full.contains($0) }) {
            return "broker \(id) has a full disk"
        }
        return shortages.first { adding.contains($0.broker) }?.what
    }

    /// The moves of a plan that can be made.
    ///
    /// Changes of leaders count on all moves, so none is made if a broker is left out.
    public func allowed(_ moves: [PlannedMove]) -> [PlannedMove] {
        guard !isEmpty else { return moves }
        return moves.filter { !$0.isOnlyLeader && reason(against: $0) == nil }
    }

    /// Adds the brokers that have no room for what the allowed moves would bring them.
    ///
    /// - Parameter count: how many moves are made at the same time.
    public mutating func judge(
        _ moves: [PlannedMove],
        atOnce count: Int,
        _ client: ClusterClient
    ) async throws {
        let takers = Set<Int32>(allowed(moves).flatMap { $0.adding })
        guard !takers.isEmpty else { return }
        let topics: [String] = Set<String>(moves.map { $0.partition.topic }).sorted()
        let cluster: ClusterDescription = try await client.survey(topics: topics)
        for broker in cluster.brokers where takers.contains(broker.id) {
            if broker.condition?.isFull == true { full.append(broker.id) }
        }
        // Each pass leaves out another broker, and so brings other moves into the first round.
        while true {
            let judged: [PlannedMove] = RoomShortage.foreseeable(allowed(moves), atOnce: count)
            let found: [RoomShortage] = await RoomShortage.find(for: judged, in: cluster, client)
            guard !found.isEmpty else { return }
            shortages += found
        }
    }
}
