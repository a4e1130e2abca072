import Model
import NIOCore
import Patterns

/// When the targets of a group are computed next, and from what they were computed last.
struct AssignmentPlanning: Sendable {
    /// Whether something has changed that the targets depend on.
    var isDue = false
    /// Whether they are being computed on another thread.
    var isUnderWay = false
    /// They are not computed before this, so that members that start together cause few changes.
    var notBefore = NIODeadline.distantPast
    /// The same when a member has left: it is sooner, since nobody reads that member's partitions.
    var notBeforeAfterLeave = NIODeadline.distantPast
    /// Until then they wait for the topics of new patterns.
    var patternsEnd = NIODeadline.distantPast
    /// The topics in use as they were last looked up, in the order of their names.
    var topics: [GroupTopic] = []
    /// The version of the metadata at that time; nil before the first look.
    var version: MetadataVersion?
    /// By then every member that lives has heard of the newest targets.
    var handOverEnd = NIODeadline.distantPast
    /// For how many partitions the group has got room; it keeps that while members come and go.
    var partitionCount = 0
    /// How many partitions of each topic the newest targets have.
    var assigned: [TopicID: Int32] = [:]
}

/// A pattern that members of a group subscribe with.
struct GroupPattern: Sendable {
    var memberCount = 0
    /// Nil until it was compared with the topics.
    var matches: PatternMatches?
    /// The version of the metadata with which this coordinator has compared it last.
    var comparedVersion: MetadataVersion?
    /// The keys of the visibilities for which its last comparison was begun.
    var comparedKeys: Set<String> = []
    /// Whether a member has come with other rights since then.
    var hasNewRights = false
    /// It is not compared again before this.
    var notBefore = NIODeadline.distantPast
    /// Why it cannot be used.
    var failure: String?
}

/// All that the targets of a group are computed from; this may be done on any thread.
struct AssignmentTask: Sendable {
    /// What has come of it.
    struct Outcome: Sendable {
        /// The epoch of the group when the task was made.
        let epoch: Int32
        /// By the numbers of the members.
        let targets: [Int: Set<GroupPartition>]
    }

    let kind: ModernGroupKind
    let epoch: Int32
    let assignor: GroupAssignor
    let members: [String: ModernMember]
    let patterns: [String: [String]]
    var topics: [GroupTopic]

    /// How many partitions its topics have.
    var partitionCount: Int { topics.reduce(0) { $0 + Int($1.partitionCount) } }

    /// Roughly how many things have to be looked at.
    var size: Int {
        let names = members.values.reduce(members.count) { $0 + $1.subscription.topics.count }
        return topics.reduce(names) { $0 + members.count + Int($1.partitionCount) }
    }

    /// Computes the targets.
    func run() -> Outcome {
        // Static members keep their places in this order when they come back under another id.
        let ordered = members.map { (key: $1.subscription.instanceID ?? $0, id: $0, member: $1) }
            .sorted { one, other in
                if one.key.hasBytes(of: other.key) { return one.id.hasBytes(before: other.id) }
                return one.key.hasBytes(before: other.key)
            }.map(\.member)
        var places: [String: Int] = [:]
        for (place, topic) in topics.enumerated() { places[topic.name] = place }
        var matched: [[String?]: [Int]] = [:]
        var input = AssignmentInput(members: [], topics: topics)
        for member in ordered {
            var read = Set(member.subscription.topics.compactMap { places[$0] })
            if let pattern = member.subscription.pattern {
                let key = [pattern, member.visibility?.key]
                let found = matched[key] ?? visibleMatches(of: pattern, for: member, places)
                matched[key] = found
                read.formUnion(found)
            }
            input.members.append(
                AssignmentInput.Member(topics: read.sorted(), previous: member.target)
            )
        }
        let targets = kind == .share ? input.share() : input.assign(by: assignor)
        let numbered = zip(ordered.map(\.number), targets)
        return Outcome(epoch: epoch, targets: Dictionary(uniqueKeysWithValues: numbered))
    }

    private func visibleMatches(
        of pattern: String,
        for member: ModernMember,
        _ places: [String: Int]
    ) -> [Int] {
        let found = (patterns[pattern] ?? []).compactMap { places[$0] }
        if let visibility = member.visibility {
            return found.filter { visibility.includes(topics[$0].name) }
        }
        // Until its rights are known, we assume that it sees what the group has read so far.
        var read: Set<TopicID> = []
        for member in members.values { read.formUnion(member.target.lazy.map(\.topic)) }
        return found.filter { read.contains(topics[$0].id) }
    }
}

extension ModernGroup {
    /// The assignor that most members ask for.
    var assignor: GroupAssignor {
        let wishes = members.values.compactMap(\.subscription.assignor)
        return 2 * wishes.count { $0 == .range } > wishes.count ? .range : .uniform
    }

    /// How many partitions the targets have, or are about to have.
    var targetCount: Int {
        max(planning.partitionCount, members.values.reduce(0) { $0 + $1.target.count })
    }

    /// When `expire` or `beginAssignment` has something to do.
    var wakeAt: NIODeadline {
        let isWanted = planning.isDue && !planning.isUnderWay && !members.isEmpty
        return isWanted ? min(nextExpiry, assignmentTime) : nextExpiry
    }

    private var assignmentTime: NIODeadline {
        let isWaiting = patterns.values.contains { $0.matches == nil && $0.failure == nil }
        return isWaiting ? max(planning.notBefore, planning.patternsEnd) : planning.notBefore
    }

    /// What new targets are computed from, if they are due; `finishAssignment` has to follow.
    mutating func beginAssignment(_ context: GroupContext) -> AssignmentTask? {
        guard !members.isEmpty, !planning.isUnderWay else { return nil }
        let isTime = assignmentTime <= context.now.uptime
        if planning.isDue ? isTime : planning.version != context.topics.version {
            let topics = topicsInUse.compactMap { context.topics.groupTopic(named: $0) }
                .sorted { $0.name < $1.name }
            if topics != planning.topics || planning.version == nil { planning.isDue = true }
            (planning.topics, planning.version) = (topics, context.topics.version)
        }
        guard planning.isDue, isTime else { return nil }
        (planning.isDue, planning.isUnderWay) = (false, true)
        return AssignmentTask(
            kind: kind,
            epoch: epoch,
            assignor: assignor,
            members: members,
            patterns: patterns.mapValues { $0.matches?.topics ?? [] },
            topics: planning.topics
        )
    }

    /// Gives up what `beginAssignment` has begun, and lets it begin again later.
    mutating func postponeAssignment(until time: NIODeadline) {
        (planning.isDue, planning.isUnderWay) = (true, false)
        (planning.notBefore, planning.notBeforeAfterLeave) = (time, time)
    }

    /// Notes which partitions are assigned; they stay so when their members leave.
    mutating func noteAssigned(_ targets: some Sequence<Set<GroupPartition>>) {
        var counts: [TopicID: Int32] = [:]
        for one in targets.joined() {
            // Those of a converted group come from its leader, which may have named any number.
            let count = Int32(clamping: Int(one.partition) + 1)
            counts[one.topic] = max(counts[one.topic] ?? 0, count)
        }
        planning.assigned = counts
    }

    /// Cuts a task that finds no room down to the partitions that are assigned already.
    ///
    /// The whole task stays due. The result is nil if there are no such partitions, or if the
    /// members have not changed.
    mutating func withoutGrowth(_ task: AssignmentTask) -> AssignmentTask? {
        var smaller = task
        smaller.topics = task.topics.compactMap { topic in
            planning.assigned[topic.id].map {
                GroupTopic(
                    id: topic.id,
                    name: topic.name,
                    partitionCount: min($0, topic.partitionCount)
                )
            }
        }
        guard epoch > stamp.epoch, !smaller.topics.isEmpty else { return nil }
        planning.isDue = true
        return smaller
    }

    /// Takes new targets; members that have joined meanwhile get theirs with the next ones.
    mutating func finishAssignment(_ outcome: AssignmentTask.Outcome, _ context: GroupContext) {
        planning.isUnderWay = false
        // All members have left meanwhile.
        guard outcome.epoch >= stamp.epoch, !members.isEmpty else { return }
        planning.partitionCount = outcome.targets.values.reduce(0) { $0 + $1.count }
        noteAssigned(outcome.targets.values)
        let changed = members.filter { $1.target != outcome.targets[$1.number] ?? [] }
        guard outcome.epoch > stamp.epoch || !changed.isEmpty else { return }
        stamp.timestamp = context.now.unixMilliseconds
        if outcome.epoch > stamp.epoch {
            stamp.epoch = outcome.epoch
        } else {
            // The topics have changed, not the members.
            (stamp.epoch, epoch) = (stamp.epoch.nextEpoch, epoch.nextEpoch)
            records.append(.epoch(epoch))
        }
        records.append(.stamp(stamp))
        if kind == .share {
            // Without those for which there was no room.
            let assigned = planning.topics.filter { planning.assigned[$0.id] != nil }
            changeShareTopics(adding: assigned, removing: [], context)
        }
        for (memberID, var member) in changed.sortedByKeyBytes() {
            member.target = outcome.targets[member.number] ?? []
            if member.isAway { member.releaseWhileAway() }
            put(member, as: memberID)
        }
        let now = context.now.uptime
        planning.notBefore = now + settings.assignmentInterval
        planning.notBeforeAfterLeave = now + settings.shortHeartbeatInterval
        planning.handOverEnd = now + context.timing.heartbeatInterval + .seconds(1)
    }

    /// Keeps a member whose subscription has changed from getting partitions of the former one.
    ///
    /// Its next target may come later than its next answer (KAFKA-19431). A member that does not
    /// join keeps what it reads until then, since its new pattern may match that, too.
    func narrowTarget(
        of member: inout ModernMember,
        knownAs oldID: String,
        isJoining: Bool,
        _ context: GroupContext
    ) {
        let new = member.subscription
        guard let old = members[oldID]?.subscription,
            old.topics != new.topics || old.pattern != new.pattern
        else { return }
        let matched: [String] = new.pattern.flatMap { patterns[$0]?.matches?.topics } ?? []
        let names = new.topics + matched
        let wanted = Set(names.compactMap { context.topics.groupTopic(named: $0)?.id })
        let read = isJoining ? [:] : member.assignment.assigned
        member.target = member.target.filter { wanted.contains($0.topic) || read[$0] != nil }
    }

    /// Changes the list of topics in which a share group may have state.
    mutating func changeShareTopics(
        adding: [GroupTopic],
        removing: Set<TopicID>,
        _ context: GroupContext
    ) {
        var topics: [TopicID: GroupTopic] = [:]
        // A known topic keeps its first count of partitions: that tells which ones were added.
        for topic in adding + shareTopics where !removing.contains(topic.id) {
            topics[topic.id] = topic
        }
        // Unknown topics go only at the limit: this broker may not have heard of a new one yet.
        if topics.count > settings.groupTopicsMax {
            topics = topics.filter { context.topics.groupTopic($0.key) != nil }
        }
        let sorted = topics.values.sorted { $0.id < $1.id }
        guard sorted != shareTopics else { return }
        shareTopics = sorted
        records.append(.shareTopics(sorted))
    }
}

// MARK: Patterns

extension ModernGroup {
    /// Lets the next targets wait a little for the topics of a new pattern.
    mutating func awaitPattern(_ now: CoordinatorTime) {
        guard planning.patternsEnd <= now.uptime else { return }
        planning.patternsEnd = now.uptime + settings.patternTimeMax
    }

    /// The topics that the patterns match, counted for each member: an assignor lists them all.
    var matchCount: Int {
        patterns.values.reduce(0) { $0 + $1.memberCount * ($1.matches?.topics.count ?? 0) }
    }

    private func hasRoom(for topics: [String], of pattern: GroupPattern) -> Bool {
        let more = pattern.memberCount * (topics.count - (pattern.matches?.topics.count ?? 0))
        return topics.count <= settings.groupTopicsMax && matchCount + more <= settings.matchesMax
    }

    /// A pattern that has to be compared with the topics; `finishMatching` has to follow.
    func patternToMatch(_ context: GroupContext) -> String? {
        patterns.filter { _, pattern in
            // A new coordinator waits until it knows the rights of one of the members.
            let isOld =
                !pattern.comparedKeys.isEmpty && pattern.comparedVersion != context.topics.version
            let isDue = isOld || pattern.hasNewRights
            return isDue && pattern.failure == nil && pattern.notBefore <= context.now.uptime
        }.min { ($0.value.notBefore, $0.key) < ($1.value.notBefore, $1.key) }?.key
    }

    /// Has a pattern compared again if one of its members may see further topics.
    mutating func noteRights(_ visibility: TopicVisibility, for text: String) {
        guard var pattern = patterns[text], !pattern.hasNewRights,
            !pattern.comparedKeys.contains(visibility.key)
        else { return }
        pattern.hasNewRights = true
        pattern.notBefore = .distantPast
        patterns[text] = pattern
    }

    /// Which names a pattern is compared with: those that its members see, and its former matches.
    ///
    /// A pattern can be written to fail, or to take long, only for names with a certain beginning.
    /// If it were compared with all names, its member could find out hidden ones letter by letter.
    mutating func beginMatching(_ text: String) -> @Sendable (String) -> Bool {
        var byKey: [String: TopicVisibility] = [:]
        for member in members.values where member.subscription.pattern == text {
            if let visibility = member.visibility { byKey[visibility.key] = visibility }
        }
        patterns[text]?.comparedKeys = Set(byKey.keys)
        patterns[text]?.hasNewRights = false
        let visibilities = Array(byKey.values)
        let former = Set<String>(patterns[text]?.matches?.topics ?? [])
        return { name in former.contains(name) || visibilities.contains { $0.includes(name) } }
    }

    /// Takes the topics that a pattern matches in a version of the metadata.
    mutating func finishMatching(
        _ text: String,
        _ result: Result<[String], PatternError>,
        in version: MetadataVersion,
        _ now: CoordinatorTime
    ) {
        guard var pattern = patterns[text] else { return }
        pattern.comparedVersion = version
        pattern.notBefore = now.uptime + .seconds(1)
        switch result {
        case .failure(let error): pattern.failure = error.description
        case .success(let topics) where !hasRoom(for: topics, of: pattern):
            pattern.failure = "it matches too many topics"
        case .success(let topics) where topics != pattern.matches?.topics:
            let matches = PatternMatches(
                topics: topics,
                version: version,
                timestamp: now.unixMilliseconds
            )
            pattern.matches = matches
            records.append(.pattern(text, matches))
            planning.isDue = true
        case .success: break
        }
        patterns[text] = pattern
    }
}
