import KafkaProtocol
import LogCapture
import Model
import NIOCore
import RecordBatch
import Testing

@testable import BrokerServer

/// Transactions are refused at every door, by errors after which no client tries again.
@Suite struct TransactionTests {
    private func find(
        _ client: TestClient,
        keyType: Int8 = 1
    ) async throws -> FindCoordinatorResponse {
        var request = FindCoordinatorRequest()
        request.key = "payments"
        request.keyType = keyType
        return try await client.call(.findCoordinator, 2, request, FindCoordinatorResponse.self)
    }

    @Test func `the search for a transaction's coordinator ends at once and says why`()
        async throws
    {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let answer = try await find(client)
        // librdkafka goes on searching after every error but this one and 31.
        #expect(answer.errorCode == 53)
        #expect(answer.errorMessage?.contains("transactions are not served") == true)
        #expect(broker.log.texts.contains { $0.contains("transactions are not served") })
        #expect(try await find(client, keyType: 2).errorCode == 42)
        try await broker.stop()
    }

    @Test func `a broker that knows no cluster lets the search go on`() async throws {
        let broker = try await TestBroker.start(answers: false)
        let answer = try await find(try await broker.client())
        #expect(answer.errorCode == KafkaError.coordinatorNotAvailable.rawValue)
        try await broker.stop()
    }

    @Test func `a broker without metadata lets producers and consumers try again`() async throws {
        let broker = try await TestBroker.start(answers: false)
        let client = try await broker.client()
        let again = KafkaError.coordinatorNotAvailable.rawValue
        var end = EndTxnRequest()
        end.transactionalId = "payments"
        #expect(try await client.call(.endTxn, 3, end, EndTxnResponse.self).errorCode == again)
        var request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        request.transactionalId = "payments"
        let produced = try await client.call(.produce, 9, request, ProduceResponse.self)
        let code = produced.responses.first?.partitionResponses.first?.errorCode
        #expect(code == KafkaError.notLeaderOrFollower.rawValue)
        let commit = OffsetCommitRequest.sample(1)
        let committed = try await client.call(.offsetCommit, 8, commit, OffsetCommitResponse.self)
        #expect(committed.topics.first?.partitions.first?.errorCode == again)
        try await broker.stop()
    }

    @Test func `Java's client gets an error whose words it shows`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var hello = ApiVersionsRequest()
        hello.clientSoftwareName = "apache-kafka-java"
        hello.clientSoftwareVersion = "4.0.0"
        _ = try await client.call(.apiVersions, 3, hello, ApiVersionsResponse.self)
        let answer = try await find(client)
        let error = try #require(KafkaError(rawValue: answer.errorCode))
        #expect(error == .unsupportedVersion && !error.isRetriable)
        #expect(answer.errorMessage?.contains("transactions are not served") == true)
        try await broker.stop()
    }

    @Test func `neither ids nor batches are taken for a transaction`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("t")
        let client = try await broker.client()
        var wanted = InitProducerIdRequest()
        wanted.transactionalId = "payments"
        wanted.transactionTimeoutMs = 1_000
        let id = try await client.call(.initProducerID, 4, wanted, InitProducerIdResponse.self)
        #expect(id.errorCode == 53 && id.producerId == -1)
        var request = ServingTests.produceRequest("t", 0, testBatch(["a"]))
        request.transactionalId = "payments"
        let produced = try await client.call(.produce, 9, request, ProduceResponse.self)
        #expect(produced.responses.first?.partitionResponses.first?.errorCode == 53)
        var builder = RecordBatchBuilder()
        builder.producer = (7, 0, 0)
        builder.attributes = .transactional
        builder.append(key: nil, value: [1], timestamp: 0)
        let batch = ByteBuffer(bytes: builder.build())
        let flagged = try await ServingTests.produce(client, "t", batch)
        #expect(flagged.errorCode == 53)
        #expect(flagged.errorMessage?.contains("transactions are not served") == true)
        try await broker.stop()
    }
}
