import ActivityLog
public import KafkaClient
import Metadata
import Wording

extension ClusterViewer {
    /// The topics that the user may describe.
    ///
    /// - Parameter matching: a part of their names.
    public func topics(
        matching: String = "",
        order: TopicOrder = .name,
        includesInternal: Bool = false,
        rows: RowRange = RowRange()
    ) async throws(KafkaClientError) -> Listing<TopicSummary> {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            let (survey, activity) = (try await currentSurvey(), try await currentActivity())
            let filter = NameFilter(matching)
            let moves = await self.moves(in: survey.cluster.topics)
            let all = survey.cluster.topics
                .filter { (includesInternal || !$0.isInternal) && filter.takes($0.name) }
                .map { TopicSummary($0, activity, moves: moves) }
            var listing = Listing(order.sorted(all), rows)
            await addRecent(to: &listing.rows, survey)
            return listing
        }
    }

    private nonisolated func addRecent(to topics: inout [TopicSummary], _ survey: Survey) async {
        let names = topics.map { SeriesName(.bytesIn, topic: $0.name) }
        let table = await series(names, .seconds, count: 30, of: survey.cluster.brokers)
        for place in topics.indices { topics[place].recentBytesIn = table.sum(names[place]) }
    }

    /// One topic, with some of its partitions.
    public func topic(
        _ name: String,
        rows: RowRange = RowRange()
    ) async throws(KafkaClientError) -> TopicDetail {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            let (topic, survey) = try await find(name)
            let activity = try await currentActivity()
            let moves = await self.moves(in: [topic])
            var summaries = [TopicSummary(topic, activity, moves: moves)]
            await addRecent(to: &summaries, survey)
            let configs = (try? await client.configs(ofTopic: name)) ?? []
            let readers = ((try? await currentGroups())?.states ?? [])
                .compactMap { $0.reading(name) }
                .map { (state: $0, summary: $0.summary) }
                .sorted { $0.summary.lag ?? -1 > $1.summary.lag ?? -1 }.prefix(20)
            return TopicDetail(
                summary: summaries[0],
                retention: TopicSetting.retention(configs),
                settings: configs.map(TopicSetting.init),
                partitions: await details(
                    Listing(topic.partitions.map(PartitionDetail.init), rows),
                    of: name,
                    readers.map(\.state),
                    survey,
                    withSizes: !activity.levels.isEmpty
                ),
                groups: readers.map(\.summary)
            )
        }
    }

    /// A topic and a survey that has it.
    func find(_ name: String) async throws(KafkaClientError) -> (TopicDescription, Survey) {
        let survey = try await currentSurvey()
        if let topic = survey.topic(name) { return (topic, survey) }
        // It is new, or a broker says why it is not to be seen.
        let topic = try await client.describe(topic: name)
        var cluster = survey.cluster
        cluster.topics = [topic]
        return (topic, Survey(cluster))
    }

    private nonisolated func details(
        _ partitions: Listing<PartitionDetail>,
        of topic: String,
        _ readers: [GroupState],
        _ survey: Survey,
        withSizes: Bool
    ) async -> Listing<PartitionDetail> {
        let names = partitions.rows.map { PartitionName(topic, $0.id) }
        // In this order none can be behind the next.
        let starts = await offsets(of: names, at: .earliest, survey)
        let answering = names.filter { starts[$0] != nil }
        let stable = await offsets(of: answering, at: .latest, readsCommitted: true, survey)
        let ends = await offsets(of: answering, at: .latest, survey)
        let sizes = withSizes && starts.count == names.count ? await client.sizes(of: names) : [:]
        return partitions.map { partition in
            let name = PartitionName(topic, partition.id)
            var detail = partition
            (detail.logStart, detail.lastStable) = (starts[name], stable[name])
            (detail.highWatermark, detail.bytes) = (ends[name], sizes[name])
            detail.positions = readers.compactMap { $0.position(in: name) }
            return detail
        }
    }
}

extension TopicOrder {
    /// Sorts topics that are in the order of their names.
    func sorted(_ topics: [TopicSummary]) -> [TopicSummary] {
        func weight(_ topic: TopicSummary) -> Double {
            switch self {
            case .name: 0
            case .rate: topic.rates.map { $0.bytesIn + $0.bytesOut } ?? -1
            case .size: Double(topic.bytes ?? -1)
            case .partitions: Double(topic.partitions)
            }
        }
        return self == .name ? topics : topics.sorted { weight($0) > weight($1) }
    }
}

extension TopicSummary {
    /// - Parameter moves: those that are under way; their spare copies do not count yet.
    init(
        _ topic: TopicDescription,
        _ activity: Activity,
        moves: [PartitionName: ReassignmentDescription]
    ) {
        func copies(of partition: PartitionDescription) -> [Int32] {
            guard !moves.isEmpty, let move = moves[PartitionName(topic.name, partition.id)] else {
                return partition.replicas
            }
            let spare = move.spareCopies(of: partition)
            return partition.replicas.filter { !spare.contains($0) }
        }
        self.init(
            name: topic.name,
            isInternal: topic.isInternal,
            partitions: topic.partitions.count,
            replicas: topic.partitions.map { copies(of: $0).count }.min() ?? 0,
            underReplicated: topic.partitions.count {
                $0.leader >= 0 && !copies(of: $0).allSatisfy($0.inSync.contains)
            },
            withoutLeader: topic.partitions.count { $0.leader < 0 },
            bytes: activity.topics[topic.name]?.bytes,
            rates: activity.topics[topic.name]?.rates
        )
    }
}

extension PartitionDetail {
    fileprivate init(_ partition: PartitionDescription) {
        self.init(
            id: partition.id,
            leader: partition.leader < 0 ? nil : partition.leader,
            replicas: partition.replicas,
            inSync: partition.inSync
        )
    }
}

extension TopicSetting {
    init(_ config: ConfigDescription) {
        self.init(
            name: config.name,
            value: config.value,
            readableValue: config.value.flatMap { Self.readable(config.name, $0) },
            isDefault: config.isDefault || config.isFromBrokers,
            meaning: TopicConfig.all.first { $0.name == config.name }?.documentation
        )
    }

    private static func readable(_ name: String, _ value: String) -> String? {
        guard let number = Int64(value), name.hasSuffix(".ms") || name.hasSuffix(".bytes")
        else { return nil }
        if number < 0 || number == .max { return "no limit" }
        return name.hasSuffix(".ms") ? Words.span(milliseconds: number) : Words.bytes(Int(number))
    }

    /// What becomes of old records, in a sentence; nil if the settings are not known.
    static func retention(_ configs: [ConfigDescription]) -> String? {
        guard let rules = RetentionRules(configs) else { return nil }
        let limits = [
            rules.milliseconds.map { "after \(Words.span(milliseconds: $0))" },
            rules.bytes.map { "when a partition has more than \(Words.bytes(Int($0)))" },
        ].compactMap(\.self)
        let deleted = "Records are deleted \(limits.joined(separator: ", or "))."
        guard rules.isCompacted else {
            return limits.isEmpty ? "Records are kept for ever." : deleted
        }
        return "The last record of each key is kept." + (limits.isEmpty ? "" : " \(deleted)")
    }
}

/// What a topic's settings say of old records.
struct RetentionRules: Sendable {
    let isCompacted: Bool
    /// The age at which records go; nil for none.
    let milliseconds: Int64?
    /// The size of a partition beyond which they go; nil for none.
    let bytes: Int64?

    init?(_ configs: [ConfigDescription]) {
        func value(_ config: TopicConfig) -> String? {
            configs.first { $0.name == config.name }?.value
        }
        guard let policy = value(.cleanupPolicy) else { return nil }
        func limit(_ config: TopicConfig) -> Int64? {
            guard policy.contains("delete"), let number = value(config).flatMap({ Int64($0) })
            else { return nil }
            return (0..<Int64.max).contains(number) ? number : nil
        }
        isCompacted = policy.contains("compact")
        (milliseconds, bytes) = (limit(.retentionMs), limit(.retentionBytes))
    }
}
