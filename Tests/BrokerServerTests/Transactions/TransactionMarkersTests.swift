import InterBroker
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RecordBatch
import Testing

@testable import BrokerServer

/// The way of an end to the leaders of its partitions, on this broker and on others.
@Suite struct TransactionMarkersTests {
    /// Other brokers, which answer when the test lets them.
    private final class Brokers: BrokerAccess {
        struct Call {
            let target: InterBrokerTarget
            let markers: [EndedTransaction]
            let answer: ([Int16]?) -> Void
        }

        var calls: [Call] = []

        func ask<Request: InterBrokerRequest>(
            _ request: Request,
            of broker: InterBrokerTarget,
            completion: @escaping (Request.Response?) -> Void
        ) {
            let markers = (request as? WriteTransactionMarkersRequest)?.markers ?? []
            calls.append(
                Call(target: broker, markers: markers) { codes in
                    let response = codes.map { TransactionErrorsResponse(errorCodes: $0) }
                    completion(response as? Request.Response)
                }
            )
        }
    }

    /// A broker and the topic `far` of one partition, which broker 2 leads.
    private final class Stage {
        let others = Brokers()
        let manual: ManualBroker
        private(set) var told: [Int32] = []
        private(set) var failures = 0
        var isWanted = true
        var hasMajority = true

        init(farOn brokers: [BrokerID] = [2]) throws {
            manual = try ManualBroker(brokers: others)
            let controller = try #require(manual.broker.controllers as? TestController)
            for broker in brokers { controller.register(broker.rawValue) }
            controller.place("far", on: brokers)
            try lead(by: 2, term: 3)
        }

        /// Has the controllers report who leads `far`.
        func lead(by broker: Int32, term: Term) throws {
            let cluster = manual.broker.metadata.cluster
            let info = try #require(cluster.topic(named: "far")?.partitions.first)
            let node = try #require(info.replicas.first { $0.broker == BrokerID(broker) }?.node)
            let report = LeaderReport(group: info.group, term: term, node: node)
            let push = MetadataChangedRequest(
                version: cluster.version,
                fromVersion: cluster.version,
                commands: [],
                leaders: [report]
            )
            manual.broker.apply(try MetadataUpdate(push))
        }

        func end(
            _ topic: String = "far",
            producer: Int64 = 7,
            partition: Int32 = 0,
            newestGroup: RaftGroupID = 0
        ) {
            let marker = TransactionMarker(
                producerID: producer,
                producerEpoch: 2,
                coordinatorEpoch: 4,
                isCommit: true,
                transactionVersion: 2
            )
            let ending = TransactionEnding(
                transactionalID: "x",
                marker: marker,
                topic: topic,
                partition: partition,
                newestGroup: newestGroup
            )
            manual.broker.markers.end(ending) {
                self.isWanted
            } proveTerm: {
                $0(self.hasMajority)
            } failed: {
                self.failures += 1
            } completion: {
                self.told.append(Int32(producer))
            }
        }

        /// Lets so much time pass for what is tried again.
        func pass(_ time: TimeAmount) {
            manual.broker.markers.tick(at: .now() + time)
            manual.settle()
        }
    }

    @Test func `a flood of markers is spread over turns of the loop`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        let count = TransactionMarkers.turnMax
        for producer in 0...count { stage.end(producer: Int64(producer)) }
        stage.manual.settle()
        let first = try #require(stage.others.calls.first)
        first.answer(Array(repeating: 0, count: count))
        #expect(stage.others.calls.count == 1)
        stage.manual.loop.advanceTime(by: .milliseconds(1))
        #expect(stage.others.calls.last?.markers.count == 1)
    }

    @Test func `a transaction gets its turn behind the markers that wait`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        let markers = stage.manual.broker.markers
        var turns: [Int] = []
        markers.takeTurn { for _ in 0...TransactionMarkers.turnMax { stage.end() } }
        for number in 1...2 { markers.takeTurn { turns.append(number) } }
        #expect(turns.isEmpty)
        stage.manual.loop.advanceTime(by: .milliseconds(1))
        markers.takeTurn { turns.append(3) }
        #expect(turns == [1, 2, 3])
    }

    @Test func `the coordinator hears at once that a marker has no topic`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        stage.end("gone")
        stage.manual.settle()
        #expect(stage.failures == 1 && stage.told.isEmpty)
    }

    @Test func `one call after the other goes to a broker, with all that waits`() throws {
        let stage = try Stage()
        stage.end(producer: 1)
        stage.end(producer: 2)
        stage.manual.settle()
        #expect(stage.others.calls.map { $0.markers.map(\.producerID) } == [[1, 2]])
        #expect(stage.others.calls.first?.target.id == 2)
        stage.end(producer: 3)
        stage.end(producer: 4)
        stage.manual.settle()
        #expect(stage.others.calls.count == 1, "the first is not answered yet")
        stage.others.calls[0].answer([0, 0])
        #expect(stage.told == [1, 2])
        #expect(stage.others.calls.last?.markers.map(\.producerID) == [3, 4])
        stage.others.calls[1].answer([0, 0])
        #expect(stage.told == [1, 2, 3, 4] && stage.others.calls.count == 2)
        stage.manual.close()
    }

    @Test func `dead letters do not wait for a silent broker when another one leads`() throws {
        let stage = try Stage(farOn: [2, 3])
        let writer = stage.manual.broker.recordWriter
        var results: [KafkaError] = []
        writer.write(records: [Record(key: nil, value: [1])], to: "far", spread: 0) {
            results.append($0)
        }
        writer.tick()
        try #require(stage.others.calls.map(\.target.id) == [2])
        #expect(results.isEmpty)
        try stage.lead(by: 3, term: 4)
        writer.tick()
        #expect(results == [.notLeaderOrFollower])
        stage.others.calls[0].answer(nil)
        #expect(results.count == 1, "the late end of the call is not told")
        stage.manual.close()
    }

    @Test func `dead letters try each other replica when their leader is silent`() throws {
        let stage = try Stage(farOn: [2, 3, 4])
        defer { stage.manual.close() }
        let writer = stage.manual.broker.recordWriter
        func fail() {
            writer.tick()
            writer.write(records: [Record(key: nil, value: [1])], to: "far", spread: 0) { _ in }
            stage.others.calls.last?.answer(nil)
        }
        for _ in 0..<4 { fail() }
        #expect(stage.others.calls.map(\.target.id) == [2, 3, 4, 2])
        try stage.lead(by: 4, term: 4)
        fail()
        #expect(stage.others.calls.last?.target.id == 4, "a new leader is called directly")
    }

    @Test func `a follower passes dead letters on to its leader`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        let broker = stage.manual.broker
        stage.manual.controller.place("dead", on: [2, 1])
        stage.manual.settle()
        let partition = try #require(broker.shard.table.partition("dead", 0))
        let leader = NodeID(broker: 2, incarnation: 1)
        partition.leadershipChanged(
            Leadership(role: .follower, term: 3, leader: leader, isConfirmed: false)
        )
        let group = try #require(broker.metadata.partition("dead", 0)).group
        var results: [KafkaError] = []
        broker.recordWriter.take([1], for: group) { results.append($0) }
        try #require(stage.others.calls.map(\.target.id) == [2])
        stage.others.calls[0].answer(nil)
        #expect(results == [.networkException])
    }

    @Test func `dead letters take only a few connections to a broker`() throws {
        let stage = try Stage()
        let writer = stage.manual.broker.recordWriter
        for _ in 0..<20 {
            writer.write(records: [Record(key: nil, value: [1])], to: "far", spread: 0) { _ in }
        }
        try #require(stage.others.calls.count == RecordWriter.callsMax)
        stage.others.calls[0].answer(nil)
        #expect(stage.others.calls.count == RecordWriter.callsMax + 1)
        stage.manual.close()
    }

    @Test func `ends do not wait for a silent broker when another one leads`() throws {
        let stage = try Stage(farOn: [2, 3])
        stage.end(producer: 1)
        stage.manual.settle()
        stage.end(producer: 2)
        stage.pass(.seconds(10))
        #expect(stage.others.calls.map(\.target.id) == [2])
        try stage.lead(by: 3, term: 4)
        stage.pass(.seconds(10))
        try #require(stage.others.calls.map(\.target.id) == [2, 3])
        stage.others.calls[1].answer([0, 0])
        #expect(stage.told == [1, 2])
        // A late answer counts no more, and nothing is left to send.
        stage.others.calls[0].answer([0])
        stage.pass(.seconds(10))
        #expect(stage.told == [1, 2] && stage.others.calls.count == 2)
        stage.manual.close()
    }

    @Test func `ends go through another replica until their leader is reached again`() throws {
        let stage = try Stage(farOn: [2, 3])
        defer { stage.manual.close() }
        stage.end()
        stage.manual.settle()
        stage.others.calls.last?.answer(nil)
        stage.pass(.seconds(10))
        stage.pass(.seconds(10))
        try #require(stage.others.calls.map(\.target.id) == [2, 2, 3])
        stage.others.calls[2].answer([0])
        #expect(stage.told == [7])
        stage.others.calls[1].answer([])
        stage.end(producer: 8)
        stage.manual.settle()
        #expect(stage.others.calls.map(\.target.id) == [2, 2, 3, 2])
    }

    @Test func `what is passed on does not wait for the broker's own calls`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        let (broker, topic) = (stage.manual.broker, TopicName.transactionState.text)
        stage.manual.controller.place(topic, on: [2, 1])
        stage.manual.settle()
        let partition = try #require(broker.shard.table.partition(topic, 0))
        let leader = NodeID(broker: 2, incarnation: 1)
        partition.leadershipChanged(
            Leadership(role: .follower, term: 3, leader: leader, isConfirmed: false)
        )
        stage.end(topic)
        broker.verifications.verify(
            "x",
            producerID: 7,
            epoch: 0,
            topic: "far",
            partition: 0,
            addsPartition: true
        ) { _ in }
        stage.manual.settle()
        try #require(stage.others.calls.count == 2)
        let markers = stage.others.calls.flatMap { $0.markers }
        let question = VerifiedPartition(
            transactionalID: "y",
            producerID: 8,
            producerEpoch: 0,
            topicName: "far",
            partitionID: 0,
            addsPartition: true
        )
        var answers: [KafkaError] = []
        for marker in markers { broker.markers.take(marker) { answers.append($0) } }
        broker.verifications.take(question) { answers.append($0) }
        stage.manual.settle()
        for call in stage.others.calls.dropFirst(2) { call.answer([0]) }
        #expect(answers == [KafkaError.none, KafkaError.none])
    }

    @Test func `questions about share groups follow the leader in the same way`() throws {
        let stage = try Stage(farOn: [2, 3])
        let broker = stage.manual.broker
        let group = try #require(broker.metadata.partition("far", 0)).group
        let question = ShareOffsetQuestion(group: group, shareGroup: "g", action: .describe)
        broker.shareOffsets.ask([question]) { _ in }
        stage.manual.settle()
        try stage.lead(by: 3, term: 4)
        for _ in 0..<10 {
            stage.manual.loop.advanceTime(by: .milliseconds(100))
            stage.manual.settle()
        }
        #expect(stage.others.calls.map(\.target.id) == [2, 3])
        stage.manual.close()
    }

    @Test func `a share group is described at once where no leader can come`() throws {
        let stage = try Stage()
        let broker = stage.manual.broker
        let controller = try #require(broker.controllers as? TestController)
        let epoch = try #require(broker.metadata.broker(2)).registrationEpoch
        controller.commit(.brokerOffline(BrokerRun(broker: 2, registrationEpoch: epoch)))
        let group = try #require(broker.metadata.partition("far", 0)).group
        let question = ShareOffsetQuestion(group: group, shareGroup: "g", action: .describe)
        var errors: [KafkaError] = []
        broker.shareOffsets.ask([question]) { errors = $0.map(\.error) }
        #expect(errors == [.leaderNotAvailable])
        stage.manual.close()
    }

    @Test func `questions with long texts do not make a call too large for all`() {
        let loop = EmbeddedEventLoop()
        var counts: [Int] = []
        let calls = BrokerCalls<Int, Int>(
            eventLoop: loop,
            textBytes: { $0 },
            send: { _, questions, answer in
                counts.append(questions.count)
                answer(questions)
            }
        )
        for _ in 0..<100 { calls.ask(32 << 10, of: 2) { _ in } }
        loop.run()
        #expect(counts == [32, 32, 32, 4])
    }

    @Test func `an id that cannot be is sent to no coordinator`() throws {
        let stage = try Stage()
        var answer: KafkaError?
        stage.manual.broker.shard.transactionVerifier?.verify(
            String(repeating: "x", count: 32 << 10),
            producerID: 7,
            epoch: 0,
            topic: "far",
            partition: 0,
            addsPartition: true
        ) { answer = $0 }
        #expect(answer == .invalidRequest)
        stage.manual.close()
    }

    @Test func `an end is sent until it is committed, and no longer than it is wanted`() throws {
        let stage = try Stage()
        stage.end()
        stage.manual.settle()
        // No answer, too few answers, another leader, a partition that has no room.
        let failures: [[Int16]?] = [nil, [], [6], [19]]
        for (attempt, codes) in failures.enumerated() {
            #expect(stage.others.calls.count == attempt + 1)
            stage.others.calls[attempt].answer(codes)
            #expect(stage.told.isEmpty)
            stage.pass(.seconds(10))
        }
        stage.others.calls.last?.answer([0])
        #expect(stage.told == [7])
        stage.end(producer: 8)
        stage.manual.settle()
        stage.isWanted = false
        stage.others.calls.last?.answer([6])
        let count = stage.others.calls.count
        stage.pass(.seconds(10))
        #expect(stage.others.calls.count == count && stage.told == [7])
        stage.manual.close()
    }

    @Test func `a partition that knows a newer epoch of the producer has nothing to end`() throws {
        let stage = try Stage()
        stage.end()
        stage.manual.settle()
        stage.others.calls.last?.answer([KafkaError.invalidProducerEpoch.rawValue])
        #expect(stage.told == [7])
        // A newer coordinator has to end it by itself.
        stage.end(producer: 8)
        stage.manual.settle()
        stage.others.calls.last?.answer([KafkaError.transactionCoordinatorFenced.rawValue])
        #expect(stage.told == [7])
        stage.manual.close()
    }

    @Test func `a topic counts as deleted only when the controllers had nothing newer`() throws {
        let stage = try Stage()
        stage.end("gone")
        stage.pass(.seconds(10))
        #expect(stage.told.isEmpty)
        // What was heard before the question says nothing.
        stage.manual.broker.metadataWasCurrent(at: .now() - .seconds(1))
        stage.pass(.seconds(20))
        #expect(stage.told.isEmpty)
        stage.manual.broker.metadataWasCurrent(at: .now() + .seconds(60))
        stage.pass(.seconds(30))
        #expect(stage.told == [7] && stage.others.calls.isEmpty)
        stage.manual.close()
    }

    @Test func `an end in a topic that may be an old one of its name does not count`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        let new = stage.manual.broker.metadata.cluster.nextGroupID
        stage.end(newestGroup: new)
        stage.manual.settle()
        // The metadata come while the marker is on its way to the old topic.
        let old = try #require(stage.manual.broker.metadata.topic(named: "far"))
        stage.manual.controller.commit(.deleteTopic(old.topicID))
        stage.manual.controller.place("far", on: [2])
        try stage.lead(by: 2, term: 1)
        try #require(stage.others.calls.first).answer([0])
        #expect(stage.told.isEmpty)
        stage.pass(.seconds(10))
        let call = try #require(stage.others.calls.last)
        try #require(call.markers.map(\.group) == [new])
        call.answer([0])
        #expect(stage.told == [7])
    }

    @Test(arguments: ["far", "gone"])
    func `an end waits for a group that the controllers have forgotten`(topic: String) throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        stage.end(topic, newestGroup: stage.manual.broker.metadata.cluster.nextGroupID)
        stage.manual.settle()
        stage.others.calls.last?.answer([0])
        stage.manual.broker.metadataWasCurrent(at: .now() + .seconds(60))
        stage.pass(.seconds(10))
        stage.others.calls.last?.answer([0])
        #expect(stage.told.isEmpty)
        // The metadata get beyond that group, as they do in a recovery.
        stage.manual.controller.place("other", on: [2])
        stage.pass(.seconds(10))
        stage.others.calls.last?.answer([0])
        #expect(stage.told == [7])
    }

    @Test func `a long wait for a group that the controllers have forgotten is reported`() throws {
        let stage = try Stage()
        defer { stage.manual.close() }
        let broker = stage.manual.broker
        stage.end("gone", newestGroup: broker.metadata.cluster.nextGroupID)
        for _ in 0..<20 { stage.pass(.seconds(10)) }
        #expect(broker.shard.shared.limits.troubles.current().isEmpty, "no controller has answered")
        let first = NIODeadline.now() + .minutes(10)
        for time in [first, first + .seconds(2)] {
            broker.metadataWasCurrent(at: time)
            stage.pass(.seconds(10))
        }
        #expect(broker.shard.shared.limits.troubles.current().isEmpty, "it may be a former leader")
        broker.metadataWasCurrent(at: first + .seconds(6))
        stage.pass(.seconds(10))
        #expect(broker.shard.shared.limits.troubles.current() == [.stalledTransaction])
    }

    @Test func `only a coordinator that still leads tells a new topic of the same name`() throws {
        let stage = try Stage()
        stage.hasMajority = false
        stage.end()
        stage.manual.settle()
        let old = try #require(stage.manual.broker.metadata.topic(named: "far"))
        stage.manual.controller.commit(.deleteTopic(old.topicID))
        stage.manual.controller.place("far", on: [2])
        try stage.lead(by: 2, term: 1)
        // This one has waited for its turn until now.
        stage.end(producer: 8, newestGroup: try #require(old.partitions.first).group)
        stage.manual.settle()
        try #require(stage.others.calls.first).answer([KafkaError.notLeaderOrFollower.rawValue])
        stage.pass(.seconds(10))
        #expect(stage.others.calls.count == 1)
        stage.hasMajority = true
        stage.pass(.seconds(10))
        #expect(Set(stage.others.calls.flatMap { $0.markers.map(\.group) }).count == 2)
        stage.others.calls.last?.answer([0, 0])
        #expect(stage.told.sorted() == [7, 8])
        stage.manual.close()
    }
}
