import KafkaProtocol
import Metadata
import Model

/// One ShareFetch or ShareAcknowledge while its partitions answer.
///
/// - Thread: the event loop of the connection.
/// - Invariant: it is answered once, when all that was begun has ended.
final class ShareExchange {
    /// What the client hears of one partition.
    struct Outcome {
        let place: SharePlace
        var find = ShareFind()
        var acknowledgeError = KafkaError.none
    }

    let request: KafkaRequest
    let session: ShareSession
    private(set) var outcomes: [Outcome] = []
    private var indexes: [SharePlace: Int] = [:]
    /// What has not ended; the first one is the handler itself.
    private var missing = 1
    /// What is counted as clients' memory for the records that were found, in bytes.
    private var heldBytes = 0
    private let answer: (ShareExchange) -> Void
    /// The topic that was looked up last.
    private var known: (id: UniqueID, topic: Result<TopicInfo, KafkaError>)?

    var broker: Broker { request.connection.broker }

    init(
        _ request: KafkaRequest,
        _ session: ShareSession,
        answer: @escaping (ShareExchange) -> Void
    ) {
        (self.request, self.session, self.answer) = (request, session, answer)
    }

    /// Something begins for which the answer has to wait.
    func begin() { missing += 1 }

    /// It has ended.
    func end() {
        missing -= 1
        guard missing == 0 else { return }
        answer(self)
        // From now on the connection counts the records, as part of its answer.
        broker.memory.change(by: -heldBytes)
    }

    /// Keeps records counted until the answer, which may wait for acknowledgements.
    func takeOver(bytes: Int) { heldBytes += bytes }

    /// Lets a partition stand in the answer, and changes what is said of it.
    func tell(of place: SharePlace, _ change: (inout Outcome) -> Void = { _ in }) {
        let index = indexes[place] ?? outcomes.count
        if index == outcomes.count {
            indexes[place] = index
            outcomes.append(Outcome(place: place))
        }
        change(&outcomes[index])
    }

    /// The Raft group of a partition, or why the client gets nothing of it.
    func group(of place: SharePlace) -> Result<RaftGroupID, KafkaError> {
        let topic = known.flatMap { $0.id == place.topic ? $0.topic : nil } ?? look(up: place.topic)
        known = (place.topic, topic)
        return topic.flatMap {
            $0.partition(PartitionID(place.partition)).map { .success($0.group) }
                ?? .failure(.unknownTopicOrPartition)
        }
    }

    private func look(up id: UniqueID) -> Result<TopicInfo, KafkaError> {
        let absent: KafkaError =
            broker.metadata.isConfirmed ? .unknownTopicID : .notLeaderOrFollower
        guard let topic = broker.metadata.topic(TopicID(id)) else { return .failure(absent) }
        guard request.allows(.read, .topic(topic.name.text)) else {
            // Unlike in a Fetch, a hidden topic's id is unknown. Share consumers queue each denial
            // for their application, and deliver no record until it has polled them all.
            let isVisible = request.access.sees(.topic(topic.name.text))
            return .failure(isVisible ? .topicAuthorizationFailed : absent)
        }
        return topic.name.isInternal ? .failure(.invalidTopicException) : .success(topic)
    }

    /// Brings what the member says of a partition's records to its leader here.
    func acknowledge(
        _ acknowledgements: Result<[ShareAcknowledgement], KafkaError>,
        in place: SharePlace
    ) {
        tell(of: place)
        if case .success([]) = acknowledgements { return }
        begin()
        let ended = { [self] (error: KafkaError) in
            if error != .none { tell(of: place) { $0.acknowledgeError = error } }
            end()
        }
        do throws(KafkaError) {
            let (group, said) = (try group(of: place).get(), try acknowledgements.get())
            let (name, holder) = (session.group, session.holder)
            broker.askShareLeader(of: group, absent: .notLeaderOrFollower, then: ended) {
                $0.acknowledge(said, by: holder, of: name, completion: $1)
            }
        } catch { ended(error) }
    }

    /// Lets the group begin in partitions, whether or not a fetch gets as far as to them.
    ///
    /// Else it would have no lag there, and with `latest` skip what is written until their turn.
    func beginGroup(in places: Set<SharePlace>) {
        let name = session.group
        for place in places {
            guard case .success(let group) = group(of: place) else { continue }
            broker.tell(group) { $0.shard.table.partition(of: group)?.leadShares()?.begin(name) }
        }
    }

    /// Frees what the member holds in the partitions of its session, which ends.
    func releaseAll(in places: [SharePlace]) {
        let (name, holder) = (session.group, session.holder)
        for place in places {
            guard case .success(let group) = group(of: place) else { continue }
            begin()
            let ended = { [self] (_: Bool) in end() }
            broker.askShareLeader(of: group, absent: false, then: ended) { leader, answer in
                leader.release(from: holder, of: name) { answer(true) }
            }
        }
    }
}

// MARK: The answer

extension ShareExchange {
    /// How long a lock lasts that is given or renewed now.
    var lockMilliseconds: Int32 {
        broker.metadata.cluster.groupSettings(of: session.group).shareRecordLockDurationMs
    }

    /// So little of a lock's time is not worth telling: the network takes as much; milliseconds.
    private static let delayMin: Int64 = 100

    /// Lets the locks begin of which the member hears now, and takes the others out of the answer.
    ///
    /// The answer has waited for all partitions, and one of them may have a new leader meanwhile.
    /// So only as much time is promised as is left since the commit.
    ///
    /// - Returns: how long all locks in the answer last at least; milliseconds.
    func handOverLocks() -> Int32 {
        let (now, name) = (broker.shard.shares.now.uptime, session.group)
        let isGone = session.isClosed || request.connection.isClosed
        var least = Int64(lockMilliseconds)
        for (index, outcome) in outcomes.enumerated() {
            let (locked, delay) = (outcome.find.locked, now - outcome.find.since)
            guard let lock = locked.first?.lock else { continue }
            let left = Int64(lock.milliseconds) - (delay < Self.delayMin ? 0 : delay)
            let isHeard = !isGone && left >= Self.delayMin
            if isHeard { least = min(least, left) } else { outcomes[index].find = ShareFind() }
            guard let group = outcome.find.group else { continue }
            broker.tell(group) { broker in
                guard let leader = broker.shard.shares.leaders[group] else { return }
                (isHeard ? leader.handOver : leader.takeBack)(locked, name)
            }
        }
        return Int32(least)
    }

    /// The outcomes by topic.
    var topics: [(id: UniqueID, outcomes: [Outcome])] {
        let byTopic = Dictionary(grouping: outcomes, by: \.place.topic)
        return outcomes.map(\.place.topic).once(by: \.self).map { ($0, byTopic[$0] ?? []) }
    }

    /// The current leader of a partition for which the client has asked the wrong broker.
    func leader(after outcome: Outcome, _ leaders: inout CurrentLeaders) -> CurrentLeaders.Leader? {
        guard [outcome.find.error, outcome.acknowledgeError].contains(.notLeaderOrFollower),
            let name = broker.metadata.topic(TopicID(outcome.place.topic))?.name.text
        else { return nil }
        return leaders.add(name, outcome.place.partition, broker, request.brokers(of: broker))
    }
}

extension Broker {
    /// Asks what decides for the share groups of a partition, on its shard.
    ///
    /// - Parameter absent: the answer if this broker does not lead the partition.
    func askShareLeader<Answer: Sendable>(
        of group: RaftGroupID,
        absent: Answer,
        then: @escaping (Answer) -> Void,
        _ question: @escaping @Sendable (ShareLeader, @escaping (Answer) -> Void) -> Void
    ) {
        ask(others.map.shard(of: group)) { broker, answer in
            guard let leader = broker.shard.table.partition(of: group)?.leadShares() else {
                return answer(absent)
            }
            question(leader, answer)
        } then: {
            then($0)
        }
    }
}
