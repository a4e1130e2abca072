import ActivityLog
import Controller
public import Daemon
import DaemonAssembly
import InterBroker
import InterBrokerProtocol
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import RaftTransport
public import Settings

/// The parts of controllerd, and the steps that start and stop them.
///
/// `Tools/controllerd` lists the steps in their order.
/// - Thread: any.
public final class ControllerDaemon: Sendable {
    let common: CommonParts<ControllerSettings>
    let store: MetadataStore
    let clock = SystemControllerClock()
    let status: ControllerStatus
    let events: AsyncStream<ControllerEvent>
    private let eventSink: AsyncStream<ControllerEvent>.Continuation
    let recovered = Recovered<Parts>()

    var settings: ControllerSettings { common.settings }

    /// What exists once the data directory is recovered.
    struct Parts: Sendable {
        let raft: RaftParts
        let machine: NIOLoopBound<MetadataStateMachine>
        let controller: ClusterController
        /// Whether the metadata group was found on disk.
        let isRecovered: Bool
    }

    /// Starts the threads; nothing is read or bound yet.
    public init(_ start: DaemonStart<ControllerSettings>) {
        common = CommonParts(
            start,
            role: .controller,
            id: start.settings.controllerID.rawValue,
            threads: .controller()
        )
        store = MetadataStore(historyBytesMax: start.settings.changeHistoryBytes)
        status = ControllerStatus(start.settings.controllerID, store)
        (events, eventSink) = AsyncStream.makeStream(of: ControllerEvent.self)
    }

    /// Starts the services from top to bottom, and stops them from bottom to top.
    public func run(_ services: [DaemonService]) async -> ExitStatus {
        await common.run(services, status: { self.status.line }, stopObstacle: stopObstacle)
    }

    // MARK: Health

    /// The service that answers `/health` and `/metrics`.
    public var console: DaemonService { common.console { self.status.healthReport } }

    /// Lets `/health` say that all services have started.
    public func markServing() { status.isServing = true }

    // MARK: Log recovery

    /// Opens the data directory and starts the Raft group of the metadata, if it is there.
    public func recover() async throws {
        try common.makeDataDirectory()
        if RecoveredController.isUnfinished(settings.dataDirectory, files: common.files) {
            throw DaemonFailure(status: .storage, reason: "a recovery was cut short: \(recovery)")
        }
        let loop = common.group.next()
        let parts = try await loop.submit { [self] in try open(loop) }.get()
        recovered.set(parts)
    }

    /// Opens the log and builds everything that lives on the event loop.
    private func open(_ loop: any EventLoop) throws -> Parts {
        // Without the log nobody knows how many controllers there are, so both remedies are named.
        let remedy = """
            ; if there are other controllers, \(replacement); if this was the only one, \(recovery)
            """
        let (directory, logs) = try common.openLog(cluster: nil, remedy: remedy)
        let manager = common.makeManager(directory, on: loop)
        let machine = MetadataStateMachine(
            store: store,
            logger: common.logger,
            events: { [eventSink] in eventSink.yield($0) },
            failed: { [common] in common.control.fail(.software, reason: $0) }
        )
        let transport = connect(manager)
        let controller = makeController(manager, machine, transport)
        let log = logs.first { $0.identity.group == .metadata }
        setAddresses(from: log?.identity)
        if let log {
            if let reason = Self.refusal(ofData: log.identity.node, by: settings.controllerID) {
                throw DaemonFailure(status: .config, reason: "\(settings.dataDirectory) \(reason)")
            }
            if let cluster = directory.cluster {
                store.setClusterID(cluster)
                common.nameInJournal(cluster)
            }
            do {
                try manager.recover(log, stateMachine: machine) {
                    common.progress.step("replaying the metadata log")
                }
            } catch {
                guard case .readRefused(let reason) = error else { throw error }
                throw DaemonFailure(status: .storage, reason: reason)
            }
            if let reason = damage(manager) {
                throw DaemonFailure(status: .storage, reason: reason)
            }
            store.setNode(log.identity.node)
            campaignIfAlone(manager)
        }
        watch(manager, controller)
        return Parts(
            raft: RaftParts(manager, transport),
            machine: NIOLoopBound(machine, eventLoop: loop),
            controller: controller,
            isRecovered: log != nil
        )
    }

    private func connect(_ manager: RaftManager) -> StreamTransport {
        common.connect(
            manager,
            clusterID: { [store] in store.clusterID },
            addressOf: { [store] in store.nextAddress(of: ControllerID($0)) }
        )
    }

    private func makeController(
        _ manager: RaftManager,
        _ machine: MetadataStateMachine,
        _ transport: StreamTransport
    ) -> ClusterController {
        var configuration = ClusterController.Configuration(id: settings.controllerID)
        configuration.address = settings.advertised.peer.description
        configuration.brokerSilence = settings.brokerSilence
        configuration.missingDirectoryWait = settings.missingDirectoryWait
        configuration.raisesFeatureLevel = settings.autoUpgradeFeatures
        configuration.firstLevelWait = .seconds(1)
        configuration.partitionsPerBrokerMax = settings.partitionsPerBrokerMax
        configuration.changeHistoryDays = settings.changeHistoryDays
        configuration.commonSettings = settings.commonSettings
        configuration.certificates = { [common] in common.certificates.reports }
        return ClusterController(
            configuration,
            store: store,
            proposer: RaftMetadataProposer(
                manager: manager,
                stateMachine: machine,
                clock: clock,
                session: { [weak transport] in transport?.session(of: $0) }
            ),
            clock: clock,
            logger: common.logger
        ) { [common] caller, deadline in
            common.communicator(caller, common.callOptions(deadline: deadline))
        }
    }

    /// Looks once a second at what the metadata, the disk and the controller say.
    private func watch(_ manager: RaftManager, _ controller: ClusterController) {
        let probeController = common.progress.probing("controller") { job in
            Task {
                await controller.answer()
                job()
            }
        }
        manager.onTick { [self, unowned manager] count in
            guard count % 10 == 0 else { return }
            if let reason = damage(manager) { common.control.fail(.storage, reason: reason) }
            if manager.replica(.metadata)?.lookForStall() == true {
                // It would go on voting and seem healthy. A start applies the log anew.
                let reason = """
                    committed changes of the metadata were not applied for a minute; see whether \
                    the disk of \(settings.dataDirectory) answers: dmesg; iostat -x 1
                    """
                common.control.fail(.software, reason: reason)
            }
            status.look(atWrite: manager.directory.runningWrite)
            status.look(
                atRead: manager.directory.runningRead,
                isFailing: manager.replica(.metadata)?.failsToRead == true
            )
            if status.hasHangingRead {
                manager.leaveHangingReads(in: manager.directory.directoryID)
            }
            store.hasRefusedSettings = common.hasRefusedSettings
            status.update(manager.diskState)
            probeController()
        }
        common.startTicking(manager)
    }

    /// Stops the Raft group and closes the data directory.
    public func closeLog() async { await recovered.parts?.raft.close() }

    /// Lets another controller lead; waits a short while for it.
    public func moveLeadershipAway() async {
        await recovered.parts?.raft.moveLeadersAway(within: .seconds(2))
    }

    // MARK: Peers

    /// The service that answers brokers and other controllers.
    public var peerListener: DaemonService { common.peerListener(peerRequests) }

    /// The requests that other daemons may send, and the checks that they must pass first.
    private func peerRequests(_ access: PeerAccess) async throws -> PeerRequests {
        let parts = try recovered.get()
        let streams = try await parts.raft.streams()
        let table = requestConfigs(
            id: settings.controllerID,
            directoryID: parts.raft.directory.directoryID,
            controller: parts.controller,
            store: store,
            events: common.events.texts,
            certificates: { [common] in common.certificates.reports }
        )
        var checks = PeerChecks(
            allowList: access.allowList,
            networks: access.networks,
            role: common.role,
            id: common.id,
            clusterID: { [store] in store.clusterID },
            isKnownPeer: { [store] role, id in
                role == .broker ? id >= 0 : store.controllers.contains { $0.id == id }
            },
            placeOf: { [store] role, id in store.place(of: role, id) }
        )
        checks.members = { [store] in store.peerAddresses }
        return PeerRequests(table + [RequestConfig(raftStream: streams)], checks: checks)
    }
}
