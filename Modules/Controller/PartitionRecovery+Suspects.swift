import InterBrokerProtocol
import Model

extension PartitionCopy {
    /// Whether it has lost frames of its write-ahead log, and has said what is left.
    var isSuspect: Bool { state?.isVerified == false }

    /// The same copy; if it is suspect, as one that cannot be used.
    fileprivate var unlessSuspect: PartitionCopy {
        isSuspect ? PartitionCopy(node: node, refusal: Refusal.replicaDamaged.description) : self
    }
}

// A suspect copy has no vote, and may have holes that nobody can repair. So it is the last choice.
extension PartitionRecovery {
    /// Leaves the best suspect copy if it has more than all sound ones; others count as damaged.
    ///
    /// Those that may have what it has lost are left, too: then a person has to insist.
    static func withoutNeedlessSuspects(_ answers: [PartitionCopy]) -> [PartitionCopy] {
        let best = bestSuspect(of: answers)
        return answers.map { copy in
            guard let kept = best?.state, let own = copy.state else { return copy.unlessSuspect }
            let mayFillHole = kept.highWatermark < min(kept.endOffset, own.endOffset)
            return copy == best || mayFillHole ? copy : copy.unlessSuspect
        }
    }

    /// The suspect copy that ``withoutNeedlessSuspects(_:)`` has left, or else the best sound one.
    ///
    /// - Throws: if the sound ones need no recovery, or if there is no copy.
    static func choice(among copies: [PartitionCopy]) throws(RequestFailure) -> PartitionCopy {
        guard let suspect = bestSuspect(of: copies) else { return try best(of: copies) }
        let others = copies.map(\.unlessSuspect)
        if others.contains(where: { $0.state != nil }) { _ = try best(of: others) }
        return suspect
    }

    /// The newest one of those that have more than all sound ones.
    ///
    /// Among equals it is the one whose first hole comes last.
    private static func bestSuspect(of copies: [PartitionCopy]) -> PartitionCopy? {
        let sound = copies.filter { !$0.isSuspect }
        let needed = copies.filter { copy in
            copy.isSuspect && copy.state?.lastIndex != 0
                && sound.allSatisfy { hasMore(copy, than: $0) }
        }
        return needed.max { one, other in
            let hasEarlierHole = (one.state?.highWatermark ?? 0) < (other.state?.highWatermark ?? 0)
            return isWorse(one, other) || (!isWorse(other, one) && hasEarlierHole)
        }
    }

    private static func hasMore(_ suspect: PartitionCopy, than sound: PartitionCopy) -> Bool {
        guard let own = suspect.state, let other = sound.state else { return true }
        guard !other.hasLeader, isHeld(sound) || isWorse(sound, suspect) else { return false }
        // Of two voters, each has all that was acknowledged.
        let hasAll = other.isVoter == true && other.voterLists?.allSatisfy { $0.count <= 2 } == true
        // Nobody says where its hole ends: it may lack all that the sound one has from there on.
        let risk = max(0, other.endOffset.rawValue &- own.highWatermark.rawValue)
        return !hasAll && own.endOffset.rawValue &- other.endOffset.rawValue > risk
    }
}
