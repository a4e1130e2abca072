import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog

/// Takes the groups that are led here to the members that the metadata want, step by step.
///
/// `ReassignmentStep.next` decides what to do; it is asked after each change and ten times a
/// second. The state here is lost with the leadership, which does no harm.
/// - Thread: the event loop of its shard.
final class Reassigner {
    private struct Work {
        /// The log's end at most a second ago.
        var mark: LogIndex
        /// Whether a change is proposed and not answered.
        var isChanging = false
        /// The members under which an entry was proposed that is committed.
        var settled: ConfState?
        /// Nil unless a learner is being filled.
        var place: FillingPlace?
        /// The members at the last look, and the tick before which leadership is not handed over.
        var members = ConfState()
        var mayTransfer: UInt64 = 0
        /// The last report, and the tick before which the same one is not sent again.
        var reported: (report: MembersReport, until: UInt64)?
        /// The step that the journal was told of last.
        var logged: ReassignmentStep?
        /// How far the copy here is verified, if the target asks for that.
        var verification = CopyVerification()
        /// How well the learners answer whose brokers are online.
        var silences: [NodeID: LearnerSilence] = [:]
    }

    /// Ticks of a tenth of a second after which something is asked for again: a second.
    private static let patience: UInt64 = 10

    /// Ticks until every replica has heard of new members.
    ///
    /// An entry's commit goes out with the next heartbeat. A member that does not yet know that it
    /// is a voter cannot take over the leadership, and the group would stand still until the
    /// transfer times out.
    private static let newsTicks: UInt64 = 3

    /// How many groups that are led by this broker fill learners at the same time; each shard has
    /// its share.
    ///
    /// A broker that has lost a thousand replicas is filled as fast with a few at a time, and
    /// clients of the others notice less of it.
    private static let fillingMax = 16

    private unowned let shard: Shard
    private var works: [RaftGroupID: Work] = [:]
    private var changed: [RaftGroupID] = []
    private var ticks: UInt64 = 0

    init(_ shard: Shard) { self.shard = shard }

    /// How many groups that are led here are on their way.
    var count: Int { works.count }

    /// Whether a group is one of them.
    func moves(_ group: RaftGroupID) -> Bool { works[group] != nil }

    /// Those whose copy here has lost entries: they may wait until an operator deletes these.
    var waitingMoves: [RaftGroupID] {
        works.keys.filter { shard.table.partition(of: $0)?.replica?.lacksEntries == true }
    }

    /// Looks at a group at the end of this turn: its members, its leader or its target changed.
    ///
    /// Not at once, since changes are told from inside of what changes.
    func look(at group: RaftGroupID) {
        changed.append(group)
        guard changed.count == 1 else { return }
        let bound = NIOLoopBound(self, eventLoop: shard.eventLoop)
        shard.eventLoop.execute {
            let groups = bound.value.changed
            bound.value.changed = []
            for group in groups { bound.value.go(on: group) }
        }
    }

    /// Looks at every group with a reassignment; the metadata have changed.
    func lookAtAll() {
        for group in shard.shared.metadata.reassigned { look(at: group) }
        for group in works.keys.sorted() { look(at: group) }
    }

    /// Looks at the groups under way: how far learners have come is told by nobody.
    func tick() {
        ticks += 1
        for group in works.keys.sorted() {
            go(on: group)
            if ticks % Self.patience == 0, let replica = shard.table.partition(of: group)?.replica {
                lookAtLearners(of: group)
                works[group]?.mark = replica.log.lastIndex
            }
        }
    }

    /// Notes a move that waits for a silent learner, although its broker is online; once a second.
    ///
    /// Nobody else can tell: the partition has all its former copies, and the controllers hear both
    /// brokers.
    private func lookAtLearners(of group: RaftGroupID) {
        guard let work = works[group], let partition = shard.table.partition(of: group),
            let replica = partition.replica, let info = shard.info(of: group)
        else { return }
        let membership = view(of: partition, replica, work).membership
        var silences: [NodeID: LearnerSilence] = [:]
        for node in membership.members.learners {
            guard let learner = info.replica(node), shard.shared.metadata.isAt(learner) else {
                continue
            }
            var silence = work.silences[node] ?? LearnerSilence()
            let isStalled = silence.look(
                match: replica.progress(of: node)?.match ?? 0,
                isActive: membership.isActive(node),
                hasCaughtUp: membership.hasCaughtUp(node)
            )
            silences[node] = silence
            guard isStalled else { continue }
            shard.shared.limits.troubles.note(
                .stalledMove(topic: partition.topic, partition: partition.id, broker: node.broker)
            )
        }
        works[group]?.silences = silences
    }

    /// The voters of a group that is led here, if its move waits for a broker; else nil.
    func steadyVoters(of group: RaftGroupID) -> [NodeID]? {
        guard let partition = shard.table.partition(of: group), partition.isConfirmedLeader,
            let replica = partition.replica, let info = shard.info(of: group),
            let work = works[group],
            // A replica may have failed while the change that gives it a vote is being committed.
            !replica.hasPendingConfChange
        else { return nil }
        return view(of: partition, replica, work).steadyVoters(info)
    }

    // MARK: Steps

    private func view(of partition: Partition, _ replica: Replica, _ work: Work) -> ReassigningGroup
    {
        ReassigningGroup(
            own: replica.nodeID,
            members: replica.configuration,
            accepted: partition.acceptedTarget,
            isSettled: work.settled == replica.configuration,
            mark: work.mark,
            progress: { replica.progress(of: $0) },
            isAt: { [shard] in shard.shared.metadata.isAt($0) },
            hasRoom: { replica.hasRoom(on: $0) },
            needsRepair: { [shard] in shard.manager.needsRepair($0, replica) },
            asksForEntries: { [shard] in shard.manager.asksForEntries($0, replica) },
            mayRepairLeader: { [shard] in shard.manager.mayRepair(replica, from: $0) },
            isVerified: work.verification.isFinished,
            lacksEntries: replica.lacksEntries
        )
    }

    private func go(on group: RaftGroupID) {
        guard let partition = shard.table.partition(of: group), partition.isConfirmedLeader,
            let replica = partition.replica,
            let info = shard.info(of: group), let target = info.reassignment?.target
        else {
            works[group] = nil
            return
        }
        var work = works[group] ?? Work(mark: replica.log.lastIndex)
        defer { works[group] = work }
        let view = self.view(of: partition, replica, work)
        if work.members != view.members {
            work.members = view.members
            work.mayTransfer = ticks + Self.newsTicks
            shard.reportVoters(of: partition, info)
        }
        if ReassignmentStep.isNews(info, view) { report(info, view, &work) }
        guard let step = ReassignmentStep.next(for: info, in: view) else { return }
        if step.beginsFilling, work.place != .common {
            // All that are missing: once the first is added, the others follow without asking.
            let missing = target.filter { !view.membership.all.contains($0) }
            let countMax = Self.fillingMax / shard.others.map.count
            let taken = works.values.lazy.map { $0.place }
            guard FillingPlace.admits(missing, beside: taken, countMax: countMax) else { return }
        }
        work.place = step.place(in: view)
        if step != work.logged { BrokerLogLines.reassignment(step, of: partition, shard.logger) }
        work.logged = step
        guard !work.isChanging else { return }
        switch step {
        case .waitForMetadata, .waitForRepair, .wait, .finished: break
        case .verify:
            let progress = shard.manager.scrubProgress(of: group)
            if work.verification.look(at: progress) { shard.manager.scrub(group) }
        case .accept(let version):
            if version != view.accepted { work.verification = CopyVerification() }
            work.isChanging = true
            propose(.accepting(version, by: replica.nodeID), replica)
        case .change(let changes):
            work.isChanging = true
            propose(ConfChange(changes: changes), replica)
        case .transfer(let node):
            guard ticks >= work.mayTransfer else { return }
            work.mayTransfer = ticks + Self.patience
            shard.manager.transferLeadership(of: group, to: node)
        }
    }

    /// Proposes a change; the answer may come before this returns, and is taken a turn later.
    private func propose(_ change: ConfChange, _ replica: Replica) {
        let group = replica.id
        let members = replica.configuration
        let bound = NIOLoopBound(self, eventLoop: shard.eventLoop)
        let loop = shard.eventLoop
        replica.proposeConfChange(change) { outcome in
            loop.execute { bound.value.answered(outcome, members, group) }
        }
    }

    private func answered(_ outcome: ProposalOutcome, _ members: ConfState, _ group: RaftGroupID) {
        works[group]?.isChanging = false
        // What was refused is tried again by `tick`, not at once and for ever.
        guard case .done = outcome else { return }
        works[group]?.settled = members
        go(on: group)
    }

    private func report(_ info: PartitionInfo, _ view: ReassigningGroup, _ work: inout Work) {
        let report = MembersReport(
            group: info.group,
            targetVersion: view.accepted,
            voters: view.members.voters,
            learners: view.members.learners
        )
        if let last = work.reported, last.report == report, ticks < last.until { return }
        work.reported = (report, ticks + Self.patience)
        shard.reports.add(report)
    }
}

extension ConfChange {
    /// Changes nothing, but lets the group accept a target: it stands in every replica's log.
    static func accepting(_ version: MetadataVersion, by leader: NodeID) -> ConfChange {
        var bytes: [UInt8] = []
        withUnsafeBytes(of: version.rawValue.littleEndian) { bytes += $0 }
        return ConfChange(changes: [ConfChangeSingle(.updateNode, leader)], context: bytes)
    }

    /// The target that an entry lets the group accept; nil if it is about something else.
    static func acceptedTarget(in payload: [UInt8]) -> MetadataVersion? {
        guard let note = note(in: payload), note.count == 8 else { return nil }
        return MetadataVersion(note.reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
    }
}
