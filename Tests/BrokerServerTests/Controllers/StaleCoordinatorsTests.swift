import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A coordinator that hears no controller, while other brokers do.
@Suite struct StaleCoordinatorsTests {
    /// Brokers that all give the same answer, at once.
    private final class Brokers: BrokerAccess {
        var answer = GetSettingsVersionResponse(version: 0)

        func ask<Request: InterBrokerRequest>(
            _ request: Request,
            of broker: InterBrokerTarget,
            completion: @escaping (Request.Response?) -> Void
        ) {
            completion(answer as? Request.Response)
        }
    }

    private let others: Brokers
    private let manual: ManualBroker
    private var broker: Broker { manual.broker }

    init() throws {
        let others = Brokers()
        self.others = others
        manual = try ManualBroker(brokers: others)
        for id: Int32 in [2, 3] { manual.broker.played.register(id) }
    }

    /// Creates a topic with three copies and wins its election; only broker 2 answers.
    private func lead(_ topic: String) throws -> Replica {
        broker.played.place(topic, on: [1, 2, 3])
        manual.settle()
        let partition = try #require(broker.shard.table.partition(topic, 0))
        let replica = try #require(partition.replica)
        let follower = try #require(replica.voters.first { $0.broker == 2 })
        broker.manager.campaign(replica.id)
        manual.settle()
        for type in [MessageType.preVoteResponse, .voteResponse, .appendResponse] {
            let answer = Message(
                type: type,
                to: replica.nodeID,
                from: follower,
                term: type == .preVoteResponse ? replica.term + 1 : replica.term,
                index: replica.log.lastIndex
            )
            let received = ReceivedMessage(group: replica.id, message: answer, chain: nil)
            broker.manager.receive([received])
            manual.settle()
        }
        try #require(partition.isConfirmedLeader)
        return replica
    }

    @Test(arguments: ["__consumer_offsets", "__transaction_state"])
    func `only coordinators move, and only for newer topics`(topic: String) throws {
        defer { manual.close() }
        let (coordinator, usual) = (try lead(topic), try lead("t"))
        let known = broker.metadata.cluster.nextGroupID
        broker.played.standing = .unreachable
        for next in [nil, known] as [RaftGroupID?] {
            others.answer.nextGroupID = next
            for _ in 0..<2 { broker.pollSettings() }
            #expect(!coordinator.isHandingOver)
        }
        others.answer.nextGroupID = RaftGroupID(known.rawValue + 1)
        for _ in 0..<2 { broker.pollSettings() }
        #expect(coordinator.isHandingOver && !usual.isHandingOver)
    }

    @Test func `a successor has to keep up, and a handover is not soon repeated`() throws {
        defer { manual.close() }
        let replica = try lead("__consumer_offsets")
        let start = NIODeadline.now()
        broker.handCoordinators(to: 3, at: start)
        #expect(!replica.isHandingOver && broker.coordinatorHandovers.isEmpty)

        broker.coordinatorHandovers[replica.id] = start
        broker.handCoordinators(to: 2, at: start + .seconds(1))
        #expect(!replica.isHandingOver)
        broker.handCoordinators(to: 2, at: start + Broker.coordinatorPause)
        #expect(replica.isHandingOver)
    }

    @Test func `a broker offers itself only if the controllers hear it and not the other`() throws {
        defer { manual.close() }
        func offer(to sender: BrokerID) -> RaftGroupID? {
            let request = GetSettingsVersionRequest()
            return GetSettingsVersionHandler.answer(request, of: sender, by: broker).nextGroupID
        }
        let epoch = try #require(broker.metadata.broker(2)).registrationEpoch
        broker.played.commit(.brokerOffline(BrokerRun(broker: 2, registrationEpoch: epoch)))
        broker.shard.hasCaughtUp = false
        #expect(offer(to: 2) == nil)
        broker.metadataWasCurrent(at: .now())
        #expect(offer(to: 2) == broker.metadata.cluster.nextGroupID)
        #expect(offer(to: 3) == nil)
        broker.played.standing = .leaderless
        #expect(offer(to: 2) == nil)
    }
}
