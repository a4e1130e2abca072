import Disk
import InterBroker
import InterBrokerProtocol
import Model

@testable import BrokerServer

extension ControllerLink.Configuration {
    /// How broker 1 of a test reaches its controllers; by default there is one.
    static func ofFirstBroker(
        _ controllers: [InterBrokerTarget] = [InterBrokerTarget(id: 1, address: "c1:9190")]
    ) -> Self {
        Self(
            broker: 1,
            controllers: controllers,
            registration: RegisterBrokerRequest(
                clientHost: "b1",
                clientPort: 9092,
                peerAddress: "b1:9192",
                directoryID: DirectoryID(UniqueID(high: 1, low: 1)),
                session: SessionID(UniqueID(high: 2, low: 2))
            )
        )
    }
}

extension BrokerStateFile {
    /// Opens the state of broker 1 in the folder `/state`, which is made if it is missing.
    static func ofFirstBroker(
        in files: MemoryFiles = MemoryFiles(),
        on executor: any DiskExecutor
    ) throws -> BrokerStateFile {
        try files.makeDirectory("/state")
        return try BrokerStateFile.open(
            directory: "/state",
            broker: 1,
            files: files,
            executor: executor
        )
    }
}
