import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import KafkaClient

/// Requests that get no answer.
@Suite(.timeLimit(.minutes(1))) struct LostAnswerTests {
    @Test func `a connection that is given up is reset, so that nothing comes late`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(
            deadline: .milliseconds(100),
            requestTimeout: .milliseconds(100)
        )
        _ = try? await client.describe(topics: [])
        await broker.with { $0.holdsAnswers = true }
        _ = try? await client.describe(topics: [])
        while await broker.with({ !$0.hasSeenReset }) {
            try await Task.sleep(for: .milliseconds(10))
        }
        await client.close()
        await broker.stop()
    }

    @Test func `a connection that is closed with records on their way is reset`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.mischief = { [unowned state] api, _ in
                state.holdsAnswers = api == .produce
                return .none
            }
        }
        let producer = await Producer(client) { _, _ in }
        try await producer.send([ClusterClientTests.record("a")])
        try await Reports().until("the record has come") {
            await broker.with { !$0.heldAnswers.isEmpty }
        }
        await producer.close()
        await client.close()
        try await Reports().until("it is reset") { await broker.with { $0.hasSeenReset } }
        await broker.stop()
    }

    @Test func `a record is tried again although no metadata come`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with { state in
            state.mischief = { [unowned state] api, number in
                if api == .metadata, state.requests[.produce] == 1 { state.holdsAnswers = true }
                return api == .produce && number == 1 ? .refuse(.notLeaderOrFollower) : .none
            }
        }
        let producer = await Producer(client) { _, _ in }
        try await producer.send([ClusterClientTests.record("a")])
        try await Reports().until("the record is written") {
            await broker.values("orders") == ["a"]
        }
        await broker.with { $0.releaseAnswers() }
        await producer.flush()
        #expect(await broker.values("orders") == ["a"])
        await producer.close()
        await client.close()
        await broker.stop()
    }

    @Test func `a deletion without an answer is remembered`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .milliseconds(100))
        await broker.with { $0.mischief = { api, _ in api == .deleteGroups ? .drop : .none } }
        #expect(await client.mayHaveRemovedUnseen() == false)
        try? await client.delete(group: "g")
        #expect(await client.mayHaveRemovedUnseen())
        await client.close()
        await broker.stop()
    }

    @Test func `a change that times out is remembered, but no trial or refusal`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with {
            $0.mischief = { api, count in
                guard api == .createTopics else { return .none }
                return .refuse(count == 1 ? .invalidConfig : .requestTimedOut)
            }
        }
        let topics = [NewTopic(name: "new", partitions: 1, replicationFactor: 1)]
        _ = try await client.create(topics: topics)
        _ = try await client.create(topics: topics, validateOnly: true)
        #expect(await client.mayHaveChangedUnseen() == false)
        _ = try await client.create(topics: topics)
        #expect(await client.mayHaveChangedUnseen())
        await client.close()
        await broker.stop()
    }

    @Test(arguments: [true, false])
    func `a move is ordered again until the controllers answer, or the time is over`(
        comeBack: Bool
    ) async throws {
        let (broker, client) = try await ClusterClientTests.setUp(
            deadline: comeBack ? .minutes(1) : .milliseconds(100)
        )
        await broker.with {
            $0.mischief = { api, count in
                guard api == .alterPartitionReassignments, count < 3 || !comeBack else {
                    return .none
                }
                return .refuse(.requestTimedOut)
            }
        }
        let outcomes = try await client.reassign([(PartitionName("orders", 0), [1])])
        let timeout = KafkaClientError.refused(.requestTimedOut, message: nil)
        #expect(outcomes.count == 1)
        #expect(outcomes.first?.error == (comeBack ? nil : timeout))
        await client.close()
        await broker.stop()
    }

    @Test(arguments: [true, false])
    func `a client that waits for the controllers repeats a change until the deadline`(
        comeBack: Bool
    ) async throws {
        let broker = try await FakeBroker.start()
        await broker.create("orders", partitions: 1)
        var options = ClientOptions()
        options.deadline = comeBack ? .minutes(1) : .milliseconds(100)
        options.retryPause = .milliseconds(5)
        options.waitsForControllers = true
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        await broker.with {
            $0.mischief = { api, count in
                guard api == .createTopics, count < 3 || !comeBack else { return .none }
                return .refuse(.requestTimedOut)
            }
        }
        let topics = ["new", "orders"].map {
            NewTopic(name: $0, partitions: 1, replicationFactor: 1)
        }
        let outcomes = try await client.create(topics: topics, missing: ["new", "orders"])
        let timeout = KafkaClientError.refused(.requestTimedOut, message: nil)
        // Somebody else may have created it during the wait.
        let exists = KafkaClientError.refused(.topicAlreadyExists, message: "it is there")
        #expect(outcomes.count == 2)
        #expect(outcomes.first?.error == (comeBack ? nil : timeout))
        #expect(outcomes.last?.error == (comeBack ? exists : timeout))
        await client.close()
        await broker.stop()
    }

    @Test func `a topic whose leaders are late is not created a second time`() async throws {
        let broker = try await FakeBroker.start()
        var options = ClientOptions()
        options.retryPause = .milliseconds(5)
        options.waitsForControllers = true
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        await broker.with { $0.electsLate = true }
        let topic = NewTopic(name: "new", partitions: 1, replicationFactor: 1)
        let outcomes = try await client.create(topics: [topic], missing: ["new"])
        #expect(outcomes.count == 1)
        #expect(outcomes.first?.error == nil)
        await client.close()
        await broker.stop()
    }

    @Test func `a change that is never answered is remembered, but no trial`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .milliseconds(100))
        await broker.with { $0.mischief = { api, _ in api == .createTopics ? .drop : .none } }
        let topics = [NewTopic(name: "new", partitions: 1, replicationFactor: 1)]
        _ = try? await client.create(topics: topics, validateOnly: true)
        #expect(await client.mayHaveChangedUnseen() == false)
        let trials = await broker.with { $0.requests[.createTopics] }
        while await broker.with({ $0.requests[.createTopics] }) == trials {
            _ = try? await client.create(topics: topics)
        }
        #expect(await client.mayHaveChangedUnseen())
        await client.close()
        await broker.stop()
    }

    @Test func `a removal that a former leader had begun is remembered`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with {
            $0.mischief = { api, count in
                api == .deleteAcls && count == 1 ? .refuse(.notController) : .none
            }
        }
        _ = try await client.removeRules([])
        #expect(await client.mayHaveRemovedUnseen())
        await client.close()
        await broker.stop()
    }

    @Test func `a decommission that is never answered is remembered, but no plan`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp(deadline: .milliseconds(100))
        await broker.with { $0.mischief = { api, _ in api == .balanceCluster ? .drop : .none } }
        _ = try? await client.plan(.broker(4))
        #expect(await client.mayHaveChangedUnseen() == false)
        let plans = await broker.with { $0.requests[.balanceCluster] }
        while await broker.with({ $0.requests[.balanceCluster] }) == plans {
            _ = try? await client.decommission(4)
        }
        #expect(await client.mayHaveChangedUnseen())
        await client.close()
        await broker.stop()
    }

    @Test func `a decommission that an earlier try has cancelled is no error`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with {
            $0.mischief = { api, count in
                guard api == .balanceCluster, count > 1 else { return .none }
                return count == 2 ? .drop : .refuse(.brokerIDNotRegistered)
            }
        }
        #expect(try await client.recommission(4).isKnown == false)
        #expect(await broker.with { $0.requests[.balanceCluster] } == 3)
        // A number that was unknown before stays an error.
        await #expect(throws: KafkaClientError.self) { try await client.recommission(5) }
        await client.close()
        await broker.stop()
    }

    @Test func `a user that an earlier try has deleted counts as deleted`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with {
            $0.mischief = { api, count in
                guard api == .alterUserScramCredentials else { return .none }
                return count == 1 ? .doAndDrop : .refuse(.resourceNotFound)
            }
        }
        let users = [UserDescription(name: "alice", credentials: [])]
        #expect(try await client.delete(users: users)[0].error == nil)
        #expect(try await client.delete(users: users)[0].error != nil)
        await client.close()
        await broker.stop()
    }

    @Test func `a password for a user who is gone fails at a second try, too`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        await broker.with {
            $0.mischief = { api, count in
                guard api == .alterUserScramCredentials else { return .none }
                return count == 1 ? .drop : .refuse(.resourceNotFound)
            }
        }
        await #expect(throws: KafkaClientError.self) {
            try await client.setPassword("secret", ofUser: "alice", if: .exists, iterations: 1)
        }
        #expect(await broker.with { $0.requests[.alterUserScramCredentials] } == 2)
        await client.close()
        await broker.stop()
    }
}
