public import Model
import NIOCore

/// When a proposal is answered: Kafka's `acks`.
public enum Acknowledgement: Sendable {
    /// When the leader's log has it on stable storage (`acks=1` and `acks=0`).
    ///
    /// While the tail cache is overfull, it also waits for the commit, for 20 seconds at most.
    case durable
    /// When it is committed: on stable storage on a majority (`acks=all`).
    case committed
    /// When it is committed and on stable storage on at least so many voters.
    case copied(Int)
}

/// How a proposal ended.
public enum ProposalOutcome: Equatable, Sendable {
    /// It reached the state that was asked for, at these positions.
    case done(baseOffset: Offset, index: LogIndex, term: Term)
    /// This replica does not lead, or lost leadership: the outcome of the batch is unknown.
    case notLeader(NodeID)
    /// Nothing was appended, because a limit is reached; trying again later may work.
    case refused(String)
    /// It is committed, but too few voters keep up for the copies that were asked for.
    case uncopied
}

/// The name of a proposal: two numbers that only its state machine understands.
public struct ProposalTicket: Hashable, Sendable {
    /// Where the state machine keeps what belongs to the proposal.
    public var place: UInt32
    /// Tells proposals apart that have the same place one after the other.
    public var generation: UInt32

    /// Makes a ticket.
    public init(place: UInt32, generation: UInt32) {
        self.place = place
        self.generation = generation
    }
}

/// Who hears how a proposal ended.
enum Proposer {
    /// The group's state machine, which knows the proposal by its ticket.
    case stateMachine(ProposalTicket)
    /// The function with this number in `Replica.completions`.
    case completion(UInt64)
}

/// An entry in the leader's log whose proposer still waits.
///
/// - Invariant: numbers only: a queue of them costs no memory and no counting of references.
struct PendingProposal {
    let index: LogIndex
    let term: Term
    let baseOffset: Offset
    let acknowledgement: Acknowledgement
    let proposed: NIODeadline
    /// The manager's tick at that time.
    let tick: UInt64
    let proposer: Proposer

    var done: ProposalOutcome { .done(baseOffset: baseOffset, index: index, term: term) }
}
