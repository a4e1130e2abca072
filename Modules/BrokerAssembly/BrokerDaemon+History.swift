import ActivityLog
import BrokerServer
import DaemonAssembly
import Disk
import Settings
import Synchronization

extension BrokerDaemon {
    /// Begins to keep the history for charts and the time line.
    public func recordHistory() async throws {
        let (directory, events) = ("\(settings.dataDirectory)/history", common.events)
        let identityFile = "\(settings.dataDirectory)/directory_id"
        let store = try await recovered.get().broker.run { broker in
            // Without the disk's reserve, and on a thread that no watchdog looks at.
            broker.recordHistory(
                in: directory,
                identityFile: identityFile,
                files: RealFiles(),
                executor: ThreadExecutor(name: "history files"),
                events: events
            )
        }
        historyStore.withLock { $0 = store }
    }
}
