import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

/// When partitions go to their preferred leaders, and what clients hear who ask for that.
@Suite struct PreferredLeadersTests {
    private typealias Candidate = PreferredLeaders.Candidate

    /// A partition whose trial entries every disk stores at once.
    private func quick(
        _ group: RaftGroupID,
        commit: LogIndex = 1,
        couldLead: @escaping (LogIndex) -> Bool = { _ in true }
    ) -> Candidate {
        Candidate(
            group: group,
            commit: commit,
            durable: commit,
            appendTrial: { commit },
            couldLead: couldLead
        )
    }

    /// Looks once a second, from a tick on, and gives the first at which a partition goes.
    private func firstTurn(
        _ leaders: inout PreferredLeaders,
        from tick: UInt64,
        seconds: UInt64,
        couldLead: (_ tick: UInt64, _ mark: LogIndex) -> Bool = { _, _ in true }
    ) -> UInt64? {
        for second in 0..<seconds {
            let now = tick + second * PreferredLeaders.lookTicks
            let could = (0...100).map { couldLead(now, LogIndex(UInt64($0))) }
            let candidate = quick(1001, commit: 100) { could[Int($0.rawValue)] }
            if !leaders.next([candidate], at: now).isEmpty { return now }
        }
        return nil
    }

    @Test func `a partition goes when its preferred leader was fit for 15 seconds`() {
        var leaders = PreferredLeaders()
        #expect(firstTurn(&leaders, from: 10, seconds: 100) == 160)
        // Away for a second in the middle: the time begins anew.
        leaders = PreferredLeaders()
        #expect(firstTurn(&leaders, from: 10, seconds: 200) { tick, _ in tick != 100 } == 250)
        // Behind what was committed a second ago: it does not keep up.
        leaders = PreferredLeaders()
        #expect(firstTurn(&leaders, from: 10, seconds: 500) { _, mark in mark < 100 } == nil)
    }

    @Test(arguments: [true, false], [true, false])
    func `an idle partition stays if only the other disk is slow`(isOwn: Bool, isOther: Bool) {
        var leaders = PreferredLeaders()
        var last: LogIndex = 1
        var hasGone = false
        for look in 1...20 {
            // A slow disk stores nothing in this time.
            let match: LogIndex = isOther ? 1 : last
            let candidate = Candidate(
                group: 1001,
                commit: 1,
                durable: isOwn ? 1 : last,
                appendTrial: {
                    last += 1
                    return last
                },
                couldLead: { $0 <= match }
            )
            let going = leaders.next([candidate], at: UInt64(look) * PreferredLeaders.lookTicks)
            if !going.isEmpty { hasGone = true }
        }
        #expect(hasGone == (isOwn || !isOther))
        #expect(last == 2, "one trial")
    }

    @Test func `one that comes back waits longer each time, until that is long ago`() {
        var leaders = PreferredLeaders()
        var tick: UInt64 = 10
        for pause in [150, 300, 600, 1200] as [UInt64] {
            #expect(firstTurn(&leaders, from: tick, seconds: 1_000) == tick + pause)
            // The other one leads for a minute, and then no more.
            tick += pause + 600
        }
        tick += PreferredLeaders.pauseMax + 600
        #expect(firstTurn(&leaders, from: tick, seconds: 1_000) == tick + 150)
    }

    @Test func `a few go at a time, and all in the end`() {
        var leaders = PreferredLeaders()
        var left = Set((1...10).map { RaftGroupID($0) })
        for look in 1...64 {
            let candidates = left.sorted().map { quick($0) }
            let going = leaders.next(candidates, at: UInt64(look) * PreferredLeaders.lookTicks)
            #expect(going.count <= PreferredLeaders.perLook)
            left.subtract(going)
        }
        #expect(left.isEmpty)
    }

    @Test func `a thousand partitions are back within a minute, unless clients wait for them`() {
        for isStrained in [false, true] {
            var leaders = PreferredLeaders()
            var left = (1...1_000).map { RaftGroupID(UInt64($0)) }
            for look in 1...60 {
                let candidates = left.map { quick($0) }
                let going = leaders.next(
                    candidates,
                    at: UInt64(look) * PreferredLeaders.lookTicks,
                    isStrained: isStrained
                )
                #expect(going.count <= 125)
                left.removeAll { going.contains($0) }
            }
            #expect(left.count == (isStrained ? 1_000 : 0))
        }
    }

    // MARK: Clients

    private func elect(
        _ client: TestClient,
        _ topic: String?,
        type: Int8 = 0,
        count: Int32 = 1
    ) async throws -> [(code: Int16, message: String?)] {
        var request = ElectLeadersRequest()
        request.electionType = type
        request.timeoutMs = 1
        request.topicPartitions = topic.map {
            var wanted = ElectLeadersRequest.TopicPartitions()
            wanted.topic = $0
            wanted.partitions = Array(0..<count)
            return [wanted]
        }
        let answer = try await client.call(
            .electLeaders,
            2,
            request,
            ElectLeadersResponse.self
        )
        #expect(answer.errorCode == (type == 0 ? 0 : 42))
        return answer.replicaElectionResults.flatMap { topic in
            topic.partitionResult.map { ($0.errorCode, $0.errorMessage) }
        }
    }

    @Test func `a client may name 1,000 partitions, and is told if they are more`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let most = try await elect(client, "absent", count: 1_000)
        #expect(most.count == 1_000)
        #expect(most.last?.message == "no such partition")
        let more = try await elect(client, "absent", count: 1_001)
        #expect(more.last?.message == "a request may name 1000 partitions at most")
        await client.close()
        try await broker.stop()
    }

    @Test func `a client that asks for preferred leaders hears what became of each`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("own")
        try await broker.reference.run { broker in
            for id in Int32(2)...3 { broker.played.register(id) }
            broker.played.place("led", on: [2, 1, 3])
            broker.played.place("vacant", on: [3, 1, 2])
            // Another broker leads, which does not answer here.
            let group = broker.metadata.partition("led", 0)?.group ?? 0
            let leader = LeaderReport(
                group: group,
                term: 1,
                node: NodeID(owner: 3, incarnation: 1)
            )
            broker.take(
                MetadataChangedRequest(
                    version: broker.metadata.version,
                    fromVersion: broker.metadata.version,
                    commands: [],
                    leaders: [leader]
                )
            )
        }
        let client = try await broker.client()
        #expect(try await elect(client, "own").map(\.code) == [84])
        #expect(try await elect(client, "absent").map(\.code) == [3])
        let vacant = try await elect(client, "vacant")
        #expect(vacant.map(\.code) == [80])
        #expect(vacant.first?.message == "the partition has no leader")
        let late = try await elect(client, "led")
        #expect(late.map(\.code) == [7])
        #expect(late.first?.message?.hasPrefix("broker 2 has not taken over in time") == true)
        // Of all partitions, only those count that others lead.
        #expect(try await elect(client, nil).map(\.code) == [7])
        #expect(try await elect(client, nil, type: 1).isEmpty, "never of all, if unclean")
        try await broker.stop()
    }
}
