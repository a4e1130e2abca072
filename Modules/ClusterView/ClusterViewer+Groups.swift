public import KafkaClient
import Model

extension ClusterViewer {
    /// Of more groups, the others are looked at only when they are among the rows.
    private static let describedGroupsMax = 500

    /// The groups that the user may describe.
    ///
    /// Of more than 500 groups only the first 500 by name are sorted by lag or members.
    /// - Parameter matching: a part of their names.
    public func groups(
        matching: String = "",
        order: GroupOrder = .name,
        rows: RowRange = RowRange()
    ) async throws(KafkaClientError) -> Listing<GroupSummary> {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            let all = try await currentGroups()
            let filter = NameFilter(matching)
            let states = all.states.filter { filter.takes($0.listed.name) }
            var listing = Listing(order.sorted(states.map(\.summary)), rows)
            if all.isIncomplete {
                listing.gap = "The list may lack groups: not all coordinators answer."
            }
            let wanted = Set(listing.rows.filter { $0.members == nil }.map(\.name))
            guard !wanted.isEmpty else { return listing }
            let late = try await read(states.map(\.listed).filter { wanted.contains($0.name) })
            let byName = Dictionary(late.map { ($0.listed.name, $0.summary) }) { $1 }
            listing.rows = listing.rows.map { byName[$0.name] ?? $0 }
            return listing
        }
    }

    /// One group, with some of its partitions.
    public func group(
        _ name: String,
        rows: RowRange = RowRange()
    ) async throws(KafkaClientError) -> GroupDetail {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            let survey = try await currentSurvey()
            var states = [try await state(of: name, kind: nil, survey)]
            await addOffsets(to: &states, survey)
            return states[0].detail(rows)
        }
    }

    /// All groups, by name.
    func currentGroups() async throws(KafkaClientError) -> GroupList {
        try await groupList.value { [self] () throws(KafkaClientError) in
            let (listed, isIncomplete) = try await listGroups()
            let states = try await read(Array(listed.prefix(Self.describedGroupsMax)))
            // A group costs as many requests as twenty partitions cost time.
            let weight = states.reduce(0) { $0 + 20 + $1.positions.count }
            let rest = listed.dropFirst(states.count).map { GroupState(listed: $0) }
            return (GroupList(states: states + rest, isIncomplete: isIncomplete), Self.life(weight))
        }
    }

    /// Lists the groups without asking for all topics again, which costs a large cluster much.
    private func listGroups() async throws(KafkaClientError) -> (
        groups: [ListedGroup], mayLackSome: Bool
    ) {
        let survey = try await currentSurvey()
        if survey.topic(TopicName.consumerOffsets.text) != nil {
            return try await client.groupsAndGap(tries: 1, seesOffsetsTopic: true)
        }
        let (groups, brokers) = try await client.groupsAndBrokers()
        return (groups, survey.mayLackGroups(listedBy: brokers))
    }

    private func read(_ groups: [ListedGroup]) async throws(KafkaClientError) -> [GroupState] {
        let survey = try await currentSurvey()
        var states = await groups.mapTogether { [self] listed in
            (try? await state(of: listed.name, kind: listed.kind, survey))
                ?? GroupState(listed: listed)
        }
        await addOffsets(to: &states, survey)
        return states
    }

    /// What a group's coordinator says of it.
    nonisolated func state(
        of name: String,
        kind: GroupKind?,
        _ survey: Survey
    ) async throws(KafkaClientError) -> GroupState {
        // Members may name any partitions, and topics that this user must not learn of.
        let group = try await client.describe(group: name, kind: kind) {
            survey.topic($0)?.partitions.count ?? 0
        }
        var state = GroupState(listed: ListedGroup(group), members: group.members)
        if group.kind == .share {
            let (offsets, silent) = try await client.shareOffsetsAndGaps(ofGroup: name)
            state.silent = silent
            state.positions = offsets.mapValues(\.start)
            state.shareLags = offsets.compactMapValues(\.lag)
        } else {
            state.positions = try await client.offsets(ofGroup: name).mapValues(\.offset)
        }
        guard !group.isAbsent || !state.positions.isEmpty else {
            throw .refused(.groupIDNotFound, message: "there is no such group")
        }
        return state
    }

    private func addOffsets(to states: inout [GroupState], _ survey: Survey) async {
        let names = states.reduce(into: Set<PartitionName>()) { $0.formUnion($1.names) }
        let starts = await offsets(of: names, at: .earliest, survey)
        let ends = await offsets(of: starts.keys, at: .latest, survey)
        var behind: Set<PartitionName> = []
        for place in states.indices {
            (states[place].starts, states[place].ends) = (starts, ends)
            let state = states[place]
            behind.formUnion(state.positions.keys.filter { state.lag($0) ?? 0 > 0 })
        }
        await renewRisks(of: behind, survey)
        for (place, state) in states.enumerated() {
            for (name, position) in state.positions {
                guard let start = starts[name], let end = ends[name],
                    (0..<max(0, end)).contains(start),
                    risks[name.topic]?.threatens(name, position: position, log: start..<end) == true
                else { continue }
                states[place].endangered.insert(name)
            }
        }
    }

    /// Finds out what retention is about to delete, for 20 topics at a time.
    ///
    /// A search by time may read the disk, so its result is believed for up to half a minute.
    private func renewRisks(of partitions: Set<PartitionName>, _ survey: Survey) async {
        let now = ContinuousClock.now
        risks = risks.filter { now < $0.value.end + .seconds(60) }
        let due = Dictionary(grouping: partitions, by: \.topic)
            .filter { risks[$0.key]?.end ?? now <= now }
            .sorted {
                risks[$0.key]?.end ?? now - .seconds(60) < risks[$1.key]?.end ?? now - .seconds(60)
            }
        let found = await Array(due.prefix(20)).mapTogether { [self] topic, names in
            let rules = RetentionRules((try? await client.configs(ofTopic: topic)) ?? [])
            let life = min(max(1_000, (rules?.milliseconds ?? .max) / 50), 30_000)
            var risk = RetentionRisk(rules: rules, end: now + .milliseconds(life))
            if let age = rules?.milliseconds {
                let time = OffsetPosition.timestamp(Self.now - age / 10 * 9)
                risk.young = await offsets(of: names.prefix(500), at: time, survey)
            }
            if rules?.bytes != nil {
                // Only the leaders are asked: they have just answered.
                let some = Array(names.prefix(500))
                let leaders = Set(some.compactMap(survey.leader))
                let brokers = survey.cluster.brokers.filter { leaders.contains($0.address) }
                risk.sizes = await client.sizes(of: some, on: brokers)
            }
            return (topic, risk)
        }
        risks.merge(found) { $1 }
    }
}

extension GroupOrder {
    /// Sorts groups that are in the order of their names.
    func sorted(_ groups: [GroupSummary]) -> [GroupSummary] {
        switch self {
        case .name: groups
        case .lag: groups.sorted { $0.lag ?? -1 > $1.lag ?? -1 }
        case .members: groups.sorted { $0.members ?? -1 > $1.members ?? -1 }
        }
    }
}
