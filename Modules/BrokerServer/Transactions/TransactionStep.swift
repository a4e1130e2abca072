import KafkaProtocol
import Model

/// What is asked of a transactional id.
///
/// `clientVersion` is a level of `transaction.version`, not the version of a request: from 2 on,
/// each transaction has an epoch of its own. `group` is the highest Raft group of the partitions
/// that are named; 0 if it is not known.
enum TransactionRequest: Equatable, Sendable {
    /// A client wants to be the producer from now on.
    ///
    /// `expected` is its former identity, if it only wants a new epoch (KIP-360). A new id takes
    /// room from the share of `user`; nil if the client needs no rights.
    case initialize(timeoutMilliseconds: Int32, expected: ProducerIdentity?, user: String? = nil)
    /// The producer is about to write to partitions.
    case add(ProducerIdentity, PartitionsByTopic, clientVersion: Int16, group: RaftGroupID = 0)
    /// Is a partition part of the transaction?
    case verify(ProducerIdentity, topic: String, partition: Int32, group: RaftGroupID = 0)
    /// The producer ends its transaction.
    case end(ProducerIdentity, commits: Bool, clientVersion: Int16)
    /// The transaction lasts too long.
    case timeOut

    /// One request that asks for the same as this one and another one behind it; nil if there is
    /// none.
    ///
    /// So a producer that adds many partitions at once costs only a few records.
    func joined(with other: TransactionRequest) -> TransactionRequest? {
        guard case .add(let producer, let partitions, let version, let group) = self,
            case .add(producer, let more, version, let otherGroup) = other
        else { return nil }
        let both = partitions.merging(more) { $0.union($1) }
        return .add(producer, both, clientVersion: version, group: max(group, otherGroup))
    }
}

/// The answer to a `TransactionRequest`.
struct TransactionAnswer: Equatable, Sendable {
    var error = KafkaError.none
    /// The producer from now on, if the request has changed it.
    var producer = ProducerIdentity(id: -1, epoch: -1)

    static func refused(_ error: KafkaError) -> TransactionAnswer {
        TransactionAnswer(error: error)
    }
}

/// What has to happen for a request.
enum TransactionStep: Equatable {
    /// Nothing: this is the answer.
    case answer(TransactionAnswer)
    /// An unused producer id is needed first.
    case needsProducerID
    /// A record is to be written; the answer counts once it is committed.
    case write(TransactionMetadata, TransactionAnswer)
    /// A transaction is in the way: its abort is to be written, and the request looked at again
    /// when that is done.
    case abortFirst(TransactionMetadata)

    fileprivate static func refuse(_ error: KafkaError) -> TransactionStep {
        .answer(.refused(error))
    }

    fileprivate static let accept = TransactionStep.answer(TransactionAnswer())
}

/// The rules of transactions: functions of what is stored and what is asked.
///
/// - Source: Kafka's `TransactionCoordinator` and `TransactionMetadata`; KIP-98, KIP-360, KIP-890.
enum TransactionRules {
    /// The most that the partitions of one transaction may take in its record, in bytes.
    static let partitionBytesMax = 900_000

    /// Whether a text can be a transactional id: a record stores its length in 16 bits.
    static func isValid(id: String) -> Bool { (1...Int(Int16.max)).contains(id.utf8.count) }

    /// Says what has to happen.
    ///
    /// - Parameters:
    ///   - current: what is stored of the transactional id; nil if nothing is.
    ///   - freshID: an unused producer id, if one was fetched.
    ///   - now: Unix milliseconds.
    static func step(
        _ current: TransactionMetadata?,
        _ request: TransactionRequest,
        freshID: Int64? = nil,
        now: Int64
    ) -> TransactionStep {
        // This check is first: a client may use its next epoch before the end is complete.
        if let current, current.state.isPrepared { return .refuse(.concurrentTransactions) }
        if case .initialize(let timeout, let expected, let user) = request {
            return initialize(current, timeout, expected, user, freshID, now)
        }
        guard let current else { return .refuse(.invalidProducerIDMapping) }
        switch request {
        case .initialize: preconditionFailure("is handled above")
        case .add(let producer, let partitions, let version, let group):
            if let error = refusal(of: producer, current) { return .refuse(error) }
            return add(partitions, group, to: current, version, now)
        case .verify(let producer, let topic, let partition, let group):
            if let error = refusal(of: producer, current) { return .refuse(error) }
            let isPart = current.partitions[topic]?.contains(partition) ?? false
            guard isPart else { return .refuse(.transactionAbortable) }
            guard group > current.newestGroup else { return .accept }
            // The name was added for an older topic, or by an older release.
            var next = current
            next.newestGroup = group
            return .write(next, TransactionAnswer())
        case .end(let producer, let commits, let version):
            return version >= 2
                ? endWithNewEpoch(current, producer, commits, freshID, now)
                : end(current, producer, commits, now)
        case .timeOut:
            guard current.state == .ongoing else { return .accept }
            // Its client may go on with the new epoch, unless another client takes the id first.
            return .write(fenced(current, mayReturn: true, now), TransactionAnswer())
        }
    }

    private static func refusal(
        of producer: ProducerIdentity,
        _ current: TransactionMetadata
    ) -> KafkaError? {
        if producer.id != current.producer.id { return .invalidProducerIDMapping }
        return current.isHeld(by: producer) ? nil : .producerFenced
    }

    // MARK: The producer

    private static func initialize(
        _ current: TransactionMetadata?,
        _ timeout: Int32,
        _ expected: ProducerIdentity?,
        _ user: String?,
        _ freshID: Int64?,
        _ now: Int64
    ) -> TransactionStep {
        guard let current else {
            guard let freshID else { return .needsProducerID }
            let producer = ProducerIdentity(id: freshID, epoch: 0)
            return .write(
                TransactionMetadata(
                    producer: producer,
                    timeoutMilliseconds: timeout,
                    updated: now,
                    creator: user
                ),
                TransactionAnswer(producer: producer)
            )
        }
        let isRepeated = expected.map { current.wasProducer($0) } ?? false
        let isHeld = expected.map { current.isHeld(by: $0) } ?? true
        guard isHeld || isRepeated else { return .refuse(.producerFenced) }
        if current.state == .ongoing {
            return .abortFirst(fenced(current, mayReturn: expected != nil, now))
        }
        var next = current
        next.state = .empty
        next.timeoutMilliseconds = timeout
        next.partitions = [:]
        next.updated = now
        next.started = -1
        if current.producer.epoch >= TransactionMetadata.epochMax, !isRepeated || current.isFenced {
            guard let freshID else { return .needsProducerID }
            next.previousProducerID = current.producer.id
            next.producer = ProducerIdentity(id: freshID, epoch: 0)
            next.lastEpoch = expected?.epoch ?? -1
        } else if !isRepeated {
            next.previousProducerID = -1
            next.producer.epoch += 1
            next.lastEpoch = expected?.epoch ?? -1
        }
        return .write(next, TransactionAnswer(producer: next.producer))
    }

    /// The abort of a transaction whose producer has to stop: one new epoch, in the same record.
    ///
    /// - Parameter mayReturn: whether its client may go on with the new epoch: nobody else has
    ///   asked for the id.
    private static func fenced(
        _ current: TransactionMetadata,
        mayReturn: Bool,
        _ now: Int64
    ) -> TransactionMetadata {
        var next = current
        next.lastEpoch = mayReturn ? current.producer.epoch : -1
        if !current.isFenced { next.producer.epoch += 1 }
        return prepared(next, commits: false, now)
    }

    // MARK: Partitions

    private static func add(
        _ partitions: PartitionsByTopic,
        _ group: RaftGroupID,
        to current: TransactionMetadata,
        _ version: Int16,
        _ now: Int64
    ) -> TransactionStep {
        var next = current
        if current.state == .ongoing {
            let isKnown = partitions.allSatisfy { topic, numbers in
                numbers.isSubset(of: current.partitions[topic] ?? [])
            }
            if isKnown, group <= current.newestGroup { return .accept }
        } else {
            next.started = now
        }
        next.state = .ongoing
        next.partitions.merge(partitions.filter { !$0.value.isEmpty }) { $0.union($1) }
        next.newestGroup = max(current.newestGroup, group)
        // The client has heard of its epoch, so nothing is repeated any more.
        next.previousProducerID = -1
        next.lastEpoch = -1
        next.updated = now
        next.clientVersion = version
        guard next.listBytes <= partitionBytesMax else { return .refuse(.recordListTooLarge) }
        return .write(next, TransactionAnswer())
    }

    // MARK: The end

    /// An end as older clients ask for it, which keep their epoch.
    private static func end(
        _ current: TransactionMetadata,
        _ producer: ProducerIdentity,
        _ commits: Bool,
        _ now: Int64
    ) -> TransactionStep {
        // After a restart Flink repeats its last commit with an old version of the request, even if
        // the first try has raised the epoch.
        if commits, current.state == .completeCommit, current.wasProducer(producer) {
            return .accept
        }
        if let error = refusal(of: producer, current) { return .refuse(error) }
        switch current.state {
        case .ongoing:
            var next = current
            // The epoch stays, and partitions take a marker of version 2 only with a new epoch.
            next.clientVersion = 0
            return .write(prepared(next, commits: commits, now), TransactionAnswer())
        case .completeCommit where commits, .completeAbort where !commits: return .accept
        default: return .refuse(.invalidTransactionState)
        }
    }

    /// An end that gives the producer its next epoch (KIP-890).
    ///
    /// Each transaction has an epoch of its own. So a request with the previous epoch is a repeated
    /// one, and a request with the present epoch is new:
    ///
    /// | state | repeated abort | repeated commit | abort | commit |
    /// |---|---|---|---|---|
    /// | Empty | fenced | fenced | new epoch | invalid state |
    /// | CompleteAbort | same answer | fenced | new epoch | invalid state |
    /// | CompleteCommit | invalid state | same answer | new epoch | invalid state |
    private static func endWithNewEpoch(
        _ current: TransactionMetadata,
        _ producer: ProducerIdentity,
        _ commits: Bool,
        _ freshID: Int64?,
        _ now: Int64
    ) -> TransactionStep {
        if !commits, current.state == .completeAbort, current.isFenced,
            current.wasProducer(producer)
        {
            // A timeout has used up the last epoch, so the client goes on with another id.
            guard let freshID else { return .needsProducerID }
            var next = current
            next.previousProducerID = current.producer.id
            next.producer = ProducerIdentity(id: freshID, epoch: 0)
            next.updated = now
            return .write(next, TransactionAnswer(producer: next.producer))
        }
        if !current.isHeld(by: producer) {
            guard current.wasProducer(producer), !current.isFenced else {
                let isOther = producer.id != current.producer.id
                return .refuse(isOther ? .invalidProducerIDMapping : .producerFenced)
            }
            switch current.state {
            case .completeCommit where commits, .completeAbort where !commits:
                return .answer(TransactionAnswer(producer: current.producer))
            case .completeCommit: return .refuse(.invalidTransactionState)
            // A commit that comes after the timeout is late, not wrong (KAFKA-20785).
            default: return .refuse(.producerFenced)
            }
        }
        // An abort without a transaction is allowed: the client may not know whether one has begun.
        guard current.state == .ongoing || !commits else {
            return .refuse(.invalidTransactionState)
        }
        var next = current
        if current.state != .ongoing { next.started = now }
        next.clientVersion = 2
        next.lastEpoch = producer.epoch
        next.producer.epoch += 1
        if producer.epoch >= TransactionMetadata.epochMax {
            guard let freshID else { return .needsProducerID }
            next.nextProducerID = freshID
        }
        let successor =
            next.nextProducerID >= 0
            ? ProducerIdentity(id: next.nextProducerID, epoch: 0) : next.producer
        return .write(
            prepared(next, commits: commits, now),
            TransactionAnswer(producer: successor)
        )
    }

    /// The record of a commit or abort; a transaction without partitions is complete at once.
    private static func prepared(
        _ current: TransactionMetadata,
        commits: Bool,
        _ now: Int64
    ) -> TransactionMetadata {
        var next = current
        next.state = commits ? .prepareCommit : .prepareAbort
        next.previousProducerID = -1
        next.updated = now
        return next.partitions.isEmpty ? next.completed(at: now) : next
    }
}

extension TransactionMetadata {
    /// Whether the epochs are used up: the last one only fences, and no client may get it.
    fileprivate var isFenced: Bool { producer.epoch > Self.epochMax }

    /// Whether a client is the producer.
    fileprivate func isHeld(by client: ProducerIdentity) -> Bool { client == producer && !isFenced }

    /// Whether a client was the producer before its last request; it may have missed the answer.
    fileprivate func wasProducer(_ client: ProducerIdentity) -> Bool {
        client.epoch >= 0 && client.epoch == lastEpoch
            && (client.id == producer.id || client.id == previousProducerID)
    }
}
