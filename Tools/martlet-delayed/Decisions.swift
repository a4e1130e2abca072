import ArgumentParser
import KafkaClient
import Model
import ToolSupport

struct Cancel: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "cancel",
        abstract: "Drops messages that wait, so that nobody gets them.",
        usage: """
            martlet delayed cancel <topic>/<n> <id> ... [<option> ...]
            martlet delayed cancel <topic>[/<n>] --key <key> [<option> ...]
            martlet delayed cancel <topic>[/<n>] --all [<option> ...]
            """,
        discussion: "`martlet delayed list` shows the ids. What is on its way already arrives."
    )

    @Argument(help: "The topic, or one of its partitions.", transform: TopicPlace.parse)
    var topic: TopicPlace

    @Argument(help: ArgumentHelp("The messages, by their ids in the partition.", valueName: "id"))
    var ids: [Int64] = []

    @Option(help: "Drop all messages with this key.")
    var key: String?

    @Flag(help: "Drop all messages that wait.")
    var all = false

    @Flag(help: "With --all: do it without asking.")
    var yes = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard [!ids.isEmpty, key != nil, all].count(where: \.self) == 1 else {
            throw ValidationError("name either ids, a --key, or --all")
        }
        guard ids.isEmpty || topic.partition != nil else {
            throw ValidationError("ids need their partition, as in \(topic.topic)/0")
        }
        // Lists hold only the first 256 bytes of a key.
        guard key?.utf8.count ?? 0 < 256 else {
            throw ValidationError("--key must be shorter than 256 bytes")
        }
    }

    func perform() async throws {
        guard !all || yes || Terminal.confirm("Drop all messages that wait in \(topic.text)?")
        else { throw ToolFailure(.refused, "nothing was cancelled") }
        let (count, unread) = try await cluster.withLedClient(
            "martlet-delayed",
            leadersOf: [topic.topic]
        ) { client in
            var (count, unread) = (0, 0)
            let names = try await client.partitions(of: topic)
            let failure = try await client.changeEach(of: names, tool: "martlet delayed") { name in
                if ids.isEmpty {
                    try await cancelListed(name, client, count: &count, unread: &unread)
                } else {
                    try await cancel(name, client, count: &count)
                }
            }
            print("cancelled \(Words.count(count, "message"))")
            if let failure { throw failure }
            return (count, unread)
        }
        guard unread == 0 else {
            throw ToolFailure(
                .refused,
                "\(Words.count(unread, "message")) could not be read, and may have this key",
                advice: "Try again, or cancel by id: martlet delayed list "
                    + ShellWord.topic(topic.topic)
            )
        }
        guard count >= Set(ids).count else {
            throw ToolFailure(.refused, "not all of these messages were still waiting")
        }
    }

    private func cancel(
        _ name: PartitionName,
        _ client: ClusterClient,
        count: inout Int
    ) async throws {
        for start in stride(from: 0, to: ids.count, by: ClusterClient.delayedCountMax) {
            let some = ids[start...].prefix(ClusterClient.delayedCountMax)
            count += try await client.cancelDelayed(Array(some), in: name)
        }
    }

    /// Counts in `unread` the messages that stay because their keys are not known.
    private func cancelListed(
        _ name: PartitionName,
        _ client: ClusterClient,
        count: inout Int,
        unread: inout Int
    ) async throws {
        var after: Int64 = 0
        while true {
            let page = try await client.delayedMessages(of: name, after: after)
            if !all { unread += page.messages.count(where: \.isUnreadable) }
            let wanted = page.messages.filter { all || $0.key == key.map { Array($0.utf8) } }
            if !wanted.isEmpty {
                count += try await client.cancelDelayed(wanted.map(\.id), in: name)
            }
            guard page.hasMore, let last = page.messages.last else { return }
            after = last.id
        }
    }
}

/// What `commit` and `rollback` are told.
struct HalfOptions: ParsableArguments {
    @Argument(help: "The topic, or one of its partitions.", transform: TopicPlace.parse)
    var topic: TopicPlace

    @Argument(help: "The name that the producer has given in martlet-prepare.")
    var name: String

    @OptionGroup var cluster: ClusterOptions

    func decide(commits: Bool) async throws {
        let (topic, name) = (topic, name)
        let count = try await cluster.withLedClient(
            "martlet-delayed",
            leadersOf: [topic.topic]
        ) { client in
            var count = 0
            let all = try await client.partitions(of: topic)
            let failure = try await client.changeEach(of: all, tool: "martlet delayed") { place in
                count += try await client.decideHalfMessages([name], commits: commits, in: place)
            }
            if count > 0 {
                print("\(commits ? "committed" : "rolled back") \(Words.count(count, "message"))")
            }
            if let failure { throw failure }
            return count
        }
        guard count > 0 else {
            throw ToolFailure(
                .refused,
                "no half message '\(name)' waits in \(topic.text)",
                advice: "It may be decided already: martlet delayed list "
                    + ShellWord.topic(topic.topic)
            )
        }
    }
}

struct Commit: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "commit",
        abstract: "Lets consumers get the half messages of a name.",
        usage: "martlet delayed commit <topic>[/<n>] <name> [<option> ...]"
    )

    @OptionGroup var half: HalfOptions

    var advisedCluster: [String] { half.cluster.choice }

    func perform() async throws { try await half.decide(commits: true) }
}

struct Rollback: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "rollback",
        abstract: "Drops the half messages of a name.",
        usage: "martlet delayed rollback <topic>[/<n>] <name> [<option> ...]"
    )

    @OptionGroup var half: HalfOptions

    var advisedCluster: [String] { half.cluster.choice }

    func perform() async throws { try await half.decide(commits: false) }
}
