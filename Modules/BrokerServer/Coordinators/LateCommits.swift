import NIOCore

/// Finds offsets that the network has held up until their client has sent newer ones.
///
/// See `ConnectionTrust`. Nothing is stored: a broker knows only what it has seen itself.
struct LateCommits {
    /// Who commits; consumers that are no members cannot be told apart.
    enum Sender: Hashable {
        case member(String, group: String)
        case producer(Int64, epoch: Int16, group: String)
    }

    /// The most senders that are remembered; a full table is emptied.
    private static let sendersMax = 10_000

    /// The newest connection by the hash of its sender, whose names may be long.
    private var newest: [Int: NIODeadline] = [:]

    /// Notes a commit; false if its sender has committed on a newer connection.
    mutating func admit(_ sender: Sender, trustedSince: NIODeadline) -> Bool {
        let key = sender.hashValue
        if let known = newest[key], trustedSince <= known { return trustedSince == known }
        if newest.count >= Self.sendersMax { newest = [:] }
        newest[key] = trustedSince
        return true
    }
}

extension OffsetsPartition {
    /// Notes a commit that is about to be written; false if its client has to send it again.
    func admit(
        _ offsets: [OffsetToCommit],
        of id: String,
        by committer: Committer,
        in transaction: OffsetsTransaction? = nil
    ) -> Bool {
        guard let trustedSince = committer.trustedSince else { return true }
        if let transaction {
            // Each transaction has its own epoch then, which fences late commits.
            if transaction.usesTransactionsV2 { return true }
            return lateCommits.admit(
                .producer(transaction.producerID, epoch: transaction.producerEpoch, group: id),
                trustedSince: trustedSince
            )
        }
        guard committer.generation >= 0,
            !lateCommits.admit(.member(committer.memberID, group: id), trustedSince: trustedSince)
        else { return true }
        // A member may use several connections, so accept a commit that sets no offset back.
        return offsets.allSatisfy { one in
            // An offset that is on its way into the log may be a higher one.
            let place = OffsetPlace(topic: one.topic, partition: one.partition)
            guard committing[id]?[place] == nil else { return false }
            guard let stored = store.offset(id, one.topic, one.partition) else { return true }
            return one.offset.offset >= stored.offset
        }
    }
}
