public import Model
public import Raft
public import RaftLog

/// What a Raft group's log means: the replicated state that a role keeps for one group.
///
/// - Thread: every call happens on the group's event loop, in log order.
/// - Invariant: `recover` calls come first, then `appended`, `truncated` and `apply`; an entry is
///   applied once, after it was appended, and never truncated afterwards.
public protocol StateMachine: AnyObject {
    /// Whether `recover` needs each entry's whole payload instead of the batch header alone.
    var wantsPayloadAtRecovery: Bool { get }

    /// Whether clients write the group's entries: none are taken while the disk is full.
    var holdsClientRecords: Bool { get }

    /// Up to where the state may rely on what cleaning has removed here.
    ///
    /// Damaged records are not replaced by those of a replica that has cleaned less than that.
    var cleanedEndNeeded: Offset { get }

    /// The same for a saved state, which may be another replica's.
    func cleanedEnd(neededBy state: [UInt8]) -> Offset

    /// Takes a committed entry that was found on disk at start.
    ///
    /// `bytes` holds the batch's header, or all of the payload if `wantsPayloadAtRecovery`, and
    /// for a control batch.
    func recover(_ row: EntryRow, _ bytes: [UInt8])

    /// Learns at the start that a segment ends behind the last entry, though no command has said
    /// so: it was written before there were any.
    ///
    /// The answer is whether the log may begin there; then the state is saved.
    func recoverSegmentEnd() -> Bool

    /// Learns instead of `recover` or `apply` that a committed entry is lost in the only copy.
    ///
    /// The answer is false if the state means nothing without it; then the replica falls silent.
    func lost(_ row: EntryRow) -> Bool

    /// Takes what it can verify of a damaged command, before it hears of its loss.
    ///
    /// - Parameter remains: the bytes on disk, any of which may be wrong.
    func salvage(_ row: EntryRow, from remains: [UInt8])

    /// Learns of an entry that entered this replica's log and may still be cut off again.
    func appended(_ row: EntryRow, _ payload: Payload)

    /// Learns that the entries from `index` on were cut off the log.
    func truncated(from index: LogIndex)

    /// Takes a committed entry that is stable on this replica.
    func apply(_ row: EntryRow, _ payload: Payload)

    /// Learns how the proposal with this ticket has ended; called once for each, perhaps before
    /// `propose` returns.
    func proposalEnded(_ ticket: ProposalTicket, _ outcome: ProposalOutcome)

    /// Learns of a change of role, term or leader, or that the leader is confirmed.
    func leadershipChanged(_ leadership: Leadership)

    /// Learns of the group's members: at the start, and whenever they have changed here.
    func configurationChanged(_ configuration: ConfState)

    /// Learns that a message of one of the ``Replica/watchedMembers`` was stepped.
    ///
    /// Heartbeats and their answers may pass without this.
    func heardWatchedMember()

    /// Whether the entries are records that outlive their state.
    ///
    /// Then no snapshot replaces them: the log is cut by its own commands, and the state is saved
    /// where these say so.
    var keepsRecords: Bool { get }

    /// The first offset whose record is not forgotten, for a group that keeps records.
    var firstOffset: Offset { get }

    /// The oldest entry that has to stay although its records may be forgotten; nil if none has.
    ///
    /// When it rises, the state machine calls ``Replica/forgetRecords()``.
    var firstNeededEntry: LogIndex? { get }

    /// The applied state as bytes, or nil for a group that keeps records.
    func takeSnapshot() -> [UInt8]?

    /// The applied state of a group that keeps records, to be made into bytes on another thread.
    func captureState() -> @Sendable () -> [UInt8]

    /// A state that stands for one which cannot be read any more; nil if nothing can.
    ///
    /// - Parameters:
    ///   - index: the last entry that it covers.
    ///   - offset: the offset that the next record takes.
    ///   - first: the first offset that can be read.
    func blankState(after index: LogIndex, at offset: Offset, from first: Offset) -> [UInt8]?

    /// Learns how large a captured state was when it was saved.
    func savedState(bytes: Int)

    /// Replaces the state by a saved one that covers the log up to and including `index`.
    ///
    /// What was only appended is forgotten; entries that stay in the log are told again.
    /// The answer is false if these bytes are no state that is known here: then the replica falls
    /// silent.
    func restore(_ snapshot: [UInt8], index: LogIndex) -> Bool
}

extension StateMachine {
    /// Only the daemons themselves write.
    public var holdsClientRecords: Bool { false }

    /// Only partitions do.
    public var keepsRecords: Bool { false }

    /// Nothing is forgotten.
    public var firstOffset: Offset { 0 }

    /// No entry is read again.
    public var firstNeededEntry: LogIndex? { nil }

    /// Whatever cleaning has removed may come back.
    public var cleanedEndNeeded: Offset { 0 }

    /// No state relies on cleaning.
    public func cleanedEnd(neededBy state: [UInt8]) -> Offset { 0 }

    /// A state machine that uses no tickets has nothing to do.
    public func proposalEnded(_ ticket: ProposalTicket, _ outcome: ProposalOutcome) {}

    /// Nobody asks for it.
    public func captureState() -> @Sendable () -> [UInt8] { { [] } }

    /// Only commands end segments.
    public func recoverSegmentEnd() -> Bool { false }

    /// Without its state the group means nothing.
    public func blankState(
        after index: LogIndex,
        at offset: Offset,
        from first: Offset
    ) -> [UInt8]? { nil }

    /// Nothing to do.
    public func savedState(bytes: Int) {}

    /// The state cannot do without an entry: later ones depend on it.
    public func lost(_ row: EntryRow) -> Bool { false }

    /// Nothing can be verified.
    public func salvage(_ row: EntryRow, from remains: [UInt8]) {}

    /// Nothing to do.
    public func configurationChanged(_ configuration: ConfState) {}

    /// Nobody is watched.
    public func heardWatchedMember() {}
}

/// Who leads a group, as one of its replicas sees it.
public struct Leadership: Equatable, Sendable {
    /// This replica's role.
    public var role: RaftRole
    /// The current term.
    public var term: Term
    /// The leader of that term, or `.none` while unknown.
    public var leader: NodeID
    /// Whether this replica leads and an entry of its own term is committed and applied.
    ///
    /// Only then does it know every offset that a former leader acknowledged.
    public var isConfirmed: Bool

    /// Whether this replica leads, confirmed or not.
    public var isLeader: Bool { role == .leader }

    /// The state of a replica that has just started.
    public static let unknown = Leadership(
        role: .follower,
        term: 0,
        leader: .none,
        isConfirmed: false
    )

    /// Describes a replica's view.
    public init(role: RaftRole, term: Term, leader: NodeID, isConfirmed: Bool) {
        self.role = role
        self.term = term
        self.leader = leader
        self.isConfirmed = isConfirmed
    }
}
