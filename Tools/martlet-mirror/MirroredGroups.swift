import KafkaClient
import Model
import ToolSupport

/// Commits here what consumer groups have committed there.
struct MirroredGroups {
    private let source: ClusterClient
    private let target: ClusterClient
    /// The highest offsets that were committed here or found passed, by group.
    private var known: [String: [PartitionName: Int64]] = [:]
    /// What groups had committed there the last time.
    private var seen: [String: [PartitionName: Int64]] = [:]
    /// The partitions in which a group was set back there, and is still further here.
    private var ahead: [String: Set<PartitionName>] = [:]
    /// Why offsets were refused here the last time, by group.
    private var refusals: [String: String] = [:]
    /// Whether groups may have been missing in the list of the other cluster.
    private var hasGap = false
    /// Whether a coordinator here was waited for in vain, and may still be missing.
    private var missesCoordinator = false
    /// The ids of the topics here to which the records were copied.
    var topicIDs: [String: UniqueID] = [:]
    /// Writes a line for the user.
    var say: @Sendable (String) -> Void = { Terminal.say($0) }

    /// What was not copied the last time, in words.
    var lacking: [String] {
        refusals.keys.sorted().map { "the offsets of group '\(printable($0))'" }
            + (hasGap ? ["the offsets of groups whose coordinator does not answer"] : [])
    }

    init(from source: ClusterClient, to target: ClusterClient) {
        self.source = source
        self.target = target
    }

    /// Copies what has grown since the last time.
    ///
    /// Offsets here never go back: consumers may have moved already. Those of a group that has
    /// members here are left to them. Those that have expired here are committed again.
    ///
    /// - Parameter looksForGap: whether ``lacking`` is told next; that needs all metadata there.
    mutating func copy(
        _ progress: [PartitionName: CopyProgress],
        looksForGap: Bool = false
    ) async throws(KafkaClientError) {
        let groups = try await list(looksForGap: looksForGap || hasGap)
        let homes = try await homesInDoubt()
        var reasons: [String: String] = [:]
        for group in groups where group.kind != .share {
            guard let there = try await offsetsThere(of: group.name) else {
                reasons[group.name] = tell("the user may not describe it there", of: group.name)
                continue
            }
            var wanted: [PartitionName: GroupOffset] = [:]
            for (name, committed) in there {
                wanted[name] = progress[name]?.translate(committed, ofGroup: group.name)
            }
            guard !wanted.isEmpty else { continue }
            if Self.lacksCoordinator(group.name, leaders: homes) {
                reasons[group.name] = tell("it has no coordinator now", of: group.name)
                continue
            }
            guard let here = try await offsetsHere(of: group.name) else {
                let reason = "the user has no rights for it, or its name is not allowed"
                reasons[group.name] = tell(reason, of: group.name)
                continue
            }
            noteSetBack(of: group.name, there: there, wanted: wanted, here: here)
            for (name, present) in here {
                let reached = max(present.offset, known[group.name]?[name] ?? -1)
                guard let offset = wanted[name]?.offset, offset <= reached else { continue }
                // When half messages are sent later than the other letters, only the note moves.
                if group.name == RetriedLetters.group, offset == present.offset,
                    RetriedLetters(wanted[name]).start > RetriedLetters(present).start
                {
                    continue
                }
                known[group.name, default: [:]][name] = reached
                wanted[name] = nil
            }
            wanted = try await withoutReplacedTopics(wanted)
            guard let error = try await commit(wanted, to: group.name) else { continue }
            reasons[group.name] = tell("\(error)", of: group.name)
        }
        refusals = reasons
    }

    /// Warns of a group that was set back there, and forgets how far it has once been here.
    ///
    /// Else a group that is reset in both clusters would get no offsets until it is that far again.
    private mutating func noteSetBack(
        of group: String,
        there: [PartitionName: GroupOffset],
        wanted: [PartitionName: GroupOffset],
        here: [PartitionName: GroupOffset]
    ) {
        let former = ahead[group] ?? []
        var further: Set<PartitionName> = []
        for (name, committed) in there {
            guard let offset = wanted[name]?.offset else { continue }
            let before = seen[group, default: [:]].updateValue(committed.offset, forKey: name)
            guard committed.offset < (before ?? 0) || former.contains(name) else { continue }
            known[group]?[name] = nil
            if let present = here[name], present.offset > offset { further.insert(name) }
        }
        ahead[group] = further.isEmpty ? nil : further
        for topic in Set(further.map(\.topic)).subtracting(former.map(\.topic)).sorted() {
            let line = """
                martlet mirror: warning: group '\(group)' was set back in '\(topic)' there, but \
                not here. Reset it here, too, or consumers that move now skip records
                """
            say(printable(line))
        }
    }

    /// Says why a group takes no offsets, unless that was said the last time; gives the reason.
    private func tell(_ reason: String, of group: String) -> String {
        if refusals[group] != reason {
            let line = "martlet mirror: group '\(group)' takes no offsets here: \(reason)"
            say(printable(line))
        }
        return reason
    }

    /// Nil if the user may not describe the group there.
    ///
    /// Who may describe the cluster gets the names of all groups, also those of other teams.
    private func offsetsThere(
        of group: String
    ) async throws(KafkaClientError) -> [PartitionName: GroupOffset]? {
        do throws(KafkaClientError) {
            return try await source.offsets(ofGroup: group)
        } catch {
            if case .refused(.groupAuthorizationFailed, _) = error { return nil }
            throw error
        }
    }

    /// Nil if the user may not describe the group here, or if only Kafka takes such a name.
    private mutating func offsetsHere(
        of group: String
    ) async throws(KafkaClientError) -> [PartitionName: GroupOffset]? {
        do throws(KafkaClientError) {
            return try await target.offsets(ofGroup: group)
        } catch {
            if case .refused(.groupAuthorizationFailed, _) = error { return nil }
            if case .refused(.invalidGroupID, _) = error { return nil }
            missesCoordinator = true
            throw error
        }
    }

    /// The leaders of the offsets topic here, in order, while a coordinator is missed; else none.
    private mutating func homesInDoubt() async throws(KafkaClientError) -> [Int32] {
        guard missesCoordinator else { return [] }
        let topic = try await target.describe(topics: [TopicName.consumerOffsets.text]).topics.first
        let leaders = (topic?.partitions ?? []).map(\.leader)
        missesCoordinator = leaders.contains { $0 < 0 }
        return leaders
    }

    /// Whether a group's partition has no leader; asking would cost a timeout for each group.
    static func lacksCoordinator(_ group: String, leaders: [Int32]) -> Bool {
        guard !leaders.isEmpty else { return false }
        return leaders[Int(coordinatorPartition(for: group, of: Int32(leaders.count)))] < 0
    }

    /// Leaves out topics that are new here: with an offset of the old one a group skips records.
    private func withoutReplacedTopics(
        _ offsets: [PartitionName: GroupOffset]
    ) async throws(KafkaClientError) -> [PartitionName: GroupOffset] {
        let names = Set(offsets.keys.map(\.topic)).filter { topicIDs[$0] ?? .zero != .zero }
        guard !names.isEmpty else { return offsets }
        let topics = try await target.describe(topics: names.sorted()).topics
        let new = Set(topics.filter { $0.id != .zero && $0.id != topicIDs[$0.name] }.map(\.name))
        return offsets.filter { !new.contains($0.key.topic) }
    }

    /// The groups there; waits until all coordinators answer, for two seconds at most.
    private mutating func list(looksForGap: Bool) async throws(KafkaClientError) -> [ListedGroup] {
        guard looksForGap else { return try await source.groups() }
        var found = try await source.groupsAndGap()
        let deadline = ContinuousClock.now + .seconds(2)
        while found.mayLackSome, !hasGap, .now < deadline {
            do { try await Task.sleep(for: .milliseconds(100)) } catch { throw .closed }
            found = try await source.groupsAndGap()
        }
        hasGap = found.mayLackSome
        return found.groups
    }

    /// Commits offsets; gives the reason if some are refused.
    private mutating func commit(
        _ offsets: [PartitionName: GroupOffset],
        to group: String
    ) async throws(KafkaClientError) -> KafkaClientError? {
        guard !offsets.isEmpty else { return nil }
        do throws(KafkaClientError) {
            let refused = try await target.commit(offsets, toGroup: group)
            for (name, committed) in offsets where refused[name] == nil {
                known[group, default: [:]][name] = committed.offset
            }
            // Always the same one, so that it is told once.
            return refused.values.min { $0.description < $1.description }
        } catch {
            guard case .refused(let code, _) = error else { throw error }
            if code == .groupIDNotFound {
                return .refused(code, message: "a share group has this name")
            }
            guard code == .unknownMemberID else { return error }
            // Members here say themselves how far they are, but a retry does so for one topic only.
            guard group == RetriedLetters.group else { return nil }
            return .refused(code, message: "a `dead-letters retry --all` runs, or was just killed")
        }
    }
}
