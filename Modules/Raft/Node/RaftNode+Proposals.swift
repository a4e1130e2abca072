import Model

/// Entries that are proposed one by one and sent together.
extension RaftNode {
    /// Appends a payload to the log of this leader, which ``sendProposals()`` sends at
    /// the latest.
    ///
    /// - Throws: `RaftError.proposalDropped` if it was not appended, also because another leads.
    public mutating func proposeUnsent(_ payload: Payload) throws(RaftError) {
        guard role == .leader else { throw .proposalDropped }
        try accept(EntryList(Entry(payload: payload)), from: id)
        // The own acknowledgement of the last entry is one of all entries before it.
        let former = messagesAfterAppend.count - 1
        guard former >= 0, messagesAfterAppend[former].acknowledges(id, in: term) else {
            return acknowledgeOwnEntries()
        }
        messagesAfterAppend[former].index = log.lastIndex
        if traceHook != nil { traceSent(messagesAfterAppend[former]) }
    }

    /// Sends every member the entries that it lacks, as far as its window lets through.
    public mutating func sendProposals() {
        guard role == .leader else { return }
        for place in tracker.peers.indices
        where tracker.peers[place].id != id && tracker.peers[place].next <= log.lastIndex {
            // With a full window an empty append still finds out whether the others got lost.
            _ = maybeSendAppend(place, evenIfEmpty: true)
            while maybeSendAppend(place, evenIfEmpty: false) {}
        }
    }
}

extension Message {
    /// Whether a leader tells itself that its entries are durable.
    fileprivate func acknowledges(_ id: NodeID, in term: Term) -> Bool {
        type == .appendResponse && to == id && from == id && self.term == term && !reject
    }
}
