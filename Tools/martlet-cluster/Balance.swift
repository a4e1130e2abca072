import ArgumentParser
import ClusterView
import KafkaClient
import ToolSupport

struct Balance: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "balance",
        abstract: "Spreads partitions' copies and leaders evenly over the brokers.",
        usage: "martlet cluster balance [--dry-run] [<option> ...]",
        discussion: """
            Shows the plan, then moves a few partitions at a time, while clients go on. New \
            brokers get their share, and the copies of a partition are in as many racks as there \
            are copies. A tool that is interrupted stops nothing that has begun, and begins \
            nothing more; run it again to go on. A plan leaves out brokers that are away, and \
            partitions that are still getting copies; with --json, away_brokers and copying tell \
            of them. --json needs --dry-run. The tool plans again after every ten moves. If \
            moves that it has shown are dropped then, because a broker has gone away or \
            somebody else moves their partitions, it ends with status 1. A broker whose disks \
            are full, or too small for its share, gets no copies: the other moves are made, and \
            the tool ends with status 1, as does a dry run; --json lists these moves as blocked.
            """
    )

    @Flag(name: .customLong("dry-run"), help: "Only show the plan.")
    var isDryRun = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard isDryRun || !output.json else { throw ValidationError("--json needs --dry-run") }
    }

    /// How many copies move at the same time.
    private static let roundMax: Int32 = 10

    func perform() async throws {
        try await cluster.withClient("martlet-cluster") { client in
            // Asked before the plan: a move that ends in between may have been left out of it.
            var isCopying = try await Self.isCopying(client)
            let awayBefore: [Int32] = isDryRun ? [] : await Self.awayBrokers(client)
            let whole = try await client.plan(.copies)
            var crowded = CrowdedBrokers()
            try await crowded.judge(whole.moves, atOnce: Int(Self.roundMax), client)
            let plan: BalanceDescription = Self.reduced(whole, by: crowded)
            if isDryRun, output.isJSON(cluster) {
                var json = PlanJSON(plan)
                (json.awayBrokers, json.copying) = (await Self.awayBrokers(client), isCopying)
                try Terminal.put(json: json)
                return try Self.requireRoom(for: whole.moves, crowded)
            }
            guard whole.moveCount > 0 else { return await Self.printEnd(isCopying, client) }
            await Plan.show(plan, client)
            guard !isDryRun else {
                for line in await Self.leftOut(isCopying, client) { print(line) }
                return try Self.requireRoom(for: whole.moves, crowded)
            }
            // Every round makes a new plan: the cluster may have changed, and the moves that are
            // over count as load.
            var stuck: Set<PartitionName> = []
            var made: [PartitionName: [Int32]] = [:]
            var planned: [PlannedMove] = []
            while true {
                isCopying = try await Self.isCopying(client)
                // Moves that are left out stay in every plan, and would fill a short one.
                let isShort: Bool = crowded.isEmpty
                let movesMax: Int32 = isShort ? Self.roundMax : 1_000
                planned = try await client.plan(.copies, movesMax: movesMax).moves
                var moves: [PlannedMove] = planned.filter { !stuck.contains($0.partition) }
                // Such plans never come true, and so could move a partition to and fro.
                if !isShort { moves = moves.filter { made[$0.partition] == nil } }
                try await crowded.judge(moves, atOnce: Int(Self.roundMax), client)
                if isShort, !crowded.isEmpty { continue }
                if !isShort { moves = Array(crowded.allowed(moves).prefix(Int(Self.roundMax))) }
                guard !moves.isEmpty else { break }
                for failure in try await Plan.carryOut(moves, client) {
                    Terminal.say("martlet cluster: \(failure.error)")
                    stuck.insert(failure.partition)
                }
                for move in moves { made[move.partition] = move.target }
            }
            try Self.requireRoom(for: planned, crowded)
            guard stuck.isEmpty else {
                throw ToolFailure(
                    .refused,
                    "\(Words.count(stuck.count, "partition")) could not be moved",
                    // If all moves of a round are stuck, the work ends, even if more are planned.
                    advice: "Other moves may be left, too. Run this again when these can be made."
                )
            }
            try await Self.requireDone(plan, made: made, awayBefore: awayBefore, client)
            await Self.printEnd(isCopying, client)
        }
    }

    /// Fails if later plans have left out moves of the first one that still have to be made.
    ///
    /// That a move was not made says little by itself: a later plan may choose another as good.
    private static func requireDone(
        _ plan: BalanceDescription,
        made: [PartitionName: [Int32]],
        awayBefore: [Int32],
        _ client: ClusterClient
    ) async throws {
        let unmade: [PlannedMove] = plan.moves.filter { made[$0.partition] != $0.target }
        // A long plan lists only its first moves.
        guard !unmade.isEmpty || made.count < plan.moveCount else { return }
        let what = "not all moves of the plan were made"
        let gone: [Int32] = await awayBrokers(client).filter { !awayBefore.contains($0) }
        guard gone.isEmpty else {
            throw ToolFailure(
                .refused,
                "\(what): broker \(Words.list(gone)) has gone away",
                advice: "Run this again when it is back or removed."
            )
        }
        let listed: [PartitionName] = try await client.reassignments().map(\.partition)
        // A broker may still list a move that this tool has made.
        let moving: Set<PartitionName> = Set(listed).subtracting(made.keys)
        guard let taken = unmade.first(where: { moving.contains($0.partition) }) else { return }
        throw ToolFailure(
            .refused,
            "\(what): somebody else moves \(taken.partition)",
            advice: "Run this again when martlet cluster status shows no more moves."
        )
    }

    /// The plan as it is carried out: moves to brokers without room count as blocked.
    private static func reduced(
        _ whole: BalanceDescription,
        by crowded: CrowdedBrokers
    ) -> BalanceDescription {
        var plan: BalanceDescription = whole
        plan.moves = crowded.allowed(whole.moves)
        plan.moveCount -= whole.moves.count - plan.moves.count
        for move in whole.moves {
            guard let reason = crowded.reason(against: move) else { continue }
            plan.blocked.append((partition: move.partition, reason: reason))
            plan.blockedCount += 1
        }
        return plan
    }

    /// Fails if brokers are left out for lack of room, and names the moves to them.
    private static func requireRoom(for moves: [PlannedMove], _ crowded: CrowdedBrokers) throws {
        guard !crowded.isEmpty else { return }
        let left: [PlannedMove] = moves.filter { crowded.reason(against: $0) != nil }
        let names: String = Decommission.some(of: left.map { "\($0.partition)" })
        if !left.isEmpty { Terminal.say(printable("  \(names): left out for lack of room")) }
        let advice = """
            A broker without room for its share gets no copies. Make room there and run this \
            again, or choose its copies with martlet cluster reassign.
            """
        throw ToolFailure(
            .refused,
            printable(crowded.what),
            advice: RoomShortage.advice(advice, for: crowded.shortages)
        )
    }

    /// Whether partitions are getting new copies; a plan leaves these out.
    private static func isCopying(_ client: ClusterClient) async throws -> Bool {
        try await client.reassignments().contains { !$0.adding.isEmpty }
    }

    private static func printEnd(_ isCopying: Bool, _ client: ClusterClient) async {
        let lines = await leftOut(isCopying, client)
        print(lines.isEmpty ? "the cluster is balanced" : lines.joined(separator: "\n"))
    }

    private static func awayBrokers(_ client: ClusterClient) async -> [Int32] {
        let known = Set(await client.brokerAddresses().keys)
        let online = try? await client.describe(topics: []).brokers.map(\.id)
        return online.map { known.subtracting($0).sorted() } ?? []
    }

    /// What a plan does not cover now, a line for each reason.
    private static func leftOut(_ isCopying: Bool, _ client: ClusterClient) async -> [String] {
        let away = await awayBrokers(client)
        var lines: [String] = []
        if !away.isEmpty {
            lines.append(
                "broker \(Words.list(away)) is away, and was left out with its partitions: "
                    + "run this again when it is back or removed"
            )
        }
        if isCopying {
            lines.append(
                "partitions that are still getting copies were left out: run this again later"
            )
        }
        return lines
    }
}

/// A plan as `--json` prints it; the lists hold at most the first thousand.
struct PlanJSON: Encodable {
    struct Move: Encodable {
        var topic: String
        var partition: Int32
        var replicas: [Int32]
        var target: [Int32]
    }

    struct Blocked: Encodable {
        var topic: String
        var partition: Int32
        var reason: String
    }

    var moves: [Move]
    var moveCount: Int
    var blocked: [Blocked]
    var blockedCount: Int
    /// Only of a balance: the brokers that it leaves out, with their partitions.
    var awayBrokers: [Int32]?
    /// Only of a balance: whether it leaves out partitions that are still getting copies.
    var copying: Bool?
    /// Only of a decommission: a sentence for each disk that its moves would overfill.
    var shortages: [String]?

    init(_ plan: BalanceDescription) {
        moves = plan.moves.map {
            Move(
                topic: $0.partition.topic,
                partition: $0.partition.partition,
                replicas: $0.replicas,
                target: $0.target
            )
        }
        moveCount = plan.moveCount
        blocked = plan.blocked.map { name, reason in
            Blocked(topic: name.topic, partition: name.partition, reason: reason)
        }
        blockedCount = plan.blockedCount
    }
}

/// Plans as people read them, and how they are carried out.
enum Plan {
    /// How many moves are shown; the rest is counted.
    private static let linesMax = 20

    static func show(_ plan: BalanceDescription, _ client: ClusterClient) async {
        for move in plan.moves.prefix(linesMax) { print(printable(line(move))) }
        if plan.moveCount > linesMax { print("  and \(plan.moveCount - linesMax) more") }
        let copies = plan.moves.reduce(0) { $0 + $1.adding.count }
        let leaders = plan.moves.count(where: \.isOnlyLeader)
        let moving = plan.moves.filter { !$0.isOnlyLeader }
        let sizes = moving.isEmpty ? [:] : await client.sizes(of: moving.map(\.partition))
        // A broker of an older release, or one that is away, tells no sizes.
        let isKnown = !moving.isEmpty && moving.allSatisfy { sizes[$0.partition] != nil }
        let bytes = moving.reduce(0.0) { sum, move in
            sum + Double(move.adding.count) * Double(max(0, sizes[move.partition] ?? 0))
        }
        let size = isKnown ? " (\(Words.bytes(Int(min(bytes, 1e18)))))" : ""
        let more = plan.moveCount > plan.moves.count ? " among the first \(plan.moves.count)" : ""
        print(
            "\(Words.count(copies, "copy", plural: "copies"))\(size) to move, "
                + "\(Words.count(leaders, "leader")) to change\(more)"
        )
    }

    private static func line(_ move: PlannedMove) -> String {
        guard move.isOnlyLeader else {
            return "  \(move.partition): brokers \(Words.list(move.replicas)) -> "
                + Words.list(move.target)
        }
        return "  \(move.partition): leader \(Words.list([move.target[0]])) instead of "
            + Words.list([move.replicas[0]])
    }

    /// Refuses moves whose new copies are larger than the free room of their disks.
    static func requireFit(
        _ moves: [PlannedMove],
        in cluster: ClusterDescription,
        advice: String,
        _ client: ClusterClient
    ) async throws {
        let shortages = await RoomShortage.find(for: moves, in: cluster, client)
        guard !shortages.isEmpty else { return }
        let list: String = shortages.map { $0.what }.joined(separator: "; ")
        throw ToolFailure(
            .refused,
            "new copies would not fit: \(printable(list))",
            advice: RoomShortage.advice(advice, for: shortages)
        )
    }

    /// Orders moves and waits for their end; gives those that failed, and why.
    static func carryOut(
        _ moves: [PlannedMove],
        _ client: ClusterClient
    ) async throws -> [(partition: PartitionName, error: String)] {
        // The move of a hidden topic would never be seen to end.
        let followed = moves.filter { !$0.isOnlyLeader }
        try await client.requireVisible(topics: followed.map(\.partition.topic))
        var failures: [(partition: PartitionName, error: String)] = []
        var begun: [ReassignmentWatch] = []
        let orders = moves.map { (partition: $0.partition, brokers: Optional($0.target)) }
        for (move, outcome) in zip(moves, try await client.reassign(orders)) {
            if let error = outcome.error {
                failures.append((move.partition, "cannot move \(move.partition): \(error)"))
            } else if !move.isOnlyLeader {
                begun.append(ReassignmentWatch(move.partition, to: move.target))
            }
        }
        for failure in try await Reassign.follow(begun, client) {
            failures.append((failure.partition, failure.failure.message))
        }
        return failures
    }
}
