public import InterBroker
public import InterBrokerProtocol
public import Logging
import Metadata
public import Model
import Telemetry

/// What controllerd does while it leads: watches brokers, places topics, gives orders to brokers.
///
/// - Thread: any; an actor. It never blocks, and cancels every task that it starts when it stops
///   leading.
/// - Invariant: `leaderState` is set exactly while this controller is the confirmed leader, as far
///   as it has received the events.
public actor ClusterController {
    /// Makes a communicator for a caller; the duration limits a whole call, nil uses the settings.
    public typealias MakeCommunicator =
        @Sendable (InterBrokerCaller, Duration?) -> any InterBrokerCommunicator

    /// What the controller needs to know.
    public struct Configuration: Sendable {
        /// This controller.
        public var id: ControllerID
        /// The address that this controller advertises to its peers; none.
        public var address: String?
        /// How long a broker may be silent before it counts as offline; 3 s.
        public var brokerSilence: Duration = .seconds(3)
        /// How long a data directory that a broker misses may come back before its replicas are
        /// replaced; 10 min.
        public var missingDirectoryWait: Duration = .seconds(600)
        /// The most replicas that one broker may hold after a request has added some; 4,000.
        public var partitionsPerBrokerMax = 4_000
        /// How long a push of metadata may take; 1 s, more after a failure or with many leaders.
        public var pushTimeout: Duration = .seconds(1)
        /// How long a request about topics may wait for leaders; 25 s, less than a call's 30 s.
        public var topicWaitMax: Duration = .seconds(25)
        /// How long a response waits until all brokers have the new metadata; 1 s.
        public var announceWaitMax: Duration = .seconds(1)
        /// How many orders are sent over one connection; 128.
        public var ordersPerCallMax = 128
        /// For how many days the controllers know who changed what; 90.
        public var changeHistoryDays = 90
        /// Whether the feature level is raised as soon as every daemon knows the next one.
        public var raisesFeatureLevel = true
        /// How long the first brokers of a new cluster wait for its feature level; not at all.
        public var firstLevelWait: Duration = .zero
        /// The settings that all controllers should share, as they are told to others; none.
        public var commonSettings: [String: String] = [:]
        /// The certificates that this daemon uses at present; none.
        public var certificates: @Sendable () -> [CertificateReport] = { [] }

        /// Describes a controller.
        public init(id: ControllerID) { self.id = id }
    }

    /// What a leader keeps in memory beside the metadata.
    ///
    /// It is lost when the controller stops leading.
    struct LeaderState {
        let epoch: ControllerEpoch
        var tracker: BrokerTracker
        var leaders = LeaderTable()
        var formerTerms = FormerTerms()
        var pushes = PushTable()
        var orders = PendingOrders()
        /// Missing replicas that have been logged already.
        var missing: Set<ReplicaReference> = []
        /// Brokers whose state is being changed by a command that is not committed yet.
        var changing: Set<BrokerID> = []
        /// Groups whose new members are being committed.
        var settling: Set<RaftGroupID> = []
        /// Brokers that have announced their stop: their silence is not logged as a failure.
        var leaving: Set<BrokerID> = []
        /// Brokers that have called this leader.
        ///
        /// Only they accept orders from it.
        var callers: [BrokerID: Caller] = [:]
        /// Daemons that registered with the number of a broker that may still be running.
        var idClaims: [BrokerID: IDClaim] = [:]
        /// Data directories that were admitted although they are older copies, and the sessions of
        /// their brokers.
        var acceptedCopies: [DirectoryID: SessionID] = [:]
        /// Data directories that brokers miss, and that may come back.
        var awaited = AwaitedDirectories()
        /// Until when another machine may take the number of a broker that was released by a
        /// command.
        ///
        /// The metadata keep the released numbers. A new leader starts the time again.
        var released: [BrokerID: Duration] = [:]
        var needsPlan = true
        /// The brokers whose last heartbeat said that all their disks are full.
        var fullBrokers: Set<BrokerID> = []
        /// Brokers whose full directories are being committed.
        var recordingDisks: Set<BrokerID> = []
        /// Those for which this has failed the last time; the journal has said so.
        var unrecordedDisks: Set<BrokerID> = []
        /// The session of each broker's last heartbeat: a registration says nothing of disks.
        var diskReporters: [BrokerID: SessionID] = [:]
        /// The moves that wait at lost records, by the last heartbeats of their leaders.
        var waitingMoves: [BrokerID: Set<RaftGroupID>] = [:]
        /// Whether moves that give topics more copies are being committed.
        var isAddingCopies = false
        /// Whether moves away from decommissioned brokers are being committed.
        var isEmptyingBrokers = false
        /// Topics for which more copies have been logged already.
        var topicsWithNewCopies: Set<TopicID> = []
        /// Whether the lack of room for more copies has been logged already.
        var hasLoggedNoRoom = false
        var quorum = QuorumWatch()
        var features = FeatureWatch()
        var machines = MachineWatch()
        var brokerStops: StopQueue
        var controllerStops: StopQueue

        init(epoch: ControllerEpoch, silence: Duration, now: Duration) {
            self.epoch = epoch
            tracker = BrokerTracker(silence: silence, now: now)
            brokerStops = StopQueue(now: now)
            controllerStops = StopQueue(now: now)
        }
    }

    /// A broker that has called this leader.
    struct Caller: Equatable {
        /// The key that orders to it must carry; nil for older releases, which need none.
        let key: OrderKey?
    }

    /// A daemon that registered with the number of a broker that may still be running.
    struct IDClaim {
        let session: SessionID
        let since: Duration
    }

    let configuration: Configuration
    let store: MetadataStore
    let proposer: any MetadataProposer
    let clock: any ControllerClock
    let logger: Logger
    let metrics: ControllerMetrics
    private let makeCommunicator: MakeCommunicator
    var random: any RandomNumberGenerator & Sendable
    var leaderState: LeaderState?
    private(set) var tasks: [UInt64: Task<Void, Never>] = [:]
    private var nextTask: UInt64 = 0
    private(set) var waiters: [Waiter] = []
    /// The turns that are taken, and who waits for each.
    var turns: [Turn: [CheckedContinuation<Void, Never>]] = [:]
    /// How many requests are creating or deleting topics, one after another.
    var topicRequestCount = 0
    /// The plan that was asked for last; the next one waits for it.
    var lastPlan: Task<ControllerBalanceClusterResponse, Never>?

    /// Makes a controller; `run` gives it events and time.
    public init(
        _ configuration: Configuration,
        store: MetadataStore,
        proposer: any MetadataProposer,
        clock: any ControllerClock,
        random: any RandomNumberGenerator & Sendable = SystemRandomNumberGenerator(),
        metrics: ControllerMetrics = ControllerMetrics(),
        logger: Logger,
        makeCommunicator: @escaping MakeCommunicator
    ) {
        self.configuration = configuration
        self.store = store
        self.proposer = FeatureGate(log: proposer, store: store)
        self.clock = clock
        self.random = random
        self.logger = logger
        self.metrics = metrics
        self.makeCommunicator = makeCommunicator
    }

    /// Runs until its task is cancelled: handles the state machine's events, and ticks.
    public func run(_ events: AsyncStream<ControllerEvent>) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for await event in events { await self.handle(event) }
            }
            group.addTask { await self.keepTicking() }
            await group.waitForAll()
        }
        endLeadership()
    }

    private func keepTicking() async {
        while !Task.isCancelled {
            let former = clock.now
            tick()
            try? await clock.sleep(for: Self.tickInterval)
            leaderState?.tracker.noteTick(at: clock.now, after: former)
        }
    }

    /// Does nothing.
    ///
    /// A watchdog calls it to see whether the actor still answers.
    public func answer() {}

    /// The time between two ticks; 50 ms.
    static let tickInterval = Duration.milliseconds(50)

    // MARK: Leadership

    /// Handles an event of the state machine.
    func handle(_ event: ControllerEvent) {
        switch event {
        case .leadership(let leadership): handle(leadership)
        case .applied(let effects, let change): handle(effects, change)
        }
    }

    private func handle(_ leadership: ControllerLeadership) {
        metrics.show(store.metadata)
        if let leaderState, !leadership.isConfirmed || leadership.epoch != leaderState.epoch {
            endLeadership()
        }
        guard leadership.isConfirmed, leaderState == nil else { return }
        LogLines.leadershipBegan(configuration.id, leadership.epoch, logger)
        leaderState = LeaderState(
            epoch: leadership.epoch,
            silence: configuration.brokerSilence,
            now: clock.now
        )
        leaderState?.tracker.untold = Set(store.metadata.brokers.map(\.id))
        metrics.isLeader.set(1)
        for topic in store.metadata.topics where !topic.name.isInternal {
            LogLines.configsWithoutEffect(topic, logger)
        }
        if store.metadata.clusterID == nil, let cluster = store.clusterID {
            startTask { await $0.commit(.setClusterID(cluster)) }
        }
        tick()
    }

    private func endLeadership() {
        guard let leaderState else { return }
        LogLines.leadershipEnded(configuration.id, leaderState.epoch, logger)
        self.leaderState = nil
        store.leaders = LeaderTable()
        metrics.isLeader.set(0)
        showLeaderMetrics()
        for task in tasks.values { task.cancel() }
        for waiter in waiters { waiter.continuation.resume(returning: false) }
        waiters = []
    }

    /// The leader's state; throws a refusal that names the leader if this controller does not lead.
    func requireLeaderState() throws(Refusal) -> LeaderState {
        if let leaderState { return leaderState }
        throw notLeading()
    }

    /// Throws a refusal that names the leader if this controller does not lead.
    func requireLeadership() throws(Refusal) { _ = try requireLeaderState() }

    func notLeading() -> Refusal {
        let leadership = store.leadership
        let leader = leadership.leader.flatMap { id in
            // This controller is not ready yet, so the sender must not be sent back to it.
            id == configuration.id ? nil : id
        }
        let address = leader.flatMap { store.address(of: $0) }
        return .notControllerLeader(leaderID: leader, leaderAddress: address)
    }

    // MARK: Events

    private func handle(_ effects: [Effect], _ change: ChangeRecord?) {
        metrics.show(store.metadata)
        if let change { forgetOldChanges(change) }
        guard leaderState != nil else { return }
        let metadata = store.metadata
        let logger = change.map { LogLines.audit($0, self.logger) } ?? self.logger
        if let change { LogLines.changed(change, logger) }
        for effect in effects { handle(effect, metadata, logger) }
        reconcile()
        push()
        checkWaiters()
    }

    /// - Parameter logger: names the user who wanted it, if there is one.
    private func handle(_ effect: Effect, _ metadata: ClusterMetadata, _ logger: Logger) {
        switch effect {
        case .brokerRegistered(let id, isNewRun: true):
            leaderState?.leaving.remove(id)
            leaderState?.tracker.restarted(id, at: clock.now)
            leaderState?.pushes.restarted(id)
            leaderState?.needsPlan = true
            if let broker = metadata.broker(id) {
                LogLines.brokerRegistered(broker, logger)
                checkDirectory(of: broker, metadata)
            }
        case .brokerOnline(let id):
            LogLines.brokerOnline(id, logger)
            leaderState?.released[id] = nil
            leaderState?.orders.forgetFailures(id)
            leaderState?.needsPlan = true
        case .brokerOffline(let id):
            if leaderState?.leaving.remove(id) != nil {
                LogLines.brokerStopped(id, logger)
            } else {
                LogLines.brokerOffline(id, logger)
            }
            leaderState?.needsPlan = true
        case .brokerReleased(let id):
            if let broker = metadata.broker(id) { LogLines.brokerReleased(broker, logger) }
        case .brokerKept(let id):
            LogLines.brokerKept(id, logger)
            leaderState?.released[id] = nil
        case .brokerLeaving, .brokerStays, .brokerRemoved:
            LogLines.decommission(effect, logger)
            leaderState?.needsPlan = true
        case .topicDeleted(let topic):
            for info in topic.partitions {
                let term = leaderState?.leaders.leader(of: info.group)?.term ?? 0
                leaderState?.formerTerms.note(term, of: topic.name)
                leaderState?.leaders.forget(info.group)
                leaderState?.pushes.forget(info.group)
            }
            leaderState?.needsPlan = true
        case .tombstoneRemoved(let group): LogLines.deletionConfirmed(group, logger)
        case .topicCreated, .partitionsCreated, .topicConfigured: leaderState?.needsPlan = true
        case .featureLevelRaised(let level): LogLines.featureLevelRaised(level, logger)
        case .controllerPlaced(let replica): LogLines.controllerPlaced(replica, logger)
        case .controllerVotes(let replica): LogLines.controllerVotes(replica, logger)
        case .controllerLeaving(let id): LogLines.controllerLeaving(id, logger)
        case .controllerRemoved(let replica): LogLines.controllerRemoved(replica, logger)
        case .controllerMoved(let replica): LogLines.controllerMoved(replica, logger)
        default: handleReassignment(effect, metadata, logger)
        }
    }

    private func handleReassignment(
        _ effect: Effect,
        _ metadata: ClusterMetadata,
        _ logger: Logger
    ) {
        switch effect {
        case .reassignmentChanged(let group):
            if let partition = metadata.partition(group) {
                LogLines.reassignmentChanged(partition, logger)
            }
        case .reassignmentFinished(let group):
            if let partition = metadata.partition(group) {
                LogLines.reassignmentFinished(partition, logger)
            }
        case .replicaReplaced(let lost, let node):
            if let partition = metadata.partition(lost.group) {
                LogLines.replicaReplaced(lost.node, by: node, of: partition, logger)
            }
        case .partitionEmptied(let group):
            if let partition = metadata.partition(group) {
                LogLines.partitionEmptied(partition, logger)
            }
        case .replicasRemoved, .replicasPurged: break
        default: return
        }
        leaderState?.needsPlan = true
    }

    private func checkDirectory(of broker: BrokerInfo, _ metadata: ClusterMetadata) {
        let replicas = metadata.partitions(on: broker.id).flatMap { partition in
            partition.info.desired.filter { $0.broker == broker.id && !broker.has($0.directoryID) }
        }
        let missing = replicas.count { broker.misses($0.directoryID) }
        let lost = replicas.count - missing
        if lost > 0 { LogLines.directoryReplaced(broker.id, replicas: lost, logger) }
        if missing > 0 {
            let wait = configuration.missingDirectoryWait
            LogLines.directoryMissing(broker.id, replicas: missing, wait: wait, logger)
        }
    }

    /// Starts everything that has become due.
    func tick() {
        guard let leaderState else { return }
        let now = clock.now
        for run in leaderState.tracker.silent(in: store.metadata, at: now) { markOffline(run) }
        store.leaders = leaderState.leaders
        watchReleases()
        watchLogs()
        if leaderState.orders.hasRetryDue(at: now) { self.leaderState?.needsPlan = true }
        watchControllers()
        watchFeatures()
        watchMachines()
        reconcile(isTick: true)
        push()
        checkWaiters()
        showLeaderMetrics()
    }

    // MARK: Work

    /// Starts a task that is cancelled when this controller stops leading.
    ///
    /// The changes that it makes are noted as the cluster's own, not as those of a client's user.
    func startTask(_ work: @escaping @Sendable (ClusterController) async -> Void) {
        let number = nextTask
        nextTask += 1
        tasks[number] = Requester.$current.withValue(nil) {
            Task {
                await work(self)
                self.tasks[number] = nil
            }
        }
    }

    /// A communicator whose requests carry the epoch of this leader.
    ///
    /// - Parameter caller: the broker that gets an order; nil for questions to controllers.
    func communicator(
        _ leaderState: LeaderState,
        to caller: Caller? = nil,
        limit: Duration? = nil
    ) -> any InterBrokerCommunicator {
        let identity = InterBrokerCaller(
            role: .controller,
            id: configuration.id.rawValue,
            clusterID: store.clusterID,
            controllerEpoch: leaderState.epoch,
            orderKey: caller?.key
        )
        return makeCommunicator(identity, limit)
    }

    /// Commits a command.
    ///
    /// A failure is logged, and a later tick tries again.
    @discardableResult
    func commit(_ command: MetadataCommand) async -> [Effect]? {
        do {
            return try await proposer.propose(command)
        } catch {
            if leaderState != nil { LogLines.proposalFailed(command.name, "\(error)", logger) }
            return nil
        }
    }
}

// MARK: Waiting

extension ClusterController {
    /// A task that waits for a condition.
    struct Waiter {
        let deadline: Duration
        let isSatisfied: (ClusterMetadata, LeaderState) -> Bool
        let continuation: CheckedContinuation<Bool, Never>
    }

    /// Waits until the condition holds; false if the time is over or this controller stops leading.
    func wait(
        until deadline: Duration,
        _ isSatisfied: @escaping (ClusterMetadata, LeaderState) -> Bool
    ) async -> Bool {
        guard let leaderState else { return false }
        if isSatisfied(store.metadata, leaderState) { return true }
        guard clock.now < deadline else { return false }
        return await withCheckedContinuation { continuation in
            let waiter = Waiter(
                deadline: deadline,
                isSatisfied: isSatisfied,
                continuation: continuation
            )
            waiters.append(waiter)
        }
    }

    func checkWaiters() {
        guard let leaderState, !waiters.isEmpty else { return }
        let metadata = store.metadata
        let now = clock.now
        var rest: [Waiter] = []
        for waiter in waiters {
            if waiter.isSatisfied(metadata, leaderState) {
                waiter.continuation.resume(returning: true)
            } else if waiter.deadline <= now {
                waiter.continuation.resume(returning: false)
            } else {
                rest.append(waiter)
            }
        }
        waiters = rest
    }

    /// Waits for a short time until every online broker has the present metadata.
    func waitForBrokers(until limit: Duration) async {
        let version = store.version
        let deadline = min(limit, clock.now + configuration.announceWaitMax)
        push()
        _ = await wait(until: deadline) { metadata, leaderState in
            metadata.onlineBrokers.allSatisfy { leaderState.pushes.hasReached(version, $0.id) }
        }
    }
}
