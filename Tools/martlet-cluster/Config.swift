import ArgumentParser
import KafkaClient
import ToolSupport

struct Config: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "Shows and changes what is configured for all brokers, while they run.",
        usage: "martlet cluster config [--config <name=value>] [<option> ...]",
        discussion: """
            Most of these settings are the defaults of topics: log.retention.ms=7d holds for every \
            topic without a retention.ms of its own. The rest stands in the brokers' settings \
            files; --broker shows it.
            """
    )

    @Option(help: ArgumentHelp("A setting; may be repeated.", valueName: "name=value"))
    var config: [NamedValue] = []

    @Option(
        help: ArgumentHelp(
            "A setting that returns to its default; may be repeated.",
            valueName: "name"
        )
    )
    var reset: [String] = []

    @Option(help: ArgumentHelp("Show all that this broker has.", valueName: "id"))
    var broker: Int32?

    @Flag(help: "Only ask whether it could be done.")
    var dryRun = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try NamedValue.check(config, reset: reset)
        guard broker == nil || (config.isEmpty && reset.isEmpty) else {
            throw ValidationError("--broker only shows: a change always holds for all brokers")
        }
    }

    /// Says what goes at once when logs begin to be compacted.
    private func warnOfCompaction() {
        let policy = config.last { $0.name == "log.cleanup.policy" }?.value ?? ""
        guard policy.contains("compact") else { return }
        Terminal.say(
            """
            martlet cluster: warning: log.cleanup.policy=compact keeps only the latest record of \
            each key, and no record without a key, in every topic without a cleanup.policy of its \
            own
            """
        )
    }

    func perform() async throws {
        try await cluster.withLedClient("martlet-cluster") { client in
            guard config.isEmpty, reset.isEmpty else {
                try await client.alterBrokers(
                    set: config.map { ($0.name, $0.value) },
                    reset: reset,
                    validateOnly: dryRun
                )
                warnOfCompaction()
                return output.confirm(
                    "the settings of all brokers \(dryRun ? "could be" : "are") changed"
                )
            }
            if let broker {
                let known = try await client.describe(topics: []).brokers.map(\.id)
                guard known.contains(broker) else {
                    throw ToolFailure(
                        .refused,
                        "broker \(broker) does not answer; there are \(Words.list(known))"
                    )
                }
            }
            let settings = try await client.brokerConfigs(of: broker)
            if output.isJSON(cluster) {
                let pairs = settings.map { ($0.name, $0.value) }
                return try Terminal.put(json: Dictionary(pairs) { $1 })
            }
            for setting in settings { print("\(setting.name)=\(setting.value ?? "(hidden)")") }
            if settings.isEmpty {
                Terminal.say("martlet cluster: nothing differs from the defaults")
            }
        }
    }
}
