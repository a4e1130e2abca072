import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore

/// This broker's copy of the cluster's metadata, and who leads which group.
///
/// The copy from the broker's own disk may be out of date. Until the controllers have answered, the
/// broker must not tell clients that something does not exist.
/// - Thread: the event loop of its shard.
/// - Invariant: `version` never falls. A push whose predecessor is missing changes nothing but the
///   leaders; the broker pulls what lies between.
final class MetadataCache {
    /// The metadata themselves.
    private(set) var cluster = ClusterMetadata()
    /// The brokers in it: each partition that is described asks for several of them.
    private var brokers: [BrokerID: BrokerInfo] = [:]
    /// Whether no broker has listeners for clients besides the usual one.
    private(set) var hasOnlyUsualListeners = true
    private var leaders = LeaderTable()
    private let eventLoop: any EventLoop
    private var waits: [Wait] = []
    private var isCheckScheduled = false
    /// Whether a controller has been heard since this process started.
    private(set) var isConfirmed = false
    /// When the controllers last had nothing newer than this copy, as far as this broker has heard.
    var lastCurrent: NIODeadline?
    /// No setting of a topic, a group or the brokers has changed after this version.
    private(set) var settingsVersion: MetadataVersion = 0
    /// Brokers that lead partitions with a replica here, though the controllers do not hear them.
    var heard: Set<BrokerID> = []
    /// The same, as the other shards have said.
    var heardElsewhere: Set<BrokerID> = []
    /// What other brokers say that they lead; empty while the controllers tell that.
    var polled = PolledLeaders()

    private struct Wait {
        let condition: () -> Bool
        let deadline: NIODeadline
        let completion: () -> Void
    }

    /// Requests that wait for a change of the metadata; more are answered at once.
    private static let waitsMax = 10_000

    init(eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    /// What came of an update.
    struct Change {
        /// Whether nothing is missing before it.
        var isContinued = true
        /// The names of topics that exist no more.
        var deletedTopics: [String] = []
        /// The highest term that was reported of each of them.
        var lastTerms: [TopicName: Term] = [:]
        /// The users that its commands have deleted; later ones may have made them again.
        var deletedUsers: Set<String> = []
        /// What is new since the version that was held, in order.
        var frames: [MetadataFrame] = []
        /// The names of topics that came, went or have other settings; nil if any topic may have.
        var configuredTopics: Set<String>? = []

        fileprivate mutating func noteSettings(_ effect: Effect) {
            switch effect {
            case .topicCreated(let name, _), .topicConfigured(let name, _):
                configuredTopics?.insert(name.text)
            case .topicDeleted(let topic): configuredTopics?.insert(topic.name.text)
            case .brokerConfigsChanged: configuredTopics = nil
            default: break
            }
        }
    }

    /// Takes what the journal has of this cluster, if anything.
    func restore(from journal: MetadataJournal, of clusterID: ClusterID?) {
        guard let known = journal.read(of: clusterID) else { return }
        restore(known, settledAt: journal.settingsVersion)
    }

    /// Takes what this broker knew when it ran last.
    ///
    /// - Parameter settled: no setting has changed after this version; nil if that is not known.
    func restore(_ known: ClusterMetadata, settledAt settled: MetadataVersion? = nil) {
        precondition(version == 0, "the controllers have been heard already")
        cluster = known
        settingsVersion = settled ?? known.version
        noteBrokers()
    }

    private func noteBrokers() {
        brokers = [:]
        for broker in cluster.brokers { brokers[broker.id] = broker }
        hasOnlyUsualListeners = cluster.brokers.allSatisfy { $0.listeners == nil }
    }

    /// Notes that the controllers know nothing newer.
    func confirm() {
        isConfirmed = true
        scheduleCheck()
    }

    /// The level of features that the cluster uses.
    var featureLevel: Int { cluster.featureLevel }

    /// The brokers whose numbers another machine may take.
    var releasedBrokers: [BrokerID] { cluster.releasedBrokers }

    /// All that is known; nil before anything was heard.
    var snapshot: ClusterMetadata? { version > 0 ? cluster : nil }

    /// Takes changes, and says what came of them.
    func apply(_ update: MetadataUpdate) -> Change {
        var change = Change()
        for report in update.leaders {
            // Older copies may go on in lower terms, and nobody may remember the step-down.
            if leaders.hasLostLeader(report.group), report.hasSteppedDown != true {
                leaders.forget(report.group)
            }
            leaders.take(report)
        }
        defer {
            if !change.frames.isEmpty { noteBrokers() }
            scheduleCheck()
        }
        if let full = update.full {
            // An older snapshot was overtaken by newer changes on its way.
            if full.metadata.version >= cluster.version {
                replace(with: full.metadata, &change)
                change.frames = [.snapshot(full.text, at: cluster.version)]
                change.configuredTopics = nil
            }
            isConfirmed = true
            return change
        }
        // Versions have gaps, as not every entry of the controllers' log is a command; what tells
        // that something is missing is the version before the first command.
        guard update.fromVersion <= cluster.version else {
            change.isContinued = update.version <= cluster.version
            return change
        }
        for (version, command, text) in update.commands where version > cluster.version {
            change.frames.append(.command(text, at: version, after: cluster.version))
            let effects = cluster.apply(command, at: version)
            for effect in effects { change.noteSettings(effect) }
            if effects.contains(where: \.changesSettings) { settingsVersion = version }
            for case .userRemoved(let name) in effects { change.deletedUsers.insert(name) }
            for case .topicDeleted(let topic) in effects { forget(topic, &change) }
        }
        isConfirmed = true
        return change
    }

    /// Takes the whole metadata, and notes in `change` the topics that are gone.
    private func replace(with full: ClusterMetadata, _ change: inout Change) {
        let deleted = cluster.topics.filter { full.topic($0.topicID) == nil }
        for topic in deleted { forget(topic, &change) }
        cluster = full
        settingsVersion = full.version
    }

    private func forget(_ topic: TopicInfo, _ change: inout Change) {
        change.deletedTopics.append(topic.name.text)
        for partition in topic.partitions {
            guard let term = leaders.leader(of: partition.group)?.term else { continue }
            change.lastTerms[topic.name] = max(term, change.lastTerms[topic.name] ?? 0)
            leaders.forget(partition.group)
        }
    }
}

extension Effect {
    /// Whether a topic, a group or all brokers have other settings now.
    var changesSettings: Bool {
        switch self {
        case .topicConfigured, .groupConfigsChanged, .brokerConfigsChanged: true
        default: false
        }
    }
}

// MARK: Waiting

extension MetadataCache {
    /// Calls `completion` once `condition` holds, or when the time is over; perhaps at once.
    func wait(
        for condition: @escaping () -> Bool,
        atMost time: TimeAmount,
        then completion: @escaping () -> Void
    ) {
        guard !condition(), time > .zero, waits.count < Self.waitsMax else { return completion() }
        waits.append(
            Wait(condition: condition, deadline: .now() + time, completion: completion)
        )
    }

    /// A replica of this broker has a new leader: requests that wait for a leader are checked
    /// again.
    func replicaChanged() {
        scheduleCheck()
    }

    /// Ends the waits whose time is over; called at every tick.
    func expireWaits(at now: NIODeadline) {
        // The metadata do not change when a leader answers again, so this has to be polled.
        scheduleCheck()
        guard waits.contains(where: { $0.deadline <= now }) else { return }
        let expired = waits.filter { $0.deadline <= now }
        waits.removeAll { $0.deadline <= now }
        for wait in expired { wait.completion() }
    }

    private func scheduleCheck() {
        guard !waits.isEmpty, !isCheckScheduled else { return }
        isCheckScheduled = true
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.check() }
    }

    private func check() {
        isCheckScheduled = false
        var satisfied: [Wait] = []
        var rest: [Wait] = []
        for wait in waits {
            if wait.condition() { satisfied.append(wait) } else { rest.append(wait) }
        }
        waits = rest
        for wait in satisfied { wait.completion() }
    }
}

// MARK: Lookup

extension MetadataCache {
    /// The version that is held; 0 before anything was heard.
    var version: MetadataVersion { cluster.version }

    /// The brokers that are online, in order of ids.
    var onlineBrokers: [BrokerInfo] {
        cluster.brokers.filter { $0.isOnline || isHeardLeading($0.id) }
    }

    /// Whether half of the brokers or more are offline, and two of them may run and elect leaders.
    var missesHalfOfBrokers: Bool {
        polled.mayRun.count(where: { !isOnline($0) }) >= 2
            && isHalfOfBrokers(brokers.keys.count { !isOnline($0) })
    }

    /// Whether so many brokers are at least half of all, and at least two.
    func isHalfOfBrokers(_ count: Int) -> Bool { count >= 2 && 2 * count >= brokers.count }

    /// How many copies a topic gets whose creator names no number.
    var automaticReplicas: Int { cluster.automaticReplicas }

    /// Whether the controllers hear a broker.
    func isHeardByControllers(_ broker: BrokerID) -> Bool {
        brokers[broker]?.isOnline ?? false
    }

    /// Whether anybody hears a broker.
    func isOnline(_ broker: BrokerID) -> Bool {
        isHeardByControllers(broker) || isHeardLeading(broker)
    }

    private func isHeardLeading(_ broker: BrokerID) -> Bool {
        heard.contains(broker) || heardElsewhere.contains(broker) || polled.leads(broker)
    }

    /// A broker, if it is known.
    func broker(_ id: BrokerID) -> BrokerInfo? { brokers[id] }

    /// Where a broker's peer listener is, if the broker is known.
    func peerAddress(of broker: BrokerID) -> String? {
        brokers[broker]?.peerAddress
    }

    /// Where the controllers are, in order of numbers; empty while the metadata do not say.
    ///
    /// Those that are to leave are not asked any more.
    var controllers: [InterBrokerTarget] {
        cluster.controllerReplicas.filter { $0.state != .leaving }.map {
            InterBrokerTarget(id: $0.id.rawValue, address: $0.address)
        }
    }

    /// Every topic, in order of names.
    var topics: [TopicInfo] { cluster.topics }

    func topic(named name: String) -> TopicInfo? {
        TopicName(name).flatMap { cluster.topic($0) }
    }

    /// How many partitions a topic has; nil if it does not exist.
    func partitionCount(of topic: String) -> Int32? {
        self.topic(named: topic).map { Int32(clamping: $0.partitions.count) }
    }

    /// Whether a partition exists.
    func holds(_ topic: String, _ partition: Int32) -> Bool {
        self.partition(topic, partition) != nil
    }

    func topic(_ id: TopicID) -> TopicInfo? { cluster.topic(id) }

    func partition(_ topic: String, _ partition: Int32) -> PartitionInfo? {
        self.topic(named: topic)?.partition(PartitionID(partition))
    }

    /// The partition that a group holds.
    func partition(of group: RaftGroupID) -> PartitionInfo? { cluster.partition(group)?.info }

    /// The partitions with a reassignment under way, in order of groups.
    var reassignments: [HostedPartition] { cluster.reassignments }

    /// Whether a replica lies in a directory that its broker has now, and the broker is online.
    func isAt(_ replica: ReplicaInfo) -> Bool {
        guard let broker = brokers[replica.broker] else { return false }
        return (broker.isOnline || isHeardLeading(broker.id)) && broker.has(replica.directoryID)
    }

    /// The newest report of a group's leader.
    func report(about group: RaftGroupID) -> LeaderReport? { leaders.leader(of: group) }

    /// The voters that lag, as the newest report about a group says.
    func laggingNodes(of group: RaftGroupID) -> [NodeID] {
        report(about: group)?.lagging?.nodes ?? []
    }

    /// Whether a majority of a partition's voters is online.
    func canHaveLeader(_ partition: PartitionInfo) -> Bool {
        leaders.canHaveLeader(partition) { isAt($0) }
    }

    /// The voters that are online, and that their leader has not reported as lagging.
    ///
    /// - Parameter leader: who leads now. The report may still be that of a former leader.
    func inSyncNodes(of partition: PartitionInfo, leader: NodeID?) -> [NodeID] {
        let lagging = laggingNodes(of: partition.group)
        return leaders.voters(of: partition)
            .filter { isAt($0) && ($0.node == leader || !lagging.contains($0.node)) }.map(\.node)
    }

    /// Who leads a group, as its leader has told the controllers.
    func leader(of group: RaftGroupID) -> (node: NodeID, term: Term)? {
        leaders.hasLostLeader(group) ? nil : lastLeader(of: group)
    }

    /// Who has led a group last, even if it has stepped down since.
    ///
    /// Nil if a majority of the group's voters is away: their leader has lost its leadership, and
    /// may be unable to report that.
    func lastLeader(of group: RaftGroupID) -> (node: NodeID, term: Term)? {
        guard let leader = leaders.leader(of: group), let info = partition(of: group),
            canHaveLeader(info) || hasUnheardMajority(leader.node, info)
        else { return nil }
        // The last leader of copies that were all lost.
        if let origin = info.origin, leader.term <= origin.term { return nil }
        return (leader.node, leader.term)
    }

    /// Whether a leader has a majority with brokers that lead nothing, but answer `LeaderPoll`.
    ///
    /// The controllers must hear the leader, so that it can report when it steps down.
    private func hasUnheardMajority(_ leader: NodeID, _ partition: PartitionInfo) -> Bool {
        guard !polled.isEmpty, isHeardByControllers(leader.broker) else { return false }
        return leaders.canHaveLeader(partition) { replica in
            guard let broker = brokers[replica.broker] else { return false }
            return isAt(replica) || (polled.answers(broker.id) && broker.has(replica.directoryID))
        }
    }
}
