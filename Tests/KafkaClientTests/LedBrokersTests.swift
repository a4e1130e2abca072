import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import KafkaClient

@Suite(.timeLimit(.minutes(1))) struct LedBrokersTests {
    @Test(arguments: [false, true], [false, true])
    func `a broker that hears controllers is asked`(firstHears: Bool, otherHears: Bool) async throws
    {
        let (first, other) = try await (FakeBroker.start(), FakeBroker.start(id: 1))
        await other.create("new")
        await first.with { state in
            state.clusterBrokers[1] = other.address
            state.lacksControllers = !firstHears
        }
        await other.with { $0.lacksControllers = !otherHears }
        let client = ClusterClient(bootstrap: [first.address])
        let informant = try await client.turnToLedBroker()
        var expected = Informant.unled(first.address)
        if otherHears { expected = .other(other.address, insteadOf: first.address) }
        if firstHears { expected = .first }
        #expect(informant == expected)
        let known = try await client.describe(topics: nil).topics.map(\.name)
        let isTurned = otherHears && !firstHears
        #expect(known.contains("new") == isTurned)
        await client.close()
        for broker in [first, other] { await broker.stop() }
    }

    @Test func `a frozen broker is not waited for when another hears controllers`() async throws {
        let (first, other) = try await (FakeBroker.start(), FakeBroker.start(id: 1))
        let frozen = try await FakeBroker.start(id: 2)
        await first.with { state in
            state.clusterBrokers[1] = other.address
            state.clusterBrokers[2] = frozen.address
            state.lacksControllers = true
        }
        await other.with { $0.lacksControllers = false }
        await frozen.with { $0.holdsAnswers = true }
        var options = ClientOptions()
        options.connectTimeout = .seconds(90)
        options.requestTimeout = .seconds(90)
        let client = ClusterClient(bootstrap: [first.address], options: options)
        let informant = try await client.turnToLedBroker()
        #expect(informant == .other(other.address, insteadOf: first.address))
        await client.close()
        await frozen.with { $0.releaseAnswers() }
        for broker in [first, other, frozen] { await broker.stop() }
    }

    @Test(arguments: [false, true])
    func `a broker that alone knows a leader is not left`(otherKnows: Bool) async throws {
        let (first, other) = try await (FakeBroker.start(), FakeBroker.start(id: 1))
        for broker in [first, other] { await broker.create("orders") }
        await first.with { state in
            state.clusterBrokers[1] = other.address
            state.lacksControllers = true
        }
        await other.with { state in
            state.lacksControllers = false
            let key = FakeBroker.PartitionKey(topic: "orders", partition: 0)
            state.leaders[key] = otherKnows ? 1 : -1
        }
        let client = ClusterClient(bootstrap: [first.address])
        let informant = try await client.turnToLedBroker(forLeadersOf: ["orders"])
        var expected = Informant.unled(first.address)
        if otherKnows { expected = .other(other.address, insteadOf: first.address) }
        #expect(informant == expected)
        await client.close()
        for broker in [first, other] { await broker.stop() }
    }

    @Test func `a broker that hears controllers is waited for until the deadline`() async throws {
        let broker = try await FakeBroker.start()
        await broker.with { $0.lacksControllers = true }
        var options = ClientOptions()
        options.deadline = .seconds(1)
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        let isFoundWithout = try await client.waitForCurrentMetadata()
        #expect(!isFoundWithout)
        await broker.with { $0.lacksControllers = false }
        let isFound = try await client.waitForCurrentMetadata()
        #expect(isFound)
        #expect(await broker.with { $0.requests[.describeChanges] } == nil, "the user may not")
        await client.close()
        await broker.stop()
    }

    @Test(arguments: [false, true])
    func `a broker is waited for until it knows the last change`(isForgotten: Bool) async throws {
        let broker = try await FakeBroker.start()
        await broker.with { state in
            var changes = DescribeChangesResponse()
            if isForgotten { changes.forgottenVersion = 8 } else { changes.lastVersion = 8 }
            state.changes = changes
            state.lacksControllers = false
            state.metadataVersion = 7
        }
        var options = ClientOptions()
        options.deadline = .seconds(1)
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        let isCurrentBefore = try await client.waitForCurrentMetadata()
        #expect(!isCurrentBefore)
        await broker.with { $0.metadataVersion = 8 }
        let isCurrent = try await client.waitForCurrentMetadata()
        #expect(isCurrent)
        await client.close()
        await broker.stop()
    }

    @Test func `a broker that has not noticed that it is cut off is not believed`() async throws {
        let broker = try await FakeBroker.start()
        await broker.with { state in
            var silence = DescribeChangesResponse()
            silence.errorCode = KafkaError.requestTimedOut.rawValue
            state.changes = silence
            state.lacksControllers = false
            state.metadataVersion = 7
        }
        var options = ClientOptions()
        options.deadline = .seconds(1)
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        let isCurrent = try await client.waitForCurrentMetadata()
        #expect(!isCurrent)
        await client.close()
        await broker.stop()
    }

    @Test func `a broker that does not say what it hears is believed`() async throws {
        let broker = try await FakeBroker.start()
        let client = ClusterClient(bootstrap: [broker.address])
        let informant = try await client.turnToLedBroker()
        #expect(informant == .first)
        await client.close()
        await broker.stop()
    }
}
