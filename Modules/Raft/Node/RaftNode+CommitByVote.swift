import Model

// Usually only a leader tells what is committed. If it dies when some replicas have applied a
// change of members and others have not, nobody may be able to win: the best log refuses all
// others, but its replica knows that it was removed, or does not know that it was promoted.
// So pre-votes and their answers may name a committed entry, in fields that they have to spare.
extension RaftNode {
    /// Names a committed entry in a pre-vote, or in the answer to one, that is about to be sent.
    ///
    /// Other messages stay as they are. So does this one, if anything is in doubt.
    /// - Parameter index: the last change of members that was applied.
    public func tellCommit(_ index: LogIndex, in message: inout Message) {
        // An answer waits for the disk. Meanwhile a leader of a later term may have told more.
        guard let shown = message.senderTermMax, term <= shown else { return }
        // An only voter needs nobody. And if it has gone on alone, no majority has agreed.
        guard tracker.config.voters.ids != [id] else { return }
        let index = max(index, log.firstIndex - 1)
        guard index <= log.committed, let entryTerm = try? log.term(at: index) else { return }
        message.commit = index
        message.rejectHint = LogIndex(entryTerm.rawValue)
    }

    /// Commits the entry that a member's message names, if the log has it; called before `step`.
    ///
    /// - Returns: whether this replica has given up a campaign for it.
    public mutating func learnCommit(from message: Message) -> Bool {
        guard let senderTerm = message.senderTermMax, message.flaw == nil,
            message.commit > log.committed, tracker.contains(message.from)
        else { return false }
        let entryTerm = Term(message.rejectHint.rawValue)
        let hearsLeader = leader != .none && electionElapsed < config.electionTicks
        guard role != .leader, !hearsLeader, log.matches(message.commit, term: entryTerm) else {
            return false
        }
        // Its votes were asked of the former members.
        let wasStanding = role != .follower
        // A leader of a term before the sender's may lack the entry, and must not be followed.
        if wasStanding || senderTerm > term { becomeFollower(max(term, senderTerm), leader: .none) }
        if log.maybeCommit(message.commit, term: entryTerm) { trace(.commit) }
        return wasStanding
    }
}

extension Message {
    /// For a pre-vote or its answer: the last term that it shows as begun; otherwise nil.
    fileprivate var senderTermMax: Term? {
        guard type == .preVote || type == .preVoteResponse, term != 0 else { return nil }
        // A pre-vote, asked for or granted, names a term that nobody need have entered yet.
        return type == .preVoteResponse && reject ? term : term - 1
    }
}
