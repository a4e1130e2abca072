import Model
import NIOCore

/// What the partitions of a share group have to know of it.
struct ShareGroupSummary: Equatable, Sendable {
    /// Whether it has no members.
    let isEmpty: Bool
    /// The topics in which it may have state, in order; deleted ones are left out.
    ///
    /// Each has the count of partitions that it had when the group first got it.
    let topics: [GroupTopic]
}

extension ConsumerGroupCoordinator {
    /// What is known of a share group; `groupIDNotFound` if there is none of this name.
    ///
    /// - Parameter wanted: the topics to look for, or nil for all; there may be thousands.
    func shareGroup(
        _ id: String,
        among wanted: Set<TopicID>? = nil
    ) -> Result<ShareGroupSummary, KafkaError> {
        modernGroup(id, .share).map { group in
            let catalog = topics
            let listed = wanted?.sorted().compactMap { group.shareTopic($0) } ?? group.shareTopics
            let known = listed.filter { catalog.groupTopic($0.id) != nil }
            return ShareGroupSummary(isEmpty: group.members.isEmpty, topics: known)
        }
    }

    /// Whether a partition was added to its topic after a share group had got that topic.
    func wasAdded(_ partition: PartitionID, to topic: TopicID, for id: String) -> Bool {
        guard case .success(let group) = modernGroup(id, .share),
            let known = group.shareTopic(topic)
        else { return false }
        return partition.rawValue >= known.partitionCount
    }

    /// Says whether a share group is in use: `groupIDNotFound` if there is none, `unknownMemberID`
    /// if it has been without members for as long as offsets are kept.
    func use(of id: String) -> KafkaError {
        switch partition(ofMembersOf: id) {
        case .failure(let error): return error
        case .success(let partition):
            if let error = partition.unavailable(for: id) { return error }
            guard let group = partition.modern[id]?.group, group.kind == .share else {
                return .groupIDNotFound
            }
            // Release 0.9.0 noted no time for a group that was made by setting its offsets.
            guard group.members.isEmpty, group.stamp.timestamp > 0,
                let now = partition.clock().retentionTime
            else { return .none }
            let retention = partition.settings.offsetsRetention.nanoseconds / 1_000_000
            return now - group.stamp.timestamp >= retention ? .unknownMemberID : .none
        }
    }

    /// Changes the topics in which a share group without members may have state.
    ///
    /// A group that does not exist is made if something is added. `completion` gets nil once the
    /// change is committed.
    func changeShareTopics(
        of id: String,
        adding: [TopicID],
        removing: [TopicID],
        completion: @escaping (KafkaError?) -> Void
    ) {
        switch partition(ofMembersOf: id) {
        case .failure(let error): completion(error)
        case .success(let partition):
            partition.changeShareTopics(of: id, adding, removing, completion: completion)
        }
    }

    /// Notes that a change of a share group's offsets begins (1) or has ended (-1).
    func countShareOffsetChanges(_ change: Int, of id: String) {
        let count = shareOffsetChanges[id, default: 0] + change
        shareOffsetChanges[id] = count > 0 ? count : nil
    }

    /// Deletes a share group without members: first its state in the partitions, then the group.
    func deleteShareGroup(
        _ live: LiveModernGroup,
        of partition: OffsetsPartition,
        completion: @escaping (KafkaError?) -> Void
    ) {
        let id = live.group.id
        if let error = partition.unavailable(for: id) { return completion(error) }
        guard case .success(let summary) = shareGroup(id), summary.isEmpty else {
            return completion(.nonEmptyGroup)
        }
        // By name: Java's client reads a topic that was created again before it is assigned.
        let catalog = topics
        let named = live.group.shareTopics.compactMap { catalog.groupTopic(named: $0.name)?.id }
        let topicIDs = Set(summary.topics.map(\.id) + named).sorted()
        live.isBeingDeleted = true
        removeShareState(id, topicIDs) { error in
            live.isBeingDeleted = false
            if let error { return completion(error) }
            guard partition.modern[id] === live else { return completion(.notCoordinator) }
            partition.dissolve(live, with: [], completion: completion)
        }
    }
}

extension ModernGroup {
    /// One of the topics in which it may have state.
    fileprivate func shareTopic(_ id: TopicID) -> GroupTopic? {
        let place = shareTopics.firstPosition { $0.id >= id }
        return shareTopics[place...].first.flatMap { $0.id == id ? $0 : nil }
    }
}

extension OffsetsPartition {
    fileprivate func changeShareTopics(
        of id: String,
        _ adding: [TopicID],
        _ removing: [TopicID],
        completion: @escaping (KafkaError?) -> Void
    ) {
        if let error = unavailable(for: id) { return completion(error) }
        let new = Set(adding).subtracting(modern[id]?.group.shareTopics.map(\.id) ?? [])
        guard takeRoom(new.count * GroupRoom.topicBytes, of: .members, for: id) else {
            return completion(.groupMaxSizeReached)
        }
        if modern[id] == nil, !adding.isEmpty, !hasOffsetsOrClassicGroup(id) {
            guard hasRoomForGroup(id, of: .share) else {
                return completion(.groupMaxSizeReached)
            }
            modern[id] = LiveModernGroup(ModernGroup(id: id, kind: .share, settings: settings))
            modern[id]?.group.raiseEpoch()
        }
        guard let live = modern[id], live.group.kind == .share else {
            return completion(.groupIDNotFound)
        }
        guard live.group.members.isEmpty else { return completion(.nonEmptyGroup) }
        let context = context(of: id, .share)
        let added = adding.compactMap { context.topics.groupTopic($0) }
        live.group.changeShareTopics(adding: added, removing: Set(removing), context)
        if !added.isEmpty {
            // Somebody sets the offsets of this group, so it is not abandoned.
            live.group.stamp.timestamp = context.now.unixMilliseconds
            live.group.records.append(.stamp(live.group.stamp))
        }
        storeChanges(of: id, context, completion: completion)
    }
}
