import KafkaProtocol
import Model
import Testing

@testable import KafkaClient

/// Transactions as `martlet txn` sees them.
@Suite(.timeLimit(.minutes(1))) struct TransactionTests {
    private static let first = PartitionName("orders", 0)
    private static let second = PartitionName("orders", 1)

    private static func setUp() async throws -> (FakeBroker, ClusterClient) {
        let (broker, client) = try await ClusterClientTests.setUp(partitions: 2)
        await broker.create("__transaction_state")
        await broker.with { state in
            state.transactions = [
                "copy": .init(producerID: 40, partitions: [second, first]),
                "done": .init(producerID: 41, state: "CompleteCommit"),
            ]
            state.openTransactions[.init(topic: "orders", partition: 0)] = [40: 5, 99: 8]
        }
        return (broker, client)
    }

    @Test func `transactions are listed with their partitions`() async throws {
        let (broker, client) = try await Self.setUp()
        let all = try await client.transactions()
        #expect(all.map(\.id) == ["copy", "done"])
        #expect(all.map(\.isOpen) == [true, false])
        #expect(all.first?.partitions == [Self.first, Self.second])
        #expect(all.map(\.start) == [1_000, nil])
        #expect(try await client.transactions(states: ["CompleteCommit"]).map(\.id) == ["done"])
        #expect(try await client.transactions(ofProducers: [40]).map(\.id) == ["copy"])
        #expect(try await client.describe(transaction: "copy") == all.first)
        await #expect(throws: KafkaClientError.refused(.transactionalIDNotFound, message: nil)) {
            try await client.describe(transaction: "none")
        }
        await client.close()
        await broker.stop()
    }

    /// A transaction whose coordinator is silent must not look like one that nobody ends.
    @Test func `a coordinator that is away is an error where all have to answer`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { $0.clusterBrokers[1] = Address(host: "127.0.0.1", port: 1) }
        #expect(try await client.transactions(ofProducers: [40]).count == 1)
        await #expect(throws: KafkaClientError.self) {
            try await client.transactions(ofProducers: [40], isComplete: true)
        }
        await client.close()
        await broker.stop()
    }

    @Test(arguments: [false, true])
    func `a list is not complete while ids have no coordinator`(isStillNamed: Bool) async throws {
        let (broker, client) = try await Self.setUp()
        #expect(try await client.transactions(isComplete: true).count == 2)
        #expect(try await !client.transactionsAndGap().mayLackSome)
        await broker.with { state in
            state.transactions = [:]
            if isStillNamed {
                state.mischief = { api, _ in api == .listOffsets ? .drop : .none }
            } else {
                state.leaders[.init(topic: "__transaction_state", partition: 0)] = -1
            }
        }
        await #expect(throws: KafkaClientError.self) {
            try await client.transactions(isComplete: true)
        }
        #expect(try await client.transactionsAndGap().mayLackSome)
        await client.close()
        await broker.stop()
    }

    @Test func `a list has a gap only if the broker that is away coordinates`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { $0.clusterBrokers[1] = Address(host: "127.0.0.1", port: 1) }
        #expect(try await !client.transactionsAndGap().mayLackSome)
        await broker.with { $0.leaders[.init(topic: "__transaction_state", partition: 0)] = 1 }
        #expect(try await client.transactionsAndGap().mayLackSome)
        await client.close()
        await broker.stop()
    }

    @Test func `aborting waits until the transaction has ended`() async throws {
        let (broker, client) = try await Self.setUp()
        try await client.abort(transaction: client.describe(transaction: "copy"))
        #expect(try await client.describe(transaction: "copy").state == "CompleteAbort")
        #expect(await broker.with { $0.requests[.initProducerID] } == 2)
        await client.close()
        await broker.stop()
    }

    @Test func `a transaction is aborted although its timeout is no longer allowed`() async throws {
        let (broker, client) = try await Self.setUp()
        await broker.with { $0.transactionTimeoutMax = 1_000 }
        try await client.abort(transaction: client.describe(transaction: "copy"))
        #expect(try await client.describe(transaction: "copy").state == "CompleteAbort")
        await client.close()
        await broker.stop()
    }

    @Test func `a transaction that nobody knows is aborted in one partition`() async throws {
        let (broker, client) = try await Self.setUp()
        let open = try await client.producers(of: Self.first)
        #expect(open.map(\.id) == [40, 99])
        #expect(open.map(\.transactionStart) == [5, 8])
        try await client.abortTransaction(of: #require(open.last), in: Self.first)
        #expect(try await client.producers(of: Self.first).map(\.id) == [40])
        #expect(try await client.producers(of: Self.second) == [])
        await client.close()
        await broker.stop()
    }
}
