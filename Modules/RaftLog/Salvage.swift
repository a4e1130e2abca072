import Model
import Raft
import Synchronization

// A copy that has lost frames of the write-ahead log must not take part in its group again: it may
// have forgotten votes, entries or members. None of that matters once a person has given up all
// other members. Then it is *salvaged*: it goes on alone with the entries that it has.
extension GroupState {
    /// Whether a partition's copy is suspect only because frames were lost.
    ///
    /// Checkpoints keep nothing but the words. Damage to its own files is told as "path: reason".
    var lacksOnlyFrames: Bool {
        guard let suspicion, !suspicion.contains(":"), identity.group != .metadata else {
            return false
        }
        return suspicion.contains("damaged frame") || suspicion.contains("does not follow entry")
    }

    /// Whether it is suspect, but what it has is a log that could go on.
    var canBeSalvaged: Bool {
        lacksOnlyFrames && max(start.index, snapshot?.point.index ?? 0) <= end.index
    }

    /// Ends the suspicion if the members that were just recorded are those of a salvage.
    ///
    /// A suspect copy writes no other record.
    mutating func noteSalvage() {
        guard canBeSalvaged, confState.isAlone(identity.node), confIndex == end.index else {
            return
        }
        suspicion = nil
        hardState.term = max(hardState.term, end.term)
        hardState.commit = end.index
    }
}

extension GroupLog {
    /// The offset of the first record that a suspect copy is known to have lost, or else its end.
    public var wholeEndOffset: Offset {
        let spans = store.view.withLock { $0.spans }
        // Lost entries have segments of their own, without batches. Later starts know only that.
        let ends = spans.dropFirst().map(\.firstOffset) + [nextOffset]
        let hole = zip(spans, ends).first { $0.bytes == 0 && $0.firstOffset < $1 }
        return damagedEntries.map(\.baseOffset).reduce(hole?.0.firstOffset ?? nextOffset, min)
    }

    /// The write that makes a suspect copy its group's only member; nil if it cannot be salvaged.
    ///
    /// This log stays suspect. Once the write is durable, ``LogDirectory/newGroupLog(_:)`` gives
    /// the one that goes on.
    ///
    /// - Parameter term: the newest term that is known of the group.
    public func salvage(after term: Term) -> GroupWrite? {
        guard canBeSalvaged else { return nil }
        let term = max(term, hardState.term, end.term) + 1
        return GroupWrite(
            group: identity.group,
            hardState: HardState(term: term, vote: .none, commit: end.index),
            controls: [.configuration(ConfState(voters: [identity.node]), at: end.index)]
        )
    }
}
