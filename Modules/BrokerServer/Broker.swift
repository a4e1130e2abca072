import InterBroker
import KafkaProtocol
public import Logging
public import Metadata
public import Model
public import NIOCore
public import RaftHost
public import RaftLog
import Telemetry

/// A broker on one event loop: clients, a copy of the metadata, and the shard with its partitions.
///
/// A daemon with several event loops has one of these on each; a `BrokerReference` joins them
/// to one broker. Every client is served where its connection is. What its requests want of
/// partitions elsewhere goes through `others`: see Shards in the README.
///
/// Each part has one duty; handlers ask the part that they need. Those made in the initializer know
/// only what they are given there. The lazy ones know the whole broker.
/// - Thread: everything on `eventLoop`; a `BrokerReference` is the way in from elsewhere.
public final class Broker {
    /// What the settings say.
    public let options: BrokerOptions
    /// The partitions that are hosted here, with all that runs on their event loop.
    let shard: Shard
    /// The connections of Kafka clients.
    let clients: ClientConnections
    /// A short way to `clients.memory`, which each request needs several times.
    let memory: ClientMemory
    /// Looks after slow connections, and after those that wait for their next turn.
    let watch: ConnectionWatch
    /// How much clients may ask for.
    let quotas: ClientQuotas
    /// What clients may do.
    let rights: ClientRights
    /// Tells the journal which clients were refused.
    let audit: AuditLog
    /// Who can log in.
    let logins: Logins
    /// This broker's copy of the cluster's metadata.
    let metadata: MetadataCache
    /// Who leads which partition.
    let leaders: LeaderDirectory
    /// The way to the controllers; nil for a broker without any, as in tests.
    let controllers: (any ControllerAccess)?
    /// The way to other brokers; nil for a broker without any, as in tests.
    let brokers: (any BrokerAccess)?
    /// What the other shards host.
    let elsewhere = PartitionsElsewhere()
    /// The parts of spread fetches that read partitions here.
    var guests: [GuestFetch: PendingFetch] = [:]
    /// The number of this shard's last fetch from another shard.
    var nextGuest: UInt64 = 0
    /// What the controllers are to hear of the partitions here.
    let reports: ControllerReports
    /// Asks the controllers to create topics.
    let topicCreator: TopicCreator
    /// Gives out the ids of idempotent producers.
    let producerIDs: ProducerIDs
    /// Tells partitions how transactions have ended.
    private(set) lazy var markers = TransactionMarkers(self)
    /// Asks coordinators whether partitions belong to transactions.
    private(set) lazy var verifications = TransactionVerifications(self)
    /// Coordinates transactions.
    private(set) lazy var transactions = TransactionCoordinator(self)
    /// Writes the broker's own records, such as dead letters, to any topic.
    private(set) lazy var recordWriter = RecordWriter(self)
    /// Asks partitions how far share groups have come.
    private(set) lazy var shareOffsets = ShareOffsets(self)
    let metrics: BrokerMetrics
    let logger: Logger
    /// The cluster, once this broker has registered or if its directory says so.
    public var clusterID: ClusterID?

    private let journal: MetadataJournal?
    private let monitor: HealthMonitor
    private var pullSignal = TaskSignal()
    private var isStopped = false
    /// Answers requests that name more than one turn of the loop should look at.
    private(set) lazy var longRequests = LongRequests(self)
    /// Brokers of which the clients of a listener are not told.
    private var listenerGaps = ListenerGaps()
    /// Keeps the history of this broker; only on the first shard, once it is started.
    var recorder: ActivityRecorder?
    /// Only used on the first shard.
    var leaderPoll = LeaderPoll()
    var settingsPoll = SettingsPoll()
    /// When each coordinator of this shard was last handed to a broker that knows more topics.
    var coordinatorHandovers: [RaftGroupID: NIODeadline] = [:]
    /// Limits the log lines about refused requests.
    var clientLines = LineBudget<ApiKey>()

    /// Makes a broker without partitions; `recover` brings in those on disk.
    ///
    /// - Parameters:
    ///   - clusterID: the cluster that the data directory belongs to; nil before the first
    ///     registration.
    ///   - manager: the Raft groups, on the event loop that the broker is to use; none runs yet.
    ///   - journal: where the metadata are kept over restarts; nil to forget them.
    ///   - controllers: the way to the controllers; nil if there are none.
    ///   - brokers: the way to the other brokers; nil if there are none.
    ///   - limits: what all event loops of the broker count together; nil if there is one.
    public init(
        options: BrokerOptions,
        limits: SharedLimits? = nil,
        clusterID: ClusterID?,
        manager: RaftManager,
        journal: MetadataJournal?,
        controllers: (any ControllerAccess)?,
        brokers: (any BrokerAccess)? = nil,
        metrics: BrokerMetrics,
        logger: Logger
    ) {
        let metadata = MetadataCache(eventLoop: manager.eventLoop)
        if let journal { metadata.restore(from: journal, of: clusterID) }
        journal?.use { metadata.snapshot }
        let reports = ControllerReports()
        let limits = limits ?? SharedLimits(options)
        if journal?.wasReadInPart == true { limits.mayHaveOldSettings = true }
        let shard = Shard(
            manager: manager,
            shared: SharedState(limits: limits, options: options, metadata: metadata.cluster),
            reports: reports,
            metrics: metrics,
            logger: logger,
            leaderChanged: { metadata.replicaChanged() },
            lastReport: { metadata.report(about: $0) }
        )
        let clients = ClientConnections(
            options.limits,
            limits,
            nextTurn: shard.nextTurn,
            metrics: metrics,
            logger: logger
        )
        self.options = options
        self.clusterID = clusterID
        self.journal = journal
        (self.controllers, self.brokers) = (controllers, brokers)
        (self.metrics, self.logger) = (metrics, logger)
        (self.metadata, self.reports) = (metadata, reports)
        self.shard = shard
        (self.clients, self.memory, self.watch) = (clients, clients.memory, clients.watch)
        self.quotas = ClientQuotas(limits)
        quotas.follow(metadata.cluster.clientQuotas)
        self.audit = AuditLog(logger)
        self.rights = ClientRights(options, denied: audit.denied)
        _ = rights.follow(metadata.cluster.accessRules)
        self.logins = Logins(eventLoop: manager.eventLoop)
        _ = logins.follow(metadata.cluster)
        self.leaders = LeaderDirectory(
            brokerID: options.brokerID,
            metadata: metadata,
            shard: shard,
            elsewhere: elsewhere
        )
        self.topicCreator = TopicCreator(
            controllers: controllers,
            metadata: metadata,
            options: options,
            limits: limits,
            logger: logger
        )
        self.producerIDs = ProducerIDs(from: controllers, count: options.producerIDBlock)
        self.monitor = HealthMonitor(
            shard: shard,
            metadata: metadata,
            controllers: controllers,
            metrics: metrics
        )
        connectParts()
    }

    /// Gives the shard those parts that need the whole broker.
    private func connectParts() {
        serveShares()
        shard.recordWriter = recordWriter
        shard.transactions = transactions
        shard.transactionVerifier = verifications
        producerIDs.reservedEnd = { [metadata] in metadata.cluster.nextProducerID }
    }

    /// The event loop of this shard.
    public var eventLoop: any EventLoop { shard.eventLoop }

    /// The Raft groups.
    public var manager: RaftManager { shard.manager }

    /// Joins the brokers of the other event loops; called before the first group starts.
    ///
    /// - Parameter known: the metadata that the first one has found on disk.
    func join(
        _ brokers: [NIOLoopBound<Broker>],
        as number: Int,
        knowing known: ClusterMetadata?
    ) {
        others.join(brokers, manager.directory.shards, as: number)
        metrics.shards.set(brokers.count)
        if number == 0 { metrics.metadataVersion.set(Int(clamping: metadata.version.rawValue)) }
        guard number > 0, let known else { return }
        metadata.restore(known)
        quotas.follow(known.clientQuotas)
        _ = rights.follow(known.accessRules)
        _ = logins.follow(known)
        shard.take(metadata.cluster)
    }

    /// Starts the groups of this shard that were found on disk; asks nobody.
    ///
    /// - Parameter progress: gets the number of started groups: after each one, and now and then
    ///   while a log is read.
    public func recover(_ logs: [GroupLog], progress: (Int) -> Void = { _ in }) throws {
        try shard.recover(logs, progress: progress)
    }

    /// Begins the regular work, at every tick of the Raft groups: deadlines of requests and of
    /// consumer groups, reassignments, idle connections.
    public func startTicking() {
        shard.nextTurn.open()
        shard.awaitLeaders()
        // The metadata here may be old, and other brokers may know better.
        if controllers?.standing != .led { manager.askForRemovals() }
        manager.onTick { [weak self] ticks in self?.tick(ticks) }
        manager.startScrubbing(every: options.scrubPeriod)
    }

    private func tick(_ ticks: UInt64) {
        guard !isStopped else { return }
        let now = NIODeadline.now()
        metadata.expireWaits(at: now)
        if ticks % 10 == 0 { lookAtPartitions() }
        if ticks % 10 == 0 { journal?.look() }
        shard.tick(ticks, isLed: controllers?.standing == .led)
        // A broker without metadata must not lead: it sends clients to other brokers, and these
        // would send them back.
        if metadata.version == 0, let controllers, controllers.standing != .led {
            manager.leaveForLackOfMetadata()
        }
        if ticks % 10 == 0, shard.hearsControllers, producerIDs.controllersAreOlder == false {
            producerIDs.keep(atLeast: options.spareProducerIDs, at: now)
        }
        if ticks % 10 == 0, others.number == 0 {
            pollLeaders()
            pollSettings()
        }
        markers.tick(at: now)
        verifications.tick()
        shareOffsets.tick()
        recordWriter.tick()
        clients.tick(ticks, at: now)
        longRequests.tick()
        recorder?.tick(at: now)
        guard ticks % 100 == 0, others.number == 0 else { return }
        for gap in listenerGaps.look(at: metadata.cluster, options.listenerNames) {
            BrokerLogLines.listenerMissing(gap.listener, at: gap.broker, logger)
        }
    }

    /// Closes every client connection here and waits for nothing more.
    public func shutdown() {
        eventLoop.preconditionInEventLoop()
        isStopped = true
        reports.end()
        pullSignal.end()
        clients.closeAll()
        shard.nextTurn.close()
        shard.delays.stop()
        others.leave()
    }
}

// MARK: Metadata

extension Broker {
    /// Takes changes of the metadata, pushed or pulled; the first shard hands them on to all.
    ///
    /// They get the changes and not the new value. If several shards held the same value, each
    /// change would have to copy it, with all topics of the cluster.
    func apply(_ update: MetadataUpdate) {
        eventLoop.preconditionInEventLoop()
        if others.number == 0 { others.tellAll { $0.apply(update) } }
        shard.releaseMetadata()
        let change = metadata.apply(update)
        quotas.follow(metadata.cluster.clientQuotas)
        if logins.follow(metadata.cluster) { clients.close(logins.isGone) }
        // A broker that was away hears at once that a user was deleted, and made again.
        if !change.deletedUsers.isEmpty { clients.close(change.deletedUsers.contains) }
        shard.take(metadata.cluster)
        if rights.follow(metadata.cluster.accessRules) { clients.endWaits() }
        guard change.isContinued else { return pullMetadata() }
        journal?.append(change.frames)
        if change.frames.first?.kind == .snapshot {
            // Now this broker knows just what the controllers know, as after their recovery.
            shard.shared.limits.troubles.end(.olderControllers)
        }
        metrics.metadataVersion.set(Int(clamping: metadata.version.rawValue))
        shard.follow(change)
    }

    /// Says when the metadata have to be pulled; for the controller link alone.
    func pullSignals() -> AsyncStream<Void> { pullSignal.makeStream() }

    /// Asks the controller link to pull what is missing.
    func pullMetadata() { pullSignal.send() }

    /// Notes on all shards whether producer ids may be reserved.
    ///
    /// Older controllers would give ids that are in use, and each block would raise their version
    /// until they no longer look older.
    func controllersAnswered(areOlder: Bool) {
        if others.number == 0 { others.tellAll { $0.controllersAnswered(areOlder: areOlder) } }
        producerIDs.controllersAreOlder = areOlder
    }

    /// Notes on all shards that the controllers had no newer metadata at a time.
    func metadataWasCurrent(at time: NIODeadline) {
        if others.number == 0 { others.tellAll { $0.metadataWasCurrent(at: time) } }
        metadata.lastCurrent = time
        shard.hasCaughtUp = true
    }

    /// Calls back once the metadata is on disk as this broker knows it.
    public func storeMetadata(_ completion: @escaping () -> Void) {
        guard let journal else { return completion() }
        journal.flush(completion)
    }

    /// Where another broker's peer listener is: as the metadata says, else as the groups on disk
    /// were told when they were started.
    public func peerAddress(of broker: BrokerID) -> String? {
        metadata.peerAddress(of: broker) ?? shard.peerAddress(of: broker)
            ?? elsewhere.peerAddress(of: broker)
    }
}

// MARK: How the broker is

extension Broker {
    /// The state of this broker at the last look, which is taken once a second.
    public var health: ClusterHealth { monitor.health }

    /// The problems that affected clients at the last look.
    var troubles: [Trouble] { monitor.troubles }

    /// Judges the state of this broker anew; of other shards' partitions by what they said last.
    @discardableResult
    public func lookAtPartitions() -> ClusterHealth {
        let health = monitor.look(isMember: clusterID != nil)
        guard !others.areNone else { return health }
        let (condition, number) = (monitor.condition, others.number)
        others.tellAll { $0.take(condition, of: number) }
        return health
    }

    /// How this shard was at the last look.
    var condition: ShardCondition { monitor.condition }

    /// Learns how another shard is.
    func take(_ condition: ShardCondition, of shard: Int) { monitor.take(condition, of: shard) }

    /// What systemd shows: `serving: 12 partitions, leader of 4, 0 under-replicated`, and what is
    /// wrong if anything is.
    public var statusLine: String { monitor.statusLine }

    /// The reasons not to stop now, for the partitions of this shard.
    var stopObstacle: StopObstacle { monitor.stopObstacle }

    /// Whether a partition of this shard has other members that need a majority.
    var isNeededByOthers: Bool { monitor.isNeededByOthers }

    /// Whether any client is connected to this event loop.
    var hasClients: Bool { !clients.isEmpty }
}

// MARK: What requests of clients look up

extension Broker {
    /// The partitions of a topic that are hosted here; a connection's last topic is found at once.
    func hostedTopic(_ name: String, _ connection: KafkaConnection) -> HostedTopic? {
        if let cached = connection.cachedTopic, cached.generation == shard.table.generation,
            cached.topic.name == name
        {
            return cached.topic
        }
        guard let topic = shard.table.topic(named: name) else { return nil }
        connection.cachedTopic = (topic, shard.table.generation)
        return topic
    }

    /// Why a partition that is not hosted here cannot be used: it lives elsewhere, or nowhere.
    func absenceError(_ topic: String, _ partition: Int32) -> KafkaError {
        metadata.holds(topic, partition) || !metadata.isConfirmed
            ? .notLeaderOrFollower : .unknownTopicOrPartition
    }

    /// The error for a topic that this broker does not know.
    ///
    /// Before it has heard from a controller it cannot be sure, so it lets clients try again.
    var unknownTopicError: KafkaError {
        metadata.isConfirmed ? .unknownTopicOrPartition : .leaderNotAvailable
    }

    /// This machine's clock.
    var unixMilliseconds: Int64 { shard.unixMilliseconds }
}
