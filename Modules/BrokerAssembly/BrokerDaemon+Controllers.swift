import BrokerServer
import Daemon
import DaemonAssembly
import Disk
import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import RaftLog
import ServiceLifecycle
import Settings

/// The state of a data directory's groups at the start, as far as the controllers need it.
struct RecoveredGroups: Sendable {
    private(set) var count = 0
    /// Whether any of them may have lost entries.
    private(set) var hasSuspect = false
    /// Whether all of them may have lost entries, not counting groups with a single voter.
    private(set) var areAllSuspect = true
    /// The broker whose replicas they are; nil without any.
    private(set) var owner: BrokerID?

    /// There are none yet.
    init() {}

    /// Looks at groups, on their event loop.
    static func look(at logs: [GroupLog]) -> [DirectoryID: RecoveredGroups] {
        logs.reduce(into: [:]) { groups, log in
            var found = RecoveredGroups()
            found.count = 1
            found.hasSuspect = log.isSuspect
            found.areAllSuspect = log.isSuspect || log.isSoleVoter
            found.owner = log.identity.node.broker
            groups[log.directoryID, default: RecoveredGroups()].add(found)
        }
    }

    /// Adds further groups.
    mutating func add(_ other: RecoveredGroups) {
        count += other.count
        hasSuspect = hasSuspect || other.hasSuspect
        areAllSuspect = areAllSuspect && other.areAllSuspect
        owner = owner ?? other.owner
    }
}

// The connection to the controllers: registration, heartbeats and their orders.
extension BrokerDaemon {
    /// How long the controllers may take to say whether this broker belongs to the cluster.
    ///
    /// After a kill and a quick restart, the answer comes only when the old process has timed out.
    private static let admissionMax = Duration.seconds(5)

    func controllerLink(
        _ directories: BrokerDirectories,
        _ groups: [DirectoryID: RecoveredGroups],
        _ state: BrokerStateFile,
        _ orders: OrderGate
    ) -> ControllerLink {
        var configuration = ControllerLink.Configuration(
            broker: settings.brokerID,
            controllers: common.controllers,
            registration: RegisterBrokerRequest(
                clientHost: settings.advertised.client.host,
                clientPort: Int32(clamping: settings.advertised.client.port),
                peerAddress: settings.advertised.peer.description,
                directoryID: directories.first.log.directoryID,
                session: common.session,
                rack: settings.rack,
                featureLevel: FeatureLevel.newest,
                missingDirectories: directories.missing.isEmpty
                    ? nil : directories.missing.map(\.id),
                listeners: listenerAddresses
            )
        )
        configuration.adopt = { [common] cluster in
            for directory in directories.all { try directory.log.adopt(cluster) }
            common.nameInJournal(cluster)
        }
        configuration.orders = orders
        configuration.logAge = Self.logAge(of: directories.first, groups)
        configuration.acceptance = directories.first.acceptance
        let further = directories.further.map { ($0, Self.logAge(of: $0, groups)) }
        configuration.furtherLogs = {
            further.map { directory, age in
                FurtherLog(
                    id: directory.log.directoryID,
                    age: age(),
                    acceptance: directory.acceptance
                )
            }
        }
        configuration.rejected = { [common] in common.control.fail(.config, reason: $0) }
        configuration.removed = { [self] reason in
            // A broker that is removed while it serves was decommissioned: that is no failure.
            guard isServing else { return common.control.fail(.config, reason: reason) }
            common.control.stop(reason: reason)
        }
        var options = common.callOptions()
        // No heartbeats go out while a call waits for a dead machine, so the wait must be short.
        options.connectTimeout = min(options.connectTimeout, configuration.patience)
        return ControllerLink(
            configuration,
            state: state,
            logger: common.logger
        ) { [common, options] caller, limit in
            var options = options
            if let limit { options.deadline = min(options.deadline, limit) }
            return common.communicator(caller, options)
        }
    }

    /// Registers with the controllers and sends heartbeats, until the daemon stops.
    public func followControllers() async {
        guard let parts = try? recovered.get() else { return }
        await cancelWhenGracefulShutdown { [self] in
            async let disks: Void = followFailedDirectories(parts.broker)
            await parts.link.run(for: parts.broker)
            await disks
        }
    }

    /// Waits a short while for the controllers to say whether this broker belongs to the cluster.
    ///
    /// So no daemon calls itself ready under another broker's number, or serves a replica that was
    /// given up while it was away. Without controllers a broker serves what it has.
    func waitForAdmission(_ link: ControllerLink, of broker: BrokerReference) async throws {
        let end = ContinuousClock.now + Self.admissionMax
        while !link.isAlone, .now < end {
            if link.admission == .member, await broker.hasHeardMetadata { return }
            if case .rejected(let refusal) = link.admission, refusal.endsDaemon {
                throw DaemonFailure(status: .config, reason: refusal.message)
            }
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Accepts only orders that carry this broker's key.
    ///
    /// The controllers get the key when the broker calls them; it is new at each start.
    func orderGate(_ state: BrokerStateFile) -> OrderGate {
        var random = SystemRandomNumberGenerator()
        return OrderGate(
            key: OrderKey(using: &random),
            newest: state.controllerEpoch,
            store: state
        )
    }

    /// Where another broker is, as the metadata or the groups that it shares with this one say.
    static func place(
        of role: SenderRole,
        _ id: Int32,
        _ broker: BrokerReference
    ) async -> PeerPlace {
        // Controllers give orders, which are known by their key, and ask who is here.
        guard role == .broker else { return .nowhere }
        guard let address = await broker.peerAddress(of: BrokerID(id)) else { return .nowhere }
        return .at([address])
    }

    // MARK: Older copies of a data directory

    /// How much was written to a data directory: the controllers detect older copies by it.
    ///
    /// - Parameter groups: all of them, as they were found.
    private static func logAge(
        of directory: BrokerDirectories.Opened,
        _ groups: [DirectoryID: RecoveredGroups]
    ) -> @Sendable () -> LogAge {
        let (log, acceptance) = (directory.log, directory.acceptance)
        let found = groups[log.directoryID] ?? RecoveredGroups()
        // Damage to the end of the log may have cost the last frames. Then all these groups are
        // suspect, until the others have filled them again.
        let hasLost = log.damage != nil || found.hasSuspect
        let isDamaged = hasLost && found.areAllSuspect
        return {
            var age = LogAge(
                found: log.framesFound,
                reached: log.framesWritten,
                acceptance: acceptance
            )
            if isDamaged { age.isDamaged = true }
            return age
        }
    }
}
