import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch

// MARK: What readers see

extension Partition {
    /// The offset up to which all transactions have ended: a client with `read_committed` sees
    /// only what lies before it.
    var lastStableOffset: Offset {
        guard let first = producers.transactions.open.first else { return highWatermark }
        // Records of an open transaction may have been deleted on a client's demand.
        return min(max(first.firstOffset, history.start), highWatermark)
    }

    /// The transactions that have not ended, in the order in which they began.
    var openTransactions: [OpenTransaction] { producers.openTransactions }

    /// Whether the log has records of aborted transactions.
    var hasAbortedTransactions: Bool { !producers.transactions.aborted.isEmpty }

    /// The aborted transactions with records between two offsets, in the order of their first ones.
    func abortedTransactions(from start: Offset, to end: Offset) -> [AbortedTransaction] {
        producers.transactions.aborted(from: start, to: end)
    }
}

// MARK: Markers

extension Partition {
    /// Ends a producer's transaction here.
    ///
    /// - Parameter completion: called on the event loop, perhaps before this returns: `none` once
    ///   the marker is committed, or was before; `transactionCoordinatorFenced` for a coordinator
    ///   of an older term; `invalidProducerEpoch` for an older epoch of the producer;
    ///   `notLeaderOrFollower`; or `notEnoughReplicas`, after which it may be tried again.
    func endTransaction(
        _ marker: TransactionMarker,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard isConfirmedLeader, let replica else { return completion(.notLeaderOrFollower) }
        // Each retry would be appended again, and would hold up the other markers of its call.
        guard !replica.waitsForRoom(since: .now() - .seconds(2)) else {
            return completion(.notEnoughReplicas)
        }
        let user = confirmations.user(of: marker.producerID)
        confirmations.void(marker.producerID)
        switch producers.check(marker) {
        case .coordinatorFenced: completion(.transactionCoordinatorFenced)
        case .epochFenced:
            // This answer is final for coordinators, so the newer epoch must be committed first.
            replica.confirm(highWatermark, .committed) {
                completion($0.kafkaError == .none ? .invalidProducerEpoch : $0.kafkaError)
            }
        case .repeated:
            // The first one may still be on its way.
            replica.confirm(highWatermark, .committed) { completion($0.kafkaError) }
        case .write:
            if let user, !marker.isCommit, producers.standing(of: marker.producerID)?.isOpen == true
            {
                abortsOfUsers.note(user, at: highWatermark)
            }
            lateBatches.end(marker)
            let batch = marker.batch(time: produces.shard.clusterTime)
            appendOwn(batch) { completion($0.kafkaError) }
        }
    }

    /// Appends a batch that the brokers themselves write, and waits for its commit.
    func appendOwn(_ batch: [UInt8], completion: @escaping (ProposalOutcome) -> Void) {
        guard let replica else { return completion(.notLeader(.none)) }
        guard let payload = BatchPayload(batch: ByteBuffer(bytes: batch)) else {
            return completion(.refused("not a record batch"))
        }
        guard replica.takesOwnRecords else {
            return completion(.refused("the log has no room"))
        }
        // This batch counts when its producer's next one is judged, even before it is in the log.
        let producer = RecordBatchHeader(batch).flatMap { ProducerBatch($0) }
        if let producer {
            let marker = producer.kind == .marker ? TransactionMarker(batch: batch) : nil
            producers.propose(producer, coordinatorEpoch: marker?.coordinatorEpoch ?? -1)
        }
        isProposing = true
        replica.propose(payload, .committed) { [weak self] outcome in
            // A proposal that fails later is dropped together with the leadership.
            if let self, let producer, self.isProposing { producers.retractProposal(producer) }
            completion(outcome)
        }
        isProposing = false
        noteProposed(payload.count)
    }
}

// MARK: The way into a transaction

extension Partition {
    /// Lets the offsets of a transaction in; its coordinator may have to be asked first.
    ///
    /// The batches of producers go through `Partition+Producing.swift` instead.
    ///
    /// - Parameters:
    ///   - addsPartition: whether the coordinator is to add the partition to the transaction.
    ///   - user: whose share of the open and the aborted transactions is used.
    ///   - enter: called on the event loop, perhaps before this returns. After `none` it must
    ///     append the batch before it returns: a marker could come at any later time.
    func enterTransaction(
        _ transactionalID: String,
        producerID: Int64,
        epoch: Int16,
        addsPartition: Bool,
        user: Principal,
        enter: @escaping (KafkaError) -> Void
    ) {
        guard leadership.isLeader, replica != nil else { return enter(.notLeaderOrFollower) }
        guard !transactionalID.isEmpty else { return enter(.invalidRequest) }
        if !confirmations.contains(producerID, as: transactionalID),
            let known = producers.standing(of: producerID)
        {
            if epoch < known.epoch { return enter(.invalidProducerEpoch) }
            // Rights were checked only for the transactional id: it must own the producer id.
            if known.isOpen, epoch == known.epoch,
                let owner = confirmations.transactionalID(of: producerID)
            {
                return enter(owner == transactionalID ? .none : .invalidProducerIDMapping)
            }
        }
        let question = TransactionConfirmations.Question(
            transactionalID: transactionalID,
            producerID: producerID,
            epoch: epoch,
            addsPartition: addsPartition,
            user: user
        )
        confirm(question, enter)
    }

    /// Asks the coordinator of a transaction, or waits for the answer with others that have asked.
    func confirm(
        _ question: TransactionConfirmations.Question,
        _ enter: @escaping (KafkaError) -> Void
    ) {
        let standing = producers.standing(of: question.producerID)
        let openEpoch = standing?.isOpen == true ? standing?.epoch : nil
        let isAsked = confirmations.contains(question.producerID, as: question.transactionalID)
        guard isAsked || hasRoom(for: question, openEpoch) else { return enter(.policyViolation) }
        switch confirmations.wait(for: question, isOpen: openEpoch != nil, enter) {
        case .asks(let question, let number): ask(question, number)
        case .waits: break
        case .refused: enter(.notEnoughReplicas)
        }
    }

    /// Whether the partition can remember the transaction that is asked about.
    ///
    /// - Parameter openEpoch: that of the producer's open transaction; nil if it has none here.
    private func hasRoom(
        for question: TransactionConfirmations.Question,
        _ openEpoch: Int16?
    ) -> Bool {
        if let openEpoch {
            // A later epoch is the next transaction, which comes before the marker of this one.
            guard question.epoch > openEpoch else { return true }
        } else {
            let own = question.user.map { confirmations.count(of: $0) }
            if producers.transactions.isFull(with: confirmations.beginning, own: own) {
                return false
            }
        }
        // Commits of offsets are spared: all users need their partition.
        if question.user == nil, produces.shard.partitionMemory.refusesTransaction(in: self) {
            return false
        }
        let aborts = question.user.map { abortsOfUsers.count(of: $0) } ?? 0
        return !producers.transactions.hasTooManyAborted(own: aborts)
    }

    private func ask(_ question: TransactionConfirmations.Question, _ number: UInt64) {
        let answer = { [weak self] (error: KafkaError) in
            guard let self else { return }
            take(error, for: question, number)
        }
        guard let verifier = produces.shard.transactionVerifier else {
            return answer(TransactionRefusals.error)
        }
        verifier.verify(
            question.transactionalID,
            producerID: question.producerID,
            epoch: question.epoch,
            topic: topic,
            partition: id,
            addsPartition: question.addsPartition,
            completion: answer
        )
    }

    private func take(
        _ error: KafkaError,
        for asked: TransactionConfirmations.Question,
        _ number: UInt64
    ) {
        switch confirmations.answer(error, to: asked, number) {
        case .stale: break
        case .askAgain(let question, let number): ask(question, number)
        case .settled(let question, let waiting):
            for (place, one) in waiting.enumerated() {
                if one.epoch != question.epoch {
                    // The answer holds for one epoch only; a batch of another has to be sent again.
                    one.enter(.notEnoughReplicas)
                } else if error == .invalidTransactionState, place > 0 {
                    // It came after the question: the producer may have added the partition since.
                    confirm(question, one.enter)
                } else {
                    one.enter(error)
                }
            }
        }
    }

    /// Turns away all that waits for a coordinator: another replica may lead.
    func failConfirmations() {
        lateBatches = LateBatches()
        for one in confirmations.takeAll() { one.enter(.notLeaderOrFollower) }
    }
}
