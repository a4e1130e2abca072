import RaftHost

/// What is known of the transactions that batches on their way belong to.
extension ProduceTable {
    /// Whose transaction the request belongs to; nil if to none.
    func transactionalID(of number: Int) -> String? { requests[number].transactionalID }

    /// Whose transaction a batch on its way belongs to; nil if to none.
    func transactionalID(of ticket: ProposalTicket) -> String? {
        requests[parts[part(ticket)].request].transactionalID
    }

    /// Whether what came for a partition may belong to a transaction.
    func hasTransaction(_ part: Int) -> Bool {
        requests[parts[part].request].transactionalID != nil
    }

    /// Whether a batch's producer uses version 2 of the transaction protocol (KIP-890).
    func usesTransactionsV2(_ ticket: ProposalTicket) -> Bool {
        requests[parts[part(ticket)].request].version >= 12
    }
}
