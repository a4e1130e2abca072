import Model
import NIOCore
import Telemetry

/// One offset of an OffsetCommit.
struct OffsetToCommit: Equatable, Sendable {
    let topic: String
    let partition: Int32
    let offset: CommittedOffset

    /// The partition as modern groups name it: by its topic's id.
    var groupPartition: GroupPartition? {
        offset.topic.map { GroupPartition(topic: $0.id, partition: partition) }
    }
}

/// Who commits: a member of a generation, or nobody in particular.
struct Committer: Equatable, Sendable {
    let memberID: String
    let instanceID: String?
    let generation: Int32
    /// Whether the client understands that there is no such group (OffsetCommit 9).
    var understandsMissingGroup = false
    /// Whether the offsets are part of a transaction (TxnOffsetCommit).
    var isTransactional = false
}

/// The transaction in which offsets are committed.
struct OffsetsTransaction: Equatable, Sendable {
    let transactionalID: String
    let producerID: Int64
    let producerEpoch: Int16
    /// Whether the partition of `__consumer_offsets` joins the transaction by being written to
    /// (TxnOffsetCommit 5, KIP-890).
    let adds: Bool
    /// Who commits: users share the open transactions that a partition can have.
    var user = Principal.anonymous
}

extension OffsetsPartition {
    /// Takes an OffsetCommit; `completion` gets one result for each offset, in their order.
    ///
    /// - Parameter transaction: the one whose end the offsets wait for; nil if they count at once.
    func commit(
        _ id: String,
        _ offsets: [OffsetToCommit],
        by committer: Committer,
        in transaction: OffsetsTransaction? = nil,
        completion: @escaping ([KafkaError?]) -> Void
    ) {
        let metrics = metrics
        let completion: ([KafkaError?]) -> Void = { results in
            let refused = results.count { $0 != nil }
            metrics.commitsRefused.add(refused)
            metrics.commits.add(results.count - refused)
            completion(results)
        }
        func refuse(_ error: KafkaError) { completion(offsets.map { _ in error }) }
        if let error = refusal(of: committer, in: id, offsets) { return refuse(error) }
        guard let transaction, !offsets.isEmpty else {
            return write(offsets, of: id, completion: completion)
        }
        guard let log else { return refuse(.notCoordinator) }
        log.confirm(transaction) { [weak self] error in
            guard let self else { return refuse(.notCoordinator) }
            // Meanwhile the group may have gone on without this member.
            if let error = error ?? self.refusal(of: committer, in: id, offsets) {
                return refuse(error)
            }
            self.write(offsets, of: id, in: transaction, completion: completion)
        }
    }

    private func write(
        _ offsets: [OffsetToCommit],
        of id: String,
        in transaction: OffsetsTransaction? = nil,
        completion: @escaping ([KafkaError?]) -> Void
    ) {
        var checks = check(offsets, of: id)
        let growths = zip(offsets, checks).map { one, error in
            error == nil ? growth(of: id, by: one, of: transaction?.producerID) : 0
        }
        if !takeRoom(growths.reduce(0, +), of: .offsets, for: id) {
            checks = zip(checks, growths).map { $1 > 0 ? .invalidCommitOffsetSize : $0 }
        }
        let accepted = zip(offsets, checks).filter { $0.1 == nil }.map { $0.0 }
        guard !accepted.isEmpty else { return completion(checks) }
        let records = accepted.map {
            OffsetsRecord.offset(group: id, topic: $0.topic, partition: $0.partition, $0.offset)
        }
        let places = accepted.map { OffsetPlace(topic: $0.topic, partition: $0.partition) }
        for place in places { committing[id, default: [:]][place, default: 0] += 1 }
        write(records, in: transaction) { [weak self] error in
            self?.committed(places, of: id)
            completion(checks.map { $0 ?? error })
        }
    }

    /// For each offset, why it is refused; nil if it is not.
    private func check(_ offsets: [OffsetToCommit], of id: String) -> [KafkaError?] {
        var count = (store.groups[id]?.offsetCount ?? 0) + (store.groups[id]?.pending.count ?? 0)
        var bytes = 0
        return offsets.map { one in
            if one.offset.metadata.utf8.count > settings.offsetMetadataBytesMax {
                return .offsetMetadataTooLarge
            }
            if store.offset(id, one.topic, one.partition) == nil { count += 1 }
            // What a record has beside its texts takes less than 64 bytes.
            bytes += id.utf8.count + one.topic.utf8.count + one.offset.metadata.utf8.count + 64
            let isTooMuch = count > settings.groupOffsetsMax || bytes > settings.commitBytesMax
            return isTooMuch ? .invalidCommitOffsetSize : nil
        }
    }

    private func committed(_ places: [OffsetPlace], of id: String) {
        for place in places {
            committing[id]?[place, default: 1] -= 1
            if committing[id]?[place] == 0 { committing[id]?[place] = nil }
        }
        if committing[id]?.isEmpty == true { committing[id] = nil }
    }

    /// Hands out what the group has committed, once it is sure that nothing newer exists.
    ///
    /// `completion` gets nil for a group that has committed nothing.
    func fetchOffsets(
        _ id: String,
        completion: @escaping (Result<CommittedOffsets?, KafkaError>) -> Void
    ) {
        if let error = unavailable { return completion(.failure(error)) }
        guard let log else { return completion(.failure(.notCoordinator)) }
        log.readBarrier { [weak self] isLeader in
            guard let self, isLeader, case .active = self.phase else {
                return completion(.failure(.notCoordinator))
            }
            let group = self.store.groups[id]
            completion(
                .success(group.map { CommittedOffsets(of: $0, without: self.isTopicDeleted()) })
            )
        }
    }

    /// Deletes the offsets of topics that exist no more.
    func topicsDeleted(_ topics: [String]) {
        guard case .active = phase else { return }
        let named = topics.flatMap { store.tombstones(ofTopic: $0) }
        let isGone = isTopicDeleted()
        writeTombstones(named.filter { !isNewer($0, isGone) })
    }

    /// Whether an offset is of a topic that has the name now, and not of the deleted one.
    private func isNewer(_ tombstone: OffsetsRecord, _ isGone: IsTopicDeleted) -> Bool {
        guard case .offset(let group, let topic, let partition, _) = tombstone else { return false }
        return store.offset(group, topic, partition)?.topic.map { !isGone($0) } ?? false
    }

    /// Deletes what was kept for too long, and empty groups that keep nothing.
    ///
    /// That is what groups without members have committed, and offsets of topics that a group's
    /// members read no more.
    func expireOffsets() {
        guard case .active = phase, let now = clock().retentionTime else { return }
        let retention = settings.offsetsRetention.nanoseconds / 1_000_000
        writeTombstones(store.tombstones(where: isTopicDeleted()))
        for id in store.groups.keys.sorted() where committing[id] == nil && modernWrites[id] == nil
        {
            var used: Set<String>?
            if let live = modern[id] {
                // As in Kafka, a share group stays until it is deleted.
                guard live.group.kind == .consumer else { continue }
                guard live.group.knowsTopicsInUse else { continue }
                if !live.group.members.isEmpty { used = live.group.topicsInUse }
            }
            if let group = groups[id], !group.isIdle {
                // Subscriptions may be long: they are read only if there is anything old.
                guard group.state == .stable, let stored = store.groups[id],
                    !store.expired(id, now: now, retention: retention, besides: []).isEmpty,
                    let topics = group.topicsInUse(among: Set(stored.offsets.keys))
                else { continue }
                used = topics
            } else if let group = groups[id],
                store.groups[id]?.image?.members.isEmpty == false
            {
                // The log has refused the record that says since when the group is empty.
                write([.group(id, group.image)]) { _ in }
                continue
            }
            let records = store.expired(id, now: now, retention: retention, besides: used)
            let isGone = records.contains(.group(id, nil))
            if isGone { forget(id) }
            writeTombstones(records)
            if isGone, let live = modern[id] { dissolve(live, with: []) { _ in } }
        }
    }

    /// Writes tombstones; leaves out offsets that a commit or an open transaction is changing.
    func writeTombstones(_ records: [OffsetsRecord]) {
        let records = records.filter { record in
            guard case .offset(let group, let topic, let partition, _) = record else { return true }
            let place = OffsetPlace(topic: topic, partition: partition)
            return committing[group]?[place] == nil && !store.isPending(group, place)
        }
        // Whatever a failed write leaves behind is found again by the next check.
        write(records) { _ in }
    }
}

// MARK: Deletion on request

extension OffsetsPartition {
    /// Deletes a group that has no members, with all that it has committed.
    func delete(_ id: String, completion: @escaping (KafkaError?) -> Void) {
        if let error = unavailable(for: id) { return completion(error) }
        guard let state = modern[id]?.group.state ?? describe(id)?.state.shown else {
            return completion(.groupIDNotFound)
        }
        guard state == .empty else { return completion(.nonEmptyGroup) }
        // Offsets that are on their way into the log need tombstones, too.
        let late = (committing[id] ?? [:]).keys.map {
            OffsetsRecord.offset(group: id, topic: $0.topic, partition: $0.partition, nil)
        }
        let offsets = store.tombstones(ofGroup: id) + late
        if let live = modern[id] {
            // They may need many batches, so they are not a part of the group's own change.
            var failure: KafkaError?
            write(offsets) { failure = $0 }
            guard failure == nil else { return completion(failure) }
            return dissolve(live, with: []) { completion(failure ?? $0) }
        }
        write(offsets + [.group(id, nil)]) { [weak self] error in
            // Unless somebody has joined meanwhile.
            if error == nil { self?.forgetIfIdle(id) }
            completion(error)
        }
    }

    /// Deletes offsets that a group has committed.
    ///
    /// `completion` gets an error for the whole, or one result for each partition, in their order.
    /// What was never committed counts as deleted.
    func deleteOffsets(
        _ id: String,
        _ places: [OffsetPlace],
        completion: @escaping (Result<[KafkaError?], KafkaError>) -> Void
    ) {
        if let error = unavailable(for: id) { return completion(.failure(error)) }
        let used: Set<String>?
        if let group = modern[id]?.group, group.kind == .consumer {
            used = group.knowsTopicsInUse ? group.topicsInUse : nil
        } else {
            guard let group = describe(id) else { return completion(.failure(.groupIDNotFound)) }
            guard group.state == .empty || group.protocolType == "consumer" else {
                return completion(.failure(.nonEmptyGroup))
            }
            used = group.topicsInUse(among: Set(places.map(\.topic)))
        }
        let results = places.map { place -> KafkaError? in
            used?.contains(place.topic) ?? true ? .groupSubscribedToTopic : nil
        }
        let records = zip(places, results).compactMap { place, error -> OffsetsRecord? in
            let isKnown =
                store.offset(id, place.topic, place.partition) != nil
                || committing[id]?[place] != nil || store.isPending(id, place)
            guard error == nil, isKnown else { return nil }
            return .offset(group: id, topic: place.topic, partition: place.partition, nil)
        }
        write(records) { error in
            completion(error.map(Result.failure) ?? .success(results))
        }
    }
}
