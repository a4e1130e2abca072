import Model
import Raft

/// Gives an election the time that the disks need for its votes.
///
/// The candidate stores its own vote, and only then the others store theirs. Whoever began a new
/// election meanwhile would spoil this one, and the next would be no faster. So the election clock
/// of a replica stands still while its vote is stored, and then twice as long for the other disks.
///
/// That is too short if this disk is fast and a majority needs a slow one. So the second wait grows
/// while elections fail one after the other. A vote that comes after these waits still counts,
/// unless somebody has begun the next term.
struct VoteWait {
    /// Neither of the two waits is longer: 10 s.
    static let ticksMax: UInt64 = 100
    /// So many elections in a row get no more time: they may fail by chance.
    private static let plainElections: UInt64 = 2
    /// What each further election gets more than the one before: 2 s.
    private static let stepTicks: UInt64 = 20

    private var term: Term = 0
    private var start: UInt64 = 0
    /// The first tick that counts again.
    private(set) var end: UInt64 = 0
    /// The same for the wait that has grown.
    private(set) var grownEnd: UInt64 = 0
    /// Whether the vote took so long to store that the election clock went on meanwhile.
    private var wasOverdue = false
    /// In how many elections this replica has voted since it last knew a leader.
    private var elections: UInt64 = 0

    /// Notes the messages that wait for a write.
    mutating func storing(_ responses: [Message], at tick: UInt64) {
        for vote in responses where vote.type == .voteResponse && !vote.reject {
            if vote.term != term { elections += 1 }
            (term, start, end) = (vote.term, tick, tick + Self.ticksMax)
            wasOverdue = false
        }
    }

    /// Notes that the answer to a candidate is durable.
    mutating func stored(_ vote: Message, at tick: UInt64) {
        guard vote.term == term, !vote.reject else { return }
        end = tick + min(2 * (tick - start), Self.ticksMax)
        wasOverdue = tick > start + Self.ticksMax
        let steps = max(elections, Self.plainElections) - Self.plainElections
        grownEnd = tick + min(steps * Self.stepTicks, Self.ticksMax)
    }

    /// Whether an answer to this replica itself is a pre-vote that has waited behind its vote.
    ///
    /// If it counted, the next term would begin just as that vote is sent, and make it useless.
    func isOutdated(_ own: Message, at tick: UInt64) -> Bool {
        wasOverdue && tick < end && own.type == .preVoteResponse
    }

    /// Notes that a leader is known.
    mutating func noteLeader() {
        elections = 0
        grownEnd = 0
    }
}

extension Replica {
    /// Whether it waits for the outcome of an election in which it has voted.
    ///
    /// More time does not help candidates that have shared the votes.
    var awaitsVotes: Bool {
        guard core.leader == .none else { return false }
        if manager.ticks < voteWait.end { return true }
        return manager.ticks < voteWait.grownEnd && !core.isContested
    }
}
