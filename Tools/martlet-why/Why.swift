import ArgumentParser
import JournalHistory
import Model
public import ToolSupport

/// `martlet why`, as an executable runs it.
public let whyVerb = Verb("why") { await Why.start() }

struct Why: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet why",
        abstract: "Says from the journals why a partition's leader moved.",
        usage: """
            martlet why <topic>/<partition> [--host <host> ...] [<option> ...]
            martlet why controllers [<option> ...]
            """,
        discussion: """
            Reads the journals of brokerd and controllerd and tells who led, in which term, for \
            how long nobody did, and what happened to the one before. It also tells of a \
            transaction that nobody ends and that holds readers up. It needs no running cluster. \
            Name every machine of the cluster with --host (read by ssh), or give it journals that \
            were copied; without either it reads this machine's, with those that \
            systemd-journal-remote has gathered here. Of several clusters in the journals it \
            shows the one with the most machines, or else the one that wrote last.

            --json prints a list of the changes, the newest one last. The last element has such \
            a transaction as "hanging_transaction"; if no change is known, it has nothing else.
            """
    )

    @Argument(help: "Such as orders/0; 'controllers' for the controllers' own leader.")
    var partition: String

    @OptionGroup var journals: JournalOptions

    @Option(help: ArgumentHelp("How many changes to show; 0 for all.", valueName: "count"))
    var last = 3

    @OptionGroup var output: OutputOptions

    func validate() throws {
        _ = try subject()
        guard last >= 0 else { throw ValidationError("--last must be 0 or more") }
    }

    /// `orders/0`, and `orders-0` as log lines have it.
    private func subject() throws -> LeaderHistory.Subject {
        // The second is the name that the controllers' own lines carry.
        if partition == "controllers" || partition == "__cluster_metadata/0" { return .controllers }
        if let cut = partition.lastIndex(where: { $0 == "/" || $0 == "-" }),
            let topic = TopicName(String(partition[..<cut])),
            let number = Int32(partition[partition.index(after: cut)...]), number >= 0
        {
            return .partition(topic: topic.text, number: number)
        }
        throw ValidationError("'\(partition)' is no partition; one looks like orders/0")
    }

    func perform() async throws {
        let subject = try subject()
        journals.warnOfOtherCluster(for: "martlet why")
        let entries = try journals.read(for: "martlet why")
        let hanging = HangingTransaction(in: subject, entries)
        if let hanging, !output.isJSON { tell(hanging) }
        let history = LeaderHistory(of: subject, in: entries)
        // A partition that has kept its leader for long is explained by its transaction.
        guard !history.moves.isEmpty || hanging != nil else {
            let unknown = "nobody is known to have led \(name(subject))"
            // Files are read whole: --since would not help.
            if journals.host.isEmpty, journals.directory.isEmpty, !journals.file.isEmpty {
                throw ToolFailure(
                    .refused,
                    "\(unknown) in what was read",
                    advice: "Export a longer time, or more machines: journalctl -o export"
                )
            }
            throw ToolFailure(
                .refused,
                "\(unknown) since \(journals.since)",
                advice: "Look further back (--since), or read more journals (--host)."
            )
        }
        guard output.isJSON else { return tell(history, subject) }
        var list = moves(history).map(MoveJSON.init)
        if list.isEmpty { list = [MoveJSON()] }
        list[list.count - 1].hangingTransaction = hanging.map(TransactionJSON.init)
        try Terminal.put(json: list)
    }

    /// Says why readers of committed records get nothing.
    private func tell(_ hanging: HangingTransaction) {
        print(
            """
            a transaction holds up readers, \(JournalClock.full(hanging.entry.time))
              \(printable(hanging.entry.line))
              do: \(hanging.command)

            """
        )
    }

    /// The changes that are shown.
    private func moves(_ history: LeaderHistory) -> ArraySlice<LeaderHistory.Move> {
        last == 0 ? history.moves[...] : history.moves.suffix(last)
    }

    private func name(_ subject: LeaderHistory.Subject) -> String {
        switch subject {
        case .controllers: "the controllers"
        case .partition(let topic, let number): "\(topic)-\(number)"
        }
    }

    private func tell(_ history: LeaderHistory, _ subject: LeaderHistory.Subject) {
        guard let newest = history.moves.last, let group = history.group else { return }
        let kind = subject == .controllers ? "controller" : "broker"
        let start = JournalClock.full(newest.to.entry.time)
        let span = history.end.map { "from \(start) until \(JournalClock.full($0.time))" }
        print(
            """
            \(name(subject)) (Raft group \(group)): led by \(kind) \(newest.to.node) \
            \(span ?? "since \(start)"), term \(newest.to.term)
            """
        )
        if let end = history.end {
            print("  \(JournalClock.time(end.time)) \(printable(end.line))")
            print("  these journals know no later leader; --host reads those of other machines")
        }
        let shown = moves(history)
        if shown.count < history.moves.count {
            let more = history.moves.count - shown.count
            print("\(Words.count(more, "earlier change")) not shown (--last 0)")
        }
        for move in shown { tell(move, kind) }
        if !history.withoutJournal.isEmpty {
            print("\nnot among the journals read: \(kind) \(Words.list(history.withoutJournal))")
        }
    }

    private func tell(_ move: LeaderHistory.Move, _ kind: String) {
        var head = "\nterm \(move.to.term): \(kind) "
        if let from = move.from, from.node != move.to.node { head += "\(from.node) -> " }
        head += "\(move.to.node), \(JournalClock.full(move.to.entry.time))"
        if let gap = move.leaderless { head += ", \(JournalClock.span(gap)) without a leader" }
        print(head)
        print("  why: \(printable(move.cause))")
        for entry in move.evidence {
            let time = JournalClock.time(entry.time)
            print("  \(time) \(printable(entry.line))")
        }
    }
}

/// A transaction that is open for too long.
private struct HangingTransaction {
    /// The entry that has first told of it.
    let entry: JournalEntry
    /// The command that shows more.
    let command: String

    /// Nil if the journals know of none that is still open.
    init?(in subject: LeaderHistory.Subject, _ entries: [JournalEntry]) {
        guard case .partition(let topic, let number) = subject,
            let entry = ProblemHistory(entries).beginning(
                of: .hangingTransaction(topic: topic, number: number)
            )
        else { return nil }
        self.entry = entry
        // A value that begins with a dash would pass for an option.
        let option = topic.hasPrefix("-") ? "--partition=" : "--partition "
        command = "martlet txn describe \(option)\(topic)/\(number)"
    }
}

/// What `--json` prints of a hanging transaction; the names of the fields are an interface.
private struct TransactionJSON: Encodable {
    /// When the journal has told of it; milliseconds since 1970.
    var time: Int64
    var evidence: [String]

    init(_ hanging: HangingTransaction) {
        time = hanging.entry.time / 1_000
        evidence = [hanging.entry.line]
    }
}

/// What `--json` prints of a change of leader; the names of the fields are an interface.
private struct MoveJSON: Encodable {
    /// Milliseconds since 1970.
    var time: Int64?
    var term: UInt64?
    /// The former leader; left out if no journal tells.
    var from: Int32?
    var to: Int32?
    var leaderlessMilliseconds: Int64?
    var cause: String?
    var evidence: [String]?
    /// Only in the last element: the list is released, and has no other place for it.
    var hangingTransaction: TransactionJSON?

    /// Stands for the present leader's term where the journals do not tell how it began.
    init() {}

    init(_ move: LeaderHistory.Move) {
        time = move.to.entry.time / 1_000
        term = move.to.term
        from = move.from?.node
        to = move.to.node
        leaderlessMilliseconds = move.leaderless.map { $0 / 1_000 }
        cause = move.cause
        evidence = move.evidence.map(\.line)
    }
}

extension JournalEntry {
    /// Who said what; clients choose parts of it, such as a transactional id.
    fileprivate var line: String { "\(host) \(identifier): \(message)" }
}
