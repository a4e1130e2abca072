import ArgumentParser
import KafkaClient
import RecordBatch
public import ToolSupport

/// `martlet dead-letters`, as an executable runs it.
public let deadLettersVerb = Verb("dead-letters") { await DeadLetters.start() }

struct DeadLetters: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet dead-letters",
        abstract: "Shows messages that were given up, and sends them back.",
        discussion: """
            A topic names its dead letter topic in the setting martlet.dead.letter.topic. The \
            commands here take the name of the dead letter topic. See martlet-queues(7).
            """,
        subcommands: [List.self, Show.self, Retry.self]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Shows dead letters: from where, how often tried, and why.",
        usage: "martlet dead-letters list <topic> [<option> ...]",
        discussion: """
            Those that `retry --all` has sent back, or could not send, are left out. --json prints \
            a line for each letter.
            """
    )

    @Argument(help: "The dead letter topic.")
    var topic: String

    @Flag(help: "Also show those that `retry --all` has dealt with.")
    var all = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    /// A longer list is printed as several tables.
    private static let rowsMax = 10_000
    /// So is one with more bytes: whoever writes a letter chooses how long its reason is.
    private static let bytesMax = 8 << 20

    func perform() async throws {
        try await cluster.withLedClient("martlet-dead-letters", leadersOf: [topic]) { client in
            let letters = LetterTopic(name: topic, client: client)
            var rows: [[String]] = []
            var count = 0
            for range in try await letters.ranges(withRetried: all) {
                try await letters.read(range.offsets, of: range.partition) { read, _ in
                    let part = read.filter(range.waits)
                    count += part.count
                    guard !output.isJSON(cluster) else {
                        for letter in part { try Terminal.put(jsonLine: LetterJSON(letter)) }
                        return
                    }
                    rows += part.map(Self.row)
                    let bytes = rows.joined().reduce(0) { $0 + $1.utf8.count }
                    if rows.count >= Self.rowsMax || bytes >= Self.bytesMax { Self.put(&rows) }
                }
            }
            Self.put(&rows)
            guard count == 0, !output.isJSON(cluster) else { return }
            Terminal.say(
                all ? "'\(topic)' has no dead letters" : "no dead letters wait in '\(topic)'"
            )
            await letters.pointToDeadLetterTopic()
        }
    }

    private static func row(_ letter: Letter) -> [String] {
        [
            "\(letter.place)", letter.time, letter.origin, printable(letter.history.group ?? "-"),
            String(letter.history.deliveries), printable(letter.history.reason),
        ]
    }

    private static func put(_ rows: inout [[String]]) {
        guard !rows.isEmpty else { return }
        var table = TextTable(
            ["letter", "time", "from", "group", "tries", "reason"],
            rightAligned: [4]
        )
        for row in rows { table.add(row) }
        print(table.text, terminator: "")
        rows = []
    }
}

struct Show: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Shows one dead letter with its history and its content.",
        usage: "martlet dead-letters show <topic> <letter> [<option> ...]",
        discussion: """
            "written" is the time of the message, and "arrived" is when the letter came into this \
            topic. It may have been given up long before, if it had to wait for the topic.
            """
    )

    @Argument(help: "The dead letter topic.")
    var topic: String

    @Argument(
        help: "The letter as `list` names it: partition@offset.",
        transform: LetterPlace.parse
    )
    var letter: LetterPlace

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        let found = try await cluster.withLedClient(
            "martlet-dead-letters",
            leadersOf: [topic]
        ) { client in
            try await LetterTopic(name: topic, client: client).letter(at: letter)
        }
        if output.isJSON(cluster) {
            return try Terminal.put(json: LetterJSON(found, withContent: true))
        }
        let (history, record) = (found.history, found.record)
        print("reason    \(printable(history.reason))")
        print("tries     \(history.deliveries)")
        print("from      \(found.origin)")
        if let group = history.group { print("group     \(printable(group))") }
        print("written   \(JournalClock.ofRecord(history.timestamp))")
        print("arrived   \(found.time)")
        for line in found.failures { print("failed    \(line)") }
        for header in DeadLetter.originalHeaders(record.headers) {
            print("header    \(text(header.key))=\(text(header.value))")
        }
        print("key       \(text(record.key))")
        print("value     \(text(record.value))")
    }

    private func text(_ bytes: [UInt8]?) -> String {
        bytes.map { printable(String(decoding: $0, as: UTF8.self)) } ?? "(null)"
    }
}
