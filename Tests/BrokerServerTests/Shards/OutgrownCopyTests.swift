import Disk
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A broker starts on an accepted backup with the only copy of a partition.
@Suite struct OutgrownCopyTests {
    private let manual: ManualBroker
    private let partition: Partition
    private var shard: Shard { manual.broker.shard }
    private var group: RaftGroupID { partition.identity.group }

    init() throws {
        let disks = [MemoryFiles()]
        let former = try ManualBroker(on: disks)
        for id: Int32 in [2, 3] { former.controller.register(id) }
        former.createTopic("t")
        former.close()
        manual = try ManualBroker(on: disks, cluster: former.controller.cluster) {
            $0.lastTerm = 200_000_000
        }
        partition = try #require(manual.broker.shard.table.partition("t", 0))
    }

    /// Tells the broker of copies that were added since the backup; gives one of them.
    private func grow(to brokers: [BrokerID], isFinished: Bool = true) throws -> NodeID {
        let controller = manual.controller
        controller.commit(.reassignPartition(.init(group: group, brokers: brokers)))
        let move = try #require(shard.info(of: group)?.reassignment)
        controller.commit(.replicasStarted(move.target.map { .init(group: group, node: $0) }))
        let members = GroupMembers(group: group, version: move.version, voters: move.target)
        if isFinished { controller.commit(.membersChanged(members)) }
        manual.broker.metadataWasCurrent(at: .now())
        return try #require(move.target.last)
    }

    private func leads(afterTicks ticks: Int = 2 * RestoredCopy.listeningTicks) -> Bool {
        for _ in 0..<ticks {
            manual.loop.advanceTime(by: .milliseconds(100))
            manual.settle()
        }
        return partition.isConfirmedLeader
    }

    private func hear(_ type: MessageType, from node: NodeID) {
        let message = Message(type: type, to: partition.identity.node, from: node, term: 5)
        manual.broker.manager.receive([ReceivedMessage(group: group, message: message, chain: nil)])
    }

    @Test func `it leads once the controllers have said that it is still the only one`() {
        defer { manual.close() }
        #expect(!leads())
        manual.broker.metadataWasCurrent(at: .now())
        #expect(leads(afterTicks: 3))
        #expect(partition.leadership.term > 200_000_000)
    }

    @Test(arguments: [[1, 2], [1, 2, 3], [2]] as [[BrokerID]])
    func `it never leads beside others, and is given up when they lead`(on: [BrokerID]) throws {
        defer { manual.close() }
        let other = try grow(to: on)
        hear(.heartbeat, from: NodeID(owner: 9, incarnation: 1))
        #expect(!leads())
        #expect(shard.hostedReplicas().map(\.isSuspect) == [false])
        hear(.heartbeat, from: other)
        #expect(!leads())
        #expect(shard.hostedReplicas().map(\.isSuspect) == [true])
    }

    @Test(arguments: [false, true])
    func `it goes on filling others, unless they vote already`(theyVote: Bool) throws {
        defer { manual.close() }
        let other = try grow(to: [1, 2, 3], isFinished: false)
        #expect(!leads(afterTicks: 30))
        if theyVote { hear(.preVote, from: other) }
        #expect(leads() != theyVote)
    }

    @Test func `a recovery can use it, even after it was given up`() throws {
        defer { manual.close() }
        hear(.heartbeat, from: try grow(to: [1, 2, 3]))
        #expect(!leads())
        let node = partition.identity.node
        let order = RecoverReplicaRequest(group: group, node: node, continueAfter: 200_000_100)
        #expect(try shard.recover(order).get().isVoter == false)
        #expect(leads(afterTicks: 3))
        #expect(shard.hostedReplicas().map(\.isSuspect) == [false])
    }
}
