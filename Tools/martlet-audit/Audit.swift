import ArgumentParser
import JournalHistory
import KafkaClient
import Model
public import ToolSupport

/// `martlet audit`, as an executable runs it.
public let auditVerb = Verb("audit") { await Audit.start() }

struct Audit: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet audit",
        abstract: "Shows who changed something, and who was not allowed to.",
        usage: "martlet audit [--host <host> ...] [--user <name>] [<option> ...]",
        discussion: """
            Reads the journals of brokerd and controllerd, and compares what they tell of changes \
            with what the controllers keep themselves. What is only there, or otherwise, is \
            marked, and the status is 1 then. If the controllers cannot be asked, it shows the \
            journals and ends with 69. It reads this machine's journal, and by ssh those \
            of the cluster's other machines, unless journals are named. What is in a journal that \
            is not read looks as if it was missing. Times are this machine's.

            Refusals, deleted records, cancelled messages, resets of offsets and aborts of \
            transactions are only in the journals.
            """
    )

    @OptionGroup var journals: JournalOptions

    @Flag(help: "Read only this machine's journal, with those that were gathered here.")
    var local = false

    @Option(help: ArgumentHelp("Show only what this user did or wanted.", valueName: "name"))
    var user: String?

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    /// The clocks of machines differ, and a line is written a little after its change: so close to
    /// the beginning no line is missed.
    private static let skewMilliseconds: Int64 = 60_000

    func validate() throws {
        if local, journals.areNamed {
            throw ValidationError("--local does not go with --host, --directory or --file")
        }
        guard start == nil else { return }
        throw ValidationError("'\(journals.since)' is no time; one looks like \(TimeText.examples)")
    }

    func perform() async throws {
        let start = start ?? 0
        // A file is read whole, so its oldest lines have to be compared, too.
        let oldest = journals.file.isEmpty ? start : 0
        // First: what happens afterwards is in the journals, and not yet known here.
        let (known, hosts) = await ask(since: oldest)
        let entries = try journals.read(for: "martlet audit", orMachines: hosts)
        let since = (start + Self.skewMilliseconds) * 1_000
        var trail = AuditTrail(entries, known: known, since: since)
        if trail.lines.contains(where: \.isTooNew) {
            // These changes were made meanwhile, or somebody has invented their lines.
            let list = try await cluster.withClient("martlet-audit") {
                try await $0.changes(since: max(0, oldest - Self.skewMilliseconds))
            }
            let changes = list.changes.map(KnownChange.init)
            let later = AuditTrail.Known(changes: changes, forgotten: list.forgotten)
            trail = AuditTrail(entries, known: known, since: since, later: later)
        }
        let principal = user.map { (Principal(text: $0) ?? Principal($0)).description }
        let lines = trail.lines.filter { principal == nil || $0.principal == principal }
        if output.isJSON(cluster) {
            try Terminal.put(json: lines.map(LineJSON.init))
        } else {
            tell(lines, isCompared: known != nil)
        }
        if lines.contains(where: { $0.flaw != nil }) { throw ExitCode(ToolStatus.refused.rawValue) }
        // Otherwise it would look as if nothing had been hidden.
        if known == nil { throw ExitCode(ToolStatus.unreachable.rawValue) }
    }

    /// How far to look back, in milliseconds since 1970; nil for words that only journalctl knows.
    private var start: Int64? {
        JournalSource.milliseconds(journals.since, now: Terminal.wallClockMilliseconds)
    }

    /// What the controllers know, and the cluster's machines if their journals are to be read.
    private func ask(since start: Int64) async -> (AuditTrail.Known?, hosts: [String]) {
        var hosts: [String] = []
        var id: String?
        do {
            let list = try await cluster.withClient("martlet-audit") { client in
                if !local, !journals.areNamed {
                    let quorum = try? await client.describeControllers(patiently: false)
                    hosts = (quorum?.controllers ?? []).compactMap(\.address?.host)
                    hosts += await client.brokerAddresses().values.map(\.host)
                }
                id = try await client.describe(topics: []).clusterID
                return try await client.changes(since: max(0, start - Self.skewMilliseconds))
            }
            for loss in list.dropped {
                Terminal.say(
                    "martlet audit: the controllers had no room for "
                        + "\(Words.count(Int(clamping: loss.count), "change")) of "
                        + "\(loss.principal ?? "the cluster itself"), the last from "
                        + "\(JournalClock.full(loss.time &* 1_000)): these are not compared; "
                        + "see change_history_bytes"
                )
            }
            let changes = list.changes.map(KnownChange.init)
            return (.init(changes: changes, forgotten: list.forgotten, cluster: id), hosts)
        } catch {
            let reason = (error as? ToolFailure)?.message ?? "\(error)"
            Terminal.say(
                "martlet audit: nothing is compared with what the controllers keep: \(reason)"
            )
            return (nil, hosts)
        }
    }

    private func tell(_ lines: [AuditTrail.Line], isCompared: Bool) {
        for line in AuditTrail.foldingPurges(lines) {
            let time = JournalClock.full(line.time)
            print(printable("\(time)  \(line.host ?? "-")  \(line.textWithUser)"))
            if let last = line.lastPurge {
                let purges = Words.count(Int(clamping: line.laterPurges), "more purge")
                print("    and \(purges) like this, last logged at \(JournalClock.full(last))")
            }
            if let other = line.otherCluster {
                print("    of another cluster, \(printable(other)): not compared")
            }
            switch line.flaw {
            case nil: break
            case .missing:
                print("    MISSING: the controllers know this, and no journal that was read has it")
            case .altered:
                print("    ALTERED: the journal says: \(printable(line.journalText ?? ""))")
            case .unknown: print("    UNKNOWN: only the journal has this, the controllers do not")
            }
        }
        let changes = lines.count { $0.version != nil && $0.otherCluster == nil }
        let flaws = lines.count { $0.flaw != nil }
        let forgotten = lines.count { $0.isForgotten }
        let old = forgotten == 0 ? "" : "\(Words.grouped(forgotten)) too old to compare, "
        let verdict =
            switch (isCompared, flaws) {
            case (false, _): "not compared with what the controllers keep"
            case (true, 0) where forgotten > 0: "no flaw in the rest"
            case (true, 0): "all as the controllers keep them"
            case (true, _): "\(Words.grouped(flaws)) not as the controllers keep them"
            }
        let others = Words.count(lines.count - changes, "other line")
        print("\(Words.count(changes, "change")), \(old)\(verdict); \(others)")
    }
}

extension KnownChange {
    fileprivate init(_ change: ChangeDescription) {
        self.init(
            version: change.version,
            time: change.time * 1_000,
            principal: change.principal,
            address: change.address,
            operation: change.operation,
            resource: change.resource,
            text: change.text,
            isWordForWord: change.kind != "clusterChanged"
        )
    }
}

/// What `--json` prints of a line; the names of the fields are an interface.
private struct LineJSON: Encodable {
    /// Milliseconds since 1970.
    var time: Int64
    var host: String?
    var principal: String?
    var address: String?
    var operation: String?
    var resource: String?
    var rule: String?
    var text: String
    var version: Int64?
    /// `missing`, `altered` or `unknown`; left out if nothing is wrong.
    var flaw: String?
    var journalText: String?
    /// Left out if the line is of the cluster that was asked.
    var otherCluster: String?
    /// Only in a line that stands for so many which a limit has left out.
    var count: Int64?

    init(_ line: AuditTrail.Line) {
        time = line.time / 1_000
        host = line.host
        principal = line.principal
        address = line.address
        operation = line.operation
        resource = line.resource
        rule = line.rule
        text = line.text
        version = line.version
        flaw = line.flaw?.rawValue
        journalText = line.journalText
        otherCluster = line.otherCluster
        count = line.count
    }
}
