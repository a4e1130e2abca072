import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// How brokers learn of leaders from each other.
@Suite struct LeaderPollTests {
    /// Brokers that answer at once.
    private final class Brokers: BrokerAccess {
        var leaders: [LeaderReport] = []
        var asked: Set<Int32> = []
        var stopped: Set<Int32> = []

        func probe<Request: InterBrokerRequest>(
            _ request: Request,
            of broker: InterBrokerTarget,
            completion: @escaping (Request.Response?, Bool) -> Void
        ) {
            if stopped.contains(broker.id) { return completion(nil, true) }
            ask(request, of: broker) { completion($0, false) }
        }

        func ask<Request: InterBrokerRequest>(
            _ request: Request,
            of broker: InterBrokerTarget,
            completion: @escaping (Request.Response?) -> Void
        ) {
            asked.insert(broker.id)
            completion(ListLeadersResponse(digest: "", leaders: leaders) as? Request.Response)
        }
    }

    @Test func `a leader is found that the controllers do not hear, and is forgotten again`() throws
    {
        let others = Brokers()
        let manual = try ManualBroker(brokers: others)
        defer { manual.close() }
        let broker = manual.broker
        for id: Int32 in [2, 3, 4] { broker.played.register(id) }
        broker.played.place("far", on: [2, 3, 4])
        let info = try #require(broker.metadata.partition("far", 0))
        let node = try #require(info.replicas.first { $0.broker == 3 }).node
        others.leaders = [LeaderReport(group: info.group, term: 7, node: node)]
        let epoch = try #require(broker.metadata.broker(3)).registrationEpoch
        broker.played.commit(.brokerOffline(BrokerRun(broker: 3, registrationEpoch: epoch)))
        for _ in 0..<LeaderPoll.looksBefore { broker.pollLeaders() }
        #expect(others.asked == [3])
        #expect(broker.leaders.leader(of: "far", 0) == node && broker.metadata.isOnline(3))

        broker.played.register(3)
        for _ in 0..<LeaderPoll.looksAfter { broker.pollLeaders() }
        #expect(broker.metadata.polled.isEmpty)
    }

    @Test(arguments: [2, 4] as [BrokerID])
    func `unheard brokers that lead nothing are the majority of a leader that is heard`(
        leader: BrokerID
    ) throws {
        let others = Brokers()
        let manual = try ManualBroker(brokers: others)
        defer { manual.close() }
        let broker = manual.broker
        for id: Int32 in [2, 3, 4] { broker.played.register(id) }
        broker.played.place("far", on: [2, 3, 4])
        for id: BrokerID in [2, 3] {
            let epoch = try #require(broker.metadata.broker(id)).registrationEpoch
            broker.played.commit(.brokerOffline(BrokerRun(broker: id, registrationEpoch: epoch)))
        }
        let info = try #require(broker.metadata.partition("far", 0))
        let node = try #require(info.replicas.first { $0.broker == leader }).node
        let version = broker.metadata.version
        let push = MetadataChangedRequest(
            version: version,
            fromVersion: version,
            commands: [],
            leaders: [LeaderReport(group: info.group, term: 7, node: node)]
        )
        broker.take(push)
        #expect(broker.leaders.leader(of: "far", 0) == nil)

        for _ in 0..<LeaderPoll.looksBefore { broker.pollLeaders() }
        #expect(broker.leaders.leader(of: "far", 0) == (leader == 4 ? node : nil))

        others.stopped = [2, 3]
        broker.pollLeaders()
        #expect(broker.leaders.leader(of: "far", 0) == nil)
    }

    @Test(arguments: [[2, 3], [3]] as [Set<Int32>])
    func `stopped brokers are never taken for the larger side of a cut`(ids: Set<Int32>) throws {
        let others = Brokers()
        others.stopped = ids
        let manual = try ManualBroker(brokers: others)
        defer { manual.close() }
        let broker = manual.broker
        for id: BrokerID in [2, 3] {
            broker.played.register(id.rawValue)
            let epoch = try #require(broker.metadata.broker(id)).registrationEpoch
            broker.played.commit(.brokerOffline(BrokerRun(broker: id, registrationEpoch: epoch)))
        }
        for _ in 0..<2 * LeaderPoll.looksBefore {
            #expect(!broker.metadata.missesHalfOfBrokers)
            broker.pollLeaders()
        }
        others.stopped = []
        for _ in 0..<2 { broker.pollLeaders() }
        #expect(broker.metadata.missesHalfOfBrokers)

        // Clients must still be told of them when the controllers are gone, too.
        broker.played.standing = .unreachable
        for _ in 0..<2 * LeaderPoll.looksAfter { broker.pollLeaders() }
        #expect(broker.metadata.missesHalfOfBrokers)
    }

    @Test func `it begins after a while without controllers, and ends a while after`() {
        var poll = LeaderPoll()
        let running = "xx.xxx...x......".map { look in
            poll.look(unreported: look == "x" ? [2, 3] : [3])
            return poll.targets.contains(2) ? "r" : "."
        }
        #expect(running.joined() == ".....rrrrrrrrr..")
        #expect(poll.targets == [3])
    }

    @Test func `a list travels only when it changes, and counts only for its sender`() {
        var polled = PolledLeaders()
        let node = NodeID(broker: 2, incarnation: 1)
        func ask(_ broker: BrokerID, term: Term) -> Bool {
            let request = ListLeadersRequest(digest: polled.digest(of: broker))
            let leaders = [LeaderReport(group: 1001, term: term, node: node)]
            return polled.take(ListLeadersHandler.answer(request, with: leaders), of: broker)
        }
        let changes = [ask(2, term: 5), ask(2, term: 5), ask(2, term: 6), ask(3, term: 7)]
        #expect(changes == [true, false, true, true])
        #expect(polled.leads(2) && !polled.leads(3))
        _ = polled.take(nil, of: 2)
        #expect(!polled.leads(2) && polled.digest(of: 2) == nil)
    }
}
