import Model
import Testing

@testable import KafkaClient

/// What several brokers say of a cluster, put together.
@Suite struct SurveyTests {
    private func view(
        of broker: Int32,
        brokers: [Int32] = [1, 2, 3],
        leader: Int32,
        epoch: Int32 = 1,
        inSync: [Int32] = [1, 2, 3],
        topics: [String] = ["orders"]
    ) -> BrokerView {
        let partition = PartitionDescription(
            id: 0,
            leader: leader,
            leaderEpoch: epoch,
            replicas: [1, 2, 3],
            inSync: inSync,
            offline: []
        )
        let cluster = ClusterDescription(
            clusterID: "c",
            controllerID: 1,
            brokers: brokers.map {
                BrokerDescription(id: $0, address: Address(host: "host\($0)", port: 9092))
            },
            topics: topics.map {
                TopicDescription(
                    name: $0,
                    id: UniqueID(high: 0, low: 1),
                    isInternal: false,
                    partitions: [partition]
                )
            }
        )
        return BrokerView(broker: broker, cluster: cluster)
    }

    @Test func `who leads says so itself, and which copies keep up`() throws {
        let cluster = try #require(
            ClusterDescription(joining: [
                view(of: 1, leader: 2, inSync: [1, 2, 3]), view(of: 2, leader: 2, inSync: [1, 2]),
                view(of: 3, leader: 2),
            ])
        )
        #expect(cluster.topics[0].partitions[0].leader == 2)
        #expect(cluster.topics[0].partitions[0].inSync == [1, 2])
    }

    @Test func `a partition that was being handed over takes its leader from a second look`() throws
    {
        var cluster = try #require(
            ClusterDescription(joining: [view(of: 1, leader: 2), view(of: 2, leader: 1)])
        )
        #expect(cluster.topicsThatMayChangeLeaders == ["orders"])
        let later = try #require(
            ClusterDescription(joining: [1, 2].map { view(of: $0, leader: 2) })
        )
        cluster.takeMissingLeaders(from: later)
        #expect(cluster.topics[0].partitions[0].leader == 2)
        #expect(cluster.topicsThatMayChangeLeaders.isEmpty)
        let alone = try #require(ClusterDescription(joining: [view(of: 1, leader: 2)]))
        #expect(alone.topicsThatMayChangeLeaders.isEmpty, "one of three elects nobody")
    }

    @Test func `a broker that names no leader or a wrong one is found`() {
        func wrong(_ views: [BrokerView]) -> [Int32] {
            UnknownLeader.all(in: views).map(\.broker).sorted()
        }
        var views = [view(of: 1, leader: -1), view(of: 2, leader: 2), view(of: 3, leader: 1)]
        #expect(wrong(views) == [1, 3])
        views[0].condition = BrokerCondition()
        views[0].condition?.lacksControllers = true
        #expect(wrong(views) == [3])
        views.remove(at: 1)
        #expect(wrong(views).isEmpty, "nobody leads")
    }

    @Test func `brokers that only lack the listener are known as such`() throws {
        var views = [1, 2].map { view(of: $0, brokers: [1, 2], leader: 1) }
        views[0].condition = BrokerCondition()
        // It has not heard yet that broker 2 has the listener now.
        views[0].condition?.brokersWithoutListener = [2, 3]
        #expect(try #require(ClusterDescription(joining: views)).brokersWithoutListener == [3])
    }

    @Test func `only who hears the controllers knows that a silent broker runs`() {
        var one = view(of: 1, brokers: [1, 2], leader: 2)
        one.condition = BrokerCondition()
        #expect(ClusterDescription(joining: [one])?.unreachedBrokers == [2])
        one.condition?.lacksControllers = true
        #expect(ClusterDescription(joining: [one])?.unreachedBrokers == [])
    }

    @Test func `a survivor that repeats what it heard credits nobody`() throws {
        let cluster = try #require(ClusterDescription(joining: [view(of: 1, leader: 2)]))
        let partition = cluster.topics[0].partitions[0]
        #expect(partition.leader == -1)
        #expect(partition.inSync == [])
        #expect(partition.offline == [2, 3])
        #expect(cluster.brokers.map(\.id) == [1])
        #expect(cluster.leaderlessPartitions(ofBroker: 1).map(\.missing) == [[2, 3]])
        #expect(cluster.leaderlessPartitions(ofBroker: 4).isEmpty)
    }

    @Test func `a leader that does not answer keeps its name and vouches for nobody`() throws {
        let survivor = view(of: 1, leader: 2)
        let heard = survivor.cluster.topics[0]
        #expect(heard.partitions[0].inSync == [1, 2, 3], "what was true once")
        let seen = try #require(ClusterDescription(joining: [survivor])).topics[0]
        let partition = seen.naming(leadersOf: heard).partitions[0]
        #expect(partition.leader == 2 && partition.inSync == [] && partition.offline == [2, 3])
        // Who speaks for itself is believed.
        let cluster = ClusterDescription(joining: [survivor, view(of: 2, leader: 2, inSync: [2])])
        let own = try #require(cluster).topics[0].naming(leadersOf: heard).partitions[0]
        #expect(own.leader == 2 && own.inSync == [2])
    }

    @Test func `brokers that have lost their data do not outvote the one that knows`() throws {
        let empty = [1, 2].map { view(of: $0, brokers: [], leader: -1, topics: []) }
        let cluster = try #require(ClusterDescription(joining: empty + [view(of: 3, leader: 2)]))
        #expect(cluster.topics.flatMap(\.partitions).map(\.leader) == [-1])
        #expect(cluster.brokers.map(\.id) == [1, 2, 3])
        let offline = view(of: 3, brokers: [1, 2], leader: 2).cluster
        let heard = try #require(ClusterDescription(joining: empty, namedBy: offline))
        #expect(heard.topics.flatMap(\.partitions).map(\.leader) == [-1])
    }

    @Test func `brokers that hear no controllers do not outvote one that does`() {
        var views = [view(of: 1, leader: 1, topics: ["new"])]
        views += [view(of: 2, leader: 2, topics: ["old"]), view(of: 3, leader: 2, topics: ["old"])]
        for place in views.indices {
            views[place].condition = BrokerCondition()
            views[place].condition?.lacksControllers = place > 0
        }
        #expect(ClusterDescription(joining: views)?.topics.map(\.name) == ["new"])
        views[0].condition?.lacksControllers = true
        #expect(ClusterDescription(joining: views)?.topics.map(\.name) == ["old"])
    }

    @Test func `a broker of another cluster is named, and not believed`() throws {
        var stranger = view(of: 1, leader: 1, epoch: 9)
        stranger.cluster.clusterID = "d"
        stranger.condition = BrokerCondition()
        let views = [stranger, view(of: 2, leader: 2)].map { $0.seen(from: "c") }
        let cluster = try #require(ClusterDescription(joining: views))
        #expect(cluster.clusterID == "c")
        #expect(cluster.topics[0].partitions[0].leader == 2)
        #expect(cluster.brokers[0].condition?.troubles.count == 1)
    }

    @Test func `of two that say they lead the newer one does`() throws {
        let cluster = try #require(
            ClusterDescription(joining: [
                view(of: 1, leader: 1, epoch: 7), view(of: 2, leader: 2, epoch: 9),
                view(of: 3, leader: 1, epoch: 7),
            ])
        )
        #expect(cluster.topics[0].partitions[0].leader == 2)
    }

    @Test func `one that hears no controllers is believed neither in topics nor in brokers`() throws
    {
        let cluster = try #require(
            ClusterDescription(joining: [
                view(of: 1, brokers: [1, 2], leader: 3, topics: ["new", "orders"]),
                view(of: 2, brokers: [1, 2], leader: 3, topics: ["new", "orders"]),
                view(of: 3, leader: 3, topics: ["deleted", "orders"]),
            ])
        )
        #expect(cluster.topics.map(\.name) == ["new", "orders"])
        #expect(cluster.topics[1].partitions[0].leader == 3)
        #expect(cluster.brokers.map(\.id) == [1, 2, 3])
    }

    @Test func `each broker speaks for its own disk and data`() throws {
        var views = [1, 2, 3].map { view(of: $0, leader: 2) }
        views[0].condition = BrokerCondition()
        views[1].condition = BrokerCondition(diskState: 2)
        views[2].condition = BrokerCondition(diskState: 1, damagedCopies: 3)
        func joined() throws -> ClusterDescription {
            try #require(ClusterDescription(joining: views))
        }
        var cluster = try joined()
        #expect(cluster.brokers.map(\.condition) == views.map(\.condition))
        #expect(cluster.lacksRoom(for: cluster.topics[0].partitions[0]), "the leader's disk")
        views = [1, 2, 3].map { view(of: $0, leader: 1) }
        views[1].condition = BrokerCondition(diskState: 2)
        cluster = try joined()
        #expect(!cluster.lacksRoom(for: cluster.topics[0].partitions[0]), "two of three have room")
        views[2].condition = BrokerCondition(diskState: 2)
        cluster = try joined()
        #expect(cluster.lacksRoom(for: cluster.topics[0].partitions[0]))
    }

    @Test func `a number is free if half of the brokers say so`() throws {
        var views = [1, 2, 3, 4].map { view(of: $0, brokers: [1, 2, 3, 4], leader: 1) }
        for (place, free) in [[7, 9], [9], [], [8]].enumerated() {
            views[place].condition = BrokerCondition(releasedBrokers: free.map { Int32($0) })
        }
        #expect(try #require(ClusterDescription(joining: views)).releasedBrokers == [9])
        for place in views.indices { views[place].condition = nil }
        #expect(try #require(ClusterDescription(joining: views)).releasedBrokers == [])
    }

    @Test func `nobody says nothing`() { #expect(ClusterDescription(joining: []) == nil) }
}
