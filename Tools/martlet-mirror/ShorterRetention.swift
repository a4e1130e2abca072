import KafkaClient
import ToolSupport

/// Warns of a copy that may keep less than its original, and finds the settings that prevent it.
struct ShorterRetention {
    let topic: String
    /// What is set for the original itself, and not for its cluster.
    let ownThere: [String: String]
    /// The same for the copy.
    let ownHere: [String: String]

    static let limits = ["retention.bytes", "retention.ms"]
    private static let compactionLimits = ["delete.retention.ms", "min.compaction.lag.ms"]
    /// All settings that say which records are deleted.
    static let names = limits + compactionLimits + ["cleanup.policy"]

    /// The settings there, as `name=value`, without which the copy deletes more.
    ///
    /// Both arguments hold the values that are in force for one topic.
    static func needed(there: [String: String], here: [String: String]) -> [String] {
        guard let policy = there["cleanup.policy"], let own = here["cleanup.policy"] else {
            return []
        }
        // Without a limit, the policy "delete" deletes nothing.
        let keepsAll = limits.allSatisfy { (Int64(here[$0] ?? "") ?? 0) < 0 }
        let ways = keepsAll ? ["compact"] : ["compact", "delete"]
        let cleansMore = ways.contains { own.contains($0) && !policy.contains($0) }
        var needed = cleansMore ? ["cleanup.policy=\(policy)"] : []
        let advised = cleansMore ? policy : own
        var names = policy.contains("delete") && advised.contains("delete") ? limits : []
        if advised.contains("compact") { names += compactionLimits }
        for name in names {
            guard let kept = there[name], isShorter(here[name], than: kept) else { continue }
            needed.append("\(name)=\(kept)")
        }
        return needed
    }

    /// Compares two limits; a negative one is no limit.
    private static func isShorter(_ limit: String?, than other: String?) -> Bool {
        guard let limit = Int64(limit ?? ""), let other = Int64(other ?? "") else { return false }
        return limit >= 0 && (other < 0 || other > limit)
    }

    /// What a copy needs for itself so that a change of its original deletes nothing more here.
    ///
    /// A reset would give the copy the values of its own cluster, which may keep less.
    /// What is still set for the original is copied in the same step.
    /// - Parameters:
    ///   - held: those of `lost` that are overrides. They are never reset, because a cluster that
    ///     keeps enough now may keep less later.
    ///   - isFirst: whether the mirror has just started. With a new policy, the original may have
    ///     lost a limit meanwhile, so that of the copy does not count as a person's.
    func replacements(
        for lost: Set<String>,
        held: Set<String> = [],
        there: [ConfigDescription],
        here: [ConfigDescription],
        isFirst: Bool = false
    ) -> [String: String] {
        var (original, copy): ([String: String], [String: String]) = ([:], [:])
        for one in there { original[one.name] = one.value }
        for one in here { copy[one.name] = lost.contains(one.name) ? one.inherited : one.value }
        // Another policy brings other limits into force.
        let policy = "cleanup.policy"
        let isNew = (ownThere[policy] ?? copy[policy]) != copy[policy]
        let needsAll = isNew || lost.contains(policy)
        copy.merge(ownThere) { $1 }
        // A policy is that of the original; a limit is the longer one of both clusters.
        for name in held where !Self.isShorter(original[name], than: copy[name]) {
            copy[name] = original[name] ?? ownHere[name]
        }
        let needed = Self.needed(there: original, here: copy)
        let present = here.first { $0.name == policy }?.value ?? ""
        var kept = original.filter { name, value in
            // A person has set it for the copy, and it acts already: the change adds nothing to it.
            let way = Self.limits.contains(name) ? "delete" : "compact"
            let isChosen = ownHere[name] != nil && present.contains(way) && !(isFirst && isNew)
            return needed.contains("\(name)=\(value)")
                && (lost.contains(name) || (needsAll && !isChosen))
        }
        for name in held { kept[name] = copy[name] }
        guard kept[policy] == nil else { return kept }
        // The limits delete nothing there, but they do here: so they must not get shorter.
        var names = needed.contains("\(policy)=compact") ? Self.limits : []
        if needed.contains("\(policy)=delete") { names += lost.intersection(Self.compactionLimits) }
        for one in here where names.contains(one.name) {
            if Self.isShorter(copy[one.name], than: one.value) { kept[one.name] = one.value }
        }
        return kept
    }

    /// The present settings of a copy, as `name=value`, that keep more than its next ones.
    func shortened(
        in here: [ConfigDescription],
        resetting lost: Set<String>,
        overrides: [String: String]
    ) -> [String] {
        var (present, next): ([String: String], [String: String]) = ([:], [:])
        for one in here {
            present[one.name] = one.value
            next[one.name] = lost.contains(one.name) ? one.inherited : one.value
        }
        next.merge(ownThere) { $1 }
        return Self.needed(there: present, here: next.merging(overrides) { $1 })
    }

    /// Compares the topic in both clusters, and warns.
    func warn(from source: ClusterClient, to target: ClusterClient, named words: [String]) async {
        let (there, here) = await (values(in: source), values(in: target))
        guard let text = warning(there: there, here: here, named: words) else { return }
        Terminal.say("martlet mirror: warning: \(text)")
    }

    /// What to say of these values in force; nil if the copy keeps as much.
    ///
    /// The original may have lost a setting while no mirror ran. The copy keeps it, since a person
    /// may just as well have set it here. Nor is a reset advised: this cluster may keep even less.
    /// - Parameter words: name the cluster here in the advised command.
    func warning(
        there: [String: String],
        here: [String: String],
        named words: [String] = []
    ) -> String? {
        guard !there.isEmpty, !here.isEmpty else {
            return "the settings of '\(topic)' cannot be compared: check that it keeps as much here"
        }
        let needed = Self.needed(there: there, here: here)
            .filter { setting in !ownThere.keys.contains { setting.hasPrefix("\($0)=") } }
        guard !needed.isEmpty else { return nil }
        let own = ownHere.filter { name, _ in needed.contains { $0.hasPrefix("\(name)=") } }
            .map { "\($0.key)=\($0.value)" }.sorted().joined(separator: " ")
        let cause =
            own.isEmpty
            ? "this cluster keeps less of '\(topic)' than the other one"
            : "'\(topic)' has \(own) here, but not there"
        // One command: a new policy without the new limits could delete records.
        let options = (needed.map { "--config \($0)" } + words).joined(separator: " ")
        return """
            \(cause), so old records may be deleted as soon as they are copied. Those come \
            back only in a new copy: see martlet-operations(7). To keep as much from now on: \
            martlet topic alter \(ShellWord.topic(topic, with: options))
            """
    }

    /// The values that are in force for the topic; none if they cannot be read.
    private func values(in client: ClusterClient) async -> [String: String] {
        var values: [String: String] = [:]
        for one in (try? await client.configs(ofTopic: topic)) ?? [] {
            values[one.name] = one.value
        }
        return values
    }
}
