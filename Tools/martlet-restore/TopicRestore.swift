import Backup
import KafkaClient
import Model
import NIOCore
import RecordBatch
import Synchronization
import ToolSupport

/// Creates one topic anew and writes its records.
final class TopicRestore: Sendable {
    private struct State {
        var progress: [PartitionName: CopyProgress] = [:]
        var failure: KafkaClientError?
        var recordCount = 0
        /// How many records are older than the topic's `retention.ms`.
        var expiredCount = 0
        var isWhole = true
        /// The id of the topic that was created; `zero` if no broker has told it.
        var id = UniqueID.zero
    }

    private typealias Setting = (name: String, value: String)

    /// How many partitions are written at once.
    private static let partitionsAtOnce = 8
    private static let noSizeLimit: Setting = ("retention.bytes", "-1")
    /// What a cluster may have whose settings are hidden from the user.
    private static let worstCase = ["cleanup.policy": "compact,delete", "retention.bytes": "0"]

    private let topic: BackupManifest.Topic
    private let commits: [BackupManifest.Commit]
    private let name: String
    private let folder: BackupFolder
    private let client: ClusterClient
    /// Name this cluster in advised commands, which could else change the one that was saved.
    private let clusterWords: [String]
    private let state = Mutex(State())

    init(
        _ topic: BackupManifest.Topic,
        commits: [BackupManifest.Commit],
        as name: String,
        from folder: BackupFolder,
        to client: ClusterClient,
        clusterWords: [String] = []
    ) {
        self.topic = topic
        self.commits = commits
        self.name = name
        self.folder = folder
        self.client = client
        self.clusterWords = clusterWords
    }

    /// False if a setting or the offsets of a group are not as in the backup.
    var isWhole: Bool { state.withLock { $0.isWhole } }

    /// Creates the topic and writes everything.
    func perform(replicationFactor: Int16?) async throws {
        let (settings, areHidden) = try await allSettings()
        var lifted = try liftedSettings(settings)
        let assumed = areHidden ? Self.worstCase : [:]
        let losesKeys = topic.mayLoseKeys(settings: assumed.merging(settings) { $1 })
        if losesKeys { lifted.removeAll { $0.name == Self.noSizeLimit.name } }
        let forGood: [Setting] = losesKeys ? [Self.noSizeLimit] : []
        let late = try await create(replicationFactor, lifted + forGood)
        if losesKeys { warnOfLiftedLimit(settings) }
        if (try? await client.configs(ofTopic: name)) == nil {
            Terminal.say(
                "martlet restore: warning: records of '\(name)' may not keep their times, or be "
                    + "deleted by limits of the cluster: its settings cannot be read"
            )
        }
        do {
            let times = try await client.keepTimes(in: name)
            lifted += times
            guard try await client.waitForLeaders(of: name, toHave: times) else {
                throw ToolFailure(
                    .refused,
                    "records of '\(name)' would not keep their times: a leader has not confirmed "
                        + "the topic's settings",
                    advice: "`martlet cluster doctor` says if a broker hears no controllers."
                )
            }
            try await writeRecords(expired: 0..<Self.oldestKept(settings))
            // Settings and offsets of groups must not go to another topic with this name.
            try await client.requireSame(topic: name, id: state.withLock { $0.id })
        } catch KafkaClientError.refused(.unknownTopicID, let message?) {
            // No advice to delete it: the topic of this name is somebody else's.
            throw ToolFailure(.refused, "the restore has stopped: \(message)")
        } catch {
            Terminal.say(
                "martlet restore: topic '\(name)' is not whole: delete it, and begin again"
            )
            throw error
        }
        try await putBack(lifted.map(\.name))
        if !late.isEmpty { try await adopt(late, isWritten: false) }
        try await adopt(topic.settings, isWritten: true)
        let (count, expired) = state.withLock { ($0.recordCount, $0.expiredCount) }
        print("restored topic '\(name)': \(Words.count(count, "record"))")
        guard expired > 0 else { return }
        Terminal.say(
            """
            martlet restore: warning: '\(name)' has \(Words.count(expired, "record")) older than \
            its retention.ms, which the brokers delete soon. To keep them, delete the topic and \
            restore it with --no-retention
            """
        )
    }

    /// The settings of the backup, and those of the cluster where the backup has none.
    ///
    /// They are asked for before the topic exists: what is lifted would hide those of the cluster.
    private func allSettings() async throws -> (settings: [String: String], areHidden: Bool) {
        do {
            // A user without the right to read settings gets none, and may restore all the same.
            let ofCluster = try await client.configs(ofNewTopic: name)
            let areHidden = try await areSettingsHidden()
            return (ofCluster.merging(topic.settings) { $1 }, areHidden)
        } catch {
            Terminal.say(
                "martlet restore: topic '\(name)' is not begun: the cluster has not told which "
                    + "settings it would get"
            )
            throw error
        }
    }

    /// Whether the user may not read the settings; brokers say so before the topic exists, too.
    private func areSettingsHidden() async throws(KafkaClientError) -> Bool {
        do throws(KafkaClientError) {
            _ = try await client.ownConfigs(ofTopics: [name])
        } catch {
            if case .refused(.topicAuthorizationFailed, _) = error { return true }
            if error.isUnreachable { throw error }
        }
        return false
    }

    private func alterCommand(_ change: String) -> String {
        let options = ([change] + clusterWords).joined(separator: " ")
        return "martlet topic alter \(ShellWord.topic(name, with: options))"
    }

    /// Says how the topic gets its limit back; `settings` lack what is hidden from the user.
    private func warnOfLiftedLimit(_ settings: [String: String]) {
        guard let limit = settings[Self.noSizeLimit.name] else {
            state.withLock { $0.isWhole = false }
            return Terminal.say(
                """
                martlet restore: '\(name)' has retention.bytes=-1: this user may not read whether \
                a limit of the cluster would delete keys. If none does, take that back: \
                \(alterCommand("--reset retention.bytes"))
                """
            )
        }
        let command = alterCommand("--config retention.bytes=\(limit)")
        guard settings["cleanup.policy"] != nil else {
            state.withLock { $0.isWhole = false }
            return Terminal.say(
                """
                martlet restore: '\(name)' is without its retention.bytes: this user may not read \
                whether the cluster compacts it. If not, set it again: \
                \(command)
                """
            )
        }
        Terminal.say(
            """
            martlet restore: warning: '\(name)' is without its retention.bytes, which could delete \
            keys before their old values are compacted away. Set it again when the topic is \
            smaller: \(command)
            """
        )
    }

    /// The time before which the topic's settings let records go; 0 if they keep all.
    private static func oldestKept(_ settings: [String: String]) -> Int64 {
        guard settings["cleanup.policy"]?.contains("delete") != false,
            let age = settings["retention.ms"].flatMap({ Int64($0) }), age >= 0
        else { return 0 }
        return max(0, Terminal.wallClockMilliseconds - age)
    }

    /// Creates the topic, and gives the settings that have to wait for its last record.
    private func create(
        _ replicationFactor: Int16?,
        _ lifted: [Setting]
    ) async throws -> [String: String] {
        let brokers = try await client.describe(topics: []).brokers.count
        let new = NewTopic(
            name: name,
            partitions: Int32(clamping: topic.partitions.count),
            replicationFactor: replicationFactor ?? max(1, topic.replicationFactor),
            configs: lifted
        )
        let fewer = replicationFactor == nil ? brokers : nil
        let outcome = try await createWithinQuota(new, orFitTo: fewer)
        if case .refused(.topicAlreadyExists, _) = outcome?.error {
            if await client.mayHaveCreatedUnseen() {
                throw ToolFailure(
                    .refused,
                    "topic '\(name)' has got no records: an answer was lost, so it is not certain "
                        + "that this restore has created it",
                    advice: "If it is empty, delete it and restore it again."
                )
            }
            throw ToolFailure(
                .refused,
                "somebody else has created topic '\(name)' during the restore",
                advice: "Stop the programs that use it. Then delete it and restore it again, or "
                    + "restore it --as NAME."
            )
        }
        if QuotaWait.isNeeded(after: outcome?.error) {
            throw ToolFailure(
                .refused,
                "topic '\(name)' is still to be restored: controller_mutation_rate is used up",
                advice: "Restore it, and those that were not begun, with a longer --timeout."
            )
        }
        if let error = outcome?.error {
            Terminal.say("martlet restore: cannot create topic '\(name)'")
            throw error
        }
        let others = ClusterClient.settings(topic.settings, forReplicationFactor: replicationFactor)
            .filter { one in !lifted.contains { $0.name == one.key } }
        // With it, no record would be taken until the brokers that are away come back.
        let late = others.filter { $0.key == "min.insync.replicas" && Int($0.value) ?? 0 > brokers }
        guard try await adopt(others.filter { late[$0.key] == nil }, isWritten: false) else {
            // The retention of the cluster might delete what the topic's own settings keep.
            throw ToolFailure(
                .refused,
                "topic '\(name)' has got no records, because its settings were not confirmed",
                advice: "When the controllers answer again, delete it and restore it again."
            )
        }
        return late
    }

    /// Creates the topic; waits until the timeout while the topics before it have used up a quota.
    private func createWithinQuota(
        _ new: NewTopic,
        orFitTo brokers: Int?
    ) async throws -> TopicOutcome? {
        var wait = QuotaWait(of: client, tool: "martlet restore")
        while true {
            let outcome = try await client.create(new, orFitTo: brokers) {
                Terminal.say("martlet restore: \($0)")
            }
            guard await wait.pause(after: outcome?.error) else { return outcome }
        }
    }

    /// Gives the topic settings; false if the controllers did not answer.
    @discardableResult
    private func adopt(_ settings: [String: String], isWritten: Bool) async throws -> Bool {
        guard let created = try await client.describe(created: [name]).first else { return true }
        try requireOwn(created)
        let outcome = try await client.adopt(settings, for: created, isWritten: isWritten) {
            Terminal.say("martlet restore: '\(name)' is without \($0)")
        }
        if !outcome.refused.isEmpty { state.withLock { $0.isWhole = false } }
        return !outcome.isInDoubt
    }

    /// Notes the first id that is told, and throws at any other.
    private func requireOwn(_ present: TopicDescription) throws {
        let id = state.withLock { state in
            if state.id == .zero { state.id = present.id }
            return state.id
        }
        if present.replaces(id) { throw KafkaClientError.replaced(name) }
    }

    // MARK: Settings that would refuse records

    /// What the topic has in place of its own settings while it is written.
    ///
    /// A topic may hold what it would not take from a producer: a broker makes retries and dead
    /// letters of any size, and settings change.
    private func liftedSettings(_ settings: [String: String]) throws -> [Setting] {
        let size: Setting = ("max.message.bytes", "\(MessageSize.bytesMax)")
        guard settings["cleanup.policy"]?.contains("compact") == true, try hasRecordWithoutKey()
        else { return [size] }
        // Retention must not delete what compaction has kept, so it is put back last.
        return [size, ("cleanup.policy", "delete"), ("retention.ms", "-1"), Self.noSizeLimit]
    }

    private func hasRecordWithoutKey() throws -> Bool {
        for partition in topic.partitions {
            let (id, place) = (partition.id, PartitionName(name, partition.id))
            for file in partition.files {
                var reader = try BackupReader(folder, topic: topic.name, partition: id, file)
                while let bytes = try reader.nextBatch() {
                    let batch = try FetchedBatch(bytes, of: place, from: file.first)
                    if try batch.records().contains(where: { $0.key == nil }) { return true }
                }
            }
        }
        return false
    }

    /// Gives settings the values of the backup, or the cluster's where the backup has none.
    func putBack(_ settings: [String]) async throws {
        var lacksPolicy = false
        for setting in settings {
            // With the lifted policy, these limits would delete what compaction has kept.
            if lacksPolicy, setting.hasPrefix("retention.") {
                Terminal.say(
                    "martlet restore: \(setting) of '\(name)' is not as in the backup: set it "
                        + "only after cleanup.policy"
                )
                continue
            }
            let own: [Setting] = topic.settings[setting].map { [(setting, $0)] } ?? []
            let reset = own.isEmpty ? [setting] : []
            let outcomes = try await client.alter(topics: [name], set: own, reset: reset)
            guard let error = outcomes.first?.error else { continue }
            if setting == "cleanup.policy" { lacksPolicy = true }
            state.withLock { $0.isWhole = false }
            Terminal.say(
                "martlet restore: \(setting) of '\(name)' is not as in the backup: \(error)"
            )
        }
    }

    // MARK: Records

    /// Writes all records to the topic that was created, and to no later one of its name.
    func writeRecords(expired: Range<Int64>) async throws {
        var options = ProducerOptions()
        options.topicIDs[name] = state.withLock { $0.id }
        options.deliveryTimeout = max(client.options.deadline, .seconds(60))
        let producer = await Producer(client, options: options) { [self] in take($1, of: $0) }
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (place, partition) in topic.partitions.enumerated() {
                    if place >= Self.partitionsAtOnce { _ = try await group.next() }
                    group.addTask { [self] in try await write(partition, producer, expired) }
                }
                try await group.waitForAll()
            }
            await producer.flush()
            if let failure = state.withLock({ $0.failure }) { throw failure }
            await producer.close()
        } catch {
            // If the producer has failed, the error only says that it is closed. So its failure is
            // the reason. It is read first, since closing makes the batches under way fail, too.
            let failure = state.withLock { $0.failure }
            await producer.close()
            if let failure { throw failure }
            throw error
        }
    }

    private func write(
        _ partition: BackupManifest.Partition,
        _ producer: Producer,
        _ expired: Range<Int64>
    ) async throws {
        let place = PartitionName(name, partition.id)
        let wanted = commits.filter { $0.partition == partition.id }.flatMap { commit in
            commit.group == RetriedLetters.group
                ? RetriedLetters(GroupOffset(offset: commit.offset, note: commit.note)).offsets
                : [commit.offset]
        }
        let progress = CopyProgress(source: partition.first, target: 0, wanted: wanted)
        state.withLock { $0.progress[place] = progress }
        for file in partition.files {
            var reader = try BackupReader(folder, topic: topic.name, partition: partition.id, file)
            while let bytes = try reader.nextBatch() {
                // The first batch may begin with records that were deleted already.
                let batch = try FetchedBatch(bytes, of: place, from: file.first)
                for part in try BatchCopy.parts(of: batch, bytesMax: MessageSize.bytesMax) {
                    let copy = part.copy
                    state.withLock {
                        $0.progress[place]?.send(copy, next: part.next)
                        $0.recordCount += copy.recordCount
                        if expired.contains(batch.header.maxTimestamp) {
                            $0.expiredCount += copy.recordCount
                        }
                    }
                    try await producer.send(copy, to: place)
                }
            }
        }
    }

    /// Called on the client's event loop.
    private func take(_ report: DeliveryReport, of producer: LoopProducer) {
        let isFirstFailure = state.withLock { state in
            guard state.failure == nil else { return false }
            state.failure = report.error
            guard report.error == nil else { return true }
            state.progress[report.partition]?.written(at: report.baseOffset)
            return false
        }
        if isFirstFailure { producer.close() }
    }

    // MARK: Groups

    /// Commits for groups where they go on; those that have members are left to them.
    func commit() async throws {
        if !topic.hasCommits, !commits.isEmpty {
            Terminal.say(
                """
                martlet restore: warning: the groups of '\(name)' get the offsets of an earlier \
                backup run. They do all work since then again, even if its results are restored
                """
            )
        }
        let progress = state.withLock { $0.progress }
        for (group, commits) in Dictionary(grouping: commits, by: \.group).sorted(by: {
            $0.key < $1.key
        }) {
            var offsets: [PartitionName: GroupOffset] = [:]
            for commit in commits {
                let place = PartitionName(name, commit.partition)
                guard let copy = progress[place] else { continue }
                let saved = GroupOffset(offset: commit.offset, note: commit.note)
                let translated = copy.translate(saved, ofGroup: group)
                offsets[place] = translated
                guard group != RetriedLetters.group else { continue }
                warn(group, skips: copy.foreign.filter { $0.lowerBound < translated.offset }, place)
            }
            guard !offsets.isEmpty else { continue }
            do throws(KafkaClientError) {
                let refused = try await client.commit(offsets, toGroup: group)
                if let (place, error) = refused.first { tell(group, "\(place): \(error)") }
                advise(group, toTake: offsets.filter { refused[$0.key] != nil })
            } catch {
                guard case .refused(let code, _) = error else {
                    Terminal.say(
                        "martlet restore: topic '\(name)' may lack offsets of groups: delete it, "
                            + "and restore it again"
                    )
                    throw error
                }
                let members = "it has members; one that was killed counts until its session ends"
                switch code {
                case .unknownMemberID: tell(group, members)
                case .groupIDNotFound:
                    tell(group, "a share group has this name; the commands below would set it")
                default: tell(group, "\(error)")
                }
                advise(group, toTake: offsets)
            }
        }
    }

    /// Names records that a group has never read, and that lie before its restored offset.
    private func warn(_ group: String, skips ranges: [Range<Int64>], _ place: PartitionName) {
        guard !ranges.isEmpty else { return }
        let offsets = ranges.map { "\($0.lowerBound) to \($0.upperBound - 1)" }
        Terminal.say(
            """
            martlet restore: warning: group '\(printable(group))' skips what others have written \
            to \(place) during the restore: offsets \(offsets.joined(separator: ", "))
            """
        )
    }

    /// Says where a group goes on.
    ///
    /// Nobody else knows: the backup has the offsets of the original.
    private func advise(_ group: String, toTake offsets: [PartitionName: GroupOffset]) {
        // A reset cannot write the note that says which earlier letters still wait.
        guard group != RetriedLetters.group else { return }
        let options = clusterWords.map { "\($0) " }.joined()
        for (place, next) in offsets.sorted(by: { $0.key.partition < $1.key.partition }) {
            let words = [ShellWord.of(group), "\(ShellWord.of(name))/\(place.partition)"]
            let dashes = group.hasPrefix("-") || name.hasPrefix("-") ? "-- " : ""
            Terminal.say(
                "  martlet group reset \(options)--yes --to \(next.offset) \(dashes)"
                    + words.joined(separator: " ")
            )
        }
    }

    private func tell(_ group: String, _ reason: String) {
        state.withLock { $0.isWhole = false }
        Terminal.say(
            "martlet restore: the offsets of group '\(printable(group))' were not restored: "
                + printable(reason)
        )
    }
}
