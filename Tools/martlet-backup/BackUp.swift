import ArgumentParser
import Backup
import Disk
import Glibc
import KafkaClient
public import ToolSupport

/// `martlet backup`, as an executable runs it.
public let backupVerb = Verb("backup") { await BackUp.start() }

struct BackUp: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet backup",
        abstract: "Copies topics to files, with settings and group offsets.",
        usage: "martlet backup <topic> ... --to <folder> [<option> ...]",
        discussion: """
            Everything is copied that is there when the backup begins; the topics stay in use. \
            Records of transactions that were aborted are left out. So are messages that still \
            wait (delayed ones, retries, half messages) and how far share groups are: the backup \
            names the topics and groups that this concerns. If a transaction stays open for 5 \
            seconds, its partitions are copied up to its first record, and the backup says so. \
            To get whole transactions, it waits up to 5 seconds for a moment in which none is \
            open, and warns if none comes. \
            A partition without a leader is named and left out; the status is then 1.

            Run it again with the same folder to add what has come since. An interrupted run is \
            continued in the same way: complete files stay. Until a run has \
            ended, the backup says what it lacks when it is restored or verified. If a \
            partition has lost records of the backup and uses their offsets again, as after \
            `martlet topic recover`, it is named and nothing is added: go on in another folder. \
            The same holds if a file of these topics is gone or has another size. Only \
            `martlet log verify` reads what is in the files.

              martlet backup orders 'pay*' --to /backup/kafka
              martlet log verify /backup/kafka
              martlet restore /backup/kafka

            The folder has a manifest.json and, for each partition, files of record batches as \
            Kafka's brokers have them. Put it on another disk than the brokers'.
            """
    )

    @Argument(help: "Topics, or patterns such as 'orders-*'.")
    var topics: [String]

    @Option(help: ArgumentHelp("Where the files go; created if missing.", valueName: "folder"))
    var to: String

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard !to.isEmpty else { throw ValidationError("--to needs a folder") }
    }

    func perform() async throws {
        let folder = BackupFolder(to)
        do {
            let created = try Self.create(folder)
            let lock = try folder.lock()
            // An empty folder with today's name would pass for today's backup.
            removeIfEmpty(whenInterrupted: created)
            defer {
                folder.removeIfEmpty(created)
                lock.release()
            }
            try await cluster.withClient("martlet-backup") { client in
                let run = try BackupRun(client, folder)
                let counts = try await client.partitionCountsOfAllBrokers()
                let missed: Set<String>
                do {
                    defer { run.tellOfDividedTransactions() }
                    try await run.prepare(topics)
                    missed = run.missedTopics(among: counts)
                    await run.tellOfNotCopied()
                    await run.tellOfMissedTombstones()
                    try await run.copyRecords()
                    try run.requireAllPartitions()
                    try await run.followCompaction()
                    try run.copyCommits()
                } catch let error as KafkaClientError {
                    if let deletion = await run.deletion(behind: error) { throw deletion }
                    throw error
                }
                run.showResult()
                try run.requireNoneDeletedWithGaps()
                try await run.requireNoneMissed(missed)
            }
        } catch let error as BackupError {
            throw ToolFailure(
                .refused,
                error.isOccupied ? "another backup is writing to '\(to)'" : "\(error)",
                advice: error.isOccupied ? nil : Self.advice(on: error)
            )
        }
    }

    /// Nothing was copied if this fails, and the same command would fail again.
    private static func create(_ folder: BackupFolder) throws -> [String] {
        do { return try folder.create() } catch {
            throw ToolFailure(
                .refused,
                "cannot make the folder: \(error)",
                advice: "Nothing was copied. Check the path of --to, its rights and its disk."
            )
        }
    }

    private static func advice(on error: BackupError) -> String {
        switch error {
        case .tooLarge:
            """
            What was copied before is kept; `martlet restore --partial` takes it. Delete groups \
            with very long names (martlet group list), or put fewer topics into one folder.
            """
        case .damaged:
            """
            Without this file the backup can be neither continued nor restored. Put back a copy \
            of it, or choose another folder. Keep this one: its .log files hold the records.
            """
        case .impossible: "What was copied before is kept. Check who answers at that address."
        case .unknownFormat: "Use that release, or choose another folder."
        case .disk(let error) where error.code == ENOSPC || error.code == EDQUOT:
            "What was copied before is kept: make room, and run the same command again."
        default: "What was copied before is kept: run the same command again."
        }
    }
}
