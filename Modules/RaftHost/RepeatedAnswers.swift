import Model
import Raft

/// The answers to appends that wait for a disk which is behind, so that each waits only once.
///
/// A leader repeats its append with each heartbeat until it is answered. Each repeat would queue
/// one more answer, for as long as the disk hangs.
struct RepeatedAnswers {
    /// From so many unanswered submissions on, a disk is behind.
    static let submissionsMin = 64

    /// For each group, the answers of its last write that has nothing to store.
    private var waiting: [RaftGroupID: [Message]] = [:]

    /// Whether a write can be left out: it stores nothing, and the same answers wait already.
    mutating func isRepeat(_ write: Message, of group: RaftGroupID) -> Bool {
        guard write.entries.isEmpty, write.snapshot == nil, write.term == 0, write.commit == 0
        else { return false }
        let known = waiting[group] ?? []
        let isKnown = write.responses.allSatisfy { new in known.contains { Self.repeats(new, $0) } }
        if !isKnown { waiting[group] = write.responses }
        return isKnown
    }

    /// The disk has answered a submission, so any of the answers may have left.
    mutating func forget() { if !waiting.isEmpty { waiting = [:] } }

    private static func repeats(_ new: Message, _ old: Message) -> Bool {
        (new.type == .appendResponse || new.type == .storageAppendResponse)
            && (new.type, new.to, new.from, new.term) == (old.type, old.to, old.from, old.term)
            && (new.index, new.logTerm, new.commit) == (old.index, old.logTerm, old.commit)
            && (new.reject, new.rejectHint) == (old.reject, old.rejectHint)
    }
}
