import ArgumentParser
import KafkaClient
import KafkaProtocol
import Model
import ToolSupport

struct Describe: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe",
        abstract: "Shows how far groups lag behind, and who reads what.",
        usage: "martlet group describe [<name> ...] [<option> ...]",
        discussion: """
            The lag is what lies between the offset that the group has committed and the end of \
            the partition. Where nothing is committed yet it is not known. A group's lag leaves \
            out partitions whose leader does not answer; --json counts them in silent_partitions. \
            Without a name, --json ends with 1 while not all coordinators answer.

            The members of a share group share partitions. Its start is the first record that is \
            not done, and its lag counts the records that are not done, held ones included.
            """
    )

    @Argument(help: "The groups' names; all groups if none is given.")
    var names: [String] = []

    @Flag(help: "Print topic,partition,offset only: what `reset --file` reads.")
    var export = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard !export || names.count == 1 else {
            throw ValidationError("--export takes one group")
        }
        guard !(export && output.json) else {
            throw ValidationError("--export has its own format: leave out --json")
        }
    }

    func perform() async throws {
        try await cluster.withGroupClient("martlet-group") { client in
            let listed = names.isEmpty ? try await client.listedGroups() : nil
            let wanted: [(String, GroupKind?)] =
                listed?.groups.map { ($0.name, $0.kind) } ?? names.map { ($0, nil) }
            var reports: [GroupReport] = []
            var hidden = 0
            for (name, kind) in wanted {
                let report: GroupReport
                do {
                    report = try await Self.report(of: name, kind, client)
                } catch KafkaClientError.refused(.groupAuthorizationFailed, _) where names.isEmpty {
                    // Who may describe the cluster gets the names of all groups.
                    hidden += 1
                    continue
                }
                if report.group.isAbsent, report.partitions.isEmpty {
                    // One of the list may have gone meanwhile.
                    if names.isEmpty { continue }
                    throw KafkaClientError.refused(.groupIDNotFound, message: nil).ofGroup(name)
                }
                reports.append(report)
            }
            if hidden > 0 {
                let count = Words.count(hidden, "group")
                Terminal.say("martlet group: left out: \(count) that this user may not describe")
            }
            if export {
                let partitions = reports.flatMap(\.partitions)
                let status = await client.status(
                    ofSilent: partitions.filter(\.isSilent).map(\.name)
                )
                return try Self.export(partitions, failingWith: status)
            }
            if output.isJSON(cluster) {
                let isWhole = listed?.mayLackSome != true
                return try Terminal.put(json: reports.map(GroupInDetail.init), isWhole: isWhole)
            }
            for (place, report) in reports.enumerated() {
                if place > 0 { print() }
                Self.show(report)
            }
            let queues = reports.filter { $0.group.kind == .share && $0.lag != 0 }
            let topics = queues.flatMap { $0.partitions.map(\.name.topic) }
            for line in await client.waitingDeadLetters(in: Set(topics)) {
                print(AdvisedCommands.naming(in: line))
            }
        }
    }

    private static func report(
        of name: String,
        _ kind: GroupKind?,
        _ client: ClusterClient
    ) async throws -> GroupReport {
        do {
            return try await GroupReport.of(name, kind, client)
        } catch KafkaClientError.refused(.coordinatorNotAvailable, _) {
            throw ToolFailure(
                .refused,
                "no broker coordinates group '\(name)' now",
                advice: "`martlet cluster doctor` says why."
            )
        }
    }

    /// Prints the offsets that are known, and fails if these may not be all.
    static func export(
        _ partitions: [GroupReport.Partition],
        failingWith status: ToolStatus = .unreachable
    ) throws {
        for partition in partitions {
            guard let committed = partition.committed else { continue }
            print("\(partition.name.topic),\(partition.name.partition),\(committed)")
        }
        let silent = partitions.filter(\.isSilent).map { "\($0.name)" }
        guard silent.isEmpty else {
            throw ToolFailure(
                status,
                "the list is not whole: no answer from \(silent.joined(separator: ", "))",
                advice: "`martlet cluster status` shows which partitions have no leader."
            )
        }
    }

    private static func show(_ report: GroupReport) {
        let group = report.group
        print("group        \(printable(group.name))")
        print("kind         \(group.kind)")
        print("state        \(printable(group.state))")
        if !group.protocolName.isEmpty { print("assignor     \(printable(group.protocolName))") }
        if let epoch = group.epoch { print("epoch        \(epoch)") }
        print("coordinator  \(group.coordinator)")
        print("lag          \(GroupReport.lagText(of: report.partitions))")
        if !group.members.isEmpty {
            var table = TextTable(
                ["member", "client", "host", "partitions", "lag"],
                rightAligned: [3, 4]
            )
            for member in group.members {
                let isMoving = member.partitions != member.targetPartitions ?? member.partitions
                let target = isMoving ? " -> \(member.targetPartitions?.count ?? 0)" : ""
                table.add([
                    member.instanceID ?? member.id, member.clientID, member.address,
                    "\(member.partitions.count)\(target)",
                    report.lag(of: member).map(String.init) ?? "-",
                ])
            }
            print(table.text, terminator: "")
        }
        guard !report.partitions.isEmpty else { return }
        let isShared = group.kind == .share
        var table = TextTable(
            isShared
                ? ["topic", "partition", "start", "end", "lag", "members"]
                : ["topic", "partition", "committed", "end", "lag", "member"],
            rightAligned: [1, 2, 3, 4]
        )
        for partition in report.partitions {
            table.add([
                partition.name.topic, String(partition.name.partition),
                partition.committed.map(String.init) ?? "-",
                partition.end.map(String.init) ?? "-",
                partition.lag.map(String.init) ?? "-",
                isShared
                    ? String(partition.sharers.count)
                    : partition.member.map { $0.instanceID ?? $0.id } ?? "-",
            ])
        }
        print(table.text, terminator: "")
        if let warning = GroupReport.beyondEndText(of: report.partitions) {
            print(AdvisedCommands.naming(in: warning))
        }
    }
}

/// What is known of a group: its members, offsets and lag.
struct GroupReport {
    struct Partition {
        var name: PartitionName
        /// Nil where nothing is committed.
        var committed: Int64?
        /// Nil while the leader does not answer.
        var end: Int64?
        /// Who reads it.
        var member: GroupMember?
        /// In a share group: who reads it, and how many records are not done.
        var sharers: [GroupMember] = []
        var undone: Int64?
        /// In a share group: whether the leader, which alone knows the start, has not answered.
        var isSilent = false

        /// Never below 0, though a topic that was created anew may end before it.
        var lag: Int64? {
            if let undone { return undone }
            guard let committed, let end else { return nil }
            return max(0, end - committed)
        }
    }

    var group: GroupDescription
    /// Those that the group has committed something for, and those that members read, in order.
    var partitions: [Partition]

    /// The records that the group has still to read, as far as known; nil if nothing is.
    var lag: Int64? { Self.sum(partitions) }

    /// The records that one member has still to read, as far as known; nil if nothing is.
    func lag(of member: GroupMember) -> Int64? {
        Self.sum(partitions.filter { $0.member?.id == member.id })
    }

    /// The lag of some partitions together, and whether that is all of it.
    static func lagText(of partitions: [Partition]) -> String {
        guard let lag = sum(partitions) else { return "-" }
        let text = Words.grouped(Int(clamping: lag))
        let silent = silentCount(of: partitions)
        guard silent > 0 else { return text }
        return "\(text) or more: no answer from \(Words.count(silent, "partition"))"
    }

    /// A warning if offsets lie beyond their ends: the lag is 0 there, whatever is unread.
    static func beyondEndText(of partitions: [Partition]) -> String? {
        let count = partitions.count { partition in
            guard partition.undone == nil, let committed = partition.committed,
                let end = partition.end
            else { return false }
            return committed > end
        }
        guard count > 0 else { return nil }
        return "The group is beyond the end of \(Words.count(count, "partition")): "
            + "it may skip records there, although its lag is 0.\n"
            + "`martlet cluster doctor` says what to do."
    }

    /// How many partitions are missing from the lag because their leader has not answered.
    static func silentCount(of partitions: [Partition]) -> Int {
        partitions.count { $0.isSilent || ($0.committed != nil && $0.lag == nil) }
    }

    private static func sum(_ partitions: [Partition]) -> Int64? {
        let known = partitions.compactMap(\.lag)
        return known.isEmpty ? nil : known.totalLag
    }

    /// Asks the cluster about a group.
    static func of(
        _ name: String,
        _ kind: GroupKind?,
        _ client: ClusterClient
    ) async throws -> GroupReport {
        let group = try await client.describe(group: name, kind: kind)
        let isShared = group.kind == .share
        let (shared, silent) =
            isShared ? try await client.shareOffsetsAndGaps(ofGroup: name) : ([:], [])
        let committed =
            isShared
            ? shared.mapValues(\.start)
            : try await client.offsets(ofGroup: name).mapValues(\.offset)
        var readers: [PartitionName: [GroupMember]] = [:]
        for member in group.members {
            for partition in member.partitions { readers[partition, default: []].append(member) }
        }
        let names = Set(committed.keys).union(readers.keys).union(silent).sorted {
            ($0.topic, $0.partition) < ($1.topic, $1.partition)
        }
        let ends = names.isEmpty ? [:] : try await client.offsets(of: names, at: .latest)
        return GroupReport(
            group: group,
            partitions: names.map {
                Partition(
                    name: $0,
                    committed: committed[$0],
                    end: ends[$0],
                    member: isShared ? nil : readers[$0]?.last,
                    sharers: isShared ? readers[$0] ?? [] : [],
                    undone: shared[$0]?.lag,
                    isSilent: silent.contains($0)
                )
            }
        )
    }
}

extension GroupMember {
    /// Where it is, without the slash that Kafka writes before it.
    var address: String { host.hasPrefix("/") ? String(host.dropFirst()) : host }
}
