import Metadata
import Model
import Raft
import RaftHost
import Testing

@testable import BrokerServer

/// A broker whose replicas keep up, though the controllers do not hear it.
@Suite struct AbsentBrokerTests {
    @Test func `a partition returns only to a broker that the controllers hear`() throws {
        let leader = try ManualLeader()
        let (broker, preferred) = (leader.manual.broker, leader.followers[0])
        func look(_ seconds: ClosedRange<UInt64>) {
            for second in seconds where !leader.replica.isHandingOver {
                leader.manual.settle()
                leader.partition.preferredLeader = preferred
                broker.shard.tick(second * PreferredLeaders.lookTicks, isLed: true)
                leader.manual.settle()
                for follower in leader.followers { leader.agree(follower, .appendResponse) }
            }
        }
        let epoch = try #require(broker.metadata.broker(preferred.broker)).registrationEpoch
        let run = BrokerRun(broker: preferred.broker, registrationEpoch: epoch)
        broker.played.commit(.brokerOffline(run))
        look(1...30)
        #expect(broker.manager.absentPeers == [preferred.owner])
        #expect(!leader.replica.isHandingOver)

        broker.shard.tick(301, isLed: false)
        #expect(broker.manager.absentPeers.isEmpty, "it may have come back since")

        broker.played.commit(.brokerOnline(run))
        look(31...60)
        #expect(leader.replica.isHandingOver)
    }
}
