import KafkaClient
import Model
import NIOCore
import ToolSupport

/// Copies for as long as it is wanted; begins anew when topics have changed or something failed.
struct MirrorLoop {
    var pauses = Pauses()
    /// Writes a line for the user.
    var say: @Sendable (String) -> Void = { Terminal.say($0) }
    /// Name the source in advised commands, which would else ask the cluster here.
    var sourceWords: [String] = []
    /// The partitions that there were to copy at the beginning of the run, or at its end.
    private(set) var seen: Set<PartitionName> = []
    private let source: ClusterClient
    private let target: ClusterClient
    private var topics: MirroredTopics
    private var groups: MirroredGroups?
    private let endsWhenCopied: Bool
    private var notes: PositionTopic
    /// How far each partition is, as far as it is certain.
    private var positions: [PartitionName: CopyPosition]
    /// What of that is written in the topic of positions.
    private var noted: [PartitionName: CopyPosition]
    /// The offsets there at which partitions have just failed in a way that may be final.
    private var failedAt: [PartitionName: Int64] = [:]
    private var tombstones = MissedTombstones()
    private var otherWriters = OtherWriters()
    private var doubled = DoubledRecords()
    private var copiedRecords = 0
    /// Whether a session has failed: the next one may find records that it wrote unconfirmed.
    private var hasFailed = false
    /// How often compaction has put off the end.
    private var extraPasses = 0
    /// The last time of which all records are copied, or when the mirror began.
    private var lastEnd = ContinuousClock.now
    /// Whether that was said, and has not changed for long.
    private var isEndTold = false
    /// What was not copied when that was said.
    private var toldLacking: [String] = []
    /// When it was last said how much is left.
    private var lastWord = ContinuousClock.now

    /// - Parameter groupSource: asks the source about groups; nil if these are not copied.
    init(
        from source: ClusterClient,
        to target: ClusterClient,
        topics: MirroredTopics,
        groupSource: ClusterClient?,
        endsWhenCopied: Bool
    ) async throws {
        // Both at once: a tool's client that has no connection after five seconds is closed.
        async let asked = source.describe(topics: [])
        let here = try await target.describe(topics: [])
        let there = try await asked
        // Brokers that tell no id are known by their addresses.
        let isSame =
            there.clusterID != nil && here.clusterID != nil
            ? there.clusterID == here.clusterID : there.brokers == here.brokers
        guard !isSame else {
            throw ToolFailure(
                .usage,
                "--from and --bootstrap lead to the same cluster",
                advice: "--from names the cluster that is copied, --bootstrap the one that gets it."
            )
        }
        // It learns of all brokers now: those that were given may be gone later.
        _ = try await groupSource?.describe(topics: [])
        self.source = source
        self.target = target
        self.topics = topics
        groups = groupSource.map { MirroredGroups(from: $0, to: target) }
        self.endsWhenCopied = endsWhenCopied
        notes = try await PositionTopic(in: target, sourceID: there.clusterID ?? "unknown")
        let earlier = try await notes.load()
        positions = earlier.positions
        noted = positions
        notes.readEnd = earlier.end
        self.topics.overrides = earlier.overrides
        self.topics.otherPositions = earlier.others
        self.topics.settingsSource = groupSource ?? source
    }

    /// Copies until everything is copied, or for ever.
    mutating func run() async throws {
        var found = try await topics.look(after: positions)
        guard !found.partitions.isEmpty else {
            guard lacking.isEmpty else { throw ToolFailure(.refused, notCopied) }
            throw ToolFailure(
                .refused,
                "there is no such topic to copy",
                advice: namingSource("martlet topic list shows what the other cluster has.")
            )
        }
        seen = Set(found.partitions)
        let told = await tellOfNotCopied(found)
        while true {
            do {
                if try await copy(&found) { break }
            } catch let failure as CopySession.Failure {
                let isPassing = failure.partition == nil || failure.error.isPassing
                if isPassing, endsWhenCopied { throw failure.error }
                try handle(failure)
                found = try await lookAgain()
                tellOfReturn(after: failure.error)
            } catch let copies as UnreadableCopies {
                topics.unreadable.formUnion(copies.topics)
                found = try await lookAgain()
            } catch let error as KafkaClientError where !endsWhenCopied && error.isPassing {
                say("martlet mirror: \(error); it goes on as soon as possible")
                if case .refused(.leaderNotAvailable, _) = error {
                    topics.hasWaitedForLeaders = true
                }
                found = try await lookAgain()
                tellOfReturn(after: error)
            }
        }
        seen.formUnion(found.partitions)
        _ = await tellOfNotCopied(found, except: told)
        say(
            "martlet mirror: copied \(Words.count(copiedRecords, "record")) of "
                + Words.count(found.partitions.count, "partition")
        )
        guard lacking.isEmpty else { throw ToolFailure(.refused, notCopied) }
        try otherWriters.requireNone()
        try doubled.requireNone()
    }

    /// The topics, settings and offsets of groups that are wanted, and not copied now.
    private var lacking: [String] { topics.lacking + (groups?.lacking ?? []) }

    private var notCopied: String { "not copied: \(lacking.joined(separator: ", "))" }

    /// Says what the topics have that no mirror copies, and returns these lines.
    private func tellOfNotCopied(
        _ found: MirroredTopics.Found,
        except told: [String] = []
    ) async -> [String] {
        let lines = await source.notCopied(of: found.partitions).map { namingSource($0) }
        for line in lines where !told.contains(line) { say("martlet mirror: \(line)") }
        return lines
    }

    private mutating func handle(_ failure: CopySession.Failure) throws(ToolFailure) {
        if let partition = failure.overtaken {
            let line = try otherWriters.noteRefusal(
                at: partition,
                readEnd: notes.readEnd,
                endsWhenCopied: endsWhenCopied
            )
            if let line { say(line) }
            return
        }
        // The next plan finds out what is lost, and says it better.
        if case .refused(.offsetOutOfRange, _) = failure.error { return }
        guard let partition = failure.partition, !failure.error.isPassing else {
            return say("martlet mirror: \(failure.error); it goes on as soon as possible")
        }
        // The record may need a setting that is new there: the next look copies that.
        let offset = positions[partition]?.source ?? 0
        guard failedAt.updateValue(offset, forKey: partition) == offset else {
            return say("martlet mirror: \(partition): \(failure.error); it tries once more")
        }
        topics.leaveOut(partition, after: failure.error)
    }

    /// Looks until both clusters answer and there is something to copy; once, if it is to end.
    private mutating func lookAgain() async throws -> MirroredTopics.Found {
        while true {
            try await Task.sleep(for: pauses.retry)
            do throws(KafkaClientError) {
                if try await notes.createIfMissing() {
                    say("martlet mirror: topic '\(PositionTopic.name)' was gone, and is made anew")
                    (noted, notes.readEnd) = ([:], 0)
                    topics.overrides.markAllUnsaved()
                }
                let found = try await topics.look(after: positions)
                if !found.partitions.isEmpty { return found }
            } catch {
                guard error.isPassing, !endsWhenCopied else { throw error }
                say("martlet mirror: \(error)")
                continue
            }
            if endsWhenCopied, !lacking.isEmpty { throw ToolFailure(.refused, notCopied) }
            guard !endsWhenCopied, topics.givenUp.isEmpty || !topics.leaderless.isEmpty else {
                throw ToolFailure(.refused, "no topic is left that can be copied")
            }
        }
    }

    // MARK: One session

    /// Copies until there is something else to copy, or everything is copied: then true.
    private mutating func copy(_ found: inout MirroredTopics.Found) async throws -> Bool {
        await topics.forgetOthers(than: found)
        var ends = try await source.everyOffset(of: found.partitions, at: .latest)
        let session = try await prepare(found)
        let watch = watchTarget(of: session)
        defer { watch.cancel() }
        // Transactions that began during the run are not waited for: they have replaced nothing.
        if extraPasses > 0 {
            ends.merge(await source.lastStableOffsets(of: found.partitions)) { $1 }
        }
        groups?.topicIDs = found.targetIDs
        do {
            // Noted before anything is written: what is behind it here was written by the mirror.
            try await note(session, found)
            await session.flush()
            if session.failure == nil, await topics.isMirroredBack(found) {
                found = try await topics.look(after: positions)
                await session.close()
                return false
            }
            await session.start(from: source, ids: found.sourceIDs)
            var next = try await follow(session, found, ends)
            await session.stop()
            await session.flush()
            try await note(session, found)
            await session.flush()
            if let failure = session.failure { throw failure }
            if session.hasLostRecords { next = next ?? found }
            if next == nil {
                try await groups?.copy(session.progress, looksForGap: true)
                next = try await extraPass(after: session.progress, found)
            }
            copiedRecords += session.recordCount + (hasFailed ? session.foundCount : 0)
            await session.close()
            if let next { found = next }
            return next == nil
        } catch {
            // What is on its way is written before it is looked what there is.
            await session.stop()
            await session.flush()
            await session.close()
            copiedRecords += session.recordCount + (hasFailed ? session.foundCount : 0)
            hasFailed = true
            for (name, progress) in session.progress {
                positions[name] = CopyPosition(progress, topics: found.ids(of: name.topic))
            }
            tombstones.add(session.progress)
            doubled.warnings(session.doubled).forEach(say)
            // It is unknown which positions were saved.
            noted = [:]
            if let failure = session.failure { throw failure }
            throw error
        }
    }

    private static let extraPassesMax = 3

    /// What to copy once more, so that no key is missing; nil if the mirror ends.
    ///
    /// It takes all topics that are left: a compacted one may say how far a program is in others.
    private mutating func extraPass(
        after progress: [PartitionName: CopyProgress],
        _ found: MirroredTopics.Found
    ) async throws -> MirroredTopics.Found? {
        if extraPasses < Self.extraPassesMax {
            guard await !source.topicsGrownBehindGaps(progress).isEmpty else { return nil }
            let present = try await source.describe(topics: nil).topics
            let same = Set(present.filter { found.sourceIDs[$0.name] == $0.id }.map(\.name))
            var left = found
            left.partitions.removeAll { !same.contains($0.topic) }
            await warnOfReplacedKeys(progress.filter { !same.contains($0.key.topic) })
            extraPasses += 1
            return left.partitions.isEmpty ? nil : left
        }
        await warnOfReplacedKeys(progress)
        return nil
    }

    /// Names compacted topics in which a key's old value may be gone, and its new one not copied.
    ///
    /// Only the last session counts: it has copied all that replaced the gaps of earlier ones.
    func warnOfReplacedKeys(_ progress: [PartitionName: CopyProgress]) async {
        for topic in await source.topicsGrownBehindGaps(progress) {
            say(
                """
                martlet mirror: warning: '\(topic)' may have been compacted there during this run, \
                so keys may be missing here. Run the mirror again when its producers have stopped
                """
            )
        }
    }

    /// Finds out from where each partition goes on.
    private mutating func prepare(_ found: MirroredTopics.Found) async throws -> CopySession {
        var plan = try await planBehindOthers(found)
        // A new leader may not know its end at once: before all is copied again, look again.
        for _ in 0..<Self.doubtsMax where plan.values.contains(where: { $0.remark == .startedOver })
        {
            try await Task.sleep(for: pauses.retry)
            plan = try await planBehindOthers(found)
        }
        for (name, start) in plan { tell(start.remark, name) }
        let appended = plan.filter {
            $1.remark == .appended || ($1.remark == .startedOver && $1.tail.upperBound > 0)
        }
        try await notes.requireNoOtherMirror(at: appended.keys.filter { positions[$0] == nil })
        for topic in Set(appended.keys.map(\.topic)).sorted() {
            say(
                "martlet mirror: warning: '\(topic)' has records here already; those from there "
                    + "come behind them, with other offsets"
            )
        }
        let tails = try await source.passingOverCompacted(
            target.tails(plan.mapValues(\.tail)),
            in: target,
            plan,
            after: positions,
            ids: found.sourceIDs
        )
        let ids = found.targetIDs
        let sizes = try? await target.values(of: "max.message.bytes", ofTopics: Array(ids.keys))
        let limits = (sizes ?? [:]).compactMapValues { Int($0) }
        return await CopySession(
            to: target,
            plan,
            tails: tails,
            ids: ids,
            limits: limits,
            sourceID: notes.sourceID
        )
    }

    private static let doubtsMax = 3

    /// Plans from where this mirror is, or from where another one has come meanwhile.
    private mutating func planBehindOthers(
        _ found: MirroredTopics.Found
    ) async throws -> [PartitionName: CopyStart] {
        var plan = try await source.plan(found, to: target, after: positions)
        var further = try await notes.positions(beyond: positions, plan, found)
        // Each round gives more partitions a position, so this ends.
        while true {
            further.merge(try await notes.positions(besides: positions, plan, found)) { $1 }
            guard !further.isEmpty else { return plan }
            positions.merge(further) { $1 }
            further = [:]
            plan = try await source.plan(found, to: target, after: positions)
        }
    }

    /// Looks after a session; gives what there is to copy now, or nil when everything is copied.
    private mutating func follow(
        _ session: CopySession,
        _ found: MirroredTopics.Found,
        _ ends: [PartitionName: Int64]
    ) async throws -> MirroredTopics.Found? {
        var (lastLook, lastGroups, lastNote) = (
            ContinuousClock.now, ContinuousClock.now, ContinuousClock.now
        )
        var (lag, lastMove, waitCount) = (session.lag(to: ends), ContinuousClock.now, 0)
        var mark = SeenEnds(ends: ends, time: .now)
        let leaders = LeaderWatch(of: found.partitions, in: source, say: say)
        // Beside the loop: the wait for a silent leader would hold up the offsets of groups.
        let watch = Task { [pauses, endsWhenCopied] in
            while !endsWhenCopied {
                try await Task.sleep(for: pauses.look)
                await leaders.ask()
            }
        }
        defer { watch.cancel() }
        while true {
            try await Task.sleep(for: .milliseconds(100))
            if let failure = session.failure { throw failure }
            if session.hasLostRecords { return found }
            if endsWhenCopied {
                let now = session.lag(to: ends)
                if now == 0 { return nil }
                if now != lag { (lag, lastMove, waitCount) = (now, .now, 0) }
                let patience = Duration.nanoseconds(source.options.deadline.nanoseconds)
                if lastMove.duration(to: .now) >= patience {
                    guard waitCount < 3, await source.waitForArrivingRecords() else {
                        throw KafkaClientError.timedOut(
                            "nothing comes, with \(Words.count(Int(now), "offset")) left; a "
                                + "transaction may be open there, or a connection is broken"
                        )
                    }
                    // They may have been cut off, and count only when they are written here.
                    (lastMove, waitCount) = (.now, waitCount + 1)
                }
            }
            if lastNote.duration(to: .now) > pauses.note {
                try await note(session, found)
                lastNote = .now
            }
            if lastGroups.duration(to: .now) > pauses.group {
                try await groups?.copy(session.progress)
                lastGroups = .now
            }
            if !endsWhenCopied, lastLook.duration(to: .now) > pauses.look {
                // The failures have passed. The next one of an idle partition has the same offset.
                failedAt = [:]
                try await notes.checkPresence()
                let now = try await topics.look(after: positions)
                if now != found { return now }
                await topics.forgetOthers(than: found)
                if await hasShortCopy(session) { return found }
                lastLook = .now
            }
            let news = leaders.takeNews()
            if news != .nothing { isEndTold = false }
            if case .back(let ends) = news { mark = SeenEnds(ends: ends, time: .now) }
            try await tellProgress(session, &mark, knowsEnds: news != .silent)
        }
    }

    /// Whether a copy seems to end before what was written to it; the next plan makes sure.
    private func hasShortCopy(_ session: CopySession) async -> Bool {
        // Taken first, since the copying goes on.
        let written = session.progress.mapValues(\.target)
        let ends = try? await target.offsets(of: Array(written.keys), at: .latest)
        return written.contains { name, end in (ends?[name] ?? end) < end }
    }

    /// Says when everything is copied for the first time or after long, and until then how much is
    /// left.
    ///
    /// A busy topic always has records on their way. So `mark` holds ends that were seen at a time:
    /// once the copy has passed them, it is no further behind than that time, and gets new ones.
    private mutating func tellProgress(
        _ session: CopySession,
        _ mark: inout SeenEnds,
        knowsEnds: Bool
    ) async throws {
        // This holds also for the time in which a cluster did not answer.
        if isBehind || toldLacking != lacking { isEndTold = false }
        let lag = session.lag(to: mark.ends)
        if lag == 0 {
            lastEnd = mark.time
            mark = SeenEnds(ends: session.sourceEnds, time: .now)
        }
        guard isBehind else {
            guard lag == 0, knowsEnds, !isEndTold, !endsWhenCopied else { return }
            // Whoever reads this moves the consumers.
            try await groups?.copy(session.progress, looksForGap: true)
            (isEndTold, toldLacking) = (true, lacking)
            let state =
                toldLacking.isEmpty ? "everything is copied" : "\(notCopied); the rest is copied"
            return say("martlet mirror: \(state); new records follow as they come")
        }
        let left = max(lag, session.lag)
        guard left > 0, lastWord.duration(to: .now) > pauses.word else { return }
        lastWord = .now
        let count = Words.count(Int(left), "record")
        say("martlet mirror: still to be copied: \(count)")
    }

    /// Whether records wait for long.
    private var isBehind: Bool { lastEnd.duration(to: .now) > pauses.word }

    /// Notes how far the partitions are that have moved on.
    private mutating func note(
        _ session: CopySession,
        _ found: MirroredTopics.Found
    ) async throws {
        if let line = await otherWriters.secondMirror(in: notes) { say(line) }
        let all = session.progress
        otherWriters.warnings(all).forEach(say)
        doubled.warnings(session.doubled).forEach(say)
        // The gaps are reported first: a run that begins behind this note does not meet them again.
        tombstones.add(all)
        try await tombstones.tell(asking: source)
        var records: [OutgoingRecord] = []
        for (name, progress) in all {
            let position = CopyPosition(progress, topics: found.ids(of: name.topic))
            guard noted[name] != position else { continue }
            positions[name] = position
            noted[name] = position
            records.append(try notes.record(of: name, position))
        }
        try await session.send(records)
    }
}
