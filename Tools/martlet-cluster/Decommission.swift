import ArgumentParser
import ClusterView
import KafkaClient
import ToolSupport

struct Decommission: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "decommission",
        abstract: "Moves everything away from a broker and removes it from the cluster.",
        usage: """
            martlet cluster decommission <id> [--dry-run] [<option> ...]
            martlet cluster decommission <id> --cancel [<option> ...]
            """,
        discussion: """
            The broker gets no new copies from now on, and its copies move to the others, a few \
            at a time, while clients go on. The controllers do that: a tool that is interrupted \
            stops nothing, and the same command shows how far it is. When the broker is empty, \
            the cluster removes it, and brokerd ends there. --cancel lets the broker stay, or come \
            back when it is started again; its copies come back with martlet cluster balance. \
            If copies would not fit the disks that they go to, the command warns and goes on, and \
            a dry run ends with status 1. --json needs --dry-run.
            """
    )

    @Argument(help: "The broker's number.")
    var id: Int32

    @Flag(help: "Let the broker stay.")
    var cancel = false

    @Flag(name: .customLong("dry-run"), help: "Only show what would move, and what cannot.")
    var isDryRun = false

    @Flag(inversion: .prefixedNo, help: "Wait until the broker is removed.")
    var wait = true

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard id >= 0 else { throw ValidationError("a broker's number is 0 or more") }
        guard isDryRun || !output.json else { throw ValidationError("--json needs --dry-run") }
        guard !cancel || !isDryRun else {
            throw ValidationError("--cancel and --dry-run do not go together")
        }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-cluster") { client in
            if cancel {
                let isKnown = try await client.recommission(id).isKnown
                return print(
                    isKnown
                        ? "broker \(id) stays, and may get copies again"
                        : "broker \(id) is removed already; if it comes back, it may get copies"
                )
            }
            if isDryRun { return try await show(try await client.plan(.broker(id)), client) }
            // Asked first: later plans leave out the moves that have begun.
            if let plan = try? await client.plan(.broker(id)),
                let lack = lackOfRoom(await shortages(in: plan, client))
            {
                // It may be urgent, and what fits should not wait for the rest.
                Terminal.say("martlet cluster: warning: \(lack.message)")
                if let advice = lack.advice { Terminal.say("  \(advice)") }
            }
            try await follow(try await client.decommission(id), client)
        }
    }

    private func show(_ plan: BalanceDescription, _ client: ClusterClient) async throws {
        let found: [RoomShortage] = await shortages(in: plan, client)
        if output.isJSON(cluster) {
            var json = PlanJSON(plan)
            json.shortages = found.map { $0.what }
            try Terminal.put(json: json)
        } else if plan.moveCount > 0 {
            await Plan.show(plan, client)
        } else if plan.blockedCount == 0 {
            print(state(plan))
        }
        if let stalled = await stalledMoves(client) { Terminal.say(stalled) }
        if let lack = lackOfRoom(found) {
            guard plan.blockedCount > 0 else { throw lack }
            Terminal.say("martlet cluster: \(lack.message)")
        }
        guard plan.blockedCount == 0 else { throw failure(plan) }
    }

    /// The disks that the plan would overfill; none where the brokers do not tell.
    private func shortages(
        in plan: BalanceDescription,
        _ client: ClusterClient
    ) async -> [RoomShortage] {
        let topics: [String] = Set<String>(plan.moves.map { $0.partition.topic }).sorted()
        guard !topics.isEmpty, let survey = try? await client.survey(topics: topics) else {
            return []
        }
        return await RoomShortage.find(for: plan.moves, in: survey, client)
    }

    private func lackOfRoom(_ shortages: [RoomShortage]) -> ToolFailure? {
        guard !shortages.isEmpty else { return nil }
        let list: String = shortages.map { $0.what }.joined(separator: "; ")
        let advice = """
            A decommission goes on all the same: it may fill that disk, and then waits. Make room \
            there, or send these copies elsewhere, before or meanwhile: martlet cluster reassign \
            NAME/N --to BROKERS
            """
        return ToolFailure(.refused, "new copies would not fit: \(printable(list))", advice: advice)
    }

    /// Names the moves of this broker's partitions that wait for brokers, leaders or room, if any.
    ///
    /// The plan leaves out what moves already, so it does not call these blocked.
    ///
    /// - Parameter isQueued: whether moves wait for their turn, which any other move may hold up.
    private func stalledMoves(_ client: ClusterClient, isQueued: Bool = false) async -> String? {
        guard let moves = try? await client.reassignments(), !moves.isEmpty,
            let online = try? await client.describe(topics: []).brokers.map(\.id)
        else { return nil }
        var (names, awaited) = ([String](), Set<Int32>())
        for move in moves where move.replicas.contains(id) {
            let old = move.replicas.filter { !move.adding.contains($0) }
            let oldAway = old.filter { !online.contains($0) }
            // A copy that was to come to this broker gets another target.
            var needed = move.adding.filter { $0 != id && !online.contains($0) }
            if 2 * oldAway.count >= old.count { needed += oldAway }
            // The copies that stay need a majority, too. If this broker is one of those that are
            // away, the move gets another target.
            let new = move.replicas.filter { !move.removing.contains($0) }
            let newAway = new.filter { !online.contains($0) }
            if 2 * newAway.count >= new.count, !newAway.contains(id) { needed += newAway }
            if !needed.isEmpty { names.append("\(move.partition)") }
            awaited.formUnion(needed)
        }
        let named = Set(names)
        let relevant = moves.filter { isQueued || $0.replicas.contains(id) }
        let rest = relevant.filter { !named.contains("\($0.partition)") }
        let leaderless = await Self.leaderless(among: rest, online: online, client)
        let full = await withoutRoom(among: relevant, client)
        let away =
            "  \(Self.some(of: names)): the move waits while broker "
            + "\(Words.list(awaited.sorted())) is away; martlet cluster doctor says what to do"
        let lines: [String] = [names.isEmpty ? nil : away, leaderless, full].compactMap { $0 }
        return lines.isEmpty ? nil : lines.joined(separator: "\n")
    }

    /// Names the moves to brokers whose disks have filled up since; nil if there are none.
    private func withoutRoom(
        among moves: [ReassignmentDescription],
        _ client: ClusterClient
    ) async -> String? {
        guard !moves.isEmpty, let all = try? await client.survey(topics: []).brokers
        else { return nil }
        // A copy that was to come to this broker gets another target.
        let others = all.filter { $0.id != id }
        let stalled = moves.filter { !$0.fullTakers(among: others).isEmpty }
        guard !stalled.isEmpty else { return nil }
        let full = Set(stalled.flatMap { $0.fullTakers(among: others) }).sorted()
        let names = Self.some(of: stalled.map { "\($0.partition)" })
        return "  \(names): the move waits while the disk of broker \(Words.list(full)) is full; "
            + "martlet cluster doctor says what to do"
    }

    /// Names the moves whose partitions have no leader; nil if all have one.
    ///
    /// Counting brokers does not find them all: a copy may have lost its vote already, or its data.
    private static func leaderless(
        among moves: [ReassignmentDescription],
        online: [Int32],
        _ client: ClusterClient
    ) async -> String? {
        let topics = Set(moves.map(\.partition.topic)).sorted()
        guard !topics.isEmpty, let found = try? await client.survey(topics: topics).partitionsByName
        else { return nil }
        let stalled = moves.filter { (found[$0.partition]?.leader ?? 0) < 0 }
        guard !stalled.isEmpty else { return nil }
        let names = Self.some(of: stalled.map { "\($0.partition)" })
        let away = Set(stalled.flatMap(\.replicas)).subtracting(online).sorted()
        let back = away.isEmpty ? "" : "bring back broker \(Words.list(away)), or else "
        return "  \(names): the move waits for a leader; "
            + "\(back)martlet cluster doctor says what to do"
    }

    private func state(_ plan: BalanceDescription) -> String {
        if !plan.isKnown { return "broker \(id) is removed from the cluster" }
        if plan.copyCount > 0 {
            return "broker \(id) has \(Words.count(plan.copyCount, "copy", plural: "copies"))"
        }
        return "broker \(id) is empty"
    }

    /// Says how the broker gets empty, until it is or nothing can move any more.
    private func follow(_ begun: BalanceDescription, _ client: ClusterClient) async throws {
        var plan = begun
        var said = ""
        var (sameLooks, idleLooks) = (0, 0)
        var saidStalled: String?
        var stalls = StallWatch()
        while plan.isKnown, plan.copyCount > 0 {
            let now = state(plan)
            if now != said { print(now) }
            sameLooks = now == said ? sameLooks + 1 : 0
            idleLooks = now == said && plan.moveCount == 0 ? idleLooks + 1 : 0
            said = now
            guard wait else {
                if plan.blockedCount > 0, plan.moveCount == 0 { throw failure(plan) }
                return print("the controllers go on by themselves")
            }
            if sameLooks > 0, sameLooks.isMultiple(of: Self.idleLooksMax) {
                let stalled = await stalledMoves(client, isQueued: plan.moveCount > 0)
                if let stalled, stalled != saidStalled { Terminal.say(stalled) }
                saidStalled = stalled
            }
            if saidStalled == nil {
                let isQueued: Bool = plan.moveCount > 0
                await stalls.sayWhy(client) { await awaitedMoves(client, isQueued: isQueued) }
            }
            // What is blocked may wait for a move that is under way.
            if plan.blockedCount > 0, idleLooks >= Self.idleLooksMax { throw failure(plan) }
            try await Task.sleep(for: .milliseconds(500))
            plan = try await look(client)
        }
        for _ in 0..<Self.removalLooksMax where plan.isKnown {
            try await Task.sleep(for: .milliseconds(500))
            plan = try await look(client)
        }
        print(state(plan))
        if plan.isKnown {
            // One of an older release, or the only one.
            print("it runs on: stop brokerd there, and the cluster removes it")
        }
    }

    /// The moves of this broker's partitions; without any, those behind which they are queued.
    private func awaitedMoves(
        _ client: ClusterClient,
        isQueued: Bool
    ) async -> [ReassignmentDescription] {
        let all: [ReassignmentDescription] = (try? await client.reassignments()) ?? []
        let own: [ReassignmentDescription] = all.filter { $0.replicas.contains(id) }
        return own.isEmpty && isQueued ? all : own
    }

    /// How far it is; the controllers also make a plan for a broker that stays.
    private func look(_ client: ClusterClient) async throws -> BalanceDescription {
        let plan = try await client.plan(.broker(id))
        guard plan.isKnown, !plan.leavingBrokers.contains(id) else { return plan }
        throw ToolFailure(
            .refused,
            "broker \(id) stays: somebody has cancelled its decommission",
            advice: "Moves that have begun go on; martlet cluster balance brings copies back."
        )
    }

    /// How often to poll for the removal of an empty broker; 10 s in all.
    private static let removalLooksMax = 20

    /// After this many polls without a change, nothing moves any more; 5 s in all.
    private static let idleLooksMax = 10

    /// How many partitions are named for each reason.
    private static let namesMax = 5

    static func some(of names: [String]) -> String {
        let more = names.count - namesMax
        let first = names.prefix(namesMax).joined(separator: ", ")
        return more > 0 ? "\(first) and \(more) more" : first
    }

    private func failure(_ plan: BalanceDescription) -> ToolFailure {
        var reasons: [(text: String, partitions: [String])] = []
        for (partition, reason) in plan.blocked {
            if let place = reasons.firstIndex(where: { $0.text == reason }) {
                reasons[place].partitions.append("\(partition)")
            } else {
                reasons.append((reason, ["\(partition)"]))
            }
        }
        for (text, partitions) in reasons {
            Terminal.say("  \(Self.some(of: partitions)): \(text)")
        }
        return ToolFailure(
            .refused,
            "\(Words.count(plan.blockedCount, "partition")) cannot leave broker \(id)",
            advice: isDryRun
                ? nil
                : """
                They move as soon as they can. To let the broker stay: \
                martlet cluster decommission \(id) --cancel
                """
        )
    }
}
