import ArgumentParser
import FoundationEssentials
import KafkaClient
import ToolSupport

struct CanStop: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "can-stop",
        abstract: "Says whether a broker or controller may stop now.",
        usage: "martlet cluster can-stop <id> [--controller] [<option> ...]",
        discussion: """
            Ends with 0 if it may, and with 1 if partitions, or the controllers, would lose the \
            quorum that they have because another one is away or behind, or if partitions have \
            lost it already and need this broker to get it back; these are named. A copy on a \
            full disk does not count for a quorum, nor does a broker with writes that hang or an \
            expired peer certificate. A damaged copy is no substitute for a whole one. \
            While a copy is being moved, the answer may be no until that has ended. \
            It is also no for a broker that the cluster hears and this tool \
            does not, and if min.insync.replicas needs it until another one is back. It is no for \
            a daemon that would not start again because a reload has refused its settings. \
            A daemon that is asked to stop waits (stop_wait_ms) while there is a \
            quorum to be kept. For restarts one after the other:
            until martlet cluster can-stop 2; do sleep 1; done
            """
    )

    @Argument(help: "The broker's number; with --controller, the controller's.")
    var id: Int32

    @Flag(help: "Ask about a controller.")
    var controller = false

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        try await cluster.withClient("martlet-cluster") { client in
            if controller {
                var quorum = try await client.describeControllers()
                let entry = quorum.committed
                if !quorum.behind(entry, withoutController: id).isEmpty,
                    quorum.missing(withoutController: id).isEmpty
                {
                    // A sound controller, too, lacks the newest entry for a moment.
                    try await Task.sleep(for: .seconds(1))
                    quorum = try await client.describeControllers()
                }
                try judge(quorum, needing: entry)
            } else {
                try await judge(try await client.wholeSurvey(), client)
            }
        }
    }

    /// How many partitions are named; the rest is counted.
    private static let linesMax = 20
    /// How long copies are asked whether they have a vote; those that are left count as voters.
    ///
    /// Each question takes seconds while the machine of another copy does not answer.
    private static let askingMax = Duration.seconds(10)
    /// How many partitions are asked for their voters at the same time.
    private static let questionsMax = 16

    private func judge(_ description: ClusterDescription, _ client: ClusterClient) async throws {
        guard !description.unreachedBrokers.contains(id) else {
            print("no: broker \(id) does not answer here, though the cluster hears it")
            throw ExitCode(ToolStatus.refused.rawValue)
        }
        let holds = description.topics.flatMap(\.partitions).contains { $0.replicas.contains(id) }
        guard description.brokers.contains(where: { $0.id == id }) else {
            if !holds, await client.brokerAddresses()[id] == nil {
                throw ToolFailure(.usage, "there is no broker \(id)")
            }
            return print("yes: broker \(id) is away already")
        }
        let troubles = description.brokers.first { $0.id == id }?.condition?.troubles ?? []
        try judgeSettings(of: "broker \(id)", troubles)
        let lost = description.leaderlessPartitions(ofBroker: id)
        guard lost.isEmpty else {
            let partitions = "\(Words.count(lost.count, "partition")) of broker \(id)"
            print("no: \(partitions) \(lost.count == 1 ? "has" : "have") no leader now")
            return try refuse(because: lost)
        }
        let moves = try await client.knownReassignments()
        let partlyFull = description.brokers.filter {
            $0.condition?.fullDirectories.isEmpty == false
        }
        let disks = await client.directories(on: partlyFull)
        let end = ContinuousClock.now + Self.askingMax
        var risks = await partitionsAtRisk(description, moves, disks, client, until: end)[...]
        // A copy that is not in sync may have no vote at all. Each question is a request, and the
        // first copy that has one decides.
        while let risk = risks.first, risk.missing.contains(id), ContinuousClock.now < end,
            await client.isLearner(broker: id, of: risk.partition)
        {
            risks.removeFirst()
        }
        guard !risks.isEmpty else {
            try judgeSilence(description)
            try await judgeCertificates(description, client)
            let strict = try await judgeAcksAll(description, disks, client)
            let thin = description.thinPartitions(ofBroker: id)
            let kind = thin > 0 ? "partition with three copies or more" : "partition"
            print("yes: no \(kind) loses its quorum with broker \(id)")
            if strict > 0 {
                print(
                    "but \(Words.count(strict, "partition")) cannot be written with acks=all "
                        + "while it is away: \(minInsyncReplicas) asks for all copies"
                )
            }
            if thin > 0 {
                print(
                    "but \(Words.count(thin, "partition")) with one or two copies cannot be "
                        + "written, and perhaps not read, while it is away"
                )
            }
            return
        }
        print(
            "no: \(Words.count(risks.count, "partition")) would lose the quorum with broker \(id)"
        )
        try refuse(because: Array(risks))
    }

    /// Leaves out the copies of moves that wait for a broker, where the leaders vouch for that.
    ///
    /// The list of moves is no proof: a new copy gets its vote before the controllers hear of it.
    private func partitionsAtRisk(
        _ description: ClusterDescription,
        _ moves: [ReassignmentDescription],
        _ directories: [DirectoryDescription],
        _ client: ClusterClient,
        until end: ContinuousClock.Instant
    ) async -> [QuorumAtRisk] {
        let damaged = await client.damagedCopies(ofPartitionsOn: id, in: description)
        let risks = description.partitionsAtRisk(
            withoutBroker: id,
            moves: moves,
            directories: directories,
            damaged: damaged
        )
        let answering = description.brokers.map(\.id)
        let waiting = Set(
            moves.filter { !$0.adding.allSatisfy(answering.contains) }.map(\.partition)
        )
        var names = risks.map(\.partition).filter(waiting.contains)[...]
        var voters: [PartitionName: [Int32]] = [:]
        while !names.isEmpty, ContinuousClock.now < end {
            let some = Array(names.prefix(Self.questionsMax))
            names.removeFirst(some.count)
            voters.merge(await client.steadyVoters(of: some)) { $1 }
        }
        guard !voters.isEmpty else { return risks }
        return description.partitionsAtRisk(
            withoutBroker: id,
            moves: moves,
            steadyVoters: voters,
            directories: directories,
            damaged: damaged
        )
    }

    /// Refuses if waiting helps; gives the number of partitions that always need all their copies.
    private func judgeAcksAll(
        _ description: ClusterDescription,
        _ directories: [DirectoryDescription],
        _ client: ClusterClient
    ) async throws -> Int {
        let names = description.topics.map(\.name)
        guard !names.isEmpty else { return 0 }
        let values = try await client.values(of: minInsyncReplicas, ofTopics: names)
        let all = description.partitionsLosingAcksAll(
            withoutBroker: id,
            copiesMin: values.compactMapValues { Int($0) },
            directories: directories
        )
        let risks = all.filter { !$0.missing.isEmpty || !$0.full.isEmpty }
        if !risks.isEmpty {
            let count = Words.count(risks.count, "partition")
            print("no: \(count) would fall below \(minInsyncReplicas) without broker \(id)")
            try refuse(because: risks)
        }
        return all.count
    }

    private func judgeCertificates(
        _ description: ClusterDescription,
        _ client: ClusterClient
    ) async throws {
        // A broker whose certificate has expired has a trouble: the others need not be asked.
        let troubled = description.brokers.filter { $0.condition?.troubles.isEmpty == false }
        let addresses = await client.brokerAddresses().filter { address in
            troubled.contains { $0.id == address.key }
        }
        let cutOff = description.cutOff(
            withoutBroker: id,
            await client.certificates(of: addresses),
            now: Int64(Date.now.timeIntervalSince1970)
        )
        guard !cutOff.isEmpty else { return }
        throw no(
            "partitions may find no leader without broker \(id) "
                + "(peer certificate expired: \(Words.list(cutOff)); see martlet cluster doctor)"
        )
    }

    /// Refuses while another broker may have a full disk, damaged copies or writes that hang.
    private func judgeSilence(_ description: ClusterDescription) throws {
        let silent = description.brokers.first { $0.id != id && $0.condition?.isSilent == true }
        if let silent { throw no("broker \(silent.id) has not said how it is") }
    }

    /// Refuses to let a daemon stop that would stay down; only the words of a trouble tell that.
    private func judgeSettings(of daemon: String, _ troubles: [DaemonTrouble]) throws {
        guard troubles.contains(where: { $0.what.hasSuffix("refused at the last reload") }) else {
            return
        }
        throw no(
            "\(daemon) would not start again (its settings file was refused; "
                + "see martlet cluster doctor)"
        )
    }

    /// Prints a refusal, and returns the status to end with.
    private func no(_ reason: String) -> ExitCode {
        print(AdvisedCommands.naming(in: "no: \(reason)"))
        return ExitCode(ToolStatus.refused.rawValue)
    }

    private func refuse(because risks: [QuorumAtRisk]) throws {
        for risk in risks.prefix(Self.linesMax) {
            var line = "  \(risk.partition)"
            if !risk.missing.isEmpty { line += " (away or behind: \(Words.list(risk.missing)))" }
            if !risk.full.isEmpty { line += " (disk full: \(Words.list(risk.full)))" }
            if !risk.damaged.isEmpty { line += " (damaged: \(Words.list(risk.damaged)))" }
            print(line)
        }
        if risks.count > Self.linesMax { print("  and \(risks.count - Self.linesMax) more") }
        throw ExitCode(ToolStatus.refused.rawValue)
    }

    private func judge(_ quorum: QuorumDescription, needing entry: Int64) throws {
        guard let known = quorum.controllers.first(where: { $0.id == id }) else {
            throw ToolFailure(.usage, "there is no controller \(id)")
        }
        let name = "controller \(id)"
        try judgeSettings(of: name, quorum.troubles.filter { $0.what.contains(" \(name) ") })
        let missing = quorum.missing(withoutController: id)
        guard missing.isEmpty else {
            throw no(
                "the controllers would lose their quorum with controller \(id) "
                    + "(away: \(Words.list(missing)))"
            )
        }
        let behind = quorum.behind(entry, withoutController: id)
        guard behind.isEmpty else {
            throw no(
                "the controllers could store no changes without controller \(id) "
                    + "(away or behind: \(Words.list(behind)); see martlet cluster doctor)"
            )
        }
        let cutOff = quorum.cutOff(withoutController: id)
        guard cutOff.isEmpty else {
            throw no(
                "the controllers could elect no leader without controller \(id) "
                    + "(certificate refused: \(Words.list(cutOff)); see martlet cluster doctor)"
            )
        }
        guard known.isActive else { return print("yes: controller \(id) is away already") }
        guard known.isVoter, quorum.controllers.filter(\.isVoter).count <= 2 else {
            return print("yes: the controllers keep their quorum without controller \(id)")
        }
        print("yes: with fewer than three controllers, there is no better time to stop one")
        print("but nothing can be changed in the cluster while it is away")
    }
}
