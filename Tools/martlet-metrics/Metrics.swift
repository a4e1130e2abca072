import ArgumentParser
import Telemetry
public import ToolSupport

/// `martlet metrics`, as an executable runs it.
public let metricsVerb = Verb("metrics") { await Metrics.start() }

struct Metrics: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet metrics",
        abstract: "Prints a Grafana dashboard and Prometheus alert rules.",
        subcommands: [Dashboard.self, Alerts.self, Names.self]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

struct Alerts: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "alerts",
        abstract: "Prints alert rules for Prometheus.",
        usage: "martlet metrics alerts > /etc/prometheus/martlet.yaml",
        discussion: """
            Name the file under rule_files in prometheus.yml. Prometheus scrapes /metrics of every \
            brokerd (port 9644) and controllerd (port 9645).
            """
    )

    func perform() async throws { print(AlertRule.file, terminator: "") }
}

struct Dashboard: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "dashboard",
        abstract: "Prints a dashboard, which Grafana imports as it is.",
        usage: "martlet metrics dashboard > martlet.json",
        discussion: "The first row is for every day; the others hold a panel for each metric."
    )

    func perform() async throws { try Terminal.put(json: DashboardJSON(), snakeCase: false) }
}

struct Names: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "names",
        abstract: "Lists all metrics: name, kind and meaning.",
        usage: "martlet metrics names [--json]"
    )

    @OptionGroup var output: OutputOptions

    private struct Name: Encodable {
        var name: String
        var kind: String
        var help: String
    }

    func perform() async throws {
        if output.isJSON {
            let names = MetricName.all.map {
                Name(name: $0.text, kind: $0.prometheusType, help: $0.help)
            }
            return try Terminal.put(json: names)
        }
        var table = TextTable(["name", "kind", "meaning"])
        for name in MetricName.all { table.add([name.text, name.prometheusType, name.help]) }
        print(table.text, terminator: "")
    }
}
