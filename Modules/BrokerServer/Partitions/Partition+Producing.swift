import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

/// How batches of clients enter the log.
extension Partition {
    /// Takes room on the disk for a batch, then judges and appends it.
    ///
    /// On a disk that is nearly full it may have to wait for room. The table of produces hears how
    /// it ended, perhaps before this returns.
    func produce(
        _ batch: CheckedBatch,
        _ acknowledgement: Acknowledgement,
        _ ticket: ProposalTicket
    ) {
        let bytes = batch.records.readableBytes + (batch.held?.records.bytes.count ?? 0)
        guard let replica, !replica.takeRoom(for: bytes) else {
            return judge(batch, acknowledgement, ticket)
        }
        replica.waitForRoom(for: bytes) { [weak self, produces] hasRoom in
            guard let self else { return produces.end(ticket, .failed(.notLeaderOrFollower)) }
            if hasRoom { return judge(batch, acknowledgement, ticket) }
            if let producer = batch.producer { recentRejections.note(producer) }
            produces.end(ticket, .failed(.kafkaStorageError))
        }
    }

    /// Checks a batch's producer, sequence number and transaction, and appends it.
    ///
    /// A replica that no longer leads judges nothing: a batch behind one that it turned away would
    /// count as out of order, and make an idempotent producer begin a new epoch.
    ///
    /// - Parameter isConfirmed: whether the batch's transaction was confirmed in this very moment.
    private func judge(
        _ batch: CheckedBatch,
        _ acknowledgement: Acknowledgement,
        _ ticket: ProposalTicket,
        isConfirmed: Bool = false
    ) {
        let producer = batch.producer
        // All clients expect this error when a leader changes; some give up after any other.
        guard let replica, replica.acceptsProposals, !replica.isHandingOver else {
            if let producer { recentRejections.note(producer) }
            return produces.end(ticket, .failed(.notLeaderOrFollower))
        }
        var acknowledgement = acknowledgement
        if copiesMin > 1, case .committed = acknowledgement {
            acknowledgement = .copied(copiesMin)
        }
        if let error = refusal(acknowledgement, replica) {
            if let producer { recentRejections.note(producer) }
            return produces.end(ticket, .failed(error))
        }
        if let producer {
            // Batches keep their order: this one may be behind others that wait.
            if !isConfirmed, isBehindOthers(producer, ticket) {
                return confirm(batch, producer, acknowledgement, ticket)
            }
            var usesTransactionsV2 = false
            if producer.kind == .transactional {
                usesTransactionsV2 = produces.usesTransactionsV2(ticket)
                if !usesTransactionsV2, meetsLateBatch(batch, producer, ticket) {
                    return produces.end(ticket, .failed(.unknownProducerID))
                }
            }
            switch producers.check(
                producer,
                usesTransactionsV2: usesTransactionsV2,
                isOldest: recentRejections.isOldest(producer)
            ) {
            case .accept where producer.kind == .transactional && !isConfirmed:
                // Rights were checked only for the transactional id: it must own the producer id.
                guard let owner = confirmations.transactionalID(of: producer.producerID) else {
                    return confirm(batch, producer, acknowledgement, ticket)
                }
                guard owner == produces.transactionalID(of: ticket) else {
                    return produces.end(ticket, .failed(.invalidProducerIDMapping))
                }
            case .accept:
                guard admitsCopy(producer, ticket, replica) else {
                    return produces.end(ticket, .failed(.producerFenced))
                }
            case .unconfirmed where !isConfirmed:
                return confirm(batch, producer, acknowledgement, ticket)
            case .unconfirmed: lateBatches.begin(batch, producer)
            case let verdict:
                return end(ticket, verdict, producer, acknowledgement, replica)
            }
            producers.propose(producer)
            recentRejections.forget(producer.producerID)
        }
        if let held = batch.held {
            return propose(batch, holding: held.records, acknowledgement, ticket, to: replica)
        }
        let payload = batch.payload(stamp: replica.nextStamp)
        isProposing = true
        replica.propose(payload, acknowledgement, ticket)
        isProposing = false
        noteProposed(payload.count)
    }

    /// False for a mirror's batch if another mirror may have copied its records already.
    private func admitsCopy(
        _ producer: ProducerBatch,
        _ ticket: ProposalTicket,
        _ replica: Replica
    ) -> Bool {
        guard let claim = produces.parts[produces.part(ticket)].claim else { return true }
        return copiers.admit(claim, producer, logEnd: replica.nextStamp.baseOffset.rawValue)
    }

    /// Whether earlier batches of the same producer and transactional id wait for a coordinator.
    private func isBehindOthers(_ producer: ProducerBatch, _ ticket: ProposalTicket) -> Bool {
        confirmations.contains(producer.producerID, as: produces.transactionalID(of: ticket) ?? "")
    }

    /// Whether `LateBatches` refuses a batch.
    ///
    /// It sees only batches of the confirmed transactional id. Otherwise anybody could have the
    /// transaction of another id refused, by sending a batch under its producer's number.
    private func meetsLateBatch(
        _ batch: CheckedBatch,
        _ producer: ProducerBatch,
        _ ticket: ProposalTicket
    ) -> Bool {
        let owner = confirmations.transactionalID(of: producer.producerID)
        guard owner == produces.transactionalID(of: ticket) else { return false }
        return !lateBatches.admit(batch, producer)
    }

    /// Ends the produce of a batch that does not enter the log.
    private func end(
        _ ticket: ProposalTicket,
        _ verdict: ProducerState.Verdict,
        _ producer: ProducerBatch,
        _ acknowledgement: Acknowledgement,
        _ replica: Replica
    ) {
        switch verdict {
        case .duplicate(let baseOffset):
            guard case .copied = acknowledgement else {
                return produces.end(ticket, .duplicate(baseOffset: baseOffset))
            }
            replica.confirm(Offset(baseOffset), acknowledgement) { [produces] outcome in
                guard case .done = outcome else {
                    return produces.end(ticket, .failed(outcome.kafkaError))
                }
                produces.end(ticket, .duplicate(baseOffset: baseOffset))
            }
        case .duplicateInFlight: duplicates.append((producer, acknowledgement, ticket))
        case .epochFenced: produces.end(ticket, .failed(.invalidProducerEpoch))
        case .outsideTransaction: produces.end(ticket, .failed(.invalidTransactionState))
        case .sequenceReused:
            lateBatches.noteReuse(producer)
            produces.end(ticket, .failed(.unknownProducerID))
        case .outOfOrder where recentRejections.contains(producer.producerID):
            produces.end(ticket, .failed(.notEnoughReplicas))
        // After `outOfOrderSequenceNumber` librdkafka would keep this batch for a retry. But its
        // transaction has failed, so it sends nothing, and its commit waits until it times out.
        case .outOfOrder where lateBatches.followsReuse(producer):
            produces.end(ticket, .failed(.unknownProducerID))
        // After that error a transaction is just aborted. But a producer without one may write
        // records twice, so it gets another try.
        case .outOfOrder
        where producer.kind == .plain && recentRejections.mayBeElsewhere(producer.producerID):
            produces.end(ticket, .failed(.notEnoughReplicas))
        case .outOfOrder: produces.end(ticket, .failed(.outOfOrderSequenceNumber))
        // Earlier batches may still come, so the producer has to retry. It begins with its oldest
        // batch, which is then accepted. `judge` handles the other two verdicts itself.
        case .mayOvertake, .unconfirmed, .accept:
            recentRejections.noteIfOldest(producer)
            produces.end(ticket, .failed(.notEnoughReplicas))
        }
    }

    /// Lets a batch wait until its transaction is confirmed, and produces it then.
    private func confirm(
        _ batch: CheckedBatch,
        _ producer: ProducerBatch,
        _ acknowledgement: Acknowledgement,
        _ ticket: ProposalTicket
    ) {
        // A batch without a transaction needs no id: it only waits behind its producer's others.
        let id = produces.transactionalID(of: ticket) ?? ""
        guard !id.isEmpty || producer.kind == .plain else {
            return produces.end(ticket, .failed(.invalidRequest))
        }
        let question = TransactionConfirmations.Question(
            transactionalID: id,
            producerID: producer.producerID,
            epoch: producer.epoch,
            addsPartition: produces.usesTransactionsV2(ticket)
        )
        confirm(question) { [weak self, produces] error in
            guard let self, error != .notLeaderOrFollower else {
                return produces.end(ticket, .failed(.notLeaderOrFollower))
            }
            guard error == .none else {
                // Older clients give up after a coordinator's error, but retry `notEnoughReplicas`.
                let error = error.isRetriable ? .notEnoughReplicas : error
                if error == .notEnoughReplicas { recentRejections.note(producer) }
                return produces.end(ticket, .failed(error))
            }
            judge(batch, acknowledgement, ticket, isConfirmed: true)
        }
    }

    /// Learns how the proposal of a producer's batch has ended.
    public func proposalEnded(_ ticket: ProposalTicket, _ outcome: ProposalOutcome) {
        switch outcome {
        case .done, .uncopied: break
        case .notLeader, .refused:
            guard let producer = produces.producer(of: ticket) else { break }
            // A proposal that fails later is dropped together with the leadership.
            if isProposing { producers.retractProposal(producer) }
            recentRejections.note(producer)
        }
        produces.end(ticket, outcome.produceOutcome)
    }

    /// Why the partition takes no batch at all now; nil if it takes batches.
    private func refusal(_ acknowledgement: Acknowledgement, _ replica: Replica) -> KafkaError? {
        if !replica.takesClientRecords { return .kafkaStorageError }
        if replica.refusesForMemory() { return .notEnoughReplicas }
        guard case .copied(let count) = acknowledgement, inSyncCount(replica) < count else {
            return nil
        }
        return .notEnoughReplicas
    }

    /// Goes on with the repetitions of a batch that is committed now.
    ///
    /// They may have to wait for more copies than a majority.
    func answerDuplicates(of batch: ProducerBatch, baseOffset: Int64) {
        guard !duplicates.isEmpty, let replica else { return }
        let matching = duplicates.filter { $0.batch == batch }
        guard !matching.isEmpty else { return }
        duplicates.removeAll { $0.batch == batch }
        for duplicate in matching {
            end(
                duplicate.ticket,
                .duplicate(baseOffset: baseOffset),
                batch,
                duplicate.wanted,
                replica
            )
        }
    }

    func failDuplicates() {
        let waiting = duplicates
        duplicates = []
        for duplicate in waiting {
            produces.end(duplicate.ticket, .failed(.notLeaderOrFollower))
        }
    }
}

extension ProposalOutcome {
    /// Kafka's error for a proposal that failed.
    ///
    /// A refused proposal was not appended, so the client may send it again at once.
    /// Clients with retries do that after `notEnoughReplicas`.
    var kafkaError: KafkaError {
        switch self {
        case .done: .none
        case .notLeader: .notLeaderOrFollower
        case .refused: .notEnoughReplicas
        case .uncopied: .notEnoughReplicasAfterAppend
        }
    }

    fileprivate var produceOutcome: ProduceOutcome {
        guard case .done(let baseOffset, _, _) = self else { return .failed(kafkaError) }
        return .appended(baseOffset: baseOffset.rawValue)
    }
}
