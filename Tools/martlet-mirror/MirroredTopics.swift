import KafkaClient
import Model
import ToolSupport

/// The topics that are copied: created here as they are there, and kept alike.
struct MirroredTopics {
    private let source: ClusterClient
    /// Asks there about single topics: over `source`, each question waits for a fetch.
    var settingsSource: ClusterClient
    private let target: ClusterClient
    /// Name the cluster here in advised commands, which could else change the source.
    private let targetWords: [String]
    private let choice: TopicChoice
    private let replicationFactor: Int16?
    /// The settings there that were dealt with, by the name and the id of the topic here.
    private var settled: [String: [String: String]] = [:]
    /// The settings here that differ from those there, so that records stay.
    var overrides = Overrides()
    /// What mirrors from other clusters have noted; the source may be one that was built anew.
    var otherPositions: [CopyPosition] = []
    /// Where the copies here come from.
    private var origins = Origins()
    private var mirrorsBack = MirrorsBack()
    /// Stands in `settled` for an unconfirmed change; it differs from every value there.
    private static let valueInDoubt = "?"
    /// The topics that lack settings here because the controllers did not answer.
    private var unconfirmed: Set<String> = []
    /// Those of them that get no records until they have these settings.
    private var waitingForSettings: Set<String> = []
    /// The topics that cannot be copied.
    private(set) var givenUp: Set<String> = []
    /// The topics that wait for the right to read them there, or to write them here.
    private var forbidden: Set<String> = []
    /// The topics that wait for the right to read them here: their last records must be compared.
    var unreadable: Set<String> = []
    /// The topics that could not be read there or made here at the last look, and why.
    private var postponed: [String: String] = [:]
    /// The same of the look before, so that each reason is said once.
    private var earlierReasons: [String: String] = [:]
    /// The settings there that were refused here, by the name of the topic.
    private var refused: [String: [String: String]] = [:]
    /// The topics whose settings stay as they are here, because they could not be compared.
    private var uncompared: Set<String> = []
    /// The topics that have more partitions here than there; that is said once.
    private var withMorePartitions: Set<String> = []
    /// The partitions that are left out until they have a leader in both clusters.
    private(set) var leaderless: Set<PartitionName> = []
    /// Whether a wait for leaders has failed; only then does the next look leave out more.
    var hasWaitedForLeaders = false
    /// Set for a mirror that ends when all is copied: it has no next look to leave topics to.
    var quotaWait: QuotaWait?

    /// The topics, partitions and settings that are not copied now, for whatever reason.
    var lacking: [String] {
        let settings = refused.flatMap { topic, all in all.keys.map { "\($0) of '\(topic)'" } }
        let partitions = leaderless.map { "\($0)" }.sorted()
        let changes = uncompared.map { "changed settings of '\($0)'" }
        return givenUp.union(postponed.keys).sorted() + partitions + (settings + changes).sorted()
    }

    init(
        from source: ClusterClient,
        to target: ClusterClient,
        _ choice: TopicChoice,
        replicationFactor: Int16?,
        targetWords: [String] = []
    ) {
        self.source = source
        settingsSource = source
        self.target = target
        self.targetWords = targetWords
        self.choice = choice
        self.replicationFactor = replicationFactor
    }

    /// Leaves out the topic of a partition that has failed: for good, unless a right is missing.
    mutating func leaveOut(_ partition: PartitionName, after error: KafkaClientError) {
        guard case .refused(.topicAuthorizationFailed, _) = error else {
            return giveUp(partition.topic, "\(partition): \(error)")
        }
        forbidden.insert(partition.topic)
    }

    /// Copies a topic no more, and says why; it only waits if settings may still help it.
    mutating func giveUp(_ topic: String, _ reason: String) {
        guard !unconfirmed.contains(topic) else { return waitForSettings(of: topic) }
        guard givenUp.insert(topic).inserted else { return }
        Terminal.say("martlet mirror: '\(topic)' is not copied any more: \(reason)")
    }

    /// Looks for what is there, and makes it so here.
    ///
    /// - Parameter positions: how far the partitions are copied.
    mutating func look(
        after positions: [PartitionName: CopyPosition] = [:]
    ) async throws(KafkaClientError) -> Found {
        origins = Origins(otherPositions + positions.values)
        // A look that has failed may not have come to all topics.
        earlierReasons.merge(postponed) { $1 }
        postponed = [:]
        let found = try await lookAtBoth()
        earlierReasons = [:]
        return found
    }

    /// Lets the clients forget topics that are not copied: deleted ones would pile up there.
    func forgetOthers(than found: Found) async {
        let names = Set(found.sourceIDs.keys).union([PositionTopic.name])
        for client in [source, settingsSource, target] { await client.forgetTopics(except: names) }
    }

    private mutating func lookAtBoth() async throws(KafkaClientError) -> Found {
        let (there, settings) = try await lookThere()
        let names = there.map(\.name)
        guard !names.isEmpty else {
            leaderless = []
            return Found()
        }
        let cluster = try await target.describe(topics: names)
        let here = Dictionary(cluster.topics.map { ($0.name, $0) }, uniquingKeysWith: { $1 })
        var new: [String] = []
        mirrorsBack.clusterID = cluster.clusterID
        await postponeCopies(among: there, of: here)
        for topic in there where postponed[topic.name] == nil {
            let known = here[topic.name]
            if try await make(topic, as: known, brokers: cluster.brokers.count) {
                new.append(topic.name)
            }
        }
        _ = try await target.describe(created: new)
        let made = try await target.describe(topics: names).topics
        try await copySettings(settings, to: made.filter { postponed[$0.name] == nil })
        for name in names where waitingForSettings.contains(name) && postponed[name] == nil {
            postponed[name] = Self.reasonToWait
        }
        let ids = Dictionary(made.map { ($0.name, $0.id) }, uniquingKeysWith: { $1 })
        var found = Found()
        for topic in there where postponed[topic.name] == nil {
            found.partitions += topic.partitions.map { PartitionName(topic.name, $0.id) }
            found.sourceIDs[topic.name] = topic.id
            found.targetIDs[topic.name] = ids[topic.name] ?? .zero
        }
        leaveOutLeaderless(of: there + made, from: &found)
        return found
    }

    /// Leaves out the topics there that were copied from here: they would come back doubled.
    private mutating func postponeCopies(
        among there: [TopicDescription],
        of here: [String: TopicDescription]
    ) async {
        let pairs = there.map {
            MirrorsBack.Pair(name: $0.name, there: $0.id, here: here[$0.name]?.id ?? .zero)
        }
        // The others are checked at the start of each session, which is enough.
        let new = pairs.filter { !origins.contains(copy: $0.here, of: $0.there) }
        await mirrorsBack.read(about: new, in: settingsSource, own: origins)
        for pair in pairs {
            let doubt = mirrorsBack.doubt(about: pair, own: origins)
            let why = mirrorsBack.refusal(of: pair, own: origins) ?? doubt
            if let why { postpone(pair.name, why) }
        }
    }

    /// Whether another mirror copies one of these topics back; the next look leaves it out.
    ///
    /// Call it after the positions are noted, and before records are copied.
    mutating func isMirroredBack(_ found: Found) async -> Bool {
        let pairs = found.sourceIDs.map {
            MirrorsBack.Pair(name: $0, there: $1, here: found.targetIDs[$0] ?? .zero)
        }
        await mirrorsBack.read(about: pairs, in: settingsSource, own: origins)
        return pairs.contains { mirrorsBack.refusal(of: $0, own: origins) != nil }
    }

    /// Takes out the partitions that would keep all others from being copied.
    private mutating func leaveOutLeaderless(of both: [TopicDescription], from found: inout Found) {
        let all = both.flatMap { topic in
            topic.partitions.filter { $0.leader < 0 }.map { PartitionName(topic.name, $0.id) }
        }
        var now = Set(all).intersection(found.partitions)
        if !hasWaitedForLeaders { now.formIntersection(leaderless) }
        for name in found.partitions where now.contains(name) && !leaderless.contains(name) {
            Terminal.say("martlet mirror: \(name) is not copied for now: no leader here or there")
        }
        (leaderless, hasWaitedForLeaders) = (now, false)
        found.partitions.removeAll { now.contains($0) }
    }

    /// The chosen topics that can be read there, and their settings; the others are postponed.
    private mutating func lookThere() async throws(KafkaClientError) -> (
        topics: [TopicDescription], settings: [String: [String: String]]
    ) {
        let cluster = try await source.describe(topics: nil)
        let chosen = cluster.topics.filter { choice.contains($0.name) && !$0.isInternal }
        refused = refused.filter { name, _ in chosen.contains { $0.name == name } }
        uncompared.formIntersection(chosen.map(\.name))
        for name in choice.missing(among: chosen.map(\.name)) {
            let reason = "it does not exist there, or may not be copied"
            postpone(name, reason)
        }
        forbidden.formIntersection(chosen.map(\.name))
        let mayRead = try await source.topics(among: forbidden, allowing: .read)
        let mayCopy = try await target.topics(among: mayRead, allowing: .write)
        forbidden.subtract(mayCopy)
        unreadable.formIntersection(chosen.map(\.name))
        let mayCompare = try await target.topics(among: unreadable, allowing: .read)
        unreadable.subtract(mayCompare)
        var readable: [TopicDescription] = []
        for topic in chosen where !givenUp.contains(topic.name) {
            if forbidden.contains(topic.name) {
                let right = mayRead.contains(topic.name) ? "write it here" : "read it there"
                postpone(topic.name, "the user may not \(right)")
            } else if unreadable.contains(topic.name) {
                postpone(topic.name, "the user may not read it here")
            } else if topic.error == nil, !topic.partitions.isEmpty {
                readable.append(topic)
            } else {
                let reason = "the other cluster does not tell its partitions"
                postpone(topic.name, reason)
            }
        }
        guard !readable.isEmpty else { return ([], [:]) }
        let names = readable.map(\.name)
        let settings = try await source.ownConfigs(ofTopics: names, skipsForbidden: true)
        for name in names where settings[name] == nil {
            postpone(name, "the user may not read its settings there")
        }
        return (readable.filter { settings[$0.name] != nil }, settings)
    }

    /// Leaves a topic to the next look, and says why unless that was said.
    private mutating func postpone(_ topic: String, _ reason: String) {
        postponed[topic] = reason
        guard reason != earlierReasons[topic] else { return }
        Terminal.say("martlet mirror: '\(topic)' is not copied for now: \(reason)")
    }

    /// Creates a topic, or gives it the partitions that it lacks; false if there was nothing to do.
    private mutating func make(
        _ topic: TopicDescription,
        as known: TopicDescription?,
        brokers: Int
    ) async throws(KafkaClientError) -> Bool {
        let count = topic.partitions.count
        guard known?.error != .topicAuthorizationFailed else {
            postpone(topic.name, "the user has no rights for it here")
            return false
        }
        var outcome: TopicOutcome?
        if let known, !known.isUnknown {
            if known.partitions.count > count, withMorePartitions.insert(topic.name).inserted {
                Terminal.say(
                    "martlet mirror: warning: '\(topic.name)' has more partitions here than there, "
                        + "so producers that come here will send keys to other partitions"
                )
            }
            guard known.error == nil, known.partitions.count < count else { return false }
            repeat {
                let all = try await target.createPartitions(of: [topic.name], count: Int32(count))
                outcome = all.first
            } while await quotaWait?.pause(after: outcome?.error) == true
        } else {
            let copies = await source.replicationFactors(of: [topic])[topic.name] ?? 1
            let new = NewTopic(
                name: topic.name,
                partitions: Int32(count),
                replicationFactor: replicationFactor ?? copies
            )
            let fewer = replicationFactor == nil ? brokers : nil
            repeat {
                outcome = try await target.create(new, orFitTo: fewer) {
                    Terminal.say("martlet mirror: \($0)")
                }
            } while await quotaWait?.pause(after: outcome?.error) == true
        }
        switch outcome?.error {
        case nil:
            Terminal.say(
                "martlet mirror: '\(topic.name)' has \(Words.count(count, "partition")) here now"
            )
            return true
        case .refused(.topicAlreadyExists, _): break
        case let error?:
            // A controller or a broker may only be away: the next look tries again.
            postpone(topic.name, "\(error)")
        }
        return false
    }

    // MARK: Settings

    private static let reasonToWait = "the controllers here have not confirmed its settings"

    private mutating func waitForSettings(of topic: String) {
        guard waitingForSettings.insert(topic).inserted else { return }
        postpone(topic, Self.reasonToWait)
    }

    /// Says once that changes wait: without the right to read settings, they would wait for ever.
    private mutating func holdSettings(of topic: String) {
        guard uncompared.insert(topic).inserted else { return }
        Terminal.say(
            "martlet mirror: changed settings of '\(topic)' are not copied for now: "
                + "a cluster does not answer, or the user may not read its settings"
        )
    }

    /// Gives topics what is configured for them there.
    private mutating func copySettings(
        _ own: [String: [String: String]],
        to topics: [TopicDescription]
    ) async throws(KafkaClientError) {
        let there = own.mapValues {
            ClusterClient.settings($0, forReplicationFactor: replicationFactor)
        }
        var hasWaitedInVain = false
        for topic in topics {
            // Each try waits for the controllers, and holds up the offsets of groups.
            if hasWaitedInVain, given(to: topic).values.contains(Self.valueInDoubt) {
                _ = try await postponeIfCreatedAnew(topic)
                continue
            }
            let original = there[topic.name] ?? [:]
            guard let needed = try await neededOverrides(of: topic, original) else { continue }
            uncompared.remove(topic.name)
            if try await !give(original, and: needed, to: topic) { hasWaitedInVain = true }
        }
    }

    /// Leaves a topic out if it was deleted there and created anew; false if it was not.
    ///
    /// That may have been a mistake, and then only the copy has the records. While nothing is
    /// copied its positions name the deleted topic, so that the next mirror knows of it, too.
    /// - Parameter needed: the settings that keep these records; nil if they are not known.
    private mutating func postponeIfCreatedAnew(
        _ topic: TopicDescription,
        needing needed: [String]? = nil
    ) async throws(KafkaClientError) -> Bool {
        guard try await origins.hasLostOriginal(topic, in: source) else { return false }
        // No setting is advised for the original: it could delete records there.
        let risk = needed.map {
            "the new settings could delete them (the copy has \($0.joined(separator: " ")))"
        }
        let reason = """
            the copy has records of another topic of this name, and \
            \(risk ?? "the settings cannot be compared"). If they are needed, save them with \
            martlet backup. Then delete the copy, or give it the settings of the new topic
            """
        postpone(topic.name, reason)
        return true
    }

    private static func key(of topic: TopicDescription) -> String { "\(topic.name) \(topic.id)" }

    /// What this mirror has given to a copy, or else the overrides of an earlier one.
    private func given(to topic: TopicDescription) -> [String: String] {
        settled[Self.key(of: topic)] ?? overrides[topic]
    }

    /// Sets and resets what has changed for one copy; false if the controllers did not answer.
    private mutating func give(
        _ original: [String: String],
        and needed: [String: String],
        to topic: TopicDescription
    ) async throws(KafkaClientError) -> Bool {
        let (key, earlier) = (Self.key(of: topic), given(to: topic))
        let settings = original.merging(needed) { $1 }
        let changed = settings.filter { earlier[$0.key] != $0.value }
        let lost = earlier.filter { settings[$0.key] == nil }
        let new = try await target.adopt(changed, for: topic, resetting: lost.keys.sorted()) {
            Terminal.say("martlet mirror: '\(topic.name)' is without \($0)")
        }
        let old = refused[topic.name, default: [:]].filter { settings[$0.key] == $0.value }
        refused[topic.name] = await target.missing(old.merging(new.refused) { $1 }, in: topic.name)
        if new.isInDoubt, refused[topic.name]?.isEmpty == false {
            unconfirmed.insert(topic.name)
            // The retention of this cluster might delete what the topic's own settings keep.
            if settled[key] == nil { waitForSettings(of: topic.name) }
        } else {
            unconfirmed.remove(topic.name)
            waitingForSettings.remove(topic.name)
        }
        for setting in ClusterClient.settingsToSetLater(among: changed) {
            Terminal.say(
                """
                martlet mirror: \(setting) is not copied for '\(topic.name)': set it \
                here when the mirror has ended, and before producers come
                """
            )
        }
        var left = changed.merging(lost) { $1 }.mapValues { _ in Self.valueInDoubt }
        // The step above neither happens without new values, nor tells of a refused reset.
        if !new.isInDoubt { left = try await target.reset(lost, of: topic.name) }
        var confirmed = needed
        for name in left.merging(refused[topic.name] ?? [:], uniquingKeysWith: { $1 }).keys {
            confirmed[name] = overrides[topic][name]
        }
        overrides[topic] = confirmed
        if settled[key] != settings { try await checkCopy(topic.name, against: settings) }
        settled[key] = settings.merging(left) { $1 }
        try await overrides.save()
        return !new.isInDoubt
    }

    /// Deals with what a copy has beside the given settings, and what may change or delete records.
    private func checkCopy(
        _ topic: String,
        against settings: [String: String]
    ) async throws(KafkaClientError) {
        guard let here = try? await target.ownConfigs(ofTopics: [topic])[topic] else {
            return Terminal.say(
                "martlet mirror: warning: records of '\(topic)' may not keep their times: "
                    + "its settings here cannot be read"
            )
        }
        try await target.keepRecordsUnchanged(in: topic, own: here, original: settings)
        await ShorterRetention(topic: topic, ownThere: settings, ownHere: here)
            .warn(from: settingsSource, to: target, named: targetWords)
    }

    /// The settings without which a change of the original's `own` ones would delete more here.
    ///
    /// They seem changed at each look, so they follow the cluster there. Nil if a cluster
    /// does not answer: then nothing may be changed. Only the first settings do not wait for that.
    /// Nil also if the topic is postponed.
    private mutating func neededOverrides(
        of topic: TopicDescription,
        _ own: [String: String]
    ) async throws(KafkaClientError) -> [String: String]? {
        let (name, before) = (topic.name, given(to: topic))
        let isFirst = settled[Self.key(of: topic)] == nil
        let decisive = ShorterRetention.names
        let hasLost = before.keys.contains { own[$0] == nil }
        let isChanged = hasLost || decisive.contains { own[$0] != before[$0] }
        guard isChanged || !overrides[topic].isEmpty else { return [:] }
        guard let there = try? await settingsSource.configs(ofTopic: name),
            let here = try? await target.configs(ofTopic: name),
            let ownHere = try? await target.ownConfigs(ofTopics: [name])[name]
        else {
            if try await postponeIfCreatedAnew(topic) { return nil }
            if isFirst { return before.filter { own[$0.key] == nil } }
            holdSettings(of: name)
            return nil
        }
        let released = releaseOverrides(of: topic, changedIn: ownHere)
        let comparison = ShorterRetention(topic: name, ownThere: own, ownHere: ownHere)
        let lost = Set(given(to: topic).keys).subtracting(own.keys)
        let needed = comparison.replacements(
            for: lost,
            held: lost.intersection(overrides[topic].keys),
            there: there,
            here: here,
            isFirst: isFirst
        )
        let shortened = comparison.shortened(in: here, resetting: lost, overrides: needed)
        if !shortened.isEmpty, try await postponeIfCreatedAnew(topic, needing: shortened) {
            return nil
        }
        for (setting, value) in needed.sorted(by: <) where given(to: topic)[setting] != value {
            let was = ownHere[setting].flatMap { $0 == value ? nil : " (it had \($0))" } ?? ""
            Terminal.say(
                "martlet mirror: '\(name)' gets \(setting)=\(value) here\(was), "
                    + "so that its records stay"
            )
        }
        let left = released.filter { needed[$0] == nil && own[$0] == nil }
        for setting in left {
            Terminal.say(
                "martlet mirror: \(setting) of '\(name)' was changed here: the mirror leaves it so"
            )
        }
        // The first look warns in any case.
        if !left.isEmpty, !isFirst {
            await comparison.warn(from: settingsSource, to: target, named: targetWords)
        }
        return needed
    }

    /// Forgets the overrides that a person has changed or reset, and gives their names.
    private mutating func releaseOverrides(
        of topic: TopicDescription,
        changedIn ownHere: [String: String]
    ) -> [String] {
        let before = given(to: topic)
        let changed = overrides[topic].filter { name, value in
            ownHere[name] != value && before[name] != Self.valueInDoubt
        }
        for name in changed.keys {
            overrides[topic][name] = nil
            settled[Self.key(of: topic)]?[name] = nil
        }
        return changed.keys.sorted()
    }
}
