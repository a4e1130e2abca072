import ArgumentParser
import KafkaClient
import Model
public import ToolSupport

/// `martlet delayed`, as an executable runs it.
public let delayedVerb = Verb("delayed") { await Delayed.start() }

struct Delayed: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet delayed",
        abstract: "Shows and ends messages that consumers do not see yet.",
        discussion: "These are delayed messages, retries and half messages: see martlet-delays(7).",
        subcommands: [List.self, Cancel.self, Commit.self, Rollback.self]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

extension ClusterClient {
    /// The partition that is named, or all of the topic.
    func partitions(of place: TopicPlace) async throws -> [PartitionName] {
        let all = try await describe(topic: place.topic).partitions.map(\.id).sorted()
        if let number = place.partition, !all.contains(number) {
            throw ToolFailure(.refused, "topic '\(place.topic)' has no partition \(number)")
        }
        return (place.partition.map { [$0] } ?? all).map { PartitionName(place.topic, $0) }
    }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Shows the messages that wait in a topic.",
        usage: "martlet delayed list <topic>[/<n>] [<option> ...]",
        discussion: """
            Those of each partition come in the order in which they were written. A delayed \
            message waits for its time, a prepared one for commit or rollback, and a dead one for \
            the topic that martlet.dead.letter.topic names.
            """
    )

    @Argument(help: "The topic, or one of its partitions.", transform: TopicPlace.parse)
    var topic: TopicPlace

    @Option(help: ArgumentHelp("Show so many at most; all are counted.", valueName: "count"))
    var limit = 100

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    private struct Listing: Encodable, Sendable {
        var delayed: Int64 = 0
        var prepared: Int64 = 0
        var dead: Int64 = 0
        var messages: [Row] = []
    }

    private struct Row: Encodable, Sendable {
        let partition: Int32
        let id: Int64
        /// The id for jq and JavaScript, which round large numbers to the id of a neighbour.
        let idText: String
        let state: String
        let dueMs: Int64
        let bytes: Int
        let name: String?
        let key: String?
        let isUnreadable: Bool

        init(_ message: DelayedMessage, in name: PartitionName) {
            (partition, id, state) = (name.partition, message.id, message.state.rawValue)
            (dueMs, bytes, self.name) = (message.due, message.size, message.name)
            key = message.key.map { String(decoding: $0, as: UTF8.self) }
            (idText, isUnreadable) = (String(message.id), message.isUnreadable)
        }

        /// The start of the key; a table escapes what a terminal would obey.
        var shownKey: String { key.map { String($0.unicodeScalars.prefix(40)) } ?? "-" }
    }

    func validate() throws {
        guard limit >= 0 else { throw ValidationError("--limit must not be negative") }
    }

    func perform() async throws {
        let isJSON = output.isJSON(cluster)
        let (listing, letters) = try await cluster.withLedClient(
            "martlet-delayed",
            leadersOf: [topic.topic]
        ) { client in
            let listing = try await read(client)
            let letters = isJSON ? [] : await client.waitingDeadLetters(in: [topic.topic])
            return (listing, letters)
        }
        if isJSON { return try Terminal.put(json: listing) }
        var table = TextTable(
            ["partition", "id", "state", "due", "bytes", "name", "key"],
            rightAligned: [0, 1, 4]
        )
        for row in listing.messages {
            table.add([
                "\(row.partition)", "\(row.id)", row.state,
                row.state == "delayed" ? JournalClock.full(row.dueMs &* 1_000) : "-",
                "\(row.bytes)", row.name ?? "-", row.isUnreadable ? "(unreadable)" : row.shownKey,
            ])
        }
        if !listing.messages.isEmpty { print(table.text, terminator: "") }
        print("\(listing.delayed) delayed, \(listing.prepared) prepared, \(listing.dead) dead")
        for line in letters {
            print("with those of share groups, \(AdvisedCommands.naming(in: line))")
        }
    }

    private func read(_ client: ClusterClient) async throws -> Listing {
        var listing = Listing()
        for name in try await client.partitions(of: topic) {
            var (after, page) = (Int64(0), DelayedMessages?.none)
            repeat {
                let left = limit - listing.messages.count
                let next = try await client.delayedMessages(of: name, after: after, countMax: left)
                listing.messages += next.messages.map { Row($0, in: name) }
                (after, page) = (next.messages.last?.id ?? after, next)
            } while page?.hasMore == true && listing.messages.count < limit
            listing.delayed += page?.delayedCount ?? 0
            listing.prepared += page?.preparedCount ?? 0
            listing.dead += page?.deadCount ?? 0
        }
        return listing
    }
}
