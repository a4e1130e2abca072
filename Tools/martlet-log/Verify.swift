import ArgumentParser
import Backup
import KafkaClient
import Model
import RaftLog
import ToolSupport

struct Verify: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Verifies data directories and backups, and compares replicas.",
        discussion: """
            Each directory is verified: rows, payloads, batches and the running hash over them. \
            With several directories, the committed entries of each group are compared between \
            them. The daemons may run; nothing is written. Ends with 1 when something is wrong; \
            a damaged batch whose records are deleted is only named. \
            What `martlet backup` has written is verified, too, each folder for itself.
            """
    )

    @Argument(help: ArgumentHelp("Data directories, or backups.", valueName: "dir"))
    var directories: [String]

    @OptionGroup var output: OutputOptions

    func perform() async throws {
        var found = VerificationJSON()
        for folder in directories.map({ BackupFolder($0) }) where folder.exists {
            try verifyBackup(folder, &found)
        }
        var inspectors: [LogInspector] = []
        for path in directories where !BackupFolder(path).exists {
            let inspector = try inspect(path)
            if let same = inspectors.first(where: { $0.directoryID == inspector.directoryID }) {
                throw ToolFailure(
                    .usage,
                    "'\(same.path)' and '\(inspector.path)' are one data directory, "
                        + "\(inspector.directoryID)"
                )
            }
            inspectors.append(inspector)
        }
        if !inspectors.isEmpty { verify(inspectors, &found) }
        if output.isJSON { try Terminal.put(json: found) }
        if found.problems > 0 { throw ExitCode(ToolStatus.refused.rawValue) }
    }

    /// Prints a line for people.
    func say(_ line: String) {
        if !output.isJSON { print(printable(line)) }
    }

    private func verify(_ inspectors: [LogInspector], _ found: inout VerificationJSON) {
        var (replicas, entries, problems) = (0, 0, 0)
        for inspector in inspectors {
            say("\(inspector.path): directory \(inspector.directoryID)")
            for problem in inspector.problems { say("  PROBLEM \(problem)") }
            problems += inspector.problems.count
            var directory = VerificationJSON.Directory(
                path: inspector.path,
                directoryID: "\(inspector.directoryID)",
                problems: inspector.problems.map(\.description)
            )
            for group in inspector.groups {
                let verified = verify(group, in: inspector)
                directory.groups.append(verified)
                replicas += 1
                entries += verified.entries
                problems += verified.problems.count
            }
            found.directories.append(directory)
        }
        var summary =
            "\(Words.count(inspectors.count, "directory", plural: "directories")), "
            + "\(Words.count(replicas, "replica")), "
            + "\(Words.count(entries, "entry", plural: "entries"))"
        if inspectors.count > 1 {
            found.comparisons = compare(inspectors)
            problems += found.comparisons.count { $0.difference != nil }
            summary += ", \(Words.count(found.comparisons.count, "group")) compared"
        }
        found.problems += problems
        say("\(summary): \(problems == 0 ? "sound" : Words.count(problems, "problem"))")
    }

    /// So many problems of a replica are shown.
    private static let problemsMax = 20
    /// Damage in deleted records must not end the search before it comes to the others.
    private static let harmlessMax = 100_000

    /// Verifies one replica, and shows what is found.
    private func verify(
        _ group: InspectedGroup,
        in inspector: LogInspector
    ) -> VerificationJSON.Group {
        let flaw = FetchedBatch.flaw(inRecordsOf:)
        var found = inspector.verify(group, problemsMax: Self.problemsMax, flaw: flaw)
        var (problems, harmless) = (found.problems, [LogProblem]())
        if !problems.isEmpty {
            let deleted = DeletedRecords(of: found.group, in: inspector)
            if problems.count > Self.problemsMax, problems.contains(where: deleted.isHarmless) {
                found = inspector.verify(group, problemsMax: Self.harmlessMax, flaw: flaw)
            }
            problems = []
            for problem in found.problems {
                if deleted.isHarmless(problem) {
                    harmless.append(problem)
                } else {
                    problems.append(problem)
                }
            }
        }
        let result = VerificationJSON.Group(
            state: GroupJSON(found.group),
            entries: found.entryCount,
            bytes: found.payloadBytes,
            // One more says that the search was given up.
            problems: problems.prefix(Self.problemsMax + 1).map(\.description),
            harmless: harmless.prefix(Self.problemsMax).map(\.description)
        )
        let verdict = problems.isEmpty ? "sound" : "DAMAGED"
        let bytes = Words.bytes(Int(clamping: found.payloadBytes))
        say("  \(title(group.identity)): \(extent(found.group)), \(bytes): \(verdict)")
        for problem in result.problems { say("    PROBLEM \(problem)") }
        for damage in result.harmless { say("    \(damage); no harm: its records are deleted") }
        return result
    }

    /// Compares every group that several directories have.
    private func compare(_ inspectors: [LogInspector]) -> [VerificationJSON.Comparison] {
        say("replicas:")
        let groups = Set(inspectors.flatMap { $0.groups.map(\.identity.group) }).sorted()
        var comparisons: [VerificationJSON.Comparison] = []
        for group in groups {
            let result = ReplicaComparison.compare(group, in: inspectors)
            guard result.paths.count > 1 else {
                say("  group \(group): only in \(result.paths.joined())")
                continue
            }
            comparisons.append(VerificationJSON.Comparison(result))
            let copies = Words.count(result.paths.count, "replica")
            if let difference = result.difference {
                say("  group \(group): \(copies) DIFFER")
                say("    PROBLEM \(difference)")
            } else {
                say("  group \(group): \(copies) equal through entry \(result.through)")
            }
        }
        return comparisons
    }
}

extension VerificationJSON.Comparison {
    fileprivate init(_ result: ReplicaComparison) {
        self.init(
            group: result.group.rawValue,
            paths: result.paths,
            throughIndex: result.through.rawValue,
            difference: result.difference?.description
        )
    }
}
