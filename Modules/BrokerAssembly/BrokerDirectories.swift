import BrokerServer
import Daemon
import DaemonAssembly
import Disk
import Model
import RaftHost
import RaftLog
import Settings
import Synchronization

/// The data directories of a broker, as a start has found them.
struct BrokerDirectories: Sendable {
    /// A data directory that is open.
    struct Opened: Sendable {
        let disk: DaemonDisk
        let log: LogDirectory
        /// When somebody accepted an older copy of it last; 0 if nobody has.
        let acceptance: UInt32
    }

    /// The first one holds what the broker keeps for itself.
    let first: Opened
    /// The others, in the order of the settings.
    private(set) var further: [Opened] = []
    /// Those that the broker goes on without.
    private(set) var missing: [FurtherDirectories.Missing] = []

    init(_ first: Opened) { self.first = first }

    var all: [Opened] { [first] + further }

    mutating func add(_ opened: Opened) { further.append(opened) }

    mutating func add(_ missing: [FurtherDirectories.Missing]) { self.missing += missing }
}

// A broker needs its first data directory. Another one that is missing or cannot be read costs only
// the replicas there, and one that fails later is left out by the next start.
extension BrokerDaemon {
    /// Ends the start if the first data directory is missing while another one exists; blocks.
    ///
    /// Perhaps its disk is just not mounted.
    func requireFirstDirectory() throws(DaemonFailure) {
        do {
            try FurtherDirectories.requireFirst(of: settings.dataDirectories, RealFiles())
        } catch {
            throw DaemonFailure(status: .storage, reason: "\(error)")
        }
    }

    /// Opens all data directories and recovers their groups; blocks.
    ///
    /// - Returns: the directories, the logs of the first shard's groups, and what to remember for
    ///   the next start.
    /// - Thread: the first event loop.
    func openDirectories(
        _ state: BrokerStateFile
    ) throws -> (BrokerDirectories, [GroupLog], known: [KnownDirectory]) {
        let (first, firstLogs) = try openLog(state)
        var directories: BrokerDirectories
        let found: FurtherDirectories
        do {
            directories = BrokerDirectories(try opened(common.disk, first))
        } catch {
            throw DaemonFailure(status: .ofStorage(error), reason: "\(error)")
        }
        do {
            found = try FurtherDirectories(
                at: Array(settings.dataDirectories.dropFirst()),
                besides: KnownDirectory(path: settings.dataDirectory, id: first.directoryID),
                known: state.directories,
                failed: state.failedDirectories,
                RealFiles()
            )
        } catch {
            if case FurtherDirectories.Failure.shortage(let reason) = error {
                throw DaemonFailure(status: .failure, reason: reason)
            }
            throw DaemonFailure(status: .config, reason: "\(error)")
        }
        directories.add(found.missing)
        leftOut.withLock { leftOut in
            leftOut = state.failedDirectories.filter { one in
                found.missing.contains { $0.id == one.id }
            }
        }
        var logs = firstLogs
        for place in found.places {
            do throws(RaftLogError) {
                let (disk, log, more) = try openLog(at: place.path, besides: first, state)
                directories.add(try opened(disk, log))
                logs += more
            } catch {
                if error.isShortage { throw DaemonFailure(status: .failure, reason: "\(error)") }
                guard let id = place.id, !error.isSettingsError else {
                    let reason = "cannot open the data directory \(place.path): \(error)"
                    throw DaemonFailure(status: .config, reason: reason)
                }
                directories.add([.init(path: place.path, id: id, reason: "\(error)")])
            }
        }
        for directory in directories.missing { directory.report(to: common.logger) }
        let known = directories.further.map {
            KnownDirectory(path: $0.disk.path, id: $0.log.directoryID)
        }
        return (directories, logs, found.known(known))
    }

    private func opened(
        _ disk: DaemonDisk,
        _ log: LogDirectory
    ) throws(RaftLogError) -> BrokerDirectories.Opened {
        do throws(DiskError) {
            let acceptance = try AcceptedCopies.last(in: disk.path, disk.files)
            return BrokerDirectories.Opened(disk: disk, log: log, acceptance: acceptance)
        } catch {
            throw .disk(error)
        }
    }

    /// Opens a data directory besides the first one.
    private func openLog(
        at path: String,
        besides first: LogDirectory,
        _ state: BrokerStateFile
    ) throws(RaftLogError) -> (DaemonDisk, LogDirectory, [GroupLog]) {
        let number = (settings.dataDirectories.firstIndex(of: path) ?? 0) + 1
        let disk = common.furtherDisk(number, at: path)
        let (log, logs) = try common.openLog(
            on: disk,
            besides: first,
            shards: shardMap,
            cluster: state.clusterID,
            options: logOptions
        ) { [self] error in
            guard !error.isShortage else {
                common.control.fail(.failure, reason: "the log cannot be written: \(error)")
                return
            }
            failedDirectories.withLock { $0.append(path) }
            common.control.fail(.failure, reason: Self.failure(of: path, error))
            Task { try? await state.failed(path) }
        }
        return (disk, log, logs)
    }

    /// Why the daemon ends when a data directory besides the first one has failed: unlike after a
    /// failure of the first one, systemd starts it again.
    private static func failure(of path: String, _ error: any Error) -> String {
        "the data directory \(path) failed, and the next start goes on without it; the one after "
            + "that tries it again: \(error)"
    }

    /// Refuses a data directory of another broker, which may run there and vote with its replicas.
    func refuseForeign(
        _ directories: BrokerDirectories,
        _ groups: [DirectoryID: RecoveredGroups]
    ) throws(DaemonFailure) {
        for directory in directories.all {
            guard let owner = groups[directory.log.directoryID]?.owner, owner != settings.brokerID
            else { continue }
            throw DaemonFailure(
                status: .config,
                reason: "\(directory.disk.path) is a data directory of broker \(owner)"
            )
        }
    }

    /// What the start ends with after an error.
    ///
    /// If the logs in another directory than the first one could not be read, the next start goes
    /// on without it.
    func startError(
        _ error: any Error,
        _ directories: BrokerDirectories,
        _ state: BrokerStateFile
    ) async -> any Error {
        guard let unreadable = error as? UnreadableDirectory else { return error }
        // Both mean a shortage, which says nothing about the directory.
        if case .shortage = unreadable.reason as? RaftHostError { return unreadable.reason }
        if (unreadable.reason as? DaemonFailure)?.status == ExitStatus.failure {
            return unreadable.reason
        }
        let directory = directories.further.first { $0.log.directoryID == unreadable.id }
        guard let path = directory?.disk.path else {
            guard case .readRefused(let reason) = unreadable.reason as? RaftHostError else {
                return unreadable.reason
            }
            // With another status systemd would start it again and again on a failing disk.
            return DaemonFailure(status: .storage, reason: reason)
        }
        try? await state.failed(path)
        return DaemonFailure(status: .failure, reason: Self.failure(of: path, unreadable.reason))
    }
}

extension RaftLogError {
    /// Whether the settings name a data directory that is not this broker's.
    fileprivate var isSettingsError: Bool {
        switch self {
        case .locked, .foreignCluster, .notADataDirectory: true
        default: false
        }
    }
}
