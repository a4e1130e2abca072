import BrokerServer
import Daemon
import DaemonAssembly
import Disk
import Model
import Synchronization

// A data directory that has failed is left out once. If partitions have no other copy, the broker
// takes it back by itself when its disk works again: a restart is the only way in.
extension BrokerDaemon {
    /// The time between two checks, so that a bad disk cannot restart the broker often; 10 min.
    private static let returnInterval = Duration.seconds(600)

    /// Waits for failed data directories that partitions need, and ends the daemon when one works.
    func followFailedDirectories(_ broker: BrokerReference) async {
        let directories = leftOut.withLock { $0 }
        while !directories.isEmpty {
            do { try await Task.sleep(for: Self.returnInterval) } catch { return }
            for directory in directories {
                let isNeeded = try? await broker.run { $0.needs(directory) }
                guard isNeeded == true, await Self.works(directory) else { continue }
                let reason = """
                    the data directory \(directory.path) works again, and holds the only copies of \
                    partitions: a restart takes it back
                    """
                return common.control.fail(.failure, reason: reason)
            }
        }
    }

    /// Checks a disk on a thread of its own, because a dead disk may block it for ever.
    private static func works(_ directory: KnownDirectory) async -> Bool {
        guard let executor = ThreadExecutor.tryToStart(name: "failed disk") else { return false }
        let (answers, end) = AsyncStream<Bool>.makeStream()
        executor.run {
            end.yield(FurtherDirectories.works(directory, RealFiles()))
            end.finish()
        }
        // A daemon that stops does not wait for it.
        for await works in answers {
            executor.stop()
            return works
        }
        return false
    }
}
