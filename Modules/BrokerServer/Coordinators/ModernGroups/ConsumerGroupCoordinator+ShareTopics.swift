import Model

/// What the partitions of a share group have to know of it.
struct ShareGroupSummary: Equatable, Sendable {
    /// Whether it has no members.
    let isEmpty: Bool
    /// The topics in which it may have state, in order; deleted ones are left out.
    let topics: [TopicID]
}

extension ConsumerGroupCoordinator {
    /// What is known of a share group; `groupIDNotFound` if there is none of this name.
    func shareGroup(_ id: String) -> Result<ShareGroupSummary, KafkaError> {
        modernGroup(id, .share).map { group in
            let catalog = topics
            let known = group.shareTopics.map(\.id).filter { catalog.groupTopic($0) != nil }
            return ShareGroupSummary(isEmpty: group.members.isEmpty, topics: known)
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
        live.isBeingDeleted = true
        removeShareState(id, summary.topics) { error in
            live.isBeingDeleted = false
            if let error { return completion(error) }
            guard partition.modern[id] === live else { return completion(.notCoordinator) }
            partition.dissolve(live, with: [], completion: completion)
        }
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
        if modern[id] == nil, !adding.isEmpty, !hasOffsetsOrClassicGroup(id) {
            guard hasRoomForGroup(of: .share) else {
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
        settle(id, context, completion: completion)
    }
}
