import KafkaClient
import ToolSupport

/// Warns of a copy that may keep less than its original.
struct ShorterRetention {
    let topic: String
    /// What is set for the original itself, and not for its cluster.
    let ownThere: [String: String]
    /// The same for the copy.
    let ownHere: [String: String]

    /// The settings there, as `name=value`, without which the copy deletes more.
    ///
    /// Both arguments hold the values that are in force for one topic.
    static func needed(there: [String: String], here: [String: String]) -> [String] {
        guard let policy = there["cleanup.policy"], let own = here["cleanup.policy"] else {
            return []
        }
        let cleansMore = ["compact", "delete"].contains { own.contains($0) && !policy.contains($0) }
        var needed = cleansMore ? ["cleanup.policy=\(policy)"] : []
        guard policy.contains("delete"), cleansMore || own.contains("delete") else { return needed }
        for name in ["retention.bytes", "retention.ms"] {
            guard let kept = Int64(there[name] ?? ""), let limit = Int64(here[name] ?? ""),
                limit >= 0, kept < 0 || kept > limit
            else { continue }
            needed.append("\(name)=\(kept)")
        }
        return needed
    }

    /// Compares the topic in both clusters, and warns.
    func warn(from source: ClusterClient, to target: ClusterClient) async {
        let there = await values(in: source)
        warnOfOwnSettings(there)
        let own = Array(ownThere.keys) + ownHere.keys
        let needed = Self.needed(there: there, here: await values(in: target))
            .filter { setting in !own.contains { setting.hasPrefix("\($0)=") } }
        guard !needed.isEmpty else { return }
        let options = needed.map { "--config \($0)" }.joined(separator: " ")
        Terminal.say(
            """
            martlet mirror: warning: this cluster keeps less of '\(topic)' than the other one, so \
            old records may be deleted as soon as they are copied. To keep as much: martlet topic \
            alter \(ShellWord.topic(topic, with: options))
            """
        )
    }

    /// Names the settings that only the copy has, if they delete records.
    ///
    /// The original may have lost them while no mirror ran. They are not reset, since a person may
    /// just as well have set them here.
    private func warnOfOwnSettings(_ there: [String: String]) {
        for name in ["cleanup.policy", "retention.bytes", "retention.ms"]
        where ownThere[name] == nil {
            guard let value = ownHere[name], value != "-1", value != there[name] else { continue }
            Terminal.say(
                """
                martlet mirror: warning: '\(topic)' has \(name)=\(value) here, but not there, so \
                the copy may lose records. To take it back: martlet topic alter \
                \(ShellWord.topic(topic, with: "--reset \(name)"))
                """
            )
        }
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
