import BrokerServer
import Daemon
import DaemonAssembly
import InterBroker
import InterBrokerProtocol
import Model
import NIOCore
import RaftHost
import RaftLog
import RaftTransport
import Settings
import Systemd

/// What belongs to one event loop of the broker, before its groups start.
private struct ShardParts: Sendable {
    let shard: RaftShard
    let logs: NIOLoopBound<[GroupLog]>
    let manager: NIOLoopBound<RaftManager>
    let broker: NIOLoopBound<Broker>
    let controllers: NIOLoopBound<LinkAccess>
}

// The log is opened, and what lives on the event loops is built: one after the other.
extension BrokerDaemon {
    /// Opens the logs, makes a broker on each event loop, connects them, and starts their groups.
    func open(_ state: BrokerStateFile) async throws -> Parts {
        let shards = RaftShard.all(shardMap)
        let (directories, logs) = try await openLogs(state, shards)
        var groups: [DirectoryID: RecoveredGroups] = [:]
        for logs in logs {
            let more = try await logs.eventLoop.submit { RecoveredGroups.look(at: logs.value) }
                .get()
            for (id, found) in more { groups[id, default: RecoveredGroups()].add(found) }
        }
        let count = groups.values.reduce(0) { $0 + $1.count }
        try refuseForeign(directories, groups)
        let orders = orderGate(state)
        let link = controllerLink(directories, groups, state, orders)
        let limits = SharedLimits(brokerOptions(directories))
        limits.awaitClusterTime()
        var parts: [ShardParts] = []
        for (shard, logs) in zip(shards, logs) {
            let first = parts.first?.controllers
            let made = try await logs.eventLoop.submit { [self] in
                let controllers = LinkAccess(link: link, eventLoop: logs.eventLoop, first: first)
                return makeBroker(shard, directories, logs, state, controllers, limits)
            }.get()
            parts.append(made)
        }
        let broker = try await BrokerReference(joining: parts.map(\.broker))
        let transport = try await connect(parts, state)
        let raft = RaftParts(directories.all.map(\.log), parts.map(\.manager), transport)
        let whole = Parts(raft: raft, state: state, broker: broker, link: link, orders: orders)
        var started = 0
        for part in parts {
            do { started += try await start(part, directories, after: started, of: count) } catch {
                abandoned.set(whole)
                await raft.stopGroups()
                throw await startError(error, directories, state)
            }
        }
        ProcessTuning.releaseFreeMemory()
        return whole
    }

    /// Opens the data directories, and reads on each event loop the logs of its groups.
    private func openLogs(
        _ state: BrokerStateFile,
        _ shards: [RaftShard]
    ) async throws -> (BrokerDirectories, [NIOLoopBound<[GroupLog]>]) {
        let loops = common.loops
        let (directories, first, known) = try await loops[0].submit { [self] in
            let (directories, logs, known) = try openDirectories(state)
            return (directories, NIOLoopBound(logs, eventLoop: loops[0]), known)
        }.get()
        // A new data directory must be noted before any replica is put there.
        try await state.save(known)
        var logs = [first]
        for shard in shards.dropFirst() {
            let loop = loops[shard.number]
            do {
                let more = try await loop.submit { [common] in
                    let logs = try directories.all.flatMap { directory in
                        do { return try common.openLogs(directory.log, of: shard) } catch {
                            throw UnreadableDirectory(id: directory.log.directoryID, reason: error)
                        }
                    }
                    return NIOLoopBound(logs, eventLoop: loop)
                }.get()
                logs.append(more)
            } catch {
                throw await startError(error, directories, state)
            }
        }
        return (directories, logs)
    }

    /// Builds what lives on one event loop.
    private func makeBroker(
        _ shard: RaftShard,
        _ directories: BrokerDirectories,
        _ logs: NIOLoopBound<[GroupLog]>,
        _ state: BrokerStateFile,
        _ controllers: LinkAccess,
        _ limits: SharedLimits
    ) -> ShardParts {
        let loop = logs.eventLoop
        var hostOptions = RaftHostOptions()
        hostOptions.sparesProducers = true
        hostOptions.catchUpBytesPerSecond = settings.catchUpBytesPerSecond
        let manager = common.makeManager(
            directories.first.log,
            further: directories.further.map(\.log),
            of: shard,
            on: loop,
            options: hostOptions
        )
        let broker = Broker(
            options: brokerOptions(directories),
            limits: limits,
            clusterID: state.clusterID,
            manager: manager,
            // The first shard keeps the metadata, and gives them to the others.
            journal: shard.number == 0 ? journal(on: loop) : nil,
            controllers: controllers,
            brokers: brokerLink(state, on: loop),
            metrics: BrokerMetrics(),
            logger: common.logger
        )
        return ShardParts(
            shard: shard,
            logs: logs,
            manager: NIOLoopBound(manager, eventLoop: loop),
            broker: NIOLoopBound(broker, eventLoop: loop),
            controllers: NIOLoopBound(controllers, eventLoop: loop)
        )
    }

    /// The way to the other brokers, for requests such as markers and verifications.
    ///
    /// They answer within two seconds. After a timeout the call is repeated.
    private func brokerLink(_ state: BrokerStateFile, on loop: any EventLoop) -> BrokerLink {
        var options = common.callOptions(deadline: min(settings.peers.deadline, .seconds(5)))
        options.connectTimeout = min(options.connectTimeout, .seconds(2))
        return BrokerLink(eventLoop: loop) { [common, options] in
            let caller = InterBrokerCaller(
                role: common.role,
                id: common.id,
                clusterID: state.clusterID
            )
            return common.communicator(caller, options)
        }
    }

    private func journal(on loop: any EventLoop) -> MetadataJournal {
        MetadataJournal(
            directory: settings.dataDirectory,
            files: common.files,
            executor: common.threads.keeper,
            eventLoop: loop,
            logger: common.logger
        )
    }

    /// Connects the managers of all event loops to the other brokers.
    private func connect(
        _ parts: [ShardParts],
        _ state: BrokerStateFile
    ) async throws -> NIOLoopBound<StreamTransport> {
        let (loops, first) = (common.loops, parts[0].broker)
        let (transport, links) = try await loops[0].submit { [self] in
            let broker = first.value
            let transport = common.makeTransport(
                clusterID: { state.clusterID },
                options: { $0.catchUpBytesMax = self.settings.catchUpQueueBytes },
                addressOf: { [unowned broker] in broker.peerAddress(of: BrokerID($0)) }
            )
            let links = transport.links(to: shardMap, on: loops)
            return (NIOLoopBound(transport, eventLoop: loops[0]), links)
        }.get()
        for (part, link) in zip(parts, links) {
            try await part.manager.eventLoop.submit { link.connect(part.manager.value) }.get()
        }
        return transport
    }

    /// Starts the groups of one event loop, and its clock; returns how many groups it has.
    private func start(
        _ part: ShardParts,
        _ directories: BrokerDirectories,
        after started: Int,
        of total: Int
    ) async throws -> Int {
        try await part.broker.eventLoop.submit { [self] in
            let (broker, manager) = (part.broker.value, part.manager.value)
            try broker.recover(part.logs.value) { [common] count in
                // Without this news systemd would end a long start.
                common.progress.step("started \(started + count) of \(total) groups")
            }
            if part.shard.number == 0 {
                manager.onTick { [self, unowned broker] count in
                    // The status is shown only when all shards have started.
                    if count % 2 == 0, recovered.parts != nil { showStatus(broker) }
                }
            }
            common.startTicking(
                manager,
                of: part.shard,
                further: directories.further.map(\.disk)
            )
            return part.logs.value.count
        }.get()
    }
}
