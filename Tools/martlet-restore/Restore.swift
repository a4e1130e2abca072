import ArgumentParser
import Backup
import KafkaClient
import Model
public import ToolSupport

/// `martlet restore`, as an executable runs it.
public let restoreVerb = Verb("restore") { await Restore.start() }

struct Restore: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet restore",
        abstract: "Creates topics anew from a backup.",
        usage: "martlet restore <folder> [<topic> ...] [<option> ...]",
        discussion: """
            First every byte of the backup is verified, and what is damaged is refused. Then the \
            topics are created with their settings, and get their records with keys, headers and \
            times. A topic that exists is never written to: delete it first, or choose another \
            name with --as. The cluster need not be the one of the backup. A topic whose restore \
            was interrupted is not whole, and may take larger records than it should: delete it. \
            While the quota controller_mutation_rate is used up, each topic waits as long as \
            --timeout says.

            Records have the offsets that they had if the backup begins at offset 0 and has no \
            gaps. Consumer groups go on with the same records in any case. With --as they are left \
            alone: they read the topic of the old name. A group that takes no offsets, for \
            instance because it has members, is named, and so is a setting that the cluster \
            refuses; the status is then 1.

              martlet restore /backup/kafka                       everything
              martlet restore /backup/kafka orders --as orders-of-may --no-retention
            """
    )

    @Argument(help: ArgumentHelp("What `martlet backup` has written.", valueName: "folder"))
    var folder: String

    @Argument(help: "Topics, or patterns such as 'orders-*'; all topics if none is given.")
    var topics: [String] = []

    @Option(
        name: .customLong("as"),
        help: ArgumentHelp("A new name for a topic.", valueName: "name")
    )
    var newName: String?

    @Option(help: "How many copies each topic has; as many as it had if not given.")
    var replicationFactor: Int16?

    @Flag(help: "Restore a backup that is not whole.")
    var partial = false

    @Flag(inversion: .prefixedNo, help: "Restore what consumer groups had committed.")
    var groups = true

    @Flag(
        inversion: .prefixedNo,
        help: "Let retention.ms and retention.bytes delete old records, as they did before."
    )
    var retention = true

    @OptionGroup var cluster: ClusterOptions

    /// Its advice names the cluster by itself.
    var advisedCluster: [String] { [] }

    func validate() throws {
        if let newName, TopicName(newName) == nil {
            throw ValidationError("'\(newName)' is no topic name")
        }
        if let newName, TopicName(newName)?.isInternal == true {
            throw ValidationError("'\(newName)' is the name of an internal topic")
        }
        guard replicationFactor ?? 1 > 0 else {
            throw ValidationError("--replication-factor must be at least 1")
        }
    }

    func perform() async throws {
        let folder = BackupFolder(folder)
        let manifest: BackupManifest
        do throws(BackupError) { manifest = try chosen(folder) } catch { throw Self.refusal(error) }
        if let name = TopicChoice(topics).missing(among: manifest.topics.map(\.name)).first {
            throw ToolFailure(.refused, "the backup has no such topic: '\(name)'")
        }
        guard !manifest.topics.isEmpty else {
            throw ToolFailure(.refused, "the backup has no such topic")
        }
        for pattern in TopicChoice(topics).unused(among: manifest.topics.map(\.name)) {
            Terminal.say("martlet restore: warning: no topic fits '\(pattern)'")
        }
        guard newName == nil || manifest.topics.count == 1 else {
            throw ToolFailure(
                .usage,
                "--as names one topic, and \(manifest.topics.count) are chosen"
            )
        }
        if !partial, let first = manifest.lacks.first {
            for reason in manifest.lacks.dropFirst() { Terminal.say("martlet restore: \(reason)") }
            throw ToolFailure(
                .refused,
                "the backup is not whole: \(first)",
                advice: "Run the backup again, or restore what there is: --partial"
            )
        }
        for topic in manifest.topics {
            let problems = folder.verify(topic, flaw: FetchedBatch.flaw(inRecordsOf:))
            for problem in problems.dropFirst() { Terminal.say("martlet restore: \(problem)") }
            if let problem = problems.first { throw Self.refusal(problem) }
        }
        try await cluster.withClient("martlet-restore") { client in
            try await restore(manifest, from: folder, to: client)
        }
    }

    private func restore(
        _ manifest: BackupManifest,
        from folder: BackupFolder,
        to client: ClusterClient
    ) async throws {
        try await refuseExisting(manifest.topics.map { newName ?? $0.name }, client)
        var isWhole = true
        for (place, topic) in manifest.topics.enumerated() {
            let run = TopicRestore(
                topic,
                commits: manifest.commits.filter { $0.topic == topic.name },
                as: newName ?? topic.name,
                from: folder,
                to: client,
                clusterWords: cluster.choice
            )
            let warning = """
                martlet restore: interrupted: topic '\(newName ?? topic.name)' may lack records, \
                settings and offsets of groups: delete it, and restore it again
                """
            let rest = Self.notBegun(manifest.topics.dropFirst(place + 1))
            do {
                try await saying(whenInterrupted: warning + (rest.map { "\n\($0)" } ?? "")) {
                    try await run.perform(replicationFactor: replicationFactor)
                    // Under a new name the topic is a copy, and the groups may live.
                    if groups, newName == nil { try await run.commit() }
                }
            } catch {
                if let rest { Terminal.say(rest) }
                throw error
            }
            isWhole = isWhole && run.isWhole
        }
        guard !isWhole else { return }
        throw ToolFailure(
            .refused,
            "all records are restored, but not all settings and offsets of groups",
            advice: "Set what is named above: martlet topic alter, martlet group reset"
        )
    }

    /// Names the topics behind the one at which a restore ends; nil if there are none.
    private static func notBegun(_ topics: ArraySlice<BackupManifest.Topic>) -> String? {
        guard !topics.isEmpty else { return nil }
        // The text for a signal is never freed, and there is one for each topic.
        let names = topics.prefix(20).map { printable($0.name) }
        let more = topics.count > names.count ? " and \(topics.count - names.count) more" : ""
        return "martlet restore: not begun, and still to be restored: "
            + names.joined(separator: " ") + more
    }

    /// The part of the backup that is wanted.
    private func chosen(_ folder: BackupFolder) throws(BackupError) -> BackupManifest {
        let choice = TopicChoice(topics, takesReserved: true)
        var manifest = try folder.manifest()
        manifest.topics.removeAll { !choice.contains($0.name) }
        for place in manifest.topics.indices where !retention {
            manifest.topics[place].settings["retention.ms"] = "-1"
            manifest.topics[place].settings["retention.bytes"] = "-1"
        }
        return manifest
    }

    private static func refusal(_ error: BackupError) -> ToolFailure {
        ToolFailure(.refused, "\(error)", advice: "Nothing was restored.")
    }

    /// Refuses before anything is created.
    private func refuseExisting(_ names: [String], _ client: ClusterClient) async throws {
        let found = try await client.describe(topics: names).topics
        guard let topic = found.first(where: { !$0.isUnknown }) else { return }
        // A topic that is hidden from the user need not exist.
        try await client.requireVisible(topics: [topic.name])
        let words = ShellWord.topic(topic.name, with: cluster.choice.joined(separator: " "))
        // Topics are restored in this order, and a restore that is killed says nothing.
        let present = Set(found.filter { $0.error == nil }.map(\.name))
        let last = names.last { present.contains($0) } ?? topic.name
        throw ToolFailure(
            .refused,
            "topic '\(topic.name)' exists already",
            advice: """
                Delete it first (martlet topic delete \(words)), \
                restore --as NAME, or name only the other topics. If a restore of these topics \
                was interrupted, '\(last)' may not be whole: delete it, and restore it again.
                """
        )
    }
}
