import ArgumentParser
import ClusterView
import KafkaClient
import Metadata
import Model
import ToolSupport

struct Health: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Says in one line, and by its exit status, how the cluster is.",
        usage: "martlet cluster health [<option> ...]",
        discussion: """
            For scripts. Ends with 0 if the cluster is healthy, with 1 if it serves all clients \
            and something is wrong, with 2 if some partitions cannot be used, with 69 if no \
            broker answers at the address that it advertises, and with 77 if not all of the \
            cluster can be seen: the user lacks rights, or some brokers lack the listener. \
            `martlet cluster doctor` says what to do.
            """
    )

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        let report = try await cluster.withClient("martlet-cluster") { client in
            try await ClusterReport.read(client)
        }
        if output.isJSON(cluster) {
            try Terminal.put(json: HealthJSON(report))
        } else {
            print(report.verdict)
        }
        let health = report.health
        guard !health.isWell else { return }
        throw ExitCode((health.isServing ? ToolStatus.refused : .down).rawValue)
    }
}

struct Brokers: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "brokers",
        abstract: "Lists the brokers that answer: number, address and rack.",
        usage: "martlet cluster brokers [<option> ...]",
        discussion: """
            With --json it also tells what each one holds, and needs the same rights as `martlet \
            cluster status`.
            """
    )

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        if output.isJSON(cluster) {
            let report = try await cluster.withClient("martlet-cluster") { client in
                try await ClusterReport.read(client)
            }
            return try Terminal.put(json: ClusterJSON.brokers(report))
        }
        // Completion asks for this at every key: one question is enough.
        let known = try await cluster.withClient("martlet-cluster") { client in
            try await client.describe(topics: [])
        }
        var table = TextTable(["broker", "address", "rack"], rightAligned: [0])
        for broker in known.brokers {
            table.add([String(broker.id), broker.address.description, broker.rack ?? "-"])
        }
        print(table.text, terminator: "")
    }
}
