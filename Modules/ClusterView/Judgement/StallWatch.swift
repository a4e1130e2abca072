public import KafkaClient
import Wording

/// Finds out why moves stand still, for a tool that waits for them.
///
/// A move stands still if neither its brokers change nor the smallest of its new copies. The
/// reasons are the doctor's findings, and each is given once. Partitions without a leader are left
/// to the tool.
public struct StallWatch: Sendable {
    /// How far a move has come.
    private struct Position: Equatable, Sendable {
        var move: ReassignmentDescription
        /// The size of the smallest copy that is being filled; nil if there is none.
        var bytes: Int64?
    }

    private var positions: [PartitionName: Position] = [:]
    /// In how many looks in a row no move has come further.
    private var stillLooks = 0
    private var said: Set<String> = []
    private var lastLook = ContinuousClock.now

    /// The time between two looks, in seconds.
    private static let lookSeconds = 5
    /// After so many looks without progress, that is told even if no reason is certain; 30 s.
    static let stillLooksMax = 6

    /// Begins to watch; moves that end within seconds cost no request.
    public init() {}

    /// Looks at the cluster if that is due, and gives the findings that are new.
    ///
    /// - Parameter awaited: gives the moves that are waited for; called only if a look is due.
    public mutating func look(
        _ client: ClusterClient,
        at awaited: () async -> [ReassignmentDescription]
    ) async -> [Finding] {
        guard ContinuousClock.now >= lastLook + Duration.seconds(Self.lookSeconds) else {
            return []
        }
        defer { lastLook = ContinuousClock.now }
        let moves: [ReassignmentDescription] = await awaited()
        let names: [PartitionName] = moves.map(\.partition)
        let topics: [String] = Set(names.map(\.topic)).sorted()
        guard !topics.isEmpty, let cluster = try? await client.survey(topics: topics) else {
            return []
        }
        let holders = Set(moves.flatMap(\.replicas))
        let asked: [BrokerDescription] = cluster.brokers.filter { holders.contains($0.id) }
        let directories = await client.directories(of: names, on: asked)
        let controllers = await ClusterReport.controllers(client, cluster.brokers)
        return note(moves, in: cluster, controllers: controllers, directories: directories)
    }

    /// Takes what one look has found, and gives the findings that are new.
    mutating func note(
        _ moves: [ReassignmentDescription],
        in cluster: ClusterDescription,
        controllers: Result<QuorumDescription, KafkaClientError>,
        directories: [DirectoryDescription]
    ) -> [Finding] {
        let former = positions
        positions = Self.positions(of: moves, in: cluster, directories)
        let still: [ReassignmentDescription] = moves.filter { move in
            positions[move.partition] != nil && positions[move.partition] == former[move.partition]
        }
        stillLooks = positions == former ? stillLooks + 1 : 0
        guard !still.isEmpty else { return [] }
        var report = ClusterReport(
            cluster: Self.part(of: cluster, with: still),
            moves: still,
            controllers: controllers,
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        report.noteFullDisks(among: directories)
        var found: [Finding] = Finding.waitingMoves(report)
        if case .failure = controllers { found = Finding.controllers(report) }
        // While other moves go on, these may only wait for their turn.
        if found.isEmpty, stillLooks > 0, stillLooks.isMultiple(of: Self.stillLooksMax) {
            found = Self.guesses(report)
        }
        let new: [Finding] = found.filter { !said.contains($0.what) }
        said.formUnion(new.map(\.what))
        return new
    }

    /// How far the moves of partitions with a leader have come.
    private static func positions(
        of moves: [ReassignmentDescription],
        in cluster: ClusterDescription,
        _ directories: [DirectoryDescription]
    ) -> [PartitionName: Position] {
        var inSync: [PartitionName: [Int32]] = [:]
        for topic in cluster.topics {
            for partition in topic.partitions where partition.leader >= 0 {
                inSync[PartitionName(topic.name, partition.id)] = partition.inSync
            }
        }
        let ofBrokers: [Int32: [DirectoryDescription]] = Dictionary(grouping: directories) {
            $0.broker
        }
        var found: [PartitionName: Position] = [:]
        for move in moves {
            guard let filled = inSync[move.partition] else { continue }
            // Without new brokers, copies are filled again where they were.
            let staying: [Int32] = move.replicas.filter { !move.removing.contains($0) }
            let takers: [Int32] = move.adding.isEmpty ? staying : move.adding
            var sizes: [Int64] = []
            // A copy that is in sync grows with what producers send, which is no progress.
            for broker in takers where !filled.contains(broker) {
                guard let own = ofBrokers[broker] else { continue }
                let copies: [Int64] = own.compactMap { $0.copies[move.partition] }
                sizes.append(copies.max() ?? 0)
            }
            found[move.partition] = Position(move: move, bytes: sizes.min())
        }
        return found
    }

    /// Only the partitions of some moves, and the brokers with their copies.
    private static func part(
        of cluster: ClusterDescription,
        with moves: [ReassignmentDescription]
    ) -> ClusterDescription {
        let (names, holders) = (Set(moves.map(\.partition)), Set(moves.flatMap(\.replicas)))
        var part = cluster
        part.brokers.removeAll { !holders.contains($0.id) }
        for place in part.topics.indices {
            let topic = part.topics[place].name
            part.topics[place].partitions.removeAll { !names.contains(PartitionName(topic, $0.id)) }
        }
        return part
    }

    /// What stands still, and what is wrong with the daemons that it needs.
    ///
    /// Daemons tell of damage and troubles without saying which moves these hold up.
    private static func guesses(_ report: ClusterReport) -> [Finding] {
        let names: [String] = report.shortages { $1.replicas }.map(\.name)
        let more: String =
            names.count > 1 ? ", and \(Words.count(names.count - 1, "more topic"))" : ""
        let brokers: [Int32] = Set(report.moves.flatMap(\.replicas)).sorted()
        let seconds: Int = lookSeconds * stillLooksMax
        let still = Finding(
            what: "No progress is seen for \(seconds) s: \(names.first ?? "")\(more).",
            advice: """
                If it stays so: martlet cluster doctor, and journalctl -u brokerd on broker \
                \(Words.list(brokers)). Not all work shows here, such as the reading of a copy \
                that is to be the only one.
                """
        )
        let wrong: [Finding] = Finding.troubles(report) + Finding.disks(report)
        let hints: [Finding] = wrong.map { finding in
            Finding(
                what: "This may be why: \(finding.what)",
                advice: "martlet cluster doctor says what to do."
            )
        }
        return [still] + hints
    }
}
