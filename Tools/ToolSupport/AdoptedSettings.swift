public import KafkaClient
import Model

/// What has become of the settings that a copy was to get.
public struct Adoption: Sendable {
    /// The settings that the cluster has refused, or has not confirmed.
    public var refused: [String: String] = [:]
    /// Whether its controllers did not answer: the change may be made or not, and can be repeated.
    public var isInDoubt = false
}

extension ClusterClient {
    /// Settings that would change the records of a copy, or are about the brokers of one cluster.
    ///
    /// - Source: what Kafka's MirrorMaker 2 leaves alone.
    private static let settingsOfOriginals: Set = [
        "message.timestamp.type", "message.timestamp.difference.max.ms",
        "message.timestamp.before.max.ms", "message.timestamp.after.max.ms",
        "unclean.leader.election.enable", "leader.replication.throttled.replicas",
        "follower.replication.throttled.replicas",
        // Records from before it was set have headers that would hold them back, or drop them.
        "martlet.delay.enable",
    ]

    /// The settings that a copy lacks while it is written, and that its producers would miss.
    public static func settingsToSetLater(among settings: [String: String]) -> [String] {
        var settings = settings
        // Kafka before 4.0 has one limit for both directions, which this cluster does not take.
        if let limit = settings.removeValue(forKey: "message.timestamp.difference.max.ms") {
            for name in ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"] {
                settings[name] = settings[name] ?? limit
            }
        }
        return settings.compactMap { name, value -> String? in
            if name == "martlet.delay.enable" { return value.lowercased() == "true" ? name : nil }
            let isDefault = value == "CreateTime" || Int64(value) == Int64.max
            return name.hasPrefix("message.timestamp.") && !isDefault ? "\(name)=\(value)" : nil
        }.sorted()
    }

    /// Switches off for a copy what would change or refuse the times of its records.
    ///
    /// A topic takes such settings from its cluster, whatever the original has. Before records are
    /// written, its leaders must have what was set: see `waitForLeaders(of:toHave:)`.
    ///
    /// - Parameter own: what is configured for the topic itself; that stays.
    /// - Returns: what was set; nothing if the cluster refuses to tell the topic's settings.
    /// - Throws: also if it does not answer.
    public func keepTimes(
        in topic: String,
        own: [String: String] = [:]
    ) async throws(KafkaClientError) -> [(name: String, value: String)] {
        var present: [ConfigDescription] = []
        do throws(KafkaClientError) {
            present = try await configs(ofTopic: topic)
        } catch {
            if error.isUnreachable { throw error }
        }
        var changes: [(name: String, value: String)] = []
        for config in present
        where config.name.hasPrefix("message.timestamp.") && own[config.name] == nil {
            let harmless = config.name == "message.timestamp.type" ? "CreateTime" : "\(Int64.max)"
            if config.value != harmless { changes.append((config.name, harmless)) }
        }
        guard !changes.isEmpty else { return [] }
        if let error = try await alter(topics: [topic], set: changes).first?.error { throw error }
        return changes
    }

    /// Creates a topic, with fewer copies only if the cluster refuses as many as it should have.
    ///
    /// A cluster does not list the brokers that are away, but may give them copies. So only its
    /// refusal shows that it is too small.
    ///
    /// - Parameter brokers: how many brokers the cluster lists; nil if fewer copies will not do.
    public func create(
        _ topic: NewTopic,
        orFitTo brokers: Int?,
        tell: (String) -> Void
    ) async throws(KafkaClientError) -> TopicOutcome? {
        let outcome = try await create(topics: [topic]).first
        guard case .refused(.invalidReplicationFactor, _)? = outcome?.error,
            let brokers, brokers > 0, brokers < topic.replicationFactor
        else { return outcome }
        var smaller = topic
        smaller.replicationFactor = Int16(brokers)
        let second = try await create(topics: [smaller]).first
        if second?.error == nil {
            let wanted = topic.replicationFactor
            tell("'\(topic.name)' gets only \(brokers) of \(wanted) copies: too few brokers run")
        }
        return second
    }

    /// The settings for a copy whose number of replicas a person may have chosen.
    ///
    /// With `martlet.replication.factor=auto` of the original, it would not keep that number.
    public static func settings(
        _ settings: [String: String],
        forReplicationFactor chosen: Int16?
    ) -> [String: String] {
        settings.filter { chosen == nil || $0.key != "martlet.replication.factor" }
    }

    /// Gives a copy of a topic what is configured for the original.
    ///
    /// What this cluster does not take is left out; `tell` learns which setting, and why. Settings
    /// that would change the records are left out, too, while they are written.
    ///
    /// All is changed in one step. A mix of old and new settings may delete records that both keep,
    /// as `cleanup.policy=delete` does with a `retention.ms` that compaction has ignored.
    ///
    /// - Parameters:
    ///   - isWritten: whether all records are there, so that the rest may follow.
    ///   - lost: what is reset in that step, if there is one and the cluster allows it.
    public func adopt(
        _ settings: [String: String],
        for topic: TopicDescription,
        isWritten: Bool = false,
        resetting lost: [String] = [],
        tell: (String) -> Void
    ) async throws(KafkaClientError) -> Adoption {
        var changes: [(name: String, value: String)] = []
        for (name, value) in settings.sorted(by: { $0.key < $1.key }) {
            guard Self.settingsOfOriginals.contains(name) == isWritten else { continue }
            let copies = topic.partitions.map(\.replicas.count).min() ?? 0
            if name == minInsyncReplicas, Int(value) ?? 0 > copies {
                tell("\(name)=\(value): there are only \(copies) copies")
            } else {
                changes.append((name, value))
            }
        }
        let names = [topic.name]
        guard !changes.isEmpty,
            try await alter(topics: names, set: changes, reset: lost).first?.error != nil
        else { return Adoption() }
        return try await alterWhatIsTaken(of: names, set: changes, reset: lost, tell: tell)
    }

    /// Asks which changes the cluster takes, makes these together, and gives the refused settings.
    private func alterWhatIsTaken(
        of topics: [String],
        set changes: [(name: String, value: String)],
        reset lost: [String],
        tell: (String) -> Void
    ) async throws(KafkaClientError) -> Adoption {
        var set: [(name: String, value: String)] = []
        var refused: [String: String] = [:]
        func refuse(_ change: (name: String, value: String), _ reason: KafkaClientError) {
            tell("\(change.name)=\(change.value): \(reason)")
            refused[change.name] = change.value
        }
        // Silence is no refusal: to go on without one change would make a mix.
        func doubt(after reason: KafkaClientError?) -> Adoption? {
            guard let reason, case .refused(.requestTimedOut, _) = reason else { return nil }
            for change in changes where refused[change.name] == nil { refuse(change, reason) }
            return Adoption(refused: refused, isInDoubt: true)
        }
        for change in changes {
            let trial = try await alter(topics: topics, set: set + [change], validateOnly: true)
            if let end = doubt(after: trial.first?.error) { return end }
            if let reason = trial.first?.error { refuse(change, reason) } else { set += [change] }
        }
        guard !set.isEmpty else { return Adoption(refused: refused) }
        var reset: [String] = []
        for name in lost {
            let more = reset + [name]
            let trial = try await alter(topics: topics, set: set, reset: more, validateOnly: true)
            if let end = doubt(after: trial.first?.error) { return end }
            if trial.first?.error == nil { reset = more }
        }
        if let reason = try await alter(topics: topics, set: set, reset: reset).first?.error {
            if let end = doubt(after: reason) { return end }
            for change in set { refuse(change, reason) }
        }
        return Adoption(refused: refused)
    }

    /// Describes topics that were just created, once clients are told of all their leaders.
    ///
    /// After five seconds they are described as they are.
    public func describe(
        created names: [String]
    ) async throws(KafkaClientError) -> [TopicDescription] {
        guard !names.isEmpty else { return [] }
        for _ in 0..<100 {
            let topics = try await describe(topics: names).topics
            let isLed = topics.allSatisfy { topic in
                topic.error == nil && !topic.partitions.isEmpty
                    && topic.partitions.allSatisfy { $0.leader >= 0 }
            }
            if isLed { return topics }
            try? await Task.sleep(for: .milliseconds(50))
        }
        return try await describe(topics: names).topics
    }

    /// An offset of each partition; one without a leader is waited for.
    public func everyOffset(
        of partitions: [PartitionName],
        at position: OffsetPosition
    ) async throws(KafkaClientError) -> [PartitionName: Int64] {
        var found = try await offsets(of: partitions, at: position)
        for name in partitions where found[name] == nil {
            found[name] = try await offset(of: name, at: position)
        }
        return found
    }
}
