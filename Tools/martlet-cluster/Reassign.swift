import ArgumentParser
import ClusterView
import KafkaClient
import Model
import ToolSupport

struct Reassign: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "reassign",
        abstract: "Moves partitions' copies to other brokers, while clients go on.",
        usage: """
            martlet cluster reassign <topic>[/<n>] ... --to <broker,...> [<option>]
            martlet cluster reassign <topic>[/<n>] ... --cancel [<option>]
            """,
        discussion: """
            The new copies are filled first; those that are to go are deleted last. Of a whole \
            topic each partition gets the brokers in another order, so that leaders spread. A \
            tool that is interrupted stops nothing: --cancel does. A partition without a leader \
            is named and not waited for: what was ordered, a cancellation too, is done once it \
            has one. Fewer copies than before are made only after a question, or with --yes. \
            A copy that stays alone is first read to its end, so that the others can repair it. \
            If a move stands still, the command says why, or where to look, and goes on waiting. \
            Nothing is moved if new copies, with a margin for the write-ahead log, are larger \
            than the free room of their disks.
            """
    )

    @Argument(help: "Topics, or partitions of topics.", transform: TopicPlace.parse)
    var places: [TopicPlace]

    @Option(
        name: .customLong("to"),
        help: ArgumentHelp("The brokers, the preferred leader first.", valueName: "broker,...")
    )
    var brokers: String?

    @Flag(help: "Go back to where the copies were before.")
    var cancel = false

    @Flag(inversion: .prefixedNo, help: "Wait until all copies have moved.")
    var wait = true

    @Flag(help: "Do not ask.")
    var yes = false

    @Flag(help: "Move even if new copies do not seem to fit their disks.")
    var force = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard (brokers == nil) == cancel else {
            throw ValidationError("give either --to BROKER,... or --cancel")
        }
        guard !force || !cancel else { throw ValidationError("--force needs --to") }
        if let brokers { _ = try Self.list(brokers) }
    }

    private static func list(_ text: String) throws -> [Int32] {
        let ids = text.split(separator: ",", omittingEmptySubsequences: false).map { Int32($0) }
        let known = ids.compactMap { $0 }
        guard known.count == ids.count, Set(known).count == known.count,
            known.allSatisfy({ $0 >= 0 })
        else {
            throw ValidationError("--to takes different brokers' numbers such as 1,2,4")
        }
        return known
    }

    func perform() async throws {
        let target = try brokers.map { try Self.list($0) }
        try await cluster.withClient("martlet-cluster") { client in
            try await client.requireCurrentMetadata()
            var moves: [(partition: PartitionName, brokers: [Int32]?)] = []
            for place in places {
                moves += try await Self.moves(of: place.topic, place.partition, to: target, client)
            }
            guard !moves.isEmpty else { return print("nothing is under way") }
            // Else their copies could not be counted, and their moves would never be seen to end.
            try await client.requireVisible(topics: places.map(\.topic))
            if let target { await warnOfAcksAll(with: target.count, client) }
            if let target { try await lookAtRoom(target, moves.map(\.partition), client) }
            if let target, !yes { try await ask(moves.map(\.partition), target.count, client) }
            let draining = cancel ? await Self.leavingDecommissioned(client) : [:]
            let unled = await Self.withoutLeader(among: Array(draining.keys), client)
            var begun: [ReassignmentWatch] = []
            var firstError: (any Error)?
            for (move, outcome) in zip(moves, try await client.reassign(moves)) {
                if let error = outcome.error {
                    Terminal.say("martlet cluster: cannot move '\(move.partition)'")
                    firstError = firstError ?? error
                } else if let found = unled[move.partition] {
                    // It needs a leader or a recovery first, and a new target would prevent that.
                    Terminal.say("martlet cluster: '\(move.partition)' cannot go back yet")
                    let watch = ReassignmentWatch(move.partition, to: nil)
                    firstError = firstError ?? Self.leaderless(watch, away: found.offline)
                } else if let broker = draining[move.partition] {
                    Terminal.say("martlet cluster: '\(move.partition)' will move again")
                    firstError = firstError ?? Self.stillLeaving(broker)
                } else {
                    begun.append(ReassignmentWatch(move.partition, to: move.brokers))
                }
            }
            if wait {
                let failures = try await Self.follow(begun, client).map(\.failure)
                for failure in failures.dropFirst(firstError == nil ? 1 : 0) {
                    Terminal.say("martlet cluster: \(failure.message)")
                }
                firstError = firstError ?? failures.first
            } else {
                for move in begun { print("\(move.partition): the order is given") }
            }
            if let firstError { throw firstError }
        }
    }

    /// The moves away from decommissioned brokers, each with such a broker.
    ///
    /// If one is cancelled, the controllers order it again.
    private static func leavingDecommissioned(_ client: ClusterClient) async
        -> [PartitionName: Int32]
    {
        let leaving = await client.leavingBrokers()
        guard !leaving.isEmpty, let moves = try? await client.reassignmentsByName() else {
            return [:]
        }
        return moves.compactMapValues { $0.removing.first(where: leaving.contains) }
    }

    /// Those of the partitions that have no leader.
    private static func withoutLeader(
        among names: [PartitionName],
        _ client: ClusterClient
    ) async -> [PartitionName: PartitionDescription] {
        let topics = Set(names.map(\.topic)).sorted()
        guard !topics.isEmpty, let cluster = try? await client.survey(topics: topics) else {
            return [:]
        }
        return cluster.partitionsByName.filter { $0.value.leader < 0 && names.contains($0.key) }
    }

    private static func stillLeaving(_ broker: Int32) -> ToolFailure {
        ToolFailure(
            .refused,
            "broker \(broker) is decommissioned, so its copies do not stay there",
            advice: """
                Choose their place with --to. Or let the broker stay, and then cancel the move \
                again: martlet cluster decommission \(broker) --cancel
                """
        )
    }

    /// Names the topics that ask for more copies than they would have: the cluster allows that.
    private func warnOfAcksAll(with copies: Int, _ client: ClusterClient) async {
        let names = Set(places.map(\.topic)).sorted()
        let values = try? await client.values(of: minInsyncReplicas, ofTopics: names)
        let topics = (try? await client.describe(topics: names).topics) ?? []
        for topic in topics {
            let least = values?[topic.name].flatMap { Int($0) }
            if let remark = topic.refusalOfAcksAll(copiesMin: least, copies: copies) {
                let what = "after the move, '\(topic.name)' is not writable \(remark)"
                Terminal.say("martlet cluster: warning: \(what)")
            }
        }
    }

    /// Refuses copies that do not fit, and names brokers that get one although they are full.
    private func lookAtRoom(
        _ target: [Int32],
        _ partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws {
        let topics = Set(partitions.map(\.topic)).sorted()
        guard let cluster = try? await client.survey(topics: topics) else { return }
        let described = cluster.partitionsByName
        if !force {
            let moves = partitions.compactMap { name -> PlannedMove? in
                guard let replicas = described[name]?.replicas else { return nil }
                return PlannedMove(partition: name, replicas: replicas, target: target)
            }
            let advice = """
                Make room there, move fewer partitions, or choose other brokers. --force moves \
                all the same: that may fill the disk, and then the move waits.
                """
            try await Plan.requireFit(moves, in: cluster, advice: advice, client)
        }
        for broker in cluster.brokers where broker.condition?.isFull == true {
            guard target.contains(broker.id),
                partitions.contains(where: { described[$0]?.replicas.contains(broker.id) == false })
            else { continue }
            Terminal.say(
                "martlet cluster: warning: the disk of broker \(broker.id) is full. The move takes "
                    + "its last room, and may wait for more; --cancel takes it back"
            )
        }
    }

    /// Asks whether partitions are to have fewer copies than now.
    private func ask(
        _ partitions: [PartitionName],
        _ copies: Int,
        _ client: ClusterClient
    ) async throws {
        let topics = Set(partitions.map(\.topic)).sorted()
        let cluster = try await client.describe(topics: topics)
        let described = cluster.partitionsByName
        // Copies that are only coming do not count yet. Nor do those count that are given up
        // already, such as the new copy of a cancelled move.
        let ongoing = try await client.reassignmentsByName()
        let counts = partitions.compactMap { name -> Int? in
            guard let replicas = described[name]?.replicas else { return nil }
            guard let move = ongoing[name] else { return replicas.count }
            let present: Int = replicas.count { !move.adding.contains($0) }
            let wanted: Int = move.replicas.count { !move.removing.contains($0) }
            return min(present, wanted)
        }.filter { $0 > copies }
        guard let most = counts.max() else { return }
        let risk =
            switch copies {
            case 1: ": what is on it is lost with its disk"
            case 2: ": while one of them is away, nothing can be written or read"
            default: ""
            }
        let partitions = Words.count(counts.count, "partition")
        let left = Words.count(copies, "copy", plural: "copies")
        Terminal.say("\(partitions) would have \(left) instead of \(most)\(risk).")
        guard Terminal.confirm("Give up the other copies?") else {
            throw ToolFailure(.refused, "nothing was moved")
        }
        try await client.refuseNewTopics(among: topics, shown: cluster.topics)
    }

    /// The moves of one partition, or of all partitions that can be moved so.
    private static func moves(
        of topic: String,
        _ partition: Int32?,
        to target: [Int32]?,
        _ client: ClusterClient
    ) async throws -> [(partition: PartitionName, brokers: [Int32]?)] {
        if let partition { return [(PartitionName(topic, partition), target)] }
        if target == nil {
            // Only moves that are under way are cancelled. If there is none, the name may be wrong.
            let all = try await client.reassignments().map(\.partition)
            let names = all.filter { $0.topic == topic }
            guard names.isEmpty else { return names.map { ($0, nil) } }
        }
        let partitions: [PartitionDescription]
        do throws(KafkaClientError) {
            partitions = try await client.describe(topic: topic).partitions
        } catch {
            throw error.namingPartition
        }
        guard let target else { return [] }
        return partitions.map { partition in
            let turn = Int(partition.id) % target.count
            return (
                PartitionName(topic, partition.id), Array(target[turn...] + target[..<turn])
            )
        }
    }

    /// Says how moves go on, until each is over or cannot go on; why not, for those that cannot.
    static func follow(
        _ moves: [ReassignmentWatch],
        _ client: ClusterClient
    ) async throws -> [(partition: PartitionName, failure: ToolFailure)] {
        var moves = moves
        var said: [PartitionName: String] = [:]
        var failures: [(partition: PartitionName, failure: ToolFailure)] = []
        let topics = Array(Set(moves.map(\.partition.topic)))
        var ids: [String: UniqueID] = [:]
        var unled: Set<PartitionName> = []
        var look = 0
        var stalls = StallWatch()
        while !moves.isEmpty {
            look += 1
            // Who leads is known to the leaders alone: to ask all of them takes longer.
            let isSurveyed = look % looksPerSurvey == 0
            let cluster =
                isSurveyed
                ? try await client.survey() : try await client.describe(topics: topics)
            let ongoing = try await client.reassignmentsByName()
            let described = cluster.partitionsByName
            let deleted = deletedTopics(in: cluster, ids: &ids)
            var left: [ReassignmentWatch] = []
            for var move in moves {
                let name = move.partition
                guard let found = described[name], !deleted.contains(name.topic) else {
                    // A broker that cannot tell yet says something else.
                    if deleted.contains(name.topic) {
                        failures.append((name, ToolFailure(.refused, "\(name) was deleted")))
                    } else {
                        left.append(move)
                    }
                    continue
                }
                // Between surveys, a broker calls copies in sync even if nobody leads them.
                if isSurveyed { unled.remove(name) }
                if isSurveyed, found.leader < 0 { unled.insert(name) }
                let inSync = found.leader < 0 || unled.contains(name) ? [] : found.inSync
                switch move.look(ongoing[name], found, isSurveyed: isSurveyed) {
                case .ongoing(let state):
                    let now = progress(state, inSync: inSync) + absence(state, cluster)
                    if now != said[name] { print(now) }
                    said[name] = now
                    let goesBack = move.brokers == nil && isSurveyed && found.leader >= 0
                    if goesBack, let failure = lackOfWayBack(state, cluster) {
                        failures.append((name, failure))
                    } else {
                        left.append(move)
                    }
                case .unclear: left.append(move)
                case .finished: print("\(name) is on brokers \(Words.list(found.replicas))")
                case .overruled: failures.append((name, overruled(name, found)))
                case .leaderless:
                    failures.append((name, leaderless(move, away: found.offline)))
                }
            }
            moves = left
            let awaited: [ReassignmentDescription] = left.compactMap { ongoing[$0.partition] }
            await stalls.sayWhy(client) { awaited }
            if !moves.isEmpty { try await Task.sleep(for: .milliseconds(200)) }
        }
        return failures
    }

    /// The topics that are gone, even if new ones have their names by now.
    ///
    /// - Parameter ids: what each name stood for when it was first seen.
    private static func deletedTopics(
        in cluster: ClusterDescription,
        ids: inout [String: UniqueID]
    ) -> Set<String> {
        for topic in cluster.topics where ids[topic.name] == nil && topic.id != .zero {
            ids[topic.name] = topic.id
        }
        return Set(cluster.topics.filter { $0.isUnknown || $0.replaces(ids[$0.name]) }.map(\.name))
    }

    /// Every so many looks, all brokers are asked who leads; 3 s.
    private static let looksPerSurvey = 15

    private static func overruled(
        _ name: PartitionName,
        _ found: PartitionDescription
    ) -> ToolFailure {
        // Not as advice: that is shown for only one failure, and the rest would read as success.
        ToolFailure(
            .refused,
            "\(name) is on brokers \(Words.list(found.replicas)): somebody else has moved it"
        )
    }

    private static func leaderless(_ move: ReassignmentWatch, away: [Int32]) -> ToolFailure {
        let name = move.partition
        let order = move.brokers == nil ? "cancellation" : "move"
        // The list of moves does not tell which copies were filled, or have a vote.
        let first =
            away.isEmpty ? "See martlet cluster doctor" : "Bring back broker \(Words.list(away))"
        return ToolFailure(
            .refused,
            "\(name) has no leader, so nothing moves; the \(order) is kept until it has one",
            advice: """
                \(first). If most copies are lost for ever: \
                \(move.brokers == nil ? "" : "--cancel, then ")\
                martlet topic recover \(ShellWord.topic("\(name.topic)/\(name.partition)"))
                """
        )
    }

    /// Why a cancellation would wait for ever: the move only fills copies where they were, as after
    /// a recovery, and half of their brokers or more are away.
    private static func lackOfWayBack(
        _ move: ReassignmentDescription,
        _ cluster: ClusterDescription
    ) -> ToolFailure? {
        let away = absentTargets(move, cluster)
        guard move.adding.isEmpty, move.removing.isEmpty, away.count * 2 >= move.replicas.count
        else { return nil }
        return ToolFailure(
            .refused,
            "\(move.partition) has nothing to go back to: its copies wait for broker "
                + Words.list(away),
            advice: "Start these brokers, with empty disks if need be, or choose others with --to."
        )
    }

    private static func absentTargets(
        _ move: ReassignmentDescription,
        _ cluster: ClusterDescription
    ) -> [Int32] {
        let online: [Int32] = cluster.brokers.map(\.id) + cluster.unreachedBrokers
        return move.replicas.filter { !move.removing.contains($0) && !online.contains($0) }
    }

    /// Names the brokers of a move's target that are away; else it would look like a long copying.
    private static func absence(
        _ move: ReassignmentDescription,
        _ cluster: ClusterDescription
    ) -> String {
        let away = absentTargets(move, cluster)
        return away.isEmpty ? "" : "; broker \(Words.list(away)) is away"
    }

    /// What is still to be done for a move.
    static func progress(_ move: ReassignmentDescription, inSync: [Int32]) -> String {
        var text = "\(move.partition): copies on \(Words.list(move.replicas))"
        text += ", in sync \(Words.list(inSync))"
        if !move.adding.isEmpty { text += ", adding \(Words.list(move.adding))" }
        if !move.removing.isEmpty { text += ", removing \(Words.list(move.removing))" }
        return text
    }
}

extension ClusterDescription {
    /// All partitions, for those who look many of them up.
    var partitionsByName: [PartitionName: PartitionDescription] {
        var found: [PartitionName: PartitionDescription] = [:]
        for topic in topics {
            for partition in topic.partitions {
                found[PartitionName(topic.name, partition.id)] = partition
            }
        }
        return found
    }
}

extension ClusterClient {
    fileprivate func reassignmentsByName() async throws -> [PartitionName: ReassignmentDescription]
    {
        Dictionary(try await reassignments().map { ($0.partition, $0) }) { $1 }
    }
}
