import ArgumentParser
import KafkaClient
import Model
public import ToolSupport

/// `martlet txn`, as an executable runs it.
public let txnVerb = Verb("txn") { await Txn.start() }

struct Txn: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet txn",
        abstract: "Shows transactions, and ends those that nobody else ends.",
        subcommands: [List.self, Describe.self, Abort.self]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Shows the open transactions, the oldest first.",
        usage: "martlet txn list [<option> ...]",
        discussion: """
            Consumers that read only what is committed wait for open transactions. The coordinator \
            aborts one that takes longer than its producer's transaction.timeout.ms.

            While not all coordinators answer, it warns that transactions may be missing; with \
            --json it then also ends with 1. For that, the user must be allowed to describe the \
            topic __transaction_state.
            """
    )

    @Flag(help: "Show every transactional id that is known, also those without a transaction.")
    var all = false

    @Option(
        help: ArgumentHelp(
            "Only in this state, such as Ongoing or PrepareCommit; may be repeated.",
            valueName: "state"
        ),
        transform: List.knownState
    )
    var state: [String] = []

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    /// A state as Kafka writes it, from a word in any letter case.
    private static func knownState(_ word: String) throws -> String {
        let states = [
            "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort",
            "Dead", "PrepareEpochFence",
        ]
        guard let state = states.first(where: { $0.lowercased() == word.lowercased() }) else {
            throw ValidationError("the states are \(states.joined(separator: ", "))")
        }
        return state
    }

    func perform() async throws {
        let (known, mayLackSome) = try await cluster.withClient("martlet-txn") { client in
            let (known, mayLackSome) = try await client.transactionsAndGap(states: state)
            if mayLackSome {
                Terminal.say(
                    "martlet txn: warning: transactions may be missing, since not all coordinators "
                        + "answer; `martlet cluster doctor` says why"
                )
            }
            return (known, mayLackSome)
        }
        let transactions = known.filter { all || !state.isEmpty || $0.isOpen }
            .sorted { ($0.start ?? .max, $0.id) < ($1.start ?? .max, $1.id) }
        let now = Terminal.wallClockMilliseconds
        if output.isJSON(cluster) {
            let list = transactions.map { TransactionJSON($0, now: now) }
            return try Terminal.put(json: list, isWhole: !mayLackSome)
        }
        guard !transactions.isEmpty else { return }
        var table = TextTable(
            ["transactional id", "state", "producer", "partitions", "age"],
            rightAligned: [2, 3, 4]
        )
        for transaction in transactions {
            table.add([
                transaction.id, transaction.state, String(transaction.producerID),
                String(transaction.partitions.count), transaction.age(now) ?? "-",
            ])
        }
        print(table.text, terminator: "")
    }
}

struct Describe: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe",
        abstract: "Shows a transaction, or those that are open in a partition.",
        usage: """
            martlet txn describe <transactional id> [<option> ...]
            martlet txn describe --partition <topic/n> [<option> ...]
            """
    )

    @Argument(help: "The producer's transactional.id.")
    var id: String?

    @Option(
        help: ArgumentHelp("Show what is open in this partition.", valueName: "topic/n"),
        transform: PartitionName.parse
    )
    var partition: PartitionName?

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard (id == nil) != (partition == nil) else {
            throw ValidationError("name a transactional id or a --partition")
        }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-txn") { client in
            if let id { try await show(client.described(id)) }
            if let partition { try await show(OpenTransaction.all(in: partition, client)) }
        }
    }

    private func show(_ transaction: TransactionDescription) throws {
        let now = Terminal.wallClockMilliseconds
        if output.isJSON(cluster) {
            return try Terminal.put(json: TransactionJSON(transaction, now: now))
        }
        print("transactional id  \(printable(transaction.id))")
        print("state             \(printable(transaction.state))")
        print("producer          \(transaction.producerID), epoch \(transaction.producerEpoch)")
        print("coordinator       \(transaction.coordinator)")
        print("timeout           \(JournalClock.span(transaction.timeout))")
        if let start = transaction.start, let age = transaction.age(now) {
            print("open since        \(JournalClock.full(start * 1_000)), for \(age)")
        }
        for (place, partition) in transaction.partitions.enumerated() {
            let head = place == 0 ? "partitions" : ""
            let blanks = String(repeating: " ", count: 18 - head.count)
            print("\(head)\(blanks)\(printable(partition.topic))/\(partition.partition)")
        }
    }

    private func show(_ transactions: [OpenTransaction]) throws {
        if output.isJSON(cluster) {
            return try Terminal.put(json: transactions.map(OpenTransactionJSON.init))
        }
        guard !transactions.isEmpty else { return }
        var table = TextTable(
            ["start offset", "producer", "epoch", "transactional id", "last record"],
            rightAligned: [0, 1, 2]
        )
        for transaction in transactions {
            let producer = transaction.producer
            table.add([
                String(transaction.start), String(producer.id), String(producer.epoch),
                transaction.owner?.id ?? "- (no coordinator knows it)",
                producer.lastTimestamp.map(JournalClock.ofRecord) ?? "-",
            ])
        }
        print(table.text, terminator: "")
    }
}
