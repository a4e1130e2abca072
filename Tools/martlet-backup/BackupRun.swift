import Backup
import Disk
import Glibc
import KafkaClient
import Model
import NIOCore
import RecordBatch
import Synchronization
import ToolSupport

/// One run of a backup, which goes on where the last one has ended.
final class BackupRun: Sendable {
    struct State {
        var manifest: BackupManifest
        var writers: [PartitionName: BackupWriter] = [:]
        /// What the first pass was asked for.
        var choice: TopicChoice?
        /// The topics that this run copies.
        var topics: Set<String> = []
        /// The topics for which `tellOfNotCopied` has run.
        var toldOf: Set<String> = []
        /// The ids that they had when this run began.
        var ids: [String: UniqueID] = [:]
        /// The topics of the last pass, also if it has failed before it copied anything.
        var wanted: [TopicDescription] = []
        /// What groups had committed when the last pass began.
        var commits: Result<GroupCommits, KafkaClientError> = .success(GroupCommits())
        /// How many partitions this run leaves out, as a whole or from damaged records on.
        var missedCount = 0
        var bytes = 0
        /// Up to where the last pass has found a record at each offset.
        var gaplessEnds: [PartitionName: Int64] = [:]
        /// The topics whose ends in the last pass may lie within a transaction.
        var busyTopics: Set<String> = []
        /// The topics that were deleted before the gaps of compaction were made up for.
        var deletedWithGaps: Set<String> = []
    }

    /// How many partitions are read at once; each has a file open.
    private static let partitionsAtOnce = 32

    let client: ClusterClient
    private let folder: BackupFolder
    let state: Mutex<State>
    /// What the run before this one has left.
    private let before: BackupManifest

    /// Reads what an earlier run has left.
    init(_ client: ClusterClient, _ folder: BackupFolder) throws(BackupError) {
        self.client = client
        self.folder = folder
        let now = Terminal.wallClockMilliseconds
        var manifest =
            folder.exists ? try folder.manifest() : BackupManifest(cluster: "", time: now)
        before = manifest
        manifest.beginRun(at: now)
        state = Mutex(State(manifest: manifest))
    }

    // MARK: What to copy

    /// Notes which records are wanted: all that are there now.
    func prepare(_ names: [String]) async throws {
        let cluster = try await client.describe(topics: nil)
        let choice = TopicChoice(names, takesReserved: true)
        let topics = cluster.topics.filter { choice.contains($0.name) && !$0.isInternal }
        if let name = choice.missing(among: topics.map(\.name)).first {
            guard cluster.topics.contains(where: { $0.name == name }) else {
                try await client.requireVisible(topics: [name])
                throw KafkaClientError.unknownTopic(name)
            }
            throw ToolFailure(
                .refused,
                "'\(name)' is the cluster's own topic, and is never copied",
                advice: "The offsets of groups are saved with the topics that they read."
            )
        }
        guard !topics.isEmpty else { throw ToolFailure(.refused, "no topic fits") }
        for pattern in choice.unused(among: topics.map(\.name)) {
            Terminal.say("martlet backup: warning: no topic fits '\(pattern)'")
        }
        state.withLock { ($0.wanted, $0.choice) = (topics, $0.choice ?? choice) }
        let copies = await client.replicationFactors(of: topics)
        let all = topics.flatMap { topic in
            topic.partitions.map { PartitionName(topic.name, $0.id) }
        }
        let starts = try await starts(of: all)
        let partitions = all.filter { starts[$0] != nil }
        let chosen = Set(topics.map(\.name))
        let noted = state.withLock { $0.manifest.commits }
        let groups = Set(noted.filter { chosen.contains($0.topic) }.map(\.group))
        let moment = try await quietMoment(in: partitions, knownGroups: groups)
        let latest = moment.ends
        let ends = try await ends(at: moment, of: partitions, from: starts)
        try await refuseReplaced(topics)
        let settings = try await client.ownConfigs(ofTopics: topics.map(\.name))
        var manifest = state.withLock { $0.manifest }
        let id = cluster.clusterID ?? ""
        guard manifest.topics.isEmpty || manifest.cluster == id else {
            throw ToolFailure(.refused, "'\(folder.path)' is the backup of another cluster")
        }
        manifest.cluster = id
        let known = try topics.map {
            try Self.known($0, copies: copies[$0.name] ?? 1, in: manifest)
        }
        try refuseLostFiles(of: known)
        try await refuseLosses(since: known, ends: latest)
        for (topic, earlier) in zip(topics, known) {
            var saved = earlier
            saved.settings = settings[topic.name] ?? [:]
            saved.hasCommits = false
            for partition in topic.partitions {
                let name = PartitionName(topic.name, partition.id)
                try extend(&saved, name, starts[name], ends[name], epoch: latest[name]?.epoch)
            }
            manifest.topics.removeAll { $0.name == topic.name }
            manifest.topics.append(saved)
        }
        manifest.topics.sort { $0.name < $1.name }
        try folder.save(manifest)
        state.withLock {
            $0.manifest = manifest
            $0.commits = moment.commits
            $0.busyTopics = Set(moment.busy.map(\.topic))
            $0.missedCount = all.count - partitions.count
            for topic in topics { $0.ids[topic.name] = topic.id }
            $0.topics = chosen
        }
    }

    /// Where partitions begin; those whose leaders do not answer in time are left out.
    private func starts(of partitions: [PartitionName]) async throws -> [PartitionName: Int64] {
        do {
            return try await client.everyOffset(of: partitions, at: .earliest)
        } catch {
            let found = try await client.offsets(of: partitions, at: .earliest)
            guard !found.isEmpty else { throw error }
            Terminal.say("martlet backup: \(error)")
            return found
        }
    }

    /// What the backup has of a topic; nothing yet for a new one.
    private static func known(
        _ topic: TopicDescription,
        copies: Int16,
        in manifest: BackupManifest
    ) throws -> BackupManifest.Topic {
        let id = topic.id == .zero ? "" : "\(topic.id)"
        guard var saved = manifest.topics.first(where: { $0.name == topic.name }) else {
            return BackupManifest.Topic(
                name: topic.name,
                id: id,
                replicationFactor: copies,
                settings: [:],
                partitions: []
            )
        }
        guard saved.id == id || saved.id.isEmpty || id.isEmpty else {
            throw ToolFailure(
                .refused,
                "the backup has another topic '\(topic.name)', which was deleted since",
                advice: "Choose another folder for the present one. This run stops for all topics: "
                    + "name the others to go on with them here."
            )
        }
        saved.replicationFactor = copies
        return saved
    }

    /// Throws if files of earlier runs are gone or cut: their topics could not be restored.
    private func refuseLostFiles(of topics: [BackupManifest.Topic]) throws {
        let problems = topics.flatMap { folder.lostFiles(of: $0) }
        guard !problems.isEmpty else { return }
        for problem in problems { Terminal.say("martlet backup: \(problem)") }
        throw ToolFailure(
            .refused,
            "the backup in '\(folder.path)' is damaged; nothing was added",
            advice: "Put these files back as they were, or choose another folder for the next "
                + "backups. Keep this one: nobody else may have its records."
        )
    }

    /// Throws if partitions have lost records that the backup has.
    ///
    /// Their new records get offsets that are taken in the files.
    private func refuseLosses(
        since topics: [BackupManifest.Topic],
        ends: [PartitionName: LogMark]
    ) async throws {
        var marks: [PartitionName: LogMark] = [:]
        for topic in topics {
            for partition in topic.partitions {
                let name = PartitionName(topic.name, partition.id)
                marks[name] = LogMark(offset: partition.next, epoch: partition.epoch)
            }
        }
        let reused = try await client.reusedOffsets(before: marks, ends: ends)
        let losses = marks.compactMap { name, mark -> String? in
            guard let first = reused[name] ?? ends[name]?.offset, first < mark.offset else {
                return nil
            }
            return "\(name) has lost records that the backup has: it uses offsets up to "
                + "\(mark.offset - 1) again"
        }
        guard !losses.isEmpty else { return }
        for loss in losses.sorted() { Terminal.say("martlet backup: \(loss)") }
        throw ToolFailure(
            .refused,
            "nothing was added to '\(folder.path)'",
            advice: "Keep this folder: nobody else may have these records. Choose another one "
                + "for the next backups."
        )
    }

    /// Wants a partition up to its present end, or notes that this is not known.
    private func extend(
        _ topic: inout BackupManifest.Topic,
        _ name: PartitionName,
        _ start: Int64?,
        _ end: Int64?,
        epoch: Int32?
    ) throws {
        let place = Int(name.partition)
        guard place >= 0 else { throw BackupError.impossible("partition \(place)") }
        guard place <= topic.partitions.count else {
            throw ToolFailure(.refused, "'\(name.topic)' lacks a partition before \(place)")
        }
        if place == topic.partitions.count {
            topic.partitions.append(.init(id: name.partition, first: start ?? 0, end: 0))
        }
        var saved = topic.partitions[place]
        if let start, let end {
            let wasNeverReached = saved.missedSince != nil && saved.end == 0 && saved.epoch == nil
            if wasNeverReached, saved.files.isEmpty { saved.first = start }
            (saved.end, saved.epoch, saved.missedSince) = (end, epoch, nil)
        } else {
            // Its epoch stays: by it a later run sees whether records were lost meanwhile.
            saved.missedSince = saved.missedSince ?? before.time
        }
        topic.partitions[place] = saved
    }

    // MARK: Records

    /// Copies all records that are wanted and not there yet.
    func copyRecords() async throws {
        let (manifest, topics) = state.withLock { ($0.manifest, $0.topics) }
        let ids = state.withLock { $0.ids }
        let open = manifest.topics.filter { topics.contains($0.name) }.flatMap { topic in
            topic.partitions.filter { !$0.isComplete && $0.missedSince == nil }
                .map { (topic.name, $0) }
        }
        state.withLock { $0.gaplessEnds = [:] }
        for start in stride(from: 0, to: open.count, by: Self.partitionsAtOnce) {
            let part = open[start..<min(open.count, start + Self.partitionsAtOnce)]
            var ranges: [PartitionName: Range<Int64>] = [:]
            for (topic, partition) in part {
                let name = PartitionName(topic, partition.id)
                ranges[name] = partition.next..<partition.end
                let writer = BackupWriter(folder, topic: topic, partition)
                state.withLock {
                    $0.writers[name] = writer
                    $0.gaplessEnds[name] = partition.next
                }
            }
            // Unfinished files would keep a full disk full, even for the next manifest.
            defer { state.withLock { for writer in $0.writers.values { writer.discard() } } }
            let wanted = try await remaining(of: ranges)
            do {
                let damaged = try await client.read(
                    wanted,
                    isCommittedOnly: true,
                    topicIDs: ids,
                    stopsAtDamage: false
                ) { [self] in try take($0) }
                for name in damaged {
                    ranges[name] = nil
                    Terminal.say("martlet backup: \(name) is copied only up to unreadable records")
                }
                state.withLock { $0.missedCount += damaged.count }
            } catch {
                // The files written so far are valid, unless the disk has failed.
                if error is KafkaClientError { try endFiles(wholeUpTo: [:]) }
                throw error
            }
            try endFiles(wholeUpTo: ranges.mapValues(\.upperBound))
        }
        try state.withLock {
            $0.manifest.noteCopied(topics)
            try folder.save($0.manifest)
        }
    }

    /// Writes a batch; called on the client's event loop, which is held up by a slow disk.
    private func take(_ batch: FetchedBatch) throws {
        try state.withLock { state in
            guard var writer = state.writers.removeValue(forKey: batch.partition) else { return }
            defer { state.writers[batch.partition] = writer }
            if let end = state.gaplessEnds[batch.partition],
                batch.header.baseOffset.rawValue <= end,
                batch.header.recordCount == batch.header.offsetCount
            {
                state.gaplessEnds[batch.partition] = batch.next
            }
            guard batch.hasRecords else {
                return writer.skip(to: batch.next)
            }
            let isFileEnded = try Self.onDisk { () throws(DiskError) in
                try batch.bytes.withUnsafeReadableBytes { bytes throws(DiskError) in
                    try writer.append(bytes, next: batch.next)
                }
            }
            state.bytes += batch.bytes.readableBytes
            guard isFileEnded else { return }
            Self.add(writer.takeFiles(), of: batch.partition, to: &state.manifest)
            try folder.save(state.manifest)
        }
    }

    static func onDisk<T>(_ body: () throws(DiskError) -> T) throws(BackupError) -> T {
        do throws(DiskError) { return try body() } catch { throw .disk(error) }
    }

    private static func add(
        _ files: [BackupManifest.File],
        of name: PartitionName,
        to manifest: inout BackupManifest
    ) {
        guard let topic = manifest.topics.firstIndex(where: { $0.name == name.topic }) else {
            return
        }
        manifest.topics[topic].partitions[Int(name.partition)].files += files
    }

    /// Ends the files of all partitions that were read.
    private func endFiles(wholeUpTo ends: [PartitionName: Int64]) throws {
        try state.withLock { state in
            for (name, var writer) in state.writers {
                if let end = ends[name] { writer.skip(to: end) }
                try Self.onDisk { () throws(DiskError) in try writer.finish() }
                Self.add(writer.takeFiles(), of: name, to: &state.manifest)
            }
            state.writers = [:]
            try folder.save(state.manifest)
        }
    }

    /// Ends a run that has left partitions out, before the offsets of groups are saved.
    ///
    /// With newer offsets, a restored program would skip records whose results lie in such a
    /// partition. And without them, older releases, too, see that the backup is not whole.
    func requireAllPartitions() throws {
        let (manifest, count) = state.withLock { ($0.manifest, $0.missedCount) }
        guard count > 0 else { return }
        for reason in manifest.lacks { Terminal.say("martlet backup: \(reason)") }
        throw ToolFailure(
            .refused,
            "the backup is not whole: it has left out \(Words.count(count, "partition"))",
            advice: "The records of the others are saved. See `martlet cluster doctor`, and run "
                + "the same command again."
        )
    }

    // MARK: Groups

    /// Saves the offsets of groups of a whole pass: the next one may fail, or not reach them all.
    func keepCommits() throws {
        try state.withLock { state in
            guard case .success(let commits) = state.commits else { return }
            state.manifest.take(commits, of: state.topics)
            try folder.save(state.manifest)
        }
    }

    /// Saves what consumer groups had committed when the last pass began, and ends the backup.
    ///
    /// - Parameter chosen: the topics whose backup ends; nil for all of this run.
    func copyCommits(of chosen: Set<String>? = nil) throws {
        let topics = chosen ?? state.withLock { $0.topics }
        var manifest = state.withLock { $0.manifest }
        let commits = try state.withLock { $0.commits }.get()
        manifest.take(commits, of: topics)
        if commits.mayLackSome {
            Terminal.say(
                "martlet backup: not all coordinators of groups answer; their groups keep the "
                    + "offsets of the backup before, if they had any. See `martlet cluster doctor`"
            )
        } else {
            let kept = manifest.commits.filter { topics.contains($0.topic) }
            for group in Set(kept.map(\.group)).sorted() where commits.offsets[group] == nil {
                Terminal.say(
                    "martlet backup: the cluster does not tell this user of group "
                        + "'\(printable(group))', which keeps the offsets of the backup before"
                )
            }
        }
        for place in manifest.topics.indices where topics.contains(manifest.topics[place].name) {
            manifest.topics[place].hasCommits = true
        }
        try folder.save(manifest)
        state.withLock { $0.manifest = manifest }
    }

    /// Says what the topics of this run have that no backup holds; once for each topic.
    func tellOfNotCopied() async {
        let (manifest, topics) = state.withLock { ($0.manifest, $0.topics.subtracting($0.toldOf)) }
        guard !topics.isEmpty else { return }
        state.withLock { $0.toldOf.formUnion(topics) }
        let partitions = manifest.topics.filter { topics.contains($0.name) }.flatMap { topic in
            topic.partitions.filter { $0.missedSince == nil }
                .map { PartitionName(topic.name, $0.id) }
        }
        for line in await client.notCopied(of: partitions) {
            Terminal.say("martlet backup: \(line)")
        }
    }

    /// Warns of compacted topics that may have forgotten deletions since the run before.
    func tellOfMissedTombstones() async {
        let (manifest, topics) = state.withLock { ($0.manifest, $0.topics) }
        for topic in manifest.topics where topics.contains(topic.name) {
            guard topic.partitions.contains(where: { !$0.files.isEmpty && !$0.isComplete }),
                let configs = try? await client.configs(ofTopic: topic.name)
            else { continue }
            let settings = Dictionary(configs.map { ($0.name, $0.value ?? "") }) { $1 }
            var inherited: [String: String] = [:]
            for config in configs { inherited[config.name] = config.inherited }
            let mayMiss = before.mayMissTombstones(
                of: topic.name,
                settings: settings,
                inherited: inherited,
                now: manifest.time
            )
            guard mayMiss else { continue }
            Terminal.say(
                """
                martlet backup: warning: the last backup is older than delete.retention.ms of \
                '\(topic.name)', so a restore may bring back keys that were deleted since. Begin \
                a new folder, and back up more often or raise that setting
                """
            )
        }
    }

    /// Says what there is now.
    func showResult() {
        let (manifest, bytes) = state.withLock { ($0.manifest, $0.bytes) }
        let partitions = manifest.topics.reduce(0) { $0 + $1.partitions.count }
        let groups = Set(manifest.commits.map(\.group)).count
        print(
            "\(Words.count(manifest.topics.count, "topic")), "
                + "\(Words.count(partitions, "partition")), \(Words.count(groups, "group")) in "
                + "'\(folder.path)'; \(Words.bytes(bytes)) new"
        )
        for reason in manifest.lacks { print("  \(reason)") }
        guard !manifest.lacks.isEmpty else { return }
        // Only a warning: if such a topic is deleted, all later runs would fail and hide real
        // trouble.
        Terminal.say(
            """
            martlet backup: warning: an earlier run has left other topics in '\(folder.path)' \
            that are not whole. Back them up again. If they are deleted, a restore needs \
            --partial, or the names of the whole topics
            """
        )
    }
}

extension BackupError {
    /// Whether somebody else is writing to the folder.
    var isOccupied: Bool {
        if case .disk(let error) = self { error.code == EWOULDBLOCK } else { false }
    }
}
