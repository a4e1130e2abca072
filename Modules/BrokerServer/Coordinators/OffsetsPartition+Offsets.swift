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

/// Who commits: a member of a generation, or a client that is not a member.
struct Committer: Equatable, Sendable {
    let memberID: String
    let instanceID: String?
    let generation: Int32
    /// Whether the client understands that there is no such group (OffsetCommit 9).
    var understandsMissingGroup = false
    /// Whether the offsets are part of a transaction (TxnOffsetCommit).
    var isTransactional = false
    /// See `ConnectionTrust`; nil if the request has no connection.
    var trustedSince: NIODeadline?
}

/// The transaction in which offsets are committed.
struct OffsetsTransaction: Equatable, Sendable {
    let transactionalID: String
    let producerID: Int64
    let producerEpoch: Int16
    /// Whether the producer uses version 2 of the transaction protocol (KIP-890).
    let usesTransactionsV2: Bool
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
            guard admit(offsets, of: id, by: committer) else {
                return refuse(.coordinatorLoadInProgress)
            }
            return write(offsets, of: id, completion: completion)
        }
        guard let log else { return refuse(.notCoordinator) }
        log.confirm(transaction) { [weak self] error in
            guard let self else { return refuse(.notCoordinator) }
            // Meanwhile the group may have gone on without this member.
            if let error = error ?? self.refusal(of: committer, in: id, offsets) {
                return refuse(error)
            }
            guard self.admit(offsets, of: id, by: committer, in: transaction) else {
                return refuse(.coordinatorLoadInProgress)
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
        let producer = transaction?.producerID
        var checks = check(offsets, of: id)
        let growths = zip(offsets, checks).map { one, error in
            error == nil ? growth(of: id, by: one, of: producer) : 0
        }
        let needed = growths.reduce(0, +)
        let hasRoom = takeRoom(needed, of: .offsets, for: id)
        if !hasRoom {
            checks = zip(checks, growths).map { $1 > 0 ? .invalidCommitOffsetSize : $0 }
        }
        let accepted = zip(offsets, checks).filter { $0.1 == nil }.map { $0.0 }
        guard !accepted.isEmpty else { return completion(checks) }
        let records = accepted.map {
            OffsetsRecord.offset(group: id, topic: $0.topic, partition: $0.partition, $0.offset)
        }
        let places = accepted.map { OffsetPlace(topic: $0.topic, partition: $0.partition) }
        for (place, one) in zip(places, accepted) {
            committing[id, default: [:]][place, default: CommitsUnderWay()]
                .begin(bytes: one.offset.byteCount, of: producer)
        }
        let bytes = hasRoom ? needed : 0
        if bytes > 0 { committingBytes[id, default: 0] += bytes }
        write(records, in: transaction) { [weak self] error in
            if bytes > 0 { self?.committingBytes[id]? -= bytes }
            self?.committed(places, of: id, by: producer)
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
            if store.offset(id, one.topic, one.partition) == nil {
                count += 1
                if count > settings.groupOffsetsMax { return .invalidCommitOffsetSize }
            }
            // What a record has beside its texts takes less than 64 bytes.
            bytes += id.utf8.count + one.topic.utf8.count + one.offset.metadata.utf8.count + 64
            return bytes > settings.commitBytesMax ? .invalidCommitOffsetSize : nil
        }
    }

    private func committed(_ places: [OffsetPlace], of id: String, by producer: Int64?) {
        for place in places {
            committing[id]?[place]?.end(of: producer)
            if committing[id]?[place]?.isEmpty == true { committing[id]?[place] = nil }
        }
        if committing[id]?.isEmpty == true { (committing[id], committingBytes[id]) = (nil, nil) }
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
