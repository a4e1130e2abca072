import ArgumentParser
import KafkaClient
import Settings
import ToolSupport

struct Config: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "Shows and changes the settings of a group.",
        usage: "martlet group config [<name>] [<key>=<value> ...] [<option> ...]",
        discussion: """
            Settings belong to the name: they can be set before the group exists, and they stay \
            when it is deleted. They count from the next heartbeat or fetch on. Classic groups do \
            not use them. A setting in ms takes s, min and h, too. Without a name, it prints the \
            names that have settings, one a line.

            A new share group begins at the end of each partition. To let it begin at the first \
            record, set share.auto.offset.reset=earliest before its first member starts.
            """
    )

    /// `KEY=VALUE`, where the value may be a time with a unit.
    struct Setting: ExpressibleByArgument {
        let name: String
        let value: String

        init?(argument: String) {
            guard let equals = argument.firstIndex(of: "="), equals > argument.startIndex else {
                return nil
            }
            name = String(argument[..<equals])
            value = PlainNumber.text(String(argument[equals...].dropFirst()), for: name)
        }
    }

    /// What `--json` prints; the names of the fields are an interface.
    private struct Shown: Encodable {
        var name: String
        var value: String?
        var isDefault: Bool
    }

    @Argument(help: "The group's name.")
    var name: String?

    @Argument(help: ArgumentHelp("What is to be set.", valueName: "key=value"))
    var settings: [Setting] = []

    @Option(help: ArgumentHelp("Return a key to its default; may be repeated.", valueName: "key"))
    var reset: [String] = []

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard name != nil || reset.isEmpty else {
            throw ValidationError("--reset needs a group's name")
        }
        // A name may hold "=", too, but hardly begins like one of the settings.
        if let name, name.contains("="), name.hasPrefix("consumer.") || name.hasPrefix("share.") {
            throw ValidationError("give the group's name before the setting")
        }
    }

    func perform() async throws {
        try await cluster.withLedClient("martlet-group") { client in
            guard let name else { return try await list(client) }
            guard settings.isEmpty, reset.isEmpty else {
                let set = settings.map { (name: $0.name, value: $0.value) }
                try await client.alter(group: name, set: set, reset: reset)
                let count = Words.count(set.count + reset.count, "setting")
                return output.confirm("changed \(count) of group '\(printable(name))'")
            }
            let configs = try await client.configs(ofGroup: name)
            if output.isJSON(cluster) {
                return try Terminal.put(
                    json: configs.map {
                        Shown(name: $0.name, value: $0.value, isDefault: $0.isDefault)
                    }
                )
            }
            var table = TextTable(["key", "value", ""])
            for config in configs {
                // Unless it is set, the coordinator chooses an interval up to this one.
                let isLimit = config.name.hasSuffix(".heartbeat.interval.ms")
                let source = !config.isDefault ? "set" : isLimit ? "default, at most" : "default"
                table.add([config.name, config.value ?? "-", source])
            }
            print(table.text, terminator: "")
        }
    }

    private func list(_ client: ClusterClient) async throws {
        let names = try await client.configuredGroups()
        if output.isJSON(cluster) { return try Terminal.put(json: names) }
        for name in names { print(printable(name)) }
    }
}
