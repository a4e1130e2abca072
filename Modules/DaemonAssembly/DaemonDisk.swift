public import Disk
import RaftLog
import Settings

/// What a daemon has for each of its data directories: threads that wait for that disk alone, and a
/// reserve there.
public struct DaemonDisk: Sendable {
    /// The path of the data directory.
    public let path: String
    /// The threads that wait for the disk.
    public let threads: DiskThreads
    /// The disk, with a reserve that is given up when it is full.
    public let files: ReservedFiles

    init(_ path: String, _ threads: DiskThreads, _ files: ReservedFiles) {
        (self.path, self.threads, self.files) = (path, threads, files)
    }

    static func files(at path: String, _ log: LogSettings) -> ReservedFiles {
        let files = RealFiles()
        return ReservedFiles(
            files,
            reserve: DiskReserve(in: path, bytes: log.diskReserveBytes, files),
            // A broker obeys no order to delete before it has stored the leader's epoch.
            urgentSuffixes: [StatePoint.fileSuffix, "/broker.json.new"]
        )
    }
}

extension CommonParts {
    /// The disk of the first data directory.
    public var disk: DaemonDisk { DaemonDisk(settings.dataDirectory, threads, files) }

    /// Starts the threads for a further data directory of a broker.
    ///
    /// - Parameter number: which of its directories that is, counted from 1.
    public func furtherDisk(_ number: Int, at path: String) -> DaemonDisk {
        DaemonDisk(path, .broker(disk: number), DaemonDisk.files(at: path, settings.log))
    }
}
