import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Systemd
import Testing

@testable import BrokerServer

/// Transactions as their clients see the coordinator: a whole broker, over its socket.
@Suite struct TransactionServingTests {
    /// A broker of a cluster whose daemons all know transactions, with a topic.
    private func start(shards: Int = 1) async throws -> (TestBroker, TestClient) {
        // A request waits for the markers before it, however slow the disk is.
        let broker = try await TestBroker.start(shards: shards) {
            $0.transactions.waitMax = .seconds(60)
        }
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.transactions))
        }
        try await broker.createTopic("t", partitions: 2)
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        (find.keyType, find.coordinatorKeys) = (1, ["payments"])
        let found = try await client.call(.findCoordinator, 4, find, FindCoordinatorResponse.self)
        #expect(found.coordinators.map(\.errorCode) == [0] && found.coordinators[0].nodeId == 1)
        await broker.waitForLeaders(of: TopicName.transactionState.text)
        return (broker, client)
    }

    private func initialize(
        _ client: TestClient,
        id: String = "payments",
        timeout: Int32 = 60_000,
        expected: (Int64, Int16) = (-1, -1)
    ) async throws -> InitProducerIdResponse {
        var request = InitProducerIdRequest()
        request.transactionalId = id
        request.transactionTimeoutMs = timeout
        (request.producerId, request.producerEpoch) = expected
        return try await client.call(.initProducerID, 5, request, InitProducerIdResponse.self)
    }

    private func add(
        _ client: TestClient,
        _ producer: InitProducerIdResponse,
        _ topics: [String] = ["t"],
        version: Int16 = 3
    ) async throws -> [Int16] {
        var request = AddPartitionsToTxnRequest()
        request.v3AndBelowTransactionalId = "payments"
        request.v3AndBelowProducerId = producer.producerId
        request.v3AndBelowProducerEpoch = producer.producerEpoch
        request.v3AndBelowTopics = topics.map { name in
            var topic = AddPartitionsToTxnRequest.AddPartitionsToTxnTopic()
            (topic.name, topic.partitions) = (name, [0, 1])
            return topic
        }
        let answer = try await client.call(
            .addPartitionsToTxn,
            version,
            request,
            AddPartitionsToTxnResponse.self
        )
        return answer.resultsByTopicV3AndBelow.flatMap {
            $0.resultsByPartition.map(\.partitionErrorCode)
        }
    }

    private func end(
        _ client: TestClient,
        _ id: Int64,
        _ epoch: Int16,
        commits: Bool = true,
        version: Int16 = 5
    ) async throws -> EndTxnResponse {
        var request = EndTxnRequest()
        request.transactionalId = "payments"
        (request.producerId, request.producerEpoch, request.committed) = (id, epoch, commits)
        return try await client.call(.endTxn, version, request, EndTxnResponse.self)
    }

    private func describe(
        _ client: TestClient,
        _ id: String = "payments"
    ) async throws -> DescribeTransactionsResponse.TransactionState {
        var request = DescribeTransactionsRequest()
        request.transactionalIds = [id]
        let answer = try await client.call(
            .describeTransactions,
            0,
            request,
            DescribeTransactionsResponse.self
        )
        return try #require(answer.transactionStates.first)
    }

    @Test func `a producer cannot add an internal topic to its transaction`() async throws {
        let (broker, client) = try await start()
        let producer = try await initialize(client)
        let errors = try await add(client, producer, [TopicName.transactionState.text])
        #expect(Set(errors) == [KafkaError.topicAuthorizationFailed.rawValue])
        #expect(try await describe(client).transactionState == "Empty")
        await client.close()
        try await broker.stop()
    }

    @Test func `the request of brokers adds only partitions that a transaction can have`()
        async throws
    {
        let (broker, client) = try await start()
        let producer = try await initialize(client)
        typealias Transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction
        var transaction = Transaction()
        transaction.transactionalId = "payments"
        transaction.producerId = producer.producerId
        transaction.producerEpoch = producer.producerEpoch
        transaction.topics = ["t", "absent", TopicName.transactionState.text].map { name in
            var topic = Transaction.TopicOfTransaction()
            (topic.name, topic.partitions) = (name, name == "t" ? [0, -1] : [0])
            return topic
        }
        var request = AddPartitionsToTxnRequest()
        request.transactions = [transaction]
        typealias Response = AddPartitionsToTxnResponse
        let answer = try await client.call(.addPartitionsToTxn, 4, request, Response.self)
        let topics = try #require(answer.resultsByTransaction.first).topicResults
        let codes = topics.flatMap { $0.resultsByPartition }.map(\.partitionErrorCode)
        let unknown = KafkaError.unknownTopicOrPartition.rawValue
        #expect(codes == [0, unknown, unknown, KafkaError.topicAuthorizationFailed.rawValue])
        #expect(try await describe(client).topics.map(\.partitions) == [[0]])
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: [1, 3])
    func `a transaction is begun, committed and complete`(shards: Int) async throws {
        let (broker, client) = try await start(shards: shards)
        let producer = try await initialize(client)
        #expect(producer.errorCode == 0 && producer.producerId >= 0 && producer.producerEpoch == 0)
        #expect(try await add(client, producer) == [0, 0])
        let open = try await describe(client)
        #expect(open.transactionState == "Ongoing" && open.topics.map(\.partitions) == [[0, 1]])
        let ended = try await end(client, producer.producerId, 0)
        #expect(ended.errorCode == 0 && ended.producerId == producer.producerId)
        #expect(ended.producerEpoch == 1)
        // The next producer waits until both partitions have committed the end.
        let next = try await initialize(client, expected: (ended.producerId, 1))
        #expect(next.errorCode == 0 && next.producerEpoch == 2)
        #expect(try await describe(client).transactionState == "Empty")
        let late = try await end(client, producer.producerId, 0)
        #expect(late.errorCode == KafkaError.producerFenced.rawValue)
        await client.close()
        try await broker.stop()
    }

    @Test(arguments: [true, false])
    func `an end from an older connection counts only if it is repeated`(
        commits: Bool
    ) async throws {
        let (broker, old) = try await start()
        let producer = try await initialize(old)
        let new = try await broker.client()
        #expect(try await add(new, producer) == [0, 0])
        let late = try await end(old, producer.producerId, 0, commits: commits, version: 1)
        #expect(late.errorCode == KafkaError.concurrentTransactions.rawValue)
        #expect(try await describe(new).transactionState == "Ongoing")
        let again = try await end(old, producer.producerId, 0, commits: commits, version: 1)
        #expect(again.errorCode == 0)
        await old.close()
        await new.close()
        try await broker.stop()
    }

    @Test func `a producer gets only the name that its coordinator confirms`() async throws {
        let (broker, client) = try await start()
        let producer = try await initialize(client)
        #expect(try await add(client, producer) == [0, 0])
        let (id, epoch) = (producer.producerId, producer.producerEpoch)
        for name in ["payments", "forged"] {
            let (answers, answer) = AsyncStream.makeStream(of: KafkaError.self)
            try await broker.reference.run { broker in
                broker.verifications.verify(
                    name,
                    producerID: id,
                    epoch: epoch,
                    topic: "t",
                    partition: 0,
                    addsPartition: false
                ) {
                    answer.yield($0)
                    answer.finish()
                }
            }
            for await error in answers { #expect((error == .none) == (name == "payments")) }
            let known = try await broker.reference.run {
                $0.shard.transactionWatch.transactionalID(of: id)
            }
            #expect(known == "payments")
        }
        await client.close()
        try await broker.stop()
    }

    @Test func `of ids that Unicode takes for equal only one is used`() async throws {
        let (broker, client) = try await start()
        for (id, error) in [("\u{212A}", 42), ("K", 0), ("\u{E9}", 0), ("e\u{301}", 42)] {
            #expect(try await Int(initialize(client, id: id).errorCode) == error)
        }
        #expect(try await describe(client, "\u{212A}").errorCode == 42)
        await client.close()
        try await broker.stop()
    }

    @Test func `an id that an older release has stored stays in use, and only in its form`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        #expect(!driver.table.admits("e\u{301}"))
        _ = driver.initialize(of: "e\u{301}")
        #expect(driver.table.admits("e\u{301}") && !driver.table.admits("e\u{341}"))
        // The normal form is another id, as in Kafka.
        #expect(driver.table.admits("\u{E9}") && driver.table.store["\u{E9}"] == nil)
        _ = driver.initialize(of: "\u{E9}")
        #expect(driver.table.store.count == 2)
    }

    @Test func `a marker of a client does not shut the coordinator out`() async throws {
        let (broker, client) = try await start()
        let producer = try await initialize(client)
        var topic = WriteTxnMarkersRequest.WritableTxnMarker.WritableTxnMarkerTopic()
        (topic.name, topic.partitionIndexes) = ("t", [0])
        var marker = WriteTxnMarkersRequest.WritableTxnMarker()
        (marker.producerId, marker.coordinatorEpoch) = (producer.producerId, .max)
        marker.topics = [topic]
        var request = WriteTxnMarkersRequest()
        request.markers = [marker]
        let answer = try await client.call(
            .writeTxnMarkers,
            1,
            request,
            WriteTxnMarkersResponse.self
        )
        #expect(answer.markers.first?.topics.first?.partitions.map(\.errorCode) == [0])
        #expect(try await add(client, producer) == [0, 0])
        #expect(try await end(client, producer.producerId, 0).errorCode == 0)
        // The next producer waits until both partitions have committed the end.
        #expect(try await initialize(client).errorCode == 0)
        let told = "ended transactions: abort of producer \(producer.producerId) in t-0"
        #expect(broker.audited(.transactionEndedByClient) == [told])
        await client.close()
        try await broker.stop()
    }

    @Test func `the audit tells who has taken an id with an open transaction`() async throws {
        let (broker, client) = try await start()
        _ = try await initialize(client)
        let producer = try await initialize(client)
        #expect(try await add(client, producer) == [0, 0])
        #expect(broker.audited(.transactionEndedByClient).isEmpty)
        #expect(try await initialize(client).errorCode == 0)
        let told =
            #"taken the id "payments" and aborted the transaction of producer "#
            + "\(producer.producerId)"
        #expect(broker.audited(.transactionEndedByClient) == [told])
        await client.close()
        try await broker.stop()
    }

    @Test func `what cannot be is refused by its name`() async throws {
        let (broker, client) = try await start()
        for timeout: Int32 in [-1, 0, 900_001] {
            #expect(try await initialize(client, timeout: timeout).errorCode == 50)
        }
        #expect(try await initialize(client, expected: (-1, 3)).errorCode == 42)
        let producer = try await initialize(client)
        // One topic that is not there, and nothing is added.
        #expect(try await add(client, producer, ["t", "absent"]) == [55, 55, 3, 3])
        #expect(try await describe(client).transactionState == "Empty")
        #expect(try await describe(client, "absent").errorCode == 105)
        _ = try await initialize(client)
        // Older clients do not know the newer error.
        #expect(try await add(client, producer, version: 2) == [90, 90])
        #expect(try await add(client, producer, version: 1) == [47, 47])
        #expect(try await end(client, producer.producerId, 0, version: 1).errorCode == 47)
        await client.close()
        try await broker.stop()
    }

    @Test func `offsets of a group join by its partition of __consumer_offsets`() async throws {
        let (broker, client) = try await start()
        let producer = try await initialize(client)
        var request = AddOffsetsToTxnRequest()
        (request.transactionalId, request.groupId) = ("payments", "g")
        (request.producerId, request.producerEpoch) = (producer.producerId, 0)
        func add() async throws -> Int16 {
            try await client.call(.addOffsetsToTxn, 3, request, AddOffsetsToTxnResponse.self)
                .errorCode
        }
        // The first use creates the topic.
        #expect(try await add() == KafkaError.coordinatorNotAvailable.rawValue)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        #expect(try await add() == 0)
        let topics = try await describe(client).topics
        let partition = coordinatorPartition(for: "g", of: 2)
        #expect(topics.map(\.topic) == ["__consumer_offsets"])
        #expect(topics.map(\.partitions) == [[partition]])
        await client.close()
        try await broker.stop()
    }

    @Test func `transactions are listed by state, producer and age`() async throws {
        let (broker, client) = try await start()
        let producer = try await initialize(client)
        _ = try await add(client, producer)
        func list(_ change: (inout ListTransactionsRequest) -> Void) async throws
            -> ListTransactionsResponse
        {
            var request = ListTransactionsRequest()
            change(&request)
            return try await client.call(
                .listTransactions,
                1,
                request,
                ListTransactionsResponse.self
            )
        }
        let all = try await list { _ in }
        #expect(all.transactionStates.map(\.transactionalId) == ["payments"])
        #expect(all.transactionStates.map(\.transactionState) == ["Ongoing"])
        let open = try await list { $0.stateFilters = ["Ongoing", "Lost"] }
        #expect(open.transactionStates.count == 1 && open.unknownStateFilters == ["Lost"])
        #expect(try await list { $0.stateFilters = ["Empty"] }.transactionStates.isEmpty)
        let id = producer.producerId
        let many = Array((id...(id + 10_000)).reversed())
        #expect(try await list { $0.producerIdFilters = many }.transactionStates.count == 1)
        #expect(try await list { $0.producerIdFilters = [id] }.transactionStates.count == 1)
        #expect(try await list { $0.producerIdFilters = [id + 1] }.transactionStates.isEmpty)
        #expect(try await list { $0.durationFilter = 3_600_000 }.transactionStates.isEmpty)
        #expect(try await list { $0.durationFilter = 0 }.transactionStates.count == 1)
        await client.close()
        try await broker.stop()
    }

    @Test func `an operator is not told that nobody knows a hidden producer`() async throws {
        let broker = try await TestBroker.start(change: { $0.superUsers = [] })
        let using = AccessRule(.allow, "User:ANONYMOUS", .write, .transactionalID("payments"))
        let seeing = AccessRule(.allow, "User:ANONYMOUS", .describe, .topic("*"))
        func commit(_ command: MetadataCommand) async throws {
            try await broker.reference.run { broker in
                _ = (broker.controllers as? TestController)?.commit(command)
            }
        }
        try await commit(.setFeatureLevel(FeatureLevel.transactions))
        try await commit(.changeAccessRules(AccessRuleChange(added: [using, seeing], removed: [])))
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        (find.keyType, find.coordinatorKeys) = (1, ["payments"])
        _ = try await client.call(.findCoordinator, 4, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.transactionState.text)
        let producer = try await initialize(client)
        try await commit(.changeAccessRules(AccessRuleChange(added: [], removed: [using])))
        var list = ListTransactionsRequest()
        list.producerIdFilters = [producer.producerId]
        let told = try await client.call(.listTransactions, 1, list, ListTransactionsResponse.self)
        #expect(told.errorCode == KafkaError.transactionalIDAuthorizationFailed.rawValue)
        #expect(told.transactionStates.isEmpty)
        list.stateFilters = ["Empty"]
        let own = try await client.call(.listTransactions, 1, list, ListTransactionsResponse.self)
        #expect(own.errorCode == 0 && own.transactionStates.isEmpty)
        await client.close()
        try await broker.stop()
    }

    @Test func `peers are answered as the coordinator answers clients`() async throws {
        let (broker, client) = try await start(shards: 2)
        let producer = try await initialize(client)
        _ = try await add(client, producer)
        func verify(_ partition: PartitionID, epoch: Int16 = 0, addsPartition: Bool)
            -> VerifiedPartition
        {
            VerifiedPartition(
                transactionalID: "payments",
                producerID: producer.producerId,
                producerEpoch: epoch,
                topicName: "t",
                partitionID: partition,
                addsPartition: addsPartition
            )
        }
        let questions = [
            verify(0, addsPartition: false), verify(7, addsPartition: false),
            verify(7, addsPartition: true),
            verify(0, epoch: 3, addsPartition: true),
        ]
        var codes: [Int16] = []
        for question in questions {
            let error: KafkaError = await broker.reference.wait { broker, done in
                broker.verify(question) { done($0) }
            }
            codes.append(error.rawValue)
        }
        #expect(codes == [0, 120, 0, 90])
        await client.close()
        try await broker.stop()
    }

    @Test func `clients learn from the features whether an epoch is for one transaction`()
        async throws
    {
        let (broker, client) = try await start()
        var hello = ApiVersionsRequest()
        hello.clientSoftwareName = "apache-kafka-java"
        hello.clientSoftwareVersion = "4.0.0"
        let answer = try await client.call(.apiVersions, 3, hello, ApiVersionsResponse.self)
        let feature = answer.finalizedFeatures.first { $0.name == "transaction.version" }
        #expect(feature?.maxVersionLevel == 2)
        #expect(answer.supportedFeatures.allSatisfy { $0.minVersion >= 1 })
        let produce = answer.apiKeys.first { $0.apiKey == ApiKey.produce.rawValue }
        #expect(produce?.maxVersion == 12)
        await client.close()
        try await broker.stop()
    }
}
