import Model

extension ProducerBatch {
    /// What a marker is among the batches of its producer.
    init(_ marker: TransactionMarker) {
        self.init(
            producerID: marker.producerID,
            epoch: marker.producerEpoch,
            firstSequence: -1,
            recordCount: 1,
            kind: .marker
        )
    }
}

extension ProducerState {
    /// What is to be done with a marker.
    enum MarkerVerdict: Equatable {
        /// Append it.
        case write
        /// It would change nothing: it is in the log already, or on its way there.
        case repeated
        /// The coordinator has a successor: Kafka's error 52.
        case coordinatorFenced
        /// The producer has gone on: Kafka's error 47.
        case epochFenced
    }

    /// Judges a marker before it is appended.
    ///
    /// - Source: KIP-890; KAFKA-19999 for those that are repeated.
    func check(_ marker: TransactionMarker) -> MarkerVerdict {
        guard let standing = standing(of: marker.producerID) else { return .write }
        if marker.coordinatorEpoch < standing.coordinatorEpoch { return .coordinatorFenced }
        if isCommitted(marker) { return .repeated }
        if marker.producerEpoch < standing.epoch { return .epochFenced }
        guard marker.producerEpoch == standing.epoch else { return .write }
        let hasOwnEpoch = marker.transactionVersion >= 2
        // It was sent before the transaction that is open now began.
        if standing.isOpen { return hasOwnEpoch ? .epochFenced : .write }
        // The log has to know its number, even if the transaction has no records here.
        guard marker.number == 0 else { return .write }
        let isRepeated = hasOwnEpoch || marker.coordinatorEpoch == standing.coordinatorEpoch
        return isRepeated ? .repeated : .write
    }

    /// Whether a marker's number says that it has ended its transaction already.
    ///
    /// Only committed markers matter: the next transaction cannot begin before that commit.
    private func isCommitted(_ marker: TransactionMarker) -> Bool {
        guard marker.number > 0, let known = committed[marker.producerID] else { return false }
        return marker.coordinatorEpoch == known.coordinatorEpoch
            && marker.number <= known.markerNumber
    }

    /// The transactions that have not ended, in the order in which they began.
    var openTransactions: [OpenTransaction] {
        transactions.open.compactMap { transaction in
            guard let producer = committed[transaction.producerID] else { return nil }
            return OpenTransaction(
                producerID: transaction.producerID,
                epoch: producer.epoch,
                firstOffset: transaction.firstOffset,
                startTime: transaction.startTime,
                coordinatorEpoch: producer.coordinatorEpoch
            )
        }
    }
}
