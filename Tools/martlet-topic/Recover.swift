import ArgumentParser
import KafkaClient
import Model
import ToolSupport

struct Recover: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Restarts partitions that have lost most or all copies for ever.",
        usage: "martlet topic recover <topic>[/<n>] ... [<option> ...]",
        discussion: """
            Such a partition has no leader, and never will have one: what is left is no majority. \
            Shows what each copy holds and what may be missing, asks, and lets the best copy that \
            is left go on alone. The others are replaced, and what they hold is deleted should \
            they come back: never use this while a broker is only away. It is refused while the \
            broker of a copy that does not answer is known to run. Of a topic without a \
            number, the partitions without a leader are meant.

            The best copy is the newest one. The others are deleted even if they answer. So if \
            several are left, they are read first, and repair each other. If one stays damaged, \
            the partition is not recovered. A single copy is not read first, and may be damaged.

            Consumer groups that have read beyond the best copy are set back to its end. For one \
            that has members, the command is shown that does it once they are stopped, and \
            the status is 1. It is 1, too, if not all groups can be asked: run the command again \
            when they can.

            If no copy is left, --empty lets a partition begin again without records, at the \
            highest offset that a consumer group has committed for it. That is refused while a \
            copy may still be used: first start its brokers with new disks, or decommission them.
            """
    )

    @Argument(help: "Topics, or partitions of topics.", transform: TopicPlace.parse)
    var places: [TopicPlace]

    @Flag(help: "Give up all records: no copy is left.")
    var empty = false

    @Option(help: ArgumentHelp("With --empty: the offset to begin at.", valueName: "offset"))
    var firstOffset: Int64?

    @Flag(help: "Do not read the copies first; keep the best one even if it is damaged.")
    var noVerify = false

    @Flag(help: "Do not ask.")
    var yes = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard let firstOffset else { return }
        guard empty else { throw ValidationError("--first-offset needs --empty") }
        guard firstOffset >= 0 else { throw ValidationError("an offset is 0 or more") }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-topic") { client in
            let partitions = try await wanted(client)
            let isFinished = if empty { true } else { try await finishEarlierRun(client) }
            guard !partitions.isEmpty else {
                guard isFinished else { throw Self.groupsLeft }
                return print("every partition has a leader")
            }
            if empty { return try await beginAgain(partitions, client) }
            let copies = try await Self.show(partitions, client)
            let ends = copies.compactMapValues(\.bestEnd)
            guard !ends.isEmpty else {
                throw ToolFailure(
                    .refused,
                    "there is no copy to start from now",
                    advice: """
                        Start a broker that has one, or mount its disk. Restart one whose copy is \
                        only stopped (up to 0.10.4 it "finds no copy"). If all are lost for ever, \
                        --empty lets the partition begin again without records.
                        """
                )
            }
            let read = ends.filter { !Self.isInternal($0.key) }
            let named = await Self.nameGroups(beyond: read, recovering: partitions, client)
            if partitions.contains(where: Self.keepsTransactions) {
                print(AdvisedCommands.naming(in: Self.forgottenTransactions))
            }
            let bare = ends.values.count { $0 == 0 }
            let loss = bare == 0 ? "" : ", \(bare) without any record"
            let count = Words.count(ends.count, "partition")
            if !yes {
                Terminal.say(
                    """
                    Copies that do not answer are given up: should their brokers come back, what \
                    they hold is deleted.
                    If those brokers can be started again, do that instead.
                    """
                )
            }
            guard yes || Terminal.confirm("Start \(count) again from the best copy left\(loss)?")
            else {
                throw ToolFailure(.refused, "nothing was changed")
            }
            if !yes { try await Self.requireSame(copies, of: partitions, client) }
            try await saying(whenInterrupted: Self.interruption) {
                // Internal topics come first: then the groups that they keep can be asked, too.
                let inner = partitions.filter(Self.isInternal)
                var outcomes = try await recover(inner, copies, client) { partition in
                    // Groups' offsets are written in transactions, too.
                    await Self.tellOfTransactions(in: partition, before: ends[partition], client)
                    return true
                }
                let hasForgotten = zip(inner, outcomes).contains { partition, outcome in
                    Self.keepsTransactions(partition) && (try? outcome.get()) != nil
                }
                let readers = await Self.readers(of: Array(read.keys), besides: named, client)
                let others = partitions.filter { !Self.isInternal($0) }
                outcomes += try await recover(others, copies, client) { partition in
                    let own = readers.groups.filter { $0.partition == partition }
                    let isBack = await Self.setBack(own, shownEnd: read[partition], client)
                    await Self.tellOfTransactions(in: partition, before: read[partition], client)
                    return isBack
                }
                if hasForgotten { await Self.tellOfAllTransactions(client) }
                let isDone = try !outcomes.map { try $0.get() }.contains(false)
                guard isFinished, isDone, !readers.mayLackSome else { throw Self.groupsLeft }
            }
        }
    }

    private static var groupsLeft: ToolFailure {
        ToolFailure(.refused, "the recovery is done, but not all groups are set back")
    }

    /// The controller finishes what it was asked for, but only this tool sets groups back.
    private static let interruption = """
        martlet topic recover: interrupted: partitions may be recovered all the same, and their \
        groups may skip new records. Stop the producers, wait ten seconds, and run the command \
        again.
        """

    /// Whether a partition belongs to a topic of the brokers themselves, which no group reads.
    static func isInternal(_ partition: PartitionName) -> Bool {
        TopicName(partition.topic)?.isInternal == true
    }

    /// Lets partitions go on from their best copies.
    ///
    /// - Returns: for each one, whether its groups are set back, or why it does not go on.
    private func recover(
        _ partitions: [PartitionName],
        _ copies: [PartitionName: [CopyDescription]],
        _ client: ClusterClient,
        setBack: @escaping @Sendable (PartitionName) async -> Bool
    ) async throws -> [Result<Bool, any Error>] {
        let bootstrap = try cluster.addresses()
        let (toVerify, timeout) = (noVerify ? [:] : copies, cluster.timeout)
        return try await Self.sideBySide(partitions) { partition in
            do {
                try await Self.verify(toVerify[partition] ?? [], of: partition, timeout, client)
            } catch let failure as ToolFailure {
                Terminal.say("martlet topic: cannot recover '\(partition)': \(failure.message)")
                return .failure(failure)
            }
            if let error = try await Self.order(partition, through: bootstrap, client) {
                Terminal.say("martlet topic: cannot recover '\(partition)'")
                return .failure(error)
            }
            do {
                try await Self.follow(partition, client)
            } catch let failure as ToolFailure {
                // The others need not stay down because this one is slow.
                Terminal.say(
                    """
                    martlet topic: no longer waiting for '\(partition)'. No group is set back \
                    there: stop the producers, and run the command again when it has a leader.
                    """
                )
                return .failure(failure)
            }
            return .success(await setBack(partition))
        }
    }

    /// Asks for the recovery of a partition; gives the reason if that is refused.
    private static func order(
        _ partition: PartitionName,
        through bootstrap: [Address],
        _ client: ClusterClient
    ) async throws -> KafkaClientError? {
        // A broker holds the elections of one connection one after the other.
        let own = await client.secondClient(bootstrap: bootstrap)
        do {
            let failures = try await own.recover([partition])
            if !failures.isEmpty { await warnIfUnsure(of: partition, own) }
            await own.close()
            return failures.first?.error
        } catch {
            await warnIfUnsure(of: partition, own)
            await own.close()
            throw error
        }
    }

    /// Warns if an order that has failed may have been carried out: no group is set back then.
    private static func warnIfUnsure(of partition: PartitionName, _ client: ClusterClient) async {
        guard await client.mayHaveChangedUnseen() else { return }
        Terminal.say(
            """
            martlet topic: warning: \(partition) may be recovered all the same, and its groups may \
            skip new records. Stop the producers, wait ten seconds, and run the command again.
            """
        )
    }

    /// Works on several partitions at a time; gives the results in their order.
    ///
    /// For each partition the controller asks all copies anew, and waits 3 s for a machine that
    /// is off. After an error, work that has begun is finished: groups may have to be set back.
    private static func sideBySide<Value: Sendable>(
        _ partitions: [PartitionName],
        _ work: @escaping @Sendable (PartitionName) async throws -> Value
    ) async throws -> [Value] {
        var values: [Value] = []
        for start in stride(from: 0, to: partitions.count, by: sideBySideMax) {
            let tasks = partitions[start...].prefix(sideBySideMax).map { partition in
                Task { try await work(partition) }
            }
            for task in tasks { _ = await task.result }
            for task in tasks { values.append(try await task.value) }
        }
        return values
    }

    /// Two rounds for a broker that passes on four questions at a time; a third might time out.
    private static let sideBySideMax = 8

    /// The partitions that are named, or those of a topic that have no leader; each of them once.
    private func wanted(_ client: ClusterClient) async throws -> [PartitionName] {
        var found: [PartitionName] = []
        for place in places {
            let (name, number) = (place.topic, place.partition)
            let topic: TopicDescription
            do throws(KafkaClientError) {
                topic = try await client.describe(topic: name)
            } catch {
                throw error.namingPartition
            }
            if let number, !topic.partitions.contains(where: { $0.id == number }) {
                throw KafkaClientError.unknownPartition(topic: name, partition: number)
            }
            // A broker whose own copy is damaged still names the last leader: ask all of them.
            var joined: TopicDescription?
            if number == nil { joined = try await client.survey(topics: [name]).topics.first }
            for partition in (joined ?? topic).partitions
            where number == partition.id || number == nil && partition.leader < 0 {
                found.append(PartitionName(name, partition.id))
            }
        }
        var seen: Set<PartitionName> = []
        return found.filter { seen.insert($0).inserted }
    }

    /// Shows what the copies of partitions hold, and returns it.
    static func show(
        _ partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws -> [PartitionName: [CopyDescription]] {
        let brokers = try await client.survey(topics: []).brokers
        var shown: [PartitionName: [CopyDescription]] = [:]
        var silent: Set<Int32> = []
        let found = try await sideBySide(partitions) { try await client.describeCopies(of: $0) }
        for (partition, (copies, committed)) in zip(partitions, found) {
            silent.formUnion(copies.silentBrokers)
            show(partition, copies, committed: committed, brokers)
            shown[partition] = copies
        }
        try await client.requireNoSignOfLife(of: silent)
        return shown
    }

    /// Throws if copies have come or gone while the question waited, or a silent broker runs now.
    ///
    /// The controller takes the best copy that answers then, which may be worse than the one shown.
    static func requireSame(
        _ shown: [PartitionName: [CopyDescription]],
        of partitions: [PartitionName],
        _ client: ClusterClient
    ) async throws {
        var silent: Set<Int32> = []
        let found = try await sideBySide(partitions) { try await client.describeCopies(of: $0) }
        for (partition, (now, _)) in zip(partitions, found) {
            let before = shown[partition] ?? []
            guard now.holders == before.holders, now.bestEnd ?? 0 >= before.bestEnd ?? 0 else {
                throw ToolFailure(
                    .refused,
                    "the copies of \(partition) are no longer as shown; nothing was changed",
                    advice: "Run the command again to see what is left now."
                )
            }
            silent.formUnion(now.silentBrokers)
        }
        try await client.requireNoSignOfLife(of: silent)
    }

    /// Why a broker does not say where its copy ends.
    private static func absence(of copy: CopyDescription, _ brokers: [BrokerDescription]) -> String
    {
        guard let refusal = copy.refusal else { return "does not answer" }
        // Brokers say this of a replica that they do not have.
        guard refusal == "not running" else { return refusal }
        let missing = brokers.first { $0.id == copy.broker }?.condition?.missingDirectories ?? []
        return missing.isEmpty
            ? "runs, and finds no copy" : "runs without \(missing.joined(separator: ", "))"
    }

    private static func show(
        _ partition: PartitionName,
        _ copies: [CopyDescription],
        committed: Int64,
        _ brokers: [BrokerDescription]
    ) {
        var table = TextTable(["\(partition)", "end offset"], rightAligned: [1])
        // A broker that fills its copy again also answers for the one that it has lost.
        var named = Set(copies.filter { $0.end != nil }.map(\.broker))
        for copy in copies where copy.end != nil || named.insert(copy.broker).inserted {
            let end = copy.end.map { $0 == 0 ? "(empty)" : String($0) }
            table.add(["broker \(copy.broker)", end ?? "(\(absence(of: copy, brokers)))"])
        }
        print(table.text, terminator: "")
        switch copies.bestEnd {
        case nil: print("  no copy can be read now")
        case 0?: print("  only empty copies are left: all that the others held would be lost")
        case let best? where committed <= 0:
            print(
                "  it is not known whether the records below \(best) are complete; what only lost "
                    + "copies had from \(best) on is missing"
            )
        case let best?:
            print(
                "  records below \(committed) are all there, unless they are damaged (martlet log "
                    + "scrub tells afterwards); later ones are kept as far as the best copy has "
                    + "them, and what only lost copies had from \(best) on is missing"
            )
        }
    }

    /// Waits until clients are told of the new leader.
    static func follow(_ partition: PartitionName, _ client: ClusterClient) async throws {
        // For a moment brokers may name the former leader, so it is asked itself. But not for
        // long: the new one may be out of this tool's reach.
        let trustedFrom = ContinuousClock.now + .seconds(5)
        for _ in 0..<looksMax {
            let isTrusted = ContinuousClock.now >= trustedFrom
            var topic = try await client.describe(topic: partition.topic)
            topic.partitions.removeAll { $0.id != partition.partition }
            if let leader = topic.partitions.first?.leader, leader >= 0 {
                let leads = if isTrusted { true } else { await client.hasKeptLeaders(topic) }
                if leads { return print("\(partition) goes on with broker \(leader)") }
            }
            try await Task.sleep(for: .milliseconds(200))
        }
        throw ToolFailure(
            .refused,
            "\(partition) has no leader yet",
            advice: """
                Look at `martlet cluster status`, and at the brokers' journal. A copy waits for \
                entries that are "unreadable": see accept-read-errors in martlet-operations(7).
                """
        )
    }

    /// How often it is asked whether a partition has a leader; 30 s.
    private static let looksMax = 150
}

extension [CopyDescription] {
    /// The highest end offset; nil if no copy can be read.
    var bestEnd: Int64? { compactMap(\.end).max() }
    /// The brokers whose copies can be read.
    var holders: Set<Int32> { Set(filter { $0.end != nil }.map(\.broker)) }
    /// The brokers that do not answer.
    var silentBrokers: [Int32] { filter { $0.end == nil && $0.refusal == nil }.map(\.broker) }
}
