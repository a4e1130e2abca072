import ArgumentParser
import ClusterView
import KafkaClient
import Metadata
import Model
public import ToolSupport

/// `martlet cluster`, as an executable runs it.
public let clusterVerb = Verb("cluster") { await Cluster.start() }

struct Cluster: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet cluster",
        abstract: "Shows the cluster's state, moves partitions, changes controllers.",
        subcommands: [
            Status.self, Health.self, Doctor.self, Brokers.self, CanStop.self, Reassign.self,
            Balance.self, Leader.self, Decommission.self, AddController.self,
            RemoveController.self, ReplaceController.self, ReplaceBroker.self,
            AcceptCopy.self, RecoverControllers.self, Upgrade.self, Config.self, Quota.self,
        ],
        defaultSubcommand: Status.self
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

struct Status: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows controllers, brokers, leaders and partitions that lack something.",
        usage: "martlet cluster status [<option> ...]"
    )

    @Flag(help: "Exit with 1 unless the cluster is healthy.")
    var check = false

    @Flag(help: "Also the brokers' data directories, and what is on each disk.")
    var disks = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        let report = try await cluster.withClient("martlet-cluster") { client in
            var report = try await ClusterReport.read(client)
            if disks { report.directories = await client.directories() }
            return report
        }
        if output.isJSON(cluster) {
            try Terminal.put(json: ClusterJSON(report))
        } else {
            show(report)
        }
        if check, !report.health.isWell { throw ExitCode(ToolStatus.refused.rawValue) }
    }

    private func show(_ report: ClusterReport) {
        let description = report.cluster
        print("cluster      \(description.clusterID ?? "(has no id)")")
        print("admin        \(Self.admin(description))")
        print(Self.table(report.controllers), terminator: "")
        print(Self.table(description, report.addresses), terminator: "")
        if disks { print(Self.table(report.directories ?? []), terminator: "") }
        for (broker, remarks) in report.remarks {
            print("needs attention   broker \(broker): \(remarks.joined(separator: "; "))")
        }
        for id in description.releasedBrokers {
            print("may be replaced   broker \(id) (start brokerd with that number elsewhere)")
        }
        for id in report.leavingBrokers {
            let command = AdvisedCommands.naming(in: "martlet cluster decommission \(id)")
            print("decommissioned    broker \(id) (\(command) says more)")
        }
        for shortage in report.leaderless {
            print("no leader         \(shortage.name) (copies on \(Words.list(shortage.brokers)))")
        }
        for shortage in report.underReplicated {
            print("under-replicated  \(shortage.name) (behind: \(Words.list(shortage.brokers)))")
        }
        for move in report.moves {
            let topic = description.topics.first { $0.name == move.partition.topic }
            let partition = topic?.partitions.first { $0.id == move.partition.partition }
            print("reassigning       \(Reassign.progress(move, inSync: partition?.inSync ?? []))")
        }
        for topic in report.thinTopics {
            let copies = report.fewestCopies(of: topic)
            let usual = ClusterReport.usualCopies
            print("few copies        \(topic.name) (\(copies); the brokers could hold \(usual))")
        }
        for topic in description.topics {
            guard let remark = topic.refusalOfAcksAll(copiesMin: report.copiesMin[topic.name])
            else { continue }
            print("not writable      \(topic.name) (\(remark))")
        }
        print(report.verdict)
    }

    private static func admin(_ cluster: ClusterDescription) -> String {
        guard cluster.controllerID >= 0 else { return "none: the controllers have no leader" }
        return "broker \(cluster.controllerID)"
    }

    private static func table(_ directories: [DirectoryDescription]) -> String {
        var table = TextTable(
            ["broker", "directory", "copies", "size", "free", ""],
            rightAligned: [0, 2, 3, 4]
        )
        for directory in directories {
            let free = directory.freeBytes.map { free in
                Words.bytes(Int(free))
                    + (directory.totalBytes.map { " of \(Words.bytes(Int($0)))" } ?? "")
            }
            table.add([
                "\(directory.broker)", directory.path, "\(directory.copies.count)",
                Words.bytes(Int(directory.copies.values.reduce(0, +))), free ?? "-",
                directory.isMissing ? "missing" : "",
            ])
        }
        return table.text
    }

    private static func table(
        _ cluster: ClusterDescription,
        _ addresses: [Int32: Address]
    ) -> String {
        var leads: [Int32: Int] = [:]
        var holds: [Int32: Int] = [:]
        var behind: [Int32: Int] = [:]
        for partition in cluster.topics.flatMap(\.partitions) {
            leads[partition.leader, default: 0] += 1
            for replica in partition.replicas {
                holds[replica, default: 0] += 1
                if !partition.inSync.contains(replica) { behind[replica, default: 0] += 1 }
            }
        }
        var table = TextTable(
            ["broker", "address", "rack", "leads", "holds", "behind", "release"],
            rightAligned: [0, 3, 4, 5]
        )
        for broker in cluster.brokers {
            table.add([
                String(broker.id), broker.address.description, broker.rack ?? "-",
                String(leads[broker.id, default: 0]), String(holds[broker.id, default: 0]),
                String(behind[broker.id, default: 0]), broker.condition?.release ?? "-",
            ])
        }
        // A broker that is too old to tell the addresses still tells who holds copies.
        let away = Set(holds.keys).union(addresses.keys).subtracting(cluster.brokers.map(\.id))
        for id in away.sorted() {
            let state = cluster.unreachedBrokers.contains(id) ? "(no answer here)" : "(away)"
            table.add([
                String(id), addresses[id].map { "\($0) \(state)" } ?? state, "-", "0",
                String(holds[id, default: 0]),
                String(behind[id, default: 0]), "-",
            ])
        }
        return table.text
    }
}
