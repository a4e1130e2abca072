import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import RaftLog
import Testing

@testable import BrokerServer

/// An only copy hears from the controllers that it has got two others long ago.
@Suite struct OutgrownCopyTests {
    private let manual: ManualBroker
    private let partition: Partition
    private var shard: Shard { manual.broker.shard }
    private var group: RaftGroupID { partition.identity.group }

    init() throws {
        manual = try ManualBroker { $0.lastTerm = 200_000_000 }
        for id: Int32 in [2, 3] { manual.controller.register(id) }
        manual.createTopic("t")
        partition = try #require(manual.broker.shard.table.partition("t", 0))
    }

    /// - Parameter isNoticed: whether the copy accepts the target.
    private func grow(isNoticed: Bool = false) throws -> [ReplicaReference] {
        let controller = manual.controller
        controller.commit(.reassignPartition(.init(group: group, brokers: [1, 2, 3])))
        if isNoticed { manual.settle() }
        let move = try #require(shard.info(of: group)?.reassignment)
        let copies = move.target.map { ReplicaReference(group: group, node: $0) }
        controller.commit(.replicasStarted(copies))
        let members = GroupMembers(group: group, version: move.version, voters: move.target)
        controller.commit(.membersChanged(members))
        manual.settle()
        return copies
    }

    private func isReported() -> Bool {
        _ = shard.reports.take()
        shard.reportLeaders()
        return !shard.reports.take().leaders.isEmpty
    }

    @Test(arguments: [false, true])
    func `it stops when another one leads, but only if it has forgotten`(isNoticed: Bool) throws {
        defer { manual.close() }
        let copies = try grow(isNoticed: isNoticed)
        #expect(partition.isConfirmedLeader)
        #expect(isReported() == isNoticed)
        let version = manual.broker.metadata.version
        var push = MetadataChangedRequest(version: version, fromVersion: version, commands: [])
        push.leaders = [LeaderReport(group: group, term: 3, node: copies[1].node)]
        manual.broker.apply(try MetadataUpdate(push))
        #expect(shard.hostedReplicas().map(\.isSuspect) == [!isNoticed])
    }

    @Test(arguments: [false, true])
    func `it fills others only if these are the lost ones`(areLost: Bool) throws {
        defer { manual.close() }
        let copies = try grow()
        #expect(!isReported())
        manual.controller.commit(.replaceReplicas(areLost ? Array(copies[1...]) : [copies[0]]))
        manual.settle()
        #expect((partition.acceptedTarget > 0) == areLost)
        manual.loop.advanceTime(by: .milliseconds(200))
        #expect(shard.reports.take().leaders.isEmpty != areLost)
    }

    @Test func `an accepted copy is reported only when the metadata are known`() {
        defer { manual.close() }
        shard.knowsMetadata = { false }
        #expect(!isReported())
        shard.knowsMetadata = { true }
        manual.loop.advanceTime(by: .milliseconds(200))
        #expect(shard.reports.take().leaders.count == 1)
    }
}
