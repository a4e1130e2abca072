import ArgumentParser
import KafkaClient
import Model
import ToolSupport

struct Abort: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "abort",
        abstract: "Aborts a transaction, so that consumers go on.",
        usage: """
            martlet txn abort <transactional id> [<option> ...]
            martlet txn abort --partition <topic/n> [<option> ...]
            """,
        discussion: """
            With an id, its producer is shut out until it begins anew: of two that use the same \
            id, both. With a partition, only a transaction is aborted that no coordinator knows: \
            an aborted part of one that goes on would break it.
            """
    )

    @Argument(help: "The producer's transactional.id.")
    var id: String?

    @Option(
        help: ArgumentHelp("Abort what nobody ends in this partition.", valueName: "topic/n"),
        transform: PartitionName.parse
    )
    var partition: PartitionName?

    @Option(
        help: ArgumentHelp("Which one, if several are open there.", valueName: "offset")
    )
    var startOffset: Int64?

    @Flag(help: "Do it without asking.")
    var yes = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard (id == nil) != (partition == nil) else {
            throw ValidationError("name a transactional id or a --partition")
        }
        guard startOffset == nil || partition != nil else {
            throw ValidationError("--start-offset needs --partition")
        }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-txn") { client in
            if let id { try await abort(id, client) }
            if let partition { try await abort(in: partition, client) }
        }
    }

    private static let endsLater =
        "It ends once the leaders of all its partitions answer: martlet cluster doctor"

    private func abort(_ id: String, _ client: ClusterClient) async throws {
        let transaction = try await client.described(id)
        guard transaction.isOpen else {
            throw ToolFailure(.refused, "'\(id)' has no open transaction (\(transaction.state))")
        }
        // What is decided is done soon: its outcome cannot change.
        guard transaction.state != "PrepareCommit" else {
            throw ToolFailure(
                .refused,
                "the transaction of '\(id)' is committed already",
                advice: Self.endsLater
            )
        }
        try confirm("Abort the transaction of '\(id)' and shut its producer out?")
        if !yes {
            // Else a committed one would be called aborted, and the next one be hit in its place.
            let now = try await client.described(id)
            guard now.isOpen, now.state != "PrepareCommit", now.start == transaction.start else {
                throw ToolFailure(
                    .refused,
                    "the transaction has ended meanwhile and may be committed; nothing was changed",
                    advice: "--yes aborts the one that is open at that moment."
                )
            }
        }
        do {
            try await client.abort(transaction: transaction)
        } catch KafkaClientError.refused(.concurrentTransactions, let message) {
            // The coordinator gives this answer, too, while it carries the abort out.
            guard try await client.described(id).state == "PrepareAbort" else {
                throw KafkaClientError.refused(.concurrentTransactions, message: message)
            }
            throw ToolFailure(
                .refused,
                "the transaction of '\(printable(id))' is aborted, but not yet in all partitions",
                advice: Self.endsLater
            )
        }
        print("aborted the transaction of '\(printable(id))'")
    }

    private func abort(in partition: PartitionName, _ client: ClusterClient) async throws {
        let place = "\(partition.topic)/\(partition.partition)"
        let open = try await OpenTransaction.all(in: partition, client)
        let wanted = open.filter { startOffset == nil || $0.start == startOffset }
        guard let transaction = wanted.first else {
            throw ToolFailure(
                .refused,
                "no transaction is open in \(place)"
                    + (startOffset.map { " that begins at offset \($0)" } ?? "")
            )
        }
        guard wanted.count == 1 else {
            throw ToolFailure(
                .refused,
                "\(wanted.count) transactions are open in \(place)",
                advice: "Name one with --start-offset; `martlet txn describe "
                    + "\(ShellWord.partitionOption(place))` shows them."
            )
        }
        if let owner = transaction.owner {
            throw ToolFailure(
                .refused,
                "the transaction belongs to '\(printable(owner.id))', whose coordinator will "
                    + "end it",
                advice: "To abort all of it: martlet txn abort \(ShellWord.last(owner.id))"
            )
        }
        try confirm(
            "Abort the transaction of producer \(transaction.producer.id) from offset "
                + "\(transaction.start) of \(place) on?"
        )
        // Whoever was asked may have thought for a while.
        let isSame = try await OpenTransaction.all(in: partition, client).contains {
            $0.producer.id == transaction.producer.id && $0.start == transaction.start
                && $0.owner == nil
        }
        guard isSame else { throw ToolFailure(.refused, "the transaction has ended meanwhile") }
        try await client.abortTransaction(of: transaction.producer, in: partition)
        print("aborted the transaction from offset \(transaction.start) of \(place) on")
    }

    private func confirm(_ question: String) throws {
        guard yes || Terminal.confirm(question) else {
            throw ToolFailure(.refused, "nothing was changed")
        }
    }
}
