import KafkaProtocol
import Model

/// Gives new producer ids to clients that start after a recovery of their coordinator's log.
///
/// That log may have lost records. Then partitions may know later epochs of a stored producer id,
/// which would fence the client, or an open transaction, which its first commit would take in.
///
/// No record says whether its producer id is older than the recovery. So each later term trusts
/// only those that it has given itself.
struct RenewedProducers {
    private let followsRecovery: Bool
    /// The transactional ids that have got their producer id in this term.
    private var renewed: Set<NameKey> = []

    init(in term: Term = 0) { followsRecovery = term.followsRecovery }

    /// As `TransactionRules.step`, and just the same for a log that was never recovered.
    func step(
        _ current: TransactionMetadata?,
        _ request: TransactionRequest,
        of id: String,
        freshID: Int64?,
        now: Int64
    ) -> TransactionStep {
        let step = TransactionRules.step(current, request, freshID: freshID, now: now)
        guard followsRecovery, current != nil else { return step }
        // A replaced client must hear the same as after a new epoch: programs look for that error.
        if step == .answer(.refused(.invalidProducerIDMapping)) {
            return .answer(.refused(.producerFenced))
        }
        // By now, a known transaction is aborted under the old producer id.
        guard case .initialize(_, nil, _) = request, case .write(var next, _) = step,
            !renewed.contains(NameKey(text: id))
        else { return step }
        guard let freshID else { return .needsProducerID }
        // Flink takes epoch 0 for an unused id, and there it stops aborting its old transactions.
        next.producer = ProducerIdentity(id: freshID, epoch: 1)
        return .write(next, TransactionAnswer(producer: next.producer))
    }

    /// Takes a committed change of an id.
    mutating func note(_ id: String, from old: TransactionMetadata?, to new: TransactionMetadata?) {
        guard followsRecovery, old?.producer.id != new?.producer.id else { return }
        // The end of a transaction may bring a producer id that was chosen before the recovery.
        let key = NameKey(text: id)
        if new?.state == .empty { renewed.insert(key) } else { renewed.remove(key) }
    }
}
