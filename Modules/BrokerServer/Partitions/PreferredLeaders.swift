import Metadata
import Model
import RaftHost
import RaftLog

/// When partitions that are led here go to the replicas that are preferred as their leaders.
///
/// A broker that restarts loses its leaderships, and a topic that gets more replicas keeps its old
/// leaders. A preferred leader gets a partition once it has been able to lead for 15 seconds, and a
/// few partitions go in each second, so that all are back within a minute. None goes while commits
/// take longer than usual. If a partition comes back, the next attempt waits twice as long. So the
/// leadership does not move back and forth when something is wrong with the other replica.
///
/// Where nothing is written, a replica with a slow disk keeps up, too. But it would take long to be
/// elected, and nobody may lead meanwhile. So it has a second to store a trial entry first.
struct PreferredLeaders {
    /// A partition that is led here while another replica is preferred.
    struct Candidate {
        let group: RaftGroupID
        /// The newest committed entry.
        let commit: LogIndex
        /// The newest entry on the disk here.
        let durable: LogIndex
        /// Appends an empty entry, and gives its index.
        let appendTrial: () -> LogIndex
        /// Whether the preferred replica could lead, having got an entry.
        let couldLead: (_ mark: LogIndex) -> Bool
    }

    private struct Wait {
        /// The tick at which the partition goes, if nothing changes until then.
        var due: UInt64 = 0
        /// How long the preferred replica has to be able to lead before.
        var pause = PreferredLeaders.pauseMin
        /// The tick of the last look at which the partition was a candidate.
        var seen: UInt64 = 0
        /// The newest committed entry at that look: a second later, who keeps up has got it.
        var mark: LogIndex = 0
        /// The trial entry of that look; nil if it had none.
        var trial: LogIndex?
    }

    /// Ticks of a tenth of a second between two looks.
    static let lookTicks: UInt64 = 10
    /// The shortest pause, in ticks: 15 s.
    static let pauseMin: UInt64 = 150
    /// The longest pause, an hour; what was longer ago is forgotten.
    static let pauseMax: UInt64 = 36_000
    /// How many partitions go at one look; of many partitions it is an eighth.
    static let perLook = 3

    private var waits: [RaftGroupID: Wait] = [:]

    /// The partitions that go now; to be asked at every look, with all candidates.
    ///
    /// - Parameter isStrained: whether clients wait longer than usual: no partition goes now.
    mutating func next(
        _ candidates: [Candidate],
        at tick: UInt64,
        isStrained: Bool = false
    ) -> [RaftGroupID] {
        var going: [RaftGroupID] = []
        var trials = 0
        let goingMax = isStrained ? 0 : max(Self.perLook, candidates.count / 8)
        for candidate in candidates {
            var wait = waits[candidate.group] ?? Wait()
            if tick > wait.seen + Self.pauseMax { wait = Wait() }
            let isNew = wait.seen == 0 || tick > wait.seen + Self.lookTicks
            // The trial entry counts once it is on the disk here: the other need not be faster.
            let mark = max(wait.mark, min(wait.trial ?? 0, candidate.durable))
            if isNew || !candidate.couldLead(mark) { wait.due = tick + wait.pause }
            wait.seen = tick
            wait.mark = candidate.commit
            if tick >= wait.due, wait.trial != nil, going.count < goingMax {
                going.append(candidate.group)
                wait.pause = min(2 * wait.pause, Self.pauseMax)
                wait.due = tick + wait.pause
            }
            wait.trial = nil
            if tick + Self.lookTicks >= wait.due, trials < goingMax {
                wait.trial = candidate.appendTrial()
                trials += 1
            }
            waits[candidate.group] = wait
        }
        if tick % Self.pauseMax == 0 {
            waits = waits.filter { tick <= $0.value.seen + Self.pauseMax }
        }
        return going
    }
}

extension Shard {
    /// Finds the brokers that the controllers do not hear; none while this one does not hear them.
    ///
    /// Their replicas may keep up all the same. But such a broker learns of no new topics, and so
    /// would lead partitions that it does not serve.
    func noteAbsentBrokers() {
        var absent: Set<Int32> = []
        for broker in shared.metadata.brokers where hearsControllers && !broker.isOnline {
            absent.insert(broker.id.rawValue)
        }
        manager.absentPeers = absent
    }

    /// Lets partitions go to their preferred leaders whose turn it is; done once a second.
    func returnLeaders(_ tick: UInt64) {
        guard options.autoLeaderRebalance else { return }
        var candidates: [PreferredLeaders.Candidate] = []
        for partition in table.all where partition.isConfirmedLeader {
            guard let replica = partition.replica, let preferred = partition.preferredLeader,
                preferred != replica.nodeID, !manager.absentPeers.contains(preferred.owner)
            else { continue }
            candidates.append(
                PreferredLeaders.Candidate(
                    group: partition.identity.group,
                    commit: replica.commit,
                    durable: replica.durable,
                    appendTrial: { self.manager.appendEmptyEntry(to: replica) },
                    couldLead: { self.manager.couldLead(preferred, replica, from: $0) }
                )
            )
        }
        let going = preferredLeaders.next(candidates, at: tick, isStrained: manager.isStrained)
        for group in going {
            guard let partition = table.partition(of: group),
                let preferred = partition.preferredLeader
            else { continue }
            BrokerLogLines.returnsToPreferredLeader(partition, preferred, logger)
            manager.transferLeadership(of: group, to: preferred)
        }
    }
}
