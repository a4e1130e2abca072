public import Daemon
import Disk
import InterBroker
import InterBrokerProtocol
public import Model
public import NIOCore
public import RaftHost
public import RaftLog
public import RaftTransport
import Settings

// The log, the Raft groups on it, and their way to other daemons, in the order of the steps.
extension CommonParts {
    /// Makes the data directory unless it is there.
    public func makeDataDirectory() throws(DaemonFailure) {
        do throws(DiskError) {
            try files.makeDirectories(settings.dataDirectory)
        } catch {
            throw DaemonFailure(
                status: .ofStorage(error),
                reason: "cannot make the data directory: \(error). If its disk is not mounted, "
                    + "mount it first. The folder must belong to the user of the daemon"
            )
        }
    }

    /// Opens the data directory and recovers its groups; blocks.
    ///
    /// - Returns: the logs of the first shard's groups; the others call ``openLogs(_:of:)``.
    /// - Thread: the first event loop.
    /// - Parameters:
    ///   - shards: The event loops that the groups belong to.
    ///   - cluster: The cluster that the daemon belongs to, if it knows.
    ///   - remedy: What helps when the whole directory is lost, as the end of a sentence.
    ///   - change: Changes what the settings say of the log.
    public func openLog(
        shards: ShardMap = .single,
        cluster: ClusterID?,
        remedy: String,
        options change: (inout RaftLogOptions) -> Void = { _ in }
    ) throws(DaemonFailure) -> (LogDirectory, [GroupLog]) {
        do throws(RaftLogError) {
            return try openLog(
                on: disk,
                shards: shards,
                cluster: cluster,
                options: change,
                onFailure: { [control] error in control.logFailed(error) }
            )
        } catch {
            var advice = error.isOfWholeDirectory ? remedy : ""
            if error.isOfIdentity {
                advice = "; put this one file back from a backup of this directory, even from an "
                advice += "old one, and start again. Without it the directory cannot be used"
                advice += remedy
            }
            // No consent helps against this read, or the error would name it.
            if case .disk(let failure) = error, failure.isUnreadable {
                advice = "; start again when the disk works. If that place is bad for ever, "
                advice += "the directory cannot be used\(remedy)"
            }
            throw DaemonFailure(
                status: .ofStorage(error),
                reason: "cannot open the log: \(error)\(advice)"
            )
        }
    }

    /// Opens one of several data directories and recovers its groups; blocks.
    ///
    /// - Parameters:
    ///   - first: The first one, if this is another; both share the memory for recent records.
    ///   - onFailure: Called once, on a thread of the disk, when a write or sync has failed: the
    ///     daemon is to end.
    public func openLog(
        on disk: DaemonDisk,
        besides first: LogDirectory? = nil,
        shards: ShardMap,
        cluster: ClusterID?,
        options change: (inout RaftLogOptions) -> Void = { _ in },
        onFailure: @escaping @Sendable (RaftLogError) -> Void
    ) throws(RaftLogError) -> (LogDirectory, [GroupLog]) {
        // Else the first file of the write-ahead log would fail as if the disk were full.
        if let room = try? disk.files.room(of: disk.path), room.bytesTotal == 0, room.bytesFree == 0
        {
            throw .roomUnknown(path: disk.path)
        }
        var options = RaftLogOptions()
        options.walFileBytes = settings.log.walFileBytes
        options.walFilesMax = settings.log.walFiles
        options.tailCacheBytes = settings.log.tailCacheBytes
        options.segmentBytesMax = settings.log.segmentBytes
        options.follow(diskLowPercent: settings.log.diskLowPercent)
        options.onSlowSync = { [logger] longest, count in
            let path = first == nil ? nil : disk.path
            StorageLogLines.slowSync(longest, count: count, in: path, logger)
        }
        options.onForbiddenRemoval = { [logger] path in StorageLogLines.notRemoved(path, logger) }
        change(&options)
        let threads = disk.threads
        var random = SystemRandomNumberGenerator()
        let (directory, logs) = try LogDirectory.open(
            path: disk.path,
            files: disk.files,
            writer: threads.writer,
            segments: threads.more?.segments,
            // Without a housekeeper the first reader does everything, and no other is used.
            reader: threads.reader,
            threads.more?.reader ?? threads.reader,
            housekeeper: threads.more?.housekeeper,
            options: options,
            shards: shards,
            besides: first,
            cluster: cluster,
            random: &random,
            progress: { [progress] text in progress.step(text) },
            onFailure: onFailure
        )
        if directory.hasTornEnd { StorageLogLines.truncated(logger) }
        StorageLogLines.damaged(directory, logger)
        return (directory, logs)
    }

    /// The logs of the groups that belong to a further shard; blocks.
    ///
    /// - Thread: the shard's event loop.
    public func openLogs(
        _ directory: LogDirectory,
        of shard: RaftShard
    ) throws(DaemonFailure) -> [GroupLog] {
        do throws(RaftLogError) {
            return try directory.logs(ofShard: shard.number)
        } catch {
            throw DaemonFailure(status: .ofStorage(error), reason: "cannot open the log: \(error)")
        }
    }

    /// Makes a manager without groups.
    ///
    /// - Parameter further: the data directories besides the first one.
    /// - Thread: `loop`.
    public func makeManager(
        _ directory: LogDirectory,
        further: [LogDirectory] = [],
        of shard: RaftShard = RaftShard(),
        on loop: any EventLoop,
        options: RaftHostOptions = RaftHostOptions()
    ) -> RaftManager {
        let manager = RaftManager(
            eventLoop: loop,
            directory: directory,
            further: further,
            shard: shard,
            options: options,
            random: SystemRandomNumberGenerator(),
            logger: logger
        )
        manager.storageFailed = { [control] error in control.logFailed(error) }
        return manager
    }

    /// Connects a manager to the other daemons of its kind; comes before its first group starts.
    ///
    /// For a process with one manager; the parameters are those of ``makeTransport``.
    /// - Thread: the manager's event loop.
    public func connect(
        _ manager: RaftManager,
        clusterID: @escaping @Sendable () -> ClusterID?,
        addressOf: @escaping (Int32) -> String?
    ) -> StreamTransport {
        let transport = makeTransport(clusterID: clusterID, addressOf: addressOf)
        for link in transport.links(to: .single, on: [manager.eventLoop]) { link.connect(manager) }
        return transport
    }

    /// Makes the way to the other daemons of this kind, which all shards use.
    ///
    /// - Parameters:
    ///   - clusterID: The daemon's cluster; nil while it belongs to none.
    ///   - change: Changes the limits of the transport.
    ///   - addressOf: A daemon's peer address, asked each time a stream is opened.
    /// - Thread: the first event loop.
    public func makeTransport(
        clusterID: @escaping @Sendable () -> ClusterID?,
        options change: (inout TransportOptions) -> Void = { _ in },
        addressOf: @escaping (Int32) -> String?
    ) -> StreamTransport {
        var options = TransportOptions()
        options.source = peerSource
        options.tls = peerTLS
        change(&options)
        return StreamTransport(
            eventLoop: loops[0],
            identity: RaftPeerIdentity(
                role: role,
                id: id,
                clusterID: clusterID,
                session: session
            ),
            options: options,
            logger: logger,
            addressOf: addressOf
        )
    }

    /// Starts the clock of all groups, which also feeds the watchdog and looks at the disk's room.
    ///
    /// The loop applies entries; the threads that write and read the log are probed from the first.
    ///
    /// - Parameter further: the disks of the manager's directories besides the first one, in their
    ///   order.
    /// - Thread: the manager's event loop.
    public func startTicking(
        _ manager: RaftManager,
        of shard: RaftShard = RaftShard(),
        further: [DaemonDisk] = []
    ) {
        let disks = [disk] + further
        let isFirst = shard.number == 0
        let ticks = progress.ticking(isFirst ? "event loop" : "event loop \(shard.number + 1)")
        let probes = (isFirst ? disks.flatMap(\.threads.watched) : []).map { name, thread in
            progress.probing(name, run: { thread.run($0) }, steps: { thread.stepCount })
        }
        manager.onTick { count in
            ticks.advance()
            guard count % 10 == 0 else { return }
            for probe in probes { probe() }
        }
        var limits = DiskLimits(
            lowPercent: settings.log.diskLowPercent,
            fullPercent: settings.log.diskFullPercent
        )
        limits.keepsRecords = role == .broker
        for (disk, directory) in zip(disks, manager.directories) {
            manager.watchDisk(
                limits,
                of: directory.directoryID,
                reserve: disk.files.reserve,
                on: disk.threads.keeper
            )
        }
        manager.startTicking()
    }
}

extension ExitStatus {
    /// The status after an error of the first data directory.
    ///
    /// A shortage passes, so systemd must start the daemon again.
    public static func ofStorage(_ error: any Error) -> ExitStatus {
        if case .disk(let failure) = error as? RaftLogError { return ofStorage(failure) }
        return (error as? DiskError)?.isShortage == true ? .failure : .storage
    }
}

extension DaemonControl {
    /// Ends the daemon: what it acknowledges could not be kept any more.
    func logFailed(_ error: any Error) {
        // A halted log reports the cause itself, perhaps a moment later. That decides the status.
        guard (error as? RaftLogError) != RaftLogError.halted else { return }
        fail(.ofStorage(error), reason: "the log cannot be written: \(error)")
    }
}
