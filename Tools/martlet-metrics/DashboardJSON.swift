import Telemetry

/// A Grafana dashboard: one row for every day, and a panel for each metric.
///
/// The names of the fields are Grafana's.
struct DashboardJSON: Encodable {
    struct Place: Encodable {
        var x: Int
        var y: Int
        var w: Int
        var h: Int
    }

    struct Source: Encodable {
        var type = "prometheus"
        var uid = "${source}"
    }

    struct Query: Encodable {
        var refId: String
        var expr: String
        var legendFormat: String
        var datasource = Source()
    }

    struct Field: Encodable {
        struct Defaults: Encodable { var unit: String }
        var defaults: Defaults
    }

    struct Panel: Encodable {
        var id: Int
        var type: String
        var title: String
        var description: String?
        var gridPos: Place
        var datasource: Source?
        var fieldConfig: Field?
        var targets: [Query]?
        /// For a row: whether its panels are hidden, and which they are.
        var collapsed: Bool?
        var panels: [Panel]?
    }

    struct Variables: Encodable {
        struct Variable: Encodable {
            var name = "source"
            var label = "Prometheus"
            var type = "datasource"
            var query = "prometheus"
        }
        var list = [Variable()]
    }

    struct Time: Encodable {
        var from = "now-3h"
        var to = "now"
    }

    var uid = "martlet"
    var title = "Martlet"
    var tags = ["martlet"]
    var schemaVersion = 38
    var refresh = "30s"
    var time = Time()
    var templating = Variables()
    var panels: [Panel]

    /// Makes it of the list of metrics.
    init() {
        var builder = Builder()
        for chart in Chart.everyDay { builder.add(chart) }
        for subject in Subject.allCases {
            let names = MetricName.all.filter { Subject(of: $0) == subject }
            builder.addRow(subject.rawValue, names.map(Chart.init))
        }
        panels = builder.panels
    }

    /// Gives panels their numbers and places: three beside each other.
    private struct Builder {
        private static let (width, height, perLine) = (8, 7, 3)
        var panels: [Panel] = []
        private var count = 0
        private var top = 0

        init() {}

        private mutating func panel(_ chart: Chart, at place: Int, below line: Int) -> Panel {
            count += 1
            return Panel(
                id: count,
                type: "timeseries",
                title: chart.title,
                description: chart.description,
                gridPos: Place(
                    x: place % Self.perLine * Self.width,
                    y: line + place / Self.perLine * Self.height,
                    w: Self.width,
                    h: Self.height
                ),
                datasource: Source(),
                fieldConfig: Field(defaults: .init(unit: chart.unit)),
                targets: chart.queries.enumerated().map { number, query in
                    Query(
                        refId: String(UnicodeScalar(UInt8(ascii: "A") + UInt8(number))),
                        expr: query.expression,
                        legendFormat: query.legend
                    )
                }
            )
        }

        mutating func add(_ chart: Chart) {
            panels.append(panel(chart, at: panels.count, below: 0))
            top = (panels.count + Self.perLine - 1) / Self.perLine * Self.height
        }

        mutating func addRow(_ title: String, _ charts: [Chart]) {
            count += 1
            var row = Panel(
                id: count,
                type: "row",
                title: title,
                gridPos: Place(x: 0, y: top, w: Self.width * Self.perLine, h: 1)
            )
            row.collapsed = true
            var inside: [Panel] = []
            for (place, chart) in charts.enumerated() {
                inside.append(panel(chart, at: place, below: top + 1))
            }
            row.panels = inside
            panels.append(row)
            top += 1
        }
    }
}

/// What a metric is about: a row of the dashboard.
private enum Subject: String, CaseIterable {
    case clients = "Clients, topics and groups"
    case queues = "Queues, delays and transactions"
    case security = "Security"
    case cluster = "Cluster"
    case raft = "Raft"
    case storage = "Storage"
    case process = "Processes"

    private static let beginnings: [(Subject, [String])] = [
        (.raft, ["raft"]),
        (.queues, ["share", "delay", "half", "transactions", "aborted", "partition_transaction"]),
        (.security, ["tls", "certificate", "access", "audit", "logins"]),
        (.storage, ["wal", "disk", "tail", "cold", "segment", "reused", "scrub", "compact"]),
        (
            .clients,
            [
                "kafka", "client", "produce", "fetch", "log_bytes", "partition_end", "group",
                "consumer", "offset", "connections", "quota",
            ]
        ),
        (
            .cluster,
            [
                "partitions", "metadata", "controller", "brokers", "topics", "reconciler",
                "inter_broker", "peer", "troubles",
            ]
        ),
        (.process, ["process", "build", "clock", "http", "log_entries", "metric", "shards"]),
    ]

    /// By the first word of its name; `MetricTests` checks that each metric has such a word.
    init(of name: MetricName) {
        let text = name.text.replacing("martlet_", with: "", maxReplacements: 1)
        self =
            Self.beginnings.first { _, words in words.contains { text.hasPrefix($0) } }?.0
            ?? .process
    }
}

/// One panel: what it shows.
private struct Chart {
    struct Query {
        var expression: String
        var legend: String
    }

    var title: String
    var description: String?
    /// Grafana's name of it.
    var unit: String
    var queries: [Query]

    init(_ title: String, unit: String, _ expression: String, legend: String) {
        self.title = title
        self.unit = unit
        queries = [Query(expression: expression, legend: legend)]
    }

    /// The panel of a metric, by its kind.
    init(_ name: MetricName) {
        title = name.text
        description = name.help
        let text = name.text
        let isBytes = text.contains("bytes")
        switch name.kind {
        case .counter:
            unit = isBytes ? "Bps" : "ops"
            queries = [Query(expression: "rate(\(text)[$__rate_interval])", legend: "__auto")]
        case .gauge:
            // Grafana wants milliseconds.
            let isTime = text.hasSuffix("time_seconds") || text.hasSuffix("timestamp_seconds")
            unit = isTime ? "dateTimeFromNow" : isBytes ? "bytes" : "short"
            queries = [Query(expression: isTime ? "\(text) * 1000" : text, legend: "__auto")]
        case .seconds, .sizes:
            unit = name.kind == .seconds ? "s" : "bytes"
            queries = [("0.5", "p50"), ("0.99", "p99")].map { part, label in
                Query(
                    expression: "histogram_quantile(\(part), sum by (instance, le) "
                        + "(rate(\(text)_bucket[$__rate_interval])))",
                    legend: "{{instance}} \(label)"
                )
            }
        }
    }

    /// What an operator looks at first.
    static let everyDay = [
        Chart(
            "Partitions without a leader, or under-replicated",
            unit: "short",
            AlertRule.highest(MetricName.partitionsUnderReplicated.text),
            legend: "under-replicated"
        ).with(AlertRule.highest(MetricName.partitionsWithoutLeader.text), "without a leader"),
        Chart(
            "Written and read",
            unit: "Bps",
            "sum(rate(\(MetricName.producedBytes.text)[$__rate_interval]))",
            legend: "written"
        ).with("sum(rate(\(MetricName.fetchedBytes.text)[$__rate_interval]))", "read"),
        Chart(
            "Time of 99 of 100 requests",
            unit: "s",
            "histogram_quantile(0.99, sum by (api, le) "
                + "(rate(\(MetricName.kafkaRequestDuration.text)_bucket{api=~\"produce|fetch\"}"
                + "[$__rate_interval])))",
            legend: "{{api}}"
        ),
        Chart(
            "Free on the disks",
            unit: "percentunit",
            "\(MetricName.diskBytesFree.text) / \(MetricName.diskBytes.text)",
            legend: "{{instance}}"
        ),
        Chart(
            "Largest topics, all copies",
            unit: "bytes",
            "topk(10, sum by (topic) (\(MetricName.logBytes.text)))",
            legend: "{{topic}}"
        ),
        Chart(
            "Groups that are behind, in records",
            unit: "short",
            "topk(10, \(AlertRule.lag))",
            legend: "{{group}}: {{topic}}"
        ),
    ]

    private func with(_ expression: String, _ legend: String) -> Chart {
        var chart = self
        chart.queries.append(Query(expression: expression, legend: legend))
        return chart
    }
}
