import Metadata
import Model
import Testing

@Suite struct RecoveryTests {
    @Test func `a copy that has forgotten a topic is behind, whatever its version`() throws {
        var whole = Cluster.withBrokers(1)
        var forgetful = whole
        try whole.createTopic("t", 1, [[1]])
        for _ in 1...3 {
            let before = forgetful.metadata
            forgetful.apply(.allocateProducerIDs(1_000))
            #expect(before.isBehind(forgetful.metadata))
            #expect(forgetful.metadata.isBehind(whole.metadata))
            #expect(!whole.metadata.isBehind(forgetful.metadata))
        }
        #expect(forgetful.metadata.version > whole.metadata.version)
    }

    @Test func `a replica that the copy has not heard of does not count as removed`() throws {
        var cluster = Cluster.withBrokers(2)
        try cluster.createTopic("t", 1, [[1]])
        let directory = DirectoryID(UniqueID(high: 5, low: 5))
        let (new, _) = cluster.metadata.recovered(by: 1, at: "new:9190", in: directory)
        let info = try #require(new.partition(1001)?.info)
        #expect(!info.wasRemoved(NodeID(owner: 2, incarnation: 2)), "it would be deleted")
    }

    @Test func `one new controller goes on with everything, and gives no number twice`() throws {
        var metadata = ClusterMetadata()
        let old = (1...3).map { id in
            ControllerReplica(
                node: NodeID(owner: id, incarnation: 1),
                directoryID: nil,
                address: "c\(id):9190",
                state: .voting
            )
        }
        _ = metadata.apply(.setClusterID(ClusterID(UniqueID(high: 1, low: 1))), at: 1)
        _ = metadata.apply(.controllersFounded(old), at: 2)
        _ = metadata.apply(.allocateProducerIDs(1_000), at: 3)
        let directory = DirectoryID(UniqueID(high: 5, low: 5))
        let (new, node) = metadata.recovered(by: 2, at: "new:9190", in: directory)
        #expect(node == NodeID(owner: 2, incarnation: 2))
        #expect(new.controllerReplicas.map(\.node) == [node])
        #expect(new.controllerReplicas.first?.address == "new:9190")
        #expect(new.controllers == [2] && new.clusterID == metadata.clusterID)
        #expect(new.version > metadata.version && new.nextGroupID > metadata.nextGroupID)
        #expect(new.nextProducerID > metadata.nextProducerID)
        #expect(try ClusterMetadata(json: new.json) == new)
        let third = new.controllerIncarnations.first { $0.id == 3 }
        #expect(third?.last == 1, "a lost controller that comes back is another replica")
    }
}
