import Model
import NIOCore

/// Tells resets of a group's offsets from the commits of consumers that are no members.
///
/// Both are the same request. But a consumer only moves its own offsets forward, on one
/// connection. Nothing is stored: a broker knows only what it has seen itself.
struct OutsideCommits {
    /// Who commits for which group.
    struct Sender: Hashable {
        let group: String
        /// Stands for the connection; see `ConnectionTrust`.
        let trustedSince: NIODeadline
    }

    /// The most senders that are remembered; a full table is emptied.
    private static let sendersMax = 20_000

    /// The time stamp of the last commit by the hash of its sender, whose group may be long.
    private var last: [Int: Int64] = [:]

    /// Notes a commit that was written; true if the audit has to tell of it.
    ///
    /// - Parameter moves: each offset, with what the group had before.
    mutating func isReset(
        _ moves: [(old: CommittedOffset?, new: CommittedOffset)],
        by sender: Sender
    ) -> Bool {
        let key = sender.hashValue
        let own = last[key]
        let isReset = moves.contains { old, new in
            guard old?.offset != new.offset else { return false }
            guard let own else { return true }
            guard let old else { return false }
            return new.offset < old.offset || old.commitTimestamp > own
        }
        // A sender of which nothing was told stays unknown.
        guard isReset || own != nil, let time = moves.first?.new.commitTimestamp else {
            return isReset
        }
        if own == nil, last.count >= Self.sendersMax { last = [:] }
        last[key] = time
        return isReset
    }
}

extension ConsumerGroupCoordinator {
    /// Looks at a commit that is about to be written; nil if the audit does not care for it.
    ///
    /// - Returns: what to call with the results, one for each offset.
    func watch(
        _ offsets: [OffsetToCommit],
        of group: String,
        by committer: Committer,
        _ client: CoordinatorClient,
        in partition: OffsetsPartition
    ) -> (([KafkaError?]) -> Void)? {
        guard committer.generation < 0, !committer.isTransactional,
            let requester = client.requester
        else { return nil }
        let before = offsets.map { one -> CommittedOffset? in
            let old = partition.store.offset(group, one.topic, one.partition)
            // An offset of a deleted topic of this name says nothing.
            return old?.topic == nil || old?.topic?.id == one.offset.topic?.id ? old : nil
        }
        let sender = OutsideCommits.Sender(group: group, trustedSince: client.trustedSince)
        return { [weak self] results in
            let written = zip(offsets.indices, results).filter { $0.1 == nil }.map { $0.0 }
            let moves = written.map { (old: before[$0], new: offsets[$0].offset) }
            guard let self, self.outsideCommits.isReset(moves, by: sender) else { return }
            let moved = written.filter { before[$0]?.offset != offsets[$0].offset.offset }
            let details = moved.map { place -> String in
                let one = offsets[place]
                let from = before[place].map { " from \($0.offset)" } ?? ""
                return "\(one.topic)-\(one.partition)\(from) to \(one.offset.offset)"
            }
            // Beyond its limits the log takes the first line of each operation on a group.
            // Consumers that come and go must not use up the line of a reset.
            let isRewind = moves.contains { old, new in new.offset < (old?.offset ?? .min) }
            self.audit.offsetsSet(
                details,
                of: group,
                operation: isRewind ? "OffsetRewind" : "OffsetCommit",
                by: requester,
                hadOffsets: before.contains { $0 != nil }
            )
        }
    }
}
