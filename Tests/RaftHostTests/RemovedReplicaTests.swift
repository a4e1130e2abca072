import Model
import Raft
import RaftHost
import Testing

/// Two of three replicas were given up, and come back.
@Suite struct RemovedReplicaTests {
    private final class Keeper: RemovalKeeper {
        var removed: [NodeID] = []
        var manager: RaftManager?
        var metadataVersion: MetadataVersion = 0
        var toldVersion: MetadataVersion?

        func wasRemoved(_ node: NodeID, from group: RaftGroupID) -> Bool { removed.contains(node) }

        func stopRemovedReplica(
            of group: RaftGroupID,
            toldBy owner: Int32,
            at version: MetadataVersion?
        ) {
            toldVersion = version
            manager?.stopRaftGroup(group, purge: false) { _ in }
        }
    }

    private let cluster = HostCluster()
    private let keepers = [Keeper(), Keeper(), Keeper()]
    private var running: [Int32] {
        cluster.hosts.filter { cluster.replica($0) != nil }.map(\.owner)
    }

    /// The first host has gone on alone, and the others have just started.
    init() throws {
        cluster.keepsRecords = true
        try cluster.startGroup()
        try #require(cluster.waitForLeader() != nil)
        let lost = cluster.hosts.dropFirst()
        for host in lost { cluster.kill(host) }
        try cluster.hosts[0].manager?.continueAlone(1001, after: 200_000_000)
        cluster.settle()
        for host in lost { try cluster.start(host) }
        keepers[0].removed = lost.map(\.node)
        for (host, keeper) in zip(cluster.hosts, keepers) {
            keeper.manager = host.manager
            host.manager?.removals = keeper
        }
    }

    @Test(arguments: [true, false])
    func `copies that ask stop at once, if their removal is known`(isKnown: Bool) {
        if !isKnown { keepers[0].removed = [] }
        for host in cluster.hosts { host.manager?.askForRemovals() }
        cluster.settle()
        #expect(running == (isKnown ? [1] : [1, 2, 3]))
    }

    @Test(arguments: [true, false])
    func `copies that have a leader stop when they reach a daemon that knows`(hasMoved: Bool) throws
    {
        cluster.cut = [[2, 1], [3, 1]]
        try #require(cluster.run { cluster.leaders().count == 2 })
        if hasMoved { cluster.hosts[0].manager?.stopRaftGroup(1001, purge: false) { _ in } }
        cluster.cut = []
        let expected: [Int32] = hasMoved ? [] : [1]
        #expect(cluster.run { running == expected })
    }

    @Test func `an answer names the version of the metadata that know of the removal`() {
        keepers[0].metadataVersion = 77
        cluster.hosts[1].manager?.askForRemovals()
        cluster.settle()
        #expect(keepers[1].toldVersion == 77)
    }

    @Test func `an answer for an earlier replica does not stop its successor`() {
        let earlier = NodeID(owner: 2, incarnation: 0)
        keepers[0].removed = [earlier]
        var terms: [Term] = []
        cluster.loses = { message in
            if message.to == earlier { terms.append(message.term) }
            return false
        }
        let first = cluster.hosts[0]
        let message = Message(type: .preVote, to: first.node, from: earlier, term: 5)
        first.manager?.receive([ReceivedMessage(group: 1001, message: message, chain: nil)])
        cluster.settle()
        #expect(terms == [1])
        #expect(running == [1, 2, 3])
    }
}
