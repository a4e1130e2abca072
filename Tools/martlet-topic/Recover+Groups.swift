import KafkaClient
import Model
import ToolSupport

// Consumer groups that have read records which only the lost copies had.
//
// Groups that cannot be asked do not hold up a recovery: their own partitions may be lost.
extension Recover {
    /// Warns of readers that would skip new records, and names the groups among them.
    ///
    /// - Parameter ends: where the best copy of each partition ends.
    static func nameGroups(
        beyond ends: [PartitionName: Int64],
        recovering partitions: [PartitionName],
        _ client: ClusterClient
    ) async -> [GroupAhead] {
        guard !ends.isEmpty else { return [] }
        print("Whoever has read beyond the best copy skips as many new records, unless set back.")
        print("Consumer groups will be set back, if their members are stopped.")
        let found = try? await client.groupsAhead(of: ends)
        for ahead in found?.groups ?? [] {
            let place = "offset \(ahead.offset) of \(ahead.partition)"
            print(printable("  group '\(ahead.group)' is at \(place)"))
        }
        let topic = TopicName.consumerOffsets.text
        if found?.mayLackSome != false, !partitions.contains(where: { $0.topic == topic }) {
            print("Not all groups can be asked. If \(topic) has lost partitions, name it, too.")
        }
        return found?.groups ?? []
    }

    /// How far groups have read in partitions, at the last moment without new records.
    ///
    /// - Parameter named: what was found earlier; it counts for groups that do not answer now.
    /// - Returns: also whether some may be missing, since they could not be asked.
    static func readers(
        of partitions: [PartitionName],
        besides named: [GroupAhead],
        _ client: ClusterClient
    ) async -> (groups: [GroupAhead], mayLackSome: Bool) {
        guard !partitions.isEmpty else { return ([], false) }
        // Which copy goes on is not certain yet, so all that have read anything are wanted.
        let starts = Dictionary(uniqueKeysWithValues: partitions.map { ($0, Int64(0)) })
        let found = try? await client.groupsAhead(of: starts)
        let mayLackSome = found?.mayLackSome != false
        if mayLackSome { Terminal.say(unasked) }
        let groups = found?.groups ?? []
        let answered = Set(groups.map(\.group))
        return (groups + named.filter { !answered.contains($0.group) }, mayLackSome)
    }

    private static let unasked = """
        martlet topic: warning: not all consumer groups can be asked, so some may skip new \
        records. When they can, run this command again, before producers go on.
        """

    /// Sets back the groups that an earlier run has left beyond the end of a recovered partition;
    /// false if one of them stays there, or cannot be asked.
    ///
    /// A group that new records have reached cannot be told from one that has read them.
    func finishEarlierRun(_ client: ClusterClient) async throws -> Bool {
        let survey = try await client.survey(topics: Set(places.map(\.topic)).sorted())
        var recovered: Set<PartitionName> = []
        for topic in survey.topics where !topic.isInternal {
            let numbers = places.filter { $0.topic == topic.name }.map(\.partition)
            for partition in topic.partitions where partition.leader >= 0 {
                guard numbers.contains(nil) || numbers.contains(partition.id),
                    Term(UInt64(clamping: partition.leaderEpoch)).followsRecovery
                else { continue }
                recovered.insert(PartitionName(topic.name, partition.id))
            }
        }
        guard !recovered.isEmpty else { return true }
        let found = try? await client.groupsAhead(in: recovered)
        var isDone = found?.mayLackSome == false
        if !isDone { Terminal.say(Self.unasked) }
        guard let groups = found?.groups, !groups.isEmpty else { return isDone }
        for ahead in groups {
            print(printable("group '\(ahead.group)' is beyond the end of \(ahead.partition)"))
        }
        guard yes || Terminal.confirm("Set them back to the place of the last recovery?") else {
            return false
        }
        for ahead in groups {
            // The present end is no substitute: new records may lie before it.
            let end = try? await client.recoveryOffset(of: ahead.partition)
            let isBack = await Self.setBack([ahead], shownEnd: end, client)
            if end == nil || !isBack { isDone = false }
        }
        return isDone
    }

    /// Sets the readers of one partition back that are beyond the place of its recovery; false if
    /// one of them stays there.
    ///
    /// - Parameter shownEnd: that of the longest copy, which need not be the one that goes on.
    static func setBack(
        _ readers: [GroupAhead],
        shownEnd: Int64?,
        _ client: ClusterClient
    ) async -> Bool {
        guard let partition = readers.first?.partition else { return true }
        let recovered = try? await client.recoveryOffset(of: partition)
        guard let end = recovered ?? shownEnd else { return true }
        var isDone = true
        for reader in readers where reader.offset > end {
            do throws(KafkaClientError) {
                try await setBack(reader, to: end, client)
            } catch {
                isDone = false
                var reason = "\(error)"
                if case .refused(.unknownMemberID, _) = error { reason = "it has members" }
                let name = printable(reader.group)
                let command = reader.resetCommand(to: String(end))
                Terminal.say("martlet topic: group '\(name)' may skip records: \(reason)")
                Terminal.say("  Stop its consumers, and set it back: \(command)")
            }
        }
        return isDone
    }

    private static func setBack(
        _ reader: GroupAhead,
        to end: Int64,
        _ client: ClusterClient
    ) async throws(KafkaClientError) {
        let (group, partition) = (reader.group, reader.partition)
        // Its consumers may have found out by themselves.
        let now = try await client.offsets(ofGroup: group)[partition]
        guard let now, now.offset > end else { return }
        // That note names the dead letters that still wait before the offset.
        let back = GroupOffset(offset: end, note: group == RetriedLetters.group ? now.note : "")
        let refused = try await client.commit([partition: back], toGroup: group)
        if let refusal = refused[partition] { throw refusal }
        print(printable("group '\(group)' is set back to offset \(end) of \(partition)"))
    }
}
