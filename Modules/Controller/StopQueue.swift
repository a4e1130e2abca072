import Model
import Raft
import RaftHost

/// Lets daemons that were asked to stop do so one after another; kept in memory by the leader.
///
/// Each daemon sees for itself which others are away. It cannot see that others want to stop at the
/// same moment, for example when three machines are upgraded at once. The leader knows that.
struct StopQueue {
    /// A Raft group that may lose its quorum.
    struct Group {
        /// The name for log lines and messages.
        var name: String
        var members: ConfState
    }

    /// The answer to a daemon that wants to stop.
    enum Verdict: Equatable {
        case granted
        /// All remaining members of these groups want to stop as well, and none has come back.
        case everybodyStops
        /// These groups would lose their quorum, because the others are away or are about to stop.
        case wait(groups: [String], missed: [Int32])
        /// An earlier leader may have let a daemon stop without this leader knowing.
        case settling
    }

    private struct StopRequest {
        var run: SessionID
        var since: Duration
        var heard: Duration
    }

    /// Who wants to stop.
    private var requests: [Int32: StopRequest] = [:]
    /// The daemons that were allowed to stop, and are still running or have not come back yet.
    private var going: [Int32: (run: SessionID, since: Duration)] = [:]
    /// When a daemon that was allowed to stop was last seen to be away.
    private var left = Duration.zero
    private let start: Duration

    /// How long a new leader waits before it lets any daemon stop; longer than a stop takes.
    static let settlingTime = Duration.seconds(5)
    /// How long the remaining members wait for one to come back if all of them want to stop; longer
    /// than a start takes.
    static let returnTimeMax = Duration.seconds(20)
    /// A daemon that has not repeated its request for this time does not want to stop any more.
    static let requestAgeMax = Duration.seconds(3)
    /// A daemon that was allowed to stop and still runs after this time is not expected to stop.
    static let goingMax = Duration.seconds(60)

    /// The session of a running daemon whose session is not known.
    static let unknownRun = SessionID(UniqueID(high: 0, low: 0))

    /// Made when this controller begins to lead.
    init(now: Duration) { start = now }

    /// Answers a daemon that wants to stop.
    ///
    /// - Parameters:
    ///   - isHindered: whether the daemon itself has found a reason to wait.
    ///   - groups: the groups with a replica on `id`.
    ///   - hanging: the daemons whose writes hang; they are no help to a quorum.
    ///   - run: the present session of a daemon; nil if it is away.
    mutating func ask(
        _ id: Int32,
        isHindered: Bool,
        groups: [Group],
        hanging: Set<Int32> = [],
        now: Duration,
        run: (Int32) -> SessionID?
    ) -> Verdict {
        forget(now, run)
        if going[id] != nil { return .granted }
        let own = run(id) ?? Self.unknownRun
        requests[id] = StopRequest(run: own, since: requests[id]?.since ?? now, heard: now)

        var names: [String] = []
        var missed: Set<Int32> = []
        var others: Set<Int32> = []
        var isCareful = false
        for group in groups {
            let voters = group.members.voters + group.members.votersOutgoing
            guard let node = voters.first(where: { $0.owner == id }) else { continue }
            func isLive(_ node: NodeID) -> Bool {
                run(node.owner) != nil && going[node.owner] == nil
            }
            // A daemon whose own writes hang does not wait for others with the same fault.
            let lacking = group.members.votersMissed(whenStopping: node, isLive: isLive) {
                hanging.contains($0.owner) && !hanging.contains(id)
            }
            if !lacking.isEmpty { names.append(group.name) }
            missed.formUnion(lacking.map(\.owner))
            if isHindered || !lacking.isEmpty {
                others.formUnion(voters.filter { $0 != node && isLive($0) }.map(\.owner))
            }
            isCareful = isCareful || voters.count > 2
        }
        if isHindered || !names.isEmpty {
            // A daemon that was allowed to stop is still running or has just stopped: it may be a
            // restart.
            let isGoing = missed.contains { going[$0] != nil }
            let hasWaited = now - max(left, requests[id]?.since ?? now) >= Self.returnTimeMax
            let isAlone = !others.isEmpty && others.allSatisfy { requests[$0] != nil }
            if !isGoing, hasWaited, isAlone { return .everybodyStops }
            return .wait(groups: names, missed: missed.sorted())
        }
        if isCareful, now - start < Self.settlingTime { return .settling }
        requests[id] = nil
        going[id] = (own, now)
        return .granted
    }

    /// Removes daemons that have stopped, have come back, or do not ask any more.
    private mutating func forget(_ now: Duration, _ run: (Int32) -> SessionID?) {
        if going.keys.contains(where: { run($0) == nil }) { left = now }
        going = going.filter { run($0.key) == $0.value.run && now - $0.value.since < Self.goingMax }
        requests = requests.filter {
            run($0.key) == $0.value.run && now - $0.value.heard < Self.requestAgeMax
        }
    }
}
