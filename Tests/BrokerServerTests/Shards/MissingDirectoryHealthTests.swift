import Disk
import Metadata
import Model
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A broker goes on without the data directory in which a partition has its only copy.
@Suite struct MissingDirectoryHealthTests {
    @Test func `that partition counts as one without a leader`() throws {
        let before = try ManualBroker()
        before.createTopic("orders")
        let gone = before.broker.manager.directory.directoryID
        before.close()

        let after = try ManualBroker(cluster: before.controller.cluster) {
            $0.missingDirectories = ["/gone"]
        }
        defer { after.close() }
        var registration = BrokerRegistration(
            id: 1,
            session: SessionID(UniqueID(high: 5, low: 6)),
            directoryID: after.broker.manager.directory.directoryID,
            clientHost: "127.0.0.1",
            clientPort: 9092,
            peerAddress: "127.0.0.1:9192"
        )
        registration.missingDirectories = [gone]
        after.controller.commit(.setFeatureLevel(FeatureLevel.newest))
        after.controller.commit(.registerBroker(registration))
        after.settle()
        let health = after.broker.lookAtPartitions()
        #expect(health.withoutLeader == 1)
        #expect(!health.isServing)
    }
}
